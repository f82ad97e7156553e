//! Recognizes the parameters `env.NAME` that hold credentials.
//!
//! A cluster refuses those, so a false alarm stops a job. It therefore refuses only a name that
//! ends in a word like `TOKEN`, and a URL with a password. Vaguer cases are only masked.

use super::{MASK, mask, masked_ranges, masked_webhook};

pub(super) const PREFIX: &str = "env.";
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

/// What a variable's name says about its value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NameKind {
    /// Like `API_TOKEN`.
    Credential,
    /// Like `GCP_CREDENTIALS`: a credential, or the path of one.
    CredentialOrFile,
    /// Like `STRIPE_KEY`, but also `CACHE_KEY`.
    Hint,
    Ordinary,
}

impl NameKind {
    fn from_name(name: &str) -> Self {
        let name = name.to_ascii_uppercase();
        let words: Vec<&str> = name
            .split(|letter: char| !letter.is_ascii_alphabetic())
            .filter(|word| !word.is_empty())
            .collect();
        let joined = words.concat();
        match words[..] {
            [.., kind, "TOKEN"] if TEXT_TOKENS.contains(&kind) => Self::Ordinary,
            [.., last] if REFERENCES.contains(&last) => Self::Ordinary,
            _ if ENDINGS.iter().any(|end| joined.ends_with(end)) => Self::Credential,
            _ if ENDINGS_OF_FILES.iter().any(|end| joined.ends_with(end)) => Self::CredentialOrFile,
            _ if words.iter().any(|word| HINTS.contains(word)) => Self::Hint,
            _ => Self::Ordinary,
        }
    }
}

/// Returns the name of the variable that a parameter sets, if that is clearly a credential.
#[must_use]
pub fn credential_variable<'p>(parameter: &'p str, value: &str) -> Option<&'p str> {
    let name = parameter.strip_prefix(PREFIX)?;
    let has_password = masked_ranges(value).into_iter().any(|range| {
        let user = value[range.clone()].split_once(':');
        value[range.end..].starts_with('@') && user.is_some_and(|(_, word)| !word.is_empty())
    });
    (has_password || is_credential(name, value)).then_some(name)
}

/// Returns true if a parameter sets a variable whose value may be a credential.
#[must_use]
pub fn is_sensitive_variable(parameter: &str, value: &str) -> bool {
    let name = parameter.strip_prefix(PREFIX);
    credential_variable(parameter, value).is_some()
        || name.is_some_and(|name| {
            may_be_credential(name, value) || is_webhook(name) && masked_webhook(value) != value
        })
}

/// Returns true if a parameter sets a variable to what [`mask_parameter`] has left of its value.
#[must_use]
pub fn is_masked_variable(parameter: &str, value: &str) -> bool {
    parameter.strip_prefix(PREFIX).is_some_and(|name| {
        value == MASK && NameKind::from_name(name) != NameKind::Ordinary
            || is_webhook(name) && value.ends_with(&format!("/{MASK}"))
    })
}

/// Masks the whole value of a parameter if it may be a credential, and otherwise the URLs in it.
pub fn mask_parameter(parameter: &str, value: &mut String) {
    match parameter.strip_prefix(PREFIX) {
        Some(name) if may_be_credential(name, value) => MASK.clone_into(value),
        Some(name) if is_webhook(name) => *value = masked_webhook(value),
        Some(_) | None => mask(value),
    }
}

fn is_webhook(name: &str) -> bool {
    name.to_ascii_uppercase().contains("WEBHOOK")
}

fn is_credential(name: &str, value: &str) -> bool {
    let lower = value.trim().to_ascii_lowercase();
    match NameKind::from_name(name) {
        NameKind::Credential => !lower.is_empty() && !SWITCHES.contains(&lower.as_str()),
        // The contents of a JSON or PEM file.
        NameKind::CredentialOrFile => value.starts_with('{') || value.starts_with("-----"),
        NameKind::Hint | NameKind::Ordinary => false,
    }
}

fn may_be_credential(name: &str, value: &str) -> bool {
    let lower = value.trim().to_ascii_lowercase();
    if lower.is_empty() || SWITCHES.contains(&lower.as_str()) {
        return false;
    }
    if is_credential(name, value) || FIELDS.iter().any(|field| lower.contains(field)) {
        return true;
    }
    let is_path = value.starts_with(['/', '.', '~']) || value.contains("://");
    let is_file = [".json", ".pem"].iter().any(|end| value.ends_with(end));
    match NameKind::from_name(name) {
        NameKind::CredentialOrFile => !is_path && !is_file,
        NameKind::Hint => !is_path && looks_generated(value),
        NameKind::Credential | NameKind::Ordinary => false,
    }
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
            "GCP_CREDENTIALS={\"uri\": \"https://host\"}",
            "DATABASE_URL=postgres://ada:pw@db/x",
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

    #[test]
    fn vague_cases_are_masked_and_not_refused() {
        for (variable, expected) in [
            ("STRIPE_KEY=sk_4eC39HqLyjWDarjtT1", "***"),
            ("TOKEN_PROD=4eC39HqLyjWDarjtT1", "***"),
            ("CACHE_KEY=6c18189b04d3c0746c18189b04d3c074", "***"),
            ("PARTITION_KEY=9e107d9d372bb6826bd81d3542a419d6", "***"),
            ("PUBLIC_KEY=ssh-ed25519 AAAAC3NzaC1lZDI1NTE5", "***"),
            ("GOOGLE_APPLICATION_CREDENTIALS=keys/prod", "***"),
            ("DSN=host=db password=pw", "***"),
            ("REPO=https://ada@host/x", "https://***@host/x"),
            (
                "SLACK_WEBHOOK_URL=https://h/T0/0123456789abcdef",
                "https://h/***",
            ),
        ] {
            assert!(!is_refused(variable), "{variable}");
            let (name, value) = variable.split_once('=').unwrap();
            let mut value = value.to_owned();
            mask_parameter(&format!("env.{name}"), &mut value);
            assert_eq!(value, expected);
        }
    }

    #[test]
    fn masked_copy_of_a_vague_case_is_recognized() {
        assert!(is_masked_variable("env.STRIPE_KEY", "***"));
        assert!(is_masked_variable("env.WEBHOOK", "https://h/***"));
        assert!(!is_masked_variable("env.SEPARATOR", "***"));
    }
}
