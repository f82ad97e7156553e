//! Fetches the beginning of a dataset, to look at it.

use std::path::{Path, PathBuf};

use tokio::runtime::Handle;
use vivat_engine::Compression;
use vivat_engine::typed::typed_format;
use vivat_shared::dataset::Shape;
use vivat_view::failure::Failure;

use super::get::{Checked, Fetched, Target, open};
use crate::app::App;

/// How many bytes are checked to tell whether a file is text.
const TEXT_BYTES: usize = 1024;

/// What was fetched.
#[derive(Debug, Clone)]
pub struct Front {
    /// The directory with the files, or the file itself if the dataset came from one source.
    pub place: PathBuf,
    /// Number of files in the dataset.
    pub files: u64,
    /// Size of the dataset.
    pub bytes: u64,
    /// How much of it was fetched.
    pub fetched: u64,
}

/// Writes the files of a dataset into a directory, until `bytes_max` bytes are written. The last
/// file may be truncated if it is text or compressed. Other files are written whole, because a
/// prefix of them is unreadable.
///
/// # Errors
///
/// If the dataset cannot be read, or the files cannot be written.
pub async fn front(
    app: &App,
    name: &str,
    directory: PathBuf,
    bytes_max: u64,
) -> Result<Front, Failure> {
    let fetched = open(&app.client()?, name).await?;
    let runtime = Handle::current();
    let writing =
        tokio::task::spawn_blocking(move || write(fetched, &runtime, &directory, bytes_max));
    writing
        .await
        .unwrap_or_else(|error| Err(Failure::failed(error.to_string())))
}

fn write(
    fetched: Fetched,
    runtime: &Handle,
    directory: &Path,
    bytes_max: u64,
) -> Result<Front, Failure> {
    let Fetched {
        view,
        files,
        mut reader,
    } = fetched;
    let only = files.first().filter(|_| view.shape == Shape::File);
    let mut front = Front {
        place: only.map_or(directory.to_owned(), |file| directory.join(&file.name)),
        files: view.files,
        bytes: view.bytes,
        fetched: 0,
    };
    let mut target = Target::in_directory(directory);
    let mut checked = Checked::new(&view.name, files);
    let mut last: Option<String> = None;
    let (mut may_be_cut, mut is_enough) = (false, false);
    while let Some(bytes) = runtime.block_on(reader.next())? {
        checked.take(&bytes, |file, part| {
            if last.as_ref() != Some(&file.name) {
                last = Some(file.name.clone());
                is_enough |= front.fetched >= bytes_max;
                may_be_cut = seems_text(part) || Compression::begins(part);
            }
            if is_enough {
                return Ok(());
            }
            front.fetched += part.len() as u64;
            target.write(file, part)
        })?;
        if is_enough || (may_be_cut && front.fetched >= bytes_max) {
            return Ok(front);
        }
    }
    checked.end(|file, part| target.write(file, part))?;
    Ok(front)
}

fn seems_text(bytes: &[u8]) -> bool {
    let front = &bytes[..bytes.len().min(TEXT_BYTES)];
    let is_utf_8 = match str::from_utf8(front) {
        Ok(_) => true,
        // The last character may be incomplete, because the text is cut there.
        Err(error) => error.error_len().is_none(),
    };
    is_utf_8 && !front.contains(&0) && typed_format(front).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_told_from_data_that_needs_its_end() {
        assert!(seems_text("a,b\nä,ö".as_bytes()));
        assert!(seems_text(b"PAR1,PAR2\n"));
        assert!(seems_text("ä".repeat(600).as_bytes()));
        assert!(seems_text(
            &"xä".repeat(TEXT_BYTES).as_bytes()[..TEXT_BYTES]
        ));
        for data in [&b"PAR1\x15"[..], b"\x1F\x8B\x08\0", b"a\0b\0"] {
            assert!(!seems_text(data));
        }
    }
}
