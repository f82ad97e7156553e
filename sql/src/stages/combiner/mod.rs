//! Combines the rows of a task before their exchange, if their [keys] have simple types.
//!
//! DataFusion's partial aggregate takes keys of any type, and spends half of a simple query on
//! finding their groups. This one only finds groups in another way, and has DataFusion's
//! accumulators. A partial aggregate may give a group several times. So if two keys have one hash,
//! if memory is short, or if few rows share a group, it gives what it has, and leaves the remaining
//! rows to DataFusion.

mod kept;
mod keys;

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, UInt32Array};
use datafusion::arrow::datatypes::DataType;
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

use self::kept::KeptKeys;
use self::keys::{GroupNumbers, Numbered};
use crate::leaf::{Leaf, resumed};
use crate::probe::threshold;
use crate::trees::{Plan, with_inputs};

/// A table with so many groups is full, because it leaves the processor's caches.
const FULL_GROUPS: usize = 200_000;
/// It still grows up to this, as long as at most this percentage of its rows are new groups.
const GROUPS_MAX: usize = 2_000_000;
const NEW_PERCENT_MAX: usize = 80;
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

fn key_types(aggregate: &AggregateExec) -> Vec<DataType> {
    aggregate.schema().fields()[..aggregate.group_expr().expr().len()]
        .iter()
        .map(|field| field.data_type().clone())
        .collect()
}

fn new_table(aggregate: &AggregateExec) -> Option<Box<dyn GroupNumbers>> {
    keys::for_types(&key_types(aggregate))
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
            let (rows, count) = (groups.rows, groups.count);
            let is_full = count >= threshold(FULL_GROUPS, 3);
            if groups.reserve().is_err() || is_full && count * 100 > rows * NEW_PERCENT_MAX {
                break Vec::new();
            }
            let is_in_order = is_full && !groups.was_full && rows >= count * ROWS_PER_GROUP_MIN;
            if is_in_order || count >= threshold(GROUPS_MAX, 6) {
                return Ok((groups.finish()?, Some(self)));
            }
            groups.was_full = is_full;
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
    keys: Vec<KeptKeys>,
    key_bytes: usize,
    /// It was full before the last batch.
    was_full: bool,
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
            keys: key_types(aggregate).iter().map(KeptKeys::new).collect(),
            key_bytes: 0,
            was_full: false,
            count: 0,
            rows: 0,
            batch_rows: task.session_config().batch_size(),
            reservation: MemoryConsumer::new(aggregate.name()).register(task.memory_pool()),
        })
    }

    /// Returns false, and adds no row, if the keys of the batch do not fit. No batch may follow.
    fn add(&mut self, batch: &RecordBatch) -> Result<bool> {
        let keys =
            evaluate_expressions_to_arrays(&self.aggregate.group_expr().input_exprs(), batch)?;
        let Some(Numbered { groups, first_rows }) = self.table.number(&keys) else {
            return Ok(false);
        };
        let first_rows = UInt32Array::from(first_rows);
        for (column, kept) in keys.iter().zip(&mut self.keys) {
            if !first_rows.is_empty() {
                self.key_bytes += kept.add(column, &first_rows)?;
            }
            if !kept.agree(column, &groups) {
                return Ok(false);
            }
        }
        self.rows += groups.len();
        self.count += first_rows.len();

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
        for kept in self.keys {
            columns.push(kept.finish(count)?);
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
