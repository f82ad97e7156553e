//! Reads runs of frames as batches. Their order is always the same, so sums of floats do not depend
//! on timing.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use tokio::sync::OnceCell;
use vivat_engine::FileRanges;
use vivat_shared::attempt::InputFile;

use super::fetch::GATHER_BYTES_MIN;
use super::frame::Decoder;
use super::{Fetcher, damaged};

/// One gather is on its way while another is decoded.
const GATHERS_AT_ONCE: usize = 2;
/// The parts that one task merges share the memory of this many gathers.
const GATHERS_OF_MERGE: usize = 4;

/// What one stream reads, in order.
#[derive(Debug, Clone, Default)]
pub(in crate::stages) struct Reading(Vec<FileRanges>);

impl Reading {
    pub(in crate::stages) fn push(&mut self, file: &InputFile, range: Range<u64>) {
        match self.0.last_mut().filter(|last| last.file == *file) {
            Some(FileRanges { ranges, .. }) => match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                Some(_) | None => ranges.push(range),
            },
            None => self.0.push(FileRanges {
                file: file.clone(),
                ranges: vec![range],
            }),
        }
    }

    pub(in crate::stages) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Cuts it into pieces of this size.
    fn pieces(&self, piece_bytes: u64) -> Vec<Self> {
        let (mut pieces, mut room) = (Vec::<Self>::new(), 0);
        for FileRanges { file, ranges } in &self.0 {
            for mut range in ranges.iter().cloned() {
                while !range.is_empty() {
                    if room == 0 {
                        pieces.push(Self::default());
                        room = piece_bytes;
                    }
                    let end = range.end.min(range.start + room);
                    if let Some(piece) = pieces.last_mut() {
                        piece.push(file, range.start..end);
                    }
                    room -= end - range.start;
                    range.start = end;
                }
            }
        }
        pieces
    }
}

/// Returns the reading of all rows of some parts.
pub(in crate::stages) fn whole(parts: &[InputFile]) -> Reading {
    let mut reading = Reading::default();
    for file in parts {
        reading.push(file, 0..file.bytes);
    }
    reading
}

impl Fetcher {
    pub(in crate::stages) fn read(
        &self,
        reading: &Reading,
        schema: SchemaRef,
    ) -> SendableRecordBatchStream {
        self.read_in(self.gather_bytes, reading, schema)
    }

    fn read_in(
        &self,
        gather_bytes: usize,
        reading: &Reading,
        schema: SchemaRef,
    ) -> SendableRecordBatchStream {
        let fetcher = self.clone();
        let pieces = stream::iter(reading.pieces(gather_bytes as u64))
            .map(move |piece| fetcher.gather(piece.0))
            .buffered(GATHERS_AT_ONCE);
        decoded(pieces, schema, gather_bytes)
    }

    /// Returns a function that opens the part with some number, for a merge of all.
    pub(in crate::stages) fn read_each(
        &self,
        parts: Vec<InputFile>,
        schema: SchemaRef,
    ) -> impl Fn(usize) -> SendableRecordBatchStream + use<> {
        let fetcher = self.clone();
        let memory_bytes = self.gather_bytes * GATHERS_OF_MERGE;
        let part_bytes =
            (memory_bytes / parts.len().max(1)).clamp(GATHER_BYTES_MIN, self.gather_bytes);
        let are_small = size(&parts) <= memory_bytes;
        // The top rows of many tasks come with one gather.
        let all = Arc::new((parts, OnceCell::new()));

        move |number| {
            let (parts, _) = &*all;
            let own = parts.get(number..=number).unwrap_or_default();
            if !are_small || own.is_empty() {
                return fetcher.read_in(part_bytes, &whole(own), schema.clone());
            }
            let (fetcher, all) = (fetcher.clone(), all.clone());
            let bytes = async move {
                let (parts, bytes) = &*all;
                let bytes: &Vec<u8> = bytes
                    .get_or_try_init(|| fetcher.gather(whole(parts).0))
                    .await?;
                let own = bytes.get(size(&parts[..number])..size(&parts[..=number]));
                own.map(<[u8]>::to_vec).ok_or_else(damaged)
            };
            decoded(stream::once(bytes), schema.clone(), part_bytes)
        }
    }
}

fn size(parts: &[InputFile]) -> usize {
    usize::try_from(parts.iter().map(|part| part.bytes).sum::<u64>()).unwrap_or(usize::MAX)
}

fn decoded(
    pieces: impl Stream<Item = Result<Vec<u8>>> + Send + 'static,
    schema: SchemaRef,
    batch_bytes: usize,
) -> SendableRecordBatchStream {
    let state = (
        pieces.boxed().fuse(),
        Decoder::new(schema.clone(), batch_bytes),
    );
    let batches = stream::try_unfold(state, |(mut pieces, mut decoder)| async move {
        let batch = loop {
            if let Some(batch) = decoder.next_batch()? {
                break Some(batch);
            }
            match pieces.try_next().await? {
                Some(piece) => decoder.push(piece),
                None => break decoder.finish()?,
            }
        };
        Ok(batch.map(|batch| (batch, (pieces, decoder))))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}
