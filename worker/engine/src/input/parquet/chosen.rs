//! Finds the rows of a batch that may fulfil a condition.
//!
//! Each entry of a dictionary is tested once. If that decides every row, each test looks only at
//! the rows that the earlier ones have left.

use super::super::row_choice::{Answer, ColumnTest};
use super::chunks::ROWS_AT_ONCE;
use super::leaf::Leaf;

/// The tests of a condition, and the rows of the current batch that they have chosen.
pub(super) struct Chosen<'v> {
    tests: Vec<Tested<'v>>,
    /// Whether the tests are the whole condition.
    is_whole: bool,
    /// The indexes of the rows that may fulfil the condition.
    pub rows: RowList,
    /// The answer for each row of the batch. For the chosen ones it is `Yes` or `Unclear`.
    pub answers: Vec<Answer>,
    /// True if every chosen row is known to fulfil the condition.
    pub is_certain: bool,
    /// The rows before the current test.
    earlier: RowList,
}

/// Indexes of rows. Unlike a `Vec`, it need not fill its places with zeros before it is written.
#[derive(Default)]
pub(super) struct RowList {
    places: Vec<usize>,
    count: usize,
}

/// A test, and its answers for the dictionary of the current row group.
struct Tested<'v> {
    test: Box<dyn ColumnTest + 'v>,
    /// The index of the leaf column.
    leaf: usize,
    /// The answer for each code.
    of_codes: Vec<Answer>,
    of_missing: Answer,
    /// True if none of these is `Unclear`.
    is_clear: bool,
}

impl<'v> Chosen<'v> {
    /// Each test comes with the index of its leaf column.
    pub fn new(tests: Vec<(Box<dyn ColumnTest + 'v>, usize)>, is_whole: bool) -> Self {
        let tests = tests.into_iter().map(|(test, leaf)| Tested {
            of_missing: test.answer(b""),
            test,
            leaf,
            of_codes: Vec::new(),
            is_clear: false,
        });
        Self {
            tests: tests.collect(),
            is_whole,
            rows: RowList::default(),
            answers: Vec::new(),
            is_certain: false,
            earlier: RowList::default(),
        }
    }

    /// Returns true if a test reads this leaf column.
    pub fn reads(&self, leaf: usize) -> bool {
        self.tests.iter().any(|test| test.leaf == leaf)
    }

    /// Tests the dictionaries of a new row group.
    pub fn begin(&mut self, leaves: &[Leaf]) {
        for it in &mut self.tests {
            let answers = leaves[it.leaf].entries().map(|entry| it.test.answer(entry));
            it.of_codes = answers.chain([it.of_missing]).collect();
            it.is_clear = !it.of_codes.contains(&Answer::Unclear);
        }
    }

    /// Chooses among the current `rows` of the leaves.
    pub fn choose(&mut self, rows: usize, leaves: &mut [Leaf]) {
        self.answers.clear();
        let is_decided = |it: &Tested<'_>| it.is_clear && leaves[it.leaf].codes().len() == rows;
        if self.tests.iter().all(is_decided) {
            self.narrow(rows, leaves);
            self.answers.resize(rows, Answer::Yes.at_end(self.is_whole));
            self.is_certain = self.is_whole;
            return;
        }
        self.answers.resize(rows, Answer::Yes);
        for test in &self.tests {
            test.add_to(&mut self.answers, &mut leaves[test.leaf]);
        }
        for answer in &mut self.answers {
            *answer = answer.at_end(self.is_whole);
        }
        self.is_certain = !self.answers.contains(&Answer::Unclear);
        let answers = self.answers.iter().map(|answer| *answer != Answer::No);
        self.rows.set(answers.enumerate());
    }

    /// Chooses rows by their codes alone.
    fn narrow(&mut self, rows: usize, leaves: &[Leaf]) {
        // A row with a missing value may still be an error in the rest of the condition.
        let worst = match self.is_whole {
            true => Answer::Yes,
            false => Answer::Missing,
        };
        let Some((first, others)) = self.tests.split_first() else {
            return self.rows.set((0..rows).map(|row| (row, true)));
        };
        let passes = |answers: &[Answer], code: i32| answers[index_of(code)] <= worst;
        let (answers, codes) = (&first.of_codes[..], leaves[first.leaf].codes());
        let all = codes.iter().map(|code| passes(answers, *code));
        self.rows.set(all.enumerate());
        for test in others {
            std::mem::swap(&mut self.earlier, &mut self.rows);
            let (answers, codes) = (&test.of_codes[..], leaves[test.leaf].codes());
            let left = self.earlier.get().iter();
            let left = left.map(|row| (*row, passes(answers, codes[*row])));
            self.rows.set(left);
        }
    }
}

impl RowList {
    pub fn get(&self) -> &[usize] {
        &self.places[..self.count]
    }

    pub fn clear(&mut self) {
        self.count = 0;
    }

    /// Lists the rows that are marked true. It does not branch on the marks, because such a branch
    /// would often be mispredicted.
    #[inline]
    fn set(&mut self, rows: impl Iterator<Item = (usize, bool)>) {
        self.places.resize(ROWS_AT_ONCE, 0);
        let (places, mut count) = (&mut self.places[..ROWS_AT_ONCE], 0);
        for (row, is_kept) in rows {
            // A batch is never longer than this, so the remainder only removes the bounds check.
            places[count % ROWS_AT_ONCE] = row;
            count += usize::from(is_kept);
        }
        self.count = count;
    }
}

#[inline]
fn index_of(code: i32) -> usize {
    code.cast_unsigned() as usize
}

impl Tested<'_> {
    /// Adds what the test says about each of the current rows.
    fn add_to(&self, answers: &mut [Answer], leaf: &mut Leaf) {
        let (coded, others) = answers.split_at_mut(leaf.codes().len());
        for (answer, code) in coded.iter_mut().zip(leaf.codes()) {
            *answer = answer.and(self.of_codes[index_of(*code)]);
        }
        leaf.advance_by(coded.len());
        for answer in others {
            // The answer is final already, so skip the test.
            if *answer >= Answer::No {
                leaf.advance_by(1);
                continue;
            }
            let text = leaf.next();
            *answer = answer.and(text.map_or(self.of_missing, |text| self.test.answer(text)));
        }
        leaf.rewind();
    }
}
