//! Checks in a plan that a table has the columns that a step's parameters name.

use vivat_engine::{InputOpener, columns_of_table, csv_header};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::reading::{Reading, TableFormat};

use crate::attempt::{Attempt, Fault};

/// Checks that a table has the columns that expressions use, so that a mistake in a name ends
/// the job before its maps begin.
pub(super) fn check_columns(
    attempt: &Attempt<'_>,
    file: &InputFile,
    opener: &dyn InputOpener,
    reading: &Reading,
) -> Result<(), Fault> {
    if file.header.is_empty() && reading.table != TableFormat::Csv {
        return Ok(());
    }
    // A map finds out whether the file can be read at all.
    let header_of_file = || csv_header(file, opener, reading).ok().flatten();
    let Some(header) = columns_of_table(file).or_else(header_of_file) else {
        return Ok(());
    };
    let header = header.read_as(reading);
    let program = attempt.unchecked_program()?;
    let checked = program.executable.check_columns(&header);
    let step = attempt.step;
    // Name the program that the user typed, such as a sort, not its hidden sampling step.
    let later = usize::from(attempt.id.task.round.step);
    let mut programs = attempt
        .spec
        .steps
        .iter()
        .skip(later)
        .map(|step| &step.program);
    let hidden = vivat_programs::hidden();
    let typed = programs.find(|name| hidden.iter().all(|entry| entry.name != name.as_str()));
    checked.map_err(|error| {
        let parameter = program.executable.refused_parameter(&header);
        let cause = FailureCause::InvalidParameter {
            program: typed.unwrap_or(&step.program).clone(),
            parameter: parameter.unwrap_or("where").to_owned(),
            detail: format!("{}: {}", file.display, error.detail),
        };
        cause.into()
    })
}
