//! Reads the condition of a removal without the guesses that a query makes.
//!
//! | Condition | A query | A removal |
//! |---|---|---|
//! | `code in (select id from 'digits.csv')` | compares numbers | reads `id` as text |
//! | `code = 42` | also finds `0042` | refuses it |
//! | `day = ''` | tests for null | refuses it |

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use vivat_shared::shown::shown;

use super::comparisons::{Operand, Usage, for_each_comparison, sources};
use crate::dialect::coercion::is_null_word;
use crate::dialect::syntax::TARGET;
use crate::lineage::{input_name, passed_on};
use crate::source::{InspectedInput, Table, has_no_values};
use crate::types::sql_name;

/// From here on, a double stands for several integers.
const INEXACT_DOUBLE_MIN: f64 = 9_007_199_254_740_992.0;

/// Functions that pass on the text of an argument, and need no number beside it.
const TEXT_FUNCTIONS: [&str; 12] = [
    "btrim",
    "coalesce",
    "concat",
    "concat_ws",
    "lower",
    "ltrim",
    "nullif",
    "nvl",
    "replace",
    "rtrim",
    "upper",
    "with_metadata",
];

/// Where a type comes from. If a text meets a number, the later of these decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TypeSource {
    Constant,
    /// The values of a file like CSV.
    Guessed,
    /// The schema of a file like Parquet.
    Stated,
    /// The table from which rows are removed.
    Target,
}

impl TypeSource {
    fn from_plan(plan: &LogicalPlan) -> Self {
        let LogicalPlan::TableScan(scan) = plan else {
            return Self::Stated;
        };
        if scan.table_name.table() == TARGET {
            return Self::Target;
        }
        let provider = source_as_provider(&scan.source).ok();
        match provider
            .as_ref()
            .and_then(|table| table.downcast_ref::<Table>())
        {
            Some(table) if table.has_stated_types() => Self::Stated,
            Some(_) => Self::Guessed,
            None => Self::Constant,
        }
    }

    /// For a text, only stored texts count: `strftime(day, '%Y')` has one spelling of each year.
    fn from_operand(operand: &Operand<'_>) -> Self {
        let mut columns = sources(operand, |_| true);
        if operand.data_type().is_string() {
            columns.retain(|(plan, column)| {
                let field = plan.schema().field(*column);
                !field.data_type().is_primitive() && !has_no_values(field)
            });
        }
        columns
            .iter()
            .map(|(plan, _)| Self::from_plan(plan))
            .max()
            .unwrap_or(Self::Constant)
    }
}

/// Makes texts of the guessed columns that a condition matches with texts.
///
/// Returns true if a type has changed. The condition must then be planned and passed here again,
/// because such a column may be the key of a join with another list.
pub(crate) fn read_lists_as_texts(
    plan: &LogicalPlan,
    tables: &mut [InspectedInput],
) -> Result<bool> {
    let mut has_changed = false;
    for (input, column) in matched_with_texts(plan, passes_text)? {
        if let Some(table) = tables.iter_mut().find(|table| table.name() == input) {
            has_changed |= table.declare_text(&column);
        }
    }
    Ok(has_changed)
}

/// Refuses blanks around the numbers of CSV that are matched with texts: in a comparison, or as one
/// of the `keys` of a merge. Returns true if all values must be known for that.
pub(crate) fn check_blanks_of_lists(
    plan: &LogicalPlan,
    keys: &Schema,
    tables: &[InspectedInput],
) -> Result<bool> {
    let mut columns = matched_with_texts(plan, passes_blanks)?;
    for (input, key) in passed_on(plan, keys) {
        if key.data_type().is_string() {
            columns.push((input, key.name().clone()));
        }
    }

    let mut has_list = false;
    for (input, column) in columns {
        let table = tables.iter().find(|table| table.name() == input);
        let Some(values) = table.and_then(|table| table.unparsed_values(&column)) else {
            continue;
        };
        if let Some(text) = values.padded() {
            let (input, column, text) = (shown(&input), shown(&column), shown(text));
            return plan_err!(
                "`{column}` of {input} has the text '{text}' with blanks around it, so no rows \
                 were removed: write `trim(cast({column} as text))`"
            );
        }
        has_list |= !values.has_only_words();
    }
    Ok(has_list)
}

/// Returns the names of the inputs and columns that are tested for equality with stored texts.
fn matched_with_texts(
    plan: &LogicalPlan,
    follows: fn(&Expr) -> bool,
) -> Result<Vec<(String, String)>> {
    let mut columns = Vec::new();
    for_each_comparison(plan, &[], &mut |usage, operands| {
        let has_stored_text = operands.iter().any(|operand| {
            operand.data_type().is_string()
                && TypeSource::from_operand(operand) > TypeSource::Constant
        });
        if usage != Usage::Equality || !has_stored_text {
            return Ok(());
        }
        for (source, column) in operands
            .iter()
            .flat_map(|operand| sources(operand, follows))
        {
            if let LogicalPlan::TableScan(scan) = source
                && let Some(name) = input_name(scan)
            {
                columns.push((name, source.schema().field(column).name().clone()));
            }
        }
        Ok(())
    })?;
    Ok(columns)
}

fn passes_blanks(expression: &Expr) -> bool {
    let may_trim = matches!(expression, Expr::ScalarFunction(call)
        if ["btrim", "ltrim", "replace", "rtrim"].contains(&call.name()));
    passes_text(expression) && !may_trim
}

/// Returns true if an expression should get its operands as they are written: `1.10`, not `1.1`.
fn passes_text(expression: &Expr) -> bool {
    match expression {
        Expr::Alias(_) => true,
        Expr::Cast(cast) => cast.field.data_type().is_string(),
        Expr::TryCast(cast) => cast.field.data_type().is_string(),
        Expr::BinaryExpr(binary) => binary.op == Operator::StringConcat,
        Expr::ScalarFunction(call) => TEXT_FUNCTIONS.contains(&call.name()),
        _ => false,
    }
}

/// Fails if the meaning of a comparison would have to be guessed.
pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    for_each_comparison(plan, &[], &mut |usage, operands| {
        // `nullif(n, '')` says itself that it means null.
        if usage != Usage::Choice {
            check_null_words(operands)?;
        }
        if usage == Usage::Equality {
            check_doubles(operands)?;
        }
        check_texts(usage, operands)
    })
}

/// Refuses `n = ''`, which an unset variable gives, and `n = 'null'`, which `jq` gives.
fn check_null_words(operands: &[Operand<'_>]) -> Result<()> {
    let Some(value) = operands.iter().find(|operand| operand.quoted().is_none()) else {
        return Ok(());
    };
    let Some(word) = operands
        .iter()
        .filter_map(Operand::quoted)
        .find(|text| is_null_word(text.trim(), value.data_type()))
    else {
        return Ok(());
    };
    let (name, data_type, word) = (name(value), sql_name(value.data_type()), shown(word));
    plan_err!(
        "`{name}` is {data_type}, but is compared with '{word}', so no rows were removed: is a \
         variable unset? For missing values, write `{name} is null` or `{name} is not null`"
    )
}

/// Refuses an id that has lost digits, like the `1.23457E+17` of a spreadsheet.
fn check_doubles(operands: &[Operand<'_>]) -> Result<()> {
    let Some(exact) = operands.iter().find(|operand| {
        operand.expression.as_literal().is_none()
            && (operand.data_type().is_integer() || operand.data_type().is_decimal())
    }) else {
        return Ok(());
    };
    for operand in operands {
        if let Some(number) = constant_double(operand.expression)
            && number.abs() >= INEXACT_DOUBLE_MIN
        {
            return plan_err!(
                "the double {number:e} stands for several values of `{}`, so no rows were \
                 removed: write all numbers with their digits, and without an exponent",
                name(exact)
            );
        }
    }
    Ok(())
}

/// Returns a constant that is compared as a double. The dialect makes `'1e3'::double` of `1e3`.
fn constant_double(expression: &Expr) -> Option<f64> {
    match expression {
        Expr::Literal(ScalarValue::Float64(number), _) => *number,
        Expr::Literal(text, _) => text
            .try_as_str()?
            .filter(|text| text.contains(['e', 'E']))?
            .parse()
            .ok(),
        Expr::Cast(cast) if cast.field.data_type().is_floating() => constant_double(&cast.expr),
        Expr::Negative(positive) => constant_double(positive).map(|number| -number),
        _ => None,
    }
}

/// Refuses to cast stored texts to numbers, unless the type of the numbers decides.
fn check_texts(usage: Usage, operands: &[Operand<'_>]) -> Result<()> {
    let Some((text_source, text)) = deciding(operands, DataType::is_string) else {
        return Ok(());
    };
    let Some((number_source, _)) = deciding(operands, DataType::is_numeric) else {
        return Ok(());
    };
    let is_clear = match text_source {
        TypeSource::Constant => true,
        // In a list, `where id > 10` is about numbers, even if `id` is read as text.
        TypeSource::Guessed if usage == Usage::Order => true,
        TypeSource::Guessed | TypeSource::Stated | TypeSource::Target => {
            number_source > text_source
        }
    };
    if is_clear {
        return Ok(());
    }
    let name = name(text);
    plan_err!(
        "`{name}` is text, but is compared with a number, and 42 would also match '0042', so no \
         rows were removed: put the number in quotes or cast it to text; to compare numbers, \
         write `cast({name} as bigint)`"
    )
}

/// Returns the operand of one kind whose type counts most.
fn deciding<'o, 'p>(
    operands: &'o [Operand<'p>],
    is_of_kind: fn(&DataType) -> bool,
) -> Option<(TypeSource, &'o Operand<'p>)> {
    operands
        .iter()
        .filter(|operand| is_of_kind(operand.data_type()))
        .map(|operand| (TypeSource::from_operand(operand), operand))
        .max_by_key(|(source, _)| *source)
}

fn name(operand: &Operand<'_>) -> String {
    let unqualified = unnormalize_col(operand.expression.clone());
    shown(&unqualified.human_display().to_string()).into_owned()
}
