//! The tables and joins of `from`.

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Join, JoinConstraint, JoinOperator, TableAlias,
    TableAliasColumnDef, TableFactor, TableFunctionArgs, TableWithJoins,
};

use super::{Refusal, Result, build, refuse_if};
use crate::dialect::syntax::advice;
use crate::dialect::walk;

const ROW_NUMBER: &str = "number the rows with row_number() over (order by x)";

pub(super) fn joined(tables: &mut TableWithJoins) -> Result {
    let TableWithJoins { relation: _, joins } = tables;
    joins.iter_mut().try_for_each(join)
}

pub(super) fn join(join: &mut Join) -> Result {
    // Every join sees all rows, as `global` asks.
    let Join {
        relation: _,
        global: _,
        join_operator: operator,
    } = join;
    match operator {
        JoinOperator::Join(_)
        | JoinOperator::Inner(_)
        | JoinOperator::Left(_)
        | JoinOperator::LeftOuter(_)
        | JoinOperator::Right(_)
        | JoinOperator::RightOuter(_)
        | JoinOperator::FullOuter(_)
        | JoinOperator::LeftSemi(_)
        | JoinOperator::RightSemi(_)
        | JoinOperator::LeftAnti(_)
        | JoinOperator::RightAnti(_)
        | JoinOperator::CrossJoin(JoinConstraint::None)
        | JoinOperator::AsOf {
            match_condition: _,
            constraint: _,
        } => {}
        JoinOperator::Semi(on) => *operator = JoinOperator::LeftSemi(on.clone()),
        JoinOperator::Anti(on) => *operator = JoinOperator::LeftAnti(on.clone()),
        JoinOperator::CrossJoin(on) | JoinOperator::StraightJoin(on) => {
            *operator = JoinOperator::Inner(on.clone())
        }
        JoinOperator::CrossApply | JoinOperator::OuterApply => {
            return Err(Refusal::unsupported(
                "apply",
                "write `join lateral (...) on true`",
            ));
        }
        JoinOperator::ArrayJoin | JoinOperator::LeftArrayJoin | JoinOperator::InnerArrayJoin => {
            return Err(Refusal::unsupported("array join", advice::UNNEST));
        }
    }
    Ok(())
}

pub(super) fn alias(alias: &TableAlias) -> Result {
    let TableAlias {
        explicit,
        name,
        columns,
        at,
    } = alias;
    // The parser takes the word for a table's name, which leaves a cross join.
    let is_positional = !explicit && name.to_string().eq_ignore_ascii_case("positional");
    refuse_if(is_positional, "positional join", ROW_NUMBER)?;
    refuse_if(at.is_some(), "as ... at", "write `with ordinality`")?;
    columns
        .iter()
        .try_for_each(|TableAliasColumnDef { name: _, data_type }| {
            refuse_if(
                data_type.is_some(),
                "as t(name type)",
                "write cast(name as type)",
            )
        })
}

/// Replaces `lateral unnest(list)` and `regexp_split_to_table(...)` with a plain `unnest`.
pub(super) fn respell_unnest(factor: &mut TableFactor) {
    let (TableFactor::Function {
        name,
        args,
        with_ordinality,
        alias,
        lateral: _,
    }
    | TableFactor::Table {
        name,
        args: Some(TableFunctionArgs {
            args,
            settings: None,
        }),
        with_ordinality,
        alias,
        sample: None,
        ..
    }) = factor
    else {
        return;
    };
    let mut arguments = Vec::new();
    for argument in args {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument else {
            return;
        };
        arguments.push(value.clone());
    }

    match name.to_string().to_lowercase().as_str() {
        "unnest" => {
            *factor = TableFactor::UNNEST {
                alias: alias.take(),
                array_exprs: arguments,
                with_offset: false,
                with_offset_alias: None,
                with_ordinality: *with_ordinality,
            };
        }
        name @ "regexp_split_to_table" => {
            let pieces = build::call("regexp_split_to_array", &arguments);
            let alias = alias
                .take()
                .unwrap_or_else(|| build::alias(build::name(name)));
            *factor = lateral_unnest(&pieces, Some(alias), *with_ordinality);
        }
        _ => {}
    }
}

pub(super) fn factor(factor: &mut TableFactor) -> Result {
    let own_alias = match factor {
        TableFactor::Table {
            name: _,
            alias,
            args,
            // Hints cannot change a result.
            with_hints: _,
            index_hints: _,
            version,
            with_ordinality,
            partitions,
            json_path,
            sample,
        } => {
            args.iter().try_for_each(table_arguments)?;
            refuse_if(version.is_some(), "as of", "files have one version")?;
            refuse_if(*with_ordinality, "with ordinality", ROW_NUMBER)?;
            refuse_if(
                !partitions.is_empty(),
                "partition (...)",
                "write `where year = 2025`",
            )?;
            refuse_if(json_path.is_some(), "table[path]", advice::UNNEST)?;
            refuse_if(sample.is_some(), "tablesample", advice::SAMPLE)?;
            alias
        }
        TableFactor::Derived {
            lateral: _,
            subquery: _,
            alias,
            sample,
        } => {
            refuse_if(sample.is_some(), "tablesample", advice::SAMPLE)?;
            alias
        }
        TableFactor::Function {
            lateral: _,
            name: _,
            args: _,
            with_ordinality,
            alias,
        } => {
            refuse_if(*with_ordinality, "with ordinality", ROW_NUMBER)?;
            alias
        }
        TableFactor::NestedJoin {
            table_with_joins,
            alias,
        } => {
            joined(table_with_joins)?;
            alias
        }
        TableFactor::UNNEST {
            alias: named,
            array_exprs,
            with_offset,
            with_offset_alias: _,
            with_ordinality,
        } => {
            refuse_if(*with_offset, "with offset", "write `with ordinality`")?;
            named.iter().try_for_each(alias)?;
            if let [list] = array_exprs.as_slice()
                && (*with_ordinality || walk::has_expr(list, is_column))
            {
                *factor = lateral_unnest(list, named.clone(), *with_ordinality);
            }
            return Ok(());
        }
        other => return Err(unsupported(other)),
    };
    own_alias.iter().try_for_each(alias)
}

fn table_arguments(TableFunctionArgs { args: _, settings }: &TableFunctionArgs) -> Result {
    refuse_if(
        settings.is_some(),
        "settings",
        "write read('file', flag => value)",
    )
}

pub(super) fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

fn unsupported(factor: &TableFactor) -> Refusal {
    let (name, instead) = match factor {
        TableFactor::Pivot { .. } => ("pivot", advice::PIVOT),
        TableFactor::Unpivot { .. } | TableFactor::UnpivotExpr { .. } => {
            ("unpivot", advice::UNPIVOT)
        }
        TableFactor::MatchRecognize { .. } => (
            "match_recognize",
            "compare rows with lag(x) over (order by t)",
        ),
        TableFactor::JsonTable { .. } => ("json_table", advice::JSON),
        TableFactor::OpenJsonTable { .. } => ("openjson", advice::JSON),
        other => {
            return Refusal::unsupported(&other.to_string(), "name a table, a file or a subquery");
        }
    };
    Refusal::unsupported(name, instead)
}

/// Returns `lateral (select unnest(list))`, whose column has the table's name unless it gets one.
fn lateral_unnest(list: &Expr, alias: Option<TableAlias>, has_ordinality: bool) -> TableFactor {
    let mut alias = alias.unwrap_or_else(|| build::alias(build::name("unnest")));
    let mut names = vec![alias.name.clone()];
    let mut template = "select unnest($1) as item".to_owned();
    if has_ordinality {
        names.push(build::name("ordinality"));
        template
            .push_str(", unnest(generate_series(1, cast(array_length($1) as bigint))) as place");
    }
    for name in names.into_iter().skip(alias.columns.len()) {
        alias.columns.push(TableAliasColumnDef {
            name,
            data_type: None,
        });
    }

    // Within brackets, DataFusion does not find the columns of the left side.
    let mut list = list.clone();
    walk::for_each_expr(&mut list, |part| {
        if let Expr::Array(items) = part {
            *part = build::call("make_array", &items.elem);
        }
    });
    TableFactor::Derived {
        lateral: true,
        subquery: build::query(&template, &[&list]),
        alias: Some(alias),
        sample: None,
    }
}
