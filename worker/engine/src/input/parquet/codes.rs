//! Reads the pages of a column chunk that use its dictionary, as one code for each row.
//!
//! A code is the index of an entry. That of a missing value is the number of entries. The column
//! must not be in a list.

use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageReader};
use parquet::errors::{ParquetError, Result};

use super::chunks::ROWS_AT_ONCE;
use super::pages::Pages;
use super::runs::Runs;

pub(super) struct Codes {
    dictionary: Page,
    /// The code of a missing value.
    missing: i32,
    /// The definition level of a value that is not missing.
    present: i16,
    file: Box<dyn PageReader>,
    /// The first page that cannot be read here.
    other: Option<Page>,
    /// What is left of the current page.
    rows: usize,
    levels: Runs,
    indexes: Runs,
    /// The levels of rows among which a value may be missing.
    defined: Vec<i32>,
}

impl Codes {
    /// `file` has the pages behind the dictionary.
    pub fn new(dictionary: Page, file: Box<dyn PageReader>, present: i16) -> Result<Self> {
        Ok(Self {
            missing: i32::try_from(dictionary.num_values())?,
            dictionary,
            present,
            file,
            other: None,
            rows: 0,
            levels: Runs::default(),
            indexes: Runs::default(),
            defined: Vec::new(),
        })
    }

    /// Reads the codes of as many rows as fit. Returns their number, which is less at the end of
    /// the pages that use the dictionary.
    pub fn read(&mut self, codes: &mut [i32]) -> Result<usize> {
        let mut found = 0;
        while found < codes.len() && self.find_page()? {
            let taken = self.rows.min(codes.len() - found);
            self.decode(&mut codes[found..][..taken])?;
            found += taken;
        }
        Ok(found)
    }

    /// Skips rows as [`Self::read`] would read them. Whole pages are not decompressed.
    pub fn skip(&mut self, rows: usize) -> Result<usize> {
        let (mut left, mut codes) = (rows, [0; ROWS_AT_ONCE]);
        while left > 0 {
            if self.rows <= left {
                left -= std::mem::take(&mut self.rows);
                left -= self.skip_pages(left)?;
            }
            if left == 0 || !self.find_page()? {
                break;
            }
            let taken = left.min(self.rows).min(ROWS_AT_ONCE);
            self.decode(&mut codes[..taken])?;
            left -= taken;
        }
        Ok(rows - left)
    }

    /// Returns the dictionary and the pages that were not read, for the library's reader.
    pub fn into_rest(self) -> Pages {
        let ahead = [self.dictionary].into_iter().chain(self.other);
        Pages::new(ahead.collect(), Some(self.file))
    }

    /// Skips whole pages with up to `rows` rows in all. Returns the number of their rows.
    fn skip_pages(&mut self, rows: usize) -> Result<usize> {
        let mut left = rows;
        while left > 0
            && self.other.is_none()
            && let Some(count) = self.file.peek_next_page()?.and_then(|page| page.num_levels)
            && count <= left
        {
            self.file.skip_next_page()?;
            left -= count;
        }
        Ok(rows - left)
    }

    /// Opens pages until the current one has a row. Returns false if there is none with codes.
    fn find_page(&mut self) -> Result<bool> {
        while self.rows == 0 && self.other.is_none() {
            let Some(page) = self.file.get_next_page()? else {
                break;
            };
            if !has_codes(&page, self.present > 0) {
                self.other = Some(page);
                break;
            }
            let (levels, values) = parts_of(&page, self.present > 0)
                .ok_or_else(|| ParquetError::General("the levels exceed their page".to_owned()))?;
            let level_bits = u8::try_from(i16::BITS - self.present.leading_zeros())?;
            self.levels = Runs::new(levels, level_bits)?;
            self.indexes = match values.first() {
                Some(width) => Runs::new(values.slice(1..), *width)?,
                // Every value of the page is missing.
                None => Runs::default(),
            };
            self.rows = usize::try_from(page.num_values())?;
        }
        Ok(self.rows > 0)
    }

    /// Reads the codes of the next rows of the current page.
    fn decode(&mut self, codes: &mut [i32]) -> Result<()> {
        self.rows -= codes.len();
        let present = i32::from(self.present);
        if present == 0 || self.levels.pass_repeated(present, codes.len())? {
            return self.read_indexes(codes);
        }
        self.defined.resize(codes.len(), 0);
        if self.levels.read(&mut self.defined)? > present.cast_unsigned() {
            let what = "a level exceeds that of its column".to_owned();
            return Err(ParquetError::General(what));
        }
        let mut left = self.defined.iter().filter(|it| **it == present).count();
        self.read_indexes(&mut codes[..left])?;
        // Each index moves back to its row. Going from the end, none is overwritten too early.
        for (row, level) in self.defined.iter().enumerate().rev() {
            let is_present = *level == present;
            left -= usize::from(is_present);
            codes[row] = std::hint::select_unpredictable(is_present, codes[left], self.missing);
        }
        Ok(())
    }

    fn read_indexes(&mut self, codes: &mut [i32]) -> Result<()> {
        let entries = self.missing.cast_unsigned();
        match !codes.is_empty() && self.indexes.read(codes)? >= entries {
            true => Err(ParquetError::General(format!(
                "a value is not among the {entries} entries of its dictionary"
            ))),
            false => Ok(()),
        }
    }
}

/// Returns true if a page has indexes of the dictionary, and its levels are stored as runs.
fn has_codes(page: &Page, has_levels: bool) -> bool {
    let has_runs = match page {
        Page::DataPage {
            def_level_encoding, ..
        } => !has_levels || *def_level_encoding == Encoding::RLE,
        Page::DataPageV2 { .. } => true,
        Page::DictionaryPage { .. } => false,
    };
    let encodings = [Encoding::PLAIN_DICTIONARY, Encoding::RLE_DICTIONARY];
    has_runs && encodings.contains(&page.encoding())
}

/// Returns the definition levels and the values of a data page.
fn parts_of(page: &Page, has_levels: bool) -> Option<(Bytes, Bytes)> {
    let bytes = page.buffer();
    let (start, length) = match page {
        Page::DataPageV2 {
            rep_levels_byte_len,
            def_levels_byte_len,
            ..
        } => (*rep_levels_byte_len, *def_levels_byte_len),
        // In the first version, the levels follow their length of four bytes.
        Page::DataPage { .. } if has_levels => (4, u32::from_le_bytes(*bytes.first_chunk()?)),
        Page::DataPage { .. } | Page::DictionaryPage { .. } => (0, 0),
    };
    let (start, end) = (start as usize, start.checked_add(length)? as usize);
    (end <= bytes.len()).then(|| (bytes.slice(start..end), bytes.slice(end..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: u32 = 3;

    /// Returns a page of the first version. `values` begin with their width.
    fn page(rows: u32, levels: &[u8], values: &[u8], encoding: Encoding) -> Page {
        let length = u32::try_from(levels.len()).expect("the page is short");
        Page::DataPage {
            buf: [&length.to_le_bytes(), levels, values].concat().into(),
            num_values: rows,
            encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        }
    }

    fn coded(rows: u32, levels: &[u8], values: &[u8]) -> Page {
        page(rows, levels, values, Encoding::RLE_DICTIONARY)
    }

    /// Returns the reader of a column in a group that may itself be missing.
    fn reader(pages: &[Page]) -> Codes {
        let dictionary = Page::DictionaryPage {
            buf: Bytes::new(),
            num_values: ENTRIES,
            encoding: Encoding::PLAIN,
            is_sorted: false,
        };
        let file = Pages::new(pages.iter().cloned().collect(), None);
        Codes::new(dictionary, Box::new(file), 2).expect("the dictionary is short")
    }

    #[test]
    fn rows_have_their_codes_after_any_number_of_them_is_skipped() {
        let pages = [
            // The levels are 2, 0, 1, 2, and the indexes 2, 1.
            coded(4, &[3, 0b1001_0010, 0], &[2, 3, 0b0110, 0]),
            coded(0, &[], &[]),
            coded(2, &[4, 1], &[]),
            coded(3, &[6, 2], &[0, 6]),
            page(5, &[10, 2], &[], Encoding::PLAIN),
        ];
        let expected = [2, 3, 3, 1, 3, 3, 0, 0, 0];
        for skipped in 0..=expected.len() {
            let (mut reader, mut codes) = (reader(&pages), [0; 99]);
            assert_eq!(reader.skip(skipped).ok(), Some(skipped));
            assert_eq!(reader.read(&mut codes).ok(), Some(9 - skipped));
            assert_eq!(codes[..9 - skipped], expected[skipped..]);
            let rest = reader.into_rest().flatten().map(|page| page.num_values());
            assert_eq!(rest.collect::<Vec<_>>(), [ENTRIES, 5]);
        }
    }

    #[test]
    fn damaged_page_is_an_error_and_never_a_missing_value() {
        let mut too_long = coded(1, &[2, 2], &[2, 2, 0]);
        if let Page::DataPage { buf, .. } = &mut too_long {
            buf.truncate(5);
        }
        for (page, told) in [
            (coded(1, &[2, 2], &[2, 2, 3]), "not among the 3 entries"),
            (coded(1, &[2, 2], &[32, 2, 0, 0, 0, 0x80]), "not among"),
            (coded(2, &[4, 2], &[2, 2, 0]), "too few valid values"),
            (coded(2, &[2, 2], &[2, 4, 0]), "too few valid values"),
            (coded(1, &[2, 2], &[]), "too few valid values"),
            // A repeated number that exceeds its width, and a run behind an empty one.
            (coded(1, &[2, 2], &[2, 2, 5]), "too few valid values"),
            (coded(1, &[2, 4], &[2, 2, 0]), "too few valid values"),
            (coded(1, &[2, 2], &[2, 0, 0, 8, 1]), "too few valid values"),
            (coded(1, &[2, 3], &[2, 2, 0]), "a level exceeds"),
            (coded(1, &[2, 2], &[33, 2, 0]), "33 bits"),
            (too_long, "exceed their page"),
        ] {
            let read = reader(&[page]).read(&mut [0; 2]);
            let error = read.expect_err(told).to_string();
            assert!(error.contains(told), "{error}");
        }
    }
}
