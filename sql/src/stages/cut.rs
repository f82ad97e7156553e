//! Finds the stages in a plan. Each function returns `None` if the plan cannot be divided.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::materialized_cte::{MaterializedCteExec, MaterializedCteScanExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning};
use vivat_shared::limits::{REDUCERS_MAX, STAGES_MAX};

use super::keys::drops_unmatched;
use super::ranges::Ranging;
use super::twins::are_twins;
use super::{Division, Node, Parts, Plan, Role, Stage, Value};
use crate::dialect::rules::joins::{self, Sides};
use crate::inspect::estimated_rows;
use crate::leaf::no_rows;
use crate::source::Scan;
use crate::tuning::Tuning;

/// The stages that a sort in parts adds to the others.
const ADDED_STAGES: usize = 2;
/// A broadcast that has more parts is gathered once, and not by each of many tasks.
const BROADCAST_PARTS_MAX: usize = 16;
/// The size that is assumed for a row of a result.
const ROW_BYTES: u64 = 256;
/// The operators that look at one row at a time.
const ROW_BY_ROW: [&str; 5] = [
    "CooperativeExec",
    "FilterExec",
    "KeylessExec",
    "ProjectionExec",
    "UnorderedExec",
];
/// The other operators whose partitions share nothing.
const BY_PARTITION: [&str; 14] = [
    "AggregateExec",
    "BoundedWindowAggExec",
    "CoalesceBatchesExec",
    "GlobalLimitExec",
    "HashJoinExec",
    "LocalLimitExec",
    "PartialSortExec",
    "PartitionedTopKExec",
    "RunningWindowExec",
    "SortExec",
    "SortExec(TopK)",
    "SortMergeJoinExec",
    "UnnestExec",
    "WindowAggExec",
];
/// The operators that make rows of nothing.
const SOURCES: [&str; 4] = [
    "DataSourceExec",
    "EmptyExec",
    "LazyMemoryExec",
    "PlaceholderRowExec",
];

pub(super) struct Cutter {
    tuning: Tuning,
    /// The query calls a function like `random`, so nothing may be computed twice.
    is_volatile: bool,
    stages: Vec<Stage>,
    /// The values of the subqueries around the current operator.
    around: Vec<Value>,
    /// Those that are inside the current stage.
    inside: Vec<Value>,
    /// The tables whose rows a scan counts already.
    counted: BTreeSet<String>,
    /// The plan of each table of `with` that is computed once, by its id.
    common_tables: BTreeMap<u64, Plan>,
    /// The stages of those that some operator has read so far.
    materialized: BTreeMap<u64, u32>,
    /// The broadcasts that were cut before their join.
    early_broadcasts: Vec<(Plan, Node)>,
}

impl Cutter {
    pub(super) fn new(tuning: Tuning, is_volatile: bool) -> Self {
        Self {
            tuning,
            is_volatile,
            stages: Vec::new(),
            around: Vec::new(),
            inside: Vec::new(),
            counted: BTreeSet::new(),
            common_tables: BTreeMap::new(),
            materialized: BTreeMap::new(),
            early_broadcasts: Vec::new(),
        }
    }

    pub(super) fn cut(mut self, plan: &Plan, parts: Parts) -> Option<Vec<Stage>> {
        // Scalar subqueries are at the top of the plan, above the tables that they read.
        plan.apply(|plan| {
            if let Some(table) = plan.downcast_ref::<MaterializedCteExec>() {
                self.common_tables
                    .insert(table.buffer().id(), table.body().clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .ok()?;

        let root = match parts {
            Parts::One | Parts::Exactly(..2) => self.gathered(plan)?,
            Parts::Several => self.node(plan)?,
            Parts::Exactly(count) => {
                self.projected(plan, &|cutter, plan| cutter.exactly(plan, count))?
            }
            Parts::Joined { may_scan_twice } if self.needs_more_encoders(plan) => self
                .projected(plan, &|cutter, plan| {
                    cutter.on_all_slots(plan, may_scan_twice)
                })?,
            Parts::Joined { .. } => self.node(plan)?,
        };
        let values = std::mem::take(&mut self.inside);
        self.push(root, Division::None, values)?;
        Some(self.stages)
    }

    fn push(&mut self, root: Node, division: Division, values: Vec<Value>) -> Option<u32> {
        let fits = (1..=REDUCERS_MAX as usize).contains(&root.partitions());
        let has_room = self.stages.len() + ADDED_STAGES < STAGES_MAX;
        let number = (fits && has_room).then_some(self.stages.len())?;
        self.stages.push(Stage {
            division,
            values,
            ..Stage::new(root)
        });
        number.try_into().ok()
    }

    /// Makes a stage of a plan, and returns its number.
    fn stage(&mut self, plan: &Plan, division: Division) -> Option<u32> {
        let outside = std::mem::take(&mut self.inside);
        let root = self.node(plan)?;
        let mut values = std::mem::replace(&mut self.inside, outside);
        values.extend(self.around.iter().cloned());
        let mut earlier = (0..).zip(&mut self.stages).filter(|_| !self.is_volatile);
        if let Some((number, twin)) = earlier.find(|(_, stage)| are_twins(stage, &root, &division))
        {
            twin.is_shared = true;
            return Some(number);
        }
        self.push(root, division, values)
    }

    fn node(&mut self, plan: &Plan) -> Option<Node> {
        self.after_subqueries(plan, &Self::operator)
    }

    /// Lets `divide` make the partitions of a result, and computes its last projections in them.
    fn projected(
        &mut self,
        plan: &Plan,
        divide: &dyn Fn(&mut Self, &Plan) -> Option<Node>,
    ) -> Option<Node> {
        self.after_subqueries(plan, &|cutter, plan| {
            if let [input] = plan.children()[..]
                && plan.is::<ProjectionExec>()
                && partitions(plan) == 1
            {
                let children = vec![cutter.projected(input, divide)?];
                return Some(Node::new(plan, Role::Each, children));
            }
            divide(cutter, plan)
        })
    }

    /// Returns a node that has the rows of a plan in so many partitions, one after the other.
    fn exactly(&mut self, plan: &Plan, count: usize) -> Option<Node> {
        match plan.downcast_ref::<SortPreservingMergeExec>() {
            Some(merge) if plan.fetch().is_none() => {
                self.sorted_ranges(merge, count, Tuning::sort_ranges)
            }
            Some(_) | None => self.slices(plan, count, true),
        }
    }

    /// Returns true if one task would encode a result that may be large.
    fn needs_more_encoders(&self, plan: &Plan) -> bool {
        let is_small = estimated_rows(plan)
            .is_some_and(|rows| self.tuning.is_small(rows.saturating_mul(ROW_BYTES)));
        partitions(plan) == 1 && self.tuning.slots() > 1 && !is_small
    }

    /// Divides the rows of one partition among the slots. Ranges need samples, which would repeat a
    /// join or a filter even for a tiny result. Slices follow the result's true size.
    fn on_all_slots(&mut self, plan: &Plan, may_scan_twice: bool) -> Option<Node> {
        let slots = self.tuning.slots();
        if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>()
            && may_scan_twice
            && plan.fetch().is_none()
            && sorts_whole_table(merge.input())
        {
            let count = slots.min(partitions(merge.input()));
            return self.sorted_ranges(merge, count, Tuning::local_sort_ranges);
        }
        self.slices(plan, slots, false)
    }

    fn slices(&mut self, plan: &Plan, count: usize, is_exact: bool) -> Option<Node> {
        let stage = self.stage(plan, Division::Slices)?;
        Some(Node::leaf(
            plan,
            Role::Slices {
                stage,
                count,
                is_exact,
            },
        ))
    }

    /// Returns a node that sorts [ranges](super::ranges) of the rows that a merge would get.
    fn sorted_ranges(
        &mut self,
        merge: &SortPreservingMergeExec,
        count: usize,
        ranges_for: fn(&Tuning, usize) -> usize,
    ) -> Option<Node> {
        let ranging = Ranging {
            order: merge.expr().to_vec(),
            parts: count,
            count: ranges_for(&self.tuning, count),
        };
        let stage = self.stage(merge.input(), Division::Ranges(ranging))?;
        remove_sort(&mut self.stages[stage as usize].root);
        let sort: Plan = Arc::new(SortExec::new(
            merge.expr().clone(),
            no_rows(merge.input().schema()),
        ));
        Some(Node::leaf(&sort, Role::Ranges { stage, count }))
    }

    fn operator(&mut self, plan: &Plan) -> Option<Node> {
        if let Some(scan) = plan.downcast_ref::<MaterializedCteScanExec>() {
            let stage = self.common_table(scan.id())?;
            return Some(Node::leaf(plan, Role::Parts(stage)));
        }
        if let Some(scan) = Scan::from_plan(plan) {
            let table = scan.table().map(|table| table.name.clone());
            let is_counted = table.is_some_and(|name| self.counted.insert(name));
            return Some(Node::leaf(plan, Role::Scan { is_counted }));
        }
        if let Some(role) = self.exchange(plan)? {
            return Some(Node::leaf(plan, role));
        }
        let children = plan.children();
        let (role, children) = match (joins::sides(plan), &children[..]) {
            (Some(Sides::Broadcast), [build, probe]) if partitions(plan) > 1 => {
                (Role::Broadcast, self.broadcast_sides(build, probe)?)
            }
            (Some(Sides::Together), [build, probe]) if partitions(plan) > 1 => {
                let is_hashed = matches!(plan.output_partitioning(), Partitioning::Hash(..));
                let is_free = !is_hashed && plan.output_ordering().is_none();
                let both = vec![self.node(build)?, self.gathered(probe)?];
                (is_free.then_some(Role::FirstTask)?, both)
            }
            (sides, children) => {
                let role = role_of(plan, sides.is_some())?;
                (role, self.children(plan, children)?)
            }
        };
        Some(Node::new(plan, role, children))
    }

    /// Begins with the smaller broadcasts to the same scan, because their keys may filter this one.
    fn broadcast_sides(&mut self, build: &Plan, probe: &Plan) -> Option<Vec<Node>> {
        let mut smaller = broadcasts_to_scan(probe).unwrap_or_default();
        smaller.retain(|other| table_bytes(other) < table_bytes(build));
        smaller.sort_by_key(|other| table_bytes(other));
        for other in smaller {
            let node = self.take_broadcast(other)?;
            self.early_broadcasts.push((other.clone(), node));
        }
        Some(vec![self.take_broadcast(build)?, self.node(probe)?])
    }

    fn take_broadcast(&mut self, plan: &Plan) -> Option<Node> {
        let mut early = self.early_broadcasts.iter();
        match early.position(|(other, _)| Arc::ptr_eq(other, plan)) {
            Some(at) => Some(self.early_broadcasts.remove(at).1),
            None => self.broadcast(plan),
        }
    }

    /// Begins with the side of a join whose keys may filter the other.
    fn children(&mut self, plan: &Plan, children: &[&Plan]) -> Option<Vec<Node>> {
        let Some(join) = plan.downcast_ref::<HashJoinExec>() else {
            return children.iter().map(|child| self.node(child)).collect();
        };
        // The left side is estimated to be smaller, but estimates know little of conditions.
        let is_right_first = drops_unmatched(join, 0)
            && (!drops_unmatched(join, 1) || has_filter(join.right()) && !has_filter(join.left()));
        if is_right_first {
            let right = self.first_side(join, 1)?;
            Some(vec![self.node(join.left())?, right])
        } else {
            Some(vec![self.first_side(join, 0)?, self.node(join.right())?])
        }
    }

    /// Gives the groups that pass a `having` a stage of their own, so that their keys are known.
    fn first_side(&mut self, join: &HashJoinExec, side: usize) -> Option<Node> {
        let plan = [join.left(), join.right()][side];
        let is_worth_it = partitions(plan) > 1
            && drops_unmatched(join, 1 - side)
            && plan.output_ordering().is_none()
            && filters_groups(plan, false);
        if !is_worth_it {
            return self.node(plan);
        }
        let keys = join.on().iter().map(|(left, right)| [left, right][side]);
        let stage = self.stage(
            plan,
            Division::Hash(keys.cloned().collect(), partitions(plan)),
        )?;
        // Filters by other keys find their way into the stage through this operator.
        let reader: Plan = Arc::new(CooperativeExec::new(plan.clone()));
        Some(Node::leaf(&reader, Role::Partitions(stage)))
    }

    /// If the operator moves rows between partitions, makes a stage of its input, and returns how
    /// that is read.
    fn exchange(&mut self, plan: &Plan) -> Option<Option<Role>> {
        if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
            let division = match repartition.partitioning() {
                Partitioning::Hash(keys, count) if !repartition.preserve_order() => {
                    Division::Hash(keys.clone(), *count)
                }
                _ => return None,
            };
            return Some(Some(Role::Partitions(
                self.stage(repartition.input(), division)?,
            )));
        }
        Some(match plan.children()[..] {
            [input] if partitions(input) == 1 => None,
            [input] if plan.is::<CoalescePartitionsExec>() => {
                Some(Role::Whole(self.stage(input, Division::None)?))
            }
            [input] if plan.is::<SortPreservingMergeExec>() => {
                Some(Role::Merge(self.stage(input, Division::None)?))
            }
            _ => None,
        })
    }

    /// If the operator has scalar subqueries or a table of `with`, makes stages of them first. The
    /// operators below then find their rows. `rest` makes the node of the first other operator.
    fn after_subqueries(
        &mut self,
        plan: &Plan,
        rest: &dyn Fn(&mut Self, &Plan) -> Option<Node>,
    ) -> Option<Node> {
        if let Some(common) = plan.downcast_ref::<MaterializedCteExec>() {
            self.common_table(common.buffer().id())?;
            return self.after_subqueries(plan.children().last()?, rest);
        }
        let Some(plan) = plan.downcast_ref::<ScalarSubqueryExec>() else {
            return rest(self, plan);
        };

        let mut values = Vec::new();
        for subquery in plan.subqueries() {
            values.push(Value {
                stage: self.stage(&subquery.plan, Division::None)?,
                results: plan.results().clone(),
                index: subquery.index,
                data_type: subquery.plan.schema().fields().first()?.data_type().clone(),
            });
        }
        let before = self.around.len();
        self.around.extend(values.iter().cloned());
        let node = self.after_subqueries(plan.input(), rest);
        self.around.truncate(before);
        self.inside.extend(values);
        node
    }

    /// Returns the stage of a table of `with`, and makes it if nothing has read the table yet.
    fn common_table(&mut self, id: u64) -> Option<u32> {
        if let Some(body) = self.common_tables.remove(&id) {
            let stage = self.stage(&body, Division::None)?;
            self.materialized.insert(id, stage);
        }
        self.materialized.get(&id).copied()
    }

    /// Returns all rows of a plan as one partition.
    fn gathered(&mut self, plan: &Plan) -> Option<Node> {
        if partitions(plan) == 1 {
            return self.node(plan);
        }
        Some(Node::all_of(self.stage(plan, Division::None)?, plan))
    }

    /// Returns the side of a join that every task reads. It has one partition.
    fn broadcast(&mut self, plan: &Plan) -> Option<Node> {
        let is_written = plan.is::<CoalescePartitionsExec>() && plan.fetch().is_none();
        let is_written = is_written && plan.children().iter().all(|child| partitions(child) > 1);
        let has_many_parts = self.tuning.slots() > BROADCAST_PARTS_MAX
            && plan
                .children()
                .iter()
                .any(|child| partitions(child) > BROADCAST_PARTS_MAX);
        if is_written && !has_many_parts || self.is_cheap(plan) {
            return self.node(plan);
        }
        Some(Node::all_of(self.stage(plan, Division::None)?, plan))
    }

    /// Returns true if each task can make these rows faster than a stage could pass them on.
    fn is_cheap(&self, plan: &Plan) -> bool {
        match (Scan::from_plan(plan), &plan.children()[..]) {
            (Some(scan), _) => self.tuning.may_each_task_scan(scan.bytes()) && !self.is_volatile,
            (None, [input]) => is_row_by_row(plan) && self.is_cheap(input),
            (None, _) => false,
        }
    }
}

pub(super) fn is_row_by_row(plan: &Plan) -> bool {
    ROW_BY_ROW.contains(&plan.name())
}

/// Removes the sort at the top of a stage, because its rows are sorted after the exchange.
fn remove_sort(node: &mut Node) {
    if node.role != Role::Each || node.plan.fetch().is_some() {
        return;
    }
    if node.plan.is::<SortExec>() {
        *node = node.children.remove(0);
    } else if is_row_by_row(&node.plan) {
        remove_sort(&mut node.children[0]);
    }
}

/// Returns true if the plan sorts all rows of a Parquet table. Its result is then surely large, and
/// a second scan of only the keys is cheap.
fn sorts_whole_table(plan: &Plan) -> bool {
    match (Scan::from_plan(plan), &plan.children()[..]) {
        (Some(scan), _) => scan.is_unfiltered_parquet(),
        (None, [input]) => {
            let keeps_rows =
                plan.is::<SortExec>() || is_row_by_row(plan) && !plan.is::<FilterExec>();
            keeps_rows && sorts_whole_table(input)
        }
        (None, _) => false,
    }
}

/// Returns the broadcasts that a plan joins with one scan. Returns `None` if it does anything else.
fn broadcasts_to_scan(mut plan: &Plan) -> Option<Vec<&Plan>> {
    let mut broadcasts = Vec::new();
    loop {
        plan = match plan.children()[..] {
            [] => return Scan::from_plan(plan).map(|_| broadcasts),
            [input] if is_row_by_row(plan) => input,
            [build, probe]
                if joins::sides(plan) == Some(Sides::Broadcast) && partitions(plan) > 1 =>
            {
                broadcasts.push(build);
                probe
            }
            _ => return None,
        };
    }
}

/// Returns the size of the tables that a plan scans.
fn table_bytes(plan: &Plan) -> u64 {
    let below = || plan.children().into_iter().map(table_bytes).sum();
    Scan::from_plan(plan).map_or_else(below, Scan::bytes)
}

fn has_filter(plan: &Plan) -> bool {
    plan.exists(|plan| Ok(plan.is::<FilterExec>()))
        .unwrap_or(false)
}

/// Returns true if the plan is an aggregate below a filter. `is_filtered` tells of one above it.
fn filters_groups(plan: &Plan, is_filtered: bool) -> bool {
    match plan.children()[..] {
        [input] if is_row_by_row(plan) => {
            filters_groups(input, is_filtered || plan.is::<FilterExec>())
        }
        _ => is_filtered && plan.is::<AggregateExec>(),
    }
}

fn partitions(plan: &Plan) -> usize {
    plan.output_partitioning().partition_count()
}

/// Returns the role of an operator that needs no other task's rows.
fn role_of(plan: &Plan, is_join: bool) -> Option<Role> {
    let is_aligned = plan
        .children()
        .iter()
        .all(|child| partitions(child) == partitions(plan));
    let passes_on = plan.is::<CoalescePartitionsExec>() || plan.is::<SortPreservingMergeExec>();
    let name = plan.name();
    let is_known =
        is_join || passes_on || ROW_BY_ROW.contains(&name) || BY_PARTITION.contains(&name);
    match name {
        "UnionExec" => Some(Role::Union),
        "InterleaveExec" if is_aligned => Some(Role::Interleave),
        _ if SOURCES.contains(&name) => Some(Role::Source),
        _ => (is_known && is_aligned).then_some(Role::Each),
    }
}
