//! The worker's registration with the leader, one epoch after the other.
//!
//! After it has registered, the worker reports the segments that are still on its disk. Then it
//! pulls attempts, reports outcomes, sends heartbeats, and tells the leader which blocks it has and
//! which are lost, all at the same time, until the leader says that the epoch is stale. Losing the
//! leader ends nothing here: each call looks for the next leader by itself, and slots and fetches
//! go on with what they have.

mod beat;
mod blocks;
mod cleanup;
mod granted;
mod leave;
mod peers;
mod pull;
mod report;
mod restore;
mod secrets;
mod shut_out;
mod stillness;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::watch;
use tonic::{Request, Response, Status};
use vivat_client::services::{Service, Tasks};
use vivat_client::{ClientError, LeaderClient, Refusal};
use vivat_proto::error::WireError;
use vivat_proto::v1;
use vivat_shared::ids::{AttemptId, ClusterId, WorkerEpoch};
use vivat_shared::job::HostIdentity;

use crate::attempt::Services;
use crate::blocks::Blocks;
use crate::dir::{DirError, WorkerDir};
use crate::health::WorkerHealth;
use crate::leader::{another_leader, is_stale};
use crate::limits::Limits;
use crate::shared_attempts::SharedAttempts;
use crate::shuffle::Shuffle;
use crate::slots::Slots;

pub(crate) use self::leave::{ask_to_drain, leave};
pub(crate) use self::peers::PeerChecks;
pub(crate) use self::shut_out::ShutOut;

/// Timeout of every call but the pull and the heartbeat.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one call looks for a leader before it returns an error.
const SEARCH_BUDGET: Duration = Duration::from_secs(30);
/// Pause after an unexpected answer, so that a defect of the leader does not make this worker call
/// it in a tight loop.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(1);
/// Time between two warnings of a worker whose disk hangs at its first registration.
const DISK_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Advice that is logged when the cluster rejects this worker.
const NEEDS_IDENTITY: &str = "an admin can let this worker in: create a token with \
    `vivat cluster token create --role worker`, remove any identity.pem from the worker's --dir, \
    and start the worker with --join TOKEN";

/// What the worker says about itself when it registers.
#[derive(Debug, Clone)]
pub(crate) struct Introduction {
    pub(crate) uid: String,
    pub(crate) address: String,
    pub(crate) slots: u32,
    pub(crate) host: HostIdentity,
    pub(crate) labels: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Registration {
    pub(crate) worker: WorkerEpoch,
    pub(crate) cluster: ClusterId,
    pub(crate) heartbeat: Duration,
}

/// Why a session's loop ended.
#[derive(Debug)]
pub(crate) enum SessionEnd {
    /// The leader knows another epoch of this worker, or does not know the worker.
    Stale,
}

/// The state that the loops of a session share.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) attempts: Arc<SharedAttempts>,
    pub(crate) dir: Arc<WorkerDir>,
    pub(crate) leader: LeaderClient,
    pub(crate) services: Arc<Services>,
    pub(crate) slots: Arc<Slots>,
    pub(crate) shuffle: Arc<Shuffle>,
    pub(crate) blocks: Blocks,
    pub(crate) shut_out: ShutOut,
    pub(crate) limits: Limits,
    pub(crate) health: WorkerHealth,
    pub(crate) peers: PeerChecks,
    /// True if the last call with reports has found no leader.
    pub(crate) has_report_failed: AtomicBool,
    /// Time between two reports of all blocks.
    pub(crate) block_report_interval: Duration,
    pub(crate) introduction: Introduction,
    pub(crate) registered: watch::Sender<Option<WorkerEpoch>>,
    /// The epoch in which the worker is asking to leave the cluster.
    pub(crate) leaving: watch::Receiver<Option<WorkerEpoch>>,
}

impl Session {
    /// Registers again whenever an epoch ends. Returns an error if the directory belongs to another
    /// cluster or cannot be used.
    pub(crate) async fn run(&self, mut crashed: Vec<AttemptId>) -> DirError {
        loop {
            let registration = self.register(&crashed).await;
            let crashes = std::mem::take(&mut crashed).len();
            if let Err(error) = self.adopt(registration).await {
                return error;
            }
            let worker = registration.worker.worker;
            self.blocks.identify(worker, registration.cluster);
            self.registered.send_replace(Some(registration.worker));
            let end = self.serve(registration, crashes).await;
            self.registered.send_replace(None);
            match end {
                SessionEnd::Stale => {
                    // Outcomes that no leader has accepted are lost: those attempts run again
                    // elsewhere.
                    let unreported = self.attempts.read(|held| held.reports(usize::MAX).len());
                    let worker = registration.worker;
                    self.attempts.change(crate::held::Held::forget_all);
                    let programs = self.services.drop_all_caches();
                    // A new registration must not wait for a disk.
                    drop(self.dir.threads().run(move || drop(programs)));
                    // The epoch may have ended because the worker has left. An error means that
                    // the worker is being stopped.
                    let mut leaving = self.leaving.clone();
                    let is_stopped = leaving.wait_for(Option::is_none).await.is_err();
                    if is_stopped {
                        std::future::pending::<()>().await;
                    }
                    tracing::warn!(%worker, unreported, "registration is stale");
                }
            }
        }
    }

    /// `crashes` is the number of attempts that the registration has reported as crashed.
    async fn serve(&self, registration: Registration, crashes: usize) -> SessionEnd {
        let pull = async {
            if crashes > 0 {
                let slots = self.slots.clone();
                let forget = move || slots.forget_crashes(crashes);
                // The only error is a panic, which the panic hook has reported.
                let _done = self.dir.threads().run(forget).await;
            }
            self.restore(registration).await?;
            self.pull(registration).await
        };
        // The first call to learn that the epoch is stale ends the others.
        tokio::select! {
            Err(end) = pull => end,
            Err(end) = self.report(registration) => end,
            Err(end) = self.beat(registration) => end,
            Err(end) = self.announce_secrets(registration) => end,
            Err(end) = self.report_blocks(registration) => end,
            Err(end) = self.report_lost_blocks(registration) => end,
            never = self.watch_leader() => match never {},
            never = self.peers.run(|| self.is_busy()) => match never {},
        }
    }

    async fn register(&self, crashed: &[AttemptId]) -> Registration {
        let introduction = &self.introduction;
        let request = v1::RegisterWorkerRequest {
            uid: introduction.uid.clone(),
            address: introduction.address.clone(),
            pid: std::process::id(),
            slots: introduction.slots,
            host: introduction.host.0.clone(),
            labels: introduction.labels.clone().into_iter().collect(),
            crashed: crashed.iter().copied().map(Into::into).collect(),
            shut_out: self.shut_out.signed(),
        };
        loop {
            let answer = self
                .call(
                    SEARCH_BUDGET,
                    CALL_TIMEOUT,
                    Tasks::register_worker,
                    &request,
                )
                .await;
            if let Ok(answer) = &answer {
                // This must happen before the worker serves blocks under this registration.
                self.blocks.learn_needs_tickets(answer.workers_need_tickets);
            }
            let problem = match answer.map(registration) {
                Ok(Ok(registration)) => {
                    let Registration {
                        worker, cluster, ..
                    } = registration;
                    tracing::info!(%worker, %cluster, "registered");
                    return registration;
                }
                Ok(Err(error)) => error.to_string(),
                Err(ClientError::NoLeader { waited, tried, .. }) => {
                    let asked = tried.join(",");
                    tracing::warn!(
                        waited_s = waited.as_secs(),
                        asked,
                        "no leader to register with"
                    );
                    continue;
                }
                Err(error) if error.refusal() == Refusal::NotAllowed => {
                    format!("{error}; {NEEDS_IDENTITY}")
                }
                Err(error @ (ClientError::Refused(_) | ClientError::BadAnswer { .. })) => {
                    error.to_string()
                }
            };
            tracing::error!(problem, "cannot register");
            tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
        }
    }

    /// Records the cluster in the directory, before any work begins: job numbers of another cluster
    /// stand for other jobs.
    async fn adopt(&self, registration: Registration) -> Result<(), DirError> {
        // A disk that hangs may hold all threads. The heartbeats must begin, to tell of it.
        if self.dir.has_adopted(registration.cluster) {
            return Ok(());
        }
        let dir = self.dir.clone();
        let adopt = move || dir.adopt_cluster(registration.cluster);
        let mut adopting = self.dir.threads().run(adopt);
        loop {
            if let Ok(adopted) = tokio::time::timeout(DISK_WARNING_INTERVAL, &mut adopting).await {
                return adopted.unwrap_or(Ok(()));
            }
            tracing::warn!("this worker takes no work until its disk answers");
        }
    }

    fn is_busy(&self) -> bool {
        !self.attempts.read(crate::held::Held::is_empty)
    }

    /// Calls one of the leader's services. The deadline applies on this side and is also sent to
    /// the leader.
    async fn call<S: Service, M: Clone, T>(
        &self,
        budget: Duration,
        per_try: Duration,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status> + Copy,
        message: &M,
    ) -> Result<T, ClientError> {
        loop {
            let answer = self.leader.ask_within(budget, per_try, method, message);
            tokio::select! {
                biased;
                answer = answer => return answer,
                // A leader that was stopped or cut off does not answer. As soon as another call has
                // found the next leader, this call is retried there.
                () = another_leader(&self.leader) => {}
            }
        }
    }

    /// Logs when the leader is lost and when one is found. Never returns.
    async fn watch_leader(&self) -> Infallible {
        let mut leadership = self.leader.leadership();
        let mut leaderless = false;
        loop {
            let view = leadership.borrow_and_update().clone();
            match (leaderless, view.none_since, view.endpoint) {
                (false, Some(_), _) => {
                    leaderless = true;
                    tracing::warn!("no leader; held attempts go on");
                }
                (true, None, Some(leader)) => {
                    leaderless = false;
                    tracing::info!(leader, "leader found");
                }
                (false | true, _, _) => {}
            }
            if leadership.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

fn registration(answer: v1::RegisterWorkerResponse) -> Result<Registration, WireError> {
    let worker = vivat_proto::error::required(answer.worker, "worker")?;
    let cluster = answer.cluster_id.parse();
    Ok(Registration {
        worker: worker.into(),
        cluster: cluster.map_err(|_| WireError::Missing {
            field: "cluster_id",
        })?,
        // A zero would make heartbeats a tight loop.
        heartbeat: Duration::from_millis(answer.heartbeat_ms.max(1)),
    })
}

/// Handles an error of a session's call: returns an error if the epoch is stale, and pauses after a
/// refusal.
async fn after_error(call: &'static str, error: ClientError) -> Result<(), SessionEnd> {
    if is_stale(&error) {
        return Err(SessionEnd::Stale);
    }
    match error {
        ClientError::NoLeader { waited, .. } => {
            tracing::debug!(
                call,
                waited_ms = waited.as_millis(),
                "no leader; work goes on"
            );
        }
        ClientError::Refused(_) | ClientError::BadAnswer { .. } => {
            tracing::warn!(call, error = %error, "call refused");
            tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
        }
    }
    Ok(())
}
