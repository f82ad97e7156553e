//! Denies DataFusion what it has inferred about unique keys, which it calls functional
//! dependencies.
//!
//! After a join has repeated the key `k` of a grouped subquery, DataFusion takes `k` for unique
//! again in `group by k, other`. It then drops keys of `order by` and `group by`, or a `distinct`.
//! Files have no keys, so no plan gains much from this knowledge.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Dependency, FunctionalDependencies, Result};
use datafusion::logical_expr::utils::passthrough_field_index;
use datafusion::logical_expr::{Distinct, LogicalPlan, MaterializedCtePlan};
use datafusion::sql::sqlparser::ast::{Expr, WindowFrame, WindowType};

use crate::trees::{RewritePlan, Rewritten};

/// The rules of DataFusion's optimizer that read keys.
pub(crate) const READERS: [&str; 3] = [
    "replace_distinct_aggregate",
    "eliminate_duplicated_expr",
    "optimize_projections",
];

/// Removes the keys from all schemas. It runs before each rule that reads them, because every
/// operator that a rule builds infers them again.
pub(crate) fn forget_keys(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(forget)
}

fn forget(mut plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let schema = match &mut plan {
        LogicalPlan::Aggregate(aggregate) => &mut aggregate.schema,
        LogicalPlan::Distinct(Distinct::On(distinct)) => &mut distinct.schema,
        LogicalPlan::Join(join) => &mut join.schema,
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => &mut scan.schema,
        LogicalPlan::Projection(projection) => &mut projection.schema,
        LogicalPlan::SubqueryAlias(alias) => &mut alias.schema,
        LogicalPlan::Unnest(unnest) => &mut unnest.schema,
        LogicalPlan::Window(window) => &mut window.schema,
        _ => return Ok(Transformed::no(plan)),
    };
    if schema.functional_dependencies().is_empty() {
        return Ok(Transformed::no(plan));
    }
    let nothing = FunctionalDependencies::empty();
    *schema = Arc::new(DFSchema::clone(schema).with_functional_dependencies(nothing)?);
    Ok(Transformed::yes(plan))
}

/// Removes the keys of a table in `from`, but for those that do hold if `keeps_sound_keys` is set.
/// While DataFusion builds a plan, it adds to a `group by` all columns that its keys determine.
pub(super) fn in_relation(plan: LogicalPlan, keeps_sound_keys: bool) -> Result<LogicalPlan> {
    let may_stay = plan.schema().functional_dependencies().is_empty()
        || keeps_sound_keys && !plan.exists(|operator| Ok(infers_wrong_key(operator)))?;
    if may_stay {
        return Ok(plan);
    }
    Ok(forget_keys(plan)?.data)
}

/// Returns true if an operator groups by a repeated key, and by something that the key leaves open.
fn infers_wrong_key(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(aggregate) = plan else {
        return false;
    };
    let input = aggregate.input.schema();
    let groups = aggregate.group_expr.iter();
    let columns = Vec::from_iter(groups.map(|group| passthrough_field_index(group, input)));
    input.functional_dependencies().iter().any(|key| {
        let is_grouped = |column: &usize| columns.contains(&Some(*column));
        let is_open =
            |column: &Option<usize>| column.is_none_or(|own| !key.target_indices.contains(&own));
        key.mode == Dependency::Multi
            && key.source_indices.iter().all(is_grouped)
            && columns.iter().any(is_open)
    })
}

/// Writes out the usual frame of an ordered window. DataFusion takes `rows` in place of `range` if
/// the first sort key is unique in `from`, although grouping sets repeat it.
pub(crate) fn state_frame(expr: &mut Expr) {
    if let Expr::Function(call) = expr
        && let Some(WindowType::WindowSpec(window)) = &mut call.over
        && !window.order_by.is_empty()
    {
        window.window_frame.get_or_insert_with(WindowFrame::default);
    }
}
