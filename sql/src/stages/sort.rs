//! Sorts the rows of a task at once, if they fit its memory.
//!
//! DataFusion sorts each batch by comparing columns, and then merges hundreds of batches. Here each
//! row becomes one integer: the bytes of its key in which rows differ, and its number. Those are
//! sorted much faster. Rows that do not fit go to DataFusion's sort, which can spill.
//!
//! A sort with a large limit does the same whenever it has twice the wanted rows, and keeps the
//! better half. DataFusion keeps a heap, which soon costs more than sorting all rows.

use std::sync::Arc;

use datafusion::arrow::array::{BooleanArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{concat_batches, filter_record_batch, take_record_batch};
use datafusion::arrow::row::{Row, RowConverter, Rows, SortField};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{
    BinaryExpr, DynamicFilterPhysicalExpr, Literal, is_null,
};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures_util::{TryStreamExt, stream};

use super::Plan;
use crate::leaf::{Leaf, resumed};
use crate::probe;
use crate::trees::with_inputs;
use crate::types::with_own_texts;

/// The rows, their copy in one batch, and their keys are in memory together.
const COPIES: usize = 3;
/// Below this, the texts of one batch and the number of rows fit 32 bits.
const RESERVED_BYTES_MAX: usize = 3 << 30;
/// How many bytes of a key go into its integer, and how far into the keys they are looked for.
const PREFIX_BYTES: usize = 12;
const SEARCHED_BYTES: usize = 96;
/// A sort with a lower limit keeps its heap.
const LARGE_LIMIT_ROWS: usize = 10_000;

/// Returns an operator that does the work of a sort without a limit, over one partition.
pub(super) fn in_memory(sort: &SortExec, input: Plan) -> Plan {
    let sort = SortExec::new(sort.expr().clone(), input);
    let replaced: Plan = Arc::new(sort.clone());
    Leaf::named(replaced.name(), &replaced, 1, move |_, task| {
        let batches = stream::once(sorted(sort.clone(), task)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            sort.schema(),
            batches,
        )))
    })
}

async fn sorted(sort: SortExec, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
    let schema = sort.schema();
    let reservation = MemoryConsumer::new(sort.name()).register(task.memory_pool());
    let (mut input, mut batches) = (sort.input().execute(0, task.clone())?, Vec::new());
    // The texts of many batches may lie in one buffer.
    let mut buffers = RecordBatchMemoryCounter::new();
    while let Some(batch) = input.try_next().await? {
        let bytes = bytes_to_sort(&batch, &mut buffers);
        batches.push(batch);
        if reservation.try_grow(bytes).is_err()
            || reservation.size() > probe::threshold(RESERVED_BYTES_MAX, 8 << 10)
        {
            let all = resumed(sort.input(), batches, input);
            return SortExec::new(sort.expr().clone(), all).execute(0, task);
        }
    }

    let all = concat_batches(&schema, &batches)?;
    drop(batches);
    let order = order(&keys(sort.expr(), &all)?);
    reservation.shrink(reservation.size() / COPIES * (COPIES - 1));
    let batch_rows = task.session_config().batch_size();
    let batches = (0..order.len()).step_by(batch_rows).map(move |start| {
        let _is_held_until_the_end = &reservation;
        let rows = order.slice(start, batch_rows.min(order.len() - start));
        Ok(take_record_batch(&all, &rows)?)
    });
    let batches = stream::iter(batches);
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
}

fn bytes_to_sort(batch: &RecordBatch, buffers: &mut RecordBatchMemoryCounter) -> usize {
    COPIES * buffers.count_batch(batch) + size_of::<u128>() * batch.num_rows()
}

/// Returns an operator that does the work of a sort with a limit, over one partition.
pub(super) fn without_large_heap(plan: Plan) -> Plan {
    let (Some(sort), Some(limit)) = (plan.downcast_ref::<SortExec>().cloned(), plan.fetch()) else {
        return plan;
    };
    // The heap ends early if its input is partly in order.
    if limit < probe::threshold(LARGE_LIMIT_ROWS, 3)
        || sort.input().output_ordering().is_some()
        || sort.expr().iter().any(is_random)
        || sort.schema().fields().is_empty()
    {
        return plan;
    }
    Leaf::named(plan.name(), &plan, 1, move |_, task| {
        let batches = stream::once(top_rows(sort.clone(), limit, task)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            sort.schema(),
            batches,
        )))
    })
}

async fn top_rows(
    sort: SortExec,
    limit: usize,
    task: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let reservation = MemoryConsumer::new(sort.name()).register(task.memory_pool());
    let batch_rows = task.session_config().batch_size();
    let mut input = sort.input().execute(0, task.clone())?;
    let (mut batches, mut rows, mut bytes) = (Vec::new(), 0_usize, 0_usize);
    let mut buffers = RecordBatchMemoryCounter::new();
    let mut worst_key: Option<Vec<u8>> = None;

    while let Some(mut batch) = input.try_next().await? {
        if rows / 2 >= limit {
            batches = best(&sort, batches, limit, batch_rows)?;
            if let Some(last) = batches.last() {
                let worst = last.slice(last.num_rows() - 1, 1);
                worst_key = Some(keys(sort.expr(), &worst)?.row(0).data().to_vec());
                update_threshold(&sort, &worst)?;
            }
            rows = limit;
            buffers = RecordBatchMemoryCounter::new();
            bytes = batches
                .iter()
                .map(|kept| bytes_to_sort(kept, &mut buffers))
                .sum();
        }
        if let Some(worst) = &worst_key {
            let is_better: Vec<bool> = keys(sort.expr(), &batch)?
                .iter()
                .map(|key| key.data() < worst.as_slice())
                .collect();
            batch = compacted(&filter_record_batch(
                &batch,
                &BooleanArray::from(is_better),
            )?)?;
        }
        if batch.num_rows() == 0 {
            continue;
        }

        rows += batch.num_rows();
        bytes += bytes_to_sort(&batch, &mut buffers);
        batches.push(batch);
        if bytes > RESERVED_BYTES_MAX || reservation.try_resize(bytes).is_err() {
            let all = resumed(sort.input(), batches, input);
            return with_inputs(Arc::new(sort), vec![all])?.execute(0, task);
        }
    }

    let batches = best(&sort, batches, limit, batch_rows)?;
    reservation.shrink(reservation.size() / COPIES * (COPIES - 1));
    let batches = stream::iter(batches.into_iter().map(move |batch| {
        let _is_held_until_the_end = &reservation;
        Ok(batch)
    }));
    Ok(Box::pin(RecordBatchStreamAdapter::new(
        sort.schema(),
        batches,
    )))
}

/// Returns the first `limit` rows in their order. No batch is empty.
fn best(
    sort: &SortExec,
    batches: Vec<RecordBatch>,
    limit: usize,
    batch_rows: usize,
) -> Result<Vec<RecordBatch>> {
    let all = concat_batches(&sort.schema(), &batches)?;
    drop(batches);
    let order = order(&keys(sort.expr(), &all)?);
    let end = limit.min(order.len());
    (0..end)
        .step_by(batch_rows)
        .map(|start| {
            let rows = order.slice(start, batch_rows.min(end - start));
            compacted(&take_record_batch(&all, &rows)?)
        })
        .collect()
}

/// Copies the texts of a batch, so that it does not keep those of dropped rows in memory.
fn compacted(batch: &RecordBatch) -> Result<RecordBatch> {
    let columns = batch.columns().iter().cloned().map(with_own_texts);
    Ok(RecordBatch::try_new(batch.schema(), columns.collect())?)
}

/// Lets the [`threshold`] drop the rows whose first key comes after that of the row `worst`.
fn update_threshold(sort: &SortExec, worst: &RecordBatch) -> Result<()> {
    let key = sort.expr().first();
    let values = key.expr.evaluate(worst)?.into_array(1)?;
    let data_type = values.data_type();
    // Floats and nested values need not compare as they sort.
    if !(data_type.is_string() || data_type.is_primitive() && !data_type.is_floating()) {
        return Ok(());
    }
    let bound = ScalarValue::try_from_array(&values, 0)?;
    if bound.is_null() {
        return Ok(());
    }

    let operator = if key.options.descending {
        Operator::GtEq
    } else {
        Operator::LtEq
    };
    let mut passes = BinaryExpr::new(key.expr.clone(), operator, Arc::new(Literal::new(bound)));
    if key.options.nulls_first {
        passes = BinaryExpr::new(is_null(key.expr.clone())?, Operator::Or, Arc::new(passes));
    }
    if let Some(threshold) = sort.dynamic_expressions_produced().pop()
        && let Some(threshold) = threshold.downcast_ref::<DynamicFilterPhysicalExpr>()
    {
        threshold.update(Arc::new(passes))?;
    }
    Ok(())
}

/// Returns true if a key has another value each time that it is computed.
fn is_random(key: &PhysicalSortExpr) -> bool {
    is_volatile(&key.expr)
}

/// Returns the condition that a row must pass to get among the top rows, if a scan can use it.
pub(super) fn threshold(sort: &Plan) -> Option<Arc<dyn PhysicalExpr>> {
    let keys = sort.downcast_ref::<SortExec>()?.expr();
    // DataFusion replaces whole keys in it, and misses a key that has another inside.
    let has_other = |key: &PhysicalSortExpr| {
        let is_key =
            |part: &Arc<dyn PhysicalExpr>| Ok(keys.iter().any(|other| other.expr.eq(part)));
        let mut parts = key.expr.children().into_iter();
        parts.any(|part| part.exists(is_key).unwrap_or(true))
    };
    if keys.iter().any(|key| is_random(key) || has_other(key)) {
        return None;
    }
    sort.dynamic_expressions_produced().pop()
}

/// Returns bytes for each row that compare as the rows do.
pub(super) fn keys(order: &[PhysicalSortExpr], batch: &RecordBatch) -> Result<Rows> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for key in order {
        let column = key.expr.evaluate(batch)?.into_array(batch.num_rows())?;
        let data_type = column.data_type().clone();
        fields.push(SortField::new_with_options(data_type, key.options));
        columns.push(column);
    }
    Ok(RowConverter::new(fields)?.convert_columns(&columns)?)
}

/// Returns the numbers of the rows in the order of their keys. Equal keys keep their order.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the row is in the low bits"
)]
fn order(keys: &Rows) -> UInt32Array {
    let Some(first) = keys.iter().next() else {
        return UInt32Array::from_iter_values([]);
    };
    let mut differences = vec![0; first.data().len().min(SEARCHED_BYTES)];
    for key in keys {
        differences.truncate(key.data().len());
        for ((bits, own), other) in differences.iter_mut().zip(key.data()).zip(first.data()) {
            *bits |= own ^ other;
        }
    }
    // Beyond the shortest key, a missing byte counts as 0, which is never out of order.
    let varying = (0..differences.len()).filter(|at| differences[*at] != 0);
    let longest = keys.iter().map(|key| key.data().len()).max().unwrap_or(0);
    let mut places = varying.chain(differences.len()..longest);
    let prefix: Vec<usize> = places.by_ref().take(PREFIX_BYTES).collect();

    let entry = |(key, row): (Row<'_>, u32)| {
        let bytes = prefix.iter().map(|at| key.data().get(*at).unwrap_or(&0));
        bytes.fold(0, |bits, byte| bits << 8 | u128::from(*byte)) << 32 | u128::from(row)
    };
    let mut entries: Vec<u128> = keys.iter().zip(0..).map(entry).collect();
    entries.sort_unstable();
    if places.next().is_some() {
        for tied in entries.chunk_by_mut(|one, next| one >> 32 == next >> 32) {
            tied.sort_by_key(|entry| keys.row(*entry as u32 as usize));
        }
    }
    UInt32Array::from_iter_values(entries.into_iter().map(|entry| entry as u32))
}
