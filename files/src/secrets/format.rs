//! Parses the file of a secret.
//!
//! The errors of the TOML library quote the text, so the fields are taken apart by hand. Errors
//! name lines and not keys, because a pasted token that ends with `=` looks like a key.

use std::collections::BTreeMap;

use toml::de::{DeTable, DeValue};
use vivat_shared::secrets::Owners;

use super::{Secret, UrlPrefix};

const OWNERS: &str = "write owners = [\"ada\", \"bob\"] or owners = \"all\" above [env]";
const URLS: &str = "write urls = [\"s3://bucket/folder/\"] above [env], or leave it out";
const VARIABLES: &str = "write a line [env], and NAME = \"value\" below it";
const NOT_TEXT: &str = "it is not UTF-8 text: encode the value, for example with base64";

/// Returns a secret with one variable of the same name.
pub(super) fn from_value(name: &str, value: &[u8]) -> Result<Secret, String> {
    let value = str::from_utf8(value).map_err(|_| NOT_TEXT)?;
    if value.is_empty() {
        return Err("it is empty: give it a value".to_owned());
    }
    check_variable(name, value)?;
    Ok(Secret {
        name: name.to_owned(),
        owners: Owners::All,
        urls: Vec::new(),
        env: BTreeMap::from([(name.to_owned(), value.to_owned())]),
    })
}

/// Parses `NAME.toml`. Without a cluster jobs have no owners, so the file's do not count.
pub(super) fn from_toml(name: &str, bytes: &[u8], has_owners: bool) -> Result<Secret, String> {
    let text = str::from_utf8(bytes).map_err(|_| NOT_TEXT)?;
    let table = DeTable::parse(text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        at_line(
            text,
            offset,
            "invalid TOML: put values in quotes, and set each name once",
        )
    })?;

    let (mut owners, mut urls, mut env) = (None, Vec::new(), BTreeMap::new());
    for (key, value) in table.get_ref() {
        let here = |problem: &str| at_line(text, key.span().start, problem);
        match (&**key.get_ref(), value.get_ref()) {
            ("owners", value) => owners = Some(parse_owners(value).ok_or_else(|| here(OWNERS))?),
            ("urls", value) => urls = parse_urls(value).map_err(|problem| here(&problem))?,
            ("env", DeValue::Table(variables)) => env = parse_variables(text, variables)?,
            _ => return Err(here("expected `owners`, `urls`, or variables below [env]")),
        }
    }
    if env.is_empty() {
        return Err(format!("it has no variables: {VARIABLES}"));
    }
    let owners = if has_owners {
        owners.ok_or_else(|| format!("it names no owners: {OWNERS}"))?
    } else {
        Owners::All
    };
    Ok(Secret {
        name: name.to_owned(),
        owners,
        urls,
        env,
    })
}

fn at_line(text: &str, offset: usize, problem: &str) -> String {
    let line = text.get(..offset).unwrap_or(text).matches('\n').count() + 1;
    format!("line {line}: {problem}")
}

fn strings<'v>(value: &'v DeValue<'_>) -> Option<Vec<&'v str>> {
    let items = value.as_array()?;
    items.iter().map(|item| item.get_ref().as_str()).collect()
}

fn parse_owners(value: &DeValue<'_>) -> Option<Owners> {
    if value.as_str() == Some("all") {
        return Some(Owners::All);
    }
    strings(value)?
        .into_iter()
        .map(|name| name.parse().ok())
        .collect::<Option<_>>()
        .map(Owners::Names)
}

fn parse_urls(value: &DeValue<'_>) -> Result<Vec<UrlPrefix>, String> {
    // Taking the last prefix out of the list must not hand the keys to the job's code.
    let urls = strings(value).filter(|urls| !urls.is_empty()).ok_or(URLS)?;
    (1..)
        .zip(urls)
        .map(|(number, url)| {
            UrlPrefix::parse(url).map_err(|problem| format!("URL {number} {problem}"))
        })
        .collect()
}

fn parse_variables(text: &str, table: &DeTable<'_>) -> Result<BTreeMap<String, String>, String> {
    let mut env = BTreeMap::new();
    for (key, value) in table {
        let here = |problem: &str| at_line(text, key.span().start, problem);
        let name: &str = key.get_ref();
        let value = match (name, value.get_ref()) {
            ("owners", _) => return Err(here(OWNERS)),
            ("urls", _) => return Err(here(URLS)),
            (_, DeValue::String(value)) => value.to_string(),
            (_, DeValue::Boolean(value)) => value.to_string(),
            _ => return Err(here("put the value in quotes")),
        };
        check_variable(name, &value).map_err(here)?;
        env.insert(name.to_owned(), value);
    }
    Ok(env)
}

fn check_variable(name: &str, value: &str) -> Result<(), &'static str> {
    let is_name = name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_name {
        return Err("name the variable with letters, digits and `_`, like API_TOKEN");
    }
    if value.contains('\0') {
        return Err("a variable cannot hold a zero byte: encode it, for example with base64");
    }
    Ok(())
}
