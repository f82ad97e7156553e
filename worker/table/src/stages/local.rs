//! Makes the operators of one task. They have one partition, and share no state with other tasks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, ScalarValue, exec_err, internal_datafusion_err, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr};
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures_util::{StreamExt, TryStreamExt, stream};
use vivat_shared::attempt::InputFile;

use super::cut::is_row_by_row;
use super::exchange::{self, Selection};
use super::keys::{KeyFilter, KeyTest, in_input_columns};
use super::leaf::Leaf;
use super::share::Reading;
use super::{Node, Plan, Role, Stage, Stages, Value, sort};
use crate::source::{Access, Scan};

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
    /// Its [share](super::share) of the stage before. It is empty until the task is planned.
    pub(crate) share: Vec<Reading>,
}

impl Local<'_> {
    /// Returns the operators of the task `task` of `tasks`.
    pub(crate) async fn plan(mut self, stage: &Stage, task: u32, tasks: u32) -> Result<Plan> {
        for value in &stage.values {
            self.fill(value).await?;
        }
        let start = |task: u32| stage.root.partitions() * task as usize / tasks.max(1) as usize;
        let own = start(task)..start(task + 1);
        self.share = self.find_share(&stage.root, &own).await?;
        self.read_keys(&stage.root).await?;
        self.node(&stage.root, own)
    }

    /// Reads the keys that filter the scans of a node.
    async fn read_keys(&self, node: &Node) -> Result<()> {
        for KeyFilter { source, .. } in &node.key_filters {
            let scan_bytes = self.stages.tuning.per_slot(self.bytes(node)?);
            if source.pays(self.bytes(&source.node)?, scan_bytes) {
                let batches = async {
                    Box::pin(self.read_keys(&source.node)).await?;
                    self.node(&source.node, 0..1)?
                        .execute(0, self.context.clone())
                };
                source.collect(batches, self.memory_bytes).await?;
            }
        }
        for child in &node.children {
            Box::pin(self.read_keys(child)).await?;
        }
        Ok(())
    }

    /// Returns the size of the tables and the stages that a node reads, in all tasks.
    fn bytes(&self, node: &Node) -> Result<u64> {
        if let Some(stage) = node.role.stage() {
            return Ok(self.parts(stage)?.iter().map(|part| part.bytes).sum());
        }
        match Scan::from_plan(&node.plan) {
            Some(scan) => Ok(scan.table().map_or(0, |table| table.bytes())),
            None => node.children.iter().map(|child| self.bytes(child)).sum(),
        }
    }

    /// Puts in the value of a scalar subquery, unless another task of this worker has.
    async fn fill(&self, value: &Value) -> Result<()> {
        if value.results.get(value.index).is_some() {
            return Ok(());
        }
        let schema = Schema::new(vec![Field::new("value", value.data_type.clone(), true)]);
        let (parts, access) = (self.parts(value.stage)?, self.access.clone());
        let mut batches = exchange::read(parts, Selection::ALL, Arc::new(schema), access);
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

    pub(super) fn parts(&self, stage: u32) -> Result<Vec<InputFile>> {
        self.written
            .get(&stage)
            .cloned()
            .ok_or_else(|| internal_datafusion_err!("stage {stage} has not written yet"))
    }

    fn node(&self, node: &Node, own: Range<usize>) -> Result<Plan> {
        let Node { plan, children, .. } = node;
        let each = |partitions: &dyn Fn(usize) -> Range<usize>| {
            children
                .iter()
                .enumerate()
                .map(|(number, child)| self.node(child, partitions(number)))
                .collect::<Result<Vec<_>>>()
        };
        let has_memory = self.stages.tuning.expects_enough_memory();
        let operator = match node.role {
            Role::Each if plan.is::<SortExec>() && plan.fetch().is_some() => {
                self.top_rows(node, own)?
            }
            Role::Each
                if let Some(sort) = plan.downcast_ref::<SortExec>()
                    && has_memory =>
            {
                sort::in_memory(sort, self.node(&children[0], own)?)
            }
            Role::Each => with_children(plan, each(&|_| own.clone())?)?,
            Role::Broadcast => with_children(
                plan,
                each(&|side| if side == 0 { 0..1 } else { own.clone() })?,
            )?,
            Role::FirstTask if own.contains(&0) => with_children(plan, each(&|_| 0..1)?)?,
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
            Role::Partitions(stage) => {
                self.reader(plan, vec![(self.parts(stage)?, Selection::partitions(own))])
            }
            Role::Parts(stage) => {
                let parts = self.parts(stage)?;
                let start = |partition: usize| parts.len() * partition / node.partitions();
                let parts = parts[start(own.start)..start(own.end)].to_vec();
                self.reader(plan, vec![(parts, Selection::ALL)])
            }
            Role::Whole(stage) => {
                let all = self.reader(plan, vec![(self.parts(stage)?, Selection::ALL)]);
                match plan.fetch() {
                    Some(rows) => Arc::new(GlobalLimitExec::new(all, 0, Some(rows))),
                    None => all,
                }
            }
            Role::Merge(stage) => self.merge(plan, stage)?,
            Role::Slices { stage, .. } => self.slice(plan, stage)?,
            Role::Buckets { .. } => self.reader(plan, self.share.clone()),
            Role::Undivided => self.undivided(plan)?,
        };
        Ok((self.watch)(operator))
    }

    /// Returns a sort with a limit. Its worst row so far tells the scan below which rows to skip.
    fn top_rows(&self, node: &Node, own: Range<usize>) -> Result<Plan> {
        // The plan's own threshold would be shared with other tasks.
        let sort = node.plan.clone().reset_state()?;
        let input = self.below_sort(&node.children[0], own, sort::threshold(&sort))?;
        let recompute = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        sort.replace_children(vec![input], recompute)
    }

    fn below_sort(&self, node: &Node, own: Range<usize>, hint: Option<ExprRef>) -> Result<Plan> {
        let operator = match (node.role, &node.children[..], hint) {
            (Role::Scan { .. }, _, hint) => self.scan(node, own, hint)?,
            (Role::Each, [input], Some(hint)) if is_row_by_row(&node.plan) => {
                let hint = in_input_columns(hint, &node.plan, &input.plan);
                with_children(&node.plan, vec![self.below_sort(input, own, hint)?])?
            }
            _ => return self.node(node, own),
        };
        Ok((self.watch)(operator))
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
        let hints = bounds.chain(KeyTest::from_filters(&node.key_filters));
        let is_selective = hint.is_some();
        let hinted = scan.with_hints(hints.chain(hint).collect(), is_selective)?;
        let scan = Scan::new(&hinted).for_task(own, &self.access, is_counted);

        Ok(match KeyTest::from_filters(&node.key_filters) {
            Some(test) => Arc::new(FilterExec::try_new(test, (self.watch)(scan))?),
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

    /// Returns an operator with a partition for each list of parts.
    fn reader(&self, replaced: &Plan, lists: Vec<Reading>) -> Plan {
        let (schema, access) = (replaced.schema(), self.access.clone());
        Leaf::replace(replaced, lists.len().max(1), move |partition, _| {
            let list = lists.get(partition).cloned();
            let (parts, selection) = list.unwrap_or((Vec::new(), Selection::ALL));
            Ok(exchange::read(
                parts,
                selection,
                schema.clone(),
                access.clone(),
            ))
        })
    }

    fn merge(&self, plan: &Plan, stage: u32) -> Result<Plan> {
        let merge = plan.downcast_ref::<SortPreservingMergeExec>();
        let merge = merge.ok_or_else(|| internal_datafusion_err!("expected a merge"))?;
        let parts = self.parts(stage)?.into_iter();
        let parts = parts.map(|part| (vec![part], Selection::ALL));
        let parts = self.reader(merge.input(), parts.collect());
        Ok(merged(parts, merge.expr().clone(), plan.fetch()))
    }

    fn slice(&self, plan: &Plan, stage: u32) -> Result<Plan> {
        let parts = self.reader(plan, self.share.clone());
        Ok(match LexOrdering::new(self.slicing(stage)?.order.clone()) {
            Some(order) => merged(parts, order, None),
            None => chained(plan, all_partitions(&parts)),
        })
    }

    fn undivided(&self, plan: &Plan) -> Result<Plan> {
        let mut counted = std::collections::BTreeSet::new();
        let opened = plan.clone().transform_up(|plan| {
            let opened = Scan::from_plan(&plan).map(|scan| {
                let is_counted = scan
                    .table()
                    .is_some_and(|table| counted.insert(table.name.clone()));
                scan.for_task(0..1, &self.access, is_counted)
            });
            Ok(Transformed::yes((self.watch)(opened.unwrap_or(plan))))
        });
        Ok(chained(plan, all_partitions(&opened?.data)))
    }
}

/// Merges sorted partitions. Ties keep the order of the partitions.
fn merged(input: Plan, order: LexOrdering, rows_max: Option<usize>) -> Plan {
    let merge = SortPreservingMergeExec::new(order, input).with_round_robin_repartition(false);
    Arc::new(merge.with_fetch(rows_max))
}

fn all_partitions(plan: &Plan) -> Vec<(Plan, usize)> {
    let partitions = 0..plan.output_partitioning().partition_count();
    partitions.map(|number| (plan.clone(), number)).collect()
}

fn with_children(plan: &Plan, children: Vec<Plan>) -> Result<Plan> {
    let recompute = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    plan.clone()
        .replace_children(children, recompute)?
        .reset_state()
}

fn first_partitions(plans: Vec<Plan>) -> Vec<(Plan, usize)> {
    plans.into_iter().map(|plan| (plan, 0)).collect()
}

/// Returns an operator that runs these partitions one after the other.
fn chained(replaced: &Plan, partitions: Vec<(Plan, usize)>) -> Plan {
    let schema = replaced.schema();
    Leaf::replace(replaced, 1, move |_, task| {
        let open = move |(plan, partition): (Plan, usize)| plan.execute(partition, task.clone());
        let batches = stream::iter(partitions.clone()).map(open).try_flatten();
        let named = schema.clone();
        let batches = batches.map(move |batch: Result<RecordBatch>| {
            let (_, columns, rows) = batch?.into_parts();
            let rows = RecordBatchOptions::new().with_row_count(Some(rows));
            Ok(RecordBatch::try_new_with_options(
                named.clone(),
                columns,
                &rows,
            )?)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema.clone(),
            batches,
        )))
    })
}
