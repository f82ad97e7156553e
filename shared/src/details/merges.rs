//! The details about the keys and versions in a feed of changes.

use prost::Message;

use super::{Detail, Rule, Scope};
use crate::shown::shorten;

const TEXT_BYTES_MAX: usize = 60;

fn short(text: &str) -> String {
    let mut text = text.to_owned();
    shorten(&mut text, TEXT_BYTES_MAX);
    text
}

/// A column of an input that is read as text, because its guessed type would change a key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TextKey {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// One of its texts.
    #[prost(string, tag = "2")]
    pub example: String,
    /// Another text of the same value. It is empty if the key is a text that the query makes.
    #[prost(string, tag = "3")]
    pub other: String,
}

impl TextKey {
    /// Returns the detail, with long texts shortened.
    #[must_use]
    pub fn new(name: &str, [example, other]: [&str; 2]) -> Self {
        Self {
            name: short(name),
            example: short(example),
            other: short(other),
        }
    }
}

impl Detail for TextKey {
    const KIND: &'static str = "keys-that-stay-text";
    const RULE: Rule = Rule::list(8);

    fn key(&self) -> String {
        self.name.clone()
    }
}

/// How a query has spelled the numbers and times within a text like `shop || '/' || code`. Its
/// commit records that, so that later merges spell them in the same way.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ColumnSpelling {
    /// The name of the table's column.
    #[prost(string, tag = "1")]
    pub name: String,
    /// True if as their guessed types print them, and false if as they are written.
    #[prost(bool, tag = "2")]
    pub is_printed: bool,
}

impl Detail for ColumnSpelling {
    const KIND: &'static str = "spellings-of-columns";
    const RULE: Rule = Rule::list(32).with_scope(Scope::Job);

    fn key(&self) -> String {
        format!("{:08x}", crc32c::crc32c(self.name.as_bytes()))
    }
}
