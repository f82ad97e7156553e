//! Finds what a query needs of its tables: which columns, and whether only the first rows.

use std::collections::BTreeMap;

use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::{OptimizerContext, OptimizerRule};

use crate::dialect::growth::fences;
use crate::inspect::needed_rows;
use crate::lineage::input_name;
use crate::source::Selection;

/// More rows are worth several tasks.
const LOOK_ROWS_MAX: usize = 100_000;

/// The columns on whose values or types the result of a query may depend, by table.
#[derive(Debug, Default)]
pub(crate) struct UsedColumns(BTreeMap<String, Vec<String>>);

impl UsedColumns {
    /// The plan must not be optimized. That would drop columns of which only the type counts, as
    /// in `select a from t where false`.
    pub(crate) fn from_plan(plan: &LogicalPlan) -> Self {
        let mut used = Self::default();
        match used.add(plan) {
            Ok(_) => used,
            Err(_) => Self::default(),
        }
    }

    fn add(&mut self, plan: &LogicalPlan) -> Result<TreeNodeRecursion> {
        let fenced = fences::add(plan.clone())?;
        let pruned = OptimizeProjections::new().rewrite(fenced.data, &OptimizerContext::new())?;
        pruned.data.apply(|operator| {
            if let LogicalPlan::TableScan(scan) = operator
                && let Some(table) = input_name(scan)
            {
                let fields = scan.projected_schema.fields().iter();
                let names = fields.map(|field| field.name().clone());
                self.0.entry(table).or_default().extend(names);
            }
            operator.apply_subqueries(|subquery| self.add(subquery))
        })
    }

    /// Returns those of a table, or all if nothing is known of it.
    pub(crate) fn in_table(&self, name: &str) -> Selection {
        self.0
            .get(name)
            .map_or(Selection::All, Selection::from_names)
    }
}

/// Returns true for a look at a table: a plain `select` of columns with a small `limit`.
pub(crate) fn is_look(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Limit(limit) = plan else {
        return false;
    };
    needed_rows(limit).is_some_and(|rows| rows <= LOOK_ROWS_MAX) && selects_columns(&limit.input)
}

fn selects_columns(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => input_name(scan).is_some(),
        LogicalPlan::SubqueryAlias(alias) => selects_columns(&alias.input),
        LogicalPlan::Projection(projection) => {
            let mut columns = projection.expr.iter().cloned();
            columns.all(|column| column.unalias_nested().data.try_as_col().is_some())
                && selects_columns(&projection.input)
        }
        _ => false,
    }
}
