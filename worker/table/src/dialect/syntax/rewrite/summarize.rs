//! Rewrites `summarize` to a query that reads its table once, with the columns that DuckDB gives.

use datafusion::arrow::datatypes::{Field, Fields};
use datafusion::sql::sqlparser::ast::{Array, Expr, Query, TableAliasColumnDef};

use super::build;
use crate::source::TextTag;

/// The name that marks a subquery as the source of a summary.
pub(in crate::dialect::syntax) const SUMMARIZED: &str = "vivat:summarized";

/// The name of a statistic, whether it needs numbers, and its value for the column `$1`.
#[rustfmt::skip]
const STATISTICS: [(&str, bool, &str); 10] = [
    ("min", false, "cast(min($1) as varchar)"),
    ("max", false, "cast(max($1) as varchar)"),
    ("approx_unique", false, "cast(approx_distinct(cast($1 as varchar)) as bigint)"),
    ("avg", true, "avg(cast($1 as double))"),
    ("std", true, "stddev(cast($1 as double))"),
    ("q25", true, "approx_percentile_cont(cast($1 as double), 0.25)"),
    ("q50", true, "approx_percentile_cont(cast($1 as double), 0.5)"),
    ("q75", true, "approx_percentile_cont(cast($1 as double), 0.75)"),
    ("count", false, "count(*)"),
    ("null_percentage", false,
        "cast(100 - 100 * cast(count($1) as double) / nullif(count(*), 0) as decimal(9, 2))"),
];

/// Replaces a query with these columns by its summary.
pub(super) fn summarize(query: &mut Box<Query>, names: &[String], fields: &Fields) {
    // One row has a list for each statistic, with an element for each column.
    let list = |element: &dyn Fn(&String, &Field) -> Expr| {
        let columns = names.iter().zip(fields);
        let elem = columns.map(|(name, field)| element(name, field)).collect();
        Expr::Array(Array { elem, named: false })
    };
    let mut lists = vec![
        ("column_name", list(&|name, _| build::text(name))),
        (
            "column_type",
            list(&|_, field| build::text(field.data_type().to_string())),
        ),
    ];
    for (statistic, needs_numbers, template) in STATISTICS {
        let element = |name: &String, field: &Field| {
            let mut column = Expr::Identifier(build::name(name));
            let of_texts = TextTag::from_field(field).and_then(|tag| tag.conversion());
            let of_values = of_texts
                .as_ref()
                .map_or(field.data_type(), |texts| &texts.data_type);
            if needs_numbers && !of_values.is_numeric() {
                return build::expr("cast(null as double)", &[]);
            }
            if field.data_type().is_nested() || field.data_type().is_binary() {
                column = build::expr("to_json($1)", &[&column]);
            }
            build::expr(template, &[&column])
        };
        lists.push((statistic, list(&element)));
    }

    let (inner, outer): (Vec<_>, Vec<_>) = (1..)
        .zip(&lists)
        .map(|(number, (name, _))| {
            (
                format!("${number} as list{number}"),
                format!("unnest(list{number}) as \"{name}\""),
            )
        })
        .unzip();
    let template = format!(
        "with \"summarized rows\" as (select 1) \
         select {} from (select {} from \"summarized rows\")",
        outer.join(", "),
        inner.join(", ")
    );
    let mut summary = build::query(
        &template,
        &lists.iter().map(|(_, list)| list).collect::<Vec<_>>(),
    );
    for table in summary
        .with
        .iter_mut()
        .flat_map(|with| &mut with.cte_tables)
    {
        table.query.clone_from(query);
        table.alias.columns = names.iter().map(TableAliasColumnDef::from_name).collect();
    }
    *query = summary;
}
