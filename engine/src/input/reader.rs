//! The interface between the engine and an input, wherever its bytes are.

use std::fmt;
use std::fs::File;
use std::io;
use std::ops::Range;

use vivat_shared::attempt::{InputFile, SkippedRecord};

use crate::error::InputProblem;

/// The first bytes of a file, which plans read for its format, its header and a sample.
pub const INSPECTED_BYTES: u64 = 256 << 10;

/// Opens the input of a task. The worker implements it, because it knows where the bytes are.
pub trait InputOpener: fmt::Debug + Sync {
    /// Opens a file of the plan.
    ///
    /// # Errors
    ///
    /// The file does not exist, cannot be read, or is not the one that was planned.
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError>;

    /// Announces reads in the order in which they will come, so that distant bytes are on their way
    /// before they are needed. Some of them may never come.
    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        let _near_bytes_need_no_notice = reads;
    }

    /// Returns the bytes of many ranges, one after the other. A worker needs one request for all
    /// that another worker holds of them.
    ///
    /// # Errors
    ///
    /// A file cannot be read, or ends before a range does.
    fn gather(&self, reads: &[FileRanges]) -> Result<Vec<u8>, InputError> {
        let mut bytes = Vec::new();
        for FileRanges { file, ranges } in reads {
            let mut reader = self.open(file)?;
            for range in ranges {
                bytes.extend(read_range(reader.as_mut(), file, range.clone())?);
            }
        }
        Ok(bytes)
    }
}

/// Some ranges of a file.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub struct FileRanges {
    /// The file.
    pub file: InputFile,
    /// They are read in this order.
    pub ranges: Vec<Range<u64>>,
}

/// Returns the bytes in a range of an open file.
pub(super) fn read_range(
    reader: &mut dyn InputReader,
    file: &InputFile,
    range: Range<u64>,
) -> Result<Vec<u8>, InputError> {
    let too_short = || {
        InputError::Problem(InputProblem::BadRecord {
            offset: range.start,
            line: None,
            detail: "the file is damaged: it points beyond its own end".to_owned(),
        })
    };
    let length = range
        .end
        .checked_sub(range.start)
        .filter(|_| range.end <= file.bytes)
        .and_then(|length| usize::try_from(length).ok());
    let mut bytes = vec![0; length.ok_or_else(too_short)?];

    reader.expect(range.clone());
    let mut filled = 0;
    while filled < bytes.len() {
        match reader.read_at(&mut bytes[filled..], range.start + filled as u64)? {
            0 => return reader.check().and(Err(too_short())),
            got => filled += got,
        }
    }
    reader.check().map(|()| bytes)
}

/// An open input. It is read from start to end, except for what a split skips. Each call reads
/// about 256 KiB, so dynamic dispatch is cheap enough.
pub trait InputReader: fmt::Debug + Send {
    /// Returns the length of the whole file, or `None` if it is not known in advance.
    fn length(&self) -> Option<u64>;

    /// Returns the open file, if the input is a file of this machine that is read as it is stored.
    fn local_file(&self) -> Option<&File> {
        None
    }

    /// Returns how many compressed bytes were read so far, or `None` if the file is not compressed.
    /// This limits how much of the decompressed text may be in memory at once.
    fn packed(&self) -> Option<u64> {
        None
    }

    /// Returns how many lines were skipped because they do not belong to the log, and where the
    /// first one begins.
    fn other_lines(&self) -> (u64, u64) {
        (0, 0)
    }

    /// Returns how many records were left out because they cannot be read, and the first of them,
    /// without the file's name. The count is 0 unless the job may skip records.
    fn bad_records(&self) -> (u64, Vec<SkippedRecord>) {
        (0, Vec::new())
    }

    /// Returns where the last record begins, if it was left out because it has no end.
    fn cut_off(&self) -> Option<u64> {
        None
    }

    /// Checks that the file is still the one that was planned, at the beginning and at the end of a
    /// task. Does nothing for bytes that cannot change, and for readers that check with every read.
    ///
    /// # Errors
    ///
    /// The file has changed, or its metadata cannot be read.
    fn check(&mut self) -> Result<(), InputError>;

    /// Announces roughly what will be read, so that a reader can fetch it in advance. Called before
    /// the first read, and again if a record goes on after the announced range.
    fn expect(&mut self, range: Range<u64>) {
        let _whoever_does_not_read_ahead_need_not_know = range;
    }

    /// Reads at least one byte at `offset`, which is within the file. May return fewer bytes than
    /// the buffer holds. 0 means that the file ends there.
    ///
    /// # Errors
    ///
    /// The bytes cannot be read, or the file is not the one that was planned.
    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError>;
}

/// Reads at least one byte at an offset below the `planned` size, or reports that the file shrank.
pub(super) fn read_planned(
    reader: &mut dyn InputReader,
    planned: u64,
    buffer: &mut [u8],
    offset: u64,
) -> Result<usize, InputError> {
    match reader.read_at(buffer, offset)? {
        0 => Err(InputError::Problem(InputProblem::SizeChanged {
            planned,
            found: offset,
        })),
        got => Ok(got),
    }
}

/// Why an input cannot be read, sorted by what must be done about it.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The operating system or a server refused, for example because the file does not exist or the
    /// permission is missing.
    #[error("it cannot be read")]
    Io(#[source] io::Error),
    /// Its bytes are not what was planned or declared.
    #[error("{0}")]
    Problem(InputProblem),
    /// The server or worker that has it does not answer at the moment. Another attempt may succeed.
    #[error("{detail}")]
    Unreachable {
        /// Which server or worker, and what was tried. Contains no secrets.
        detail: String,
    },
    /// The task was told to stop while it waited for bytes.
    #[error("stopped")]
    Stopped,
}
