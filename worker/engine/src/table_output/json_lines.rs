//! Writes a table as JSON lines.

use std::io::Write;

use serde_json::Value;

use super::stored::{Found, Stored};
use super::{Table, unwritten};
use crate::error::EngineError;

/// Writes an object for each row. Numbers keep all their digits, and missing values are `null`.
pub(super) fn write(
    table: &Table,
    columns: Vec<(String, Found)>,
    out: &mut (dyn Write + Send),
) -> Result<(), EngineError> {
    let named = |(name, found): (String, Found)| (Value::from(name).to_string(), found.stored());
    let columns: Vec<(String, Stored)> = columns.into_iter().map(named).collect();
    let mut line = Vec::new();
    table.each_row(&mut |row| {
        line.clear();
        for (place, ((name, stored), value)) in columns.iter().zip(row.iter()).enumerate() {
            line.push(if place == 0 { b'{' } else { b',' });
            line.extend_from_slice(name.as_bytes());
            line.push(b':');
            write_value(*stored, value, &mut line);
        }
        line.extend_from_slice(b"}\n");
        out.write_all(&line).map_err(unwritten)
    })?;
    out.flush().map_err(unwritten)
}

fn write_value(stored: Stored, value: &[u8], line: &mut Vec<u8>) {
    let is_plain = match stored {
        Stored::Integer | Stored::Decimal { .. } | Stored::Float => {
            // `.5` and `NaN` are numbers, but not valid JSON.
            serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok()
        }
        Stored::Boolean => {
            line.extend_from_slice(&value.to_ascii_lowercase());
            if value.is_empty() {
                line.extend_from_slice(b"null");
            }
            return;
        }
        Stored::Text | Stored::Date | Stored::Time { .. } => false,
    };
    if value.is_empty() {
        line.extend_from_slice(b"null");
    } else if is_plain {
        line.extend_from_slice(value);
    } else {
        let text = Value::from(String::from_utf8_lossy(value));
        line.extend_from_slice(text.to_string().as_bytes());
    }
}
