//! Reads one column of a row group, a window of rows at a time.

use std::borrow::Cow;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::compute::concat;
use parquet::column::page::{Page, PageReader};
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::serialized_reader::SerializedPageReader;

use super::chunk::Chunk;
use super::damaged;
use super::page::{DataPage, Scratch};
use super::values::{Kind, Values};

/// Unpacking all codes is faster than picking out more than one of so many.
const ROWS_PER_PICK_MIN: usize = 8;

/// Some neighbouring rows of a row group, and those of them that are still wanted.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) rows: Range<usize>,
    /// Counted from the first of the `rows`, and rising. `None` stands for all.
    pub(super) wanted: Option<Vec<u32>>,
}

impl Window {
    pub(super) fn count(&self) -> usize {
        self.wanted.as_ref().map_or(self.rows.len(), Vec::len)
    }

    /// Returns the wanted rows among some of the window's.
    fn wanted_among(&self, own: &Range<usize>) -> Option<&[u32]> {
        let wanted = self.wanted.as_ref()?;
        let place = |row: usize| wanted.partition_point(|other| (*other as usize) < row);
        Some(&wanted[place(own.start)..place(own.end)])
    }
}

/// Rows of the current window whose codes name the same values.
struct Piece {
    rows: Range<usize>,
    values: Arc<Values>,
    has_nulls: bool,
}

pub(super) struct Column {
    kind: Kind,
    is_nullable: bool,
    pages: SerializedPageReader<Chunk>,
    dictionary: Option<Arc<Values>>,
    page: Option<DataPage>,
    /// The rows that are left in that page. Without one, it is empty at the next page's first row.
    unread: Range<usize>,
    /// The first row of the window that was read last.
    window: Option<usize>,
    /// For each wanted row of that window its code. The others have any number.
    codes: Vec<u32>,
    pieces: Vec<Piece>,
    scratch: Scratch,
}

impl Column {
    pub(super) fn new(
        chunk: Chunk,
        stored: &ColumnChunkMetaData,
        kind: &Kind,
        rows: usize,
    ) -> Result<Self> {
        Ok(Self {
            kind: kind.clone(),
            is_nullable: stored.column_descr().max_def_level() > 0,
            pages: SerializedPageReader::new(Arc::new(chunk), stored, rows, None)?,
            dictionary: None,
            page: None,
            unread: 0..0,
            window: None,
            codes: Vec::new(),
            pieces: Vec::new(),
            scratch: Scratch::default(),
        })
    }

    /// Returns the values of the wanted rows. Windows must rise, and want ever fewer of their rows.
    pub(super) fn values(&mut self, window: &Window) -> Result<ArrayRef> {
        self.read_codes(window)?;
        let mut arrays = Vec::new();
        for piece in &self.pieces {
            let codes = match window.wanted_among(&piece.rows) {
                Some(rows) => rows.iter().map(|row| self.codes[*row as usize]).collect(),
                None => Cow::from(&self.codes[piece.rows.clone()]),
            };
            arrays.push(piece.values.gather(&codes, piece.has_nulls)?);
        }
        match &arrays[..] {
            [only] => Ok(only.clone()),
            several => Ok(concat(&Vec::<&dyn Array>::from_iter(
                several.iter().map(AsRef::as_ref),
            ))?),
        }
    }

    /// Returns the dictionary and the window's codes, if all wanted values are in the dictionary.
    pub(super) fn codes(&mut self, window: &Window) -> Result<Option<(&Values, &[u32])>> {
        self.read_codes(window)?;
        Ok(match &self.pieces[..] {
            [only] if only.values.is_dictionary => Some((&only.values, &self.codes)),
            _ => None,
        })
    }

    fn read_codes(&mut self, window: &Window) -> Result<()> {
        let (first, length) = (window.rows.start, window.rows.len());
        if self.window.replace(first) == Some(first) {
            return Ok(());
        }
        self.codes.resize(length, 0);
        self.pieces.clear();
        let mut done = 0;
        loop {
            let start = match window.wanted_among(&(done..length)) {
                Some([next, ..]) => *next as usize,
                None if done < length => done,
                Some([]) | None => return Ok(()),
            };
            let mut page = self.page_at(first + start)?;
            done = length.min(self.unread.end - first);
            let out = &mut self.codes[start..done];
            let has_nulls = match window.wanted_among(&(start..done)) {
                Some(rows) if rows.len() * ROWS_PER_PICK_MIN <= out.len() => {
                    let places = rows.iter().map(|row| *row as usize - start);
                    page.pick(out, places, &mut self.scratch)?
                }
                Some(_) | None => page.read(out, &mut self.scratch)?,
            };
            self.unread.start = first + done;

            match self.pieces.last_mut() {
                Some(last) if Arc::ptr_eq(&last.values, &page.values) => {
                    last.rows.end = done;
                    last.has_nulls |= has_nulls;
                }
                Some(_) | None => self.pieces.push(Piece {
                    rows: start..done,
                    values: page.values.clone(),
                    has_nulls,
                }),
            }
            self.page = Some(page);
        }
    }

    /// Takes the page of a row, and passes its rows before that. Other pages are not unpacked.
    fn page_at(&mut self, row: usize) -> Result<DataPage> {
        let mut page = match self.page.take().filter(|_| self.unread.contains(&row)) {
            Some(current) => current,
            None => self.later_page(row)?,
        };
        page.skip(row - self.unread.start, &mut self.scratch)?;
        Ok(page)
    }

    /// Returns `None` for a dictionary, and at the end of the column.
    fn rows_of_next_page(&mut self) -> Result<Option<usize>> {
        // The library panics if a header lacks the part that its type calls for.
        let next = catch_unwind(AssertUnwindSafe(|| self.pages.peek_next_page()))
            .map_err(|_panic| damaged("the header of a page does not fit its type"))??;
        Ok(next.and_then(|page| page.num_levels))
    }

    fn later_page(&mut self, row: usize) -> Result<DataPage> {
        let too_few = || damaged("a column has fewer rows than its row group");
        loop {
            let first = self.unread.end;
            if row > first
                && let Some(rows) = self.rows_of_next_page()?
                && rows <= row - first
            {
                self.pages.skip_next_page()?;
                self.unread = first + rows..first + rows;
                continue;
            }
            let page = self.pages.get_next_page()?.ok_or_else(too_few)?;
            let count = page.num_values() as usize;
            if let Page::DictionaryPage { buf, .. } = page {
                self.dictionary = Some(Arc::new(Values::new(&self.kind, buf, count, true)));
                continue;
            }
            self.unread = first..first + count;
            if self.unread.contains(&row) {
                let dictionary = self.dictionary.as_ref();
                return DataPage::new(page, &self.kind, self.is_nullable, dictionary);
            }
        }
    }
}
