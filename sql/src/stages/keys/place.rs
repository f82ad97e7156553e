//! Finds for each join where its keys are known first, and the scans that they can filter.

use datafusion::common::NullEquality;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;

use super::columns::{Origin, drops_unmatched, key_column, may_fail, origins, outer_origins};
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
        let filter = |stages: &mut [Stage], side: usize, source: KeySource| {
            if drops_unmatched(join, side) {
                filter_scans(
                    stages,
                    &sides[side],
                    (columns[side], &source),
                    MayFail::Nothing,
                );
            }
        };
        // A small table is not worth a filter, and a stage only one that surely drops rows.
        if is_broadcast && sides[0].node(stages).role.stage().is_some() {
            let found = sources(stages, &sides[1], right, false);
            for source in found.into_iter().filter(|source| source.is_reduced) {
                filter(stages, 0, source);
            }
        }
        for known in 0..if is_broadcast { 1 } else { 2 } {
            let found = sources(stages, &sides[known], columns[known], is_broadcast);
            if let Some(source) = found.into_iter().next() {
                filter(stages, 1 - known, source);
            }
        }
    }
}

/// Returns the places at each of which all values of a column can be read, its own first.
/// `is_whole` says that each task computes all rows of this node anyway.
fn sources(stages: &[Stage], address: &Address, column: usize, is_whole: bool) -> Vec<KeySource> {
    let node = address.node(stages);
    let whole = match node.role {
        _ if !is_key(node.plan.schema().field(column).data_type()) => return Vec::new(),
        Role::Partitions(stage) | Role::Parts(stage) | Role::Whole(stage) | Role::Merge(stage) => {
            Node::all_of(stage, &node.plan)
        }
        _ if is_whole => node.uncounted(),
        // The first of several origins is only a part of a union.
        Role::Union | Role::Interleave => return Vec::new(),
        Role::Scan { .. }
        | Role::Source
        | Role::Slices { .. }
        | Role::Ranges { .. }
        | Role::Boundaries(_)
        | Role::KeySets
        | Role::MergePhase { .. }
        | Role::Buckets { .. }
        | Role::Undivided => return Vec::new(),
        Role::Each | Role::Broadcast | Role::FirstTask => {
            let of_child = |Origin { child, column }| {
                let is_whole = node.role == Role::Broadcast && child == 0;
                Some(sources(
                    stages,
                    &address.child(stages, child)?,
                    column,
                    is_whole,
                ))
            };
            let origins = origins(&node.plan, column).into_iter();
            return origins.filter_map(of_child).flatten().collect();
        }
    };
    vec![KeySource {
        is_reduced: is_reduced(stages, &whole),
        node: whole,
        column,
    }]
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

/// Which operators on the way from a join to a scan fail for some values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MayFail {
    Nothing,
    OnlyAggregates,
    Others,
}

/// Adds a filter to the scans that a column comes from, if they run after its source is written.
fn filter_scans(
    stages: &mut [Stage],
    address: &Address,
    (column, source): (usize, &KeySource),
    failing: MayFail,
) {
    let mut needed = Vec::new();
    source.node.inputs(true, &mut needed);
    if needed.iter().any(|input| input.stage >= address.stage) {
        return;
    }

    let node = address.node_mut(stages);
    let plan = node.plan.clone();
    // A filter may pass some rows of an unwanted group. Their sum may be 0, and become a divisor.
    if failing == MayFail::Others && plan.is::<AggregateExec>() {
        return;
    }
    if matches!(node.role, Role::Scan { .. }) && try_make_room(&mut node.key_filters, source) {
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
    let mut below = origins(&plan, column);
    // The rows that a filter adds to an outer join must not meet an operator that they could fail.
    if failing == MayFail::Nothing {
        below.extend(outer_origins(&plan, column));
    }
    let own = match (may_fail(&plan), plan.is::<AggregateExec>()) {
        (false, _) => MayFail::Nothing,
        (true, true) => MayFail::OnlyAggregates,
        (true, false) => MayFail::Others,
    };
    for Origin { child, column } in below {
        if let Some(child) = address.child(stages, child) {
            filter_scans(stages, &child, (column, source), failing.max(own));
        }
    }
}

/// Returns true if a scan can take a further filter.
/// One that surely drops rows may replace another.
fn try_make_room(filters: &mut Vec<KeyFilter>, source: &KeySource) -> bool {
    let weakest = filters.iter().position(|filter| !filter.source.is_reduced);
    if let Some(at) = weakest.filter(|_| filters.len() >= FILTERS_MAX && source.is_reduced) {
        filters.remove(at);
    }
    filters.len() < FILTERS_MAX
}
