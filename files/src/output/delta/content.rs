//! Compares the bytes of an input with what a ledger knows of a loaded file.
//!
//! A plan reads only a bounded part of its inputs for the ledger. Beyond that, it reads a file only
//! if its name or its time suggests that it was loaded.

use serde::{Deserialize, Serialize};
use vivat_engine::{EngineError, FileSplit, Rows, WholeFile};
use vivat_mapreduce::CsvFields;
use vivat_shared::job::is_url;
use vivat_shared::reading::{Reading, TableFormat};

use super::cut_off::checksum;
use super::ledger::LoadedFile;
use super::names::{is_packed, stem};

const CHUNK_BYTES: usize = 256 << 10;
/// A longer line is taken for data.
const HEADER_BYTES_MAX: u64 = 16 << 10;

/// The bytes of a file without its compression.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Content {
    pub bytes: u64,
    pub crc32c: u32,
}

/// The first bytes of a file without its compression.
pub(super) struct Front {
    pub content: Content,
    pub is_whole: bool,
}

impl Front {
    pub(super) fn read(whole: &WholeFile, bytes_max: u64) -> Result<Self, EngineError> {
        let mut content = Content::default();
        let is_whole = read_unpacked(whole, bytes_max, |chunk| {
            content.bytes += chunk.len() as u64;
            content.crc32c = crc32c::crc32c_append(content.crc32c, chunk);
        })?;
        Ok(Self { content, is_whole })
    }
}

/// Passes on up to `bytes_max` unpacked bytes. Returns true if the file has no more.
fn read_unpacked(
    whole: &WholeFile,
    bytes_max: u64,
    mut take: impl FnMut(&[u8]),
) -> Result<bool, EngineError> {
    let mut reader = whole.open_unpacked()?;
    let length = reader.length().unwrap_or(u64::MAX);
    let mut buffer = vec![0; chunk_bytes(bytes_max)];
    let mut offset = 0;
    while offset < length {
        let wanted = chunk_bytes(bytes_max - offset);
        let got = reader.read_at(&mut buffer[..wanted], offset);
        let got = got.map_err(|error| whole.error(error))?;
        if got == 0 || offset == bytes_max {
            return Ok(got == 0);
        }
        take(&buffer[..got]);
        offset += got as u64;
    }
    Ok(true)
}

/// Returns how much to read next. At the limit, one more byte tells whether the file ends there.
fn chunk_bytes(left: u64) -> usize {
    usize::try_from(left).map_or(CHUNK_BYTES, |left| left.clamp(1, CHUNK_BYTES))
}

/// Returns true for the export of a day without rows: one line of names, or empty Parquet.
pub(super) fn is_only_header(whole: &WholeFile) -> Result<bool, EngineError> {
    if let Ok(Some(table @ (TableFormat::Parquet | TableFormat::Arrow))) =
        whole.format(&Reading::default())
    {
        return lacks_rows(whole, table);
    }
    let mut text = Vec::new();
    let is_whole = read_unpacked(whole, HEADER_BYTES_MAX, |chunk| text.extend(chunk))?;
    let line = text.trim_ascii_end();
    let has_number = line
        .split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_')
        .any(|word| word.first().is_some_and(u8::is_ascii_digit));
    Ok(is_whole && !has_number && !line.contains(&b'\n') && !line.contains(&b'{'))
}

fn lacks_rows(whole: &WholeFile, table: TableFormat) -> Result<bool, EngineError> {
    let split = FileSplit {
        whole: whole.clone(),
        range: 0..whole.file.bytes,
        reading: Reading {
            table,
            ..Reading::default()
        },
        may_guess: false,
    };
    match split.rows(&mut NoRows) {
        Ok(_) => Ok(true),
        Err(EngineError::Cancelled) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Ends the reading at the first row.
struct NoRows;

impl Rows for NoRows {
    fn header(&mut self, _names: &[Vec<u8>]) -> Result<(), EngineError> {
        Ok(())
    }

    fn row(&mut self, _fields: CsvFields<'_>, _offset: u64) -> Result<(), EngineError> {
        Err(EngineError::Cancelled)
    }
}

/// How many bytes of its local inputs a plan may still read for their checksums.
#[derive(Debug)]
pub(super) struct Budget {
    stored_bytes: u64,
    unpacked_bytes: u64,
}

impl Budget {
    /// That takes a few seconds at most.
    pub(super) const FOR_LOAD: Self = Self {
        stored_bytes: 4 << 30,
        unpacked_bytes: 8 << 20,
    };
    /// Most tables that other jobs write never get a load.
    pub(super) const FOR_WRITE: Self = Self {
        stored_bytes: 64 << 20,
        unpacked_bytes: 2 << 20,
    };

    /// Adds the checksums that it can afford.
    pub(super) fn measure(
        &mut self,
        whole: &WholeFile,
        file: &mut LoadedFile,
    ) -> Result<(), EngineError> {
        if is_url(&file.path) || file.bytes > self.stored_bytes {
            return Ok(());
        }
        self.stored_bytes -= file.bytes;
        file.crc32c = Some(checksum(whole, file.bytes)?);

        // The task that reads a damaged file says what is wrong with it.
        if is_packed(&file.path)
            && file.bytes <= self.unpacked_bytes
            && let Ok(front) = Front::read(whole, self.unpacked_bytes)
        {
            self.unpacked_bytes -= front.content.bytes;
            file.unpacked = front.is_whole.then_some(front.content);
        }
        Ok(())
    }
}

/// How an input compares with a loaded file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    Same,
    /// The files have one size, and a checksum is missing.
    SameSize,
    /// The input begins with the loaded file.
    Grown,
    Different,
    /// The compressions differ, and the ledger lacks what the loaded file unpacks to.
    Unknown,
}

impl LoadedFile {
    pub(super) fn content(&self) -> Option<Content> {
        if is_packed(&self.path) {
            return self.unpacked;
        }
        Some(Content {
            bytes: self.bytes,
            crc32c: self.crc32c?,
        })
    }

    /// Returns true if checksums or entity tags show that the two are equal. It reads nothing.
    pub(super) fn is_known_to_equal(&self, other: &Self) -> bool {
        let is_stored_alike = if let (Some(own), Some(others)) = (self.crc32c, other.crc32c) {
            own == others
        } else {
            let has_tags = is_url(&self.path) && !self.version.is_empty();
            self.version == other.version && (has_tags || self.path == other.path)
        };
        self.bytes == other.bytes && is_stored_alike
            || self.content().is_some() && self.content() == other.content()
    }

    /// Compares this input with a loaded file, and reads as much of it as that takes.
    pub(super) fn compare(
        &self,
        whole: &WholeFile,
        loaded: &Self,
    ) -> Result<Likeness, EngineError> {
        if self.is_known_to_equal(loaded) {
            return Ok(Likeness::Same);
        }
        if self.bytes == loaded.bytes && compression(&self.path) == compression(&loaded.path) {
            return Ok(match loaded.crc32c {
                None => Likeness::SameSize,
                Some(sum) if self.crc32c.is_none() && checksum(whole, self.bytes)? == sum => {
                    Likeness::Same
                }
                Some(_) => Likeness::Different,
            });
        }

        let is_plain = !is_packed(&self.path);
        let Some(known) = loaded.content() else {
            if is_packed(&loaded.path) {
                return Ok(Likeness::Unknown);
            }
            let has_same_size = !is_plain && {
                let front = Front::read(whole, loaded.bytes)?;
                front.is_whole && front.content.bytes == loaded.bytes
            };
            return Ok(if has_same_size {
                Likeness::SameSize
            } else {
                Likeness::Different
            });
        };
        if is_plain && self.bytes < known.bytes {
            return Ok(Likeness::Different);
        }
        let front = Front::read(whole, known.bytes)?;
        Ok(match (front.content == known, front.is_whole) {
            (true, true) => Likeness::Same,
            (true, false) => Likeness::Grown,
            (false, _) => Likeness::Different,
        })
    }
}

/// Returns a suffix like `.gz`, or an empty text.
fn compression(path: &str) -> &str {
    &path[stem(path).len()..]
}
