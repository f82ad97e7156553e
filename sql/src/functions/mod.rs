//! The functions that DataFusion lacks, and that no expression over its own can replace. They have
//! DuckDB's meaning. `dialect/syntax/rewrite/macros.rs` has all that an expression can.

pub(crate) mod adapters;
pub(crate) mod arithmetic;
pub(crate) mod decimal_sum;
pub(crate) mod frequencies;
pub(crate) mod intervals;
mod json;
pub(crate) mod markers;
pub(crate) mod patterns;
pub(crate) mod quantiles;
mod regexp;
pub(crate) mod replacements;
pub(crate) mod self_sorting;
pub(crate) mod strptime;
pub(crate) mod summaries;

use std::collections::{HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{ArrayRef, AsArray, LargeStringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, internal_err};
use datafusion::execution::SessionStateDefaults as Defaults;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, Signature, Volatility,
};

use self::adapters::Computation;

/// Where a function may stand, and which clauses it takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub(crate) enum FunctionKind {
    Scalar,
    Aggregate,
    Window,
    /// It takes a lambda, which our dialect lacks.
    HigherOrder,
}

/// Marks the argument of `sum` and `avg`. The planner of an aggregate does not know its type, but
/// that of a scalar function does. It takes the marker away again.
pub(crate) const ADDEND: &str = "vivat:addend";
/// Marks an expression whose type is to be noted. See `dialect/growth/pins.rs`.
pub(crate) const PIN: &str = "vivat:pin";
const MARKERS: [&str; 2] = [ADDEND, PIN];

/// DataFusion's planner knows these by itself.
const OF_PLANNER: [&str; 3] = ["make_map", "unnest", "unnest_outer"];

/// The functions of a session, by each of their names.
pub(crate) static KINDS: LazyLock<HashMap<String, FunctionKind>> = LazyLock::new(|| {
    let mut kinds = HashMap::from(OF_PLANNER.map(|name| (name.to_owned(), FunctionKind::Scalar)));
    let mut add = |name: &str, aliases: &[String], kind| {
        for name in all_names(name, aliases) {
            kinds.insert(name, kind);
        }
    };
    for function in Defaults::default_higher_order_functions() {
        add(
            function.name(),
            function.aliases(),
            FunctionKind::HigherOrder,
        );
    }
    for function in Defaults::default_scalar_functions()
        .into_iter()
        .chain(own().filter(|function| !MARKERS.contains(&function.name())))
    {
        add(function.name(), function.aliases(), FunctionKind::Scalar);
    }
    // `first_value` is of both kinds, and needs no window.
    for function in Defaults::default_window_functions() {
        add(function.name(), function.aliases(), FunctionKind::Window);
    }
    for function in Defaults::default_aggregate_functions()
        .into_iter()
        .chain(frequencies::functions())
    {
        add(function.name(), function.aliases(), FunctionKind::Aggregate);
    }
    kinds
});

/// The names of the functions that give another value at each call.
pub(crate) static VOLATILE: LazyLock<HashSet<String>> = LazyLock::new(|| {
    Defaults::default_scalar_functions()
        .iter()
        .filter(|function| function.signature().volatility == Volatility::Volatile)
        .flat_map(|function| all_names(function.name(), function.aliases()))
        .collect()
});

fn all_names(name: &str, aliases: &[String]) -> Vec<String> {
    [&[name.to_owned()], aliases].concat()
}

/// Returns the functions that we add to a session.
pub(crate) fn own() -> impl Iterator<Item = Arc<ScalarUDF>> {
    json::functions()
        .into_iter()
        .chain(regexp::functions())
        .chain([regexp::split_function()])
        .chain(strptime::functions())
        .chain(MARKERS.map(placeholder))
        .map(Arc::new)
}

/// Returns a function whose result depends only on its operands. The name must tell it from all
/// others with the same types.
pub(crate) fn scalar(
    name: &str,
    operands: Vec<DataType>,
    result: DataType,
    compute: impl Fn(&[ColumnarValue]) -> Result<ColumnarValue> + Send + Sync + 'static,
) -> ScalarUDF {
    let signature = Signature::exact(operands, Volatility::Immutable);
    Closure(Box::new(compute)).into_function(name, signature, result)
}

type Compute = dyn Fn(&[ColumnarValue]) -> Result<ColumnarValue> + Send + Sync;

/// All closures count as equal, so that two calls with one name and one argument are one
/// expression. `grouping` needs that to find its key.
#[derive(derive_more::Debug)]
struct Closure(#[debug(skip)] Box<Compute>);

impl PartialEq for Closure {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Closure {}

impl Hash for Closure {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Computation for Closure {
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0(&call.args)
    }
}

/// Returns a function whose calls one of our planners replaces.
pub(crate) fn placeholder(name: &str) -> ScalarUDF {
    let never_runs = |_: &[_]| internal_err!("a marker was left in the plan");
    scalar(name, Vec::new(), DataType::Null, never_runs)
}

/// Returns an argument as texts, with one for each row.
fn texts_of(argument: &ColumnarValue, rows: usize) -> Result<LargeStringArray> {
    let texts: ArrayRef = cast(&argument.to_array(rows)?, &DataType::LargeUtf8)?;
    Ok(texts.as_string().clone())
}

/// Returns all arguments as texts. Constants alone have one row.
fn all_texts(arguments: &[ColumnarValue]) -> Result<Vec<LargeStringArray>> {
    ColumnarValue::values_to_arrays(arguments)?
        .iter()
        .map(|values| Ok(cast(values, &DataType::LargeUtf8)?.as_string().clone()))
        .collect()
}

/// Keeps the last pattern or path that was parsed, because most calls have only one.
struct LastParsed<'t, T>(Option<(&'t str, T)>);

impl<'t, T> LastParsed<'t, T> {
    fn get(&mut self, text: &'t str, parse: impl FnOnce(&'t str) -> Result<T>) -> Result<&T> {
        let known = self.0.take().filter(|(last, _)| *last == text);
        let parsed = known.map_or_else(|| parse(text), |(_, parsed)| Ok(parsed))?;
        Ok(&self.0.insert((text, parsed)).1)
    }
}
