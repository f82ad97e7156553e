//! Stops a filter at a column whose expression, with all that it is computed from, is too large.
//!
//! ```text
//! Filter: x > 0                      Filter: x > 0
//!   Projection: x + x as x     =>      Projection: fence(x + x, x) as x
//!     Projection: x + x as x             Projection: x + x as x
//!       ...                                ...
//! ```
//!
//! Filters on other columns still pass. A fence claims to be volatile, because both of DataFusion's
//! optimizers then leave it where it is.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, Volatility, ident};

use super::{HEIGHT_MAX, INLINED_NODES_MAX, operands, weight};
use crate::choices::expressions::has_failing_column;
use crate::functions::markers::mark;
use crate::inspect::needed_rows;
use crate::lineage::{Origin, origin};
use crate::probe::threshold;
use crate::trees::{RewritePlan, RewriteTree, Rewritten, project};

pub(crate) const FENCE: &str = "fence";

/// Up to this height and these nodes, DataFusion plans a query without fences in seconds.
const UNFENCED_HEIGHT_MAX: usize = 80;
const UNFENCED_NODES_MAX: usize = 10_000;

pub(crate) fn add(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    if must_let_filters_pass(&plan)? {
        return Ok(Transformed::no(plan));
    }
    plan.rewrite_up_with_subqueries(|mut operator| {
        if let LogicalPlan::Projection(projection) = &mut operator {
            fence_items(projection)?;
        }
        Ok(Transformed::yes(operator))
    })
}

/// Returns true if a fence could keep a filter from guarding an earlier step, like `1 / n`, and if
/// the plan is small enough to do without fences. DataFusion then moves its filters, which pass
/// more operators than those that `filters` moves.
fn must_let_filters_pass(plan: &LogicalPlan) -> Result<bool> {
    let (mut has_filter, mut needs_guard, mut needs_fences) = (false, false, false);
    // Measuring takes as long as a size is large. So it goes upwards, and ends at the bounds.
    plan.clone().rewrite_up_with_subqueries(|operator| {
        has_filter |= matches!(operator, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
        if !needs_fences && let LogicalPlan::Projection(projection) = &operator {
            let mut gets_fence = false;
            needs_fences = projection.expr.iter().any(|item| {
                let size = Size::from_expr(item, &projection.input);
                gets_fence |= size.is_too_large();
                size.height > UNFENCED_HEIGHT_MAX || size.inlined_nodes > UNFENCED_NODES_MAX
            });
            needs_guard |= gets_fence && has_failing_column(&projection.input);
        }
        Ok(Transformed::no(operator))
    })?;
    Ok(has_filter && needs_guard && !needs_fences)
}

fn fence_items(projection: &mut Projection) -> Result<()> {
    let (mut fenced, mut computes_others) = (Vec::new(), false);
    for item in &mut projection.expr {
        // A later step can use a computed item only after some projection has named it.
        let Expr::Alias(alias) = item else {
            computes_others |= item.try_as_col().is_none();
            continue;
        };
        let expr = &mut *alias.expr;
        let is_computed = expr.try_as_col().is_none();
        if Size::from_expr(expr, &projection.input).is_too_large() {
            *expr = fence(expr);
            fenced.push(expr);
        } else {
            computes_others |= is_computed;
        }
    }
    if fenced.is_empty() || !computes_others {
        return Ok(());
    }

    // The filter may guard another item, like `1 / n`. So it must stop below that one.
    let mut columns = projection.input.schema().columns();
    columns.retain(|column| column.name != Aggregate::INTERNAL_GROUPING_ID);
    let mut below: Vec<Expr> = columns.into_iter().map(Expr::Column).collect();
    for expr in fenced {
        let name = format!("vivat:fenced {}", below.len());
        below.push(std::mem::replace(expr, ident(&name)).alias(name));
    }
    projection.input = project(below, projection.input.clone())?;
    Ok(())
}

/// The call names the expression's columns once more. DataFusion merges two projections into a
/// higher one unless a computed column is used twice.
pub(super) fn fence(expr: &Expr) -> Expr {
    let columns = BTreeSet::from_iter(expr.column_refs());
    let mut arguments = vec![expr.clone()];
    arguments.extend(columns.into_iter().cloned().map(Expr::Column));
    mark(FENCE, Volatility::Volatile, arguments)
}

fn is_fence(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == FENCE)
}

/// Returns what an item of a projection computes.
pub(super) fn without_fences(item: &Expr) -> Result<Expr> {
    let plain = item.clone().rewrite_up(|part| {
        Ok(Transformed::yes(match part {
            Expr::ScalarFunction(mut call) if call.name() == FENCE => call.args.swap_remove(0),
            other => other.unalias(),
        }))
    });
    Ok(plain?.data)
}

/// Tells a sort how many rows are wanted, where DataFusion's rule for limits must not run.
pub(in crate::dialect) fn limit_sort(mut plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    if let LogicalPlan::Limit(limit) = &mut plan
        && let Some(rows) = needed_rows(limit)
        && let LogicalPlan::Sort(sort) = Arc::make_mut(&mut limit.input)
        && sort.fetch.is_none()
    {
        sort.fetch = Some(rows);
        return Ok(Transformed::yes(plan));
    }
    Ok(Transformed::no(plan))
}

/// Returns true for a filter or a sort whose expressions would pass a fence. Two rules carry those
/// through all projections in search of a join, also through volatile ones.
pub(in crate::dialect) fn is_above_fence(plan: &LogicalPlan) -> Result<bool> {
    match plan {
        LogicalPlan::Filter(filter) => is_fenced(&filter.input),
        LogicalPlan::Sort(sort) => is_fenced(&sort.input),
        LogicalPlan::Limit(limit) => is_above_fence(&limit.input),
        _ => Ok(false),
    }
}

/// Returns true if a plan ends with projections of which one has a fence.
pub(super) fn is_fenced(plan: &LogicalPlan) -> Result<bool> {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_fenced(&alias.input),
        LogicalPlan::Projection(projection) => {
            for item in &projection.expr {
                if item.exists(|part| Ok(is_fence(part)))? {
                    return Ok(true);
                }
            }
            is_fenced(&projection.input)
        }
        _ => Ok(false),
    }
}

/// The size of an expression after a filter has carried it down to the next fences or scans.
#[derive(Default, Clone, Copy)]
struct Size {
    height: usize,
    own_nodes: usize,
    inlined_nodes: usize,
}

impl Size {
    fn from_expr(expr: &Expr, input: &LogicalPlan) -> Self {
        match expr {
            Expr::Alias(alias) => Self::from_expr(&alias.expr, input),
            Expr::Column(column) => input
                .schema()
                .maybe_index_of_column(column)
                .map_or_else(Self::default, |index| Self::from_column(input, index)),
            _ if is_fence(expr) => Self::default(),
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) => Self::default(),
            _ => {
                let mut size = Self::default();
                for operand in operands(expr) {
                    let operand = Self::from_expr(operand, input);
                    size.height = size.height.max(operand.height);
                    size.own_nodes += operand.own_nodes + 1;
                    size.inlined_nodes += operand.inlined_nodes;
                }
                size.height += weight(expr);
                size
            }
        }
    }

    fn from_column(plan: &LogicalPlan, column: usize) -> Self {
        let sources = match origin(plan, column) {
            Some(Origin::Expression(expr, input)) => vec![Self::from_expr(expr, input)],
            Some(Origin::Columns(columns)) => columns
                .into_iter()
                .map(|(input, column)| Self::from_column(input, column))
                .collect(),
            Some(Origin::Scan(_) | Origin::Literals(_)) | None => Vec::new(),
        };
        // Each input of a union gets a filter of its own.
        let mut size = Self::default();
        for source in sources {
            size.height = size.height.max(source.height);
            size.inlined_nodes = size
                .inlined_nodes
                .max(source.own_nodes + source.inlined_nodes);
        }
        size
    }

    fn is_too_large(self) -> bool {
        self.inlined_nodes > threshold(INLINED_NODES_MAX, 4)
            || (self.inlined_nodes > 0 && self.height > HEIGHT_MAX)
    }
}
