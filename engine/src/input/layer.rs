//! Readers that convert the bytes of another reader: they decompress, convert to UTF-8, or rewrite
//! a table as the CSV that every program reads.
//!
//! They can only read from start to end, and the length of their output is not known in advance.

use std::fmt;
use std::io::{self, Read};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use vivat_shared::attempt::SkippedRecord;

use super::json::BadLines;
use super::logs::OtherLines;
use super::reader::{InputError, InputReader};
use crate::error::InputProblem;

/// A reader that converts the bytes of the reader below it.
pub(super) struct Layer {
    below: Below,
    code: Box<dyn Read + Send>,
    /// Converts an error of the decoder (`code`) to a problem of the input.
    problem: Box<dyn Fn(&io::Error) -> InputProblem + Send>,
    /// True if the bytes below are compressed.
    unpacks: bool,
    /// Lines that the decoder skipped, if it counts them.
    other_lines: Option<Arc<OtherLines>>,
    /// Lines that were left out because they cannot be read.
    bad_lines: Option<Arc<BadLines>>,
    /// Offset of the next read.
    position: u64,
    ended: bool,
}

impl fmt::Debug for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Layer")
            .field("below", &self.below)
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

impl Layer {
    pub fn new(
        below: Below,
        code: impl Read + Send + 'static,
        problem: impl Fn(&io::Error) -> InputProblem + Send + 'static,
    ) -> Self {
        Self {
            below,
            code: Box::new(code),
            problem: Box::new(problem),
            unpacks: false,
            other_lines: None,
            bad_lines: None,
            position: 0,
            ended: false,
        }
    }

    /// Makes a layer from a [`Rewrite`]. `begins` is put in front of its output.
    pub fn rewritten(
        below: Below,
        begins: Vec<u8>,
        code: impl Rewrite + 'static,
        problem: impl Fn(&io::Error) -> InputProblem + Send + 'static,
    ) -> Self {
        let made = RewriteReader {
            code,
            text: begins,
            taken: 0,
            goes_on: true,
        };
        Self::new(below, made, problem)
    }

    pub fn that_unpacks(self) -> Self {
        Self {
            unpacks: true,
            ..self
        }
    }

    /// Sets the counter for lines that the decoder skips.
    pub fn with_other_lines(self, lines: Arc<OtherLines>) -> Self {
        Self {
            other_lines: Some(lines),
            ..self
        }
    }

    /// Sets the list for lines that the decoder cannot read.
    pub fn with_bad_lines(self, lines: Arc<BadLines>) -> Self {
        Self {
            bad_lines: Some(lines),
            ..self
        }
    }
}

impl InputReader for Layer {
    fn length(&self) -> Option<u64> {
        None
    }

    fn packed(&self) -> Option<u64> {
        let below = self.below.lock();
        let own = self.unpacks.then_some(below.position);
        below.reader.packed().or(own)
    }

    fn other_lines(&self) -> (u64, u64) {
        self.other_lines
            .as_ref()
            .map_or((0, 0), |lines| lines.sums())
    }

    fn bad_records(&self) -> (u64, Vec<SkippedRecord>) {
        let lines = self.bad_lines.as_ref();
        lines.map_or_else(Default::default, |lines| lines.told())
    }

    fn cut_off(&self) -> Option<u64> {
        match &self.other_lines {
            Some(of_log) => of_log.cut_off_at(),
            None => self.bad_lines.as_ref()?.cut_off_at(),
        }
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.below.lock().reader.check()
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        if offset != self.position {
            return Err(InputError::Io(io::ErrorKind::NotSeekable.into()));
        }
        // The decoder returns small pieces, but the engine wants large blocks.
        let mut filled = 0;
        while filled < buffer.len() && !self.ended {
            match self.code.read(&mut buffer[filled..]) {
                Ok(0) => self.ended = true,
                Ok(got) => filled += got,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.below.error(|| (self.problem)(&error))),
            }
        }
        self.position += filled as u64;
        Ok(filled)
    }
}

/// Converts one text to another, a piece at a time.
pub(super) trait Rewrite: Send {
    /// Writes the next piece to an empty buffer. Returns false after the last one.
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool>;
}

/// Makes a reader of a [`Rewrite`].
struct RewriteReader<C> {
    code: C,
    text: Vec<u8>,
    taken: usize,
    goes_on: bool,
}

impl<C: Rewrite> Read for RewriteReader<C> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.text.len() && self.goes_on {
            self.text.clear();
            self.taken = 0;
            self.goes_on = self.code.next(&mut self.text)?;
        }
        let rest = &self.text[self.taken..];
        let taken = rest.len().min(buffer.len());
        buffer[..taken].copy_from_slice(&rest[..taken]);
        self.taken += taken;
        Ok(taken)
    }
}

/// Converts an error of a decoder that cannot fail itself, and only passes on errors from below.
pub(super) fn unexpected(error: &io::Error) -> InputProblem {
    InputProblem::BadRecord {
        offset: 0,
        line: None,
        detail: error.to_string(),
    }
}

/// Adapts a reader to [`Read`], for decoders.
#[derive(Debug, Clone)]
pub(super) struct Below(Arc<Mutex<Source>>);

#[derive(Debug)]
struct Source {
    reader: Box<dyn InputReader>,
    position: u64,
    /// The reader's error is kept here until the decoder has returned.
    failed: Option<InputError>,
}

impl Below {
    pub fn new(reader: Box<dyn InputReader>) -> Self {
        Self(Arc::new(Mutex::new(Source {
            reader,
            position: 0,
            failed: None,
        })))
    }

    /// Returns why the decoder failed: the error of the reader below if there was one, else
    /// `problem`.
    pub fn error(&self, problem: impl FnOnce() -> InputProblem) -> InputError {
        let failed = self.lock().failed.take();
        failed.unwrap_or_else(|| InputError::Problem(problem()))
    }

    pub fn length(&self) -> Option<u64> {
        self.lock().reader.length()
    }

    /// Reads at any offset, for decoders that do not read in order.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut source = self.lock();
        let read = source.reader.read_at(buffer, offset);
        read.map_err(|failed| source.fail(failed))
    }

    fn lock(&self) -> MutexGuard<'_, Source> {
        self.0.lock()
    }
}

impl Source {
    /// Stores an error for [`Below::error`], and returns a placeholder for the decoder.
    fn fail(&mut self, failed: InputError) -> io::Error {
        self.failed = Some(failed);
        io::Error::other("the input below failed")
    }
}

impl Read for Below {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut source = self.lock();
        let (position, length) = (source.position, source.reader.length());
        let left = length.map_or(u64::MAX, |length| length.saturating_sub(position));
        let wanted = usize::try_from(left)
            .unwrap_or(usize::MAX)
            .min(buffer.len());
        if wanted == 0 {
            return Ok(0);
        }
        let read = match (
            source.reader.read_at(&mut buffer[..wanted], position),
            length,
        ) {
            (Ok(0), Some(planned)) => Err(InputError::Problem(InputProblem::SizeChanged {
                planned,
                found: position,
            })),
            (read, _) => read,
        };
        match read {
            Ok(got) => {
                source.position += got as u64;
                Ok(got)
            }
            Err(failed) => Err(source.fail(failed)),
        }
    }
}

/// A reader whose first bytes were read for inspection. They are buffered, so they are read only
/// once.
#[derive(Debug)]
pub(super) struct PeekedReader {
    front: Vec<u8>,
    reader: Box<dyn InputReader>,
}

impl PeekedReader {
    /// Reads this many bytes, or all if there are fewer.
    pub fn new(mut reader: Box<dyn InputReader>, bytes: usize) -> Result<Self, InputError> {
        let length = reader.length().unwrap_or(u64::MAX);
        let wanted = usize::try_from(length).unwrap_or(usize::MAX).min(bytes);
        let mut front = vec![0; wanted];
        let mut filled = 0;
        while filled < wanted {
            match reader.read_at(&mut front[filled..], filled as u64)? {
                0 => break,
                got => filled += got,
            }
        }
        front.truncate(filled);
        Ok(Self { front, reader })
    }

    pub fn front(&self) -> &[u8] {
        &self.front
    }
}

impl InputReader for PeekedReader {
    fn length(&self) -> Option<u64> {
        self.reader.length()
    }

    fn packed(&self) -> Option<u64> {
        self.reader.packed()
    }

    fn other_lines(&self) -> (u64, u64) {
        self.reader.other_lines()
    }

    fn bad_records(&self) -> (u64, Vec<SkippedRecord>) {
        self.reader.bad_records()
    }

    fn cut_off(&self) -> Option<u64> {
        self.reader.cut_off()
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.reader.check()
    }

    fn expect(&mut self, range: Range<u64>) {
        self.reader.expect(range);
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let known = usize::try_from(offset)
            .ok()
            .and_then(|at| self.front.get(at..));
        match known {
            Some(known) if !known.is_empty() => {
                let taken = known.len().min(buffer.len());
                buffer[..taken].copy_from_slice(&known[..taken]);
                Ok(taken)
            }
            Some(_) | None => self.reader.read_at(buffer, offset),
        }
    }
}
