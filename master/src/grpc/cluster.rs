//! `ClusterService`: status, masters, workers, leadership.

use std::pin::Pin;
use std::time::Duration;

use futures_util::{Stream, stream};
use tonic::{Request, Response, Status};
use vivat_core::command::{AdmissionCommand, Command};
use vivat_core::state::Worker;
use vivat_core::{HashPoint, Level, State, drain, view};
use vivat_proto::convert::view::worker_to_wire;
use vivat_proto::v1;
use vivat_proto::v1::cluster_service_server::ClusterService;
use vivat_proto::v1::save_snapshot_response::Part as SnapshotPart;
use vivat_shared::identity::Name;
use vivat_shared::ids::{Seat, WorkerId};

use super::{Services, opened, status};
use crate::http::worker_counts;
use crate::leader::SeatError;
use crate::raft::backup::Backup;
use crate::raft::{Member, PeerDescription, Role, Straggler};

/// Deadline for the answers of the other masters.
const DESCRIBE_DEADLINE: Duration = Duration::from_millis(500);
/// Maximum number of elections that a status lists.
const ELECTIONS_MAX: usize = 16;
/// How much of a backup is sent in one message.
const SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;

type SnapshotParts = Pin<Box<dyn Stream<Item = Result<v1::SaveSnapshotResponse, Status>> + Send>>;

#[tonic::async_trait]
impl ClusterService for Services {
    type SaveSnapshotStream = SnapshotParts;

    async fn get_cluster_status(
        &self,
        _request: Request<v1::GetClusterStatusRequest>,
    ) -> Result<Response<v1::GetClusterStatusResponse>, Status> {
        let described = self.raft.describe_peers(DESCRIBE_DEADLINE).await;
        let own = self.raft.status();
        let leading = described
            .iter()
            .find(|(member, peer)| Some(member.node_id) == own.leader && self.leads(member, peer))
            .map(|(member, _)| member);
        let stragglers = stragglers(&described);
        let masters = described
            .iter()
            .map(|(member, description)| {
                let straggler = stragglers.iter().find(|it| it.node_id == member.node_id);
                let mut master = describe(member, description.as_ref(), straggler);
                // Raft still calls a master the leader after it lost its majority. Show it as a
                // candidate, because it has to win an election.
                let leads = leading.is_some_and(|leading| leading.node_id == member.node_id);
                if master.role == word(Role::Leader) && !leads {
                    word(Role::Candidate).clone_into(&mut master.role);
                }
                master
            })
            .collect();
        let ([live, draining, lost, stopped], [queued, running, ended]) = self
            .raft
            .read(|state| (worker_counts(state), view::job_counts(state)));
        let age_ms = self.raft.age_ms(own.term);
        let mut elections = self
            .raft
            .read(|state| view::elections(state, age_ms, ELECTIONS_MAX));
        for it in &mut elections {
            it.ago_ms = it
                .at_ms
                .map_or(it.ago_ms, |at_ms| self.raft.since_ms(at_ms));
        }
        Ok(Response::new(v1::GetClusterStatusResponse {
            cluster_id: self.cluster.to_string(),
            leader_seat: leading.map(|member| member.seat.0),
            leader_node_id: leading.map(|member| member.node_id.0),
            term: own.term,
            masters,
            workers_live: narrow(live),
            workers_lost: narrow(lost),
            workers_stopped: narrow(stopped),
            workers_draining: narrow(draining),
            jobs_queued: narrow(queued),
            jobs_running: narrow(running),
            jobs_finished: narrow(ended),
            answered_by: self.seat.0,
            serving: self.gate.is_open(),
            worker_sent_on_ms: self.sent_on.ago_ms(),
            seat_changes: self.raft.read(seat_changes),
            level: self.raft.level().0,
            elections: elections.into_iter().map(Into::into).collect(),
        }))
    }

    async fn list_workers(
        &self,
        request: Request<v1::ListWorkersRequest>,
    ) -> Result<Response<v1::ListWorkersResponse>, Status> {
        let (caller, v1::ListWorkersRequest { brief }) = opened(request)?;
        let leader = self.leader()?;
        let (silences, disks) = (leader.silences(), leader.disks());
        let limits = leader.limits();
        let age_ms = self.raft.age_ms(leader.term());
        let evidence = leader.evidence();
        let workers = leader
            .read_decided(|state, _| {
                let draining = drain::draining(state);
                let others = state.workers().map(|worker| worker.id);
                let others = others.filter(|worker| !brief && !draining.contains(worker));
                let mut holdings = drain::logged_holdings_of(state, &others.collect());
                holdings.extend(leader.departures.ask(state, &draining, &evidence));
                view::workers(state)
                    .into_iter()
                    .map(|mut view| {
                        let known = state.worker(view.worker_id);
                        let host = known.map(|worker| worker.info.host.0.clone());
                        let name = known.and_then(|worker| worker.name.as_ref());
                        let lost_age_ms = known.and_then(Worker::lost_age_ms);
                        let lost_at_ms = lost_age_ms.and_then(|it| view::clock_time_ms(state, it));
                        let by_age_ms = lost_age_ms.map(|it| age_ms.saturating_sub(it));
                        view.last_heartbeat_ms = silences
                            .get(&view.worker_id)
                            .map(|silence| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX));
                        let holds = holdings.get(&view.worker_id).copied().unwrap_or_default();
                        let is_draining = draining.contains(&view.worker_id);
                        if is_draining {
                            view.reason = holds.reason();
                        }
                        let disk = disks.get(&view.worker_id);
                        let limit = limits.get(&view.worker_id);
                        v1::Worker {
                            attempts_held: known.map_or(0, Worker::held),
                            blocks_only_here: holds.blocks + holds.blocks_of_ended_jobs(),
                            segments_needed: holds.segments,
                            may_go: is_draining && holds.may_go(false),
                            disk_bytes: disk.map_or(0, |disk| disk.bytes),
                            disk_used_bytes: disk.map_or(0, |disk| disk.used),
                            held_by: limit.map_or("", |limit| limit.word()).to_owned(),
                            name: name.map_or_else(String::new, Name::to_string),
                            lost_for_ms: lost_at_ms.map(|it| self.raft.since_ms(it)).or(by_age_ms),
                            lost_at_ms,
                            ..worker_to_wire(view, host.unwrap_or_default())
                        }
                    })
                    .collect()
            })
            .await
            .map_err(|error| self.status(error))?;
        let secrets = self
            .raft
            .read(|state| super::secrets::visible_to(state, &caller));
        Ok(Response::new(v1::ListWorkersResponse { workers, secrets }))
    }

    async fn get_demand(
        &self,
        _request: Request<v1::GetDemandRequest>,
    ) -> Result<Response<v1::GetDemandResponse>, Status> {
        super::demand::get(self).await.map(Response::new)
    }

    async fn want_worker(
        &self,
        request: Request<v1::WantWorkerRequest>,
    ) -> Result<Response<v1::WantWorkerResponse>, Status> {
        super::demand::want_worker(self, request.get_ref()).map(Response::new)
    }

    async fn get_usage(
        &self,
        request: Request<v1::GetUsageRequest>,
    ) -> Result<Response<v1::GetUsageResponse>, Status> {
        let (caller, request) = opened(request)?;
        let leader = self.leader()?;
        Ok(Response::new(match request.worker {
            None => leader.usage.cluster(),
            Some(worker) => self.raft.read(|state| {
                let may_see = |job| {
                    state
                        .job(job)
                        .is_some_and(|job| state.may_see(&caller, job))
                };
                leader.usage.worker(WorkerId(worker), may_see)
            }),
        }))
    }

    async fn list_credits(
        &self,
        request: Request<v1::ListCreditsRequest>,
    ) -> Result<Response<v1::ListCreditsResponse>, Status> {
        let answer = self.credits(&request.into_inner()).await?;
        Ok(Response::new(answer))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let leader = self.leader()?;
        let request = request.into_inner();
        if request.from_term.is_some_and(|term| term < leader.term()) {
            let leader_seat = leader.raft().status().seat.0;
            return Ok(Response::new(v1::TransferLeaderResponse { leader_seat }));
        }
        let to = request.to_seat.map(Seat);
        let seat = leader
            .raft()
            .transfer_leader(to)
            .await
            .map_err(|error| status::of_transfer(&error, &self.raft))?;
        let leader_seat = seat.0;
        Ok(Response::new(v1::TransferLeaderResponse { leader_seat }))
    }

    async fn drain_worker(
        &self,
        request: Request<v1::DrainWorkerRequest>,
    ) -> Result<Response<v1::DrainWorkerResponse>, Status> {
        let (caller, request) = opened(request)?;
        let command = Command::DrainWorker {
            worker: WorkerId(request.worker),
            draining: request.draining,
            deadline_ms: (request.deadline_ms > 0).then_some(request.deadline_ms),
        };
        let leader = self.leader()?;
        leader
            .propose_for_client(&caller, command)
            .await
            .map_err(|error| self.status(error))?;
        leader.departures.ask_anew(WorkerId(request.worker));
        // If the worker drains, its blocks may need copies. If it stops draining, it can take
        // copies.
        leader.look_at_blocks();
        Ok(Response::new(v1::DrainWorkerResponse {}))
    }

    async fn remove_worker(
        &self,
        request: Request<v1::RemoveWorkerRequest>,
    ) -> Result<Response<v1::RemoveWorkerResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.check_level(Level::V0_2)?;
        if request.worker > 0 && !request.with_blocks {
            super::leaving::check_removal(self, WorkerId(request.worker)).await?;
        }
        let command: Command = match request.worker {
            0 => AdmissionCommand::FreeName {
                name: request.name.parse().map_err(|_| {
                    Status::invalid_argument(format!("`{}` is not a worker name", request.name))
                })?,
            }
            .into(),
            worker => Command::RemoveWorker {
                worker: WorkerId(worker),
                with_blocks: request.with_blocks,
            },
        };
        self.change(&caller, command).await?;
        Ok(Response::new(v1::RemoveWorkerResponse {}))
    }

    async fn replace_master(
        &self,
        request: Request<v1::ReplaceMasterRequest>,
    ) -> Result<Response<v1::ReplaceMasterResponse>, Status> {
        let (caller, request) = opened(request)?;
        let address = Some(request.raft_address).filter(|address| !address.is_empty());
        let alive = request.although_it_answers;
        let leader = self.leader()?;
        let members = leader.raft().members();
        let has_left = |node_id| members.iter().all(|member| member.node_id.0 != node_id);
        if request.node_id.is_some_and(has_left) {
            return Ok(Response::new(v1::ReplaceMasterResponse {}));
        }
        leader
            .replace_master(&caller, Seat(request.seat), address, alive)
            .await
            .map_err(|error| self.seat_status(error))?;
        Ok(Response::new(v1::ReplaceMasterResponse {}))
    }

    async fn cancel_replacement(
        &self,
        request: Request<v1::CancelReplacementRequest>,
    ) -> Result<Response<v1::CancelReplacementResponse>, Status> {
        let (caller, request) = opened(request)?;
        let seat = Seat(request.seat);
        self.leader()?
            .cancel_replacement(&caller, seat)
            .await
            .map_err(|error| self.seat_status(error))?;
        Ok(Response::new(v1::CancelReplacementResponse {}))
    }

    async fn add_master(
        &self,
        request: Request<v1::AddMasterRequest>,
    ) -> Result<Response<v1::AddMasterResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.leader()?
            .add_master(&caller, Seat(request.seat), request.raft_address)
            .await
            .map_err(|error| self.seat_status(error))?;
        Ok(Response::new(v1::AddMasterResponse {}))
    }

    async fn remove_master(
        &self,
        request: Request<v1::RemoveMasterRequest>,
    ) -> Result<Response<v1::RemoveMasterResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.leader()?
            .remove_master(&caller, Seat(request.seat))
            .await
            .map_err(|error| self.seat_status(error))?;
        Ok(Response::new(v1::RemoveMasterResponse {}))
    }

    async fn save_snapshot(
        &self,
        _request: Request<v1::SaveSnapshotRequest>,
    ) -> Result<Response<SnapshotParts>, Status> {
        let leader = self.leader()?;
        let backed_up = leader.back_up().await;
        let (backup, permit) = backed_up.map_err(|error| self.status(error))?;
        let parts = snapshot_parts(backup).map(move |part| {
            let _held_as_long_as_the_stream = &permit;
            Ok(v1::SaveSnapshotResponse { part: Some(part) })
        });
        Ok(Response::new(Box::pin(stream::iter(parts))))
    }

    async fn commit_noop(
        &self,
        _request: Request<v1::CommitNoopRequest>,
    ) -> Result<Response<v1::CommitNoopResponse>, Status> {
        let committed = self
            .leader()?
            .commit_nothing()
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::CommitNoopResponse {
            index: committed.index,
            term: committed.term,
        }))
    }
}

impl Services {
    fn seat_status(&self, error: SeatError) -> Status {
        let message = error.to_string();
        match error {
            SeatError::Leader(error) => self.status(error),
            SeatError::Vacant(_) => Status::not_found(message),
            SeatError::Taken { .. } => Status::already_exists(message),
            SeatError::Alive { .. }
            | SeatError::NotReplaced(_)
            | SeatError::Replaced { .. }
            | SeatError::LastVoter(_)
            | SeatError::NoMajority { .. } => Status::failed_precondition(message),
            SeatError::Address(_) => Status::invalid_argument(message),
        }
    }

    /// Returns true if the member that Raft calls the leader can act as one. If it is this replica,
    /// it must be serving requests. Otherwise it must answer and say that it leads. Users must not
    /// be shown a leader that has lost its quorum or its process.
    fn leads(&self, member: &Member, peer: &Option<PeerDescription>) -> bool {
        if member.seat == self.seat {
            return self.gate.is_open();
        }
        let raft = peer.as_ref().and_then(|peer| peer.raft.as_ref());
        raft.is_some_and(|raft| raft.role == Role::Leader)
    }
}

/// Returns the voters that do not follow the leader, as the leader reports them. If several leaders
/// answered, uses the one with the highest term.
fn stragglers(described: &[(Member, Option<PeerDescription>)]) -> &[Straggler] {
    let masters = described
        .iter()
        .filter_map(|(_, peer)| peer.as_ref()?.raft.as_ref());
    let leaders = masters.filter(|raft| raft.role == Role::Leader);
    let newest = leaders.max_by_key(|raft| raft.term);
    newest.map_or(&[], |raft| &raft.follows.stragglers)
}

fn describe(
    member: &Member,
    peer: Option<&PeerDescription>,
    straggler: Option<&Straggler>,
) -> v1::Master {
    let raft = peer.and_then(|peer| peer.raft.as_ref());
    let role = match (peer, raft) {
        (None, _) => "unreachable",
        (Some(_), None) => word(Role::Stopped),
        (Some(_), Some(raft)) => word(raft.role),
    };
    let client_address = peer
        .map(|peer| peer.client_address.clone())
        .or_else(|| member.client_address.clone());
    let http_address = peer
        .and_then(|peer| peer.http_address.clone())
        .or_else(|| member.http_address.clone());
    let hash = raft
        .and_then(|raft| raft.hash_points.last())
        .copied()
        .unwrap_or_default();
    v1::Master {
        seat: member.seat.0,
        node_id: member.node_id.0,
        role: role.to_owned(),
        client_address: client_address.unwrap_or_default(),
        raft_address: member.raft_address.clone(),
        http_address: http_address.unwrap_or_default(),
        pid: peer.map_or(0, |peer| peer.pid),
        reachable: peer.is_some(),
        votes: member.voter,
        last_log_index: raft.map_or(0, |raft| raft.last_log_index),
        applied_index: raft.map_or(0, |raft| raft.applied_index),
        purged_index: raft.map_or(0, |raft| raft.purged_index),
        hash_index: hash.index,
        state_hash: hash_text(hash.hash),
        hash_points: raft.map_or_else(Vec::new, |raft| {
            raft.hash_points.iter().copied().map(hash_point).collect()
        }),
        reads_level: peer.map_or(0, |peer| peer.reads.0),
        version: peer.map_or_else(String::new, |peer| peer.version.clone()),
        not_following_ms: straggler.map(|it| it.for_ms),
        not_following_reason: straggler.map_or("", |it| it.reason.word()).to_owned(),
        newest_hash: raft.and_then(|raft| raft.newest_hash).map(hash_point),
    }
}

fn hash_point(point: HashPoint) -> v1::HashPoint {
    v1::HashPoint {
        index: point.index,
        hash: point.hash,
    }
}

/// Returns the backup in chunks, followed by its expected size and checksum.
fn snapshot_parts(backup: Backup) -> impl Iterator<Item = SnapshotPart> + Send {
    let parts = backup.parts.iter();
    let end = v1::SavedSnapshot {
        bytes: parts.clone().map(|part| part.len() as u64).sum(),
        checksum: parts.fold(0, |sum, part| crc32c::crc32c_append(sum, part)),
        index: backup.index,
    };
    let chunks = backup.parts.into_iter().flat_map(|part| {
        let starts = (0..part.len()).step_by(SNAPSHOT_CHUNK_BYTES);
        starts.map(move |start| {
            let end = part.len().min(start + SNAPSHOT_CHUNK_BYTES);
            SnapshotPart::Chunk(part.slice(start..end))
        })
    });
    chunks.chain(std::iter::once(SnapshotPart::End(end)))
}

fn seat_changes(state: &State) -> Vec<v1::SeatChange> {
    let changes = state.seats().iter().map(|(seat, change)| v1::SeatChange {
        seat: seat.0,
        joins: change.joins.is_some(),
        raft_address: change
            .joins
            .as_ref()
            .map_or_else(String::new, |joins| joins.raft_address.clone()),
        cancelled: change.is_cancelled(),
    });
    changes.collect()
}

fn word(role: Role) -> &'static str {
    match role {
        Role::Learner => "learner",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
        Role::Stopped => "stopped",
    }
}

fn hash_text(hash: u64) -> String {
    format!("{hash:016x}")
}

fn narrow(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
