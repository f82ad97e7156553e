//! The index of a part says where its runs are.
//!
//! ```text
//! partition 0: start (u64) and rows (u32) of its run in each section
//! partition 1: the same
//! ...
//! one more:    the end of each section
//! the number of sections (u32)
//! ```
//!
//! So the entries of neighbouring partitions are one range, which the size of the part locates.
//! The frame of the index may begin with an attachment: bytes that readers of rows ignore.

use std::ops::Range;

use datafusion::common::Result;
use vivat_engine::FileRanges;
use vivat_shared::attempt::InputFile;

use super::columns::counted;
use super::frame::HEADER_BYTES;
use super::{Fetcher, damaged};

const ENTRY_BYTES: usize = 12;
const COUNT_BYTES: usize = size_of::<u32>();

/// Returns the size of the smallest index.
pub(in crate::stages) fn index_bytes(partitions: usize) -> u64 {
    ((partitions + 1) * ENTRY_BYTES) as u64
}

/// The start and the rows of each run of a section, and then its end.
pub(super) type Section = Vec<(u64, usize)>;

pub(super) fn encode(sections: &[Section]) -> Result<Vec<u8>> {
    let mut index = Vec::new();
    for partition in 0..sections.first().map_or(0, Vec::len) {
        for (start, rows) in sections.iter().map(|section| section[partition]) {
            index.extend(start.to_le_bytes());
            index.extend(counted(rows)?);
        }
    }
    index.extend(counted(sections.len())?);
    Ok(index)
}

/// The frames of one partition in one section.
#[derive(Debug, Clone)]
pub(in crate::stages) struct Run {
    pub(in crate::stages) bytes: Range<u64>,
    pub(in crate::stages) rows: u64,
}

/// The entries of some partitions of one part.
#[derive(Debug)]
pub(in crate::stages) struct Index {
    pub(in crate::stages) file: InputFile,
    first: usize,
    sections: usize,
    entries: Vec<u8>,
}

impl Index {
    /// Returns the runs of a partition that have rows.
    pub(in crate::stages) fn runs(&self, partition: usize) -> impl Iterator<Item = Run> {
        let entries = self.entries.as_chunks::<ENTRY_BYTES>().0;
        let own = &entries[(partition - self.first) * self.sections..];
        own.iter()
            .zip(&own[self.sections..][..self.sections])
            .map(|([start @ .., a, b, c, d], [end @ .., _, _, _, _])| Run {
                bytes: u64::from_le_bytes(*start)..u64::from_le_bytes(*end),
                rows: u32::from_le_bytes([*a, *b, *c, *d]).into(),
            })
            .filter(|run| run.rows > 0)
    }
}

impl Fetcher {
    /// Returns the attachment of each part, unless they have more than `bytes_max` together. The
    /// parts have `count` partitions.
    pub(in crate::stages) async fn attachments(
        &self,
        parts: &[InputFile],
        count: usize,
        bytes_max: u64,
    ) -> Result<Option<Vec<Vec<u8>>>> {
        let (mut reads, mut sizes) = (Vec::new(), Vec::new());
        for index in self.indexes(parts, count, count..count).await? {
            let last = index.entries.last_chunk::<ENTRY_BYTES>();
            let [rows_end @ .., _, _, _, _] = *last.ok_or_else(damaged)?;
            let start = u64::from_le_bytes(rows_end) + HEADER_BYTES as u64;
            let behind = index_bytes(count) * index.sections as u64 + COUNT_BYTES as u64;
            let size = index
                .file
                .bytes
                .checked_sub(start + behind)
                .ok_or_else(damaged)?;
            sizes.push(size);
            if size > 0 {
                let range = start..start + size;
                reads.push(FileRanges {
                    file: index.file,
                    ranges: vec![range],
                });
            }
        }
        if sizes.iter().sum::<u64>() > bytes_max {
            return Ok(None);
        }

        let bytes = self.gather(reads).await?;
        let (mut rest, mut attachments) = (bytes.as_slice(), Vec::new());
        for size in sizes {
            let own = rest.split_off(..usize::try_from(size).unwrap_or(usize::MAX));
            attachments.push(own.ok_or_else(damaged)?.to_vec());
        }
        Ok(Some(attachments))
    }

    /// Returns the entries of the `wanted` partitions, of parts that have `count` partitions.
    pub(in crate::stages) async fn indexes(
        &self,
        parts: &[InputFile],
        count: usize,
        wanted: Range<usize>,
    ) -> Result<Vec<Index>> {
        let entries = |file: &InputFile, sections: usize| {
            let start = |partition: usize| {
                let behind = (count + 1 - partition) * sections * ENTRY_BYTES + COUNT_BYTES;
                file.bytes.checked_sub(behind as u64).ok_or_else(damaged)
            };
            Result::<_>::Ok(start(wanted.start)?..start(wanted.end + 1)?)
        };
        let row_bytes = (wanted.len() + 1) * ENTRY_BYTES;

        // Most parts have one section. So the entries of such a part come with the number.
        let mut reads = Vec::new();
        for file in parts {
            let ranges = vec![
                entries(file, 1)?,
                file.bytes - COUNT_BYTES as u64..file.bytes,
            ];
            reads.push(FileRanges {
                file: file.clone(),
                ranges,
            });
        }
        let (guessed, mut indexes) = (self.gather(reads).await?, Vec::new());
        for (file, bytes) in parts.iter().zip(guessed.chunks(row_bytes + COUNT_BYTES)) {
            let (entries, sections) = bytes.split_last_chunk().ok_or_else(damaged)?;
            indexes.push(Index {
                file: file.clone(),
                first: wanted.start,
                sections: u32::from_le_bytes(*sections) as usize,
                entries: entries.to_vec(),
            });
        }

        let mut reads = Vec::new();
        for Index { file, sections, .. } in indexes.iter().filter(|index| index.sections != 1) {
            let ranges = vec![entries(file, *sections)?];
            reads.push(FileRanges {
                file: file.clone(),
                ranges,
            });
        }
        let bytes = self.gather(reads).await?;
        let mut rest = bytes.as_slice();
        for index in indexes.iter_mut().filter(|index| index.sections != 1) {
            let entries = rest.split_off(..row_bytes * index.sections);
            index.entries = entries.ok_or_else(damaged)?.to_vec();
        }
        Ok(indexes)
    }
}
