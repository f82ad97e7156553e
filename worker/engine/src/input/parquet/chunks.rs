//! The columns of the row groups that belong to a split.

use std::ops::Range;
use std::sync::Arc;

use parquet::errors::Result;
use parquet::file::serialized_reader::SerializedPageReader;

use super::file::Source;
use super::footer::Footer;
use super::leaf::{Form, Leaf};
use super::schema::Column;

/// How many rows are read at a time.
pub(super) const ROWS_AT_ONCE: usize = 2048;
/// The chunks of a row group that are read at once take at most this much, each an equal share.
const HELD_BYTES_MAX: u64 = 2 * 1024 * 1024;

/// Opens the row groups of a split, one after another.
pub(super) struct Chunks {
    file: Source,
    footer: Arc<Footer>,
    /// The remaining row groups, each with the range of rows to read.
    groups: std::vec::IntoIter<(usize, Range<u64>)>,
    /// The form of each leaf column, or `None` if the column is not read.
    forms: Vec<Option<Form>>,
    /// A reader for each leaf column of the current row group.
    pub leaves: Vec<Leaf>,
    /// Rows left to read in the current row group.
    left: usize,
}

impl Chunks {
    /// `groups` are the split's row groups, each with its range of rows in the split.
    pub fn new(file: Source, footer: Arc<Footer>, groups: Vec<(usize, Range<u64>)>) -> Self {
        let schema = footer.metadata.file_metadata().schema_descr();
        Self {
            forms: vec![None; schema.num_columns()],
            file,
            footer,
            groups: groups.into_iter(),
            leaves: Vec::new(),
            left: 0,
        }
    }

    /// Marks a column as needed. Its values are written in `form`, or as JSON if they are nested.
    pub fn need(&mut self, column: &Column, form: Form) {
        let form = match column.part.leaf() {
            Some(_) => form,
            None => Form::Json,
        };
        column
            .part
            .each_leaf(&mut |leaf| self.forms[leaf] = Some(form));
    }

    /// Returns whether the current row group has rows that are still to be read.
    pub fn is_open(&self) -> bool {
        self.left > 0
    }

    /// Opens the next row group. Returns false if there is none.
    pub fn open_next(&mut self) -> Result<bool> {
        match self.groups.next() {
            Some((group, rows)) => self.open(group, &rows).map(|()| true),
            None => Ok(false),
        }
    }

    fn open(&mut self, group: usize, rows: &Range<u64>) -> Result<()> {
        let group = self.footer.metadata.row_group(group);
        let all_rows = usize::try_from(group.num_rows())?;
        let share = HELD_BYTES_MAX / self.forms.iter().flatten().count().max(1) as u64;
        let leaves = self.forms.iter().enumerate().map(|(number, form)| {
            let column = group.schema_descr().column(number);
            match form {
                Some(form) => {
                    let chunk = group.column(number);
                    let file = Arc::new(self.file.of_chunk(chunk.byte_range(), share)?);
                    let pages = SerializedPageReader::new(file, chunk, all_rows, None)?;
                    Leaf::new(column, Box::new(pages), *form)
                }
                None => Ok(Leaf::unread(column)),
            }
        });
        self.leaves = leaves.collect::<Result<_>>()?;
        let count = |rows: u64| usize::try_from(rows).unwrap_or(usize::MAX);
        for leaf in &mut self.leaves {
            leaf.skip(count(rows.start));
        }
        self.left = count(rows.end - rows.start);
        Ok(())
    }

    /// Returns the number of rows in the next batch, and counts them as read.
    pub fn take_rows(&mut self) -> usize {
        let rows = self.left.min(ROWS_AT_ONCE);
        self.left -= rows;
        rows
    }
}
