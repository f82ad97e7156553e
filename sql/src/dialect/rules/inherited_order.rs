//! Hands the `order by` of a subquery to whatever depends on the order of its rows and names none:
//! `first`, `list`, `row_number() over ()`, `distinct on` and the like.
//!
//! DataFusion drops such a sort, and a shuffle would undo it. So its keys travel with the rows.
//!
//! ```text
//! Aggregate: first(price)          Aggregate: first(price order by key desc, tie)
//!   Projection: price         =>     Projection: price, key, tie
//!     Sort: day desc                   Projection: *, day as key, arrival() as tie
//!                                        Sort: day desc
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::arrow::array::UInt64Array;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::ptr_eq::PtrEq;
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Distinct, DistinctOn, Expr, LogicalPlan, MaterializedCte,
    MaterializedCtePlan, MaterializedCteScan, Projection, ScalarFunctionArgs, Signature, Sort,
    SortExpr, Volatility, Window, WindowFrameUnits,
};

use crate::functions::adapters::Computation;
use crate::inspect::{BY_POSITION, columns, depends_on_order, has_expression};
use crate::trees::{RewritePlan, RewriteTree, Rewritten, project};

pub(crate) fn hand_on(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    // Counting the operators that have got an order makes the names of their keys unique.
    let mut operators = 0;
    plan.transform_down_with_subqueries(|plan| {
        let ordered = match &plan {
            LogicalPlan::Aggregate(aggregate)
                if aggregate.aggr_expr.iter().any(lacks_order)
                    && let Some(input) = Ordered::from_plan(&aggregate.input, operators)? =>
            {
                input.aggregate(aggregate)?
            }
            LogicalPlan::Window(window)
                if window.window_expr.iter().any(lacks_order)
                    && let Some(input) = Ordered::from_plan(&window.input, operators)? =>
            {
                input.window(window)?
            }
            LogicalPlan::Distinct(Distinct::On(distinct))
                if let Some(input) = Ordered::from_plan(&distinct.input, operators)? =>
            {
                input.distinct_on(distinct.clone())
            }
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(table))
                if may_want_order(&table.continuation)?
                    && let Some(rows) = Ordered::from_plan(&table.cte, operators)? =>
            {
                rows.materialized(table)?
            }
            _ => return Ok(Transformed::no(plan)),
        };
        operators += 1;
        Ok(Transformed::yes(ordered))
    })
}

/// Returns true if a plan may need the rows of a materialized table in their order.
fn may_want_order(plan: &LogicalPlan) -> Result<bool> {
    let ended = plan.apply_with_subqueries(|plan| {
        Ok(match plan {
            LogicalPlan::Distinct(Distinct::On(_)) => TreeNodeRecursion::Stop,
            LogicalPlan::Limit(limit) if passes_stored_rows(&limit.input) => {
                TreeNodeRecursion::Stop
            }
            _ => TreeNodeRecursion::Continue,
        })
    })?;
    Ok(ended == TreeNodeRecursion::Stop
        || passes_stored_rows(plan)
        || has_expression(plan, lacks_order)?)
}

fn passes_stored_rows(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(_)) => true,
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_))
        | LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_) => plan.inputs().pop().is_some_and(passes_stored_rows),
        _ => false,
    }
}

fn lacks_order(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => lacks_order(&alias.expr),
        Expr::AggregateFunction(call) => {
            BY_POSITION.contains(&call.func.name())
                && call.params.order_by.is_empty()
                && !call.params.distinct
        }
        Expr::WindowFunction(window) => {
            window.params.order_by.is_empty()
                && window.params.window_frame.units == WindowFrameUnits::Rows
                && depends_on_order(call)
        }
        _ => false,
    }
}

/// A plan with a further column for each key by which its rows are sorted.
struct Ordered {
    plan: Arc<LogicalPlan>,
    keys: Vec<SortExpr>,
}

impl Ordered {
    /// Returns `None` if the rows have no order.
    fn from_plan(plan: &LogicalPlan, operators: usize) -> Result<Option<Self>> {
        match plan {
            LogicalPlan::Sort(sort) => {
                let mut columns = columns(plan);
                let keys = add_keys(&mut columns, &sort.expr, operators);
                let plan = project(columns, Arc::new(plan.clone()))?;
                Self { plan, keys }.with_arrival(operators)
            }
            LogicalPlan::Distinct(Distinct::On(distinct))
                if let Some(order) = &distinct.sort_expr =>
            {
                let mut columns = distinct.select_expr.clone();
                let keys = add_keys(&mut columns, order, operators);
                let (on, input) = (distinct.on_expr.clone(), distinct.input.clone());
                let wider = DistinctOn::try_new(on, columns, Some(order.clone()), input)?;
                Ok(Self::new(LogicalPlan::Distinct(Distinct::On(wider)), keys))
            }
            LogicalPlan::Unnest(_) => match Self::from_first_ordered_input(plan, operators)? {
                Some(rows) => rows.with_arrival(operators),
                None => Ok(None),
            },
            LogicalPlan::Projection(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Window(_)
            | LogicalPlan::Join(_) => Self::from_first_ordered_input(plan, operators),
            _ => Ok(None),
        }
    }

    fn from_first_ordered_input(plan: &LogicalPlan, operators: usize) -> Result<Option<Self>> {
        let mut keys = Vec::new();
        let mut wider = plan.clone().rewrite_children(|input| {
            if keys.is_empty()
                && let Some(ordered) = Self::from_plan(&input, operators)?
            {
                keys = ordered.keys;
                return Ok(Transformed::yes(Arc::unwrap_or_clone(ordered.plan)));
            }
            Ok(Transformed::no(input))
        })?;
        if !wider.transformed {
            return Ok(None);
        }
        if let LogicalPlan::Projection(projection) = &mut wider.data {
            projection
                .expr
                .extend(keys.iter().map(|key| key.expr.clone()));
        }
        Ok(Self::new(wider.data.recompute_schema()?, keys))
    }

    /// Finds the keys among the plan's columns. A semi join has lost those of its other side.
    fn new(plan: LogicalPlan, mut keys: Vec<SortExpr>) -> Option<Self> {
        for key in &mut keys {
            let name = &key.expr.try_as_col()?.name;
            let column = plan
                .schema()
                .iter()
                .find(|(_, field)| field.name() == name)?;
            key.expr = Expr::from(column);
        }
        Some(Self {
            plan: Arc::new(plan),
            keys,
        })
    }

    /// Adds a last key that keeps tied rows as they come. Without it, `first` and `last` could give
    /// the same row, and the items of `unnest` would lose their order.
    fn with_arrival(mut self, operators: usize) -> Result<Option<Self>> {
        let name = format!("vivat:tie {operators} {}", self.keys.len());
        let mut columns = columns(&self.plan);
        columns.push(Arrival::call().alias(&name));
        self.keys
            .push(Expr::Column(Column::new_unqualified(name)).sort(true, false));
        let wider = Projection::try_new(columns, self.plan)?;
        Ok(Self::new(LogicalPlan::Projection(wider), self.keys))
    }

    /// Stores the keys with a table's rows, and lets each reader sort by them. To compute the table
    /// again for one reader could pick other rows among ties.
    fn materialized(self, table: &MaterializedCte) -> Result<LogicalPlan> {
        let scan = MaterializedCteScan::new(table.id, &table.name, self.plan.schema().clone());
        let sorted = Arc::new(LogicalPlan::Sort(Sort {
            expr: self.keys,
            input: Arc::new(LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(
                scan,
            ))),
            fetch: None,
        }));
        let readers =
            LogicalPlan::clone(&table.continuation).rewrite_up_with_subqueries(|plan| {
                Ok(match &plan {
                    LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan))
                        if scan.id == table.id =>
                    {
                        let without_keys = Projection::try_new(columns(&plan), sorted.clone())?;
                        Transformed::yes(LogicalPlan::Projection(without_keys))
                    }
                    _ => Transformed::no(plan),
                })
            })?;
        let table = table.with_new_inputs(self.plan, Arc::new(readers.data));
        Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(
            table,
        )))
    }

    fn aggregate(self, aggregate: &Aggregate) -> Result<LogicalPlan> {
        let calls = aggregate
            .aggr_expr
            .iter()
            .map(|call| self.ordered_call(call))
            .collect();
        Aggregate::try_new(self.plan, aggregate.group_expr.clone(), calls)
            .map(LogicalPlan::Aggregate)
    }

    fn window(self, window: &Window) -> Result<LogicalPlan> {
        // The calls of one operator must have the same order.
        let (unordered, others): (Vec<_>, Vec<_>) =
            window.window_expr.iter().cloned().partition(lacks_order);
        let ordered = unordered
            .iter()
            .map(|call| self.ordered_call(call))
            .collect();
        let mut plan = self.plan;
        for calls in [ordered, others] {
            if !Vec::is_empty(&calls) {
                plan = Arc::new(LogicalPlan::Window(Window::try_new(calls, plan)?));
            }
        }
        let columns = window.schema.iter().map(Expr::from).collect();
        Projection::try_new(columns, plan).map(LogicalPlan::Projection)
    }

    fn distinct_on(self, mut distinct: DistinctOn) -> LogicalPlan {
        let by_groups = distinct
            .on_expr
            .iter()
            .map(|key| key.clone().sort(true, false));
        distinct
            .sort_expr
            .get_or_insert_with(|| by_groups.collect())
            .extend(self.keys);
        distinct.input = self.plan;
        LogicalPlan::Distinct(Distinct::On(distinct))
    }

    /// Returns the call under its old name, with these keys if it lacks an order.
    fn ordered_call(&self, call: &Expr) -> Expr {
        if !lacks_order(call) {
            return call.clone();
        }
        let mut ordered = call.clone().unalias_nested().data;
        match &mut ordered {
            Expr::AggregateFunction(call) => {
                call.params.order_by.clone_from(&self.keys);
                // DataFusion's `any_value` ignores its order.
                if call.func.name() == "any_value" {
                    call.func = first_value_udaf();
                    call.params.null_treatment = Some(NullTreatment::IgnoreNulls);
                }
            }
            Expr::WindowFunction(call) => call.params.order_by.clone_from(&self.keys),
            _ => {}
        }
        NamePreserver::new_for_projection()
            .save(call)
            .restore(ordered)
    }
}

/// Appends a column for each key, and returns the same order by those columns.
fn add_keys(columns: &mut Vec<Expr>, order: &[SortExpr], operator: usize) -> Vec<SortExpr> {
    let mut keys = Vec::new();
    for (position, key) in order.iter().enumerate() {
        let name = format!("vivat:order {operator} {position}");
        columns.push(key.expr.clone().unalias().alias(&name));
        keys.push(key.with_expr(Expr::Column(Column::new_unqualified(name))));
    }
    keys
}

/// Gives the rows of each task rising numbers. Between tasks, the numbers mean nothing.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Arrival {
    next: PtrEq<Arc<AtomicU64>>,
}

impl Arrival {
    fn call() -> Expr {
        let next = Arc::new(AtomicU64::new(0)).into();
        let signature = Signature::nullary(Volatility::Volatile);
        let function = Self { next }.into_function("arrival", signature, DataType::UInt64);
        function.call(Vec::new())
    }
}

impl Computation for Arrival {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows as u64;
        let first = self.next.fetch_add(rows, Ordering::Relaxed);
        Ok(ColumnarValue::Array(Arc::new(
            UInt64Array::from_iter_values(first..first + rows),
        )))
    }
}
