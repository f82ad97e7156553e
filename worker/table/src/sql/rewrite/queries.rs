//! The clauses of queries and of `select`.

use std::collections::HashSet;

use datafusion::sql::sqlparser::ast::{
    Cte, CteAsMaterialized, Expr, Fetch, GroupByExpr, GroupByWithModifier, LimitClause, OrderBy,
    OrderByExpr, OrderByOptions, OrderBySort, PipeOperator, Query, Select, SelectFlavor,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, SetOperator, TableFactor, Top,
    TopQuantity, Values, WildcardAdditionalOptions, With,
};
use datafusion::sql::sqlparser::tokenizer::Location;

use super::{Refusal, Result, build, from, macros, refuse_if};
use crate::sql::advice;

const RANK: &str = "write `qualify rank() over (order by x) <= 3`";
const FILL: &str = "join with generate_series(first, last)";

pub(super) fn query(query: &mut Query, materialized: &[Location]) -> Result {
    let Query {
        with,
        body,
        order_by,
        limit_clause,
        fetch,
        // A query fails if its files change, so it needs no lock.
        locks: _,
        for_clause,
        settings,
        format_clause,
        pipe_operators,
    } = query;
    if let Some(clause) = for_clause {
        return Err(Refusal::unsupported(
            &clause.to_string().to_lowercase(),
            advice::FORMAT,
        ));
    }
    refuse_if(format_clause.is_some(), "format", advice::FORMAT)?;
    refuse_if(
        settings.is_some(),
        "settings",
        "see the flags in `vivat sql --help`",
    )?;
    if let Some(With {
        with_token: _,
        recursive: _,
        cte_tables,
    }) = with
    {
        cte_tables
            .iter_mut()
            .try_for_each(|table| common_table(table, materialized))?;
    }
    if let Some(OrderBy {
        kind: _,
        interpolate,
    }) = order_by
    {
        refuse_if(interpolate.is_some(), "interpolate", FILL)?;
    }

    if let SetExpr::Select(select) = body.as_mut()
        && let Some(Top {
            with_ties,
            percent,
            quantity,
        }) = select.top.take()
    {
        let quantity = quantity.map(|rows| match rows {
            TopQuantity::Expr(rows) => rows,
            TopQuantity::Constant(rows) => build::number(rows),
        });
        add_limit(
            limit_clause,
            Fetch {
                with_ties,
                percent,
                quantity,
            },
        )?;
    }
    if let Some(fetch) = fetch.take() {
        add_limit(limit_clause, fetch)?;
    }
    match limit_clause {
        Some(LimitClause::LimitOffset {
            limit: _,
            offset: _,
            limit_by,
        }) => {
            let instead = "write `qualify row_number() over (partition by k order by x) <= 3`";
            refuse_if(!limit_by.is_empty(), "limit ... by", instead)?;
        }
        Some(LimitClause::OffsetCommaLimit {
            offset: _,
            limit: _,
        })
        | None => {}
    }

    pipe_operators.iter_mut().try_for_each(pipe_operator)?;
    set_expression(body)
}

fn common_table(table: &mut Cte, ends: &[Location]) -> Result {
    let Cte {
        alias,
        query: _,
        from,
        materialized,
        closing_paren_token,
    } = table;
    refuse_if(from.is_some(), "from", "write `select * from` after `with`")?;
    if ends.contains(&closing_paren_token.0.span.start) {
        *materialized = Some(CteAsMaterialized::Materialized);
    }
    from::alias(alias)
}

/// Makes `limit` of `fetch first` or `top`.
fn add_limit(clause: &mut Option<LimitClause>, fetch: Fetch) -> Result {
    let Fetch {
        with_ties,
        percent,
        quantity,
    } = fetch;
    refuse_if(with_ties, "with ties", RANK)?;
    refuse_if(
        percent,
        "percent",
        "write `qualify cume_dist() over (order by x) <= 0.1`",
    )?;
    let unlimited = LimitClause::LimitOffset {
        limit: None,
        offset: None,
        limit_by: Vec::new(),
    };
    let LimitClause::LimitOffset {
        limit: limit @ None,
        offset: _,
        limit_by: _,
    } = clause.get_or_insert(unlimited)
    else {
        return Err(Refusal::new(
            "a query takes only one of `limit`, `fetch` and `top`",
        ));
    };
    *limit = Some(quantity.unwrap_or_else(|| build::number(1)));
    Ok(())
}

fn set_expression(body: &mut SetExpr) -> Result {
    match body {
        SetExpr::Select(_)
        | SetExpr::Query(_)
        | SetExpr::Values(Values {
            explicit_row: _,
            value_keyword: _,
            rows: _,
        }) => Ok(()),
        SetExpr::SetOperation {
            left,
            op,
            set_quantifier: _,
            right,
        } => {
            if *op == SetOperator::Minus {
                *op = SetOperator::Except;
            }
            set_expression(left)?;
            set_expression(right)
        }
        SetExpr::Table(_) => Err(Refusal::unsupported("table", "write `from t`")),
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
            Err(super::statements::not_a_query())
        }
    }
}

fn pipe_operator(operator: &mut PipeOperator) -> Result {
    match operator {
        PipeOperator::Limit { expr: _, offset: _ }
        | PipeOperator::Where { expr: _ }
        | PipeOperator::OrderBy { exprs: _ }
        | PipeOperator::As { alias: _ }
        | PipeOperator::Union {
            set_quantifier: _,
            queries: _,
        }
        | PipeOperator::Intersect {
            set_quantifier: _,
            queries: _,
        }
        | PipeOperator::Except {
            set_quantifier: _,
            queries: _,
        } => Ok(()),
        PipeOperator::Select { exprs } | PipeOperator::Extend { exprs } => {
            exprs.iter().try_for_each(item)
        }
        PipeOperator::Aggregate {
            full_table_exprs,
            group_by_expr,
        } => {
            let mut columns = full_table_exprs.iter().chain(group_by_expr.iter());
            let is_ordered = columns.any(|column| column.order_by != OrderByOptions::default());
            refuse_if(is_ordered, "|> aggregate ... desc", "add `|> order by`")
        }
        PipeOperator::Join(join) => {
            from::join(join)?;
            let loses_keys = super::using::needs_right_keys(join);
            refuse_if(
                loses_keys,
                "|> full or right join ... using",
                "write `on a.k = b.k`",
            )
        }
        other => {
            let text = other.to_string().to_lowercase();
            let name = format!("|> {}", text.split([' ', '(']).next().unwrap_or_default());
            Err(Refusal::unsupported(&name, "write `|> select`"))
        }
    }
}

pub(super) fn sort_key(key: &OrderByExpr) -> Result {
    let OrderByExpr {
        expr: _,
        options: OrderByOptions {
            sort,
            nulls_first: _,
        },
        with_fill,
    } = key;
    let has_operator = matches!(sort, Some(OrderBySort::Using(_)));
    refuse_if(has_operator, "order by ... using", "write `asc` or `desc`")?;
    refuse_if(with_fill.is_some(), "with fill", FILL)
}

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
    if let Some(first) = prewhere.take() {
        *selection = Some(match selection {
            Some(second) => build::expr("$1 and $2", &[&first, second]),
            None => first,
        });
    }
    projection.iter().try_for_each(item)?;
    name_items(projection);
    groups(group_by, projection)?;
    from.iter_mut().try_for_each(from::joined)?;
    name_subquery(select);
    Ok(())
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

fn item(item: &SelectItem) -> Result {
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
        if !build::has_expr(expr, macros::is_call)
            && taken.insert(uncast.to_string().to_lowercase())
        {
            continue;
        }
        let alias = build::name(crate::sql::names::unused(expr.to_string(), &mut taken));
        *item = SelectItem::ExprWithAlias {
            expr: expr.clone(),
            alias,
        };
    }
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
            if let Ok(position @ 1..) = key.to_string().parse::<usize>()
                && let Some(
                    SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, alias: _ },
                ) = items.get(position - 1)
            {
                *key = expr.clone();
            }
        }
    }
    Ok(())
}
