//! Divides a stream of bytes into blocks that end where records end.
//!
//! A block has as many records as fit its target size. A record that is larger than the target gets
//! a block of its own, up to a limit. The cuts depend only on the bytes, never on the pieces in
//! which they arrive.
//!
//! Nothing is copied: a block consists of the pieces that arrived. If blocks are taken as soon as
//! they are ready, at most one block and one piece are in memory:
//!
//! ```
//! use vivat_shared::job::InputFormat;
//! use vivat_store::cut::{Cutter, Sizes};
//!
//! let mut cutter = Cutter::new(InputFormat::Text, Sizes::new(8, 64));
//! let mut lengths = Vec::new();
//! for piece in ["one\ntw", "o\nthree\n"] {
//!     cutter.push(piece.into())?;
//!     while let Some(block) = cutter.take_block()? {
//!         lengths.push(block.bytes());
//!     }
//! }
//! cutter.end()?;
//! while let Some(block) = cutter.take_block()? {
//!     lengths.push(block.bytes());
//! }
//! assert_eq!(lengths, [8, 6]);
//! # Ok::<(), vivat_store::cut::CutError>(())
//! ```

mod csv;
mod lines;

use std::collections::VecDeque;

use bytes::Bytes;
use vivat_shared::job::InputFormat;

use self::csv::CsvEnds;
use self::lines::LineEnds;

/// Default target size of a block.
pub const BLOCK_BYTES: u64 = 64 * 1024 * 1024;
/// Default limit for a block with a single record. The block must fit in memory.
pub const BLOCK_BYTES_MAX: u64 = 4 * BLOCK_BYTES;
/// Limit of the first record of a CSV file. It is the same as for files that are not in datasets.
pub const CSV_HEADER_BYTES_MAX: u64 = vivat_shared::limits::CSV_HEADER_BYTES_MAX as u64;

/// Why a stream cannot be divided.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CutError {
    /// A record is longer than a block may be.
    #[error(
        "the record at byte {offset} is longer than the {bytes_max} bytes that a block may have: \
         raise the block size, or choose the format that the data has{}", csv_hint(*.format)
    )]
    RecordTooLong {
        /// Where the record begins.
        offset: u64,
        /// Limit of a block.
        bytes_max: u64,
        /// The format of the stream.
        format: InputFormat,
    },
    /// The first record of a CSV file is too long to be stored with every block.
    #[error(
        "the header of the CSV file is longer than {bytes_max} bytes: is it CSV, \
         and is every quote closed?"
    )]
    HeaderTooLong {
        /// Limit of the header.
        bytes_max: u64,
    },
    /// The last record of a stream of fixed-length records is too short.
    #[error("the record at byte {offset} has {bytes} bytes, but fixed records have {wanted}")]
    RecordCutShort {
        /// Where the record begins.
        offset: u64,
        /// Size of the record.
        bytes: u64,
        /// Size that it should have.
        wanted: u32,
    },
}

fn csv_hint(format: InputFormat) -> &'static str {
    match format {
        InputFormat::Csv => " (a quote that is never closed makes one record of all that follows)",
        InputFormat::Text | InputFormat::WholeFile | InputFormat::Fixed(_) => "",
    }
}

/// The sizes of blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    target: u64,
    most: u64,
}

impl Sizes {
    /// Sets a target size, and a limit for blocks with a single record.
    #[must_use]
    pub fn new(target: u64, most: u64) -> Self {
        let target = target.max(1);
        let most = most.max(target);
        Self { target, most }
    }
}

impl Default for Sizes {
    fn default() -> Self {
        Self::new(BLOCK_BYTES, BLOCK_BYTES_MAX)
    }
}

/// A block of complete records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CutBlock {
    /// Offset of the block in the stream.
    pub offset: u64,
    /// The bytes of the block.
    pub pieces: Vec<Bytes>,
}

impl CutBlock {
    /// Returns the size of the block.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.len() as u64).sum()
    }
}

/// Finds ends of records in pieces that arrive one after the other. Offsets are counted from the
/// beginning of the stream.
#[derive(Debug)]
enum Ends {
    Lines(LineEnds),
    Csv(CsvEnds),
    /// Records of this fixed length.
    Fixed(u32),
    /// One record: it ends with the stream.
    Whole,
}

/// Divides one stream: a file, or all of stdin.
#[derive(Debug)]
pub struct Cutter {
    format: InputFormat,
    sizes: Sizes,
    ends: Ends,
    /// Bytes that are not in a block yet.
    pieces: VecDeque<Bytes>,
    /// The stream offsets at which `pieces` begin and end.
    start: u64,
    received: u64,
    /// The header, or `None` if it has not arrived or the format has none.
    header: Option<Bytes>,
    wants_header: bool,
    has_ended: bool,
}

impl Cutter {
    /// Creates a cutter at the beginning of a stream.
    #[must_use]
    pub fn new(format: InputFormat, sizes: Sizes) -> Self {
        let ends = match format {
            InputFormat::Text => Ends::Lines(LineEnds::default()),
            InputFormat::Csv => Ends::Csv(CsvEnds::default()),
            InputFormat::WholeFile => Ends::Whole,
            InputFormat::Fixed(bytes) => Ends::Fixed(bytes.max(1)),
        };
        Self {
            format,
            sizes,
            ends,
            pieces: VecDeque::new(),
            start: 0,
            received: 0,
            header: None,
            wants_header: format == InputFormat::Csv,
            has_ended: false,
        }
    }

    /// Returns the first record of a CSV stream, with everything before it, as soon as it is known.
    /// The header is not part of any block, so store it with each block.
    #[must_use]
    pub fn header(&self) -> Option<&Bytes> {
        self.header.as_ref()
    }

    /// Adds the next bytes.
    ///
    /// # Errors
    ///
    /// Returns [`CutError::HeaderTooLong`].
    pub fn push(&mut self, piece: Bytes) -> Result<(), CutError> {
        if piece.is_empty() {
            return Ok(());
        }
        self.received += piece.len() as u64;
        self.pieces.push_back(piece);
        self.split_header()
    }

    /// Ends the stream.
    ///
    /// # Errors
    ///
    /// Returns [`CutError::HeaderTooLong`].
    pub fn end(&mut self) -> Result<(), CutError> {
        self.has_ended = true;
        self.split_header()
    }

    /// Returns the next block whose end is certain. `None` means that more bytes are needed, or
    /// that the stream has ended.
    ///
    /// # Errors
    ///
    /// Returns [`CutError::RecordTooLong`] or [`CutError::RecordCutShort`].
    pub fn take_block(&mut self) -> Result<Option<CutBlock>, CutError> {
        let held = self.received - self.start;
        if self.wants_header || held == 0 {
            return Ok(None);
        }
        let end = match self.ends {
            Ends::Fixed(record) => self.fixed_end(record)?,
            Ends::Lines(_) | Ends::Csv(_) | Ends::Whole => self.end_of_block(),
        };
        if let Some(end) = end
            && end - self.start <= self.sizes.most
        {
            return Ok(Some(self.take(end)));
        }
        if end.is_some() || held > self.sizes.most {
            return Err(CutError::RecordTooLong {
                offset: self.start,
                bytes_max: self.sizes.most,
                format: self.format,
            });
        }
        Ok(None)
    }

    /// Returns the end of the next block, if enough bytes have arrived to know it.
    fn end_of_block(&mut self) -> Option<u64> {
        let target_end = self.start.saturating_add(self.sizes.target);
        let rest = self.has_ended.then_some(self.received);
        if self.received <= target_end {
            return rest;
        }
        let found = match &mut self.ends {
            Ends::Lines(ends) => ends.find(&self.pieces, self.start..self.received, target_end),
            Ends::Csv(ends) => ends.find(&self.pieces, self.start, target_end),
            Ends::Fixed(_) | Ends::Whole => None,
        };
        found.or(rest)
    }

    fn fixed_end(&self, record: u32) -> Result<Option<u64>, CutError> {
        let unit = u64::from(record);
        let block = (self.sizes.target / unit).max(1) * unit;
        let held = self.received - self.start;
        // A record that is too long is reported before it fills the memory.
        if held >= block || block > self.sizes.most {
            return Ok(Some(self.start + block));
        }
        if !self.has_ended {
            return Ok(None);
        }
        match held % unit {
            0 => Ok(Some(self.received)),
            short => Err(CutError::RecordCutShort {
                offset: self.received - short,
                bytes: short,
                wanted: record,
            }),
        }
    }

    /// Takes the header out of the stream once it is complete.
    fn split_header(&mut self) -> Result<(), CutError> {
        if !self.wants_header {
            return Ok(());
        }
        let end = match &mut self.ends {
            Ends::Csv(ends) => ends.find_header(&self.pieces, CSV_HEADER_BYTES_MAX),
            Ends::Lines(_) | Ends::Fixed(_) | Ends::Whole => None,
        };
        let rest = self.has_ended.then_some(self.received);
        let end = end.or(rest);
        if end.unwrap_or(self.received) > CSV_HEADER_BYTES_MAX {
            return Err(CutError::HeaderTooLong {
                bytes_max: CSV_HEADER_BYTES_MAX,
            });
        }
        if let Some(end) = end {
            self.header = Some(self.take(end).pieces.concat().into());
            self.wants_header = false;
        }
        Ok(())
    }

    /// Removes and returns the bytes up to `end`.
    fn take(&mut self, end: u64) -> CutBlock {
        let offset = self.start;
        let mut pieces = Vec::new();
        while self.start < end {
            let Some(mut piece) = self.pieces.pop_front() else {
                break;
            };
            let wanted = usize::try_from(end - self.start).unwrap_or(usize::MAX);
            if wanted < piece.len() {
                let later = piece.split_off(wanted);
                self.pieces.push_front(later);
            }
            self.start += piece.len() as u64;
            pieces.push(piece);
        }
        CutBlock { offset, pieces }
    }
}
