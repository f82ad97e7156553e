//! Checks that no job fails for lack of room that the cluster has (L12).

use vivat_core::State;
use vivat_core::command::Event;
use vivat_core::state::{Job, JobEnd, Life, Worker};
use vivat_shared::cause::FailureCause;

use super::Violation;
use crate::evidence::{Evidence, Fact};
use crate::truth::{could_run, is_live};
use crate::worker::{SPILL, STAGE_OUTPUT, Size};

/// Checks the job that an event has ended, by the states before and after its entry.
pub(super) fn check(states: [&State; 2], event: &Event, evidence: &Evidence) -> Option<Violation> {
    let Event::JobEnded { job } = event else {
        return None;
    };
    let job = states[1].job(*job)?;
    let Life::Ended(ended) = &job.life else {
        return None;
    };
    let JobEnd::Failed(failure) = &ended.end else {
        return None;
    };

    // The log does not show that a large machine is full, or has lost the job's files.
    let has_large = evidence.count(Fact::DiskFilled) + evidence.count(Fact::MountLost) == 0
        && states[0]
            .workers()
            .any(|worker| states.iter().all(|state| is_large(state, worker, job)));
    let id = match &failure.cause {
        FailureCause::DiskFull { what } if what == STAGE_OUTPUT => "early stages",
        FailureCause::DiskFull { what } if what == SPILL && has_large => "small disk",
        FailureCause::InvalidParameter { .. } if has_large => "small memory",
        _ => return None,
    };
    let detail = format!("{} could have gone on: {failure:?}", job.id);
    Some(Violation::new(id, detail))
}

fn is_large(state: &State, worker: &Worker, job: &Job) -> bool {
    state.worker(worker.id).is_some_and(|worker| {
        is_live(state, worker)
            && state.health().get(worker.id).is_none()
            && could_run(worker, job)
            && Size::Large.is_in(&worker.info.labels)
    })
}
