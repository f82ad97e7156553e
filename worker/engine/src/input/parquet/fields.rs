//! Reads the rows of a split as fields, which need no parsing.
//!
//! The columns that a condition tests are read first. Each dictionary entry is tested once, not
//! once per row. The other columns are read only where a row may fulfil the condition, so whole
//! pages are skipped. So are row groups in which no row can match.

use std::ops::Range;

use parquet::errors::ParquetError;
use vivat_mapreduce::{CodedRows, CsvFields, ProgramError, RowBuffer};

use super::super::layer::Below;
use super::super::reader::{InputError, InputReader};
use super::super::row_choice::{Answer, ColumnTest, RowChoice};
use super::chunks::Chunks;
use super::leaf::{Form, Leaf};
use super::schema::Column;
use super::statistics::leave_out_all;
use super::{Open, damaged};

/// How many rows are tested or chosen in one go.
const BLOCK_ROWS: usize = u64::BITS as usize;

/// The rows of a split.
pub(crate) struct FieldRows<'v> {
    below: Below,
    chunks: Chunks,
    /// How many rows the split has, and how many of them are in row groups that are not read.
    count: u64,
    left_out: u64,
    /// The columns that the program sees.
    columns: Vec<Column>,
    tests: Vec<Tested<'v>>,
    /// Whether the tests are the whole condition.
    is_whole: bool,
    /// What the tests say about each of the current rows: `Yes`, `No` or `Unclear`.
    answers: Vec<Answer>,
    /// The indexes of the current rows whose answer is not `No`.
    chosen: Vec<usize>,
    /// How many row groups were opened.
    opened: u64,
    row: RowBuffer,
}

/// A test, and its answers for the dictionary of the current row group.
struct Tested<'v> {
    test: Box<dyn ColumnTest + 'v>,
    /// The index of the leaf column.
    leaf: usize,
    /// The last answer is that for a missing value.
    of_entries: Vec<Answer>,
    of_missing: Answer,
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
            Some(Tested::new(test, leaf))
        });
        let tests: Vec<Tested<'v>> = tests.collect();
        let is_whole = choice.is_whole && tests.len() == parts;
        let mut groups = open.groups_in(split);
        let count = rows_of(&groups);
        groups.retain(|(group, _)| {
            let tests = tests.iter().map(|it| (&*it.test, it.leaf));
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
            is_whole,
            tests,
            answers: Vec::new(),
            chosen: Vec::new(),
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
        let Self {
            chunks,
            tests,
            answers,
            chosen,
            is_whole,
            opened,
            ..
        } = self;
        if !chunks.is_open() {
            if !chunks.open_next()? {
                return Ok(0);
            }
            *opened += 1;
            for test in tests.iter_mut() {
                test.begin(&chunks.leaves[test.leaf]);
            }
        }
        let rows = chunks.take_rows();
        let is_tested = |number: usize| tests.iter().any(|test| test.leaf == number);
        for (number, leaf) in chunks.leaves.iter_mut().enumerate() {
            if is_tested(number) {
                leaf.fill(rows)?;
            }
        }
        answers.clear();
        answers.resize(rows, Answer::Yes);
        for test in tests.iter() {
            test.add_to(answers, &mut chunks.leaves[test.leaf]);
        }
        let count = choose(answers, *is_whole, chosen);
        for (number, leaf) in chunks.leaves.iter_mut().enumerate() {
            match (is_tested(number), count > 0) {
                (true, _) => leaf.rewind(),
                (false, true) => leaf.fill(rows)?,
                (false, false) => leaf.skip(rows),
            }
        }
        Ok(rows)
    }

    /// Offers the current rows that fulfil the condition as codes, if it is known which do. If
    /// `take` returns true, [`Self::each`] leaves them out.
    pub fn offer_coded(&mut self, take: impl FnOnce(&CodedRows<'_>) -> bool) {
        // Without an early end, so that the compiler can use vectors.
        let answers = self.answers.iter();
        let is_unclear = answers.fold(false, |found, it| found | (*it == Answer::Unclear));
        if self.chosen.is_empty() || is_unclear {
            return;
        }
        let (leaves, rows) = (&self.chunks.leaves, self.answers.len());
        let columns = self.columns.iter();
        let columns = columns.map(|column| leaves[column.part.leaf()?].coded(rows));
        let rows = CodedRows {
            columns: &columns.collect::<Vec<_>>(),
            chosen: &self.chosen,
            dictionaries: self.opened,
        };
        if take(&rows) {
            self.chosen.clear();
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
        for row in self.chosen.drain(..) {
            self.row.clear();
            for column in &self.columns {
                column.leave_out(row - next, leaves);
                match column.part.leaf() {
                    Some(leaf) => self.row.push(leaves[leaf].next().unwrap_or_default()),
                    None => self.row.push(&column.part.json(leaves)),
                }
            }
            next = row + 1;
            pass(self.row.fields(), self.answers[row] == Answer::Yes)?;
        }
        Ok(())
    }
}

/// Makes the answers final, and lists the rows whose answer is not `No`. Returns their number.
fn choose(answers: &mut [Answer], is_whole: bool, chosen: &mut Vec<usize>) -> usize {
    for answer in answers.iter_mut() {
        *answer = answer.at_end(is_whole);
    }
    chosen.clear();
    let (blocks, rest) = answers.as_chunks::<BLOCK_ROWS>();
    let mut last = [Answer::No; BLOCK_ROWS];
    last[..rest.len()].copy_from_slice(rest);
    for (number, block) in blocks.iter().chain([&last]).enumerate() {
        // As bits, because a branch on each answer would often be mispredicted.
        let mut bits = bits_of(block);
        chosen.extend((0..bits.count_ones()).map(|_| {
            let row = bits.trailing_zeros() as usize;
            bits &= bits - 1;
            number * BLOCK_ROWS + row
        }));
    }
    chosen.len()
}

/// Returns a bit for each answer that is not `No`.
#[inline]
fn bits_of(block: &[Answer; BLOCK_ROWS]) -> u64 {
    /// Multiplying by this moves the lowest bit of each byte into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let bytes = block.map(|answer| u8::from(answer != Answer::No));
    let words = bytes.as_chunks::<8>().0.iter().enumerate();
    words.fold(0, |bits, (index, word)| {
        bits | (u64::from_le_bytes(*word).wrapping_mul(GATHER) >> 56) << (8 * index)
    })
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

impl<'v> Tested<'v> {
    fn new(test: Box<dyn ColumnTest + 'v>, leaf: usize) -> Self {
        Self {
            of_missing: test.answer(b""),
            test,
            leaf,
            of_entries: Vec::new(),
        }
    }

    /// Tests the dictionary of a row group.
    fn begin(&mut self, leaf: &Leaf) {
        let answers = leaf.entries().map(|entry| self.test.answer(entry));
        self.of_entries = answers.chain([self.of_missing]).collect();
    }

    /// Adds what the test says about each of the current rows.
    fn add_to(&self, answers: &mut [Answer], leaf: &mut Leaf) {
        let of_entry = |entry: usize| *self.of_entries.get(entry).unwrap_or(&Answer::Unclear);
        if let Some(numbers) = leaf.codes(answers.len()) {
            for (answers, numbers) in answers
                .chunks_mut(BLOCK_ROWS)
                .zip(numbers.chunks(BLOCK_ROWS))
            {
                // In two loops, so that the second can use vectors.
                let mut own = [Answer::Yes; BLOCK_ROWS];
                for (own, number) in own.iter_mut().zip(numbers) {
                    *own = of_entry(number.cast_unsigned() as usize);
                }
                for (answer, own) in answers.iter_mut().zip(&own) {
                    *answer = answer.and(*own);
                }
            }
            return;
        }
        leaf.rewind();
        for answer in answers {
            let of_value = match leaf.advance() {
                None => self.of_missing,
                Some(value) => match leaf.entry(value) {
                    Some(entry) => of_entry(entry),
                    // The answer is final already, so skip the test.
                    None if *answer >= Answer::No => *answer,
                    None => self.test.answer(leaf.text(value).unwrap_or_default()),
                },
            };
            *answer = answer.and(of_value);
        }
    }
}
