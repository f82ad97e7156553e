//! Code books: a code book maps the texts of a column to numbers.
//!
//! The user may declare the order of the texts. Otherwise an earlier step finds all distinct texts
//! of the column, and they are sorted as bytes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use vivat_mapreduce::ProgramError;

use super::names::{self, items};
use super::write::fields;

/// The first line of a code book that is written for users.
pub(crate) const HEADER: &[u8] = b"column,code,text";

/// The texts of one column, numbered from 0.
#[derive(Debug, Clone, Default)]
pub(crate) struct Codes {
    texts: Vec<Vec<u8>>,
    places: HashMap<Vec<u8>, u32>,
}

impl Codes {
    /// Makes a code book of these texts, in this order.
    pub(crate) fn from_texts(texts: Vec<Vec<u8>>) -> Self {
        let places = (0..).zip(&texts).map(|(place, text)| (text.clone(), place));
        let places = places.collect();
        Self { texts, places }
    }

    /// Returns the number of a field's text.
    #[inline]
    pub(crate) fn place(&self, field: &[u8]) -> Option<u32> {
        self.places.get(field.trim_ascii()).copied()
    }

    /// Returns the texts in order.
    pub(crate) fn texts(&self) -> &[Vec<u8>] {
        &self.texts
    }
}

/// A column whose texts are replaced by numbers.
#[derive(Debug, Clone)]
pub(crate) struct Coded {
    pub(crate) column: String,
    /// The declared order; `None` if an earlier step has to find the texts.
    declared: Option<Codes>,
}

impl Coded {
    /// Reads a list of `COLUMN` and `COLUMN = FIRST|SECOND|...`.
    pub(crate) fn list(list: &str) -> Result<Vec<Self>, String> {
        let mut all: Vec<Self> = Vec::new();
        for item in items(list) {
            let coded = Self::from_item(item)?;
            if all.iter().any(|other| other.column == coded.column) {
                return Err(format!("column `{}` is named twice", coded.column));
            }
            all.push(coded);
        }
        Ok(all)
    }

    fn from_item(item: &str) -> Result<Self, String> {
        let Some((column, texts)) = names::split_equation(item) else {
            return Ok(Self {
                column: names::name(item),
                declared: None,
            });
        };
        let texts = names::split(texts, &['|']).into_iter();
        let texts: Vec<Vec<u8>> = texts.map(|text| unquoted(text.trim())).collect();
        let distinct: BTreeSet<&Vec<u8>> = texts.iter().collect();
        if column.is_empty() || texts.iter().any(Vec::is_empty) {
            return Err(format!("it takes COLUMN = FIRST|SECOND|..., not `{item}`"));
        }
        if distinct.len() < texts.len() {
            return Err(format!("`{item}` names a text twice"));
        }
        Ok(Self {
            column: names::name(column),
            declared: Some(Codes::from_texts(texts)),
        })
    }

    /// Makes a column with a known code book.
    pub(crate) fn declared(column: &str, codes: &Codes) -> Self {
        Self {
            column: column.to_owned(),
            declared: Some(codes.clone()),
        }
    }

    /// Returns the columns whose texts an earlier step has to find.
    pub(crate) fn found<'c>(all: impl IntoIterator<Item = &'c Self>) -> Vec<&'c str> {
        let found = all.into_iter().filter(|coded| coded.declared.is_none());
        found.map(|coded| coded.column.as_str()).collect()
    }

    /// Returns whether the order was declared.
    pub(crate) fn is_declared(&self) -> bool {
        self.declared.is_some()
    }

    /// Returns the column's code book. `found` has the texts that an earlier step found.
    pub(crate) fn codes(&self, found: &CodeBook) -> Codes {
        let declared = self.declared.clone();
        declared.unwrap_or_else(|| found.0.get(&self.column).cloned().unwrap_or_default())
    }
}

/// Removes the quotes from a category's text, which needs them if it contains commas. Unlike in
/// column names, braces are kept.
fn unquoted(text: &str) -> Vec<u8> {
    match text.starts_with('"') {
        true => names::name(text).into_bytes(),
        false => text.as_bytes().to_vec(),
    }
}

/// The code books that an earlier step found, by column.
#[derive(Debug, Clone, Default)]
pub(crate) struct CodeBook(BTreeMap<String, Codes>);

impl CodeBook {
    /// Reads lines that [`line_of`] wrote.
    pub(crate) fn read(broadcast: &[u8]) -> Result<Self, ProgramError> {
        let broken = || ProgramError::new("the code book of the step before is damaged");
        let mut reader = csv::ReaderBuilder::new();
        let mut reader = reader.has_headers(false).from_reader(broadcast);
        let mut texts: BTreeMap<String, Vec<Vec<u8>>> = BTreeMap::new();
        for record in reader.byte_records() {
            let record = record.map_err(|_| broken())?;
            let (Some(column), Some(text)) = (record.get(0), record.get(2)) else {
                return Err(broken());
            };
            let column = str::from_utf8(column).map_err(|_| broken())?;
            let known = texts.entry(column.to_owned()).or_default();
            known.push(text.to_vec());
        }
        let codes = texts.into_iter();
        Ok(Self(
            codes
                .map(|(name, it)| (name, Codes::from_texts(it)))
                .collect(),
        ))
    }
}

/// Writes one line of a code book, without its line end.
pub(crate) fn line_of(column: &[u8], code: usize, text: &[u8], line: &mut Vec<u8>) {
    line.clear();
    let code = code.to_string();
    fields([column, code.as_bytes(), text], line);
}
