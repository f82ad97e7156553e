//! CSV: finds the ends of records and extracts their fields.
//!
//! Commas separate fields; line ends (`\n`, `\r\n` or `\r`) separate records. Empty lines are
//! skipped, and so are lines that hold only commas and whitespace. A field that begins with a quote
//! ends at the next quote that isn't doubled, and may contain commas and line ends. A doubled quote
//! inside it stands for one quote. A quote anywhere else is an ordinary character. The `csv` crate
//! follows the same rules, and this module uses `csv-core` to unquote fields. There is one
//! difference: text after a closing quote is refused, where the crate would add it to the field.
//!
//! Spreadsheets leave out the commas of empty cells at the end of a row, or write more commas than
//! there are columns. Both are corrected.
//!
//! Nothing here allocates per record once its buffers have grown: the fields of a record without
//! quotes are slices of the record itself.

mod few;
mod header;
mod marks;
mod repeated;
mod row;

use crate::error::ProgramError;

pub use header::CsvHeader;
pub use repeated::RepeatedHeaders;
pub use row::{CsvFields, CsvRow, RowBuffer};

/// The mark that some programs write before a text. It is not part of the first column's name.
pub const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

#[cold]
fn unclosed(offset: u64) -> ProgramError {
    let detail = "the record has a quote that is never closed: if quotes are plain text in this \
                  table, add --quote none";
    ProgramError::at(offset, detail)
}

#[cold]
fn behind_quote(offset: u64) -> ProgramError {
    ProgramError::at(
        offset,
        "there is text after a closing quote: double each quote inside a quoted field, name the \
         character that escapes it with --escape, or add --quote none if quotes are plain text",
    )
}

#[cold]
fn ragged(offset: u64, fields: usize, columns: usize) -> ProgramError {
    let detail = format!(
        "the record has {fields} fields, the header has {columns}: a field with a comma in it \
         needs quotes"
    );
    ProgramError::at(offset, detail)
}
