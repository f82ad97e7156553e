//! Rows whose fields are entries of dictionaries, as Parquet stores most columns.
//!
//! A mapper that takes rows in this form reads each entry once, not once for each row.

/// The texts that the fields of a column may have, and which of them each row has.
///
/// ```
/// use vivat_mapreduce::CodedColumn;
///
/// let cities = CodedColumn::new(b"OsloBonn", &[4, 8], &[1, 2, 1]);
/// let fields = [0, 1, 2].map(|row| cities.entry(cities.code(row)));
/// assert_eq!(fields, [&b"Bonn"[..], b"", b"Bonn"]);
/// ```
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
    #[inline]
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
    #[inline]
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
