//! Commits the result of a query that is a [table of its own](vivat_shared::table_output).

use vivat_files::output::AcceptedTask;
use vivat_files::output::delta::{CommitEnd, RestoreRequest, VacuumRequest};
use vivat_shared::attempt::{CommittedPart, OutputIdentity};
use vivat_shared::compat;
use vivat_shared::details::LoadStart;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind};
use vivat_shared::limits::PLANS_DISCARDED_MAX;
use vivat_shared::stage::ReplanReason;
use vivat_shared::table_output::TableOutput;

use crate::attempt::{Attempt, Fault};
use crate::outputs::delta::{open_delta_table, outdated_rounds};
use crate::outputs::place::{required_output, tell_undeleted};

/// Publishes the files of the accepted attempts.
pub(super) fn commit_table(
    attempt: &Attempt<'_>,
    output: &TableOutput,
    parts: &[CommittedPart],
    replaces: Option<&OutputIdentity>,
) -> Result<(), Fault> {
    let tasks = accepted_tasks(attempt, parts);
    let committed = match open_delta_table(attempt)? {
        Some(table) if let Some(request) = VacuumRequest::from_spec(attempt.spec) => table
            .vacuum(request)
            .map(|vacuumed| attempt.grant.tell(&vacuumed)),
        Some(table) => {
            let start = attempt
                .grant
                .details
                .get()
                .or_else(|| replaces.map(compat::load_start));
            let end = start.map(|start| match RestoreRequest::from_spec(attempt.spec) {
                Some(request) => request.commit(&table, start),
                None => table.commit(start, &tasks),
            });
            match end {
                None => Ok(()),
                Some(Ok(CommitEnd::Done(details))) => {
                    attempt.grant.tell_all(&details);
                    Ok(())
                }
                Some(Ok(CommitEnd::Outdated(_))) if may_plan_again(attempt) => {
                    return Err(Fault::Outdated(ReplanReason::TableChanged));
                }
                Some(Ok(CommitEnd::Outdated(cause)) | Err(cause)) => Err(cause),
            }
        }
        None => {
            let place = required_output(attempt)?;
            place
                .commit_table(replaces, &tasks, &output.partition_by)
                .inspect(|()| tell_undeleted(attempt, &place))
        }
    };
    committed.map_err(|cause| attempt.unless_stopped(cause))
}

/// Masters plan only the last step again, and only at a level at which they keep details.
fn may_plan_again(attempt: &Attempt<'_>) -> bool {
    attempt.spec.steps.len() == 1
        && attempt.grant.details.get::<LoadStart>().is_some()
        && outdated_rounds(attempt).count() < PLANS_DISCARDED_MAX
}

/// Returns the attempts whose files a commit publishes.
fn accepted_tasks(attempt: &Attempt<'_>, parts: &[CommittedPart]) -> Vec<AcceptedTask> {
    let accepted = |(index, part): (u32, &CommittedPart)| AcceptedTask {
        attempt: AttemptId {
            task: TaskId {
                round: attempt.id.task.round,
                kind: TaskKind::Reduce,
                index,
            },
            number: part.attempt,
        },
        bytes: part.output.bytes,
    };
    (0..).zip(parts).map(accepted).collect()
}
