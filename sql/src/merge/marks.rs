//! What a merge has decided about single rows. A row without a mark is in the next version.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    AsArray, BinaryArray, BooleanArray, BooleanBufferBuilder, RecordBatch, UInt8Array, UInt64Array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt8Type, UInt64Type};
use datafusion::common::{Result, internal_err};
use datafusion::execution::SendableRecordBatchStream;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};

use super::RowId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The change is not written: it only deletes, or another row of its key is newer.
    Unwritten,
    /// The old row goes, and a change takes its place.
    Replaced,
    /// The old row goes.
    Removed,
    /// The old row stays, because it is newer than the change of its key.
    Newer,
}

impl Mark {
    /// In the order of their stored numbers.
    const ALL: [Self; 4] = [Self::Unwritten, Self::Replaced, Self::Removed, Self::Newer];
}

/// Marks on their way to the tasks that write.
#[derive(Debug, Default)]
pub(crate) struct Marks(pub(crate) Vec<(RowId, Mark)>);

impl Marks {
    pub(crate) fn schema() -> SchemaRef {
        Arc::new(Schema::new(vec![
            Field::new("source", DataType::UInt64, false),
            Field::new("row", DataType::UInt64, false),
            Field::new("mark", DataType::UInt8, false),
            Field::new("attachment", DataType::Binary, true),
        ]))
    }

    pub(crate) fn encode(&self) -> Result<RecordBatch> {
        self.encode_with(BinaryArray::new_null(self.0.len()))
    }

    /// Returns a row that only carries these bytes. It needs a partition without real marks.
    pub(crate) fn attachment(bytes: &[u8]) -> Result<RecordBatch> {
        Self(vec![(RowId::default(), Mark::Unwritten)]).encode_with(vec![bytes].into())
    }

    /// Reads such rows, and returns their bytes.
    pub(crate) fn attachments(
        batches: SendableRecordBatchStream,
    ) -> LocalBoxStream<'static, Result<Vec<u8>>> {
        let of_batches = batches.map_ok(|batch| {
            let values = batch.column(3).as_binary::<i32>().iter().flatten();
            stream::iter(values.map(|bytes| Ok(bytes.to_vec())).collect::<Vec<_>>())
        });
        of_batches.try_flatten().boxed_local()
    }

    fn encode_with(&self, attachments: BinaryArray) -> Result<RecordBatch> {
        let sources = UInt64Array::from_iter_values(self.0.iter().map(|(id, _)| id.source));
        let rows = UInt64Array::from_iter_values(self.0.iter().map(|(id, _)| id.row));
        let marks = UInt8Array::from_iter_values(self.0.iter().map(|(_, mark)| *mark as u8));
        Ok(RecordBatch::try_new(
            Self::schema(),
            vec![
                Arc::new(sources),
                Arc::new(rows),
                Arc::new(marks),
                Arc::new(attachments),
            ],
        )?)
    }
}

/// The marks of one file, or of one task's changes. It takes a bit for each row.
#[derive(Debug)]
pub(crate) struct MarkedRows {
    /// It ends with the last row that goes.
    goes: BooleanBufferBuilder,
    /// The first row that [`Self::next_rows`] has not passed.
    position: usize,
    /// The rows that go, with the replaced ones.
    pub(crate) dropped: u64,
    pub(crate) replaced: u64,
    pub(crate) newer: u64,
}

impl Default for MarkedRows {
    fn default() -> Self {
        Self {
            goes: BooleanBufferBuilder::new(0),
            position: 0,
            dropped: 0,
            replaced: 0,
            newer: 0,
        }
    }
}

impl MarkedRows {
    /// Reads encoded [`Marks`], and returns them by their sources.
    pub(crate) async fn read(
        mut batches: SendableRecordBatchStream,
    ) -> Result<BTreeMap<usize, Self>> {
        let mut by_source = BTreeMap::<usize, Self>::new();
        while let Some(batch) = batches.try_next().await? {
            let sources = batch.column(0).as_primitive::<UInt64Type>().values();
            let rows = batch.column(1).as_primitive::<UInt64Type>().values();
            let marks = batch.column(2).as_primitive::<UInt8Type>().values();
            for ((source, row), mark) in sources.iter().zip(rows).zip(marks) {
                let (Ok(source), Ok(row), Some(mark)) = (
                    usize::try_from(*source),
                    usize::try_from(*row),
                    Mark::ALL.get(usize::from(*mark)),
                ) else {
                    return internal_err!("a merge has a mark that no task has written");
                };
                by_source.entry(source).or_default().add(row, *mark);
            }
        }
        Ok(by_source)
    }

    fn add(&mut self, row: usize, mark: Mark) {
        if mark == Mark::Newer {
            self.newer += 1;
            return;
        }
        if row >= self.goes.len() {
            self.goes.resize(row + 1);
        }
        self.goes.set_bit(row, true);
        self.dropped += 1;
        self.replaced += u64::from(mark == Mark::Replaced);
    }

    /// Returns for each of the source's next `count` rows whether it goes.
    pub(crate) fn next_rows(&mut self, count: usize) -> BooleanArray {
        let first = self.position;
        self.position += count;
        BooleanBuffer::collect_bool(count, |offset| {
            first + offset < self.goes.len() && self.goes.get_bit(first + offset)
        })
        .into()
    }
}
