//! Gives the library's reader the pages of a column chunk, of which some were read already.

use std::collections::VecDeque;

use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::Result;

pub(super) struct Pages {
    /// Pages that come before those of the file.
    ahead: VecDeque<Page>,
    file: Option<Box<dyn PageReader>>,
}

impl Pages {
    pub fn new(ahead: VecDeque<Page>, file: Option<Box<dyn PageReader>>) -> Self {
        Self { ahead, file }
    }
}

impl Iterator for Pages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        match (self.ahead.pop_front(), &mut self.file) {
            (None, Some(file)) => file.get_next_page(),
            (page, _) => Ok(page),
        }
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        match (self.ahead.front(), &mut self.file) {
            (None, Some(file)) => file.peek_next_page(),
            (page, _) => Ok(page.map(metadata_of)),
        }
    }

    fn skip_next_page(&mut self) -> Result<()> {
        match (self.ahead.pop_front(), &mut self.file) {
            (None, Some(file)) => file.skip_next_page(),
            _ => Ok(()),
        }
    }
}

fn metadata_of(page: &Page) -> PageMetadata {
    let count = |number: u32| usize::try_from(number).ok();
    PageMetadata {
        num_rows: match page {
            Page::DataPageV2 { num_rows, .. } => count(*num_rows),
            Page::DataPage { .. } | Page::DictionaryPage { .. } => None,
        },
        num_levels: count(page.num_values()).filter(|_| page.is_data_page()),
        is_dict: page.is_dictionary_page(),
    }
}
