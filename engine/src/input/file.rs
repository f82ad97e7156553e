//! Inputs in the file system.
//!
//! If a server is still writing to a log, the job reads it up to the size that it had when the job
//! was planned: see [`LocalFile`].

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use memchr::memchr;
use vivat_shared::attempt::{InputFile, InputOrigin};

use super::reader::{InputError, InputOpener, InputReader};
use crate::error::{EngineError, InputProblem};

/// Bytes of one read when searching for the end of a line.
const SEARCH_BYTES: usize = 64 * 1024;
/// How much is compared at both ends of a file that has grown.
const SAMPLE_BYTES: u64 = 4 * 1024;

/// Opens files at their paths.
#[derive(Debug, Clone, Copy, Default)]
pub struct LocalFiles;

impl LocalFiles {
    /// Returns size and time of a file, as a plan would record them.
    ///
    /// # Errors
    ///
    /// The file's metadata cannot be read.
    pub fn describe(path: &Path, display: &str) -> Result<InputFile, EngineError> {
        let metadata = fs::metadata(path).map_err(|source| EngineError::Input {
            display: display.to_owned(),
            source,
        })?;
        let path = path.to_string_lossy();
        Ok(Self::planned(&path, &metadata, display.to_owned()))
    }

    /// Returns the checksum of both ends of a file's first `bytes`, for [`InputFile::sample`].
    ///
    /// # Errors
    ///
    /// The file cannot be read.
    pub fn sample(file: &File, bytes: u64) -> io::Result<u32> {
        let front = bytes.min(SAMPLE_BYTES);
        let back = (bytes - front).min(SAMPLE_BYTES);
        let mut sum = 0;
        for (offset, length) in [(0, front), (bytes - back, back)] {
            let mut piece = vec![0; usize::try_from(length).unwrap_or(0)];
            match file.read_exact_at(&mut piece, offset) {
                // The file is shorter now, which its size tells.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                read => read?,
            }
            sum = crc32c::crc32c_append(sum, &piece);
        }
        Ok(sum)
    }

    /// Returns a file as a plan records it, without a sample.
    #[must_use]
    pub fn planned(path: &str, metadata: &Metadata, display: String) -> InputFile {
        InputFile {
            header: Vec::new(),
            path: path.to_owned(),
            display,
            bytes: metadata.len(),
            origin: InputOrigin::FileSystem {
                modified_ns: modified_ns(metadata),
            },
            sample: None,
        }
    }

    /// Returns the reader of a planned file that is open already.
    ///
    /// # Errors
    ///
    /// The file cannot be read.
    pub fn reader(open: File, planned: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let found = open.metadata().map_err(InputError::Io)?;
        Ok(Box::new(LocalFile::new(Arc::new(open), found, planned)?))
    }
}

impl InputOpener for LocalFiles {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        Self::reader(File::open(&file.path).map_err(InputError::Io)?, file)
    }
}

/// Returns the modification time in nanoseconds since 1970.
fn modified_ns(metadata: &Metadata) -> i64 {
    metadata
        .mtime()
        .saturating_mul(1_000_000_000)
        .saturating_add(metadata.mtime_nsec())
}

/// A file that is the same as when the job was planned, or has grown since.
///
/// The plan records the size, the modification time and a sample. When a file grows, it gets
/// longer, its time never goes back, and its old content stays. To check that, a task compares both
/// ends of the old content with the sample. The creation time, if the file system records it,
/// reveals that a longer file has replaced the planned one. A longer file that differs only between
/// the ends goes unnoticed.
///
/// The planned size may end within the last line. The line is then read to its end, or as far as it
/// has been written by now, because half a line is not a record.
#[derive(Debug, Clone)]
pub(super) struct LocalFile {
    file: Arc<File>,
    /// Size when planned.
    bytes: u64,
    modified_ns: i64,
    /// How much is read: `bytes`, and the rest of the last line.
    length: u64,
    /// The plan's sample. If older releases took part in the plan, it is from the task's start.
    sample: u32,
    /// The metadata at the time of opening, for the first check. The first check or read clears it.
    found: Option<Metadata>,
}

impl LocalFile {
    /// Begins to read an open file of the plan. `found` is its metadata at this moment.
    pub(super) fn new(
        file: Arc<File>,
        found: Metadata,
        planned: &InputFile,
    ) -> Result<Self, InputError> {
        let modified_ns = match planned.origin {
            InputOrigin::FileSystem { modified_ns } => modified_ns,
            InputOrigin::Dataset { .. } | InputOrigin::Remote { .. } => {
                return Err(InputError::Io(io::ErrorKind::Unsupported.into()));
            }
        };
        let mut opened = Self {
            file,
            bytes: planned.bytes,
            modified_ns,
            length: planned.bytes,
            sample: 0,
            found: None,
        };
        // Opening a directory succeeds, only reading it fails: `check` reports that.
        if found.is_file() {
            opened.length = opened
                .end_of_last_line(found.len())
                .map_err(InputError::Io)?;
            opened.sample = match planned.sample {
                Some(sample) => sample,
                None => LocalFiles::sample(&opened.file, planned.bytes).map_err(InputError::Io)?,
            };
        }
        opened.found = Some(found);
        Ok(opened)
    }

    /// Returns true if it was opened for the same entry of a plan.
    pub(super) fn is_of(&self, planned: &InputFile) -> bool {
        let modified_ns = self.modified_ns;
        self.bytes == planned.bytes && planned.origin == InputOrigin::FileSystem { modified_ns }
    }

    fn read_some(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read,
            }
        }
    }

    /// `found` is the size of the file now.
    fn end_of_last_line(&self, found: u64) -> io::Result<u64> {
        if self.bytes == 0 || found <= self.bytes {
            return Ok(self.bytes);
        }
        let mut buffer = vec![0; SEARCH_BYTES];
        // Begins at the last planned byte: if that is a line end, the line is complete.
        let mut at = self.bytes - 1;
        loop {
            let got = self.read_some(&mut buffer, at)?;
            if let Some(end) = memchr(b'\n', &buffer[..got]) {
                return Ok(at + end as u64 + 1);
            }
            at += got as u64;
            if got == 0 {
                return Ok(at);
            }
        }
    }

    /// Returns true if a longer file is not the planned one, or its old content has changed.
    fn is_another(&self, found: &Metadata) -> io::Result<bool> {
        let born = found.created().ok();
        let born = born.and_then(|born| born.duration_since(UNIX_EPOCH).ok());
        let planned = u128::try_from(self.modified_ns).unwrap_or(0);
        let is_younger = born.is_some_and(|born| born.as_nanos() > planned);
        Ok(is_younger || LocalFiles::sample(&self.file, self.bytes)? != self.sample)
    }
}

impl InputReader for LocalFile {
    fn length(&self) -> Option<u64> {
        Some(self.length)
    }

    fn local_file(&self) -> Option<&File> {
        Some(&self.file)
    }

    fn check(&mut self) -> Result<(), InputError> {
        let metadata = match self.found.take() {
            Some(found) => found,
            None => self.file.metadata().map_err(InputError::Io)?,
        };
        if metadata.is_dir() {
            return Err(InputError::Io(io::ErrorKind::IsADirectory.into()));
        }
        let has_grown = metadata.len() > self.bytes;
        let is_another = has_grown && self.is_another(&metadata).map_err(InputError::Io)?;
        if metadata.len() < self.bytes || is_another {
            return Err(InputError::Problem(InputProblem::SizeChanged {
                planned: self.bytes,
                found: metadata.len(),
            }));
        }
        let found_ns = modified_ns(&metadata);
        if found_ns < self.modified_ns || (found_ns > self.modified_ns && !has_grown) {
            return Err(InputError::Problem(InputProblem::TimeChanged {
                planned_ns: self.modified_ns,
                found_ns,
            }));
        }
        Ok(())
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        self.found = None;
        self.read_some(buffer, offset).map_err(InputError::Io)
    }
}
