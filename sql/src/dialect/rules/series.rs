//! Names each scan of a table function after its call.
//!
//! DataFusion compares scans by their names, and calls both `range(3)` and `range(5)` "range()". So
//! it would compute only one of two subqueries that differ in those arguments.
//!
//! ```text
//! TableScan: range()   =>   SubqueryAlias: range()
//!                             TableScan: range(3)
//! ```

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, TableReference};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};

use crate::trees::RewriteTree;

pub(super) fn name_after(call: &str, plan: LogicalPlan) -> Result<LogicalPlan> {
    let named = plan.rewrite_up(|plan| {
        let LogicalPlan::TableScan(scan) = plan else {
            return Ok(Transformed::no(plan));
        };
        let named = LogicalPlanBuilder::scan(TableReference::bare(call), scan.source, None)?;
        Ok(Transformed::yes(named.alias(scan.table_name)?.build()?))
    });
    Ok(named?.data)
}
