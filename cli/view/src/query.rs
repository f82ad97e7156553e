//! Which steps are queries or take whole files, and which results are tables, for a client.

use vivat_exec::COMMAND;
use vivat_programs::Parameters;
use vivat_programs::tables::question::Question;
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::EACH_PROGRAM;
pub use vivat_shared::commands::reads_batches;
use vivat_shared::job::{InputFormat, StepInput, StepKind, StepSpec};
use vivat_shared::query::{KEY_ORDER, PARTS_FORMAT, PROGRAM, QUERY};
use vivat_shared::reading::TABLE_OF_STEP;
use vivat_shared::shown::shown;

/// Returns true if a step is a query. A binary's own program may have that name instead.
pub fn is_query(step: &StepSpec) -> bool {
    step.program == PROGRAM && step.parameters.contains_key(QUERY)
}

/// Returns true if a step runs `each`. A binary's own program may have that name instead.
pub fn is_each(step: &StepSpec) -> bool {
    step.program == EACH_PROGRAM && step.parameters.contains_key(COMMAND)
}

/// Returns true if only queries read the job's input.
pub fn reads_input(steps: &[StepSpec]) -> bool {
    let mut readers = steps.iter().filter(|step| step.input == StepInput::Job);
    readers.all(is_query)
}

/// Returns true if the steps that read the job's input run as queries, or take whole files.
pub fn has_no_maps(steps: &[StepSpec]) -> bool {
    let mut readers = steps.iter().filter(|step| step.input == StepInput::Job);
    readers.all(|step| step.kind() == StepKind::Query || is_each(step))
}

/// Returns the step that runs a program over typed tables as a query, if it can.
pub fn as_query(step: &StepSpec, parameters: &Parameters) -> Option<StepSpec> {
    let reads_input = step.input == StepInput::Job;
    Question::from_parameters(parameters)
        .ok()?
        .filter(|_| reads_input)?;
    let mut query = StepSpec {
        reducers: 0,
        ..step.clone()
    };
    if step.reducers == 1 {
        query
            .parameters
            .insert(KEY_ORDER.to_owned(), true.to_string());
    }
    Some(query)
}

/// Returns the format of a query's result, unless that is plain CSV.
pub fn other_format(step: &StepSpec) -> Option<&str> {
    let format = step
        .parameters
        .get(PARTS_FORMAT)
        .filter(|_| step.has_stages());
    format.map(String::as_str).filter(|format| *format != "csv")
}

/// Why a result is not a table with a header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoTable {
    /// This program writes lines.
    Lines(String),
    /// A parameter asks for JSON.
    Json,
    /// A parameter leaves the header out.
    NoHeader,
    /// A query has written it in this other format.
    Written(String),
}

/// Returns why the result of these steps is not a table, or `None` if it is one. `format` is the
/// job's input format.
pub fn no_table(steps: &[StepSpec], format: InputFormat) -> Option<NoTable> {
    let step = steps.last()?;
    if let Some(format) = other_format(step) {
        return Some(NoTable::Written(shown(format).into_owned()));
    }
    // The catalogue of `vivat-lite` lacks `sql`.
    if !is_query(step) && !vivat_programs::writes_a_table(&step.program, step.format(format)) {
        return Some(NoTable::Lines(shown(&step.program).into_owned()));
    }
    let has = |name: &str, value: &str| step.parameters.get(name).is_some_and(|it| it == value);
    match (has("output", "json"), has("header", "none")) {
        (true, _) => Some(NoTable::Json),
        (_, true) => Some(NoTable::NoHeader),
        (false, false) => None,
    }
}

/// Lets a step read the result of an earlier one as a table, if one of them is a query.
pub fn pass_table(earlier: &StepSpec, step: &mut StepSpec, format: InputFormat) {
    let is_table = no_table(std::slice::from_ref(earlier), format).is_none();
    let entry = vivat_programs::find(&step.program);
    let reads_tables = entry.is_some_and(|entry| entry.accepts(InputFormat::Csv));
    if is_table && reads_tables && (is_query(earlier) || is_query(step)) {
        step.parameters
            .insert(TABLE_OF_STEP.to_owned(), "csv".to_owned());
    }
}

/// Returns the text of a mistake in a query, if that is the cause.
pub fn mistake(cause: &FailureCause) -> Option<&str> {
    match cause {
        FailureCause::InvalidParameter {
            program,
            parameter,
            detail,
        } if program == PROGRAM && parameter == QUERY => Some(detail),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(program: &str, parameter: (&str, &str)) -> StepSpec {
        let (name, value) = parameter;
        let mut step = StepSpec::once(program, 1);
        step.parameters.insert(name.to_owned(), value.to_owned());
        step
    }

    #[test]
    fn only_results_with_named_columns_are_tables() {
        let lines = |program: &str| Some(NoTable::Lines(program.to_owned()));
        for (program, parameter, format, expected) in [
            ("group-by", ("key", "a"), InputFormat::Csv, None),
            ("sort", ("limit", "3"), InputFormat::Csv, None),
            ("sql", ("query", "select 1"), InputFormat::Text, None),
            ("linear-predict", ("keep", "a"), InputFormat::Csv, None),
            ("linear-regression", ("target", "a"), InputFormat::Csv, None),
            // Centroids have a header, whatever the format of the input.
            ("k-means", ("k", "3"), InputFormat::Text, None),
            ("sort", ("limit", "3"), InputFormat::Text, lines("sort")),
            (
                "word-count",
                ("limit", "3"),
                InputFormat::Text,
                lines("word-count"),
            ),
            (
                "group-by",
                ("output", "json"),
                InputFormat::Csv,
                Some(NoTable::Json),
            ),
            (
                "group-by",
                ("header", "none"),
                InputFormat::Csv,
                Some(NoTable::NoHeader),
            ),
        ] {
            let steps = [step(program, parameter)];
            assert_eq!(no_table(&steps, format), expected, "{program}");
        }
    }

    #[test]
    fn ordered_groups_are_a_table_though_a_later_step_writes_them() {
        let group = step("group-by", ("key", "a"));
        let order = StepSpec {
            input: StepInput::Step(0),
            ..step("sort", (TABLE_OF_STEP, "csv"))
        };
        assert_eq!(no_table(&[group, order], InputFormat::Csv), None);
    }
}
