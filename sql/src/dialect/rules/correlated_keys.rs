//! Makes columns of some keys of correlated subqueries. A key is what a subquery compares with the
//! outer row, like `u.k` in `where u.k = t.k`.
//!
//! DataFusion moves such a condition to the top of the subquery, and adds the key to each operator
//! on the way. That goes wrong for a computed key, and for one whose name is not unique.
//!
//! ```text
//! select b.k from a, b where a.k = t.k
//!   =>   select b.k from (select *, a.k as key from a, b) where key = t.k
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DataFusionError, Result, plan_err};
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Projection, ident,
    lit,
};

use super::lateral::check_distinct;
use crate::inspect::{columns, has_expression};
use crate::trees::{RewriteTree, Rewritten};

/// Rewrites one operator, after all that is below it.
pub(super) fn prepare_keys(plan: LogicalPlan, names: &AliasGenerator) -> Rewritten<LogicalPlan> {
    if let LogicalPlan::Subquery(_) = plan {
        // Of `a.k = t.x and b.k = t.y`, DataFusion would compare `a.k` twice.
        let keys = counted_keys(&plan)?;
        let is_shared =
            |key: &Column, _: &Column| keys.iter().filter(|name| **name == key.name).count() > 1;
        return plan.rewrite_children(|rows| rename_keys(rows, &is_shared, names));
    }
    // Only a lateral subquery is an input. DataFusion finds its keys with their tables' names.
    let has_other_table = |key: &Column, above: &Column| key.relation.is_some() && key != above;
    plan.rewrite_children(|input| {
        if !matches!(input, LogicalPlan::Subquery(_)) {
            return Ok(Transformed::no(input));
        }
        let lateral = input.rewrite_children(|rows| rename_keys(rows, &has_other_table, names))?;
        check_distinct(&lateral.data).map(|()| lateral)
    })?
    .transform_data(|plan| compute_grouped_keys(plan, names))
}

/// Names the cause if DataFusion has lost or doubled a column of a correlated subquery. All names
/// were found when the plan was built, so the user has not misspelled one.
pub(crate) fn explain<T>(error: DataFusionError, plan: &LogicalPlan) -> Result<T> {
    let is_outer = |part: &Expr| matches!(part, Expr::OuterReferenceColumn(..));
    if matches!(error.find_root(), DataFusionError::SchemaError(..))
        && has_expression(plan, is_outer)?
    {
        return plan_err!(
            "this subquery's use of the outer row is not supported within a further subquery, or \
             before further steps like a second aggregate: compare after those steps, or write a \
             join"
        );
    }
    Err(error)
}

/// Returns the name of each key of a subquery, once for each copy of its table. DataFusion notes
/// keys by their tables, and cannot tell equal ones apart.
fn counted_keys(subquery: &LogicalPlan) -> Result<Vec<String>> {
    let mut operators = Vec::new();
    subquery.apply(|part| {
        operators.push(part);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let mut keys = Vec::new();
    for filter in &operators {
        for name in key_names(filter) {
            let copies = operators
                .iter()
                .filter(|table| filter.inputs() == [**table]);
            keys.extend(copies.map(|_| name.clone()));
        }
    }
    Ok(keys)
}

/// Returns the names of a filter's keys, once for each key. Other operators have none.
fn key_names(plan: &LogicalPlan) -> Vec<String> {
    let LogicalPlan::Filter(filter) = plan else {
        return Vec::new();
    };
    let conditions = split_conjunction(&filter.predicate).into_iter();
    let correlated = conditions.filter(|condition| condition.contains_outer());
    let keys = BTreeSet::from_iter(correlated.flat_map(Expr::column_refs));
    keys.into_iter().map(|key| key.name.clone()).collect()
}

/// Gives a unique name to each key that would be lost on its way up. In
/// `select b.k ... where a.k = t.k`, DataFusion would compare the first column that is named `k`.
///
/// `is_lost` gets a key as its filter names it, and as it is named above `plan`.
fn rename_keys(
    plan: LogicalPlan,
    is_lost: &dyn Fn(&Column, &Column) -> bool,
    names: &AliasGenerator,
) -> Rewritten<LogicalPlan> {
    if let LogicalPlan::Subquery(_) = plan {
        return Ok(Transformed::no(plan));
    }
    let operator = plan.clone();
    let is_lost_below = |key: &Column, below: &Column| match &operator {
        LogicalPlan::Projection(selected) => {
            let hides = |item: &Expr| {
                item.try_as_col() != Some(below) && item.qualified_name().1 == below.name
            };
            selected.expr.iter().any(hides) || is_lost(key, below)
        }
        LogicalPlan::SubqueryAlias(table) => {
            is_lost(key, &below.with_relation(table.alias.clone()))
        }
        LogicalPlan::Join(join) => !join.schema.has_column(below) || is_lost(key, below),
        _ => is_lost(key, below),
    };
    let renamed = plan.rewrite_children(|input| rename_keys(input, &is_lost_below, names))?;
    if let LogicalPlan::Join(_) = operator {
        return renamed.transform_data(|join| select_keys(join, &mut Vec::new()));
    }
    renamed.transform_data(|plan| {
        move_keys(plan, names, |condition, _, added| {
            let renamed = std::mem::take(condition).rewrite_up(|mut part| {
                if part.try_as_col().is_some_and(|key| is_lost(key, key)) {
                    added.take(&mut part);
                }
                Ok(Transformed::yes(part))
            });
            renamed.map(|renamed| *condition = renamed.data)
        })
    })
}

/// Adds the keys to the columns of a join, which DataFusion does not, and their names to `keys`.
///
/// It stops where a further column would change the rows, as at `distinct` or a total.
fn select_keys(plan: LogicalPlan, keys: &mut Vec<String>) -> Rewritten<LogicalPlan> {
    let lets_keys_pass = match &plan {
        LogicalPlan::Aggregate(groups) => {
            let has_plain_groups = !matches!(groups.group_expr[..], [] | [Expr::GroupingSet(_)]);
            has_plain_groups && !groups.aggr_expr.is_empty()
        }
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => true,
        other => matches!(
            other,
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)
        ),
    };
    if !lets_keys_pass {
        return Ok(Transformed::no(plan));
    }
    let mut own = key_names(&plan);
    let plan = plan
        .rewrite_children(|input| select_keys(input, &mut own))?
        .data;
    keys.extend_from_slice(&own);
    if own.is_empty() {
        return Ok(Transformed::no(plan));
    }

    own.retain(|name| !plan.schema().has_column_with_unqualified_name(name));
    let below = plan.inputs()[0].schema().iter();
    let missing = below.filter(|(_, field)| own.contains(field.name()));
    let missing = Vec::from_iter(missing.map(Expr::from));
    Ok(Transformed::yes(match plan {
        LogicalPlan::Projection(selected) => {
            let items = [selected.expr, missing].concat();
            LogicalPlan::Projection(Projection::try_new(items, selected.input)?)
        }
        LogicalPlan::Aggregate(groups) => {
            let wider = [groups.group_expr, missing].concat();
            LogicalPlan::Aggregate(Aggregate::try_new(groups.input, wider, groups.aggr_expr)?)
        }
        other => other.recompute_schema()?,
    }))
}

/// Makes a column of the cast in `where price::int = outer.n`, below an aggregate or a window.
/// Below `distinct`, it does so for any computed key.
///
/// DataFusion would group by `price`, so 1.1 and 1.2 would be two groups for one outer row. With a
/// watch in the cast, it would refuse the subquery.
fn compute_grouped_keys(plan: LogicalPlan, names: &AliasGenerator) -> Rewritten<LogicalPlan> {
    let needs_column = match &plan {
        LogicalPlan::Distinct(_) => is_computed,
        LogicalPlan::Aggregate(aggregate) if aggregate.aggr_expr.is_empty() => is_computed,
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => is_cast_column,
        _ => return Ok(Transformed::no(plan)),
    };
    plan.rewrite_children(|rows| rows.rewrite_up(|part| compute_keys(part, names, needs_column)))
}

/// Returns true for the cast of a column that may make two of its values equal. One from an integer
/// to another exact number cannot, and coercion adds those all the time.
fn is_cast_column(key: &Expr, schema: &DFSchema) -> bool {
    let Expr::Cast(cast) = key else {
        return false;
    };
    let target = cast.field.data_type();
    let is_exact = target.is_integer() || target.is_decimal();
    cast.expr.try_as_col().is_some()
        && cast
            .expr
            .get_type(schema)
            .is_ok_and(|given| !(given.is_integer() && is_exact))
}

pub(super) fn is_computed(key: &Expr, _: &DFSchema) -> bool {
    key.try_as_col().is_none()
}

/// Makes a column of `lower(name)` in `lower(name) = outer.name`. DataFusion groups by columns, so
/// it refuses such a key. With a cast as the key, it would repeat outer rows.
pub(super) fn compute_keys(
    plan: LogicalPlan,
    names: &AliasGenerator,
    needs_column: fn(&Expr, &DFSchema) -> bool,
) -> Rewritten<LogicalPlan> {
    move_keys(plan, names, |condition, schema, added| {
        if let Expr::BinaryExpr(equality) = condition
            && is_equality(equality.op)
        {
            [&mut *equality.left, &mut *equality.right]
                .into_iter()
                .filter(|side| side.any_column_refs() && !side.contains_outer())
                .filter(|side| needs_column(side, schema))
                .for_each(|key| added.take(key));
        }
        Ok(())
    })
}

/// Lets `take_keys` move parts of each condition on the outer row into columns below its filter.
fn move_keys(
    plan: LogicalPlan,
    names: &AliasGenerator,
    take_keys: impl Fn(&mut Expr, &DFSchema, &mut AddedColumns<'_>) -> Result<()>,
) -> Rewritten<LogicalPlan> {
    let mut filter = match plan {
        LogicalPlan::Filter(filter) if filter.predicate.contains_outer() => filter,
        other => return Ok(Transformed::no(other)),
    };
    let (mut correlated, own): (Vec<_>, Vec<_>) = split_conjunction_owned(filter.predicate.clone())
        .into_iter()
        .partition(Expr::contains_outer);
    let mut added = AddedColumns::new(names);
    for condition in &mut correlated {
        take_keys(condition, filter.input.schema(), &mut added)?;
    }
    if added.values.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Filter(filter)));
    }

    // The other conditions come first, because they may guard a cast.
    if let Some(own) = conjunction(own) {
        let rows = LogicalPlanBuilder::from(filter.input).filter(own)?;
        filter.input = Arc::new(rows.build()?);
    }
    filter.predicate = conjunction(correlated).unwrap_or_else(|| lit(true));
    added
        .compute_below(LogicalPlan::Filter(filter))
        .map(Transformed::yes)
}

pub(super) fn is_equality(operator: Operator) -> bool {
    matches!(operator, Operator::Eq | Operator::IsNotDistinctFrom)
}

/// Expressions that move from an operator into a projection below it.
pub(super) struct AddedColumns<'n> {
    names: &'n AliasGenerator,
    values: Vec<Expr>,
}

impl<'n> AddedColumns<'n> {
    pub(super) fn new(names: &'n AliasGenerator) -> Self {
        let values = Vec::new();
        Self { names, values }
    }

    /// Leaves a column in the place of the expression.
    pub(super) fn take(&mut self, expr: &mut Expr) {
        let name = self.names.next("__lookup");
        let value = std::mem::replace(expr, ident(&name));
        self.values.push(value.alias(name));
    }

    /// The result has the columns that `plan` had.
    pub(super) fn compute_below(self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if self.values.is_empty() {
            return Ok(plan);
        }
        let visible = columns(&plan);
        let extended = plan.rewrite_children(|input| {
            let columns = columns(&input).into_iter();
            LogicalPlanBuilder::from(input)
                .project(columns.chain(self.values.clone()))?
                .build()
                .map(Transformed::yes)
        })?;
        LogicalPlanBuilder::from(extended.data.recompute_schema()?)
            .project(visible)?
            .build()
    }
}
