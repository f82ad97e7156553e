//! How steps that are queries differ from others, for a client.

use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputFormat, StepInput, StepSpec};
use vivat_shared::reading::TABLE_OF_STEP;
use vivat_table::{ENTRY, PARTS_FORMAT, QUERY};

/// Returns true if a step is a query. A binary's own program may have that name instead.
pub fn is_query(step: &StepSpec) -> bool {
    step.program == ENTRY.name && step.parameters.contains_key(QUERY)
}

/// Returns true if only queries read the job's input.
pub fn reads_input(steps: &[StepSpec]) -> bool {
    let mut readers = steps.iter().filter(|step| step.input == StepInput::Job);
    readers.all(is_query)
}

/// Returns the format of a query's result, unless that is plain CSV.
pub fn other_format(step: &StepSpec) -> Option<&str> {
    let format = step.parameters.get(PARTS_FORMAT).filter(|_| is_query(step));
    format.map(String::as_str).filter(|format| *format != "csv")
}

/// Lets a step read the result of an earlier one as a table, if one of them is a query.
pub fn pass_table(earlier: &StepSpec, step: &mut StepSpec, format: InputFormat) {
    let has = |name: &str, value: &str| earlier.parameters.get(name).is_some_and(|it| it == value);
    let is_table = vivat_programs::writes_a_table(&earlier.program, earlier.format(format))
        && other_format(earlier).is_none()
        && !has("output", "json")
        && !has("header", "none");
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
        } if program == ENTRY.name && parameter == QUERY => Some(detail),
        _ => None,
    }
}
