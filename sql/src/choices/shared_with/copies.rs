//! Finds the parts of a plan that occur several times, and that could be computed once.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, MaterializedCtePlan, RecursiveQuery};

use super::filters::{self, FilteredColumns};
use crate::choices::expressions::may_fail;
use crate::inspect::{depends_on_order, has_expression};

/// The equal copies of a named table, or of a part of one.
pub(super) struct Copies {
    pub(super) plan: LogicalPlan,
    pub(super) name: String,
    pub(super) picks_among_ties: bool,
    /// How many readers have a filter that the optimizer would move to the scans of their copy.
    pub(super) filtered: usize,
    /// How many have such a filter, or keys that would reach those scans.
    pub(super) selective: usize,
    pub(super) count: usize,
    /// Some reader's condition may drop the rows for which a column of its copy would fail.
    pub(super) may_be_guarded: bool,
}

/// The columns of a plan of which its reader wants only some values.
#[derive(Default)]
struct Selection {
    by_constants: FilteredColumns,
    by_keys: FilteredColumns,
    /// All that any condition names. The optimizer derives further filters from such conditions.
    tested: FilteredColumns,
}

/// Returns the repeated parts that group, join or pick among ties, the largest first.
pub(super) fn find(plan: &LogicalPlan) -> Result<Vec<Copies>> {
    let mut search = Search::default();
    search.add_names(plan)?;
    if !search.repeated_names.is_empty() {
        search.visit(plan, None, &Selection::default())?;
    }

    let mut found = Vec::new();
    for copies in search.by_size.into_values().rev().flatten() {
        if copies.count > 1
            && outer_columns(&copies.plan)?.is_empty()
            && !has_expression(&copies.plan, Expr::is_volatile_node)?
        {
            found.push(copies);
        }
    }
    Ok(found)
}

/// Returns the columns that a plan, or a subquery in it, names and that are not the plan's own.
fn outer_columns(plan: &LogicalPlan) -> Result<Vec<Column>> {
    let mut outer = Vec::new();
    plan.apply_expressions(|expr| {
        expr.apply(|part| {
            if let Expr::OuterReferenceColumn(_, column) = part {
                outer.push(column.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;

    // A subquery may read the inputs of its operator, and a lateral table those before it.
    let inputs = plan.inputs();
    let mut add = |inner: &LogicalPlan, visible: &[&LogicalPlan]| -> Result<TreeNodeRecursion> {
        let mut columns = outer_columns(inner)?;
        columns.retain(|column| !visible.iter().any(|own| own.schema().has_column(column)));
        outer.extend(columns);
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_subqueries(|subquery| add(subquery, &inputs))?;
    let is_join = matches!(plan, LogicalPlan::Join(_));
    for (position, input) in inputs.iter().enumerate() {
        add(input, &inputs[..if is_join { position } else { 0 }])?;
    }
    Ok(outer)
}

#[derive(Default)]
struct Search {
    repeated_names: BTreeSet<String>,
    /// The recursive tables whose repeated terms are around the current operator.
    recursive_names: Vec<String>,
    /// The parts by the number of their operators.
    by_size: BTreeMap<usize, Vec<Copies>>,
    /// The declarations of materialized tables, by their ids.
    declared: BTreeMap<u64, Subtree>,
}

/// What the search has learned about an operator and all below it.
#[derive(Default, Clone, Copy)]
struct Subtree {
    operators: usize,
    groups_or_joins: bool,
    /// Only operators with one input lie above the one that picks.
    picks_among_ties: bool,
    /// Any of its operators picks.
    holds_picker: bool,
    /// Its rows may change from one round of a recursive table to the next.
    reads_round: bool,
}

impl Search {
    fn add_names(&mut self, plan: &LogicalPlan) -> Result<()> {
        let mut seen = BTreeSet::new();
        let mut add = |plan: &LogicalPlan| -> Result<TreeNodeRecursion> {
            if let LogicalPlan::SubqueryAlias(table) = plan
                && !seen.insert(table.alias.table().to_owned())
            {
                self.repeated_names.insert(table.alias.table().to_owned());
            }
            Ok(TreeNodeRecursion::Continue)
        };
        plan.apply_with_subqueries(|plan| match plan {
            // Each round reads the tables of this term again, so it is searched twice.
            LogicalPlan::RecursiveQuery(query) => {
                query.recursive_term.apply_with_subqueries(&mut add)
            }
            other => add(other),
        })?;
        Ok(())
    }

    fn visit_recursive(&mut self, query: &RecursiveQuery) -> Result<Subtree> {
        self.visit(&query.static_term, None, &Selection::default())?;
        self.recursive_names.push(query.name.clone());
        self.visit(&query.recursive_term, None, &Selection::default())?;
        self.recursive_names.pop();
        Ok(Subtree {
            reads_round: !self.recursive_names.is_empty(),
            ..Subtree::default()
        })
    }

    /// Returns true for a scan of the last round, and for a table that each round materializes.
    fn reads_round(&self, plan: &LogicalPlan) -> bool {
        self.recursive_names.iter().any(|name| match plan {
            LogicalPlan::TableScan(scan) => scan.table_name.table() == name,
            other => matches!(
                other,
                LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_))
            ),
        })
    }

    /// `name` is that of the nearest repeated table around the plan.
    fn visit(
        &mut self,
        plan: &LogicalPlan,
        name: Option<&str>,
        selection: &Selection,
    ) -> Result<Subtree> {
        let name = match plan {
            LogicalPlan::RecursiveQuery(query) => return self.visit_recursive(query),
            _ if self.reads_round(plan) => {
                return Ok(Subtree {
                    reads_round: true,
                    ..Subtree::default()
                });
            }
            LogicalPlan::SubqueryAlias(table)
                if self.repeated_names.contains(table.alias.table()) =>
            {
                Some(table.alias.table())
            }
            _ => name,
        };
        let subtree = match plan {
            // Each use of a view declares its materialized tables again. What reads those could
            // only be shared within each declaration, so only the whole counts as repeated.
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table)) => {
                let id = table.id.as_u64();
                let mut whole = match self.declared.get(&id) {
                    Some(known) => *known,
                    None => self.visit_inputs(plan, name, selection)?,
                };
                whole.picks_among_ties = whole.holds_picker;
                *self.declared.entry(id).or_insert(whole)
            }
            _ => self.visit_inputs(plan, name, selection)?,
        };
        if let Some(name) = name
            && (subtree.groups_or_joins || subtree.picks_among_ties)
            && !subtree.reads_round
            && can_be_stored(plan)
        {
            self.add(plan, name, &subtree, selection);
        }
        Ok(subtree)
    }

    fn visit_inputs(
        &mut self,
        plan: &LogicalPlan,
        name: Option<&str>,
        selection: &Selection,
    ) -> Result<Subtree> {
        let picks = picks_among_ties(plan);
        let mut subtree = Subtree {
            operators: 1,
            groups_or_joins: matches!(
                plan,
                LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Join(_)
            ),
            picks_among_ties: picks,
            holds_picker: picks,
            reads_round: false,
        };
        let inputs = plan.inputs();
        for input in &inputs {
            let mut below = Selection {
                by_constants: filters::passed_on(plan, &selection.by_constants, input),
                by_keys: filters::passed_on(plan, &selection.by_keys, input),
                tested: filters::passed_on(plan, &selection.tested, input),
            };
            below.tested.extend(filters::tested(plan, input));
            below.by_constants.extend(filters::own(plan, input));
            let below = self.visit(input, name, &below)?;
            subtree.operators += below.operators;
            subtree.groups_or_joins |= below.groups_or_joins;
            subtree.reads_round |= below.reads_round;
            subtree.holds_picker |= below.holds_picker;
            subtree.picks_among_ties |= below.picks_among_ties && inputs.len() == 1;
        }
        plan.apply_subqueries(|subquery| {
            let below = Selection {
                by_keys: filters::looked_up(plan, subquery),
                tested: FilteredColumns::from([0]),
                ..Selection::default()
            };
            let below = self.visit(subquery, name, &below)?;
            subtree.operators += below.operators;
            subtree.holds_picker |= below.holds_picker;
            subtree.reads_round |= below.reads_round;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(subtree)
    }

    fn add(&mut self, plan: &LogicalPlan, name: &str, subtree: &Subtree, selection: &Selection) {
        let is_filtered = filters::reach_scan(plan, &selection.by_constants);
        let is_selective = is_filtered || filters::reach_scan(plan, &selection.by_keys);
        // One use in a recursive term stands for those of all rounds.
        let count = if self.recursive_names.is_empty() {
            1
        } else {
            2
        };
        let filtered = if is_filtered { count } else { 0 };
        let selective = if is_selective { count } else { 0 };
        let may_be_guarded = filters::reach_failing_column(plan, &selection.tested);
        let known = self.by_size.entry(subtree.operators).or_default();
        match known.iter_mut().find(|copies| copies.plan == *plan) {
            Some(copies) => {
                copies.count += count;
                copies.may_be_guarded |= may_be_guarded;
                copies.filtered += filtered;
                copies.selective += selective;
            }
            None => known.push(Copies {
                plan: plan.clone(),
                name: name.to_owned(),
                picks_among_ties: subtree.picks_among_ties,
                filtered,
                selective,
                count,
                may_be_guarded,
            }),
        }
    }
}

/// Returns true if the operator's output may depend on the order in which its rows arrive.
fn picks_among_ties(plan: &LogicalPlan) -> bool {
    let calls = match plan {
        // `share` has put this limit above a table of one row.
        LogicalPlan::Limit(limit)
            if matches!(
                *limit.input,
                LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_))
            ) =>
        {
            return false;
        }
        LogicalPlan::Limit(_) | LogicalPlan::Distinct(Distinct::On(_)) => return true,
        LogicalPlan::Aggregate(aggregate) => &aggregate.aggr_expr,
        LogicalPlan::Window(window) => &window.window_expr,
        _ => return false,
    };
    calls.iter().any(depends_on_order)
}

/// Returns false if each reader must keep the top of this plan. A lower part may still be shared.
fn can_be_stored(plan: &LogicalPlan) -> bool {
    match plan {
        // The analyzer tells `except` from `except all` by a `distinct` right below the join.
        LogicalPlan::Distinct(Distinct::All(_)) | LogicalPlan::Join(_) => false,
        _ => !needs_reader(plan),
    }
}

/// Returns true if stored rows would lose their order, or if a column may fail in rows that the
/// reader's filter drops.
fn needs_reader(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) | LogicalPlan::Subquery(_) => true,
        LogicalPlan::Projection(projection) => {
            let input = &projection.input;
            let mut columns = projection.expr.iter();
            columns.any(|column| may_fail(column, input.schema())) || needs_reader(input)
        }
        LogicalPlan::SubqueryAlias(table) => needs_reader(&table.input),
        LogicalPlan::Filter(filter) => needs_reader(&filter.input),
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table)) => {
            needs_reader(&table.continuation)
        }
        _ => false,
    }
}
