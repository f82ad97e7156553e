//! `--output-format spreadsheet`: CSV in which a spreadsheet takes no cell for a formula.

use std::io::{self, Write};
use std::path::PathBuf;

use vivat_view::failure::Failure;

/// Copies parts in CSV, with an apostrophe before each cell that begins like a formula.
pub fn convert(
    parts: &[PathBuf],
    out: impl Write,
    failed: impl Fn(&io::Error) -> Failure,
) -> Result<(), Failure> {
    // Quotes keep a cell in one piece where the usual delimiter is a semicolon.
    let mut writer = csv::WriterBuilder::new()
        .flexible(true)
        .quote_style(csv::QuoteStyle::NonNumeric)
        .from_writer(out);
    for part in parts {
        let unread = |error: csv::Error| Failure::file("read", part, &error.into());
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .from_path(part);
        for record in reader.map_err(unread)?.byte_records() {
            writer
                .write_record(record.map_err(unread)?.iter().map(as_text))
                .map_err(|error| match error.kind() {
                    csv::ErrorKind::Io(error) => failed(error),
                    _ => failed(&error.into()),
                })?;
        }
    }
    writer.flush().map_err(|error| failed(&error))
}

fn as_text(cell: &[u8]) -> Vec<u8> {
    let is_number = || {
        String::from_utf8_lossy(cell)
            .parse()
            .is_ok_and(f64::is_finite)
    };
    match cell.trim_ascii_start().first() {
        Some(b'=' | b'+' | b'-' | b'@') if !is_number() => [b"'", cell].concat(),
        _ => cell.to_vec(),
    }
}
