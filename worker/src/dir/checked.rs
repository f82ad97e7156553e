//! Small text files that are either whole or missing. A file has a line with its version, a line of
//! text, and a checksum. It is written under another name, synced and renamed. Line ends in the
//! text, which may come from a path, are escaped.
//!
//! The first line, a name and the version, looks the same in every release. A new version must keep
//! the old decoder, in a separate module.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

const NAME: &str = "vivat-worker";
const VERSION: u32 = 1;

/// Why such a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The operating system refused.
    #[error("cannot read")]
    Io(#[source] io::Error),
    /// The content is damaged.
    #[error("damaged")]
    Damaged,
    /// A newer program wrote it. The file must not be changed.
    #[error("format {found}, of which {known} is the newest known")]
    NewerFormat {
        /// Its version.
        found: u32,
        /// The newest version that this program reads.
        known: u32,
    },
}

/// Returns the text of the file, or `None` if there is no file.
pub(crate) fn read(path: &Path) -> Result<Option<String>, ReadError> {
    let content = match fs::read(path) {
        Ok(content) => content,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ReadError::Io(error)),
    };
    decode(&content).map(Some)
}

/// Returns the text in the content of such a file.
pub(crate) fn decode(content: &[u8]) -> Result<String, ReadError> {
    refuse_newer(content, NAME, VERSION)?;
    decode_lines(content).ok_or(ReadError::Damaged)
}

/// Returns an error if the first line names a newer version than `known`. The other lines are not
/// read, because a newer version may change them all.
pub(super) fn refuse_newer(content: &[u8], name: &str, known: u32) -> Result<(), ReadError> {
    let line = content.split(|byte| *byte == b'\n').next();
    let found = line
        .and_then(|line| std::str::from_utf8(line).ok())
        .and_then(|line| line.trim_end().strip_prefix(name)?.strip_prefix(' '))
        .and_then(|version| version.parse::<u32>().ok());
    match found {
        Some(found) if found > known => Err(ReadError::NewerFormat { found, known }),
        Some(_) | None => Ok(()),
    }
}

fn decode_lines(content: &[u8]) -> Option<String> {
    let mut lines = std::str::from_utf8(content).ok()?.lines();
    let (first, text, sum) = (lines.next()?, lines.next()?, lines.next()?);
    let is_whole = first == first_line() && sum == checksum(text) && lines.next().is_none();
    is_whole.then(|| unescape(text)).flatten()
}

/// Returns the content of a file with this text.
pub(crate) fn encode(text: &str) -> String {
    let text = escape(text);
    format!("{}\n{text}\n{}\n", first_line(), checksum(&text))
}

fn first_line() -> String {
    format!("{NAME} {VERSION}")
}

/// Replaces the file, and syncs it and its directory.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("new");
    write_lines(&temporary, text)?.sync_all()?;
    fs::rename(&temporary, path)?;
    vivat_disk::sync_parent(path)
}

/// Replaces the file without a sync, for text that must outlive only the process. After a power
/// loss the file may be truncated; it then reads as damaged.
pub(crate) fn write_unsynced(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("new");
    write_lines(&temporary, text)?;
    fs::rename(&temporary, path)
}

fn write_lines(path: &Path, text: &str) -> io::Result<File> {
    let mut file = File::create(path)?;
    file.write_all(encode(text).as_bytes())?;
    Ok(file)
}

fn escape(text: &str) -> String {
    text.replace('\\', r"\\")
        .replace('\n', r"\n")
        .replace('\r', r"\r")
}

/// Returns `None` if there is an escape that [`escape`] never writes.
fn unescape(text: &str) -> Option<String> {
    let mut plain = String::with_capacity(text.len());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        plain.push(match character {
            '\\' => match characters.next()? {
                '\\' => '\\',
                'n' => '\n',
                'r' => '\r',
                _ => return None,
            },
            _ => character,
        });
    }
    Some(plain)
}

fn checksum(text: &str) -> String {
    format!("crc32c {:08x}", crc32c::crc32c(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_text_with_line_ends_and_backslashes_comes_back_as_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("note");
        for text in ["", "/a/b", "a\nb\r\n", r"\n", "\\\n\\"] {
            write(&path, text).unwrap();
            assert_eq!(read(&path).unwrap().as_deref(), Some(text));
        }
    }

    #[test]
    fn a_newer_version_is_told_from_damage_by_the_first_line_alone() {
        let newer = decode(b"vivat-worker 2\n\xff\xfe\0").unwrap_err();
        let ReadError::NewerFormat { found, known } = newer else {
            panic!("{newer}");
        };
        assert_eq!((found, known), (2, 1));
        for damaged in [
            &b"vivat-worker 1\n\xff"[..],
            b"vivat-worker 0\n",
            b"vivat-worker",
            b"",
        ] {
            assert_matches!(decode(damaged), Err(ReadError::Damaged));
        }
    }
}
