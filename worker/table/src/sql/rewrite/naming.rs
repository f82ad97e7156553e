//! DataFusion finds an expression by a name that it derives from it. These rewrites keep it from
//! confusing two expressions, or from missing one.

use std::collections::{HashMap, HashSet};

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, OrderBy, OrderByKind, Select, SelectItem, TableFactor,
};

use super::{build, calls, macros};
use crate::source::names::unused;

pub(super) fn disambiguate(select: &mut Select) {
    name_items(&mut select.projection);
    name_subquery(select);
    if let Some(mut having) = select.having.take() {
        inline_aggregates(&mut having, select);
        select.having = Some(having);
    }
    tell_aggregates_apart(select);
}

/// Names the computed items that `order by 2` or `order by all` means, in a query with groups.
pub(super) fn name_sort_keys(select: &mut Select, order_by: &OrderBy) {
    let OrderByKind::Expressions(keys) = &order_by.kind else {
        return;
    };
    let is_grouped =
        !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    if !is_grouped && !build::has_expr(&select.projection, calls::is_aggregate) {
        return;
    }
    let keys: Vec<_> = keys
        .iter()
        .map(|key| key.expr.to_string().to_lowercase())
        .collect();
    let mut taken = HashSet::new();
    for (position, item) in (1_usize..).zip(&mut select.projection) {
        if let SelectItem::UnnamedExpr(expr) = item
            && !matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            && !calls::is_aggregate(expr)
            && keys
                .iter()
                .any(|key| key == "all" || key.parse() == Ok(position))
        {
            let alias = build::name(unused(expr.to_string(), &mut taken));
            *item = SelectItem::ExprWithAlias {
                expr: expr.clone(),
                alias,
            };
        }
    }
}

/// In `select sum(x) as x ... having x > 1`, the name means the sum unless `x` is grouped.
fn inline_aggregates(condition: &mut Expr, select: &Select) {
    match condition {
        Expr::BinaryOp { left, right, .. } => {
            inline_aggregates(left, select);
            inline_aggregates(right, select);
        }
        Expr::Nested(expr) | Expr::Between { expr, .. } => inline_aggregates(expr, select),
        Expr::Identifier(name) => {
            let is_name = |expr: &Expr| match expr {
                Expr::Identifier(other) => other.value.eq_ignore_ascii_case(&name.value),
                _ => false,
            };
            let aggregate = select.projection.iter().find_map(|item| match item {
                SelectItem::ExprWithAlias { expr, alias }
                    if alias.value.eq_ignore_ascii_case(&name.value) =>
                {
                    Some(expr)
                }
                _ => None,
            });
            if let Some(aggregate) = aggregate
                && build::has_expr(aggregate, calls::is_aggregate)
                && build::has_expr(aggregate, is_name)
                && !build::has_expr(aggregate, |part| {
                    matches!(
                        part,
                        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. }
                    )
                })
                && !build::has_expr(&select.group_by, is_name)
            {
                *condition = aggregate.clone();
            }
        }
        _ => {}
    }
}

/// `count(x)` and `count(try_cast(x as int))` would have one name. The second gets a filter that
/// always holds.
fn tell_aggregates_apart(select: &mut Select) {
    let mut variants: HashMap<String, Vec<Expr>> = HashMap::new();
    let mut mark = |expr: &mut Expr| {
        if !calls::is_aggregate(expr) {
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
    build::for_each_expr(&mut select.projection, &mut mark);
    build::for_each_expr(&mut select.having, &mut mark);
}

/// In `select sum(x) as x from (...) having sum(x) > 1`, DataFusion takes the last `x` for the item
/// unless the column has a table's name.
fn name_subquery(select: &mut Select) {
    // Without a name, a subquery shows the names of its tables, and the query may use them.
    let tables = std::mem::take(&mut select.from);
    let has_paths = build::has_expr(select, |expr| matches!(expr, Expr::CompoundIdentifier(_)));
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
    let mut items: Vec<_> = items.iter_mut().collect();
    // Plain columns keep their names.
    items.sort_by_key(|item| !matches!(item, SelectItem::UnnamedExpr(Expr::Identifier(_))));
    for item in items {
        let SelectItem::UnnamedExpr(expr) = item else {
            continue;
        };
        if !build::has_expr(expr, macros::is_call)
            && taken.insert(derived_name(expr).to_lowercase())
        {
            continue;
        }
        let alias = build::name(unused(expr.to_string(), &mut taken));
        *item = SelectItem::ExprWithAlias {
            expr: expr.clone(),
            alias,
        };
    }
}

fn derived_name(expr: &Expr) -> String {
    let mut uncast = expr.clone();
    build::for_each_expr(&mut uncast, |part| {
        if let Expr::Cast {
            kind: _,
            expr: inner,
            data_type: _,
            format: _,
        }
        | Expr::Nested(inner) = part
        {
            *part = Expr::clone(inner);
        }
    });
    uncast.to_string()
}
