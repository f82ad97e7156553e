//! Combines the rows of a task before their exchange, if their [keys] are short.
//!
//! DataFusion's partial aggregate takes keys of any type, and spends half of a simple query on
//! finding their groups. This one only finds groups in another way, and has DataFusion's
//! accumulators. A partial aggregate may give a group several times. So at a long key, or if groups
//! are too many, it gives what it has, and leaves the remaining rows to DataFusion.

mod keys;

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{concat, take};
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};

use self::keys::{GroupNumbers, Numbered};
use crate::leaf::{Leaf, resumed};
use crate::probe::threshold;
use crate::trees::{Plan, with_inputs};
use crate::types::with_own_texts;

/// A table with more groups would gain little, because it leaves the processor's caches.
const GROUPS_MAX: usize = 200_000;
/// A full table with so many rows for each group is followed by a new one. Its keys are probably
/// in order.
const ROWS_PER_GROUP_MIN: usize = 3;

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// Returns the combiner for an operator of a task, or else the operator itself.
pub(super) fn with_combiner(plan: Plan) -> Plan {
    let Some(aggregate) = plan.downcast_ref::<AggregateExec>() else {
        return plan;
    };
    if !is_plain(aggregate) || new_table(aggregate).is_none() {
        return plan;
    }
    let aggregate = Arc::new(aggregate.clone());
    Leaf::named(plan.name(), &plan, 1, move |_, task| {
        let combiner = Combiner {
            aggregate: aggregate.clone(),
            input: aggregate.input().execute(0, task.clone())?.boxed(),
            task,
        };
        let rounds = stream::try_unfold(Some(combiner), |combiner| async {
            match combiner {
                Some(combiner) => combiner.round().await.map(Some),
                None => Ok(None),
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            aggregate.schema(),
            rounds.try_flatten(),
        )))
    })
}

fn is_plain(aggregate: &AggregateExec) -> bool {
    *aggregate.mode() == AggregateMode::Partial
        && aggregate.group_expr().is_single()
        && aggregate.limit_options().is_none()
        && aggregate.input().output_ordering().is_none()
        && aggregate.filter_expr().iter().all(Option::is_none)
        && aggregate
            .aggr_expr()
            .iter()
            .all(|call| call.groups_accumulator_supported() && call.order_bys().is_empty())
}

fn new_table(aggregate: &AggregateExec) -> Option<Box<dyn GroupNumbers>> {
    let types: Vec<_> = aggregate.schema().fields()[..aggregate.group_expr().expr().len()]
        .iter()
        .map(|field| field.data_type().clone())
        .collect();
    keys::for_types(&types)
}

struct Combiner {
    aggregate: Arc<AggregateExec>,
    input: Batches,
    task: Arc<TaskContext>,
}

impl Combiner {
    /// Fills one table, and returns its groups. Also returns itself if another round follows.
    async fn round(mut self) -> Result<(Batches, Option<Self>)> {
        let mut groups = Groups::new(&self.aggregate, &self.task)?;
        let refused = loop {
            let Some(batch) = self.input.try_next().await? else {
                return Ok((groups.finish()?, None));
            };
            if !groups.add(&batch)? {
                break vec![batch];
            }
            let is_full = groups.count >= threshold(GROUPS_MAX, 3);
            let has_memory = groups.reserve().is_ok();
            if is_full && has_memory && groups.rows >= groups.count * ROWS_PER_GROUP_MIN {
                return Ok((groups.finish()?, Some(self)));
            }
            if is_full || !has_memory {
                break Vec::new();
            }
        };

        let rest = resumed(self.aggregate.input(), refused, self.input);
        let rest = with_inputs(self.aggregate, vec![rest])?.execute(0, self.task)?;
        Ok((groups.finish()?.chain(rest).boxed(), None))
    }
}

/// The groups of one round.
struct Groups {
    aggregate: Arc<AggregateExec>,
    table: Box<dyn GroupNumbers>,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
    /// For each column of the key, its values in the new groups of each batch.
    keys: Vec<Vec<ArrayRef>>,
    key_bytes: usize,
    count: usize,
    rows: usize,
    batch_rows: usize,
    reservation: MemoryReservation,
}

impl Groups {
    fn new(aggregate: &Arc<AggregateExec>, task: &TaskContext) -> Result<Self> {
        Ok(Self {
            aggregate: aggregate.clone(),
            table: new_table(aggregate).expect("`with_combiner` has checked the types"),
            accumulators: aggregate
                .aggr_expr()
                .iter()
                .map(|call| call.create_groups_accumulator())
                .collect::<Result<_>>()?,
            keys: vec![Vec::new(); aggregate.group_expr().expr().len()],
            key_bytes: 0,
            count: 0,
            rows: 0,
            batch_rows: task.session_config().batch_size(),
            reservation: MemoryConsumer::new(aggregate.name()).register(task.memory_pool()),
        })
    }

    /// Returns false, and changes nothing, if the keys of the batch do not fit.
    fn add(&mut self, batch: &RecordBatch) -> Result<bool> {
        let keys =
            evaluate_expressions_to_arrays(&self.aggregate.group_expr().input_exprs(), batch)?;
        let Some(Numbered { groups, first_rows }) = self.table.number(&keys) else {
            return Ok(false);
        };
        self.rows += groups.len();
        self.count += first_rows.len();
        if !first_rows.is_empty() {
            self.keep_keys(&keys, &UInt32Array::from(first_rows))?;
        }

        for (call, accumulator) in self
            .aggregate
            .aggr_expr()
            .iter()
            .zip(&mut self.accumulators)
        {
            let arguments = evaluate_expressions_to_arrays(&call.expressions(), batch)?;
            accumulator.update_batch(&arguments, &groups, None, self.count)?;
        }
        Ok(true)
    }

    fn keep_keys(&mut self, columns: &[ArrayRef], rows: &UInt32Array) -> Result<()> {
        for (column, kept) in columns.iter().zip(&mut self.keys) {
            let values = with_own_texts(take(column, rows, None)?);
            self.key_bytes += values.get_array_memory_size();
            kept.push(values);
        }
        Ok(())
    }

    fn reserve(&self) -> Result<()> {
        let state_bytes: usize = self.accumulators.iter().map(|state| state.size()).sum();
        self.reservation
            .try_resize(self.table.bytes() + self.key_bytes + state_bytes)
    }

    fn finish(self) -> Result<Batches> {
        let Self {
            count,
            batch_rows,
            reservation,
            ..
        } = self;
        if count == 0 {
            return Ok(stream::empty().boxed());
        }
        let mut columns = Vec::new();
        for pieces in self.keys {
            let pieces: Vec<&dyn Array> = pieces.iter().map(AsRef::as_ref).collect();
            columns.push(concat(&pieces)?);
        }
        for mut accumulator in self.accumulators {
            columns.extend(accumulator.state(EmitTo::All)?);
        }

        let all = RecordBatch::try_new(self.aggregate.schema(), columns)?;
        let batches = (0..count).step_by(batch_rows).map(move |start| {
            let _is_held_until_the_end = &reservation;
            Ok(all.slice(start, batch_rows.min(count - start)))
        });
        Ok(stream::iter(batches).boxed())
    }
}
