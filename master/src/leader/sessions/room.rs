//! The free capacity of workers, and the attempts queued on them.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use vivat_core::command::Grant;
use vivat_core::{Demand, LivenessView, SpareSlot, WorkerLiveness};
use vivat_shared::ids::{AttemptId, JobId, TaskKind, WorkerEpoch, WorkerId};

use super::{Session, Sessions, Waiter};

/// A worker that holds attempts, some of which could be taken back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::leader) struct Holder {
    pub(in crate::leader) worker: WorkerEpoch,
    /// Attempts that it last reported as held and that show no progress.
    pub(in crate::leader) not_started: Vec<AttemptId>,
    /// True if some of its attempts run in a slot.
    pub(in crate::leader) is_busy: bool,
}

/// A worker with a free slot and nothing to run in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::leader) struct Idle {
    pub(in crate::leader) want: u32,
    /// True if it holds reduces that fetch segments or wait for unfinished maps. Another map would
    /// use the free slot, another reduce would not.
    pub(in crate::leader) gathers: bool,
}

impl Session {
    fn liveness(&self) -> WorkerLiveness {
        let waiter = self
            .waiter
            .as_ref()
            .filter(|waiter| !waiter.answer.is_closed());
        WorkerLiveness {
            epoch: self.epoch,
            want: waiter.map_or(0, |waiter| waiter.want.saturating_sub(self.granting)),
            control_free: self.granting_control == 0
                && waiter.is_some_and(|waiter| waiter.control_free),
            pulled: self.pulled,
        }
    }
}

impl Sessions {
    /// Returns true if some waiting pull has room for the kind of task that is ready.
    pub(in crate::leader) fn have_room(&self, demand: Demand) -> bool {
        let has_room = |session: &Session| {
            let seen = session.liveness();
            (demand.work && seen.want > 0) || (demand.control && seen.control_free)
        };
        let mut sessions = self.by_worker.values();
        (demand.work || demand.control)
            && sessions.any(|session| !session.expiring && has_room(session))
    }

    /// Stores whether a worker's pull offers its spare slot.
    pub(in crate::leader) fn note_spare(&mut self, worker: WorkerEpoch, spare: Option<SpareSlot>) {
        if let Some(session) = self.session_mut(worker) {
            session.spare = spare;
        }
    }

    /// Returns the spare slots of the workers whose waiting pulls have no other room for tasks.
    pub(in crate::leader) fn spare_slots(&self) -> Vec<SpareSlot> {
        let is_full = |waiter: &Waiter| waiter.want == 0 && !waiter.answer.is_closed();
        self.by_worker
            .values()
            .filter(|session| !session.expiring && session.waiter.as_ref().is_some_and(is_full))
            .filter_map(|session| session.spare)
            .collect()
    }

    /// Returns a view of the first workers that wait with a free control slot, at most `limit`.
    pub(in crate::leader) fn with_free_control(&self, limit: usize) -> LivenessView {
        let live = self.by_worker.iter().filter(|(_, it)| !it.expiring);
        let live = live.map(|(&worker, session)| (worker, session.liveness()));
        let waiting = live.filter(|(_, seen)| seen.control_free);
        LivenessView {
            workers: waiting.take(limit).collect(),
            ..LivenessView::default()
        }
    }

    /// Returns what the scheduler needs to know about workers.
    pub(in crate::leader) fn liveness(&self) -> LivenessView {
        LivenessView {
            workers: self
                .by_worker
                .iter()
                .filter(|(_, session)| !session.expiring)
                .map(|(&worker, session)| (worker, session.liveness()))
                .collect(),
            last_turns: self.last_turns.clone(),
            ..LivenessView::default()
        }
    }

    /// Returns the same view plus the progress of attempts, which is needed to find stragglers.
    pub(in crate::leader) fn liveness_of_attempts(&self) -> LivenessView {
        let progress = self.by_worker.values().flat_map(|it| &it.progress);
        LivenessView {
            attempts: progress.map(|(attempt, seen)| (*attempt, *seen)).collect(),
            since_age_ms: self.opened_age_ms,
            ..self.liveness()
        }
    }

    /// Returns all attempts that were last reported as running on workers that hold attempts of
    /// these jobs. The result includes attempts of other jobs.
    pub(in crate::leader) fn running_beside(&self, jobs: &BTreeSet<JobId>) -> BTreeSet<AttemptId> {
        let is_meant = |attempt: &AttemptId| jobs.contains(&attempt.job());
        let sessions = self.by_worker.values();
        sessions
            .filter(|session| session.held.iter().any(is_meant))
            .flat_map(|session| session.progress.keys().copied())
            .collect()
    }

    /// Counts grants that are about to be proposed.
    pub(in crate::leader) fn granting(&mut self, grants: &[Grant]) {
        for grant in grants {
            if let Some(session) = self.session_mut(grant.worker) {
                if grant.task.kind.is_control() {
                    session.granting_control += 1;
                } else {
                    session.granting += 1;
                }
            }
        }
    }

    /// Stops counting grants. Their proposal was answered, and the granted attempts are delivered.
    pub(in crate::leader) fn granted(&mut self, grants: &[Grant]) {
        for grant in grants {
            if let Some(session) = self.session_mut(grant.worker) {
                if grant.task.kind.is_control() {
                    session.granting_control = session.granting_control.saturating_sub(1);
                } else {
                    session.granting = session.granting.saturating_sub(1);
                }
            }
        }
    }

    /// Returns the workers that wait for work and have room beyond their pending grants.
    pub(in crate::leader) fn with_room(&self) -> Vec<WorkerId> {
        let waits = |session: &Session| !session.expiring && session.liveness().want > 0;
        let all = self.by_worker.iter();
        all.filter(|(_, session)| waits(session))
            .map(|(&worker, _)| worker)
            .collect()
    }

    /// Returns the workers that have a free slot and no attempt queued for it. `slots` lists the
    /// workers to check, with their numbers of slots.
    pub(in crate::leader) fn idle(&self, slots: &[(WorkerId, u32)]) -> BTreeMap<WorkerId, Idle> {
        let gathers = |session: &Session, attempt: &AttemptId| {
            attempt.task.kind == TaskKind::Reduce && !session.progress.contains_key(attempt)
        };
        let idle_of = |&(worker, slots): &(WorkerId, u32)| {
            let session = self.by_worker.get(&worker)?;
            let want = session.liveness().want;
            let of_tasks = |held: &&AttemptId| !held.task.kind.is_control();
            let tasks = session.held.iter().filter(of_tasks).count();
            let gathering = session
                .held
                .iter()
                .filter(|it| gathers(session, it))
                .count();
            let taken = u32::try_from(tasks - gathering).unwrap_or(u32::MAX);
            let free = slots.saturating_sub(taken);
            let idle = Idle {
                // A worker that runs nothing may wait for more attempts than it has slots.
                want: if taken == 0 { want } else { want.min(free) },
                gathers: gathering > 0,
            };
            (idle.want > 0 && !session.expiring).then_some((worker, idle))
        };
        slots.iter().filter_map(idle_of).collect()
    }

    /// Returns the workers from which attempts may be taken back: those not asked since `since`.
    pub(in crate::leader) fn holders(&self, since: Instant) -> Vec<Holder> {
        self.by_worker
            .iter()
            .filter(|(_, session)| session.took_back_at.is_none_or(|at| at < since))
            .map(|(&worker, session)| Holder {
                worker: WorkerEpoch {
                    worker,
                    epoch: session.epoch,
                },
                not_started: session
                    .held
                    .iter()
                    .filter(|attempt| !session.progress.contains_key(attempt))
                    .copied()
                    .collect(),
                is_busy: !session.progress.is_empty(),
            })
            .filter(|holder| holder.not_started.len() > usize::from(!holder.is_busy))
            .collect()
    }
}
