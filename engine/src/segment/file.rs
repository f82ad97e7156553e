//! Opens segment files: reads the index for serving runs, and checks whole files when a worker
//! restarts.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::block::{u32_at, u64_at};
use super::error::{Damage, SegmentError};
use super::reader::{SegmentReader, truncated};
use super::scan::reader_bytes;
use super::writer::{IndexEntry, header};
use super::{
    FOOTER_BYTES, FOOTER_MAGIC, FORMAT_VERSION, HEADER_BYTES, HEADER_MAGIC, INDEX_ENTRY_BYTES,
    VERSIONED_BYTES,
};
use vivat_shared::limits::REDUCERS_MAX;

/// A segment file whose index was read and checked.
#[derive(Debug)]
pub struct SegmentFile {
    file: Arc<File>,
    index: Vec<IndexEntry>,
}

impl SegmentFile {
    /// Opens a file and checks its header and index, but not its runs.
    ///
    /// # Errors
    ///
    /// It cannot be read, is damaged, or has a newer format.
    pub fn open(path: &Path) -> Result<Self, SegmentError> {
        let (file, partitions, index_offset) = open_to_index(path)?;
        let index_bytes = partitions as usize * INDEX_ENTRY_BYTES;
        let mut tail = vec![0; index_bytes + FOOTER_BYTES];
        file.read_exact_at(&mut tail, index_offset)
            .map_err(SegmentError::from_io)?;
        check_tail(&tail, index_offset, partitions)?;
        let index = tail[..index_bytes]
            .as_chunks::<INDEX_ENTRY_BYTES>()
            .0
            .iter()
            .map(|entry| decode_entry(entry, index_offset))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            file: Arc::new(file),
            index,
        })
    }

    /// Returns the number of partitions, including empty ones.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        u32::try_from(self.index.len()).expect("checked against REDUCERS_MAX when it was opened")
    }

    /// Returns offset and length of a partition's run in the file, or `None` if the partition is
    /// empty or does not exist.
    #[must_use]
    pub fn partition_range(&self, partition: u32) -> Option<(u64, u64)> {
        self.index
            .get(partition as usize)
            .filter(|entry| entry.stored_bytes > 0)
            .map(|entry| (entry.offset, entry.stored_bytes))
    }

    /// Returns the stored bytes of each partition.
    #[must_use]
    pub fn stored_bytes(&self) -> Vec<u64> {
        self.index.iter().map(|entry| entry.stored_bytes).collect()
    }

    /// Returns a reader of all bytes of the file.
    ///
    /// # Errors
    ///
    /// Its size cannot be read.
    pub fn into_whole(self) -> Result<FileRange, SegmentError> {
        let bytes = self.file.metadata().map_err(SegmentError::from_io)?.len();
        Ok(FileRange::new(self.file, 0, bytes))
    }

    /// Returns a reader of the stored bytes of a partition's run.
    #[must_use]
    pub fn run(&self, partition: u32) -> Option<FileRange> {
        let (offset, bytes) = self.partition_range(partition)?;
        Some(FileRange::new(self.file.clone(), offset, bytes))
    }
}

/// Opens the run of one partition. It has no bytes if the partition is empty or does not exist.
///
/// It reads one entry of the index, because the whole index for each segment would cost the square
/// of the reducers. So it cannot check the index. A wrong entry is noticed if the caller reads with
/// [`SegmentReader::of_partition`], and refuses an empty run where it expects records.
///
/// # Errors
///
/// The file cannot be read, is damaged, or has a newer format.
pub fn open_run(path: &Path, partition: u32) -> Result<FileRange, SegmentError> {
    let (file, partitions, index_offset) = open_to_index(path)?;
    let mut entry = [0; INDEX_ENTRY_BYTES];
    if partition < partitions {
        let at = index_offset + u64::from(partition) * INDEX_ENTRY_BYTES as u64;
        file.read_exact_at(&mut entry, at)
            .map_err(SegmentError::from_io)?;
    }
    let entry = decode_entry(&entry, index_offset)?;
    let file = Arc::new(file);
    Ok(FileRange::new(file, entry.offset, entry.stored_bytes))
}

/// Checks a file's header. Returns the file, its number of partitions and the offset of its index.
fn open_to_index(path: &Path) -> Result<(File, u32, u64), SegmentError> {
    let file = File::open(path).map_err(SegmentError::from_io)?;
    let bytes = file.metadata().map_err(SegmentError::from_io)?.len();
    let damaged = |offset, damage| Err(SegmentError::Damaged { offset, damage });
    check_version(&file, bytes)?;
    if bytes < (HEADER_BYTES + FOOTER_BYTES) as u64 {
        return damaged(bytes, Damage::Truncated);
    }
    let mut head = [0; HEADER_BYTES];
    file.read_exact_at(&mut head, 0)
        .map_err(SegmentError::from_io)?;
    let partitions = u32_at(&head, 12);
    let tail_bytes = u64::from(partitions) * INDEX_ENTRY_BYTES as u64 + FOOTER_BYTES as u64;
    if partitions > REDUCERS_MAX || bytes < HEADER_BYTES as u64 + tail_bytes {
        let field = "partitions";
        return damaged(12, Damage::Field { field });
    }
    Ok((file, partitions, bytes - tail_bytes))
}

/// Checks magic bytes and version, before reading anything that another version may have changed.
fn check_version(file: &File, bytes: u64) -> Result<(), SegmentError> {
    let damaged = |offset, damage| Err(SegmentError::Damaged { offset, damage });
    if bytes < VERSIONED_BYTES as u64 {
        return damaged(bytes, Damage::Truncated);
    }
    let mut first = [0; VERSIONED_BYTES];
    file.read_exact_at(&mut first, 0)
        .map_err(SegmentError::from_io)?;
    if first[..8] != HEADER_MAGIC {
        return damaged(0, Damage::Magic);
    }
    match u32_at(&first, 8) {
        FORMAT_VERSION => Ok(()),
        found if found > FORMAT_VERSION => Err(SegmentError::NewerFormat {
            found,
            known: FORMAT_VERSION,
        }),
        _never_written => damaged(8, Damage::Field { field: "version" }),
    }
}

/// Reads an entry of the index, whose run must lie before the index.
fn decode_entry(bytes: &[u8], index_offset: u64) -> Result<IndexEntry, SegmentError> {
    let entry = IndexEntry {
        offset: u64_at(bytes, 0),
        stored_bytes: u64_at(bytes, 8),
        raw_bytes: u64_at(bytes, 16),
        records: u64_at(bytes, 24),
    };
    if entry.offset.saturating_add(entry.stored_bytes) > index_offset {
        let field = "run offset";
        return Err(SegmentError::Damaged {
            offset: index_offset,
            damage: Damage::Field { field },
        });
    }
    Ok(entry)
}

fn check_tail(tail: &[u8], tail_offset: u64, partitions: u32) -> Result<(), SegmentError> {
    let damaged = |damage| SegmentError::Damaged {
        offset: tail_offset,
        damage,
    };
    let magic_at = tail.len() - 8;
    let crc_at = magic_at - 4;
    if tail[magic_at..] != FOOTER_MAGIC {
        return Err(damaged(Damage::Magic));
    }
    let expected = u32_at(tail, crc_at);
    let found = crc32c::crc32c_append(crc32c::crc32c(&header(partitions)), &tail[..crc_at]);
    if found != expected {
        return Err(damaged(Damage::Checksum { found, expected }));
    }
    if u64_at(tail, crc_at - 8) != tail_offset {
        return Err(damaged(Damage::Field {
            field: "index offset",
        }));
    }
    Ok(())
}

/// Reads a whole segment file and checks every block of every run. Returns the stored bytes of each
/// partition.
///
/// # Errors
///
/// Something in it cannot be read, or is damaged.
pub fn verify(path: &Path) -> Result<Vec<u64>, SegmentError> {
    let file = SegmentFile::open(path)?;
    for partition in 0..file.partitions() {
        if let Some(run) = file.run(partition) {
            SegmentReader::of_partition(run, partition).prove()?;
        }
    }
    Ok(file.stored_bytes())
}

/// Reads a range of a file, with its own position. Any number of ranges can share an open file.
#[derive(Debug, Clone)]
pub struct FileRange {
    file: Arc<File>,
    at: u64,
    end: u64,
}

impl FileRange {
    /// Makes a reader of `bytes` bytes of `file` from `offset` on.
    #[must_use]
    pub fn new(file: Arc<File>, offset: u64, bytes: u64) -> Self {
        Self {
            file,
            at: offset,
            end: offset.saturating_add(bytes),
        }
    }

    /// Opens a file to read one range of it.
    ///
    /// # Errors
    ///
    /// The file cannot be opened.
    pub fn open(path: &Path, offset: u64, bytes: u64) -> io::Result<Self> {
        Ok(Self::new(Arc::new(File::open(path)?), offset, bytes))
    }

    /// Returns the offset in the file of the next byte.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.at
    }

    /// Reads this many bytes, or all that are left.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or ends before the range.
    pub fn read_chunk(&mut self, bytes_max: usize) -> Result<Vec<u8>, SegmentError> {
        let left_bytes = usize::try_from(self.left_bytes()).unwrap_or(usize::MAX);
        let mut chunk = vec![0; left_bytes.min(bytes_max)];
        self.read_exact(&mut chunk)
            .map_err(|error| truncated(error, self.at))?;
        Ok(chunk)
    }

    /// Returns how many bytes have not been read yet.
    #[must_use]
    pub fn left_bytes(&self) -> u64 {
        self.end - self.at
    }

    /// Returns the memory that reading the rest as a run takes. Call it while the file is in the
    /// kernel's cache: it reads the header of each block, and would wait for the disk at each.
    #[must_use]
    pub fn reader_bytes(&self) -> usize {
        reader_bytes(self.left_bytes(), |at, buffer| {
            self.file.read_exact_at(buffer, self.at + at).is_ok()
        })
    }

    /// Passes over this many bytes, or over all that are left.
    pub fn skip(&mut self, bytes: u64) {
        self.at += bytes.min(self.left_bytes());
    }
}

impl Read for FileRange {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.left_bytes()).unwrap_or(usize::MAX);
        let wanted = buffer.len().min(left);
        if wanted == 0 {
            return Ok(0);
        }
        let got = self.file.read_at(&mut buffer[..wanted], self.at)?;
        self.at += got as u64;
        Ok(got)
    }
}
