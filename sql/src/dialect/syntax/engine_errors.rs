//! Recognizes the errors of DataFusion, and words them for users.
//!
//! Most of them have only a text to tell them apart. No other module reads those texts, and each
//! text that is matched here has a test.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::tokenizer::Location;
use regex::Regex;
use vivat_shared::shown::shown;

use super::error::unknown;
use super::{SqlError, divisions};
use crate::types::sql_name;

const CORRELATED: &str = "this subquery's use of the outer row is not supported: use that only in \
    its `where`, with `=`, and without `offset`, `union`, `rollup` or `distinct on`; only \
    `(select x ... limit 1)` in `select` or `where` may have a limit; or write a join, an \
    `asof join` or a window";

/// A pattern for a whole message, and what users get instead.
#[rustfmt::skip]
const WORDINGS: &[(&str, &str)] = &[
    (r".*No function matches the given name and argument types '(\w+)\((.*?)\)'.*",
        "`$1` cannot take ($2): check its arguments, or cast them"),
    (r".*Function '(\w+)' requires \w+, but received .*?\(DataType: (.*?)\)\..*",
        "`$1` cannot take ($2): check its arguments, or cast them"),
    (r"^`array_(slice|element)` cannot take \(Utf8.*",
        "brackets take a list: write substr(x, 1, 2)"),
    (r".*Cannot access field at argument \d+: type Utf8\w* is not Struct.*",
        "a text has no fields; a key of JSON is text if its objects are all empty, or if it has \
         values of several kinds: write json_extract_string(x, 'field')"),
    (r".*only support Literal types for field.*",
        "the offset and the default of a window function must be literals: use coalesce, which \
         also replaces the nulls of the column"),
    (r".*Date part '((?i)century|decade)' not supported.*", "there is no such part: write $1(t)"),
    (r"^Invalid qualifier (.*)", "there is no table or struct `$1`"),
    (r".*Correlated scalar subquery (must be aggregated|can only be used).*", CORRELATED),
    (r".*logical expression (ScalarSubquery|InSubquery|Exists|OuterReference|SetComparison).*",
        CORRELATED),
    (r".*(Unsupported logical plan:|undecorrelated) Subquery.*", CORRELATED),
    (r".*(Unsupported Subquery plan|single expression required).*", CORRELATED),
    (r".*Unexpected empty work table.*",
        "the second term of a recursive table can read that table only in `from`: write a join"),
    (r".*logical expression (Aggregate|Window)Function.*",
        "an aggregate or a window cannot stand here: compute it in a subquery"),
    (r#".*column "(.*?)" must appear in the GROUP BY clause.*"#,
        "`$1` must be in `group by`, or in an aggregate like any_value"),
    (r"(.*?)[ .:]*(The dates that can be represented|converted value exceeds the repr).*",
        "$1: nanoseconds hold the years 1678 to 2261, so cast to timestamp(6)"),
    (r".*Conflicting ordering requirements in aggregate.*",
        "nth_value and list(..)[n] need one order: write list_extract(list(x order by y), 2)"),
    (r".*DISTINCT ON expressions must match initial.*",
        "`order by` must begin with the keys of `distinct on`: sort again in an outer query"),
    (r".*Cast error: Format error.*",
        "the pattern has a field that the value lacks, such as a zone"),
    (r"(.*?)\s*This issue was likely caused by a bug.*", "$1"),
    // Whatever follows is Rust's output for debugging.
    (r"(.*?)[ :,]*(got:? )?\[?(\b[A-Z]\w*\(\[?)*(\b[A-Z]\w* \{ \w+: |Span\(|Some\().*", "$1"),
];

static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    WORDINGS
        .iter()
        .map(|(pattern, _)| Regex::new(pattern).expect("the patterns are constants"))
        .collect()
});

/// The context that DataFusion gives the error of a cast: the operand's name and the target type.
static CAST_CONTEXT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?s)^Failed to cast (?:field|expression) '(.*)' from .*? to (.*)$")
        .expect("the pattern is a constant")
});

/// Arrow's messages about a value that does not fit a type. They have the value, and some the type.
static WRONG_VALUE: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x)^(?:Cast|Parser)\ error:\ (?:
        Cannot\ cast\ (?:string|value)\ (?<text>'.*')\ to\ value\ of\ (?<of_text>.*?)\ type.*
        | Can't\ cast\ value\ (?<number>.*)\ to\ type\ (?<of_number>.*)
        | Error\ parsing\ timestamp\ from\ (?<time>'.*'):\ .*)$";
    Regex::new(pattern).expect("the pattern is a constant")
});

/// A cast that has failed on a value.
pub(crate) struct FailedCast<'e> {
    /// DataFusion's name of the operand: a column, a function or a whole expression.
    pub(crate) operand: &'e str,
    /// The type, as Arrow prints it.
    pub(crate) target: &'e str,
    root: &'e DataFusionError,
}

impl<'e> FailedCast<'e> {
    pub(crate) fn from_error(error: &'e DataFusionError) -> Option<Self> {
        let outermost: &(dyn std::error::Error + 'static) = error;
        std::iter::successors(Some(outermost), |&cause| cause.source()).find_map(|cause| {
            // `source` returns the box or the `Arc` around some errors, and the error of others.
            let cause = cause
                .downcast_ref::<DataFusionError>()
                .or_else(|| Some(&**cause.downcast_ref::<Arc<DataFusionError>>()?))
                .or_else(|| Some(&**cause.downcast_ref::<Box<DataFusionError>>()?))?;
            let DataFusionError::Context(context, _) = cause else {
                return None;
            };
            let (_, [operand, target]) = CAST_CONTEXT.captures(context)?.extract();
            Some(Self {
                operand,
                target,
                root: error.find_root(),
            })
        })
    }

    /// Returns true for the name of a column that DataFusion or one of our passes has added.
    pub(crate) fn is_internal(name: &str) -> bool {
        let marks = ["(__", "vivat:", "formula_", "fence("];
        name.starts_with("__") || marks.iter().any(|mark| name.contains(mark))
    }

    /// Returns true if another error is about the same value and the same type.
    pub(crate) fn is_repeated_by(&self, other: &DataFusionError) -> bool {
        other.find_root().message() == self.root.message()
    }

    /// `subject` says where the value comes from, like "column `price` in a.csv".
    pub(crate) fn error_about(&self, subject: &str) -> SqlError {
        SqlError::new(&format!("{subject}: {}", reworded(&self.root.message())))
    }

    /// Returns true if the operand is a column that the query's text names. The inputs of a formula
    /// have numbers as names.
    fn is_column_of(&self, text: &str) -> bool {
        let name = self.operand.to_lowercase();
        let text = text.to_lowercase();
        let is_named = text.match_indices(&name).any(|(at, _)| {
            let is_word = |sign: char| sign.is_alphanumeric() || sign == '_';
            let after = &text[at + name.len()..];
            !text[..at].ends_with(is_word)
                && !after.starts_with(|sign| is_word(sign) || sign == '(')
        });
        is_named && name.starts_with(char::is_alphabetic) && name != "lit"
    }
}

impl SqlError {
    /// `text` is the query that the error's place refers to.
    pub(crate) fn from_engine(error: &DataFusionError, text: &str) -> Self {
        let error = error.iter().next().unwrap_or(error);
        if let Some(cast) = FailedCast::from_error(error).filter(|cast| cast.is_column_of(text)) {
            return cast.error_about(&format!("column `{}`", shown(cast.operand)));
        }
        let mut span = error.diagnostic().and_then(|diagnostic| diagnostic.span);
        let problem = match error.find_root() {
            DataFusionError::SchemaError(problem, _) => match problem.as_ref() {
                SchemaError::FieldNotFound {
                    field,
                    valid_fields,
                } => {
                    span = span.or(field.spans().first());
                    let known = valid_fields.iter().map(|column| column.name.as_str());
                    unknown("column", &field.flat_name(), &field.name, known.collect())
                }
                SchemaError::AmbiguousReference { field } if field.relation.is_some() => {
                    let name = &field.name;
                    format!(
                        "two columns are named `{name}`: rename one, or write \
                         * replace (... as {name})"
                    )
                }
                other => other.to_string(),
            },
            DataFusionError::NotImplemented(what) => {
                reworded(&format!("this is not supported: {what}"))
            }
            other if other.message().ends_with("Divide by zero error") => {
                divisions::explain("Divide by zero", text)
            }
            other
                if other
                    .message()
                    .ends_with("an interval multiplied or divided by 0") =>
            {
                divisions::explain("an interval is divided by 0", text)
            }
            other => reworded(&other.message()),
        };
        let place = span.map(|span| Location::new(span.start.line, span.start.column));
        Self::new(&problem).at(text, place.unwrap_or(Location::empty()))
    }
}

/// Adds to the message about an unknown column that an input is empty. Returns `None` for any other
/// message, and for a column of a table that has others.
pub(crate) fn with_empty_input(
    error: &DataFusionError,
    message: &str,
    input: &str,
) -> Option<String> {
    if let DataFusionError::SchemaError(problem, _) =
        error.iter().next().unwrap_or(error).find_root()
        && let SchemaError::FieldNotFound {
            field,
            valid_fields,
        } = problem.as_ref()
        && field.relation.is_some()
        && valid_fields
            .iter()
            .any(|known| known.relation == field.relation && known.name != "line")
    {
        return None;
    }
    let (problem, place) = message.split_at(message.find('\n').unwrap_or(message.len()));
    if !problem.contains("there is no column `") {
        return None;
    }
    // An empty file has no format, so it is read as lines. That column would only mislead.
    let problem = problem
        .trim_end_matches("; there are: line")
        .trim_end_matches(": did you mean `line`?");
    Some(format!("{problem}; {} is empty{place}", shown(input)))
}

/// Returns true if a query calls a function that the session lacks.
///
/// Our own check refuses most such calls first. It misses `"ABS"(x)` beside a column `ABS`.
pub(crate) fn is_unknown_function(root: &DataFusionError) -> bool {
    matches!(root, DataFusionError::Plan(problem) if problem.starts_with("Invalid function"))
}

/// Returns true if a query has spilled more bytes than DataFusion was allowed to.
pub(crate) fn exceeds_spill_limit(error: &DataFusionError) -> bool {
    error
        .to_string()
        .contains("during the spilling process has exceeded")
}

fn reworded(message: &str) -> String {
    let message = PATTERNS.iter().zip(WORDINGS).fold(
        message.replace('\n', " "),
        |message, (pattern, (_, wording))| pattern.replace(&message, *wording).into_owned(),
    );
    wrong_value(&message).unwrap_or(message)
}

/// Words Arrow's message about a value that does not fit a type, with the type's name in SQL.
fn wrong_value(message: &str) -> Option<String> {
    let found = WRONG_VALUE.captures(message)?;
    let first_of = |names: &[&str]| names.iter().find_map(|name| found.name(name));
    let value = first_of(&["text", "number", "time"])?.as_str();
    let target = match first_of(&["of_text", "of_number"]) {
        Some(name) => match name.as_str().parse().ok()? {
            DataType::Time32(_) | DataType::Time64(_) => "time".to_owned(),
            other => sql_name(&other),
        },
        None => "timestamp".to_owned(),
    };
    Some(format!(
        "cannot cast {value} to {target}; try_cast gives null for such values"
    ))
}
