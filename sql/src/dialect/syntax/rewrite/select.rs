//! The clauses of `select`.

use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, GroupByWithModifier, Select, SelectFlavor, SelectItem,
    SelectItemQualifiedWildcardKind, WildcardAdditionalOptions,
};

use super::{Refusal, Result, build, from, naming, refuse_if};
use crate::dialect::syntax::advice;

pub(super) fn select(select: &mut Select) -> Result {
    let Select {
        select_token: _,
        // Hints cannot change a result.
        optimizer_hints: _,
        select_modifiers: _,
        distinct: _,
        top,
        top_before_distinct: _,
        projection,
        exclude,
        into,
        from,
        lateral_views,
        prewhere,
        selection,
        connect_by,
        group_by,
        cluster_by,
        distribute_by: _,
        sort_by,
        having: _,
        named_window: _,
        qualify: _,
        window_before_qualify: _,
        value_table_mode,
        flavor,
    } = select;
    refuse_if(
        top.is_some(),
        "top",
        "write (select ... limit 3) in a set operation",
    )?;
    refuse_if(exclude.is_some(), "exclude", "write it right after `*`")?;
    refuse_if(into.is_some(), "select ... into", advice::WRITE)?;
    refuse_if(!lateral_views.is_empty(), "lateral view", advice::UNNEST)?;
    refuse_if(!connect_by.is_empty(), "connect by", advice::RECURSIVE)?;
    refuse_if(!cluster_by.is_empty(), "cluster by", "write `order by`")?;
    refuse_if(!sort_by.is_empty(), "sort by", "write `order by`")?;
    refuse_if(
        value_table_mode.is_some(),
        "select as",
        "write {'a': x} for a struct",
    )?;

    if std::mem::replace(flavor, SelectFlavor::Standard) == SelectFlavor::FromFirstNoSelect {
        projection.push(SelectItem::Wildcard(WildcardAdditionalOptions::default()));
    }
    *selection = build::conjunction(prewhere.take().into_iter().chain(selection.take()));
    projection.iter().try_for_each(item)?;

    groups(group_by, projection)?;
    from.iter_mut().try_for_each(from::joined)?;
    naming::disambiguate(select);
    Ok(())
}

pub(super) fn item(item: &SelectItem) -> Result {
    let options = match item {
        SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { expr: _, alias: _ } => {
            return Ok(());
        }
        SelectItem::ExprWithAliases {
            expr: _,
            aliases: _,
        } => {
            return Err(Refusal::unsupported(
                "as (a, b)",
                "give each column its own `as`",
            ));
        }
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(_), _) => {
            return Err(Refusal::unsupported(
                "(expression).*",
                "write unnest(expression)",
            ));
        }
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(_), options)
        | SelectItem::Wildcard(options) => options,
    };
    let WildcardAdditionalOptions {
        wildcard_token: _,
        opt_ilike,
        opt_exclude: _,
        opt_except: _,
        opt_replace: _,
        opt_rename,
        opt_alias,
    } = options;
    refuse_if(
        opt_ilike.is_some(),
        "* ilike",
        "name the columns, or write * exclude (a, b)",
    )?;
    refuse_if(
        opt_rename.is_some(),
        "* rename",
        "write * exclude (a), a as b",
    )?;
    refuse_if(opt_alias.is_some(), "* as", "name the columns")
}

fn groups(group_by: &mut GroupByExpr, items: &[SelectItem]) -> Result {
    let instead = "write `group by rollup (a, b)`";
    let (keys, modifiers) = match group_by {
        GroupByExpr::All(modifiers) => {
            return refuse_if(!modifiers.is_empty(), "group by all with rollup", instead);
        }
        GroupByExpr::Expressions(keys, modifiers) => (keys, std::mem::take(modifiers)),
    };
    refuse_if(modifiers.len() > 1, "with rollup with ...", instead)?;
    for modifier in modifiers {
        let lists = keys.iter().map(|key| vec![key.clone()]).collect();
        *keys = vec![match modifier {
            GroupByWithModifier::Rollup => Expr::Rollup(lists),
            GroupByWithModifier::Cube => Expr::Cube(lists),
            GroupByWithModifier::Totals => Expr::GroupingSets(vec![keys.clone(), Vec::new()]),
            GroupByWithModifier::GroupingSets(sets) => sets,
        }];
    }

    // Within grouping sets, DataFusion takes a position for a constant.
    for key in keys {
        let (Expr::Rollup(lists) | Expr::Cube(lists) | Expr::GroupingSets(lists)) = key else {
            continue;
        };
        for key in lists.iter_mut().flatten() {
            let Ok(position) = key.to_string().parse::<usize>() else {
                continue;
            };
            let Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, alias: _ }) =
                items.get(position.wrapping_sub(1))
            else {
                return Err(Refusal::new(format!(
                    "`select` has no item {position} to group by"
                )));
            };
            *key = expr.clone();
        }
    }
    Ok(())
}
