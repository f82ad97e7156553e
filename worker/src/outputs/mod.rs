//! Opens the output of an attempt's job, and the parts that its tasks stage there.
//!
//! A step opens a [`StagedPart`](part::StagedPart), writes to it and finishes it. Nothing here
//! calls a step.

pub(crate) mod cleanup;
pub(crate) mod dataset;
pub(crate) mod delta;
pub(crate) mod mount;
pub(crate) mod part;
pub(crate) mod place;

use vivat_files::output::{Gate, JobPast, Owner, Part};
use vivat_shared::details::RestoredJob;
use vivat_shared::ids::TaskKind;
use vivat_shared::job::OutputLocation;

use crate::held::Grant;

/// Returns the cluster and the job whose tag the staged files of an attempt carry.
pub(crate) fn output_owner(grant: &Grant) -> Owner {
    Owner {
        cluster: grant.cluster,
        job: grant.attempt.job(),
    }
}

fn job_past(grant: &Grant) -> JobPast {
    JobPast::from_grant(&grant.details, grant.retries)
}

/// Returns true if an attempt's part may have the name of a published one. After a restore, a job
/// uses the numbers of its forgotten attempts again. An object keeps its name when it is published.
fn may_repeat_a_name(grant: &Grant) -> bool {
    matches!(grant.spec.output, OutputLocation::Objects { .. })
        && grant.details.all::<RestoredJob>().next().is_some()
}

/// Returns what stops an attempt before a step that would do harm if it came late.
fn output_gate(grant: &Grant) -> Gate {
    let id = grant.attempt;
    let follows_commit = id.task.kind == TaskKind::Commit && (id.number > 1 || grant.retries > 0);
    Gate::new(grant.cancel.clone(), grant.progress.clone(), follows_commit)
}

/// Returns the name of the part that an attempt stages.
fn part_id(grant: &Grant) -> Part {
    Part {
        partition: grant.attempt.task.index,
        attempt: grant.attempt.number,
        copied_by: None,
    }
}
