//! Reads the columns that folders like `year=2025` give to the files in them.

use std::borrow::Cow;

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

fn pairs(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let (above, _) = path.rsplit_once('/').unwrap_or_default();
    let is_letter = |sign: char| sign.is_alphanumeric() || sign == '_';
    above
        .split('/')
        .filter_map(|folder| folder.split_once('='))
        .filter(move |(name, _)| !name.is_empty() && name.chars().all(is_letter))
}
