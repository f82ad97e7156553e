//! Grants a control task in the log entry that makes it ready.
//!
//! A job waits for its plan, for each close and for its commit. On a cluster with room, a worker is
//! already waiting that could run them. So the grant follows the submission or the last report in
//! the same entry. `apply` checks this grant like any other. If it is refused, or if no waiting
//! worker suits the task, the scheduler grants the task one Raft commit later.

use std::collections::BTreeSet;

use vivat_core::command::{Command, Grant};
use vivat_core::{LivenessView, State};
use vivat_shared::attempt::Outcome;
use vivat_shared::identity::Name;
use vivat_shared::ids::{JobId, RoundId, TaskId, TaskKind};
use vivat_shared::job::JobSpec;

use super::Leader;

/// How many of the waiting workers are considered for a task.
const ASKED_MAX: usize = 16;

/// What the leader expects of an entry that is in flight. Dropping it ends that expectation, even
/// if the call is dropped.
pub(super) struct Ahead<'l> {
    leader: &'l Leader,
    /// The scheduler does not see the room that these grants take.
    grants: Vec<Grant>,
    /// The reduces whose results the entry carries.
    reduces: Vec<TaskId>,
}

impl<'l> Ahead<'l> {
    /// Grants the plan of the next job, which will have this specification. The grant names the id
    /// that the job gets unless another submission races with it.
    pub(super) fn of_job(leader: &'l Leader, spec: &JobSpec, owner: Option<&Name>) -> Self {
        let mut ahead = Self::new(leader, Vec::new());
        ahead.grant(|state, waiting| {
            let round = RoundId {
                job: JobId(state.last_job() + 1),
                step: 0,
                round: 0,
            };
            let task = TaskId::control(round, TaskKind::Plan);
            let mut workers = waiting.workers.keys().filter_map(|id| state.worker(*id));
            let worker = workers.find(|worker| {
                waiting.get(worker).is_some()
                    && vivat_core::permits(state, worker, spec, owner, task)
                    && worker.secrets().covers(spec, owner)
            })?;
            Some(Grant {
                task,
                worker: worker.current(),
                backup: false,
            })
        });
        ahead
    }

    /// Grants the control tasks that these reports make ready.
    pub(super) fn of_reports(leader: &'l Leader, reports: &[Command]) -> Self {
        let ends: Vec<(TaskId, &Outcome)> = reports.iter().filter_map(may_end_round).collect();
        let tasks = ends.iter().map(|(task, _)| *task);
        let reduces = tasks.filter(|task| task.kind == TaskKind::Reduce);
        let mut ahead = Self::new(leader, reduces.collect());
        if ends.is_empty() {
            return ahead;
        }
        // The last reduces of a round often end at the same moment, on different workers.
        let reported = leader.sessions().reporting(&ahead.reduces);
        let ready: BTreeSet<TaskId> = leader.raft.read(|state| {
            let next = |&(task, outcome)| vivat_core::next_control(state, task, outcome, &reported);
            ends.iter().filter_map(next).collect()
        });
        for task in ready {
            ahead.grant(|state, waiting| vivat_core::grant_ahead(state, waiting, task));
        }
        ahead
    }

    fn new(leader: &'l Leader, reduces: Vec<TaskId>) -> Self {
        Self {
            leader,
            grants: Vec::new(),
            reduces,
        }
    }

    /// Adds the grant that `choose` makes for a worker that waits with a free control slot.
    fn grant(&mut self, choose: impl FnOnce(&State, &LivenessView) -> Option<Grant>) {
        let passed_over = self.leader.passed_over();
        let mut waiting = self.leader.sessions().with_free_control(ASKED_MAX);
        waiting
            .workers
            .retain(|worker, _| !passed_over.contains(worker));
        if let Some(grant) = self.leader.raft.read(|state| choose(state, &waiting)) {
            self.leader.sessions().granting(&[grant]);
            self.grants.push(grant);
        }
    }

    /// Returns the command that must follow the job or the reports in their entry.
    pub(super) fn command(&self) -> Option<Command> {
        (!self.grants.is_empty()).then(|| Command::AssignAttempts {
            term: self.leader.term,
            grants: self.grants.clone(),
        })
    }
}

impl Drop for Ahead<'_> {
    fn drop(&mut self) {
        if !self.reduces.is_empty() {
            self.leader.sessions().reported(&self.reduces);
        }
        if self.grants.is_empty() {
            return;
        }
        // Deliver first, as after any grant.
        for grant in &self.grants {
            self.leader.answer_pull(grant.worker);
        }
        self.leader.sessions().granted(&self.grants);
        self.leader.wake_scheduler.notify_one();
    }
}

/// Returns the task and the outcome of a report, if it is the result of a reduce or a close.
fn may_end_round(report: &Command) -> Option<(TaskId, &Outcome)> {
    let Command::FinishAttempt {
        attempt, outcome, ..
    } = report
    else {
        return None;
    };
    let is_result = matches!(outcome, Outcome::Reduced { .. } | Outcome::Closed { .. });
    is_result.then_some((attempt.task, outcome))
}
