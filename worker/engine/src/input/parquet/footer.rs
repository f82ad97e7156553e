//! The footer of a file, which describes its columns and all of its row groups.
//!
//! Every split needs the footer, and it grows with the file. So a thread keeps the last one that it
//! parsed. It is found again by its bytes, so it can never be that of another file.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use parquet::errors::Result;
use parquet::file::metadata::{
    ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader, ParquetStatisticsPolicy,
};
use parquet::file::reader::{ChunkReader, Length};

use super::MAGIC;
use super::file::Source;
use super::groups::Group;

/// A file ends with the length of its footer and the magic.
const TAIL_BYTES: u64 = 8;

thread_local! {
    static LAST: RefCell<Option<Arc<Footer>>> = const { RefCell::new(None) };
}

/// Frees the footer that this thread has kept.
pub(crate) fn forget_footer() {
    LAST.set(None);
}

pub(super) struct Footer {
    /// The length of the file, and the footer as it is there.
    stored: Option<(u64, Bytes)>,
    pub metadata: ParquetMetaData,
    pub groups: Vec<Group>,
}

impl Footer {
    pub fn of(file: &Source) -> Result<Arc<Self>> {
        let stored = stored(file).map(|bytes| (file.len(), bytes));
        let is_same = |last: &Arc<Self>| stored.is_some() && last.stored == stored;
        let footer = match LAST.take().filter(is_same) {
            Some(footer) => footer,
            None => Arc::new(Self::parse(file, stored)?),
        };
        LAST.set(Some(Arc::clone(&footer)));
        Ok(footer)
    }

    fn parse(file: &Source, stored: Option<(u64, Bytes)>) -> Result<Self> {
        // Nothing here uses these statistics.
        let options = ParquetMetaDataOptions::new()
            .with_encoding_stats_policy(ParquetStatisticsPolicy::SkipAll)
            .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll);
        let metadata = match &stored {
            Some((_, bytes)) => {
                ParquetMetaDataReader::decode_metadata_with_options(bytes, Some(&options))?
            }
            // The library says what is wrong with the file's end.
            None => ParquetMetaDataReader::new().parse_and_finish(file)?,
        };
        let groups = metadata.row_groups().iter();
        Ok(Self {
            stored,
            groups: groups.map(|group| Group::new(group, file.len())).collect(),
            metadata,
        })
    }
}

/// Returns the bytes of the footer, or `None` if the file does not end as it should.
fn stored(file: &Source) -> Option<Bytes> {
    let end = file.len().checked_sub(TAIL_BYTES)?;
    let tail = file.get_bytes(end, size_of::<u32>() + MAGIC.len()).ok()?;
    let bytes = u32::from_le_bytes(tail.strip_suffix(MAGIC)?.try_into().ok()?);
    let start = end.checked_sub(bytes.into())?;
    file.get_bytes(start, bytes as usize).ok()
}
