//! Finds the steps of a job file by their names.

use std::collections::BTreeSet;

use vivat_shared::job::StepInput;
use vivat_view::failure::Failure;

use super::job_file::StepFile;

/// Returns what a step reads: the job's input, or what an earlier step wrote, by its position in
/// the job file.
pub(super) fn step_input(steps: &[StepFile], position: usize) -> Result<StepInput, Failure> {
    let before = position.checked_sub(1);
    let asked = steps[position].input.as_deref();
    let read = match (asked, before) {
        (Some("job"), _) | (None, None) => return Ok(StepInput::Job),
        (Some("previous") | None, Some(before)) => Some(before),
        (Some(name), _) => {
            let named = |step: &StepFile| step.name.as_deref() == Some(name);
            steps[..position].iter().position(named)
        }
    };
    let read = read.and_then(|read| u16::try_from(read).ok());
    read.map(StepInput::Step).ok_or_else(|| {
        let (number, asked) = (position + 1, asked.unwrap_or_default());
        let may_be = match before {
            Some(_) => "`job`, `previous` or the name of a step before it",
            None => "`job`: no step is before it",
        };
        Failure::usage(format!(
            "job file: input of step {number}: it is {may_be}, not `{asked}`"
        ))
    })
}

/// Checks that the names of steps differ, and that none is reserved.
pub(super) fn check_names(steps: &[StepFile]) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    for name in steps.iter().filter_map(|step| step.name.as_deref()) {
        if matches!(name, "" | "job" | "previous") || !names.insert(name) {
            let message = format!("job file: `{name}` cannot be the name of a step");
            return Err(Failure::usage(message)
                .hint("names must differ, and cannot be empty, `job` or `previous`"));
        }
    }
    Ok(())
}
