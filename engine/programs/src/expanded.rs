//! Inputs for the steps that one step of a job expands to. The inputs are set before the position
//! of those steps in the job is known.

use vivat_shared::job::{StepInput, StepSpec};

/// Flags a position as an index into the steps that [`expand`](crate::expand) returns.
const AMONG_EXPANDED: u16 = 1 << 15;

/// Returns an input that reads the output of the step at `position` in the result of
/// [`expand`](crate::expand).
pub(crate) fn written_by(position: usize) -> StepInput {
    let position = u16::try_from(position).unwrap_or(u16::MAX);
    StepInput::Step(position | AMONG_EXPANDED)
}

/// Renumbers the inputs of steps from [`expand`](crate::expand), for a job in which `before` steps
/// precede them.
#[must_use]
pub fn placed(mut steps: Vec<StepSpec>, before: usize) -> Vec<StepSpec> {
    for step in &mut steps {
        if let StepInput::Step(position) = &mut step.input
            && *position >= AMONG_EXPANDED
        {
            let among = usize::from(*position - AMONG_EXPANDED);
            *position = u16::try_from(before + among).unwrap_or(u16::MAX);
        }
    }
    steps
}
