//! The clauses of queries.

use datafusion::sql::sqlparser::ast::{
    Cte, CteAsMaterialized, Fetch, LimitClause, OrderBy, OrderByExpr, OrderByOptions, OrderBySort,
    PipeOperator, Query, SetExpr, SetOperator, Top, TopQuantity, Values, With,
};
use datafusion::sql::sqlparser::tokenizer::Location;

use super::{Refusal, Result, build, from, naming, refuse_if, select};
use crate::dialect::syntax::advice;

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

    limits(body, fetch.take(), limit_clause)?;
    if let (SetExpr::Select(select), Some(order_by)) = (body.as_mut(), order_by) {
        naming::number_distinct_keys(select, order_by);
        naming::name_sort_keys(select, order_by);
    }
    pipe_operators.iter_mut().try_for_each(pipe_operator)?;
    set_expression(body)
}

fn limits(
    body: &mut SetExpr,
    fetch: Option<Fetch>,
    limit_clause: &mut Option<LimitClause>,
) -> Result {
    if let SetExpr::Select(select) = body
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
    if let Some(fetch) = fetch {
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

    Ok(())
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
            exprs.iter().try_for_each(select::item)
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
