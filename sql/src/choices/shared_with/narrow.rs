//! Takes from a materialized table the columns and rows that none of its readers wants.
//! DataFusion's optimizer leaves it whole.
//!
//! ```text
//! table:   select * from t                    =>   select a, b, k from t where k = 1 or k = 2
//! readers: a where k = 1; b where k = 2
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::{conjunction, disjunction, split_conjunction};
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, MaterializedCte, MaterializedCteId, MaterializedCtePlan,
};

use super::filters::only_column;
use crate::choices::expressions::may_fail;
use crate::inspect::needed_rows;
use crate::trees::{RewritePlan, Rewritten};

/// Rewrites an optimized plan. Inner tables come first, because they may read the outer ones.
pub(crate) fn narrow_tables(plan: LogicalPlan, state: &SessionState) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        let LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table)) = &mut plan else {
            return Ok(Transformed::no(plan));
        };
        let has_changed = match table.scans()?.len() {
            // The tables that it reads may then have no reader either.
            0 => return Ok(Transformed::yes(LogicalPlan::clone(&table.continuation))),
            scans => narrow(table, scans, state)?,
        };
        Ok(Transformed::new_transformed(plan, has_changed))
    })
}

/// Returns true if it has changed the table.
fn narrow(table: &mut MaterializedCte, scans: usize, state: &SessionState) -> Result<bool> {
    let mut readers = Vec::new();
    add_readers(&table.continuation, table.id, &mut readers)?;
    // The counts differ if the table is declared once more below, or if a reader was missed.
    if readers.len() != scans {
        return Ok(false);
    }

    let schema = table.cte.schema().clone();
    let used: BTreeSet<usize> = readers
        .iter()
        .flat_map(|reader| reader.columns.iter().copied())
        .collect();
    let condition = conjunction(used.iter().filter_map(|column| wanted(&readers, *column)));
    let limit = readers
        .iter()
        .try_fold(0, |most: usize, reader| Some(most.max(reader.limit?)))
        .filter(|limit| table.cte.max_rows().is_none_or(|rows| rows > *limit));
    if condition.is_none() && limit.is_none() && used.len() == schema.fields().len() {
        return Ok(false);
    }

    let mut body = LogicalPlanBuilder::new_from_arc(table.cte.clone());
    if let Some(condition) = condition {
        body = body.filter(condition)?;
    }
    if limit.is_some() {
        body = body.limit(0, limit)?;
    }
    let body = body.select(used)?.build()?;
    let schema = body.schema().clone();
    table.cte = Arc::new(state.optimizer().optimize(body, state, |_, _| {})?);

    let continuation = LogicalPlan::clone(&table.continuation);
    let continuation = continuation.rewrite_up_with_subqueries(|mut plan| {
        if let LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) = &mut plan
            && scan.id == table.id
        {
            scan.schema = schema.clone();
            return Ok(Transformed::yes(plan));
        }
        Ok(Transformed::no(plan))
    })?;
    table.continuation = Arc::new(continuation.data);
    Ok(true)
}

fn add_readers(
    plan: &LogicalPlan,
    id: MaterializedCteId,
    readers: &mut Vec<Reader>,
) -> Result<TreeNodeRecursion> {
    plan.apply_subqueries(|subquery| add_readers(subquery, id, readers))?;
    let Some(reader) = Reader::new(plan, id) else {
        return plan.apply_children(|input| add_readers(input, id, readers));
    };
    readers.push(reader);
    Ok(TreeNodeRecursion::Continue)
}

/// Returns the condition that some reader wants a column's value, if all readers filter by it.
fn wanted(readers: &[Reader], column: usize) -> Option<Expr> {
    let conditions: Option<Vec<Expr>> = readers
        .iter()
        .map(|reader| conjunction(reader.conditions.get(&column)?.clone()))
        .collect();
    disjunction(conditions?)
}

/// What one scan of a table needs, by the positions of the table's columns.
struct Reader {
    columns: BTreeSet<usize>,
    conditions: BTreeMap<usize, Vec<Expr>>,
    /// It reads only so many rows, whatever their values.
    limit: Option<usize>,
}

impl Reader {
    /// Returns `None` unless the plan is a scan of the table, or a limit, filter or projection of
    /// one. The optimizer has put a projection right above each scan that has unused columns.
    fn new(plan: &LogicalPlan, id: MaterializedCteId) -> Option<Self> {
        if let LogicalPlan::Limit(limit) = plan
            && !matches!(*limit.input, LogicalPlan::Filter(_) | LogicalPlan::Limit(_))
        {
            return Some(Self {
                limit: needed_rows(limit),
                ..Self::new(&limit.input, id)?
            });
        }
        let (condition, below) = match plan {
            LogicalPlan::Filter(filter) => (Some(&filter.predicate), &*filter.input),
            _ => (None, plan),
        };
        let (items, scan) = match below {
            LogicalPlan::Projection(projection) => (Some(&projection.expr), &*projection.input),
            _ => (None, below),
        };
        let schema = match scan {
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) if scan.id == id => {
                &scan.schema
            }
            _ => return None,
        };

        let columns = match items {
            Some(items) => items
                .iter()
                .flat_map(Expr::column_refs)
                .map(|column| schema.maybe_index_of_column(column))
                .collect::<Option<_>>()?,
            None => (0..schema.fields().len()).collect(),
        };
        let mut conditions = BTreeMap::<usize, Vec<Expr>>::new();
        for part in condition.into_iter().flat_map(split_conjunction) {
            if let Some(column) = only_column(part)
                && items.is_none_or(|items| items.contains(&Expr::Column(column.clone())))
                && !may_fail(part, schema)
            {
                let position = schema.maybe_index_of_column(column)?;
                conditions.entry(position).or_default().push(part.clone());
            }
        }
        Some(Self {
            columns,
            conditions,
            limit: None,
        })
    }
}
