//! Waiting pulls, their answers, and orders that wait for a worker's next pull.

use std::collections::BTreeMap;

use tokio::sync::oneshot;
use tokio::time::Instant;
use vivat_core::ShortJob;
use vivat_shared::attempt::Assignment;
use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, DatasetId, JobId, WorkerEpoch};
use vivat_shared::job::JobSpec;

use super::Sessions;

/// Maximum number of orders queued for one worker's next pull. More are dropped, because the pull's
/// list of held attempts leads to the same orders.
const ORDERS_MAX: usize = 4_096;

/// The answer to a pull.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Delivery {
    /// Attempts that are granted to the worker and that it does not hold.
    pub assignments: Vec<Assignment>,
    /// The specification of every job that the assignments name.
    pub specs: BTreeMap<JobId, JobSpec>,
    /// For each job with side files: the dataset of each file, or `None` if it is not a dataset.
    pub side_datasets: BTreeMap<JobId, Vec<Option<DatasetId>>>,
    /// How often each of these jobs was retried, if it was.
    pub retries: BTreeMap<JobId, u32>,
    /// The owner of each of these jobs that has one.
    pub owners: BTreeMap<JobId, Name>,
    /// Those of these jobs that belong to admins.
    pub admin_jobs: Vec<JobId>,
    /// Those of these jobs that may use the spare slot.
    pub short_jobs: BTreeMap<JobId, ShortJob>,
    /// Attempts that the worker holds and that are not granted to it.
    pub kill: Vec<AttemptId>,
    /// Attempts that it must hand back unless they have started.
    pub take_back: Vec<AttemptId>,
}

impl Delivery {
    pub(in crate::leader) fn is_empty(&self) -> bool {
        self.assignments.is_empty() && self.kill.is_empty() && self.take_back.is_empty()
    }
}

/// How a waiting pull ends.
#[derive(Debug)]
pub(in crate::leader) enum PullEnd {
    /// There is something for the worker.
    Delivered(Box<Delivery>),
    /// A newer pull of the same worker arrived, or the worker must say again what it holds.
    Superseded,
    /// The worker's epoch is over.
    StaleEpoch,
}

/// The number of a pull, unique within one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::leader) struct PullNumber(u64);

/// A waiting pull.
pub(super) struct Waiter {
    pub(super) number: PullNumber,
    pub(super) held: Vec<AttemptId>,
    pub(super) want: u32,
    pub(super) control_free: bool,
    pub(super) answer: oneshot::Sender<PullEnd>,
}

/// Attempts that a worker must stop or hand back.
#[derive(Debug, Default)]
pub(in crate::leader) struct Orders {
    pub(in crate::leader) kill: Vec<AttemptId>,
    pub(in crate::leader) take_back: Vec<AttemptId>,
}

impl Sessions {
    /// Lets a pull wait, and ends an older one of the same worker. Returns `None` if this epoch has
    /// no session.
    pub(in crate::leader) fn wait(
        &mut self,
        worker: WorkerEpoch,
        held: Vec<AttemptId>,
        want: u32,
        control_free: bool,
    ) -> Option<(PullNumber, oneshot::Receiver<PullEnd>)> {
        self.pulls += 1;
        let number = PullNumber(self.pulls);
        let session = self.session_mut(worker)?;
        let (answer, receiver) = oneshot::channel();
        let waiter = Waiter {
            number,
            held,
            want,
            control_free,
            answer,
        };
        end(session.waiter.replace(waiter), PullEnd::Superseded);
        Some((number, receiver))
    }

    /// Ends the worker's waiting pull, if any, because a newer one arrived.
    pub(in crate::leader) fn supersede(&mut self, worker: WorkerEpoch) {
        if let Some(session) = self.session_mut(worker) {
            session.pulled = true;
            session.expected = false;
            end(session.waiter.take(), PullEnd::Superseded);
        }
    }

    /// Ends every waiting pull, so that all workers say again what they hold.
    pub(in crate::leader) fn supersede_all(&mut self) {
        for session in self.by_worker.values_mut() {
            end(session.waiter.take(), PullEnd::Superseded);
        }
    }

    /// Removes a pull whose caller stopped waiting.
    pub(in crate::leader) fn stop_waiting(&mut self, worker: WorkerEpoch, number: PullNumber) {
        if let Some(session) = self.session_mut(worker)
            && session
                .waiter
                .as_ref()
                .is_some_and(|waiter| waiter.number == number)
        {
            session.waiter = None;
        }
    }

    /// Returns the worker's waiting pull and the attempts that it listed.
    pub(in crate::leader) fn waiting_pull(
        &self,
        worker: WorkerEpoch,
    ) -> Option<(PullNumber, Vec<AttemptId>)> {
        let waiter = self.session(worker)?.waiter.as_ref()?;
        Some((waiter.number, waiter.held.clone()))
    }

    /// Answers the pull with the assignments and all orders. Does nothing if a newer pull has
    /// replaced it, or if there is nothing to deliver.
    pub(in crate::leader) fn deliver(
        &mut self,
        worker: WorkerEpoch,
        number: PullNumber,
        mut delivery: Delivery,
    ) {
        let Some(session) = self.session_mut(worker) else {
            return;
        };
        if !matches!(&session.waiter, Some(waiter) if waiter.number == number) {
            return;
        }
        let orders = std::mem::take(&mut session.orders);
        delivery.kill.extend(orders.kill);
        delivery.take_back.extend(orders.take_back);
        if !delivery.is_empty() {
            end(
                session.waiter.take(),
                PullEnd::Delivered(Box::new(delivery)),
            );
        }
    }

    pub(in crate::leader) fn order_kill(&mut self, worker: WorkerEpoch, attempt: AttemptId) {
        if let Some(session) = self.session_mut(worker)
            && session.orders.kill.len() < ORDERS_MAX
        {
            session.orders.kill.push(attempt);
        }
    }

    pub(in crate::leader) fn order_take_back(
        &mut self,
        worker: WorkerEpoch,
        attempts: &[AttemptId],
        now: Instant,
    ) {
        if let Some(session) = self.session_mut(worker) {
            session.took_back_at = Some(now);
            session.orders.take_back.clear();
            session.orders.take_back.extend_from_slice(attempts);
            session.orders.take_back.truncate(ORDERS_MAX);
        }
    }

    /// Removes and returns the orders for a worker's next pull.
    pub(in crate::leader) fn take_orders(&mut self, worker: WorkerEpoch) -> Orders {
        self.session_mut(worker)
            .map(|session| std::mem::take(&mut session.orders))
            .unwrap_or_default()
    }
}

pub(super) fn end(waiter: Option<Waiter>, how: PullEnd) {
    if let Some(waiter) = waiter {
        // Sending fails only if the caller is gone. Its next pull says again what it holds.
        let _gone = waiter.answer.send(how);
    }
}
