//! Passes sorted batches through running window functions.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt64Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::kernels::cmp::distinct;
use datafusion::arrow::compute::kernels::numeric::add;
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::calls::{Call, Starts};

/// The calls of one operator, and what they keep from batch to batch.
#[derive(Debug, Clone)]
pub(super) struct Windows {
    /// The columns of the input, and one for each call.
    schema: SchemaRef,
    partition_by: Vec<Key>,
    order_by: Vec<Key>,
    calls: Vec<Call>,
    has_rows: bool,
    /// The batches whose last rows may have peers in the next one, and where peers begin in each.
    waiting: Vec<(RecordBatch, BooleanBuffer)>,
}

#[derive(Debug, Clone)]
struct Key {
    expr: Arc<dyn PhysicalExpr>,
    /// Its value in the last row.
    last: Option<ArrayRef>,
}

impl Key {
    /// Returns the rows in which it has another value than in the row before.
    fn changes(&mut self, batch: &RecordBatch) -> Result<BooleanBuffer> {
        let rows = batch.num_rows();
        let mut values = self.expr.evaluate(batch)?.into_array(rows)?;
        if values.data_type().is_floating() {
            // This turns -0 into 0, which it equals.
            let zero = ScalarValue::new_zero(values.data_type())?.to_scalar()?;
            values = add(&values, &zero)?;
        }
        let last = self.last.replace(values.slice(rows - 1, 1));
        let last = last.unwrap_or_else(|| values.slice(0, 1));
        let first = distinct(&last, &values.slice(0, 1))?;
        let others = distinct(&values.slice(0, rows - 1), &values.slice(1, rows - 1))?;
        Ok(concat(&[&first, &others])?.as_boolean().values().clone())
    }
}

impl Windows {
    pub(super) fn new(
        schema: SchemaRef,
        partition_by: Vec<Arc<dyn PhysicalExpr>>,
        order_by: Vec<Arc<dyn PhysicalExpr>>,
        calls: Vec<Call>,
    ) -> Self {
        let [partition_by, order_by] = [partition_by, order_by].map(|keys| {
            let keys = keys.into_iter();
            keys.map(|expr| Key { expr, last: None }).collect()
        });
        Self {
            schema,
            partition_by,
            order_by,
            calls,
            has_rows: false,
            waiting: Vec::new(),
        }
    }

    pub(super) fn over(mut self, input: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = self.schema.clone();
        let finished = input
            .map(Some)
            .chain(stream::iter([None]))
            .map(move |batch| match batch {
                Some(batch) => self.add(&batch?),
                None => self.release(None),
            })
            .map_ok(|batches| stream::iter(batches).map(Ok))
            .try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(schema, finished))
    }

    /// Returns the batches that are complete with this one.
    fn add(&mut self, batch: &RecordBatch) -> Result<Vec<RecordBatch>> {
        if batch.num_rows() == 0 {
            return Ok(Vec::new());
        }
        let starts = self.starts(batch)?;
        let mut columns = batch.columns().to_vec();
        for call in &mut self.calls {
            let data_type = self.schema.field(columns.len()).data_type();
            columns.push(call.advance(batch, &starts, data_type)?);
        }
        let batch = RecordBatch::try_new(self.schema.clone(), columns)?;
        if !self.calls.iter().any(|call| call.includes_peers) {
            return Ok(vec![batch]);
        }

        let complete = match starts.peers.set_indices().next() {
            Some(start) => self.release(start.checked_sub(1).map(|row| batch.slice(row, 1)))?,
            None => Vec::new(),
        };
        self.waiting.push((batch, starts.peers));
        Ok(complete)
    }

    fn starts(&mut self, batch: &RecordBatch) -> Result<Starts> {
        let is_first = !std::mem::replace(&mut self.has_rows, true);
        let mut partitions =
            BooleanBuffer::collect_bool(batch.num_rows(), |row| is_first && row == 0);
        for key in &mut self.partition_by {
            partitions |= &key.changes(batch)?;
        }
        let mut peers = partitions.clone();
        for key in &mut self.order_by {
            peers |= &key.changes(batch)?;
        }
        Ok(Starts { partitions, peers })
    }

    /// Completes the waiting batches. `last_peer` is the row with which their last peers end, if it
    /// is in a later batch.
    fn release(&mut self, last_peer: Option<RecordBatch>) -> Result<Vec<RecordBatch>> {
        let waiting = std::mem::take(&mut self.waiting);
        let last_row = |(batch, _): &(RecordBatch, _)| batch.slice(batch.num_rows() - 1, 1);
        let Some(last_peer) = last_peer.or_else(|| waiting.last().map(last_row)) else {
            return Ok(Vec::new());
        };

        let first_call = self.schema.fields().len() - self.calls.len();
        let complete = |(batch, starts): (RecordBatch, BooleanBuffer)| {
            // The row after the batch stands for `last_peer`.
            let mut ends = Vec::with_capacity(starts.len());
            for start in starts.set_indices().filter(|start| *start > 0) {
                ends.resize(start, start as u64 - 1);
            }
            ends.resize(starts.len(), starts.len() as u64);
            let ends = UInt64Array::from(ends);

            let mut columns = batch.columns().to_vec();
            for (number, call) in (first_call..).zip(&self.calls) {
                if call.includes_peers {
                    let values = concat(&[&columns[number], last_peer.column(number)])?;
                    columns[number] = take(&values, &ends, None)?;
                }
            }
            Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
        };
        waiting.into_iter().map(complete).collect()
    }
}
