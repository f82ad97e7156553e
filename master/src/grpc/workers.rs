//! `WorkerService`: registration, leases, pulls, reports, plans, locations.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use vivat_core::command::{Command, HeldSegments, Reply, WorkerInfo};
use vivat_core::health::Checks;
use vivat_core::{JobFiles, ShortJob, SpareSlot};
use vivat_proto::convert::attempt::{assignments_to_wire, chunk_from_wire};
use vivat_proto::convert::outcome::{report_from_wire, run_from_wire, sizes_from_wire};
use vivat_proto::convert::secrets::announcement_from_wire;
use vivat_proto::error::{WireError, required};

use vivat_proto::v1::{self, worker_service_server::WorkerService};
use vivat_shared::attempt::{AttemptFailure, FetchFailure, Outcome};
use vivat_shared::cause::FailureCause;
use vivat_shared::features::Features;
use vivat_shared::ids::{AttemptId, DatasetId, JobId, WorkerEpoch};
use vivat_shared::job::HostIdentity;
use vivat_shared::limits::STATUS_BYTES_MAX;
use vivat_shared::shown::shorten;
use vivat_shared::view::{RunningCounts, WorkerLimit};

use super::jobs::unexpected;
use super::{Services, opened};
use crate::leader::data::DiskFigures;
use crate::leader::{Delivery, Progress, PullRequest, SegmentsUpdate, health};

/// Maximum number of map attempts whose segments one command restores. With 4,096 partitions each,
/// the commands are large, and the proposer spreads them over several log entries.
const HELD_PER_COMMAND: usize = 8;

/// What the answers to all heartbeats have in common.
#[derive(Debug)]
pub(crate) struct CommonAnswer {
    masters: Vec<String>,
    workers_need_tickets: bool,
}

type Locations = Pin<Box<dyn Stream<Item = Result<v1::WatchSegmentsResponse, Status>> + Send>>;

#[tonic::async_trait]
impl WorkerService for Services {
    type WatchSegmentsStream = Locations;

    async fn register_worker(
        &self,
        request: Request<v1::RegisterWorkerRequest>,
    ) -> Result<Response<v1::RegisterWorkerResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let labels = request.labels.into_iter().collect();
        self.check_release(Features::from_labels(&labels))?;
        if let Some(list) = &request.shut_out {
            self.recover_revocations(&leader, list)
                .await
                .map_err(|error| self.status(error))?;
        }
        let command = Command::RegisterWorker {
            crashed: attempts(request.crashed)?,
            info: WorkerInfo {
                uid: request.uid,
                address: request.address,
                pid: request.pid,
                slots: request.slots,
                host: HostIdentity(request.host),
                labels,
            },
        };
        let worker = match leader.propose_for_worker(&caller, command).await {
            Ok(Reply::Registered(worker)) => worker,
            Ok(other) => return Err(unexpected(&other)),
            Err(error) => return Err(self.status(error)),
        };
        leader.welcome(worker);
        // A cached `true` stays true. Recheck a cached `false`: this worker may be the first one.
        let common = self.common_answer.get(|| self.answer_to_all());
        let workers_need_tickets = common.workers_need_tickets || self.workers_need_tickets();
        Ok(Response::new(v1::RegisterWorkerResponse {
            worker: Some(worker.into()),
            lease_ms: millis(leader.settings().lease),
            heartbeat_ms: millis(leader.settings().heartbeat),
            cluster_id: self.cluster.to_string(),
            workers_need_tickets,
        }))
    }

    async fn announce_secrets(
        &self,
        request: Request<v1::AnnounceSecretsRequest>,
    ) -> Result<Response<v1::AnnounceSecretsResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let secrets = announcement_from_wire(request.secrets)?;
        let is_recorded = leader
            .announce_secrets(worker, request.sequence, secrets)
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::AnnounceSecretsResponse { is_recorded }))
    }

    async fn restore_segments(
        &self,
        request: Request<v1::RestoreSegmentsRequest>,
    ) -> Result<Response<v1::RestoreSegmentsResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        leader.hear(worker).map_err(|error| self.status(error))?;
        let held = request
            .held
            .into_iter()
            .map(|held| {
                Ok(HeldSegments {
                    attempt: required(held.attempt, "attempt")?.try_into()?,
                    segments: sizes_from_wire(&held.sizes),
                })
            })
            .collect::<Result<Vec<_>, WireError>>()?;
        let commands = held
            .chunks(HELD_PER_COMMAND)
            .map(|held| Command::RestoreSegments {
                worker,
                held: held.to_vec(),
            })
            .collect();
        let replies = leader
            .propose(commands)
            .await
            .map_err(|error| self.status(error))?;
        for reply in replies {
            if let Reply::Rejected(rejection) = reply {
                return Err(self.status(rejection.into()));
            }
        }
        Ok(Response::new(v1::RestoreSegmentsResponse {}))
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let disk = DiskFigures::from(&request);
        let worker = self.calling_worker(&caller, request.worker)?;
        let held = attempts(request.held)?;
        let mut checks = checks(request.checks.unwrap_or_default(), &request.progress)?;
        let progress = progress(request.progress)?;
        let compared = leader
            .heartbeat(worker, &held, &progress)
            .map_err(|error| self.status(error))?;
        checks.undelivered = compared.missing;
        let health = health::exchange(&leader, worker, checks);
        let idle_beats = match held.is_empty() {
            true => leader.let_rest(worker),
            false => 1,
        };
        let files = leader.job_files(request.jobs.into_iter().map(JobId));
        let jobs_with = |wanted: JobFiles| {
            let jobs = files.iter().filter(|(_, files)| *files == wanted);
            jobs.map(|(job, _)| job.0).collect()
        };
        leader.usage.note(
            worker.worker,
            progress.into_keys().collect(),
            request.machine,
            &disk,
        );
        if disk.bytes > 0 {
            leader.note_disk(worker.worker, disk);
        }
        leader.note_limit(worker.worker, WorkerLimit::read(&request.held_by));
        let common = self.common_answer.get(|| self.answer_to_all());
        let gone = leader.gone(request.datasets.into_iter().map(DatasetId));
        Ok(Response::new(v1::HeartbeatResponse {
            kill: to_wire(compared.unknown),
            ended_jobs: jobs_with(JobFiles::Unneeded),
            kept_jobs: jobs_with(JobFiles::Kept),
            gone_datasets: gone.into_iter().map(|dataset| dataset.0).collect(),
            shut_out: self.newer_revocations(request.shut_out_version),
            masters: common.masters.clone(),
            // Once tickets are needed, they stay needed.
            workers_need_tickets: request.workers_need_tickets || common.workers_need_tickets,
            idle_beats,
            peers: health.peers.into_iter().map(address_to_wire).collect(),
            abandon: to_wire(health.abandon),
            health: health.health.map(Into::into),
        }))
    }

    async fn pull_attempts(
        &self,
        request: Request<v1::PullAttemptsRequest>,
    ) -> Result<Response<v1::PullAttemptsResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        if request.is_disk_full {
            leader.note_limit(worker.worker, Some(WorkerLimit::FullDisk));
        }
        let pull = PullRequest {
            held: attempts(request.held)?,
            want: request.want,
            control_free: request.control_free,
            spare: request.spare_free.then_some(SpareSlot {
                worker,
                takes_commands: request.spare_takes_commands,
            }),
            wait: Duration::from_millis(u64::from(request.wait_ms)),
        };
        let mut delivery = leader
            .pull(worker, pull)
            .await
            .map_err(|error| self.status(error))?;
        self.add_download_tickets(&caller, &mut delivery)?;
        let tickets = self.attempt_tickets(&caller, &delivery)?;
        let Delivery {
            assignments,
            specs,
            kill,
            take_back,
            side_datasets,
            retries,
            short_jobs,
            owners,
            admin_jobs,
        } = delivery;
        let specs = specs.into_iter();
        let waits_ms = leader.waits_ms(&assignments);
        let (mut assignments, rounds) = assignments_to_wire(assignments);
        for (assignment, waited_ms) in assignments.iter_mut().zip(waits_ms) {
            assignment.waited_ms = waited_ms;
        }
        Ok(Response::new(v1::PullAttemptsResponse {
            assignments,
            specs: specs.map(|(job, spec)| (job.0, spec.into())).collect(),
            kill: to_wire(kill),
            take_back: to_wire(take_back),
            rounds,
            side_datasets: side_datasets.into_iter().map(side_to_wire).collect(),
            tickets,
            retries: retries
                .into_iter()
                .map(|(job, times)| (job.0, times))
                .collect(),
            owners: owners
                .into_iter()
                .map(|(job, owner)| (job.0, owner.into()))
                .collect(),
            admin_jobs: admin_jobs.into_iter().map(|job| job.0).collect(),
            short_jobs: short_jobs
                .into_iter()
                .map(|(job, ShortJob { may_repeat })| (job.0, v1::ShortJob { may_repeat }))
                .collect(),
        }))
    }

    async fn report_outcomes(
        &self,
        request: Request<v1::ReportOutcomesRequest>,
    ) -> Result<Response<v1::ReportOutcomesResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let mut reports = Vec::with_capacity(request.reports.len());
        let mut verdicts = Vec::with_capacity(request.reports.len());
        for report in request.reports {
            let run = run_from_wire(&report);
            match read_report(worker, report) {
                Ok((attempt, outcome)) => reports.push((attempt, outcome, run)),
                Err(refused) => verdicts.push(refused),
            }
        }
        let judged = leader
            .report(worker, reports)
            .await
            .map_err(|error| self.status(error))?;
        verdicts.extend(judged.into_iter().map(|verdict| v1::Verdict {
            attempt: Some(verdict.attempt.into()),
            accepted: verdict.accepted,
        }));
        Ok(Response::new(v1::ReportOutcomesResponse { verdicts }))
    }

    async fn append_plan(
        &self,
        request: Request<v1::AppendPlanRequest>,
    ) -> Result<Response<v1::AppendPlanResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let attempt = required(request.attempt, "attempt")?.try_into()?;
        let run = request.seal.as_ref().map(run_from_wire);
        let seal = request.seal.map(report_from_wire).transpose()?;
        let seal = seal.filter(|(of, _)| *of == attempt);
        let command = Command::AppendPlan {
            attempt,
            worker,
            chunk: request.chunk,
            content: chunk_from_wire(request.files, request.splits)?,
        };
        let seal = seal.map(|(_, outcome)| outcome).zip(run);
        leader
            .append_plan(attempt, worker, command, seal)
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::AppendPlanResponse {}))
    }

    async fn watch_segments(
        &self,
        request: Request<v1::WatchSegmentsRequest>,
    ) -> Result<Response<Locations>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let reducer: AttemptId = required(request.reducer, "reducer")?.try_into()?;
        let updates = leader
            .watch_segments(worker, reducer)
            .map_err(|error| self.status(error))?;
        let mut ticket = self.segment_ticket(&caller, reducer.job())?;
        let services = self.clone();
        let stream = ReceiverStream::new(updates).map(move |update| match update {
            // Only the first message has the ticket.
            Ok(update) => Ok(locations_to_wire(update, std::mem::take(&mut ticket))),
            Err(error) => Err(services.status(error)),
        });
        Ok(Response::new(Box::pin(stream)))
    }

    async fn report_fetch_failure(
        &self,
        request: Request<v1::ReportFetchFailureRequest>,
    ) -> Result<Response<v1::ReportFetchFailureResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        leader.hear(worker).map_err(|error| self.status(error))?;
        let command = Command::ReportFetchFailure {
            worker,
            failure: FetchFailure::try_from(request)?,
        };
        leader
            .propose_one(command)
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::ReportFetchFailureResponse {}))
    }

    async fn leave_cluster(
        &self,
        request: Request<v1::LeaveClusterRequest>,
    ) -> Result<Response<v1::LeaveClusterResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let answer = super::leaving::leave_cluster(self, &leader, worker, &request).await?;
        Ok(Response::new(answer))
    }

    async fn leave(
        &self,
        request: Request<v1::LeaveRequest>,
    ) -> Result<Response<v1::LeaveResponse>, Status> {
        let leader = self.leader_for_worker()?;
        let (caller, request) = opened(request)?;
        let worker = self.calling_worker(&caller, request.worker)?;
        let holdings = leader.leave(worker, request.deadline_ms).await;
        let holdings = holdings.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::LeaveResponse {
            attempts_held: holdings.attempts,
            blocks_only_here: holdings.blocks + holdings.blocks_of_ended_jobs(),
            segments_needed: holdings.segments,
            reason: holdings.reason(),
        }))
    }
}

impl Services {
    fn answer_to_all(&self) -> CommonAnswer {
        let members = self.raft.members().into_iter();
        CommonAnswer {
            masters: members.filter_map(|it| it.client_address).collect(),
            workers_need_tickets: self.workers_need_tickets(),
        }
    }
}

/// Reads one report. Each report is checked separately: if the whole call were refused, the worker
/// would repeat it for ever, with all the good reports in it. A report that cannot be read counts
/// as a failure of its attempt. If even the attempt's id cannot be read, the report is refused, so
/// that the worker stops sending it.
fn read_report(
    worker: WorkerEpoch,
    report: v1::Report,
) -> Result<(AttemptId, Outcome), v1::Verdict> {
    let named = report.attempt;
    let error = match report_from_wire(report) {
        Ok(read) => return Ok(read),
        Err(error) => error,
    };
    tracing::error!(
        worker_id = %worker.worker,
        attempt = ?named,
        error = %error,
        "report cannot be read"
    );
    let attempt = named.and_then(|named| AttemptId::try_from(named).ok());
    let attempt = attempt.ok_or(v1::Verdict {
        attempt: named,
        accepted: false,
    })?;
    let failure = AttemptFailure {
        log: None,
        cause: FailureCause::Internal {
            detail: format!("the report of its outcome cannot be read: {error}"),
        },
        input: None,
        output_tail: String::new(),
    };
    Ok((attempt, Outcome::Failed(failure)))
}

fn progress(all: Vec<v1::AttemptProgress>) -> Result<BTreeMap<AttemptId, Progress>, WireError> {
    all.into_iter()
        .map(|told| {
            let progress = Progress {
                bytes_done: told.bytes_done,
                counts: RunningCounts {
                    records: told.records_done,
                    inputs_succeeded: told.inputs_succeeded,
                    inputs_failed: told.inputs_failed,
                },
                status: told.status,
            };
            Ok((required(told.attempt, "attempt")?.try_into()?, progress))
        })
        .collect()
}

fn checks(told: v1::WorkerChecks, running: &[v1::AttemptProgress]) -> Result<Checks, WireError> {
    let mut disk_problem = told.disk_problem;
    shorten(&mut disk_problem, STATUS_BYTES_MAX);
    Ok(Checks {
        disk_problem: (!disk_problem.is_empty()).then_some(disk_problem),
        threads_stuck: told.threads_stuck,
        peers: told
            .peers
            .into_iter()
            .filter_map(|check| Some((check.peer?.into(), check.failing_ms)))
            .collect(),
        attempts: running
            .iter()
            .map(|told| Ok((required(told.attempt, "attempt")?.try_into()?, told.into())))
            .collect::<Result<_, WireError>>()?,
        undelivered: Vec::new(),
        missing_leader: attempts(told.missing_leader)?,
    })
}

fn address_to_wire((worker, address): (WorkerEpoch, String)) -> v1::WorkerAddress {
    v1::WorkerAddress {
        worker: worker.worker.0,
        epoch: worker.epoch.0,
        address,
    }
}

fn attempts(attempts: Vec<v1::AttemptId>) -> Result<Vec<AttemptId>, WireError> {
    attempts.into_iter().map(TryInto::try_into).collect()
}

fn to_wire(attempts: Vec<AttemptId>) -> Vec<v1::AttemptId> {
    attempts.into_iter().map(Into::into).collect()
}

fn side_to_wire((job, datasets): (JobId, Vec<Option<DatasetId>>)) -> (u64, v1::SideDatasets) {
    let number = |dataset: Option<DatasetId>| dataset.map_or(0, |dataset| dataset.0);
    let datasets = datasets.into_iter().map(number).collect();
    (job.0, v1::SideDatasets { datasets })
}

fn locations_to_wire(update: SegmentsUpdate, ticket: Bytes) -> v1::WatchSegmentsResponse {
    v1::WatchSegmentsResponse {
        located: update.located.into_iter().map(Into::into).collect(),
        addresses: update.addresses.into_iter().map(address_to_wire).collect(),
        lost: update
            .lost
            .into_iter()
            .map(|(map, attempt)| v1::LostSegment {
                map,
                attempt: u32::from(attempt),
            })
            .collect(),
        maps: update.maps,
        ticket,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
