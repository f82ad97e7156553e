//! Keeps the footer that a scan of a table has decoded last, for the other scans of the same plan.
//!
//! The footer of a large file takes as long to decode as a million values. Each task of its scan
//! needs it.

use std::sync::Arc;

use parking_lot::Mutex;
use parquet::file::metadata::ParquetMetaData;
use tokio::sync::OnceCell;

/// The first reader fills it, and the others wait for that one.
pub(in crate::source) type SharedFooter = Arc<OnceCell<Arc<ParquetMetaData>>>;

/// The number of a file, and its footer.
#[derive(Debug, Default)]
pub(in crate::source) struct LastFooter(Mutex<Option<(usize, SharedFooter)>>);

impl LastFooter {
    /// Returns the place of a file's footer, and forgets that of any other file.
    pub(super) fn place(&self, file: usize) -> SharedFooter {
        let mut last = self.0.lock();
        last.take_if(|(known, _)| *known != file);
        last.get_or_insert_with(|| (file, Arc::default())).1.clone()
    }
}
