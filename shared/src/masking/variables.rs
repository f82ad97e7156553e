//! Recognizes the parameters `env.NAME` that hold credentials.
//!
//! A cluster refuses those, so a false alarm stops a job. A name therefore decides alone only if it
//! ends in a word like `TOKEN`. Vaguer names also need a value that looks generated.

use super::{MASK, mask, masked_ranges};

const PREFIX: &str = "env.";
/// The ends of the names of credentials. They are compared without `_`, for `PGPASSWORD`.
const ENDINGS: [&str; 14] = [
    "TOKEN",
    "SECRET",
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "AUTHORIZATION",
    "APIKEY",
    "ACCESSKEY",
    "ACCOUNTKEY",
    "SECRETKEY",
    "SIGNINGKEY",
    "ENCRYPTIONKEY",
    "DBPASS",
    "SQLPWD",
];
/// The variables with these ends hold either a credential or the path of one.
const ENDINGS_OF_FILES: [&str; 2] = ["PRIVATEKEY", "CREDENTIALS"];
/// Words that only hint at a credential: `STRIPE_KEY` is one, and `SORT_KEY` is none.
const HINTS: [&str; 8] = [
    "KEY", "PASS", "PWD", "PAT", "AUTH", "TOKEN", "SECRET", "PASSWORD",
];
/// After one of these words, a `TOKEN` is a piece of text for a language model or a parser.
const TEXT_TOKENS: [&str; 13] = [
    "BOS", "CLS", "END", "EOS", "MASK", "MAX", "MIN", "PAD", "PER", "SEP", "START", "STOP", "UNK",
];
/// The last words of variables that only say where a credential is.
const REFERENCES: [&str; 6] = ["FILE", "PATH", "DIR", "ID", "NAME", "ARN"];
const SWITCHES: [&str; 8] = ["0", "1", "true", "false", "yes", "no", "on", "off"];
/// The fields of connection strings that hold credentials.
const FIELDS: [&str; 4] = ["password=", ";pwd=", "accountkey=", "sharedaccesskey="];
/// So many letters and digits in a row are no word.
const GENERATED_BYTES_MIN: usize = 16;

/// Returns the name of the variable that a parameter sets, if that looks like a credential.
#[must_use]
pub fn credential_variable<'p>(parameter: &'p str, value: &str) -> Option<&'p str> {
    let name = parameter.strip_prefix(PREFIX)?;
    let has_password = masked_ranges(value)
        .iter()
        .any(|range| value[range.end..].starts_with('@'));
    (has_password || is_credential(name, value)).then_some(name)
}

/// Masks the whole value of a parameter if it is a credential, and otherwise the URLs in it.
pub fn mask_parameter(parameter: &str, value: &mut String) {
    let name = parameter.strip_prefix(PREFIX);
    if name.is_some_and(|name| is_credential(name, value)) {
        MASK.clone_into(value);
    } else {
        mask(value);
    }
}

fn is_credential(name: &str, value: &str) -> bool {
    let lower = value.trim().to_ascii_lowercase();
    if lower.is_empty() || SWITCHES.contains(&lower.as_str()) {
        return false;
    }
    FIELDS.iter().any(|field| lower.contains(field)) || is_named_as_credential(name, value)
}

fn is_named_as_credential(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let words: Vec<&str> = name
        .split(|letter: char| !letter.is_ascii_alphabetic())
        .filter(|word| !word.is_empty())
        .collect();
    match words[..] {
        [.., kind, "TOKEN"] if TEXT_TOKENS.contains(&kind) => return false,
        [.., last] if REFERENCES.contains(&last) => return false,
        _ => {}
    }

    let joined = words.concat();
    if ENDINGS.iter().any(|ending| joined.ends_with(ending)) {
        return true;
    }
    let is_path = value.starts_with(['/', '.', '~']) || value.contains("://");
    if ENDINGS_OF_FILES.iter().any(|end| joined.ends_with(end)) {
        let is_file = [".json", ".pem"].iter().any(|end| value.ends_with(end));
        return value.starts_with(['{', '-']) || !is_path && !is_file;
    }
    !is_path && words.iter().any(|word| HINTS.contains(word)) && looks_generated(value)
}

fn looks_generated(value: &str) -> bool {
    let mut runs = value.split(|letter: char| !letter.is_ascii_alphanumeric());
    runs.any(|run| {
        run.len() >= GENERATED_BYTES_MIN
            && run.contains(|letter: char| letter.is_ascii_digit())
            && run.contains(|letter: char| letter.is_ascii_alphabetic())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(variable: &str) -> bool {
        let (name, value) = variable.split_once('=').unwrap();
        credential_variable(&format!("env.{name}"), value).is_some()
    }

    #[test]
    fn credentials_are_known_by_their_names_or_values() {
        for variable in [
            "API_TOKEN=x",
            "apiToken=x",
            "HF_TOKEN_2=x",
            "PGPASSWORD=1234",
            "MYSQL_PWD=x",
            "OPENAI_API_KEY=x",
            "AWS_SECRET_ACCESS_KEY=/x",
            "STRIPE_KEY=sk_4eC39HqLyjWDarjtT1",
            "TOKEN_PROD=4eC39HqLyjWDarjtT1",
            "GCP_CREDENTIALS={\"uri\": \"https://host\"}",
            "DATABASE_URL=postgres://ada:pw@db/x",
            "DSN=host=db password=pw",
        ] {
            assert!(is_refused(variable), "{variable}");
        }
    }

    #[test]
    fn ordinary_settings_are_no_credentials() {
        for variable in [
            "TOKENIZERS_PARALLELISM=false",
            "MAX_TOKENS=512",
            "EOS_TOKEN=</s>",
            "COST_PER_TOKEN=0.1",
            "TOKEN_LIMIT=4096",
            "HF_HUB_DISABLE_IMPLICIT_TOKEN=1",
            "API_TOKEN=",
            "API_TOKEN_FILE=/run/token",
            "SECRET_NAME=prod4eC39HqLyjWDarjtT1",
            "SORT_KEY=customer_id_2024",
            "PASS=2",
            "PWD=/home/ada",
            "GOOGLE_APPLICATION_CREDENTIALS=key.json",
            "DATABASE_URL=postgres://ada@db/x?sslmode=require",
            "VIVAT_FINGERPRINT=4eC39HqLyjWDarjtT1",
        ] {
            assert!(!is_refused(variable), "{variable}");
        }
        assert_eq!(credential_variable("token", "x"), None);
    }
}
