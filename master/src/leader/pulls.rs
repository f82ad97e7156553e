//! Workers' requests for work, answered when there is some.
//!
//! A pull lists the attempts that its worker holds. Attempts that are granted to the worker and
//! missing from the list are delivered, no matter which leader granted them and when. This one rule
//! covers new grants, lost answers and dead leaders, so this module remembers no grants. Attempts
//! that the worker holds without a grant must be killed, and the answer says so. `health` keeps
//! the deadline for a grant that never arrives.
//!
//! Each worker has at most one waiting pull. A newer pull replaces it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use vivat_core::{SpareSlot, State};
use vivat_shared::attempt::{Assignment, Broadcast, InputFile, Work};
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{AttemptId, WorkerEpoch};
use vivat_shared::job::JobSpec;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

use super::Leader;
use super::error::LeaderError;
use super::sessions::{Delivery, PullEnd};

/// The longest time that a pull may wait.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Maximum size of the assignments and job specifications in one answer. It is half a message,
/// because the sizes are estimates. The rest goes with the next pull.
const DELIVERY_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;
/// A generous estimate of the fixed-size fields of an assignment.
const ASSIGNMENT_BYTES: usize = 128;
/// An estimate of the fixed-size fields of a committed part.
const PART_BYTES: usize = 40;
/// An estimate of the fixed-size fields of an input file.
const FILE_BYTES: usize = 24;
/// An estimate of the fixed-size fields of a block.
const BLOCK_BYTES: usize = 48;

/// A worker's request for attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PullRequest {
    /// Every attempt that the worker holds: waiting, running, or finished but not reported.
    pub held: Vec<AttemptId>,
    /// How many more attempts it can take.
    pub want: u32,
    /// True if its control slot is free.
    pub control_free: bool,
    /// Its spare slot, if that is free.
    pub spare: Option<SpareSlot>,
    /// The maximum time that the worker wants to wait.
    pub wait: Duration,
}

impl Leader {
    /// Answers as soon as there is something for the worker. Returns an empty delivery when the
    /// wait is over or a newer pull arrives.
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::StaleEpoch`], or [`LeaderError::NotLeader`] if leadership closes in
    /// the meantime.
    pub async fn pull(
        &self,
        worker: WorkerEpoch,
        request: PullRequest,
    ) -> Result<Delivery, LeaderError> {
        self.hear(worker)?;
        let orders = {
            let mut sessions = self.sessions();
            sessions.supersede(worker);
            sessions.note_held(worker, &request.held);
            sessions.note_spare(worker, request.spare);
            sessions.take_orders(worker)
        };
        let mut delivery = self.raft.read(|state| {
            let compared = vivat_core::reconcile(state, worker, &request.held);
            Delivery {
                kill: compared.unknown,
                ..delivery(state, self.health.deliverable(compared.missing))
            }
        });
        self.check_kills(&delivery.kill)?;
        delivery.kill.extend(orders.kill);
        delivery.take_back.extend(orders.take_back);
        if !delivery.is_empty() || request.wait.is_zero() {
            if !delivery.assignments.is_empty() {
                self.sessions().expect_word(worker, Instant::now());
            }
            return Ok(delivery);
        }
        self.wait_for_work(worker, request).await
    }

    async fn wait_for_work(
        &self,
        worker: WorkerEpoch,
        request: PullRequest,
    ) -> Result<Delivery, LeaderError> {
        let wait = request.wait.min(WAIT_MAX);
        let waiting =
            self.sessions()
                .wait(worker, request.held, request.want, request.control_free);
        let (number, mut answer) = waiting.ok_or(LeaderError::StaleEpoch { worker })?;
        // Something may have been granted since the state was read.
        self.answer_pull(worker);
        self.wake_scheduler.notify_one();
        let end = tokio::select! {
            biased;
            end = &mut answer => end.ok(),
            () = self.closed.cancelled() => return Err(LeaderError::NotLeader),
            () = tokio::time::sleep(wait) => {
                self.sessions().stop_waiting(worker, number);
                // An answer may have arrived at the same moment.
                answer.try_recv().ok()
            }
        };
        match end {
            Some(PullEnd::Delivered(delivery)) => Ok(*delivery),
            Some(PullEnd::StaleEpoch) => Err(LeaderError::StaleEpoch { worker }),
            Some(PullEnd::Superseded) | None if self.closed.is_cancelled() => {
                Err(LeaderError::NotLeader)
            }
            Some(PullEnd::Superseded) | None => Ok(Delivery::default()),
        }
    }

    /// Answers the waiting pull of a worker if there is something for it.
    ///
    /// Only *missing* attempts are computed again. The list of held attempts is as old as the pull,
    /// so attempts that were reported since would wrongly look unknown.
    pub(super) fn answer_pull(&self, worker: WorkerEpoch) {
        let waiting = self.sessions().waiting_pull(worker);
        let Some((number, held)) = waiting else {
            return;
        };
        let delivery = self.raft.read(|state| {
            let compared = vivat_core::reconcile(state, worker, &held);
            delivery(state, self.health.deliverable(compared.missing))
        });
        let mut sessions = self.sessions();
        if !delivery.assignments.is_empty() {
            sessions.expect_word(worker, Instant::now());
        }
        sessions.deliver(worker, number, delivery);
    }
}

/// Returns the assignments and job data for a worker's missing attempts, as many as fit in one
/// message.
fn delivery(state: &State, missing: Vec<AttemptId>) -> Delivery {
    let mut delivery = Delivery::default();
    let mut specs = BTreeMap::new();
    let mut rounds = BTreeSet::new();
    let mut bytes = 0;
    for attempt in missing {
        let Some(assignment) = vivat_core::assignment(state, attempt) else {
            continue;
        };
        bytes += assignment_bytes(&assignment);
        // A round's broadcast is sent once, however many of its attempts are delivered.
        if rounds.insert(attempt.task.round) {
            bytes += broadcast_bytes(&assignment.work);
        }
        let Some(job) = state.job(attempt.job()) else {
            continue;
        };
        // The job's specification and side datasets are sent once, too.
        if let Entry::Vacant(first) = specs.entry(job.id) {
            bytes += job.spec_bytes as usize;
            first.insert(JobSpec::clone(&job.spec));
            delivery
                .retries
                .extend((job.retries > 0).then_some((job.id, job.retries)));
            if let Some(owner) = &job.owner {
                delivery.owners.insert(job.id, owner.clone());
            }
            if state.admission().has_admin_rights(job.owner.as_ref()) {
                delivery.admin_jobs.push(job.id);
            }
            if let Some(short) = vivat_core::short_job(job) {
                delivery.short_jobs.insert(job.id, short);
            }
            let datasets = vivat_core::side_datasets(job);
            if !datasets.is_empty() {
                delivery.side_datasets.insert(job.id, datasets);
            }
        }
        delivery.assignments.push(assignment);
        if bytes > DELIVERY_BYTES_MAX {
            break;
        }
    }
    delivery.specs = specs;
    delivery
}

fn assignment_bytes(assignment: &Assignment) -> usize {
    let work = match &assignment.work {
        Work::Plan { .. } | Work::PlanStages(_) | Work::Reduce { .. } => 0,
        Work::Stage(work) => (work.datasets.len() + work.written.len()) * PART_BYTES,
        Work::Map { file, combined, .. } => {
            let bytes = |file: &InputFile| {
                FILE_BYTES + file.path.len() + file.display.len() + file.header.len()
            };
            combined.after(file).map(bytes).sum()
        }
        Work::Close { parts, .. } => blocks_bytes(parts) + parts.len() * PART_BYTES,
        Work::Commit { parts, blocks, .. } => blocks_bytes(blocks) + parts.len() * PART_BYTES,
        Work::Notify { event, .. } => event.name.len() + event.reason.len() + event.output.len(),
    };
    ASSIGNMENT_BYTES + work
}

fn broadcast_bytes(work: &Work) -> usize {
    let broadcast = match work {
        Work::Map { broadcast, .. }
        | Work::Reduce { broadcast, .. }
        | Work::Close { broadcast, .. } => broadcast,
        Work::Stage(work) => &work.plan,
        Work::Plan { .. } | Work::PlanStages(_) | Work::Commit { .. } | Work::Notify { .. } => {
            return 0;
        }
    };
    match broadcast {
        Broadcast::None => 0,
        Broadcast::Inline(bytes) => bytes.len(),
        Broadcast::Stored { blocks, .. } => blocks.iter().map(block_bytes).sum(),
    }
}

fn blocks_bytes(parts: &[Vec<LocatedBlock>]) -> usize {
    parts.iter().flatten().map(block_bytes).sum()
}

fn block_bytes(block: &LocatedBlock) -> usize {
    let holders = block.holders.iter();
    BLOCK_BYTES
        + holders
            .map(|holder| holder.address.len() + 8)
            .sum::<usize>()
}
