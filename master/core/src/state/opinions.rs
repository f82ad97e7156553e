//! What workers have reported about a job's files, keys and commands, while no other worker has
//! confirmed or refuted it.
//!
//! One worker's "not found" may be a typo, or a missing mount. So the task goes to another worker.
//! This table has all decisions. `apply/second_opinion.rs` makes them for a report, and
//! `scheduler/second_opinion.rs` chooses the worker and tells it beforehand which row holds.
//!
//! | A worker reports | and | Then |
//! |---|---|---|
//! | a failure | its commands must not be repeated | the failure counts as usual |
//! | a failure | this worker has failed on the task before | the same |
//! | a failure | no other worker could run the task | the same; `--keep-going` tries once more |
//! | a failure | another has failed on that, and the planner need not be asked | the same |
//! | a failure | none of these | another worker gets the task |
//! | nothing at a place | another has found nothing there, too | the plan goes on |
//! | nothing at a place | it is the first time, and another could look | another worker plans |
//! | nothing at a place | it was lately wrong about that place | the plan fails |
//! | nothing at a place | others might see it, but none has looked | it goes on with a remark |
//! | nothing at a place | no other worker might see it | the plan goes on |
//! | no answer from a store | no other has tried | another worker gets the task |
//! | no answer from a store | another has failed, or there is none | the job waits |
//! | success | others have missed what it has found | they are overruled; the job avoids them |
//! | success | it was overruled, and the task has moved three times | the job trusts it again |
//!
//! If the scheduler finds no better worker, the first one gets the task again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vivat_shared::commands::has_side_effects;
use vivat_shared::details::NoCommandBegun;
use vivat_shared::files::before_glob;
use vivat_shared::ids::{TaskId, TaskKind, WorkerId};
use vivat_shared::run_time::RunReport;

use super::{Active, Job, Occasion, State, Worker};
use crate::limits::{DOUBTED_TASKS_MAX, OPINIONS_MAX};

/// The opinions about one job. They stay empty below level 5.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Opinions {
    /// The worker of the last accepted plan. It has seen the inputs and the output.
    pub(crate) planner: Option<WorkerId>,
    /// By task, the oldest first.
    open: BTreeMap<TaskId, Vec<Opinion>>,
    pub(crate) overruled: BTreeSet<WorkerId>,
}

/// Why one worker has not done a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Opinion {
    pub(crate) worker: WorkerId,
    /// The paths or commands that it has missed.
    pub(crate) subjects: Vec<String>,
    /// The error that it has got. An absence has none.
    pub(crate) error: Option<String>,
    pub(crate) claim: Claim,
    /// The cluster's age when it was recorded.
    pub(crate) age_ms: u64,
}

/// What a worker says about the subjects of its opinion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Claim {
    /// The places are empty or new. The worker could go on, but asks for a second look.
    Absent,
    /// The worker has failed, because the paths or commands are not there.
    Missing,
    /// The paths are there, but the worker could not use them.
    Unusable,
    /// The stores do not answer the worker.
    Unreached,
}

impl Opinion {
    /// Returns true if this worker has found nothing where another one has seen something.
    pub(crate) fn is_contradicted_by(&self, other: &Self) -> bool {
        let overlaps = |own: &String| {
            let mut seen = other.subjects.iter();
            seen.any(|seen| seen.starts_with(before_glob(own)) || own.starts_with(seen))
        };
        self.claim == Claim::Absent
            && other.claim == Claim::Unusable
            && self.subjects.iter().any(overlaps)
    }
}

impl Opinions {
    /// Returns true if another worker has found this store unreachable, too.
    pub(crate) fn is_unreached_by_other(&self, store: &str, worker: WorkerId) -> bool {
        self.open.values().flatten().any(|opinion| {
            opinion.claim == Claim::Unreached
                && opinion.worker != worker
                && opinion.subjects.iter().any(|subject| subject == store)
        })
    }

    /// Drops the opinions about stores, because the store is away for everybody.
    pub(crate) fn forget_unreached(&mut self) {
        self.open.retain(|_, opinions| {
            opinions.retain(|opinion| opinion.claim != Claim::Unreached);
            !opinions.is_empty()
        });
    }

    /// Returns the open opinions about a task.
    pub(crate) fn about(&self, task: TaskId) -> &[Opinion] {
        self.open.get(&task).map_or(&[], Vec::as_slice)
    }

    /// Returns the tasks that have open opinions.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.open.keys().copied()
    }

    /// Returns the opinion of one worker about a task.
    pub(crate) fn given_by(&self, task: TaskId, worker: WorkerId) -> Option<&Opinion> {
        self.about(task)
            .iter()
            .find(|opinion| opinion.worker == worker)
    }

    /// Returns true if this worker's view of a task would still be checked.
    pub(crate) fn has_room_for(&self, task: TaskId, worker: WorkerId) -> bool {
        self.about(task).len() < OPINIONS_MAX && self.given_by(task, worker).is_none()
    }

    /// Returns the planner, if this is a later task on which it has not failed yet.
    pub(crate) fn unasked_planner(&self, task: TaskId) -> Option<WorkerId> {
        self.planner.filter(|planner| {
            task.kind != TaskKind::Plan && self.given_by(task, *planner).is_none()
        })
    }

    /// Returns the workers that the job avoids: those that were overruled, or may soon be.
    /// A worker may occur several times.
    pub(crate) fn doubted(&self) -> impl Iterator<Item = WorkerId> {
        let open = self.open.values().flatten().map(|opinion| opinion.worker);
        self.overruled.iter().copied().chain(open)
    }

    /// Records an opinion. Returns false if too many tasks have one.
    pub(crate) fn add(&mut self, task: TaskId, opinion: Opinion) -> bool {
        if self.open.len() >= DOUBTED_TASKS_MAX && !self.open.contains_key(&task) {
            return false;
        }
        self.open.entry(task).or_default().push(opinion);
        true
    }
}

impl Active {
    /// Removes and returns the opinions about a task that has succeeded. Drops those about the
    /// tasks of discarded rounds, which nobody will settle.
    pub(crate) fn take_opinions(&mut self, task: TaskId) -> Vec<Opinion> {
        let mut open = std::mem::take(&mut self.opinions.open);
        let settled = open.remove(&task).unwrap_or_default();
        open.retain(|other, _| self.open_round(other.round).is_some());
        self.opinions.open = open;
        settled
    }
}

/// Returns the workers that could check what `asker` has reported about a job, as far as the log
/// knows. The scheduler may ask none of them, for example if they are outside their hours.
pub(crate) fn others_to_ask<'s>(
    state: &'s State,
    job: &'s Job,
    asker: WorkerId,
) -> impl Iterator<Item = &'s Worker> {
    let is_overruled = |worker: &Worker| {
        job.active()
            .is_some_and(|active| active.opinions.overruled.contains(&worker.id))
    };
    state.workers().filter(move |other| {
        other.id != asker
            && state.reliance().would_run_for(other, job, Occasion::Later)
            && !is_overruled(other)
    })
}

/// Returns true if a failed attempt may have begun commands that the user has forbidden to repeat.
pub(crate) fn must_not_repeat(job: &Job, task: TaskId, failed: &RunReport) -> bool {
    runs_once(job, task) && failed.details.get::<NoCommandBegun>().is_none()
}

/// Returns true if a task has commands that the user has forbidden to repeat.
pub(crate) fn runs_once(job: &Job, task: TaskId) -> bool {
    job.spec.attempts_max == 1
        && !task.kind.is_control()
        && job
            .current_step()
            .is_some_and(|step| has_side_effects(&job.spec, step))
}
