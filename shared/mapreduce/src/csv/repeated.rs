//! Finds headers that are repeated among the records of a table, and leaves them out.
//!
//! Tables that were joined with `cat` have such records. The headers are dropped before the program
//! sees them, so no program needs to look for them, and all programs count the same records.

use memchr::memmem::Finder;
use vivat_shared::passed_over::PassedOver;

use super::{CsvHeader, CsvRow};
use crate::context::MapContext;
use crate::counter::Tally;
use crate::error::ProgramError;
use crate::record::{Block, Record};

/// Leaves out the records of a file that repeat its header.
#[derive(Debug)]
pub struct RepeatedHeaders<'h> {
    names: &'h [Vec<u8>],
    /// Searches for a substring that every repeated header contains. Only the few blocks with a
    /// match are read record by record.
    part: Finder<'h>,
    row: CsvRow,
    tally: Tally,
}

impl<'h> RepeatedHeaders<'h> {
    /// Prepares the search in a file with this header. Returns `None` if the table has one column,
    /// because the column's name may well be a value, too.
    #[must_use]
    pub fn of(header: &'h CsvHeader, context: &MapContext<'_>) -> Option<Self> {
        Self::counting(header, context.passed_over(PassedOver::RepeatedHeader))
    }

    /// Like [`Self::of`], for a file that is not a map's input, such as a side file. `tally` counts
    /// the headers.
    #[must_use]
    pub fn counting(header: &'h CsvHeader, tally: Tally) -> Option<Self> {
        let names = header.names();
        if names.len() < 2 {
            return None;
        }
        // A quote in a name is doubled in the file, so search for a piece without quotes.
        let parts = names
            .iter()
            .flat_map(|name| name.split(|byte| *byte == b'"'));
        let longest = parts.max_by_key(|part| part.len()).unwrap_or_default();
        Some(Self {
            names,
            part: Finder::new(longest),
            row: CsvRow::default(),
            tally,
        })
    }

    /// Calls `pass` with each run of records between headers, in order. Returns the sum of its
    /// results.
    ///
    /// # Errors
    ///
    /// Returns the errors of `pass`.
    pub fn each(
        &mut self,
        block: &Block<'_>,
        mut pass: impl FnMut(&Block<'_>) -> Result<u64, ProgramError>,
    ) -> Result<u64, ProgramError> {
        if !self.may_be_in(block.bytes) {
            return pass(block);
        }
        let place = |offset: u64| usize::try_from(offset - block.offset).unwrap_or(usize::MAX);
        let cut = |from: u64, until: usize| Block {
            bytes: &block.bytes[place(from)..until],
            offset: from,
            framing: block.framing,
        };
        // Neighbouring records are passed together.
        let mut run: Option<u64> = None;
        let mut records = 0;
        for record in block.records() {
            if !self.is_header(record) {
                run = run.or(Some(record.offset));
                continue;
            }
            self.tally.add(record.offset);
            if let Some(from) = run.take() {
                records += pass(&cut(from, place(record.offset)))?;
            }
        }
        if let Some(from) = run {
            records += pass(&cut(from, block.bytes.len()))?;
        }
        Ok(records)
    }

    /// Returns whether the substring occurs in a block as a whole field, or between quotes.
    fn may_be_in(&self, block: &[u8]) -> bool {
        let is_end = |byte: &u8| matches!(byte, b',' | b'"') || byte.is_ascii_whitespace();
        let part_bytes = self.part.needle().len();
        self.part.find_iter(block).any(|at| {
            let before = at.checked_sub(1).and_then(|before| block.get(before));
            before.is_none_or(is_end) && block.get(at + part_bytes).is_none_or(is_end)
        })
    }

    fn is_header(&mut self, record: Record<'_>) -> bool {
        let names = self.names;
        // A record that cannot be read is left to the program, which says what is wrong with it.
        let read = self.row.read(record, names.len());
        read.is_ok_and(|fields| {
            // The names have no spaces around them.
            (0..names.len()).all(|column| fields.get(column).trim_ascii() == names[column])
        })
    }
}
