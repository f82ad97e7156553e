//! The arguments of [`Mapper::map_coded`](crate::Mapper::map_coded), which is never called. They
//! remain so that programs which implement it compile.

/// The texts that the fields of a column may have, and which of them each row has.
#[derive(Debug, Clone, Copy)]
pub struct CodedColumn<'r> {
    text: &'r [u8],
    ends: &'r [usize],
    codes: &'r [i32],
}

impl<'r> CodedColumn<'r> {
    /// Makes a column whose entries stand in `text` one after another, and end at `ends`. One more
    /// entry follows them: the empty field of a missing value. `codes` has an entry's index for
    /// each row.
    #[must_use]
    pub fn new(text: &'r [u8], ends: &'r [usize], codes: &'r [i32]) -> Self {
        Self { text, ends, codes }
    }

    /// Returns the number of entries. Every code is less.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.ends.len() + 1
    }

    /// Returns the text of an entry.
    #[must_use]
    pub fn entry(&self, code: usize) -> &'r [u8] {
        let start = code.checked_sub(1).and_then(|before| self.ends.get(before));
        let end = self.ends.get(code);
        let text = end.and_then(|end| self.text.get(*start.unwrap_or(&0)..*end));
        text.unwrap_or_default()
    }

    /// Returns the index of a row's entry.
    ///
    /// # Panics
    ///
    /// Panics if there is no such row.
    #[must_use]
    pub fn code(&self, row: usize) -> usize {
        (self.codes[row].cast_unsigned() as usize).min(self.ends.len())
    }
}

/// Some rows of a table, column by column.
#[derive(Debug, Clone, Copy)]
pub struct CodedRows<'r> {
    /// The columns that the program sees. A column is `None` if it has no dictionary here.
    pub columns: &'r [Option<CodedColumn<'r>>],
    /// The indexes of the rows that the program sees, in order.
    pub chosen: &'r [usize],
    /// A number that stays the same within a task for as long as the dictionaries do.
    pub dictionaries: u64,
}
