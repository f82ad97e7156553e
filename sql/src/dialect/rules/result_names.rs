//! Tells apart the columns of a result that differ only in their table.
//!
//! DataFusion drops the table's name when it converts the texts of Parquet for the output, and then
//! refuses the duplicates. Users see the names of the layout, and never these.
//!
//! ```text
//! Projection: a.x, b.x   =>   Projection: a.x as x, b.x as x_2
//! ```

use std::collections::HashSet;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};

use crate::source::names::unused;
use crate::trees::Rewritten;

/// Rewrites a plan before the analyzer does.
pub(crate) fn make_unique(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let fields = plan.schema().fields();
    let names: HashSet<_> = fields.iter().map(|field| field.name()).collect();
    let has_views = fields
        .iter()
        .any(|field| matches!(field.data_type(), DataType::Utf8View | DataType::BinaryView));
    if !has_views || names.len() == fields.len() {
        return Ok(Transformed::no(plan));
    }

    let mut taken = HashSet::new();
    let columns = plan
        .schema()
        .iter()
        .map(|(table, field)| {
            Expr::from((table, field)).alias(unused(field.name().clone(), &mut taken))
        })
        .collect();
    let projection = Projection::try_new(columns, plan.into())?;
    Ok(Transformed::yes(LogicalPlan::Projection(projection)))
}
