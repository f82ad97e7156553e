//! DataFusion finds an expression by a name that it derives from it. These rewrites keep it from
//! confusing two expressions, or from missing one.

use std::collections::{HashMap, HashSet};

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Distinct, Expr, GroupByExpr, OrderBy, OrderByKind, Select, SelectItem,
    TableFactor, UnaryOperator,
};

use super::from::is_column;
use super::shadowed::column_name;
use super::{build, calls, macros};
use crate::dialect::walk;
use crate::source::names::unused;

pub(super) fn disambiguate(select: &mut Select) {
    name_items(&mut select.projection);
    name_subquery(select);
    tell_aggregates_apart(select);
}

/// Makes `order by 1` of the key in `select distinct x + 1 ... order by x + 1`, for which
/// DataFusion would miss `x`.
pub(super) fn number_distinct_keys(select: &Select, order_by: &mut OrderBy) {
    let (Some(Distinct::Distinct), OrderByKind::Expressions(keys)) =
        (&select.distinct, &mut order_by.kind)
    else {
        return;
    };
    // Positions after a `*` are not known yet.
    let items = select.projection.iter().map_while(build::item_expr);
    for key in keys {
        if !matches!(
            key.expr,
            Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_)
        ) && let Some(position) = items.clone().position(|item| *item == key.expr)
        {
            key.expr = build::number(position + 1);
        }
    }
}

/// In `select 2024 as year ... group by year`, DataFusion would take the number for a position. A
/// cast to its own type hides it.
pub(super) fn hide_grouped_numbers(select: &mut Select) {
    for item in &mut select.projection {
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && is_whole_number(expr)
            && walk::has_expr(
                &select.group_by,
                |key| matches!(key, Expr::Identifier(name) if name.value == alias.value),
            )
        {
            *expr = build::expr("cast($1 as bigint)", &[&*expr]);
        }
    }
}

fn is_whole_number(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner)
        | Expr::UnaryOp {
            op: UnaryOperator::Minus | UnaryOperator::Plus,
            expr: inner,
        } => is_whole_number(inner),
        Expr::Value(value) => value.to_string().parse::<i64>().is_ok(),
        _ => false,
    }
}

/// Names the computed items that `order by 2` or `order by all` means, in a query with groups.
pub(super) fn name_sort_keys(select: &mut Select, order_by: &OrderBy) {
    let OrderByKind::Expressions(keys) = &order_by.kind else {
        return;
    };
    let is_grouped =
        !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    if !is_grouped && !walk::has_expr(&select.projection, calls::is_aggregate) {
        return;
    }
    let keys: Vec<_> = keys
        .iter()
        .map(|key| key.expr.to_string().to_lowercase())
        .collect();
    let mut taken = HashSet::new();
    for (position, item) in (1_usize..).zip(&mut select.projection) {
        if let SelectItem::UnnamedExpr(expr) = item
            && !is_column(expr)
            && !calls::is_aggregate(expr)
            && keys
                .iter()
                .any(|key| key == "all" || key.parse() == Ok(position))
        {
            *item = named(expr.clone(), expr.to_string(), &mut taken);
        }
    }
}

/// `count(x)` and `count(try_cast(x as int))` would have one name, also over a window. The second
/// gets a filter that always holds.
fn tell_aggregates_apart(select: &mut Select) {
    let mut variants: HashMap<String, Vec<Expr>> = HashMap::new();
    let mut mark = |expr: &mut Expr| {
        if !calls::is_aggregate(expr) && !calls::takes_filter_over_window(expr) {
            return;
        }
        let known = variants.entry(derived_name(expr)).or_default();
        let number = known
            .iter()
            .position(|other| other == expr)
            .unwrap_or(known.len());
        known.push(expr.clone());
        if let (1.., Expr::Function(call)) = (number, expr) {
            build::add_filter(call, build::expr("$1 > 0", &[&build::number(number)]));
        }
    };
    walk::for_each_expr(&mut select.projection, &mut mark);
    walk::for_each_expr(&mut select.having, &mut mark);
    walk::for_each_expr(&mut select.qualify, &mut mark);
}

/// In `select sum(x) as x from (...) having sum(x) > 1`, DataFusion takes the last `x` for the item
/// unless the column has a table's name.
fn name_subquery(select: &mut Select) {
    // Without a name, a subquery shows the names of its tables, and the query may use them.
    let tables = std::mem::take(&mut select.from);
    let has_paths = walk::has_expr(select, |expr| matches!(expr, Expr::CompoundIdentifier(_)));
    select.from = tables;
    if (select.having.is_some() || select.qualify.is_some())
        && !has_paths
        && let [only] = select.from.as_mut_slice()
        && only.joins.is_empty()
        && let TableFactor::Derived { alias, .. } = &mut only.relation
    {
        alias.get_or_insert_with(|| build::alias(build::name("subquery")));
    }
}

/// Names the items that DataFusion would name after a rewrite, or would refuse as duplicates. To
/// it, `cast(x as text)` has the name `x`.
fn name_items(items: &mut [SelectItem]) {
    let mut taken = HashSet::new();
    let columns = items.iter().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) => Some(column_name(expr)?.to_string()),
        _ => None,
    });
    let mut columns: HashSet<String> = columns.collect();
    let mut items: Vec<_> = items.iter_mut().collect();
    // Plain columns keep their names.
    items.sort_by_key(|item| !matches!(item, SelectItem::UnnamedExpr(Expr::Identifier(_))));
    for item in items {
        let SelectItem::UnnamedExpr(expr) = item else {
            continue;
        };
        if !walk::has_expr(expr, macros::is_call)
            && !walk::has_expr(expr, is_lookup)
            && subquery_column(expr).is_none_or(|name| columns.insert(name.to_string()))
            && taken.insert(derived_name(expr).to_lowercase())
        {
            continue;
        }
        *item = named(expr.clone(), expr.to_string(), &mut taken);
    }
}

/// Returns an item with this name, or with a variant of it if the name is taken.
pub(super) fn named(expr: Expr, name: String, taken: &mut HashSet<String>) -> SelectItem {
    let alias = build::name(unused(name, taken));
    SelectItem::ExprWithAlias { expr, alias }
}

/// Returns true for a subquery like `(select name from u where u.id = t.boss)`. DataFusion names it
/// after its column, which the outer table or another lookup may have too.
fn is_lookup(expr: &Expr) -> bool {
    let has_column = |side: &Expr| walk::has_expr(side, is_column);
    let joins = |part: &Expr| {
        matches!(part, Expr::BinaryOp { left, op: BinaryOperator::Eq, right }
            if has_column(left) && has_column(right))
    };
    let Expr::Subquery(query) = expr else {
        return false;
    };
    query.body.as_select().is_some_and(|select| {
        matches!(select.projection[..], [SelectItem::UnnamedExpr(_)])
            && !walk::has_expr(&select.projection, calls::is_aggregate)
            && walk::has_expr(&select.selection, joins)
    })
}

/// Returns the name of a subquery that selects a plain column. It clashes with that of any table.
fn subquery_column(expr: &Expr) -> Option<&str> {
    let Expr::Subquery(query) = expr else {
        return None;
    };
    match query.body.as_select()?.projection.as_slice() {
        [SelectItem::UnnamedExpr(item)] => column_name(item),
        _ => None,
    }
}

fn derived_name(expr: &Expr) -> String {
    let mut uncast = expr.clone();
    walk::for_each_expr(&mut uncast, |part| {
        if let Expr::Cast {
            kind: _,
            expr: inner,
            data_type: _,
            format: _,
        }
        | Expr::Nested(inner) = part
        {
            *part = Expr::clone(inner);
        } else if is_lookup(part) {
            *part = build::text("lookup");
        } else if let Expr::Subquery(query) = part
            && let Some(select) = query.body.as_select()
        {
            *part = subquery_name(select);
        } else if let Expr::BinaryOp { op, .. } = part
            && *op == BinaryOperator::DuckIntegerDivide
        {
            *op = BinaryOperator::Divide;
        }
    });
    uncast.to_string()
}

/// A subquery is named after its item, in which plain columns get the names of their tables.
fn subquery_name(select: &Select) -> Expr {
    let is_plain = |part: &Expr| matches!(part, Expr::Identifier(_));
    match select.projection.as_slice() {
        [SelectItem::UnnamedExpr(item)] if !walk::has_expr(item, is_plain) => item.clone(),
        [SelectItem::ExprWithAlias { alias, .. }] => Expr::Identifier(alias.clone()),
        items => {
            let tables = select.from.iter().map(|table| match &table.relation {
                TableFactor::Table {
                    alias: Some(alias), ..
                }
                | TableFactor::Derived {
                    alias: Some(alias), ..
                } if table.joins.is_empty() => alias.name.to_string(),
                _ => table.to_string(),
            });
            let words = items.iter().map(ToString::to_string).chain(tables);
            build::text(Vec::from_iter(words).join(" "))
        }
    }
}
