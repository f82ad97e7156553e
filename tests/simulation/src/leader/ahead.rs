//! Grants the plan attempt of a job that is still being submitted, modelled after
//! `vivat_master::leader::ahead`.
//!
//! The grant is in the same log entry as the submission. It names the id that the job
//! gets if nobody else submits a job at the same time. Otherwise `apply` refuses it.

use vivat_core::command::{Command, Grant, Reply};
use vivat_shared::ids::{JobId, RoundId, TaskId, TaskKind, WorkerEpoch};

use super::Purpose;
use crate::event::MasterAt;
use crate::evidence::Fact;
use crate::world::World;

impl World {
    /// Proposes the grant right after the submission, if a worker is waiting that can
    /// plan.
    pub(super) fn grant_plan_ahead(&mut self, at: MasterAt) {
        let job = JobId(self.masters[at].state.last_job() + 1);
        let Some(leader) = self.masters[at].leader.as_mut() else {
            return;
        };
        let view = leader.sessions.liveness();
        let Some((worker, seen)) = view.workers.iter().find(|(_, seen)| seen.control_free) else {
            return;
        };
        let round = RoundId {
            job,
            step: 0,
            round: 0,
        };
        let grant = Grant {
            task: TaskId::control(round, TaskKind::Plan),
            worker: WorkerEpoch {
                worker: *worker,
                epoch: seen.epoch,
            },
            backup: false,
        };
        leader.sessions.granting(&[grant]);
        let assign = Command::AssignAttempts {
            term: leader.term,
            grants: vec![grant],
        };
        self.submit(at, Purpose::Ahead(grant), vec![assign]);
    }

    /// Delivers the attempt before scheduling again, as after any grant.
    pub(super) fn granted_ahead(&mut self, at: MasterAt, grant: Grant, replies: &[Reply]) {
        self.answer_pull(at, grant.worker);
        if let Some(leader) = self.masters[at].leader.as_mut() {
            leader.sessions.granted(&[grant]);
        }
        if let [Reply::Assigned(answers)] = replies {
            let fact = match answers.iter().all(Result::is_ok) {
                true => Fact::PlanGrantedWithItsJob,
                false => Fact::GrantRefused,
            };
            self.env.note(fact);
        }
        self.schedule(at);
    }
}
