//! Folders like `year=2025`, which give a column to the files in them.

use std::borrow::Cow;
use std::fmt::Write;

use percent_encoding::percent_decode_str;

/// What Hive and Spark write for a missing value.
const MISSING: &str = "__HIVE_DEFAULT_PARTITION__";

/// Returns the names of the columns in a file's path.
pub fn names(path: &str) -> impl Iterator<Item = &str> {
    pairs(path).map(|(name, _)| name)
}

/// Returns the value of a column in a file's path. It is empty if it is missing.
#[must_use]
pub fn value<'p>(path: &'p str, name: &str) -> Cow<'p, str> {
    let value = pairs(path)
        .filter(|(key, _)| *key == name)
        .last()
        .map(|(_, value)| value)
        .filter(|value| *value != MISSING);
    percent_decode_str(value.unwrap_or_default()).decode_utf8_lossy()
}

/// Returns the name of the folder for a value of a column.
#[must_use]
pub fn name_of(column: &str, value: Option<&str>) -> String {
    let value = value.map_or_else(|| MISSING.to_owned(), escaped);
    format!("{}={value}", escaped(column))
}

/// Returns true if readers find a column of this name in the names of folders. Hive and Spark skip
/// folders that begin with `_`.
#[must_use]
pub fn is_column(name: &str) -> bool {
    name.starts_with(char::is_alphabetic) && name.chars().all(is_letter)
}

/// Escapes all that may have a meaning in a path or URL. Letters beyond ASCII stay, because Hive
/// and Spark would decode each of their bytes as a letter of its own.
fn escaped(text: &str) -> String {
    // DuckDB takes `NULL` for a missing value, too.
    let looks_missing = text == MISSING || text.eq_ignore_ascii_case("null");
    let mut escaped = String::new();
    for (at, sign) in text.char_indices() {
        let is_plain = !sign.is_ascii() || is_letter(sign) || "-.".contains(sign);
        if is_plain && !(looks_missing && at == 0) {
            escaped.push(sign);
        } else {
            let _infallible = write!(escaped, "%{:02X}", u32::from(sign));
        }
    }
    escaped
}

fn is_letter(sign: char) -> bool {
    sign.is_alphanumeric() || sign == '_'
}

fn pairs(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let (above, _) = path.rsplit_once('/').unwrap_or_default();
    above
        .split('/')
        .filter_map(|folder| folder.split_once('='))
        .filter(|(name, _)| !name.is_empty() && name.chars().all(is_letter))
}

/// Returns the pattern for the table of this name in a folder: files with any suffix, or a folder.
#[must_use]
pub fn table_pattern(folder: &str, name: &str) -> String {
    format!("{folder}/{{{name}.*,{name}/**}}")
}

/// Returns the table's own folder, if this is a [`table_pattern`]. A job carries only the pattern.
#[must_use]
pub fn table_folder(pattern: &str) -> Option<String> {
    let (folder, choices) = pattern.rsplit_once("/{")?;
    let (name, _) = choices.split_once(".*,")?;
    (table_pattern(folder, name) == pattern).then(|| format!("{folder}/{name}/"))
}
