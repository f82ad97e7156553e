//! Rewrites `summarize` to a query that reads its table once, with the columns that DuckDB gives.

use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::sql::sqlparser::ast::{Array, Expr, Query, TableAliasColumnDef};

use super::build;
use crate::functions::summaries;
use crate::source::TextTag;

/// The name that marks a subquery as the source of a summary.
pub(in crate::dialect::syntax) const SUMMARIZED: &str = "vivat:summarized";

/// The columns of a summary, from the items of the lists.
const RESULT: &str = "column_name, column_type, coalesce(min, own_min) as min, \
    coalesce(max, own_max) as max, approx_unique, avg, std, q25, q50, q75, count, \
    cast(100 - 100 * present / nullif(count, 0) as decimal(9, 2)) as null_percentage";
const NO_TEXT: &str = "cast(null as varchar)";

/// A column of the summarized table.
struct Column {
    value: Expr,
    is_numeric: bool,
    /// Only a plain call of `min` or `max` orders it rightly, as with texts like `$5`.
    has_own_order: bool,
}

impl Column {
    fn new(name: &str, field: &Field) -> Self {
        let (data_type, tag) = (field.data_type(), TextTag::from_field(field));
        let mut value = Expr::Identifier(build::name(name));
        if data_type.is_nested() || data_type.is_binary() {
            value = build::expr("to_json($1)", &[&value]);
        }
        let conversion = tag.as_ref().and_then(|tag| tag.conversion());
        let of_values = conversion
            .as_ref()
            .map_or(data_type, |texts| &texts.data_type);
        Self {
            value,
            is_numeric: of_values.is_numeric(),
            has_own_order: tag.is_some()
                || matches!(data_type, DataType::Dictionary(..) | DataType::Null),
        }
    }

    /// Returns the column's element of a list, or its argument of the aggregate for that list.
    fn element(&self, list: &str) -> Expr {
        let template = match (list, self.has_own_order) {
            ("min" | "max", false) | ("present", _) => "$1",
            ("own_min", true) => "cast(min($1) as varchar)",
            ("own_max", true) => "cast(max($1) as varchar)",
            ("min" | "max" | "own_min" | "own_max", _) => NO_TEXT,
            ("approx_unique", _) => "cast($1 as varchar)",
            _ if self.is_numeric => "cast($1 as double)",
            _ => "cast(null as double)",
        };
        build::expr(template, &[&self.value])
    }
}

/// Returns a list for each statistic, with an element for each column.
fn lists(names: &[String], fields: &Fields) -> Vec<(&'static str, Expr)> {
    let array = |elem| Expr::Array(Array { elem, named: false });
    let columns: Vec<_> = names
        .iter()
        .zip(fields)
        .map(|(name, field)| Column::new(name, field))
        .collect();
    let elements = |list: &str| Vec::from_iter(columns.iter().map(|column| column.element(list)));
    let types = fields.iter().map(|field| field.data_type().to_string());

    let mut lists = vec![
        (
            "column_name",
            array(names.iter().map(build::text).collect()),
        ),
        ("column_type", array(types.map(build::text).collect())),
        ("own_min", array(elements("own_min"))),
        ("own_max", array(elements("own_max"))),
    ];
    for statistic in [
        "min",
        "max",
        "approx_unique",
        "avg",
        "std",
        "q25",
        "q50",
        "q75",
        "present",
    ] {
        let function = format!("\"{}{statistic}\"", summaries::PREFIX);
        lists.push((statistic, build::call(&function, &elements(statistic))));
    }
    lists
}

/// Replaces a query with these columns by its summary.
pub(super) fn summarize(query: &mut Box<Query>, names: &[String], fields: &Fields) {
    let lists = lists(names, fields);
    let (inner, outer): (Vec<_>, Vec<_>) = (1..)
        .zip(&lists)
        .map(|(number, (name, _))| {
            (
                format!("${number} as list{number}"),
                format!("unnest(list{number}) as \"{name}\""),
            )
        })
        .unzip();
    // `nullif` makes the count nullable, like all other columns.
    let template = format!(
        "with \"summarized rows\" as (select 1) select {RESULT} from \
         (select count, {} from \
         (select nullif(count(*), -1) as count, {} from \"summarized rows\"))",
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
