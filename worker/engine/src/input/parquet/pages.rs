//! Gives a reader the pages of a column chunk, and can stop where dictionary encoding ends.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use parquet::basic::Encoding;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::Result;

/// The pages of a column chunk. Clones share one cursor, so a reader can continue where another
/// stopped.
#[derive(Clone)]
pub(super) struct Pages(Arc<Mutex<Chunk>>);

struct Chunk {
    /// Pages that come before those of the file.
    ahead: VecDeque<Page>,
    file: Option<Box<dyn PageReader>>,
    /// If set, the first data page that does not use the dictionary is treated as the end.
    is_coded: bool,
}

impl Pages {
    /// Returns this page alone.
    pub fn of(page: Page) -> Self {
        Self::new(page, None, false)
    }

    /// Returns a dictionary and the pages of the file that use it.
    pub fn coded(dictionary: Page, file: Box<dyn PageReader>) -> Self {
        Self::new(dictionary, Some(file), true)
    }

    fn new(first: Page, file: Option<Box<dyn PageReader>>, is_coded: bool) -> Self {
        Self(Arc::new(Mutex::new(Chunk {
            ahead: VecDeque::from([first]),
            file,
            is_coded,
        })))
    }

    /// Returns this dictionary, followed by all remaining pages.
    pub fn rest(self, dictionary: Page) -> Self {
        let mut chunk = self.lock();
        chunk.ahead.retain(Page::is_data_page);
        chunk.ahead.push_front(dictionary);
        chunk.is_coded = false;
        drop(chunk);
        self
    }

    fn lock(&self) -> MutexGuard<'_, Chunk> {
        // A panic in the library ends the attempt, so poisoning does not matter.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
        let mut chunk = self.lock();
        if let Some(page) = chunk.ahead.pop_front() {
            return Ok(Some(page));
        }
        let page = match &mut chunk.file {
            Some(file) => file.get_next_page()?,
            None => None,
        };
        match page {
            Some(page) if chunk.is_coded && page.is_data_page() && !uses_dictionary(&page) => {
                chunk.ahead.push_back(page);
                Ok(None)
            }
            page => Ok(page),
        }
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        let mut chunk = self.lock();
        if let Some(page) = chunk.ahead.front() {
            return Ok(Some(metadata_of(page)));
        }
        match &mut chunk.file {
            Some(file) => file.peek_next_page(),
            None => Ok(None),
        }
    }

    fn skip_next_page(&mut self) -> Result<()> {
        let mut chunk = self.lock();
        if chunk.ahead.pop_front().is_some() {
            return Ok(());
        }
        match &mut chunk.file {
            Some(file) => file.skip_next_page(),
            None => Ok(()),
        }
    }
}

fn uses_dictionary(page: &Page) -> bool {
    matches!(
        page.encoding(),
        Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY
    )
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
