//! Keeps the sort keys that we add to a `select distinct` from telling its rows apart.
//!
//! The rows that `distinct` unites may differ in such a key. The least one counts.
//!
//! ```text
//! Distinct                     =>   Aggregate: by a, b; min(key) as key
//!   Projection: a, b, key             Projection: a, b, key
//! ```

use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_aggregate::expr_fn::min;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan};

use crate::dialect::syntax::SORT_KEY;
use crate::trees::{RewritePlan, Rewritten};

pub(crate) fn take_least(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|plan| {
        let LogicalPlan::Distinct(Distinct::All(input)) = &plan else {
            return Ok(Transformed::no(plan));
        };
        let (keys, items): (Vec<Column>, Vec<Column>) = input
            .schema()
            .columns()
            .into_iter()
            .partition(|column| column.name.starts_with(SORT_KEY));
        if keys.is_empty() {
            return Ok(Transformed::no(plan));
        }

        let groups = items.into_iter().map(Expr::Column).collect();
        let least = keys
            .into_iter()
            .map(|key| min(Expr::Column(key.clone())).alias(key.name))
            .collect();
        let united = Aggregate::try_new(input.clone(), groups, least)?;
        Ok(Transformed::yes(LogicalPlan::Aggregate(united)))
    })
}
