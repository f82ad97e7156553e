//! Prepares inputs for programs that read files by themselves, without workers.

use std::path::{Path, PathBuf};

use vivat_engine::{EngineError, InputOptions, LocalFiles, write_as_read};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use super::parts::Parts;

/// Returns a path at which each file can be read as it is. This is the file itself, or a copy in
/// `directory` if the file is compressed, is not UTF-8, or is CSV in a form that programs do not
/// read.
///
/// # Errors
///
/// Returns an error if a file cannot be read or a copy cannot be written.
pub fn readable(
    files: Vec<InputFile>,
    format: InputFormat,
    reading: &Reading,
    directory: &Path,
) -> Result<Vec<(PathBuf, String)>, FailureCause> {
    let options = InputOptions { format, reading };
    let mut parts = Parts::default();
    let mut found = Vec::with_capacity(files.len());
    for (number, mut file) in files.into_iter().enumerate() {
        if format == InputFormat::Csv {
            parts.complete(&mut file, &LocalFiles, reading)?;
        }
        let copy = directory.join(format!("input-{number}"));
        let is_copied = write_as_read(&file, &LocalFiles, options, &copy);
        let is_copied = is_copied.map_err(|error| match error {
            EngineError::Output { source } => FailureCause::Storage {
                detail: format!("a copy of {}: {source}", file.display),
            },
            error => error.cause(),
        })?;
        // An empty table, such as a compressed log of a quiet day, has no header for an oracle.
        let is_empty = is_copied && copy.metadata().is_ok_and(|it| it.len() == 0);
        if is_empty && format == InputFormat::Csv {
            continue;
        }
        let path = if is_copied { copy } else { file.path.into() };
        found.push((path, file.display));
    }
    Ok(found)
}
