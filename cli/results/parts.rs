//! Prints the parts of a result in order, from this machine or from an object store.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use vivat_files::output::Manifest;
use vivat_files::output::objects::{ObjectResult, ReadError};
use vivat_files::results::SUCCESS;
use vivat_shared::stage::is_suffix;
use vivat_view::failure::Failure;

pub const BUFFER_BYTES: usize = 256 * 1024;

/// Prints the parts of a finished job, in the order of their numbers.
///
/// # Errors
///
/// Exit 3 if the result is not on this machine, or not complete.
pub fn print_parts(directory: &Path) -> Result<(), Failure> {
    let mut out = crate::process::terminal::stdout()?;
    for part in parts(directory)? {
        let file = File::open(&part).map_err(|error| Failure::file("read", &part, &error))?;
        io::copy(
            &mut io::BufReader::with_capacity(BUFFER_BYTES, file),
            &mut out,
        )
        .map_err(|error| Failure::output(&error))?;
    }
    out.flush().map_err(|error| Failure::output(&error))
}

/// Prints the parts of a result in an object store, with the credentials of this
/// environment.
///
/// # Errors
///
/// Those of [`print_parts`], and those of the store.
pub async fn print_objects(url: &str) -> Result<(), Failure> {
    let result = ObjectResult::open(url).await?;
    let mut out = crate::process::terminal::stdout()?;
    let copied = result.copy(|bytes| out.write_all(bytes)).await;
    match copied.and_then(|()| out.flush().map_err(ReadError::Write)) {
        Ok(()) => Ok(()),
        Err(ReadError::Cause(cause)) => Err(Failure::from(&cause)),
        Err(ReadError::Write(error)) => Err(Failure::output(&error)),
    }
}

/// Copies the parts of a result in an object store into a directory, and returns them in order.
///
/// # Errors
///
/// Those of [`print_objects`].
pub async fn fetch_objects(url: &str, directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let result = ObjectResult::open(url).await?;
    result.save(directory).await.map_err(|error| match error {
        ReadError::Cause(cause) => Failure::from(&cause),
        ReadError::Write(error) => Failure::file("write", directory, &error),
    })
}

/// Returns the paths of the parts, in order.
///
/// # Errors
///
/// Those of [`print_parts`].
pub fn parts(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !directory.join(SUCCESS).exists() {
        fs::metadata(directory).map_err(|error| missing(directory, &error))?;
        return Err(Failure::not_found(format!(
            "{} has no {SUCCESS}: the result is not complete",
            directory.display()
        )));
    }
    // The directory may also have files of the user.
    match Manifest::read(directory).map_err(|error| missing(directory, &error))? {
        Some(manifest) => Ok(manifest
            .parts()
            .iter()
            .map(|part| directory.join(&part.name))
            .collect()),
        None => numbered(directory),
    }
}

fn missing(directory: &Path, error: &io::Error) -> Failure {
    let failure = Failure::file("read the output", directory, error);
    if vivat_view::job_text::is_temporary_result(&directory.to_string_lossy()) {
        return failure
            .hint("the command that ran the job has printed it; --output keeps a result");
    }
    failure.hint("it may be on another machine: the output is where the job was submitted")
}

/// Returns the paths of the parts in a directory, in order, whether or not it has a marker. A
/// dataset that was fetched has none.
///
/// # Errors
///
/// Exit 3 if there is no such directory.
pub fn numbered(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    let failed = |error: io::Error| missing(directory, &error);
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let number = path
            .file_name()
            .and_then(|name| name.to_str())
            .and_then(|name| name.strip_prefix("part-"))
            .map(|rest| rest.split_at(rest.find('.').unwrap_or(rest.len())))
            .filter(|(_, suffix)| suffix.is_empty() || is_suffix(suffix))
            .and_then(|(digits, _)| digits.parse::<u64>().ok());
        if let Some(number) = number {
            found.push((number, path));
        }
    }
    found.sort();
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_come_in_the_order_of_their_numbers_and_only_when_whole() {
        let directory = tempfile::tempdir().unwrap();
        for name in [
            "part-00010",
            "part-00002",
            "part-100000",
            "_manifest.json",
            "part-x",
        ] {
            fs::write(directory.path().join(name), name).unwrap();
        }
        assert_eq!(parts(directory.path()).unwrap_err().exit, 3);
        fs::write(directory.path().join(SUCCESS), "").unwrap();
        let names: Vec<_> = parts(directory.path())
            .unwrap()
            .into_iter()
            .map(|path| path.file_name().unwrap().to_string_lossy().into_owned())
            .collect();
        assert_eq!(names, ["part-00002", "part-00010", "part-100000"]);
        assert_eq!(parts(Path::new("/nowhere")).unwrap_err().exit, 3);
    }
}
