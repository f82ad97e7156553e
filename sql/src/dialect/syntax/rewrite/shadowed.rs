//! Decides what a name means if both a column of `from` and an item of `select` have it.
//!
//! | Where | It means |
//! |---|---|
//! | as a whole key of `order by` | the item |
//! | inside a key of `order by` | the column, or the item if the column cannot stand there |
//! | in `having`, outside aggregates | the item, unless the column is grouped |
//! | anywhere else | the column |
//!
//! DataFusion always prefers the item in `order by`, and the column in `having`.

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Ident, OrderByKind, Query, Select, SelectItem, SetExpr,
};

use super::build::without_parentheses;
use super::{build, calls, volatile};
use crate::dialect::syntax::SORT_KEY;
use crate::dialect::walk;

/// Returns true if `from` has a column of this name.
type IsColumn<'c> = &'c dyn Fn(&str) -> bool;

/// Returns the item that a name in `having` means, where DataFusion would take the column.
pub(super) fn item_in_having(
    select: &Select,
    name: &Ident,
    is_column: IsColumn<'_>,
) -> Option<Expr> {
    let item = aliased(select, &name.value)?;
    let is_this_name = |part: &Expr| matches!(part, Expr::Identifier(own) if own.span == name.span);
    let is_in_aggregate = walk::has_expr(&select.having, |part| {
        calls::is_aggregate(part) && walk::has_expr(part, is_this_name)
    });
    let has_subquery = walk::has_expr(item, |part| {
        matches!(
            part,
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. }
        )
    });
    if is_in_aggregate || has_subquery || is_grouped(select, &name.value) {
        return None;
    }
    (!volatile::calls_volatile(item) && is_column(&name.value)).then(|| item.clone())
}

fn is_grouped(select: &Select, column: &str) -> bool {
    let is_the_column = |key: &Expr| column_name(key) == Some(column);
    let is_key = match &select.group_by {
        GroupByExpr::Expressions(keys, _) => keys.iter().any(|key| match key {
            Expr::Rollup(lists) | Expr::Cube(lists) | Expr::GroupingSets(lists) => {
                lists.iter().flatten().any(is_the_column)
            }
            Expr::Tuple(list) => list.iter().any(is_the_column),
            _ => is_the_column(key),
        }),
        GroupByExpr::All(_) => false,
    };
    // A selected column may be grouped by its position or its alias.
    is_key || expressions(select).any(is_the_column)
}

/// Returns the query with the sort keys that DataFusion would misread as further items, where names
/// mean columns. It lacks its `with` and its `limit`. Returns `None` if there is no such key.
///
/// ```text
/// select -x as x from t order by abs(x)
/// select -x as x, abs(x) as key from t order by key |> select * exclude (key)
/// ```
pub(super) fn select_sort_keys(query: &Query, is_column: IsColumn<'_>) -> Option<Query> {
    let (SetExpr::Select(typed), mut order_by) = (query.body.as_ref(), query.order_by.clone()?)
    else {
        return None;
    };
    let OrderByKind::Expressions(keys) = &mut order_by.kind else {
        return None;
    };
    let mut added = Vec::new();
    for key in keys {
        if let Some(meaning) = misread(&key.expr, typed, is_column) {
            let alias = build::name(format!("{SORT_KEY} {}", added.len()));
            added.push((meaning.clone(), alias.clone()));
            key.expr = Expr::Identifier(alias);
        }
    }
    if added.is_empty() {
        return None;
    }

    let names: Vec<_> = added.iter().map(|(_, alias)| alias.to_string()).collect();
    let template = format!("select 1 |> select * exclude ({})", names.join(", "));
    let mut sorted = build::query(&template, &[]);
    *sorted.body = SetExpr::Select(Box::new(with_items(typed, added)?));
    sorted.order_by = Some(order_by);
    Some(*sorted)
}

/// Returns what a sort key means, if DataFusion may take it for something else.
fn misread<'s>(key: &'s Expr, select: &'s Select, is_column: IsColumn<'_>) -> Option<&'s Expr> {
    match without_parentheses(key) {
        Expr::Value(_) => None,
        // In `select x as old, -x as x ... order by x`, it may take `old`.
        whole @ Expr::Identifier(name) if is_redefined(select, &name.value) => {
            let is_selected = expressions(select).any(|item| item == whole);
            aliased(select, &name.value)
                .filter(|item| is_selected && !volatile::calls_volatile(*item))
        }
        _ => {
            let is_shadowed = |part: &Expr| {
                column_name(part).is_some_and(|name| is_redefined(select, name) && is_column(name))
                    || select.projection.iter().any(|item| is_cast_of(item, part))
            };
            walk::has_expr(key, is_shadowed).then_some(key)
        }
    }
}

/// Returns true if an item gives the name to something else than the column.
fn is_redefined(select: &Select, name: &str) -> bool {
    select.projection.iter().any(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } => {
            alias.value == name && column_name(expr) != Some(name)
        }
        SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) => options
            .opt_replace
            .iter()
            .flat_map(|replace| &replace.items)
            .any(|replaced| replaced.column_name.value == name),
        _ => false,
    })
}

/// DataFusion gives a cast without an alias the name of its operand.
fn is_cast_of(item: &SelectItem, operand: &Expr) -> bool {
    let SelectItem::UnnamedExpr(item) = item else {
        return false;
    };
    let name = column_name(operand);
    matches!(without_parentheses(item), Expr::Cast { .. })
        && walk::has_expr(item, |part| {
            part == operand || name.is_some() && column_name(part) == name
        })
}

/// Returns the `select` with further items, or `None` if they could change its rows. Under
/// `distinct`, `rules/distinct_keys.rs` keeps them from doing so.
fn with_items(typed: &Select, added: Vec<(Expr, Ident)>) -> Option<Select> {
    // There, DataFusion prefers the column by itself.
    if matches!(typed.distinct, Some(Distinct::On(_))) {
        return None;
    }
    let mut select = typed.clone();
    if matches!(typed.group_by, GroupByExpr::All(_)) {
        let has_wildcard = expressions(typed).count() < typed.projection.len();
        if has_wildcard {
            return None;
        }
        let positions = (1_usize..)
            .zip(expressions(typed))
            .filter(|(_, item)| !walk::has_expr(*item, calls::is_aggregate))
            .map(|(position, _)| build::number(position));
        select.group_by = GroupByExpr::Expressions(positions.collect(), Vec::new());
    }
    for (expr, alias) in added {
        select
            .projection
            .push(SelectItem::ExprWithAlias { expr, alias });
    }
    Some(select)
}

fn expressions(select: &Select) -> impl Iterator<Item = &Expr> {
    select.projection.iter().filter_map(build::item_expr)
}

fn aliased<'s>(select: &'s Select, name: &str) -> Option<&'s Expr> {
    select.projection.iter().find_map(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } if alias.value == name => Some(expr),
        _ => None,
    })
}

pub(super) fn column_name(expr: &Expr) -> Option<&str> {
    match without_parentheses(expr) {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(path) => Some(&path.last()?.value),
        _ => None,
    }
}
