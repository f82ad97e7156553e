//! Finds for each join where its keys are known first, and the scans that they can filter.

use datafusion::common::NullEquality;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;

use super::columns::{Origin, drops_unmatched, key_column, may_fail, origins};
use super::set::is_key;
use super::{KeyFilter, KeySource};
use crate::source::Scan;
use crate::stages::{Node, Role, Stage};

/// Further filters of one scan would cost more than they drop.
const FILTERS_MAX: usize = 6;

/// Where a node is: its stage, and the children that lead to it from the root.
#[derive(Debug, Clone)]
struct Address {
    stage: u32,
    path: Vec<usize>,
}

impl Address {
    fn root(stage: u32) -> Self {
        let path = Vec::new();
        Self { stage, path }
    }

    fn node<'s>(&self, stages: &'s [Stage]) -> &'s Node {
        let root = &stages[self.stage as usize].root;
        self.path.iter().fold(root, |node, at| &node.children[*at])
    }

    fn node_mut<'s>(&self, stages: &'s mut [Stage]) -> &'s mut Node {
        let root = &mut stages[self.stage as usize].root;
        self.path
            .iter()
            .fold(root, |node, at| &mut node.children[*at])
    }

    /// Returns a child, which may be the root of an earlier stage.
    fn child(&self, stages: &[Stage], child: usize) -> Option<Self> {
        let node = self.node(stages);
        match node.role {
            Role::Partitions(stage) | Role::Whole(stage) | Role::Merge(stage) => {
                // The other readers of a shared stage need all its rows.
                (!stages[stage as usize].is_shared).then(|| Self::root(stage))
            }
            _ => node.children.get(child).map(|_| Self {
                stage: self.stage,
                path: [self.path.as_slice(), &[child]].concat(),
            }),
        }
    }
}

/// Adds filters to the scans of all stages.
pub(in crate::stages) fn add_key_filters(stages: &mut [Stage]) {
    // Upper joins come first, so that a small table has its own filters before it becomes a source.
    for stage in (0..u32::try_from(stages.len()).unwrap_or(0)).rev() {
        let mut waiting = vec![Address::root(stage)];
        while let Some(address) = waiting.pop() {
            filter_sides(stages, &address);
            let children = 0..address.node(stages).children.len();
            waiting.extend(children.filter_map(|child| address.child(stages, child)));
        }
    }
}

/// If the node is a join, lets the keys of each side filter the other.
fn filter_sides(stages: &mut [Stage], address: &Address) {
    let plan = address.node(stages).plan.clone();
    let sides = [0, 1].map(|side| address.child(stages, side));
    let (Some(join), [Some(left), Some(right)]) = (plan.downcast_ref::<HashJoinExec>(), sides)
    else {
        return;
    };
    if join.null_equality() == NullEquality::NullEqualsNull {
        return;
    }
    let sides = [left, right];
    let is_broadcast = address.node(stages).role == Role::Broadcast;

    for (left, right) in join.on() {
        let left = key_column(left, &join.left().schema());
        let Some((left, right)) = left.zip(key_column(right, &join.right().schema())) else {
            continue;
        };
        let columns = [left, right];
        for (known, filtered) in [(0, 1), (1, 0)] {
            // A broadcast is small, so filtering it would save little.
            if drops_unmatched(join, filtered)
                && !(is_broadcast && filtered == 0)
                && let Some(source) = source(stages, &sides[known], columns[known], is_broadcast)
            {
                let filter = (columns[filtered], &source);
                filter_scans(stages, &sides[filtered], filter, false);
            }
        }
    }
}

/// Returns where all values of a column can be read. `is_whole` says that each task computes all
/// rows of this node anyway.
fn source(stages: &[Stage], address: &Address, column: usize, is_whole: bool) -> Option<KeySource> {
    let node = address.node(stages);
    let whole = match node.role {
        _ if !is_key(node.plan.schema().field(column).data_type()) => return None,
        Role::Partitions(stage) | Role::Parts(stage) | Role::Whole(stage) | Role::Merge(stage) => {
            Node::all_of(stage, &node.plan)
        }
        _ if is_whole => node.uncounted(),
        // The first of several origins is only a part of a union.
        Role::Union | Role::Interleave => return None,
        Role::Scan { .. }
        | Role::Source
        | Role::Slices { .. }
        | Role::Ranges { .. }
        | Role::Boundaries(_)
        | Role::KeySets
        | Role::MergePhase { .. }
        | Role::Buckets { .. }
        | Role::Undivided => return None,
        Role::Each | Role::Broadcast | Role::FirstTask => {
            let Origin { child, column } = *origins(&node.plan, column).first()?;
            return source(stages, &address.child(stages, child)?, column, false);
        }
    };
    Some(KeySource {
        is_reduced: is_reduced(stages, &whole),
        node: whole,
        column,
    })
}

fn is_reduced(stages: &[Stage], node: &Node) -> bool {
    let earlier = node.role.stage().map(|stage| &stages[stage as usize].root);
    node.plan.is::<FilterExec>()
        || node.plan.fetch().is_some()
        || node.children.len() > 1 && node.plan.is::<HashJoinExec>()
        || node.key_filters.iter().any(|own| own.source.is_reduced)
        || node
            .children
            .iter()
            .chain(earlier)
            .any(|child| is_reduced(stages, child))
}

/// Adds a filter to the scans that a column comes from, if they run after its source is written.
/// `may_fail_above` says that an operator on the way from the join fails for some values.
fn filter_scans(
    stages: &mut [Stage],
    address: &Address,
    (column, source): (usize, &KeySource),
    may_fail_above: bool,
) {
    let mut needed = Vec::new();
    source.node.inputs(true, &mut needed);
    if needed.iter().any(|input| input.stage >= address.stage) {
        return;
    }

    let node = address.node_mut(stages);
    let plan = node.plan.clone();
    // A filter may pass some rows of an unwanted group. Their sum may be 0, and become a divisor.
    if may_fail_above && plan.is::<AggregateExec>() {
        return;
    }
    if matches!(node.role, Role::Scan { .. }) && node.key_filters.len() < FILTERS_MAX {
        let scan_bytes = Scan::from_plan(&plan).map_or(0, Scan::bytes);
        let partition_bytes = scan_bytes / node.partitions().max(1) as u64;
        node.key_filters.push(KeyFilter {
            column: Column::new(plan.schema().field(column).name(), column),
            source: source.clone(),
            scan_bytes,
            partition_bytes,
            stored: None,
            set: None,
        });
    }
    let may_fail_above = may_fail_above || !plan.is::<AggregateExec>() && may_fail(&plan);
    for Origin { child, column } in origins(&plan, column) {
        if let Some(child) = address.child(stages, child) {
            filter_scans(stages, &child, (column, source), may_fail_above);
        }
    }
}
