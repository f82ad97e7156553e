//! A simple CSV reader for oracles, which reads one character at a time.
//!
//! Programs do not use this module, and it does not use the code that programs read with.

use std::io;
use std::path::Path;

/// The mark at the beginning of a text that says that it is UTF-8.
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// A CSV file.
#[derive(Debug)]
pub(crate) struct Table {
    /// The names of the columns, without whitespace around them.
    pub(crate) names: Vec<Vec<u8>>,
    /// The records, without headers that are repeated among them.
    pub(crate) rows: Vec<Row>,
}

/// A record of a table.
#[derive(Debug)]
pub(crate) struct Row {
    /// Offset of the record in its file.
    pub(crate) offset: usize,
    /// The record as it is in the file, without its line end.
    pub(crate) text: Vec<u8>,
    /// The fields, one for each column.
    pub(crate) fields: Vec<Vec<u8>>,
}

impl Table {
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let bytes = std::fs::read(path)?;
        let mut at = match bytes.starts_with(BYTE_ORDER_MARK) {
            true => BYTE_ORDER_MARK.len(),
            false => 0,
        };
        let mut rows = Vec::new();
        while at < bytes.len() {
            let start = at;
            let fields = fields(&bytes, &mut at)?;
            let text = &bytes[start..at];
            at += match &bytes[at..] {
                [b'\r', b'\n', ..] => 2,
                _ => 1,
            };
            // A line that holds only commas and whitespace is not a record.
            if text.iter().any(|byte| !b", \t".contains(byte)) {
                rows.push(Row {
                    offset: start,
                    text: text.to_vec(),
                    fields,
                });
            }
        }
        if rows.is_empty() {
            return Err(wrong("the file is empty, so there is no header"));
        }
        let names = rows.remove(0).fields;
        let names: Vec<_> = names.iter().map(|it| it.trim_ascii().to_vec()).collect();
        for row in &mut rows {
            if row.fields.iter().skip(names.len()).any(|it| !it.is_empty()) {
                return Err(wrong("a record has more fields than the header"));
            }
            row.fields.resize(names.len(), Vec::new());
        }
        // Tables that were joined with `cat` repeat their header. With only one column, the name
        // may be a real value.
        let is_name = |(field, name): (&Vec<u8>, &Vec<u8>)| field.trim_ascii() == name;
        let is_header = |row: &Row| row.fields.iter().zip(&names).all(is_name);
        rows.retain(|row| names.len() < 2 || !is_header(row));
        Ok(Self { names, rows })
    }

    /// Returns the index of a column.
    pub(crate) fn column(&self, name: &str) -> io::Result<usize> {
        let found = self.names.iter().position(|it| it == name.as_bytes());
        found.ok_or_else(|| wrong(&format!("there is no column `{name}`")))
    }
}

/// Reads the fields of the record that begins at `at`, and moves `at` to its end.
fn fields(bytes: &[u8], at: &mut usize) -> io::Result<Vec<Vec<u8>>> {
    let ends_field = |at: usize| matches!(bytes.get(at), None | Some(b',' | b'\n' | b'\r'));
    let mut fields = Vec::new();
    loop {
        let mut field = Vec::new();
        if bytes.get(*at) == Some(&b'"') {
            *at += 1;
            loop {
                match (bytes.get(*at), bytes.get(*at + 1)) {
                    (None, _) => return Err(wrong("a quote is never closed")),
                    (Some(b'"'), Some(b'"')) => {
                        field.push(b'"');
                        *at += 2;
                    }
                    (Some(b'"'), _) => break,
                    (Some(byte), _) => {
                        field.push(*byte);
                        *at += 1;
                    }
                }
            }
            *at += 1;
            while matches!(bytes.get(*at), Some(b' ' | b'\t')) {
                field.push(bytes[*at]);
                *at += 1;
            }
            if !ends_field(*at) {
                return Err(wrong("there is text after a closing quote"));
            }
        }
        while !ends_field(*at) {
            field.push(bytes[*at]);
            *at += 1;
        }
        fields.push(field);
        if bytes.get(*at) != Some(&b',') {
            return Ok(fields);
        }
        *at += 1;
    }
}

fn wrong(what: &str) -> io::Error {
    io::Error::other(what)
}
