//! Makes the operators of one task. They have one partition, and share no state with other tasks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue, exec_err, internal_datafusion_err, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::{
    sort::SortExec, sort_preserving_merge::SortPreservingMergeExec,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlanProperties, PhysicalExpr};
use futures_util::{TryStreamExt, stream};
use vivat_shared::attempt::InputFile;

use super::combiner::with_combiner;
use super::cut::is_row_by_row;
use super::exchange::{Divider, Fetcher, Reading, whole};
use super::keys::{KeyTest, in_input_columns};
use super::ranges::{self, Boundaries};
use super::share::{Share, runs_of};
use super::{
    Division, JoinOutline, MergeTask, Node, Phase, Plan, Role, Stage, Stages, Value, sort, turns,
    views,
};
use crate::choices::range_join::with_optional_index;
use crate::facts::as_planned;
use crate::leaf::{Leaf, chained, one_batch};
use crate::sink::Partitioner;
use crate::source::{Access, Scan};
use crate::trees::{RewriteTree, reset_with_inputs, with_inputs};
use crate::tuning::MemoryStrategy;

type ExprRef = Arc<dyn PhysicalExpr>;

/// What one task can read.
pub(crate) struct Local<'t> {
    pub(crate) stages: &'t Stages,
    pub(crate) access: Access,
    pub(crate) context: Arc<TaskContext>,
    pub(crate) memory_bytes: usize,
    /// The parts of earlier stages.
    pub(crate) written: &'t BTreeMap<u32, Vec<InputFile>>,
    /// Wraps each operator.
    pub(crate) watch: &'t dyn Fn(Plan) -> Plan,
    /// Does the same for an operator that may do the work of a join.
    pub(crate) watch_join: &'t dyn Fn(Plan, Option<JoinOutline>) -> Plan,
    pub(crate) fetcher: Fetcher,
    /// The task's rows become a part of the result, in this format.
    pub(crate) writes_parquet: bool,
    /// Its number among so many tasks.
    pub(crate) task: u32,
    pub(crate) tasks: u32,
}

/// Makes the operators of some nodes.
struct Builder<'t> {
    local: &'t Local<'t>,
    /// See [`Share::reader`].
    reader: Option<(&'t Node, Plan)>,
}

impl Local<'_> {
    /// Returns the operators of the task.
    pub(crate) async fn plan(&self, stage: &Stage) -> Result<Plan> {
        for value in &stage.values {
            self.fill(value).await?;
        }
        if stage.root.role == Role::KeySets {
            return self.key_set(&stage.root).await;
        }
        if let Some(merge) = self.merge_task()
            && stage.merge_phase() == Some(Phase::NewRows)
        {
            return merge.new_rows().await;
        }
        let mut root = self.with_keys(stage).await?;
        if self.writes_parquet {
            views::keep_views(&mut root)?;
        }
        let Share { partitions, reader } = self.share(&root).await?;
        let plan = if partitions.is_empty() {
            chained(&root.plan, Vec::new())
        } else {
            Builder {
                local: self,
                reader,
            }
            .node(&root, partitions)?
        };

        let Division::Samples(ranging) = stage.division.clone() else {
            return Ok(plan);
        };
        let place = (self.task, self.tasks);
        Ok(one_batch(ranges::schema(), move |task| {
            Ok(ranging.clone().sample(plan.execute(0, task)?, place))
        }))
    }

    /// Returns `None` unless the job has `--merge-on`.
    pub(crate) fn merge_task(&self) -> Option<MergeTask<'_>> {
        let stages = self.stages.merge.as_ref()?;
        Some(MergeTask {
            local: self,
            stages,
        })
    }

    /// Returns what divides the rows of the task, and into how many partitions.
    pub(crate) async fn divider(&self, stage: &Stage) -> Result<(Divider, Option<usize>)> {
        let divider = match (&stage.division, &stage.boundaries) {
            (Division::None | Division::Slices | Division::Samples(_) | Division::Chosen(_), _) => {
                Divider::None
            }
            (Division::Hash(keys, _), _) => Divider::Hash(keys.clone()),
            (Division::Buckets(buckets), _) => {
                let schema = stage.root.plan.schema();
                Divider::Buckets(Partitioner::new(buckets.columns.clone(), &schema)?)
            }
            (Division::Ranges(ranging), Some(node)) => {
                Divider::Ranges(Boundaries::new(ranging, self.rows_of(node)?, self.task).await?)
            }
            (Division::Ranges(_), None) => return internal_err!("a sort has no boundaries"),
        };
        Ok((divider, stage.division.partitions()))
    }

    /// Returns the rows of a node that has one partition.
    pub(super) fn rows_of(&self, node: &Node) -> Result<SendableRecordBatchStream> {
        let builder = Builder {
            local: self,
            reader: None,
        };
        builder.node(node, 0..1)?.execute(0, self.context.clone())
    }

    /// Puts in the value of a scalar subquery, unless another task of this worker has.
    async fn fill(&self, value: &Value) -> Result<()> {
        if value.results.get(value.index).is_some() {
            return Ok(());
        }
        let schema = Schema::new(vec![Field::new("value", value.data_type.clone(), true)]);
        let mut batches = self
            .fetcher
            .read(&whole(self.parts(value.stage)?), Arc::new(schema));
        let mut found = None;
        while let Some(batch) = batches.try_next().await? {
            if found.is_some() || batch.num_rows() > 1 {
                return exec_err!("Scalar subquery returned more than one row");
            }
            found = Some(ScalarValue::try_from_array(batch.column(0), 0)?);
        }
        let found = found.map_or_else(|| ScalarValue::try_from(&value.data_type), Ok)?;
        let _another_task_was_faster = value.results.set(value.index, found);
        Ok(())
    }

    pub(super) fn parts(&self, stage: u32) -> Result<&[InputFile]> {
        self.written
            .get(&stage)
            .map(Vec::as_slice)
            .ok_or_else(|| internal_datafusion_err!("stage {stage} has not written yet"))
    }

    pub(super) fn stage_bytes(&self, stage: u32) -> Result<u64> {
        Ok(self.parts(stage)?.iter().map(|part| part.bytes).sum())
    }

    /// Returns an operator with a partition for each reading.
    pub(super) fn reader(&self, replaced: &Plan, readings: Vec<Reading>) -> Plan {
        let (schema, fetcher) = (replaced.schema(), self.fetcher.clone());
        Leaf::replace(replaced, readings.len().max(1), move |partition, _| {
            let nothing = Reading::default();
            Ok(fetcher.read(readings.get(partition).unwrap_or(&nothing), schema.clone()))
        })
    }

    /// Returns an operator that reads all of a stage's output, up to the limit of `replaced`.
    fn whole_stage(&self, replaced: &Plan, stage: u32) -> Result<Plan> {
        let all = self.reader(replaced, vec![whole(self.parts(stage)?)]);
        match replaced.fetch() {
            Some(rows) => Ok(Arc::new(GlobalLimitExec::new(all, 0, Some(rows)))),
            None => Ok(all),
        }
    }

    /// Returns an operator that reads some partitions of a stage's output.
    fn partitions(&self, replaced: &Plan, stage: u32, own: Range<usize>) -> Result<Plan> {
        let (parts, count) = (self.parts(stage)?.to_vec(), self.partitions_of(stage)?);
        if own == (0..count) {
            return Ok(self.reader(replaced, vec![whole(&parts)]));
        }
        let (schema, fetcher) = (replaced.schema(), self.fetcher.clone());
        Ok(Leaf::replace(replaced, 1, move |_, _| {
            let (parts, own, fetcher, columns) =
                (parts.clone(), own.clone(), fetcher.clone(), schema.clone());
            let batches = stream::once(async move {
                let indexes = fetcher.indexes(&parts, count, own.clone()).await?;
                Result::<_>::Ok(fetcher.read(&runs_of(&indexes, &own), columns))
            });
            Ok(Box::pin(RecordBatchStreamAdapter::new(
                schema.clone(),
                batches.try_flatten(),
            )))
        }))
    }

    /// Returns the operator of a node. A join follows the true sizes of its sides, and a partial
    /// aggregate may become a combiner.
    fn adapted(&self, node: &Node, operator: Plan) -> Result<Plan> {
        if self.stages.tuning.strategy == MemoryStrategy::SpillingJoins {
            self.with_spills(node, operator)
        } else {
            let operator = self.with_smaller_build_side(node, operator)?;
            // Later operators may rely on the order of the probing side.
            if node.plan.output_ordering().is_some() {
                return Ok(operator);
            }
            with_optional_index(with_combiner(operator), &self.stages.chooser)
        }
    }

    /// Merges the sorted parts of a stage. Ties keep the order of the parts.
    fn merge(&self, plan: &Plan, stage: u32) -> Result<Plan> {
        let merge = plan.downcast_ref::<SortPreservingMergeExec>();
        let merge = merge.ok_or_else(|| internal_datafusion_err!("expected a merge"))?;
        let parts = self.parts(stage)?;
        let open = self.fetcher.read_each(parts.to_vec(), plan.schema());
        let parts = Leaf::replace(merge.input(), parts.len().max(1), move |part, _| {
            Ok(open(part))
        });
        let merge = SortPreservingMergeExec::new(merge.expr().clone(), parts)
            .with_round_robin_repartition(false)
            .with_fetch(plan.fetch());
        Ok(Arc::new(merge))
    }

    /// Chooses the boundaries of a sort among the samples that a stage has written.
    fn boundaries(&self, stage: u32) -> Result<Plan> {
        let division = self
            .stages
            .get(stage)
            .map(|(stage, _)| stage.division.clone());
        let Some(Division::Samples(ranging)) = division else {
            return internal_err!("stage {stage} has written no samples");
        };
        let (samples, fetcher) = (whole(self.parts(stage)?), self.fetcher.clone());
        Ok(one_batch(ranges::schema(), move |_| {
            Ok(ranging
                .clone()
                .choose(fetcher.read(&samples, ranges::schema())))
        }))
    }
}

impl Builder<'_> {
    fn node(&self, node: &Node, own: Range<usize>) -> Result<Plan> {
        let local = self.local;
        if let Some((_, reader)) = self
            .reader
            .as_ref()
            .filter(|(own, _)| std::ptr::eq(*own, node))
        {
            return Ok((local.watch)(reader.clone()));
        }
        let Node { plan, children, .. } = node;
        let each = |partitions: &dyn Fn(usize) -> Range<usize>| {
            children
                .iter()
                .enumerate()
                .map(|(number, child)| self.node(child, partitions(number)))
                .collect::<Result<Vec<_>>>()
        };
        let operator = match node.role {
            Role::Each if plan.is::<SortExec>() && plan.fetch().is_some() => {
                self.top_rows(node, own)?
            }
            Role::Each if let Some(sort) = plan.downcast_ref::<SortExec>() => {
                local.sorted(sort, self.node(&children[0], own)?)
            }
            Role::Each if let Some(stage) = turns::input_stage(node) => {
                self.in_turns(node, stage, &own)?
            }
            Role::Each if is_window(plan) => {
                let rows = as_planned(self.node(&children[0], own)?, &children[0].plan);
                reset_with_inputs(plan, vec![rows])?
            }
            Role::Each => local.adapted(node, reset_with_inputs(plan, each(&|_| own.clone())?)?)?,
            Role::Broadcast => {
                let sides = each(&|side| if side == 0 { 0..1 } else { own.clone() })?;
                local.adapted(node, reset_with_inputs(plan, sides)?)?
            }
            Role::FirstTask if own.contains(&0) => reset_with_inputs(plan, each(&|_| 0..1)?)?,
            Role::FirstTask => chained(plan, Vec::new()),
            Role::Interleave => chained(plan, first_partitions(each(&|_| own.clone())?)),
            Role::Union => chained(plan, first_partitions(self.united(children, own)?)),
            Role::Scan { .. } => self.scan(node, own, None)?,
            // The batch of a placeholder lacks the columns of its schema, so it cannot be chained.
            Role::Source if node.partitions() == 1 && own.contains(&0) => {
                plan.clone().reset_state()?
            }
            Role::Source => {
                let fresh = plan.clone().reset_state()?;
                chained(
                    plan,
                    own.map(|partition| (fresh.clone(), partition)).collect(),
                )
            }
            Role::Partitions(stage) => local.partitions(plan, stage, own)?,
            Role::Parts(stage) => {
                let parts = local.parts(stage)?;
                let start = |partition: usize| parts.len() * partition / node.partitions();
                local.reader(plan, vec![whole(&parts[start(own.start)..start(own.end)])])
            }
            Role::Whole(stage) => local.whole_stage(plan, stage)?,
            Role::Merge(stage) => local.merge(plan, stage)?,
            Role::Boundaries(stage) => local.boundaries(stage)?,
            Role::Ranges { .. }
            | Role::Slices { .. }
            | Role::Buckets { .. }
            | Role::KeySets
            | Role::MergePhase { .. } => {
                return internal_err!("the task has no share of {:?}", node.role);
            }
            Role::Undivided => self.undivided(plan)?,
        };
        // A node without children only reads or wraps the rows of its plan.
        let join = children.first().and_then(|_| JoinOutline::new(plan));
        Ok((local.watch_join)(operator, join))
    }

    /// Returns an aggregate that reads its partitions of a stage in [turns].
    fn in_turns(&self, node: &Node, stage: u32, own: &Range<usize>) -> Result<Plan> {
        let local = self.local;
        let mut aggregates = Vec::new();
        for written in local.turns(node, stage, own)? {
            let rows = (local.watch)(local.partitions(&node.children[0].plan, stage, written)?);
            aggregates.push((local.watch)(reset_with_inputs(&node.plan, vec![rows])?));
        }
        Ok(chained(&node.plan, first_partitions(aggregates)))
    }

    /// Returns a sort with a limit. Its worst row so far tells the scan below which rows to skip.
    fn top_rows(&self, node: &Node, own: Range<usize>) -> Result<Plan> {
        // The plan's own threshold would be shared with other tasks.
        let sort = node.plan.clone().reset_state()?;
        let input = self.below_sort(&node.children[0], own, sort::threshold(&sort))?;
        let sort = with_inputs(sort, vec![input])?;
        if self.local.stages.tuning.expects_enough_memory() {
            return Ok(sort::without_large_heap(sort));
        }
        Ok(sort)
    }

    fn below_sort(&self, node: &Node, own: Range<usize>, hint: Option<ExprRef>) -> Result<Plan> {
        let operator = match (node.role, &node.children[..], hint) {
            (Role::Scan { .. }, _, hint) => self.scan(node, own, hint)?,
            (Role::Each, [input], Some(hint)) if is_row_by_row(&node.plan) => {
                let hint = in_input_columns(hint, &node.plan, &input.plan);
                reset_with_inputs(&node.plan, vec![self.below_sort(input, own, hint)?])?
            }
            _ => return self.node(node, own),
        };
        Ok((self.local.watch)(operator))
    }

    /// Returns a scan that may leave out the rows that fail its key filters, or the `hint`.
    fn scan(&self, node: &Node, own: Range<usize>, hint: Option<ExprRef>) -> Result<Plan> {
        let (Some(scan), Role::Scan { is_counted }) = (Scan::from_plan(&node.plan), node.role)
        else {
            return internal_err!("expected a scan");
        };
        let schema = node.plan.schema();
        let bounds = node
            .key_filters
            .iter()
            .flat_map(|filter| filter.bounds(schema.field(filter.column.index()).data_type()));
        let hints = bounds.chain(node.key_filters.chunks(1).filter_map(KeyTest::from_filters));
        let is_selective = hint.is_some();
        let hinted = scan.with_hints(hints.chain(hint).collect(), is_selective)?;
        let scan = Scan::new(&hinted).for_stage(own, &self.local.access, is_counted);

        Ok(match KeyTest::from_filters(&node.key_filters) {
            Some(test) => Arc::new(FilterExec::try_new(test, (self.local.watch)(scan))?),
            None => scan,
        })
    }

    /// Returns those tables of a union that have some of its partitions `own`.
    fn united(&self, tables: &[Node], own: Range<usize>) -> Result<Vec<Plan>> {
        let (mut plans, mut start) = (Vec::new(), 0);
        for table in tables {
            let end = start + table.partitions();
            let within = |at: usize| at.clamp(start, end) - start;
            if within(own.start) < within(own.end) {
                plans.push(self.node(table, within(own.start)..within(own.end))?);
            }
            start = end;
        }
        Ok(plans)
    }

    fn undivided(&self, plan: &Plan) -> Result<Plan> {
        let mut counted = std::collections::BTreeSet::new();
        let planned = plan.clone().rewrite_up(|plan| {
            if !is_window(&plan) {
                return Ok(Transformed::no(plan));
            }
            plan.rewrite_children(|rows| Ok(Transformed::yes(as_planned(rows.clone(), &rows))))
        });
        let opened = planned?.data.rewrite_up(|plan| {
            let opened = Scan::from_plan(&plan).map(|scan| {
                let is_counted = scan
                    .table()
                    .is_some_and(|table| counted.insert(table.name.clone()));
                scan.for_task(0..1, &self.local.access, is_counted)
            });
            let join = JoinOutline::new(&plan);
            let plan = with_optional_index(plan, &self.local.stages.chooser)?;
            let watched = (self.local.watch_join)(opened.unwrap_or(plan), join);
            Ok(Transformed::yes(watched))
        });
        Ok(chained(plan, all_partitions(&opened?.data)))
    }
}

/// A window checks the order of its input. The plan does not sort by a key that the statistics of
/// a table show to be constant, and a task's scan lacks those statistics.
fn is_window(plan: &Plan) -> bool {
    plan.is::<BoundedWindowAggExec>() || plan.is::<WindowAggExec>()
}

fn all_partitions(plan: &Plan) -> Vec<(Plan, usize)> {
    let partitions = 0..plan.output_partitioning().partition_count();
    partitions.map(|number| (plan.clone(), number)).collect()
}

fn first_partitions(plans: Vec<Plan>) -> Vec<(Plan, usize)> {
    plans.into_iter().map(|plan| (plan, 0)).collect()
}
