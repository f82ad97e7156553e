//! Tells which bytes of a Parquet object a scan will read. DataFusion asks for one row group at a
//! time, and the first shows which columns it needs.

use std::ops::Range;
use std::sync::Arc;

use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use vivat_engine::{FileSplit, INSPECTED_BYTES, WholeFile};

/// A smaller object is fetched whole, so that its columns need not wait for its footer.
const WHOLE_BYTES_MAX: u64 = 2 << 20;

/// Returns the end of a file, which holds most footers.
pub(in crate::source) fn tail(bytes: u64) -> Range<u64> {
    bytes.saturating_sub(INSPECTED_BYTES)..bytes
}

/// Returns what the scan of a file of this size reads first.
pub(in crate::source) fn first_read(bytes: u64) -> Range<u64> {
    if bytes <= WHOLE_BYTES_MAX {
        0..bytes
    } else {
        tail(bytes)
    }
}

/// The row groups of a split, until their bytes are announced.
pub(super) struct LaterGroups {
    split_end: u64,
    pub(super) footer: Option<Arc<ParquetMetaData>>,
}

impl LaterGroups {
    pub(super) fn new(split: &FileSplit) -> Option<Self> {
        let file = &split.whole.file;
        let is_needed = file.origin.is_remote() && file.bytes > WHOLE_BYTES_MAX;
        is_needed.then_some(Self {
            split_end: split.range.end,
            footer: None,
        })
    }

    /// If `asked` lies in a row group, announces its columns there and in later groups, and returns
    /// true.
    pub(super) fn announce(&self, whole: &WholeFile, asked: &[Range<u64>]) -> bool {
        let groups = self
            .footer
            .as_ref()
            .map_or(&[][..], |footer| footer.row_groups());
        let is_asked = |chunk: &ColumnChunkMetaData| {
            asked
                .iter()
                .any(|range| bytes_of(chunk).contains(&range.start))
        };
        let Some(first) = groups
            .iter()
            .position(|group| group.columns().iter().any(is_asked))
        else {
            return false;
        };
        let are_needed: Vec<_> = groups[first].columns().iter().map(is_asked).collect();

        let mut reads = groups[first..]
            .iter()
            .flat_map(|group| group.columns().iter().zip(&are_needed))
            .filter(|(_, is_needed)| **is_needed)
            .map(|(chunk, _)| (&whole.file, bytes_of(chunk)))
            .filter(|(_, range)| range.start < self.split_end);
        whole.opener.announce(&mut reads);
        true
    }
}

/// The library's own method panics for a damaged footer.
pub(super) fn bytes_of(chunk: &ColumnChunkMetaData) -> Range<u64> {
    let start = chunk
        .dictionary_page_offset()
        .unwrap_or(chunk.data_page_offset())
        .unsigned_abs();
    start..start.saturating_add(chunk.compressed_size().unsigned_abs())
}
