//! Joins the parts of a result into one file of the same format.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::PathBuf;

use flate2::read::MultiGzDecoder;

use crate::error::{EngineError, InputProblem};

const PIECE_BYTES: usize = 256 * 1024;

/// Copies parts one after the other, and decompresses them if `compression` is `gz` or `zst`. With
/// `repeats_header`, only the first part keeps its first record of CSV.
///
/// # Errors
///
/// The parts cannot be read, or the output cannot be written.
pub fn concatenate(
    parts: &[PathBuf],
    compression: &str,
    repeats_header: bool,
    mut out: impl Write,
) -> Result<(), EngineError> {
    for (number, part) in parts.iter().enumerate() {
        let unread = |error: io::Error| EngineError::BadInput {
            display: part.to_string_lossy().into_owned(),
            problem: InputProblem::NoTable {
                detail: error.to_string(),
            },
        };
        let file = File::open(part).map_err(unread)?;
        let bytes: Box<dyn Read> = match compression {
            "gz" => Box::new(MultiGzDecoder::new(file)),
            "zst" => Box::new(zstd::Decoder::new(file).map_err(unread)?),
            _ => Box::new(file),
        };
        let mut bytes = BufReader::with_capacity(PIECE_BYTES, bytes);
        if repeats_header && number > 0 {
            skip_record(&mut bytes).map_err(unread)?;
        }
        // `io::copy` would not tell which side has failed.
        while let piece @ [_, ..] = bytes.fill_buf().map_err(unread)? {
            out.write_all(piece)
                .map_err(|source| EngineError::Output { source })?;
            let length = piece.len();
            bytes.consume(length);
        }
    }
    out.flush().map_err(|source| EngineError::Output { source })
}

/// Reads up to the first line end that is not in quotes.
fn skip_record(csv: impl BufRead) -> io::Result<()> {
    let mut is_quoted = false;
    for byte in csv.bytes() {
        match byte? {
            b'"' => is_quoted = !is_quoted,
            b'\n' if !is_quoted => break,
            _ => {}
        }
    }
    Ok(())
}
