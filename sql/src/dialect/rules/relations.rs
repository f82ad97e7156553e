//! Corrects each table in `from` as soon as DataFusion has planned it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, TableReference};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, cast};
use datafusion::sql::sqlparser::ast::TableFactor;

use super::unique_keys;
use crate::dialect::coercion::{coerce, project};
use crate::inspect::columns;
use crate::trees::RewriteTree;

/// The alias of the first term of a recursive table. Its types must be final before the second
/// term is planned.
pub(crate) const FIRST_TERM: &str = "first term";

#[derive(Debug, Default)]
pub(crate) struct Relations {
    /// The next call comes from this planner's own request to DataFusion.
    is_delegating: AtomicBool,
    /// If set, a query may select a column that a key of its groups determines.
    pub(crate) keeps_sound_keys: AtomicBool,
}

impl RelationPlanner for Relations {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if self.is_delegating.fetch_not(Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }
        let plan = match &relation {
            TableFactor::Table { args: Some(_), .. } | TableFactor::Function { .. } => {
                name_scan(&relation.to_string(), context.plan(relation)?)?
            }
            TableFactor::Derived { alias, .. }
                if alias.iter().any(|own| own.name.value == FIRST_TERM) =>
            {
                with_final_types(context.plan(relation)?)?
            }
            _ => context.plan(relation)?,
        };
        let plan = unique_keys::in_relation(plan, self.keeps_sound_keys.load(Ordering::Relaxed))?;
        let planned = PlannedRelation::new(plan, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}

/// Coerces a first term early, but only if that changes a type. A text like `ifnull(n, '0')` does
/// not count, because its readers decide whether it is a number.
fn with_final_types(term: LogicalPlan) -> Result<LogicalPlan> {
    let coerced = coerce(without_16_bit_floats(term.clone())?)?;
    let mut fields = term.schema().fields().iter().zip(coerced.schema().fields());
    let changes_type =
        fields.any(|(old, new)| !old.data_type().is_string() && old.data_type() != new.data_type());
    Ok(if changes_type { coerced } else { term })
}

/// Any expression of the second term would make 32-bit floats of them.
fn without_16_bit_floats(term: LogicalPlan) -> Result<LogicalPlan> {
    let mut values = columns(&term);
    for (value, field) in values.iter_mut().zip(term.schema().fields()) {
        if *field.data_type() == DataType::Float16 {
            *value = cast(std::mem::take(value), DataType::Float32);
        }
    }
    let mut term = Arc::new(term);
    project(&mut term, values)?;
    Ok(Arc::unwrap_or_clone(term))
}

/// Names the scan of a table function after its call, below an alias with its former name.
///
/// DataFusion compares scans by their names, and calls both `range(3)` and `range(5)` "range()". So
/// it would compute only one of two subqueries that differ in those arguments.
fn name_scan(call: &str, plan: LogicalPlan) -> Result<LogicalPlan> {
    let named = plan.rewrite_up(|plan| {
        let LogicalPlan::TableScan(scan) = plan else {
            return Ok(Transformed::no(plan));
        };
        let named = LogicalPlanBuilder::scan(TableReference::bare(call), scan.source, None)?;
        Ok(Transformed::yes(named.alias(scan.table_name)?.build()?))
    });
    Ok(named?.data)
}
