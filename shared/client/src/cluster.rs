//! Requests to the leader about the cluster, using domain types.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tonic::Code;
use tonic::Streaming;
use vivat_proto::v1;
use vivat_shared::identity::Name;
use vivat_shared::ids::{NodeId, Seat, WorkerId};
use vivat_shared::job::HostIdentity;
use vivat_shared::timeline::Election;
use vivat_shared::view::{WorkerLimit, WorkerView};

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::{Cluster, timed};

/// A master, as seen by the master that answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MasterView {
    /// Its number in the configuration (`--id`).
    #[serde(rename = "id")]
    pub seat: Seat,
    /// Its Raft node id.
    pub node_id: NodeId,
    /// `leader`, `follower`, `candidate`, `learner` or `unreachable`.
    pub role: String,
    /// The address for clients and workers, `HOST:PORT`.
    #[serde(rename = "address")]
    pub client_address: String,
    /// The address for other masters.
    pub raft_address: String,
    /// The address for probes and metrics; empty if it serves none.
    pub http_address: String,
    /// Process id on its machine.
    pub pid: u32,
    /// Whether it answered the master that was asked.
    pub reachable: bool,
    /// Whether it is a voter.
    pub votes: bool,
    /// Last index in its log.
    pub last_log_index: u64,
    /// Last index that it has applied.
    pub applied_index: u64,
    /// Last index that was removed from its log; 0 if none was. A follower that needs an older
    /// entry needs a snapshot.
    pub purged_index: u64,
    /// The index of `state_hash`.
    pub hash_index: u64,
    /// Chained hash at `hash_index`, 16 hexadecimal digits.
    pub state_hash: String,
    /// Chained hash by index, at recent multiples of 64.
    #[serde(skip)]
    pub hash_points: BTreeMap<u64, u64>,
    /// Its version; empty when it does not answer.
    pub version: String,
    /// The newest cluster level that it can read.
    pub reads_level: u32,
    /// The last applied index and the chained hash there. Masters of release 0.1.0 don't report it.
    #[serde(skip)]
    pub newest_hash: Option<(u64, u64)>,
    /// Set if it is a voter and doesn't follow the leader.
    pub not_following: Option<NotFollowing>,
}

/// A voter that doesn't follow the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NotFollowing {
    /// Milliseconds since it last followed.
    pub for_ms: u64,
    /// `unreachable`, `behind` or `disk-old`.
    pub reason: String,
}

/// A master that is being added or removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SeatChangeView {
    /// The number of the master in the configuration.
    #[serde(rename = "id")]
    pub seat: Seat,
    /// Raft address of the master that may join; `None` if the master is being removed, or if its
    /// replacement was cancelled.
    pub joins_at: Option<String>,
    /// Whether a replacement was cancelled, so that the master stays.
    #[serde(rename = "cancelled")]
    pub is_cancelled: bool,
}

/// The cluster, as seen by one master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterView {
    /// 32 hexadecimal digits.
    pub cluster_id: String,
    /// The leader's number in the configuration, if there is a known leader.
    pub leader_seat: Option<Seat>,
    /// The leader's Raft node id, if there is a known leader.
    pub leader_node_id: Option<NodeId>,
    /// Raft term.
    pub term: u64,
    /// Sorted by their number in the configuration.
    pub masters: Vec<MasterView>,
    /// Masters that are being added or removed.
    pub seat_changes: Vec<SeatChangeView>,
    /// Number of workers with a valid lease.
    pub workers_live: u32,
    /// Number of workers whose lease expired.
    pub workers_lost: u32,
    /// Number of workers that get no new attempts.
    pub workers_draining: u32,
    /// Number of workers that were drained before they disconnected.
    pub workers_stopped: u32,
    /// Number of jobs without any attempt yet.
    pub jobs_queued: u32,
    /// Number of running jobs.
    pub jobs_running: u32,
    /// Number of jobs that ended, successfully or not.
    pub jobs_finished: u32,
    /// The master that answered.
    pub answered_by: Seat,
    /// True if the master that answered is the leader and serves requests.
    pub serving: bool,
    /// The format level that masters may write. Every master can read it.
    pub level: u32,
    /// The last terms in which a master led, newest first.
    pub elections: Vec<Election>,
}

/// A worker, and the machine on which it runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeView {
    /// The worker.
    pub worker: WorkerView,
    /// Its machine.
    pub host: HostIdentity,
    /// What the cluster still needs from it.
    pub drain: DrainView,
    /// Which of its owner's limits throttles it now.
    pub held_by: Option<WorkerLimit>,
    /// The name in its certificate; empty if it runs without one.
    pub name: String,
    /// Milliseconds since it was lost or stopped; `None` if it is connected.
    pub lost_for_ms: Option<u64>,
    /// When it was lost, in milliseconds since 1970, if that is known.
    pub lost_at_ms: Option<u64>,
    /// Its secrets, as far as the caller may know of them.
    pub secrets: Arc<SecretsView>,
}

/// The names of a worker's secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct SecretsView {
    /// Those that the caller's jobs may use.
    pub usable: Vec<String>,
    /// The rest, if the caller is an admin.
    pub others: Vec<String>,
}

/// What a worker still has that others may need.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct DrainView {
    /// Number of attempts that it holds and that haven't ended.
    pub attempts_held: u32,
    /// Number of blocks that no other worker has.
    pub blocks_only_here: u64,
    /// Number of segments that a job still needs.
    pub segments_needed: u64,
    /// True if it is draining and no longer needed, so it may be stopped.
    pub may_go: bool,
    /// Disk space in bytes that its blocks may use; 0 if unknown.
    pub disk_bytes: u64,
    /// Disk space in bytes that its blocks use.
    pub disk_used_bytes: u64,
}

impl ClusterView {
    /// Returns the master that votes for a seat.
    fn voter(&self, seat: Seat) -> Option<NodeId> {
        let voter = self
            .masters
            .iter()
            .find(|master| master.seat == seat && master.votes);
        voter.map(|master| master.node_id)
    }

    fn is_changing(&self, seat: Seat) -> bool {
        self.seat_changes.iter().any(|change| change.seat == seat)
    }
}

/// A no-op that was committed and applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoopCommit {
    /// Its index in the log.
    pub index: u64,
    /// The leader's term.
    pub term: u64,
}

impl LeaderClient {
    /// Returns the cluster as seen by any master, leader or not. A master that knows no leader may
    /// be cut off from the others, so its answer is used only if no reachable master knows one.
    ///
    /// # Errors
    ///
    /// Returns [`ClientError::NoLeader`] if no master answers.
    pub async fn cluster_status(&self) -> Result<ClusterView, ClientError> {
        let timeout = self.options().try_timeout;
        let ask = |channel| async move {
            let request = timed(v1::GetClusterStatusRequest {}, timeout);
            let mut service = crate::cluster_service(channel);
            let answer = service.get_cluster_status(request).await;
            answer.map(tonic::Response::into_inner)
        };
        let knows_leader = |answer: &v1::GetClusterStatusResponse| answer.leader_seat.is_some();
        let answer = self.call_any(timeout, ask, knows_leader).await?;
        let view = cluster_view(answer);
        self.learn(
            view.masters
                .iter()
                .map(|master| master.client_address.clone()),
        );
        Ok(view)
    }

    /// Returns the registered workers, and the most recently lost ones.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_workers(&self) -> Result<Vec<NodeView>, ClientError> {
        self.workers(v1::ListWorkersRequest::default()).await
    }

    /// Like [`LeaderClient::list_workers`], but cheap enough for polling. Needed blocks and
    /// segments are counted only for draining workers, because counting is slow in a large cluster.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_workers_briefly(&self) -> Result<Vec<NodeView>, ClientError> {
        self.workers(v1::ListWorkersRequest { brief: true }).await
    }

    /// Returns how busy a worker was in the last minutes, or all workers together.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Leaders before release 0.3.0 refuse.
    pub async fn usage(
        &self,
        worker: Option<WorkerId>,
    ) -> Result<v1::GetUsageResponse, ClientError> {
        let worker = worker.map(|it| it.0);
        let message = v1::GetUsageRequest { worker };
        self.ask(Cluster::get_usage, message).await
    }

    async fn workers(&self, message: v1::ListWorkersRequest) -> Result<Vec<NodeView>, ClientError> {
        let answer = self.ask(Cluster::list_workers, message).await?;
        let mut secrets = BTreeMap::new();
        for group in answer.secrets {
            let names = Arc::new(SecretsView {
                usable: group.usable,
                others: group.others,
            });
            secrets.extend(group.workers.into_iter().map(|id| (id, names.clone())));
        }
        answer
            .workers
            .into_iter()
            .map(|worker| {
                let names = secrets.remove(&worker.worker).unwrap_or_default();
                node_view(worker, names)
            })
            .collect()
    }

    /// Transfers leadership to the given master, or to the most up-to-date follower. Returns the
    /// new leader.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn transfer_leader(&self, to: Option<Seat>) -> Result<Seat, ClientError> {
        let to_seat = to.map(|seat| seat.0);
        let from_term = match to {
            Some(_) => None,
            None => Some(self.commit_noop().await?.term),
        };
        let message = v1::TransferLeaderRequest { to_seat, from_term };
        let answer = self.ask(Cluster::transfer_leader, message).await?;
        Ok(Seat(answer.leader_seat))
    }

    /// Lets a master with an empty disk replace a lost master, at the same or a new address.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Refused if the old master still answers, unless
    /// `although_it_answers` is set.
    pub async fn replace_master(
        &self,
        seat: Seat,
        raft_address: Option<String>,
        although_it_answers: bool,
    ) -> Result<(), ClientError> {
        let message = v1::ReplaceMasterRequest {
            node_id: self
                .cluster_status()
                .await?
                .voter(seat)
                .map(|node_id| node_id.0),
            seat: seat.0,
            raft_address: raft_address.unwrap_or_default(),
            although_it_answers,
        };
        self.ask(Cluster::replace_master, message).await?;
        Ok(())
    }

    /// Cancels the replacement of a master.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Refused if the master isn't being replaced, or if the
    /// new master is already a voter.
    pub async fn cancel_replacement(&self, seat: Seat) -> Result<(), ClientError> {
        let message = v1::CancelReplacementRequest { seat: seat.0 };
        let before = self.cluster_status().await?;
        let Err(error) = self.ask(Cluster::cancel_replacement, message).await else {
            return Ok(());
        };
        // A try whose reply was lost may have cancelled it.
        if error.is_refused_with(Code::FailedPrecondition) && before.is_changing(seat) {
            let after = self.cluster_status().await?;
            if !after.is_changing(seat) && after.voter(seat) == before.voter(seat) {
                return Ok(());
            }
        }
        Err(error.or_too_old("cannot cancel a replacement"))
    }

    /// Lets a master with an empty disk join under a new number.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn add_master(&self, seat: Seat, raft_address: String) -> Result<(), ClientError> {
        let message = v1::AddMasterRequest {
            seat: seat.0,
            raft_address,
        };
        let was_free = self.cluster_status().await?.voter(seat).is_none();
        match self.ask(Cluster::add_master, message).await {
            // The master has joined after a try whose reply was lost.
            Err(error) if was_free && error.is_refused_with(Code::AlreadyExists) => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// Removes a master, or cancels a pending join.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Refused if the remaining masters aren't a majority.
    pub async fn remove_master(&self, seat: Seat) -> Result<(), ClientError> {
        let message = v1::RemoveMasterRequest { seat: seat.0 };
        self.ask(Cluster::remove_master, message).await?;
        Ok(())
    }

    /// Returns the complete state of the masters as a stream, see `SaveSnapshot`. If the stream
    /// breaks, start again from the beginning.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn save_snapshot(&self) -> Result<Streaming<v1::SaveSnapshotResponse>, ClientError> {
        let request = || tonic::Request::new(v1::SaveSnapshotRequest {});
        self.ask_with(Cluster::save_snapshot, request).await
    }

    /// Drains a worker, or ends draining. A draining worker gets no new attempts, and its unique
    /// blocks are copied to other workers. Attempts that still run after `deadline` are handed
    /// back. Without a deadline they run to their end.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownWorker`.
    pub async fn drain_worker(
        &self,
        worker: WorkerId,
        draining: bool,
        deadline: Option<Duration>,
    ) -> Result<(), ClientError> {
        // 0 would mean that there is no deadline.
        let deadline_ms = deadline.map_or(0, |deadline| {
            u64::try_from(deadline.as_millis())
                .unwrap_or(u64::MAX)
                .max(1)
        });
        let message = v1::DrainWorkerRequest {
            worker: worker.0,
            draining,
            deadline_ms,
        };
        self.ask(Cluster::drain_worker, message).await?;
        Ok(())
    }

    /// Removes a disconnected worker from the list, and frees its name.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownWorker`. It refuses
    /// if the worker is connected, or if it holds the only copy of a block and `with_blocks` is not
    /// set.
    pub async fn remove_worker(
        &self,
        worker: WorkerId,
        with_blocks: bool,
    ) -> Result<(), ClientError> {
        self.forget_worker(v1::RemoveWorkerRequest {
            worker: worker.0,
            with_blocks,
            name: String::new(),
        })
        .await
    }

    /// Frees the name of a worker that joined and isn't in the list.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn free_name(&self, name: &Name) -> Result<(), ClientError> {
        self.forget_worker(v1::RemoveWorkerRequest {
            worker: 0,
            with_blocks: false,
            name: name.to_string(),
        })
        .await
    }

    async fn forget_worker(&self, message: v1::RemoveWorkerRequest) -> Result<(), ClientError> {
        self.ask(Cluster::remove_worker, message)
            .await
            .map_err(|error| error.or_too_old("cannot remove workers"))?;
        Ok(())
    }

    /// Commits a no-op in the log, to measure how long it takes.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn commit_noop(&self) -> Result<NoopCommit, ClientError> {
        let message = v1::CommitNoopRequest {};
        let answer = self.ask(Cluster::commit_noop, message).await?;
        Ok(NoopCommit {
            index: answer.index,
            term: answer.term,
        })
    }
}

fn cluster_view(answer: v1::GetClusterStatusResponse) -> ClusterView {
    ClusterView {
        cluster_id: answer.cluster_id,
        leader_seat: answer.leader_seat.map(Seat),
        leader_node_id: answer.leader_node_id.map(NodeId),
        term: answer.term,
        masters: answer.masters.into_iter().map(master_view).collect(),
        seat_changes: answer.seat_changes.into_iter().map(seat_change).collect(),
        workers_live: answer.workers_live,
        workers_lost: answer.workers_lost,
        workers_draining: answer.workers_draining,
        workers_stopped: answer.workers_stopped,
        jobs_queued: answer.jobs_queued,
        jobs_running: answer.jobs_running,
        jobs_finished: answer.jobs_finished,
        answered_by: Seat(answer.answered_by),
        serving: answer.serving,
        level: answer.level,
        elections: answer.elections.into_iter().map(Into::into).collect(),
    }
}

fn seat_change(change: v1::SeatChange) -> SeatChangeView {
    SeatChangeView {
        seat: Seat(change.seat),
        joins_at: change.joins.then_some(change.raft_address),
        is_cancelled: change.cancelled,
    }
}

fn master_view(master: v1::Master) -> MasterView {
    MasterView {
        version: crate::compat::version(&master),
        seat: Seat(master.seat),
        node_id: NodeId(master.node_id),
        role: master.role,
        client_address: master.client_address,
        raft_address: master.raft_address,
        http_address: master.http_address,
        pid: master.pid,
        reachable: master.reachable,
        votes: master.votes,
        last_log_index: master.last_log_index,
        applied_index: master.applied_index,
        purged_index: master.purged_index,
        hash_index: master.hash_index,
        state_hash: master.state_hash,
        hash_points: master
            .hash_points
            .into_iter()
            .map(|point| (point.index, point.hash))
            .collect(),

        reads_level: master.reads_level,
        newest_hash: master.newest_hash.map(|point| (point.index, point.hash)),
        not_following: master.not_following_ms.map(|for_ms| NotFollowing {
            for_ms,
            reason: master.not_following_reason,
        }),
    }
}

fn node_view(worker: v1::Worker, secrets: Arc<SecretsView>) -> Result<NodeView, ClientError> {
    let host = HostIdentity(worker.host.clone());
    let held_by = WorkerLimit::read(&worker.held_by);
    let (name, lost_for_ms) = (worker.name.clone(), worker.lost_for_ms);
    let lost_at_ms = worker.lost_at_ms;
    let drain = DrainView {
        attempts_held: worker.attempts_held,
        blocks_only_here: worker.blocks_only_here,
        segments_needed: worker.segments_needed,
        may_go: worker.may_go,
        disk_bytes: worker.disk_bytes,
        disk_used_bytes: worker.disk_used_bytes,
    };
    let worker = worker.try_into()?;
    Ok(NodeView {
        worker,
        host,
        drain,
        held_by,
        name,
        lost_for_ms,
        lost_at_ms,
        secrets,
    })
}
