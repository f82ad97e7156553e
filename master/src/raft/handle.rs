//! The interface to Raft for the rest of the process. Cheap to clone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{
    ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError,
};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::{Instant, RaftMetrics, ReadPolicy, ServerState};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast, watch};
use vivat_core::command::{Batch, Proposal};
use vivat_core::{HashPoint, Level, State};
use vivat_ground::Environment;
use vivat_shared::ids::{NodeId, Seat};
use vivat_shared::limits::ENTRY_BYTES_MAX;

use super::age::Age;
use super::api::{
    AppliedEvents, Committed, FatalReason, Leadership, Member, PeerDescription, PeerRaft,
    ProposeError, RaftStatus, Role, TransferError,
};
use super::bootstrap::Local;
use super::latency::MaxLatencies;
use super::machine::Shared;
use super::peers::Peers;
use super::server::OurRaft;
use super::settings::{RaftLimits, Timing};
use super::types::{Payload, TypeConfig, committed_leader};
use crate::identity::Identity;

/// Maximum number of reads that wait for confirmation at once. Each costs a round of heartbeats.
pub(super) const READS_IN_FLIGHT_MAX: u32 = 256;

/// A handle to Raft. See the module.
#[derive(Clone)]
pub struct Handle {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub identity: Identity,
    pub raft: OurRaft,
    pub shared: Arc<Shared>,
    pub peers: Arc<Peers>,
    pub following: Arc<super::following::Following>,
    pub local: Arc<Local>,
    pub runtime: tokio::runtime::Handle,
    pub in_flight: Arc<Semaphore>,
    pub reads: Arc<Semaphore>,
    pub leadership: watch::Sender<Leadership>,
    pub fatal: watch::Sender<Option<FatalReason>>,
    pub stopping: AtomicBool,
    pub timing: Timing,
    pub limits: RaftLimits,
    pub age: Age,
    /// The term in which this replica offered its leadership to another, or 0.
    pub given_away: AtomicU64,
    pub environment: Environment,
}

impl Inner {
    pub fn metrics(&self) -> RaftMetrics<TypeConfig> {
        // Clone at once: holding the guard can freeze the node.
        self.raft.metrics().borrow_watched().clone()
    }

    /// Reads a few fields of the metrics. Every worker call needs some, and copying all of them
    /// takes many allocations. `look` must not wait or read the metrics itself, because it blocks
    /// the node.
    fn look_at_metrics<T>(&self, look: impl FnOnce(&RaftMetrics<TypeConfig>) -> T) -> T {
        let watched = self.raft.metrics();
        let metrics = watched.borrow_watched();
        look(&metrics)
    }

    /// Ends the replica. Only the first reason is kept.
    pub fn report_fatal(&self, reason: FatalReason) {
        if self.stopping.load(Ordering::Acquire) {
            return;
        }
        self.fatal.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            tracing::error!(reason = %reason, "raft must stop");
            *current = Some(reason);
            true
        });
    }

    fn not_leader(&self, forward: &ForwardToLeader<TypeConfig>) -> ProposeError {
        ProposeError::NotLeader {
            term: self.leadership.borrow().term,
            leader: forward.leader_id.map(NodeId),
        }
    }

    pub fn describe(&self) -> PeerRaft {
        let metrics = self.metrics();
        // Lock the state once for both. A second lock while the first is held would wait for
        // `apply`, which waits for the first.
        let (joining, newest_hash) = {
            let state = self.shared.state();
            (joining(&state), newest_hash(&state))
        };
        PeerRaft {
            role: role(&metrics),
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.map_or(0, |id| id.index),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            snapshot_index: metrics.snapshot.map_or(0, |id| id.index),
            purged_index: metrics.purged.map_or(0, |id| id.index),
            hash_points: self.shared.hash_points(),
            membership: self.shared.membership(),
            joining,
            follows: self.following.report(),
            newest_hash: Some(newest_hash),
        }
    }
}

fn newest_hash(state: &State) -> HashPoint {
    HashPoint {
        index: state.applied_index(),
        hash: state.chained_hash(),
    }
}

/// Returns the seats that masters with empty disks may take, and which master is joining.
fn joining(state: &State) -> BTreeMap<Seat, Option<NodeId>> {
    let seats = state.seats().iter();
    let joining = seats.filter_map(|(seat, change)| Some((*seat, change.joins.as_ref()?.node_id)));
    joining.collect()
}

pub(super) fn role(metrics: &RaftMetrics<TypeConfig>) -> Role {
    if metrics.running_state.is_err() {
        return Role::Stopped;
    }
    match metrics.state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Stopped,
    }
}

impl Handle {
    /// Returns the milliseconds since a clock time.
    pub(crate) fn since_ms(&self, at_ms: u64) -> u64 {
        self.inner.environment.clock.now_ms().saturating_sub(at_ms)
    }

    /// Proposes one batch and waits until it is applied on this replica.
    ///
    /// If `term` is given, nothing is written unless this replica leads in that term.
    ///
    /// # Errors
    ///
    /// Returns a [`ProposeError`]. After [`ProposeError::Unknown`] the batch may still be applied.
    pub async fn propose(
        &self,
        term: Option<u64>,
        batch: impl Into<Batch>,
    ) -> Result<Committed, ProposeError> {
        let Batch { commands, callers } = batch.into();
        let permit = Arc::clone(&self.inner.in_flight)
            .try_acquire_owned()
            .map_err(|_| ProposeError::Overloaded {
                in_flight: self.inner.limits.in_flight_max,
            })?;
        let leads = term.unwrap_or_else(|| self.inner.leadership.borrow().term);
        let proposal = Proposal {
            proposed_at_ms: self.inner.environment.clock.now_ms(),
            term: leads,
            age_ms: self.age_ms(leads),
            commands,
            callers,
        };
        let payload = Payload::encode(&proposal, self.level());
        if payload.0.len() > ENTRY_BYTES_MAX {
            return Err(ProposeError::TooLarge {
                bytes: payload.0.len(),
                bytes_max: ENTRY_BYTES_MAX,
            });
        }
        // Write in a separate task, so that the permit stays taken until Raft has finished with the
        // proposal, even if the caller gives up.
        let writing = write(Arc::clone(&self.inner), term, payload, permit);
        let writing = self.inner.runtime.spawn(writing);
        match tokio::time::timeout(self.inner.timing.propose_deadline(), writing).await {
            Ok(Ok(outcome)) => outcome,
            // The runtime ended, and the proposal may be in the log.
            Ok(Err(_)) | Err(_) => Err(ProposeError::Unknown),
        }
    }

    /// Returns the cluster's age, as the leader of a term counts it. Deadlines and waits in the
    /// state are measured by it.
    #[must_use]
    pub fn age_ms(&self, term: u64) -> u64 {
        self.inner.age.read(term, self.read(State::age_ms))
    }

    /// Returns the cluster's level in this replica's applied state.
    #[must_use]
    pub fn level(&self) -> Level {
        self.inner.shared.level()
    }

    /// Reads the state between two entries. `look` must be short, because entries wait for it.
    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.inner.shared.state())
    }

    /// Returns the worst latencies seen.
    #[must_use]
    pub fn longest(&self) -> MaxLatencies {
        self.inner.shared.latency().longest()
    }

    /// Returns the events of later entries, in order. A receiver that lags must rebuild from the
    /// state.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<Arc<AppliedEvents>> {
        self.inner.shared.events()
    }

    /// Returns a receiver that watches the current leadership.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.subscribe()
    }

    /// Returns how long ago a majority last confirmed this leader. Returns `None` if it does not
    /// lead, was not confirmed yet, or has offered its leadership to another master, which may be
    /// elected before this leader's lease runs out. If the time exceeds the longest election
    /// timeout, this leader must not serve.
    #[must_use]
    pub fn quorum_acked_ago(&self) -> Option<Duration> {
        self.inner.look_at_metrics(|metrics| {
            if self.inner.given_away.load(Ordering::Acquire) == metrics.current_term {
                return None;
            }
            // A single voter is its own quorum, and openraft does not confirm it.
            let mut voters = metrics
                .membership_config
                .get_joint_config()
                .iter()
                .flatten();
            let first = voters.next();
            let is_single = first.is_some_and(|first| voters.all(|voter| voter == first));
            if is_single && metrics.state == ServerState::Leader {
                return Some(Duration::ZERO);
            }
            metrics.last_quorum_acked.as_ref().map(|at| at.elapsed())
        })
    }

    /// Returns true if this replica knows of a live leader. Within the longest election timeout, a
    /// leader must have been confirmed by a majority, and a follower must have heard from its
    /// leader.
    ///
    /// openraft itself still names a dead leader while no other can be elected.
    #[must_use]
    pub fn is_led(&self) -> bool {
        let metrics = self.inner.metrics();
        let silence = if metrics.state == ServerState::Leader {
            self.quorum_acked_ago()
        } else {
            self.inner.shared.latency().silence(&metrics.vote)
        };
        silence.is_some_and(|silence| silence <= self.inner.timing.lease())
    }

    /// Returns the network, threads and clock of this replica.
    #[must_use]
    pub fn environment(&self) -> &Environment {
        &self.inner.environment
    }

    /// Returns the lease of a leader, which is the longest election timeout.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.inner.timing.lease()
    }

    /// Waits until a read is sure to see everything that was acknowledged before this call (read
    /// index).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::propose`]. Nothing is written in any case.
    pub async fn ensure_linearizable(&self) -> Result<(), ProposeError> {
        let permit = Arc::clone(&self.inner.reads)
            .try_acquire_owned()
            .map_err(|_| ProposeError::Overloaded {
                in_flight: READS_IN_FLIGHT_MAX,
            })?;
        let inner = Arc::clone(&self.inner);
        let reading = self.inner.runtime.spawn(async move {
            let _permit = permit;
            let outcome = inner.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
            match outcome {
                Ok(_) => Ok(()),
                Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                    Err(inner.not_leader(&forward))
                }
                Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                    Err(inner.not_leader(&ForwardToLeader::empty()))
                }
                Err(RaftError::Fatal(_)) => Err(ProposeError::Fatal),
            }
        });
        match tokio::time::timeout(self.inner.timing.propose_deadline(), reading).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(ProposeError::Fatal),
            Err(_) => Err(self.inner.not_leader(&ForwardToLeader::empty())),
        }
    }

    /// Hands leadership over to a seat, or to the voter with the most complete log. Returns the
    /// seat that leads afterwards.
    ///
    /// # Errors
    ///
    /// Returns a [`TransferError`]. Proposals are refused until the deadline passes.
    pub async fn transfer_leader(&self, to: Option<Seat>) -> Result<Seat, TransferError> {
        let metrics = self.inner.metrics();
        let Some(replication) = &metrics.replication else {
            let leadership = *self.inner.leadership.borrow();
            return Err(TransferError::NotLeader {
                term: leadership.term,
                leader: leadership.leader,
            });
        };
        if to == Some(self.inner.identity.seat) {
            return Ok(self.inner.identity.seat);
        }
        let own = self.inner.identity.node_id;
        let target = self
            .members()
            .into_iter()
            .filter(|member| member.voter && member.node_id != own)
            .filter(|member| to.is_none_or(|seat| member.seat == seat))
            .max_by_key(|member| replication.get(&member.node_id.0).copied().flatten())
            .ok_or(TransferError::NoTarget { seat: to })?;
        let mut leadership = self.leadership();
        // Set this before the target can ask for votes, and never reset it: openraft proposes
        // nothing more in this term, whether or not the target takes over.
        self.inner
            .given_away
            .fetch_max(metrics.current_term, Ordering::AcqRel);
        self.inner
            .raft
            .trigger()
            .transfer_leader(target.node_id.0)
            .await
            .map_err(|_| TransferError::Fatal)?;
        let taken = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != own));
        let deadline = self.inner.timing.lease() * 2;
        let leader = match tokio::time::timeout(deadline, taken).await {
            Ok(Ok(now)) => now.leader,
            Ok(Err(_)) => return Err(TransferError::Fatal),
            Err(_) => return Err(TransferError::TimedOut { seat: target.seat }),
        };
        let seat = self
            .members()
            .into_iter()
            .find(|member| Some(member.node_id) == leader)
            .map(|member| member.seat);
        Ok(seat.unwrap_or(target.seat))
    }

    /// Returns the masters in the membership, with the addresses that they last gave.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let membership = |metrics: &RaftMetrics<TypeConfig>| Arc::clone(&metrics.membership_config);
        let membership = self.inner.look_at_metrics(membership);
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(node_id, node)| {
            let (seat, node_id) = (Seat(node.seat), NodeId(*node_id));
            let (client_address, http_address) = self.addresses(seat, node_id);
            let routes = self.inner.peers.routes(node_id, seat, &node.raft_address);
            Member {
                seat,
                node_id,
                raft_address: routes.into_iter().next().unwrap_or_default(),
                client_address,
                http_address,
                voter: voters.contains(&node_id.0),
            }
        });
        members.collect()
    }

    fn addresses(&self, seat: Seat, node_id: NodeId) -> (Option<String>, Option<String>) {
        let local = &self.inner.local;
        let cluster_id = self.inner.identity.cluster_id;
        if node_id == self.inner.identity.node_id {
            let http = local.http_address().map(str::to_owned);
            return (Some(local.client_address().to_owned()), http);
        }
        let of_peer = |last: &PeerDescription| {
            // The last answer may come from another member that had this seat.
            let known = !last.is_other_than(cluster_id, node_id);
            known.then(|| (Some(last.client_address.clone()), last.http_address.clone()))
        };
        let known = self.inner.peers.last(seat, of_peer).flatten();
        known.unwrap_or_default()
    }

    /// Returns the state of this replica's Raft.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        let metrics = self.inner.metrics();
        let point = self.read(State::hash_point);
        RaftStatus {
            role: role(&metrics),
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.map_or(0, |id| id.index),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            snapshot_index: metrics.snapshot.map_or(0, |id| id.index),
            purged_index: metrics.purged.map_or(0, |id| id.index),
            state_hash: point.hash,
            hash_index: point.index,
            node_id: self.inner.identity.node_id,
            seat: self.inner.identity.seat,
            cluster_id: self.inner.identity.cluster_id,
        }
    }

    /// Asks every member to describe itself. The answer is `None` if it did not arrive in time.
    pub async fn describe_peers(
        &self,
        deadline: Duration,
    ) -> Vec<(Member, Option<PeerDescription>)> {
        let calls = self.members().into_iter().map(|member| async move {
            let description = self.describe_member(&member, deadline).await;
            (member, description)
        });
        futures_util::future::join_all(calls).await
    }

    /// Asks one member to describe itself. Returns `None` if it does not answer in time.
    pub(crate) async fn describe_member(
        &self,
        member: &Member,
        deadline: Duration,
    ) -> Option<PeerDescription> {
        let identity = &self.inner.identity;
        let description = if member.node_id == identity.node_id {
            self.inner.local.describe()
        } else {
            self.inner
                .peers
                .describe(member.seat, deadline)
                .await
                .ok()?
        };
        // Ignore the answer of a master that has taken the seat since.
        description
            .is(identity.cluster_id, member.node_id)
            .then_some(description)
    }

    /// Stops Raft without handing leadership over. The node must be dropped afterwards.
    pub async fn shutdown(&self) {
        self.inner.stopping.store(true, Ordering::Release);
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(error = %error, "raft core did not end by itself");
        }
    }

    /// Returns a receiver that gets the reason once the process must end.
    #[must_use]
    pub fn fatal(&self) -> watch::Receiver<Option<FatalReason>> {
        self.inner.fatal.subscribe()
    }

    /// Waits until there is a reason why the process must end, and returns it.
    pub async fn wait_fatal(&self) -> FatalReason {
        let mut fatal = self.fatal();
        // The sender is in `self`, so it cannot be gone.
        match fatal.wait_for(Option::is_some).await {
            Ok(reason) => match reason.clone() {
                Some(reason) => reason,
                None => std::future::pending().await,
            },
            Err(_) => std::future::pending().await,
        }
    }
}

async fn write(
    inner: Arc<Inner>,
    term: Option<u64>,
    payload: Payload,
    _permit: OwnedSemaphorePermit,
) -> Result<Committed, ProposeError> {
    let (responder, outcome) =
        ProgressResponder::<TypeConfig, ClientWriteResult<TypeConfig>>::complete_only();
    let mut request = inner.raft.write(payload).responder(responder);
    if let Some(term) = term {
        request = request.with_leader(committed_leader(term));
    }
    if let Err(error) = request.await {
        return Err(fatal_error(&error));
    }
    match outcome.await {
        Ok(Ok(response)) => Ok(Committed {
            index: response.log_id.index,
            term: response.log_id.leader_id.term,
            replies: response.data.replies,
        }),
        Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(inner.not_leader(&forward)),
        Ok(Err(ClientWriteError::LogEntryDiscarded(_))) => Err(ProposeError::Unknown),
        // Only membership changes return these errors.
        Ok(Err(
            ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
        )) => Err(ProposeError::Unknown),
        // The core is gone, and the outcome with it.
        Err(_) => Err(ProposeError::Unknown),
    }
}

fn fatal_error(error: &Fatal<TypeConfig>) -> ProposeError {
    tracing::debug!(error = %error, "proposal met a stopped core");
    ProposeError::Fatal
}
