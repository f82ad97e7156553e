//! Translates calls of `read`, and of DuckDB's `read_csv`, `read_json` and `read_parquet`, to
//! inputs or named tables with reading flags.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, Ident, Value,
};

use super::error::Refusal;
use crate::source::{ColumnOptions, Settings};

const USAGE: &str = "write it like read('sales.csv', delimiter => ';', skip_lines => 2)";
/// Every table is read as these options can only ask: whole, with its files united by name.
const NEEDLESS: [&str; 9] = [
    "auto_detect",
    "compression",
    "max_line_size",
    "maximum_object_size",
    "new_line",
    "null_padding",
    "parallel",
    "sample_size",
    "union_by_name",
];
/// DuckDB's names of our flags.
const FLAGS: [(&str, &str); 5] = [
    ("comment", "comment-lines"),
    ("decimal_separator", "decimal"),
    ("delim", "delimiter"),
    ("sep", "delimiter"),
    ("skip", "skip-lines"),
];

/// What a call reads, and how.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reader {
    pub(super) inputs: Vec<String>,
    /// The table that it reads instead of inputs, as in `read_csv(feed)`.
    pub(super) table: Option<Ident>,
    pub(crate) flags: Vec<(String, String)>,
    pub(crate) columns: ColumnOptions,
    /// Names of columns, each with the name of the type that it is cast to.
    pub(super) types: Vec<(String, String)>,
    /// The table has no other columns than those of `types`.
    pub(super) has_only_typed: bool,
    pub(crate) has_filename: bool,
}

impl Reader {
    /// Returns `None` if the function is another one.
    pub(super) fn from_call(
        function: &str,
        arguments: &[FunctionArg],
    ) -> Result<Option<Self>, Refusal> {
        let mut reader = Self::default();
        match function.trim_end_matches("_auto") {
            "read" | "delta_scan" => {}
            "delta_history" => reader.set("history", "all"),
            "read_csv" => {
                reader.set("format", "csv");
                reader.columns.counts_from_0 = true;
            }
            "read_json" | "read_ndjson" => reader.set("format", "jsonl"),
            "read_parquet" | "parquet_scan" => reader.set("format", "parquet"),
            other if other.starts_with("read_") => {
                return Err(Refusal::unsupported(
                    function,
                    "there are read, read_csv, read_json and read_parquet",
                ));
            }
            _ => return Ok(None),
        }
        let Some((FunctionArg::Unnamed(FunctionArgExpr::Expr(inputs)), options)) =
            arguments.split_first()
        else {
            return Err(Refusal::new(USAGE));
        };
        match inputs {
            Expr::Identifier(name) if name.quote_style.is_none() => {
                reader.table = Some(name.clone())
            }
            _ => reader.inputs = literals(inputs)?,
        }

        for option in options {
            let (name, value) = named(option).ok_or_else(|| Refusal::new(USAGE))?;
            reader.take_option(function, &name, value)?;
        }
        Settings::default()
            .with(&reader.flags)
            .map_err(Refusal::new)?;
        Ok(Some(reader))
    }

    /// Returns true if both make the same columns of the same files.
    pub(crate) fn reads_like(&self, other: &Self) -> bool {
        (&self.flags, &self.columns) == (&other.flags, &other.columns)
    }

    fn set(&mut self, flag: &str, value: &str) {
        self.flags.push((flag.to_owned(), value.to_owned()));
    }

    fn take_option(&mut self, function: &str, name: &str, value: &Expr) -> Result<(), Refusal> {
        let is_csv = function.starts_with("read_csv");
        let unsupported =
            |instead| Err(Refusal::unsupported(&format!("{name} = {value}"), instead));
        match name {
            "columns" | "column_types" | "dtypes" | "types" => {
                self.types = pairs(value)?;
                self.has_only_typed = name == "columns";
                let names: Vec<_> = self.types.iter().map(|(name, _)| name.clone()).collect();
                if self.has_only_typed {
                    self.columns.names.clone_from(&names);
                }
                self.columns.texts = names;
            }
            "names" | "column_names" if is_csv => self.columns.names = literals(value)?,
            "nullstr" if is_csv => self.columns.nulls = literals(value)?,
            "all_varchar" if is_csv => self.columns.are_all_texts = truth(value)?,
            "dateformat" if is_csv => {
                self.columns.date_pattern = Some(super::rewrite::parsing_pattern(value, name)?)
            }
            "timestampformat" if is_csv => {
                self.columns.time_pattern = Some(super::rewrite::parsing_pattern(value, name)?)
            }
            "header" => {
                self.columns.states_header = true;
                self.set("no-header", &(!truth(value)?).to_string());
            }
            "commits" if function == "delta_history" => self.set("history", &literal(value)?),
            "filename" => self.has_filename = truth(value)?,
            "hive_partitioning" if !truth(value)? => {
                return unsupported("write * exclude (column)");
            }
            "ignore_errors" if truth(value)? => {
                return unsupported(
                    "leave it out: a column with other values is text, and a bad row is named",
                );
            }
            "hive_partitioning" | "ignore_errors" => {}
            // The first bytes tell lines of JSON from an array.
            "format" if function.contains("json") => {}
            "quote" if literal(value)?.is_empty() => self.set("quote", "none"),
            "escape" if is_csv && ["", "\""].contains(&literal(value)?.as_str()) => {}
            "encoding" => self.set(name, &literal(value)?.replace("latin-1", "latin1")),
            "thousands" => self.set(
                "decimal",
                if literal(value)? == "." {
                    "comma"
                } else {
                    "point"
                },
            ),
            _ if NEEDLESS.contains(&name) => {}
            _ => {
                let flag = FLAGS
                    .iter()
                    .find(|(option, _)| *option == name)
                    .map_or(name, |(_, flag)| flag);
                self.set(&flag.replace('_', "-"), &literal(value)?);
            }
        }
        Ok(())
    }
}

/// Takes `name = value`, `name := value` or `name => value` apart.
fn named(argument: &FunctionArg) -> Option<(String, &Expr)> {
    match argument {
        FunctionArg::Named {
            name,
            arg: FunctionArgExpr::Expr(value),
            ..
        } => Some((name.value.to_lowercase(), value)),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq,
            right,
        })) => Some((left.to_string().to_lowercase(), right)),
        _ => None,
    }
}

fn literal(expr: &Expr) -> Result<String, Refusal> {
    match expr {
        Expr::Value(literal) => match &literal.value {
            Value::Number(..) | Value::Boolean(_) => Some(literal.to_string()),
            other => other.clone().into_string(),
        },
        Expr::Identifier(name) if name.quote_style.is_some() => Some(name.value.clone()),
        _ => None,
    }
    .ok_or_else(|| Refusal::new(format!("`{expr}` is not a literal: {USAGE}")))
}

fn literals(expr: &Expr) -> Result<Vec<String>, Refusal> {
    match expr {
        Expr::Array(list) if !list.elem.is_empty() => list.elem.iter().map(literal).collect(),
        one => Ok(vec![literal(one)?]),
    }
}

fn truth(expr: &Expr) -> Result<bool, Refusal> {
    match literal(expr)?.to_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(Refusal::new(format!("`{expr}` is not true or false"))),
    }
}

fn pairs(expr: &Expr) -> Result<Vec<(String, String)>, Refusal> {
    let Expr::Dictionary(fields) = expr else {
        return Err(Refusal::new(
            "write types like {'zip': 'varchar', 'price': 'double'}",
        ));
    };
    fields
        .iter()
        .map(|field| Ok((field.key.value.clone(), literal(&field.value)?)))
        .collect()
}
