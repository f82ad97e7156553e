//! The end of a round: one task that reads what all reduces of the round wrote.
//!
//! If a program closes rounds, its [`Program::close`](crate::Program::close) is called once after
//! each round. It reads the parts in order and returns the data for the tasks of the next round (or
//! of the next step), some metrics for users, and whether another round is needed.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};
use std::path::Path;

use crate::context::SideFiles;
use crate::counter::{Counter, CounterSet};
use crate::error::ProgramError;

/// What a program knows when it closes a round.
#[derive(Debug)]
pub struct CloseContext<'t> {
    /// The round, from 0.
    pub round: u32,
    /// Maximum number of rounds that the step may have, at least 1. After the last round, the step
    /// ends even if the program asks for another.
    pub rounds_max: u32,
    /// Partitions of the round, at least 1.
    pub partitions: u32,
    /// The step's parameters.
    pub parameters: &'t BTreeMap<String, String>,
    /// The broadcast that the round's own tasks were given.
    pub broadcast: &'t [u8],
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// Counters of the task.
    pub counters: &'t CounterSet,
}

impl CloseContext<'_> {
    /// Returns the counter of that name. Keep the handle: adding to it is cheap.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is too long or there are too many counters.
    pub fn counter(&self, name: &str) -> Result<Counter, ProgramError> {
        self.counters.counter(name).map_err(ProgramError::counter)
    }

    /// Returns the path of the local copy of a file that was submitted with the job.
    #[must_use]
    pub fn side_file(&self, name: &str) -> Option<&Path> {
        self.side_files.get(name)
    }
}

/// The result of closing a round.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Closed {
    /// Data for the tasks of the next round or step, at most
    /// [`BROADCAST_BYTES_MAX`](vivat_shared::limits) bytes.
    pub broadcast: Vec<u8>,
    /// Metrics of this round for users: errors, distances, sizes. At most 64.
    pub metrics: BTreeMap<String, f64>,
    /// Whether another round is needed.
    pub again: bool,
}

type Open<'p> = Box<dyn FnOnce() -> io::Result<Box<dyn Read + 'p>> + 'p>;

/// One part of a round's output, not yet opened.
pub struct PartSource<'p> {
    bytes: u64,
    records: u64,
    open: Open<'p>,
}

impl fmt::Debug for PartSource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartSource")
            .field("bytes", &self.bytes)
            .field("records", &self.records)
            .finish_non_exhaustive()
    }
}

impl<'p> PartSource<'p> {
    /// Makes a part of `bytes` bytes and `records` records; `open` is called when the part is read.
    pub fn new(
        bytes: u64,
        records: u64,
        open: impl FnOnce() -> io::Result<Box<dyn Read + 'p>> + 'p,
    ) -> Self {
        Self {
            bytes,
            records,
            open: Box::new(open),
        }
    }

    /// Makes a part from bytes in memory. Its number of records is unknown and given as 0.
    #[must_use]
    pub fn of_bytes(bytes: &'p [u8]) -> Self {
        let open = move || Ok(Box::new(bytes) as Box<dyn Read + 'p>);
        Self::new(bytes.len() as u64, 0, open)
    }
}

/// The parts of a round's output, in the order of their partitions.
///
/// ```
/// use std::io::Read;
/// use vivat_mapreduce::{PartSource, Parts};
///
/// let mut parts = Parts::new(vec![PartSource::of_bytes(b"ab"), PartSource::of_bytes(b"c")]);
/// let mut text = String::new();
/// while let Some(mut part) = parts.next().unwrap() {
///     part.read_to_string(&mut text).unwrap();
///     text.push_str(&part.partition().to_string());
/// }
/// assert_eq!(text, "ab0c1");
/// ```
pub struct Parts<'p> {
    left: std::vec::IntoIter<PartSource<'p>>,
    partition: u32,
    current: Option<Box<dyn Read + 'p>>,
}

impl fmt::Debug for Parts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parts")
            .field("left", &self.left.len())
            .finish_non_exhaustive()
    }
}

impl<'p> Parts<'p> {
    /// Takes the parts of all partitions, in order.
    #[must_use]
    pub fn new(parts: Vec<PartSource<'p>>) -> Self {
        Self {
            left: parts.into_iter(),
            partition: 0,
            current: None,
        }
    }

    /// Opens the next part. Any unread bytes of the previous part are skipped.
    ///
    /// # Errors
    ///
    /// Returns an error if the part cannot be opened. Such an error fails the attempt even if the
    /// program ignores it.
    #[expect(
        clippy::should_implement_trait,
        reason = "a part borrows the parts: one at a time"
    )]
    pub fn next(&mut self) -> Result<Option<Part<'_, 'p>>, ProgramError> {
        let Some(source) = self.left.next() else {
            self.current = None;
            return Ok(None);
        };
        let partition = self.partition;
        self.partition += 1;
        match (source.open)() {
            Ok(reader) => Ok(Some(Part {
                partition,
                bytes: source.bytes,
                records: source.records,
                reader: self.current.insert(reader),
            })),
            Err(error) => Err(ProgramError::part(error)),
        }
    }

    /// Returns the bytes of all remaining parts, one after another.
    ///
    /// # Errors
    ///
    /// Returns an error if one of them cannot be opened or read.
    pub fn read_to_end(&mut self) -> Result<Vec<u8>, ProgramError> {
        let mut bytes = Vec::new();
        while let Some(mut part) = self.next()? {
            part.read_to_end(&mut bytes).map_err(ProgramError::part)?;
        }
        Ok(bytes)
    }
}

/// One part of a round's output, read from front to back.
pub struct Part<'r, 'p> {
    partition: u32,
    bytes: u64,
    records: u64,
    reader: &'r mut Box<dyn Read + 'p>,
}

impl fmt::Debug for Part<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Part")
            .field("partition", &self.partition)
            .field("bytes", &self.bytes)
            .field("records", &self.records)
            .finish_non_exhaustive()
    }
}

impl Part<'_, '_> {
    /// Returns the number of the partition that wrote the part, from 0.
    #[must_use]
    pub fn partition(&self) -> u32 {
        self.partition
    }

    /// Returns its length in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns how many records its reducer wrote.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.records
    }
}

impl Read for Part<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reader.read(buffer)
    }
}
