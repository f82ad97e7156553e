//! Gives an aggregate to a subquery that looks up a value for the outer row. DataFusion makes a
//! join only of such subqueries.
//!
//! ```text
//! (select x from u where k = t.k)                      =>   only_value((select list(x)[1:2] ...))
//! (select x from u where k = t.k order by d limit 1)   =>   (select first(x order by d) ...)
//! ```
//!
//! `only_value` runs after the join, so a key may have several rows if no outer row asks for it.
//!
//! Other correlated subqueries keep their shape. Only some of their keys become columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Int32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, exec_err};
use datafusion::functions_aggregate::expr_fn::{array_agg, first_value};
use datafusion::functions_nested::expr_fn::array_slice;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, SkipType,
    SortExpr, Subquery, ident, lit,
};

use crate::functions::scalar;
use crate::inspect::{columns, has_one_row, needed_rows};
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

const FOUND: &str = "__found";

pub(crate) fn add_aggregates(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    let names = AliasGenerator::new();
    let rewritten = plan.rewrite_up_with_subqueries(|plan| rewrite(plan, &names))?;
    rewritten
        .data
        .rewrite_up_with_subqueries(|plan| match &plan {
            LogicalPlan::Subquery(inner) if !inner.outer_ref_columns.is_empty() => {
                let shared = shared_names(&plan)?;
                rename_keys(plan, &shared, &names)?
                    .transform_data(|plan| plan.rewrite_up(|part| rename_hidden_keys(part, &names)))
            }
            _ => compute_grouped_keys(plan, &names),
        })
}

/// Returns a column for each name that two keys have, as in `a.k = outer.x and b.k = outer.y`.
/// DataFusion would compare the first of them twice.
fn shared_names(subquery: &LogicalPlan) -> Result<Vec<Column>> {
    let (mut seen, mut shared) = (BTreeSet::new(), Vec::new());
    subquery.apply(|plan| {
        if let LogicalPlan::Filter(filter) = plan {
            let conditions = split_conjunction(&filter.predicate).into_iter();
            let correlated = conditions.filter(|condition| condition.contains_outer());
            for key in BTreeSet::from_iter(correlated.flat_map(Expr::column_refs)) {
                if !seen.insert(&key.name) {
                    shared.push(Column::new(Some("__any_table"), &key.name));
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(shared)
}

/// Gives the key of `select b.k ... where a.k = outer.k` another name. DataFusion adds the key to
/// the items, and would then compare the first column that is named `k`.
fn rename_hidden_keys(plan: LogicalPlan, names: &AliasGenerator) -> Rewritten<LogicalPlan> {
    let LogicalPlan::Projection(selected) = &plan else {
        return Ok(Transformed::no(plan));
    };
    let items = selected.schema.columns();
    plan.rewrite_children(|rows| rename_keys(rows, &items, names))
}

/// Renames each key that has the name of an item, but is another column.
fn rename_keys(
    plan: LogicalPlan,
    items: &[Column],
    names: &AliasGenerator,
) -> Rewritten<LogicalPlan> {
    let mut items = items.to_vec();
    // Such an item may be the key itself. If not, a projection within the table has renamed that.
    if let LogicalPlan::SubqueryAlias(table) = &plan {
        items.retain(|item| item.relation.as_ref() != Some(&table.alias));
    }
    let is_hidden = |key: &Column| {
        items
            .iter()
            .any(|item| item.name == key.name && item != key)
    };
    let renamed = plan.rewrite_children(|input| rename_keys(input, &items, names))?;
    renamed.transform_data(|plan| {
        move_keys(plan, names, |condition, _, added| {
            let renamed = std::mem::take(condition).rewrite_up(|mut part| {
                if part.try_as_col().is_some_and(is_hidden) {
                    added.take(&mut part);
                }
                Ok(Transformed::yes(part))
            });
            renamed.map(|renamed| *condition = renamed.data)
        })
    })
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

fn is_computed(key: &Expr, _: &DFSchema) -> bool {
    key.try_as_col().is_none()
}

fn rewrite(plan: LogicalPlan, names: &AliasGenerator) -> Rewritten<LogicalPlan> {
    // DataFusion looks for subqueries only in projections and filters.
    let needs_projection = match plan {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => false,
        LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => true,
        _ => return Ok(Transformed::no(plan)),
    };
    let preserver = NamePreserver::new(&plan);
    let mut added = AddedColumns::new(names);
    let rewritten = plan.rewrite_expressions(|expr| {
        if !expr.exists(|part| Ok(as_correlated(part).is_some()))? {
            return Ok(Transformed::no(expr));
        }
        let name = preserver.save(&expr);
        let replaced = expr.rewrite_up(|part| {
            let Some(subquery) = as_correlated(&part) else {
                return Ok(Transformed::no(part));
            };
            let mut value = look_up(subquery, names)?;
            if needs_projection {
                added.take(&mut value);
            }
            Ok(Transformed::yes(value))
        })?;
        Ok(replaced.update_data(|expr| name.restore(expr)))
    })?;
    rewritten.map_data(|plan| added.compute_below(plan))
}

fn as_correlated(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) if !subquery.outer_ref_columns.is_empty() => Some(subquery),
        _ => None,
    }
}

/// Returns what replaces a subquery.
fn look_up(subquery: &Subquery, names: &AliasGenerator) -> Result<Expr> {
    let with_plan = |plan| Expr::ScalarSubquery(subquery.with_plan(Arc::new(plan)));
    // DataFusion converts the texts of Parquet above the limit.
    if let LogicalPlan::Projection(top) = &*subquery.subquery
        && matches!(*top.input, LogicalPlan::Limit(_))
        && let Expr::Cast(mut text) = top.expr[0].clone().unalias()
        && columns(&top.input) == [Expr::clone(&text.expr)]
    {
        *text.expr = look_up(&subquery.with_plan(top.input.clone()), names)?;
        return Ok(Expr::Cast(text));
    }
    let plan = LogicalPlan::clone(&subquery.subquery);
    let plan = plan
        .rewrite_up(|part| compute_keys(part, names, is_computed))?
        .data;
    if let LogicalPlan::Limit(limit) = &plan
        && needed_rows(limit) == Some(1)
        && matches!(limit.get_skip_type()?, SkipType::Literal(0))
    {
        return first_row(&limit.input).map(with_plan);
    }
    if has_one_row(&plan) || is_aggregated(&plan) {
        return Ok(with_plan(plan));
    }

    let data_type = plan.schema().field(0).data_type().clone();
    let operands = vec![DataType::new_list(data_type.clone(), true)];
    let function = scalar("only_value", operands, data_type, only_value);
    let first_two = array_slice(ident(FOUND), lit(1_i64), lit(2_i64), None);
    let (rows, value, _) = without_sort(&plan);
    let found = aggregate(rows, array_agg(value), first_two)?;
    Ok(function.call(vec![with_plan(found)]))
}

fn is_aggregated(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.inputs().into_iter().all(is_aggregated)
        }
        LogicalPlan::Filter(having) => matches!(*having.input, LogicalPlan::Aggregate(_)),
        LogicalPlan::Aggregate(groups) => !groups.aggr_expr.is_empty(),
        _ => false,
    }
}

fn first_column(plan: &LogicalPlan) -> Expr {
    plan.schema().qualified_field(0).into()
}

fn first_row(plan: &LogicalPlan) -> Result<LogicalPlan> {
    let (rows, value, order) = without_sort(plan);
    // An aggregate has a row without a match too, which a second aggregate would lose.
    if has_one_row(plan) {
        return LogicalPlanBuilder::from(rows.clone())
            .project([value])?
            .build();
    }
    aggregate(rows, first_value(value, order), ident(FOUND))
}

/// Returns the rows of a subquery, the value that it selects from them, and its sort keys.
fn without_sort(plan: &LogicalPlan) -> (&LogicalPlan, Expr, Vec<SortExpr>) {
    match plan {
        LogicalPlan::Sort(sort) => (&*sort.input, first_column(plan), sort.expr.clone()),
        LogicalPlan::Projection(selected) if let LogicalPlan::Sort(sort) = &*selected.input => {
            let value = selected.expr[0].clone().unalias();
            (&*sort.input, value, sort.expr.clone())
        }
        _ => (plan, first_column(plan), Vec::new()),
    }
}

/// `result` finds the value of `call` in the column [`FOUND`].
fn aggregate(rows: &LogicalPlan, call: Expr, result: Expr) -> Result<LogicalPlan> {
    LogicalPlanBuilder::from(rows.clone())
        .aggregate(Vec::<Expr>::new(), [call.alias(FOUND)])?
        .project([result.alias("__value")])?
        .build()
}

/// Makes a column of the left side of `lower(name) = outer.name`. DataFusion groups by columns, so
/// it refuses such a key. With a cast as the key, it would repeat outer rows.
fn compute_keys(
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
struct AddedColumns<'n> {
    names: &'n AliasGenerator,
    values: Vec<Expr>,
}

impl<'n> AddedColumns<'n> {
    fn new(names: &'n AliasGenerator) -> Self {
        let values = Vec::new();
        Self { names, values }
    }

    /// Leaves a column in the place of the expression.
    fn take(&mut self, expr: &mut Expr) {
        let name = self.names.next("__lookup");
        let value = std::mem::replace(expr, ident(&name));
        self.values.push(value.alias(name));
    }

    /// The result has the columns that `plan` had.
    fn compute_below(self, plan: LogicalPlan) -> Result<LogicalPlan> {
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

fn only_value(arguments: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(arguments)?;
    let lists = arrays[0].as_list::<i32>();
    let position = |row| match lists.value_length(row) {
        _ if arrays[0].is_null(row) => Ok(None),
        0 => Ok(None),
        1 => Ok(Some(lists.value_offsets()[row])),
        _ => exec_err!(
            "a subquery must give one value, but found several rows, such as {:.100}: \
             add `order by ... limit 1`, or an aggregate like max",
            array_value_to_string(lists, row)?
        ),
    };
    let positions: Int32Array = (0..arrays[0].len()).map(position).collect::<Result<_>>()?;
    Ok(take(lists.values(), &positions, None)?.into())
}
