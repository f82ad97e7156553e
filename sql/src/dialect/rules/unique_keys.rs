//! Denies DataFusion what it has inferred about unique keys, which it calls functional
//! dependencies.
//!
//! After a join has repeated the key `k` of a grouped subquery, DataFusion takes `k` for unique
//! again in `group by k, other`. It then drops keys of `order by` and `group by`, or a `distinct`.
//! Files have no keys, so no plan gains much from this knowledge.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Dependency, FunctionalDependencies, Result};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::utils::passthrough_field_index;
use datafusion::logical_expr::{Distinct, LogicalPlan, MaterializedCtePlan};
use datafusion::sql::sqlparser::ast::{Expr, TableFactor, WindowFrame, WindowType};

use super::series;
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

/// Removes the keys of a table in `from`. While DataFusion builds a plan, it adds to a `group by`
/// all columns that its keys determine. Only one planner can wrap a table, so this one also calls
/// [`series`].
#[derive(Debug, Default)]
pub(crate) struct SoundRelations {
    /// The next call comes from this planner's own request to DataFusion.
    is_delegating: AtomicBool,
    /// If set, the keys that do hold stay. A query may then select such a column without grouping
    /// by it, as former releases allow.
    pub(crate) keeps_sound_keys: AtomicBool,
}

impl RelationPlanner for SoundRelations {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if self.is_delegating.fetch_not(Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let is_call = matches!(
            relation,
            TableFactor::Table { args: Some(_), .. } | TableFactor::Function { .. }
        );
        let call = is_call.then(|| relation.to_string());
        let mut plan = context.plan(relation)?;
        if let Some(call) = call {
            plan = series::name_after(&call, plan)?;
        }
        if !plan.schema().functional_dependencies().is_empty()
            && (!self.keeps_sound_keys.load(Ordering::Relaxed)
                || plan.exists(|operator| Ok(infers_wrong_key(operator)))?)
        {
            plan = forget_keys(plan)?.data;
        }
        let planned = PlannedRelation::new(plan, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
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
