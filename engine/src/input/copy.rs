//! Copies an input as programs read it, for those that open files themselves.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;

use super::damage::{check_cut_off, check_odd_lines};
use super::last_row::find_cut;
use super::{Input, InputOpener, InputOptions, TABLE_FRONT_BYTES, csv, with_columns};
use crate::error::EngineError;

/// Writes the converted text of a file to `copy`, if it differs from the file's own bytes. Returns
/// true if it wrote a copy.
///
/// # Errors
///
/// The file cannot be read or is damaged, or the copy cannot be written.
pub fn write_as_read(
    file: &InputFile,
    opener: &dyn InputOpener,
    options: InputOptions<'_>,
    copy: &Path,
) -> Result<bool, EngineError> {
    let columns = with_columns(file, opener, options, &|| false)?;
    let file = columns.as_ref().unwrap_or(file);
    let mut input = Input::open(file, opener, options, 0..file.bytes)?;
    let given = csv::given_header(file);
    let length = input.reader.length();
    let is_csv = options.format == InputFormat::Csv && !options.is_converted();
    let cut_before = |last_byte: u8| {
        if is_csv && last_byte != b'\n' {
            find_cut(file, opener, options.reading)
        } else {
            Ok(None)
        }
    };
    if let Some(length) = length
        && given.is_none()
    {
        let mut last = *b"\n";
        if is_csv && length > 0 {
            input.read_at(&mut last, length - 1)?;
        }
        if cut_before(last[0])?.is_none() {
            return Ok(false);
        }
    }

    let failed = |source| EngineError::Output { source };
    let mut out = BufWriter::new(File::create(copy).map_err(failed)?);
    let header = given.map_or_else(Vec::new, |header| [&header[..], b"\n"].concat());
    out.write_all(&header).map_err(failed)?;
    let mut at = 0;
    let mut last_byte = b'\n';
    let mut lines = 0;
    let mut buffer = vec![0; TABLE_FRONT_BYTES];
    while length != Some(at) {
        let got = input.read_at(&mut buffer, at)?;
        let Some(last) = buffer[..got].last() else {
            break;
        };
        last_byte = *last;
        lines += memchr::memchr_iter(b'\n', &buffer[..got]).count() as u64;
        out.write_all(&buffer[..got]).map_err(failed)?;
        at += got as u64;
    }
    out.flush().map_err(failed)?;

    let half_row = cut_before(last_byte)?;
    if half_row.or(input.cut_off()).is_some() {
        check_cut_off(file, options.reading)?;
    }
    if let Some(offset) = half_row {
        let whole_bytes = header.len() as u64 + offset;
        out.get_ref().set_len(whole_bytes).map_err(failed)?;
    }
    // Each odd line of a log has left an empty one.
    let (odd_lines, _) = input.other_lines();
    let rows = lines.saturating_sub(odd_lines);
    check_odd_lines(file, opener, options, odd_lines, rows)?;
    Ok(true)
}
