//! Finds the days in an interval that is made of a duration.
//!
//! ```text
//! day((stop - start) / 2)   =>   day(interval_with_days(stop - start) / 2)
//! ```
//!
//! Arrow makes only hours of a duration. The interval itself keeps them, because its order and its
//! sum with a local time would change with days. So only parts like `hour` see the days.
//! Those of a column are guessed from its hours, unless `day_columns` finds its operands.

use datafusion::arrow::compute::DatePart;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, MaterializedCtePlan};

use super::operands::{Coercion, Scope};
use crate::functions::intervals::{with_days, with_guessed_days};
use crate::lineage::{Origin, origin};
use crate::trees::RewriteTree;

/// An operator, and the position of one of its columns.
type Source = (LogicalPlan, usize);

/// Returns true if days can change this part. A day less 90 minutes has the minute -30, not 30.
pub(super) fn depends_on_days(part: DatePart) -> bool {
    use DatePart::{Day, Hour, Microsecond, Millisecond, Minute, Second};
    matches!(
        part,
        Day | Hour | Minute | Second | Millisecond | Microsecond
    )
}

impl Coercion {
    /// Gives days to the durations within an interval.
    pub(super) fn give_days(&self, expr: Expr, scope: Scope<'_>) -> Result<Transformed<Expr>> {
        let needs_guess = match scope.data_type(&expr) {
            DataType::Duration(_) => return Ok(Transformed::yes(with_days(expr))),
            DataType::Interval(_) if is_taken_whole(&expr) => self.has_duration(&expr, scope)?,
            DataType::Interval(_) => {
                return expr.rewrite_children(|operand| self.give_days(operand, scope));
            }
            _ => false,
        };
        Ok(if needs_guess {
            Transformed::yes(with_guessed_days(expr))
        } else {
            Transformed::no(expr)
        })
    }

    /// Returns true if an interval is computed from a duration, here or in an earlier operator.
    fn has_duration(&self, interval: &Expr, scope: Scope<'_>) -> Result<bool> {
        let (mut open, mut seen) = (Vec::new(), Vec::new());
        let mut found = search(interval, scope, &mut open)?;
        while !found && let Some((plan, column)) = open.pop() {
            let source = (plan.clone(), column);
            if seen.contains(&source) {
                continue;
            }
            seen.push(source);
            found = matches!(
                plan.schema().field(column).data_type(),
                DataType::Duration(_)
            );
            match (&plan, origin(&plan, column)) {
                (LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)), _) => {
                    let table = self.materialized.get(&scan.id);
                    open.extend(table.map(|table| (LogicalPlan::clone(table), column)));
                }
                (_, Some(Origin::Expression(expr, input))) => {
                    found |= search(expr, Scope::from_plan(&input), &mut open)?;
                }
                (_, Some(Origin::Columns(columns))) => {
                    open.extend(
                        columns
                            .into_iter()
                            .map(|(input, column)| (input.clone(), column)),
                    );
                }
                // Unless the column is passed on, it may come from anything that the operator has.
                _ => {
                    let inputs = &plan.inputs();
                    let schema = &merge_schema(inputs);
                    let own = Column::from(plan.schema().qualified_field(column));
                    let candidates = if schema.has_column(&own) {
                        vec![Expr::Column(own)]
                    } else {
                        [plan.expressions(), schema.iter().map(Expr::from).collect()].concat()
                    };
                    for expr in candidates {
                        found |= search(&expr, Scope { schema, inputs }, &mut open)?;
                    }
                }
            }
        }
        Ok(found)
    }
}

/// Returns true if an interval has no operands here, or if days would change which one it picks.
fn is_taken_whole(interval: &Expr) -> bool {
    match interval {
        Expr::ScalarFunction(call) => matches!(call.name(), "greatest" | "least"),
        other => matches!(other, Expr::Column(_) | Expr::ScalarSubquery(_)),
    }
}

/// Returns true if an interval has a duration among its operands. Adds its columns to `open`.
fn search(interval: &Expr, scope: Scope<'_>, open: &mut Vec<Source>) -> Result<bool> {
    let ended = interval.apply(|part| {
        match (scope.data_type(part), part) {
            (DataType::Duration(_), _) => return Ok(TreeNodeRecursion::Stop),
            (DataType::Interval(_), Expr::Column(column)) => {
                for input in scope.inputs {
                    let position = input.schema().maybe_index_of_column(column);
                    open.extend(position.map(|position| (LogicalPlan::clone(input), position)));
                }
            }
            (DataType::Interval(_), Expr::ScalarSubquery(rows)) => {
                open.push((LogicalPlan::clone(&rows.subquery), 0));
            }
            (DataType::Interval(_), _) | (_, Expr::GroupingSet(_)) => {}
            _ => return Ok(TreeNodeRecursion::Jump),
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(ended == TreeNodeRecursion::Stop)
}
