//! Accepts jobs.
//!
//! A new job first needs a plan, and on an idle cluster a worker is already waiting that could run
//! it. So the leader grants the plan in the same log entry as the submission, using the id that the
//! job will get unless another submission races with it. `apply` checks this grant like any other.
//! If it is refused, or if no waiting worker's settings permit the plan, the scheduler grants the
//! plan one commit later.

use vivat_core::Level;
use vivat_core::command::{Command, Grant, Reply};
use vivat_shared::caller::Caller;
use vivat_shared::ids::{JobId, RoundId, TaskId, TaskKind, WorkerEpoch};
use vivat_shared::job::JobSpec;
use vivat_shared::submission::Submission;

use super::Leader;
use super::error::LeaderError;
use super::proposer::Share;

/// How many of the waiting workers are asked whether they permit the plan of a new job.
const ASKED_MAX: usize = 16;

/// Hides a worker's room from the scheduler while a grant is in flight, even if the call is
/// dropped.
struct Promised<'l> {
    leader: &'l Leader,
    grant: Grant,
}

impl Drop for Promised<'_> {
    fn drop(&mut self) {
        // Deliver first, as after any grant.
        self.leader.answer_pull(self.grant.worker);
        self.leader.sessions().granted(&[self.grant]);
        self.leader.wake_scheduler.notify_one();
    }
}

impl Leader {
    /// Proposes a caller's job, together with the submission as the user typed it.
    ///
    /// # Errors
    ///
    /// Returns a [`LeaderError`], also if the job is rejected.
    pub async fn submit(
        &self,
        caller: &Caller,
        key: String,
        spec: JobSpec,
        typed: Option<Submission>,
    ) -> Result<Reply, LeaderError> {
        let typed = typed.filter(|_| self.raft.level() >= Level::DESCRIBED_JOBS);
        let describe = typed.map(|typed| Command::DescribeJob {
            key: key.clone(),
            submission: typed.shortened(),
        });
        let grant = self.plan_ahead(&spec);
        let mut commands = vec![Command::SubmitJob { key, spec }];
        let Some(grant) = grant else {
            commands.extend(describe);
            return self.propose_submission(caller, commands).await;
        };
        self.sessions().granting(&[grant]);
        let promised = Promised {
            leader: self,
            grant,
        };
        let assign = Command::AssignAttempts {
            term: self.term,
            grants: vec![grant],
        };
        commands.push(assign);
        commands.extend(describe);
        let answer = self.propose_submission(caller, commands).await;
        drop(promised);
        answer
    }

    /// Proposes a submission and returns the reply to the job itself. The commands that come with
    /// it may be refused.
    async fn propose_submission(
        &self,
        caller: &Caller,
        commands: Vec<Command>,
    ) -> Result<Reply, LeaderError> {
        self.metrics.commands.inc_by(commands.len() as u64);
        let mut replies = self.proposer.propose(caller, commands, Share::Half).await?;
        replies.truncate(1);
        super::only(replies)
    }

    /// Returns a grant for the plan of the next job, which will have this specification. Returns
    /// `None` unless a waiting worker has a free control slot and permits the plan.
    fn plan_ahead(&self, spec: &JobSpec) -> Option<Grant> {
        let waiting = self.sessions().with_free_control(ASKED_MAX);
        self.raft.read(|state| {
            let round = RoundId {
                job: JobId(state.last_job() + 1),
                step: 0,
                round: 0,
            };
            let task = TaskId {
                round,
                kind: TaskKind::Plan,
                index: 0,
            };
            let permits = |it: &WorkerEpoch| {
                let known = state.worker(it.worker);
                known.is_some_and(|known| vivat_core::permits(known, spec, task))
            };
            Some(Grant {
                task,
                worker: waiting.into_iter().find(permits)?,
                backup: false,
            })
        })
    }
}
