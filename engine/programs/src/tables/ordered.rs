//! Applies `order-by` and `limit` to the results of learning programs: coefficients, centroids and
//! predictions.
//!
//! The two parameters become a `sort` step after the program. The result's columns are known before
//! the job runs, so a mistake is reported before any training.

use vivat_engine::program::parameters::{ParameterError, Parameters};
use vivat_mapreduce::CsvHeader;
use vivat_shared::job::{InputFormat, StepSpec};

use super::ask::{LIMIT, ORDER_BY, WHERE, order};
use super::sort;
use super::table::MISSING;
use super::table::write::fields;

/// The table that a program writes.
pub(crate) struct ResultTable<'t> {
    /// The names of its columns.
    pub(crate) columns: Vec<String>,
    /// The condition for rows that are sorted and kept. Empty means all rows.
    pub(crate) rows: &'static str,
    /// A sensible order to suggest in error messages.
    pub(crate) example: &'static str,
    /// The texts that mean a missing value, if the user can override the defaults.
    pub(crate) missing: Option<&'t str>,
}

/// Returns `steps`, followed by a sort of their output if `order-by` is set.
///
/// # Errors
///
/// Returns an error if the order is invalid, or if there is a limit without an order.
pub(crate) fn ordered(
    mut steps: Vec<StepSpec>,
    parameters: &Parameters,
    reducers: u32,
    written: &ResultTable<'_>,
) -> Result<Vec<StepSpec>, ParameterError> {
    for step in &mut steps {
        step.parameters
            .retain(|name, _| name != ORDER_BY.name && name != LIMIT.name);
    }
    let typed = parameters.text(ORDER_BY.name);
    if typed.trim().is_empty() {
        if !parameters.is_asked(LIMIT.name) {
            return Ok(steps);
        }
        let example = written.example;
        let detail = format!("say which rows come first: add -p order-by='{example}'");
        return Err(parameters.error(LIMIT.name, detail));
    }
    let refused = |what| parameters.error(ORDER_BY.name, what);
    let mut header = Vec::new();
    let names = written.columns.iter().map(|name| name.as_bytes());
    fields(names, &mut header);
    let header = CsvHeader::parse(&header, true).ok().flatten();
    for key in order::parse(typed).map_err(refused)? {
        if let Some(Err(error)) = header.as_ref().map(|header| key.found(header)) {
            return Err(refused(error.detail));
        }
    }
    let given = [
        (WHERE.name, written.rows),
        (ORDER_BY.name, typed),
        (LIMIT.name, parameters.text(LIMIT.name)),
    ];
    let missing = written.missing.map(|missing| (MISSING.name, missing));
    let given: Vec<_> = given.into_iter().chain(missing).collect();
    sort::after(steps, &given, reducers, InputFormat::Csv)
}
