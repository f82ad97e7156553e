//! Reads the rows of a split as fields, which need no parsing.
//!
//! The columns that a condition tests are read first. The other columns are read only where a row
//! may fulfil the condition, so whole pages are skipped. So are row groups in which no row can
//! match.

use std::ops::Range;

use parquet::errors::ParquetError;
use vivat_mapreduce::{CodedRows, CsvFields, ProgramError, RowBuffer};

use super::super::layer::Below;
use super::super::reader::{InputError, InputReader};
use super::super::row_choice::{Answer, RowChoice};
use super::chosen::Chosen;
use super::chunks::Chunks;
use super::leaf::{Form, Leaf};
use super::schema::Column;
use super::statistics::leave_out_all;
use super::{Open, damaged};

/// The rows of a split.
pub(crate) struct FieldRows<'v> {
    below: Below,
    chunks: Chunks,
    /// How many rows the split has, and how many of them are in row groups that are not read.
    count: u64,
    left_out: u64,
    /// The columns that the program sees.
    columns: Vec<Column>,
    chosen: Chosen<'v>,
    /// How many row groups were opened.
    opened: u64,
    row: RowBuffer,
}

impl<'v> FieldRows<'v> {
    /// Opens the rows of a file that belong to `split`. `is_seen` says for each column whether the
    /// program sees it. The column indexes in `choice` count only those columns.
    pub fn new(
        file: Box<dyn InputReader>,
        split: &Range<u64>,
        is_seen: &[bool],
        choice: RowChoice<'v>,
    ) -> Result<Self, InputError> {
        let open = Open::new(file)?;
        let columns = open.columns();
        if columns.len() != is_seen.len() {
            let what = format!("it has {} columns, not {}", columns.len(), is_seen.len());
            return Err(InputError::Problem(damaged(&what)));
        }
        let columns = columns.into_iter().zip(is_seen);
        let columns = columns.filter_map(|(column, is_seen)| is_seen.then_some(column));
        let columns: Vec<Column> = columns.collect();
        let parts = choice.tests.len();
        let tests = choice.tests.into_iter().map_while(|test| {
            let leaf = columns.get(test.column())?.part.leaf()?;
            Some((test, leaf))
        });
        let tests: Vec<_> = tests.collect();
        let is_whole = choice.is_whole && tests.len() == parts;
        let mut groups = open.groups_in(split);
        let count = rows_of(&groups);
        groups.retain(|(group, _)| {
            let tests = tests.iter().map(|(test, leaf)| (&**test, *leaf));
            let group = open.footer.metadata.row_group(*group);
            !is_whole || !leave_out_all(group, tests)
        });
        let left_out = count - rows_of(&groups);
        let mut chunks = open.chunks(groups);
        for column in &columns {
            chunks.need(column, Form::Field);
        }
        Ok(Self {
            below: open.below,
            chunks,
            count,
            left_out,
            columns,
            chosen: Chosen::new(tests, is_whole),
            opened: 0,
            row: RowBuffer::default(),
        })
    }

    /// Returns the number of rows.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Checks that the file is still the one that was planned.
    pub fn check(&self) -> Result<(), InputError> {
        self.below.check()
    }

    /// Reads the next rows. Returns their number, or 0 after the last ones.
    pub fn advance(&mut self) -> Result<u64, InputError> {
        if self.left_out > 0 {
            return Ok(std::mem::take(&mut self.left_out));
        }
        let read = self.read().map(|rows| rows as u64);
        read.map_err(|error| self.below.error(|| damaged(&error)))
    }

    fn read(&mut self) -> Result<usize, ParquetError> {
        let (chunks, chosen) = (&mut self.chunks, &mut self.chosen);
        if !chunks.is_open() {
            if !chunks.open_next()? {
                return Ok(0);
            }
            self.opened += 1;
            chosen.begin(&chunks.leaves);
        }
        let rows = chunks.take_rows();
        for (number, leaf) in chunks.leaves.iter_mut().enumerate() {
            if chosen.reads(number) {
                leaf.fill(rows)?;
            }
        }
        chosen.choose(rows, &mut chunks.leaves);
        for (number, leaf) in chunks.leaves.iter_mut().enumerate() {
            match (chosen.reads(number), chosen.rows.get().is_empty()) {
                (true, _) => {}
                (false, false) => leaf.fill(rows)?,
                (false, true) => leaf.skip(rows),
            }
        }
        Ok(rows)
    }

    /// Offers the current rows that fulfil the condition as codes, if it is known which do. If
    /// `take` returns true, [`Self::each`] leaves them out.
    pub fn offer_coded(&mut self, take: impl FnOnce(&CodedRows<'_>) -> bool) {
        if self.chosen.rows.get().is_empty() || !self.chosen.is_certain {
            return;
        }
        let (leaves, rows) = (&self.chunks.leaves, self.chosen.answers.len());
        let columns = self.columns.iter();
        let columns = columns.map(|column| leaves[column.part.leaf()?].coded(rows));
        let rows = CodedRows {
            columns: &columns.collect::<Vec<_>>(),
            chosen: self.chosen.rows.get(),
            dictionaries: self.opened,
        };
        if take(&rows) {
            self.chosen.rows.clear();
        }
    }

    /// Calls `pass` with each current row that may fulfil the condition. The second argument is
    /// true if the row is known to fulfil it.
    #[inline]
    pub fn each(
        &mut self,
        mut pass: impl FnMut(CsvFields<'_>, bool) -> Result<(), ProgramError>,
    ) -> Result<(), ProgramError> {
        let leaves = &mut self.chunks.leaves;
        let mut next = 0;
        for &row in self.chosen.rows.get() {
            self.row.clear();
            for column in &self.columns {
                column.leave_out(row - next, leaves);
                match column.part.leaf() {
                    Some(leaf) => self.row.push(leaves[leaf].next().unwrap_or_default()),
                    None => self.row.push(&column.part.json(leaves)),
                }
            }
            next = row + 1;
            pass(self.row.fields(), self.chosen.answers[row] == Answer::Yes)?;
        }
        self.chosen.rows.clear();
        Ok(())
    }
}

fn rows_of(groups: &[(usize, Range<u64>)]) -> u64 {
    groups.iter().map(|(_, rows)| rows.end - rows.start).sum()
}

impl Column {
    /// Skips the values of the next `rows` rows.
    #[inline]
    fn leave_out(&self, rows: usize, leaves: &mut [Leaf]) {
        match self.part.leaf() {
            Some(leaf) => leaves[leaf].advance_by(rows),
            // A list must be read to find its end.
            None => (0..rows).for_each(|_| drop(self.part.json(leaves))),
        }
    }
}
