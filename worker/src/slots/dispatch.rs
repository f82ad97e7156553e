//! Chooses the function for an attempt, by the kind of its step and by its work.
//!
//! Masters grant the same two kinds of work to queries and to steps per input: a plan of stages,
//! and a task of a stage. So the work alone does not tell which function it needs.

use vivat_shared::attempt::{Outcome, Work};
use vivat_shared::ids::TaskKind;
use vivat_shared::job::StepKind;

use crate::attempt::side_files::pin_side_files;
use crate::attempt::{Attempt, Fault};
use crate::fetched::Fetched;
use crate::inputs::splits::SendChunk;
use crate::steps::shuffle::close::RoundEnd;
use crate::steps::shuffle::map::MapInput;
use crate::steps::{commit, notify, per_input, query, shuffle};

/// Does the work of an attempt. `fetched` has the segments of a reduce, and `send` takes the chunks
/// of a plan of maps.
#[expect(
    clippy::too_many_lines,
    reason = "one match, with an arm for each kind of work"
)]
pub(super) fn dispatch(
    attempt: &Attempt<'_>,
    fetched: Option<&Fetched>,
    send: &mut SendChunk<'_>,
) -> Result<Outcome, Fault> {
    use StepKind::{PerInput, Query, Shuffle};

    if attempt.id.task.kind == TaskKind::Plan {
        pin_side_files(attempt)?;
    }
    match (attempt.kind, &attempt.grant.work) {
        (
            Shuffle,
            Work::Plan {
                datasets,
                previous,
                may_combine,
                slots,
                ..
            },
        ) => shuffle::plan::run(
            attempt,
            datasets,
            *previous,
            may_combine.then_some(*slots),
            send,
        ),
        (
            Shuffle,
            Work::Map {
                file,
                combined,
                split,
                splits,
                blocks,
                blocks_start,
                broadcast,
            },
        ) => {
            let input = MapInput {
                file,
                combined,
                range: *split,
                splits: *splits,
                blocks,
                blocks_start: *blocks_start,
                broadcast,
            };
            shuffle::map::run(attempt, &input)
        }
        (
            Shuffle,
            Work::Reduce {
                output, broadcast, ..
            },
        ) => shuffle::reduce::run(attempt, fetched, *output, broadcast),
        (
            Shuffle,
            Work::Close {
                parts,
                outputs,
                round,
                rounds_max,
                broadcast,
                output,
            },
        ) => {
            let end = RoundEnd {
                parts,
                outputs,
                round: *round,
                rounds_max: *rounds_max,
                broadcast,
                output: *output,
            };
            shuffle::close::run(attempt, &end)
        }

        (Query, Work::PlanStages(work)) => query::plan::run(attempt, work),
        (Query, Work::Stage(work)) => query::stage::run(attempt, work),

        (PerInput, Work::PlanStages(work)) => per_input::plan::run(attempt, work),
        (PerInput, Work::Stage(work)) => per_input::stage::run(attempt, work),

        (
            _,
            Work::Commit {
                parts,
                blocks,
                replaces,
            },
        ) => commit::run(attempt, parts, blocks, replaces.as_ref()),
        (_, Work::Notify { notify, event }) => notify::run(attempt, notify, event),

        (Shuffle, Work::PlanStages(_) | Work::Stage(_))
        | (
            Query | PerInput,
            Work::Plan { .. } | Work::Map { .. } | Work::Reduce { .. } | Work::Close { .. },
        ) => Err(Fault::internal(format!(
            "{} has got work for another kind of step",
            attempt.id
        ))),
    }
}
