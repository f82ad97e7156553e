//! `JobService`: what clients submit, watch and cancel.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::slice;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use prost::Message as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use vivat_core::command::not_yours;
use vivat_core::command::{Command, Rejection, Reply, ShareCommand};
use vivat_core::view::JobMark;
use vivat_core::{LivenessView, State, view};
use vivat_proto::convert::details::details_from_wire;
use vivat_proto::convert::timeline::inputs_to_wire;
use vivat_proto::convert::view::shared_from_wire;
use vivat_proto::error::required;
use vivat_proto::v1;
use vivat_proto::v1::job_service_server::JobService;
use vivat_shared::caller::Caller;
use vivat_shared::health::silent_store_in;
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::job_query::JobQuery;
use vivat_shared::limits::MESSAGE_BYTES_MAX;
use vivat_shared::masking::{mask, masked_spec};
use vivat_shared::view::WaitReason;

use super::{Services, masked, opened};
use crate::leader::{JobUpdate, SummaryKey, UnstoredJobs};

/// Number of jobs in an answer if the caller sets no limit.
const JOBS_DEFAULT: usize = 1_000;
/// Maximum number of jobs in one answer. Log entries are not applied while the jobs are read.
const JOBS_MAX: usize = 10_000;
/// Maximum number of attempts in one page of a timeline, at about 50 bytes each.
const SPANS_MAX: usize = 10_000;
/// Maximum number of attempts in one page of a list of logs, at a few kilobytes each.
const LOGS_MAX: usize = 256;
/// Maximum number of time buckets in a job's summary.
const COLUMNS_MAX: u32 = 1_000;
/// Maximum number of attempts that a summary names.
const SLOWEST_MAX: u32 = 100;
/// How much of a message a list of jobs may fill. The remaining jobs are left out.
const JOBS_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;

type Updates = Pin<Box<dyn Stream<Item = Result<v1::WatchJobResponse, Status>> + Send>>;

#[tonic::async_trait]
impl JobService for Services {
    type WatchJobStream = Updates;

    async fn submit_job(
        &self,
        request: Request<v1::SubmitJobRequest>,
    ) -> Result<Response<v1::SubmitJobResponse>, Status> {
        let (caller, request) = opened(request)?;
        let spec: JobSpec = required(request.spec, "spec")?.try_into()?;
        let typed = request.submission.map(Into::into);
        let details = details_from_wire(&request.details);
        let leader = self.leader()?;
        check_priority(self, &caller, &spec)?;
        match leader
            .submit(&caller, request.key, spec, typed, details)
            .await
        {
            Ok(Reply::Job { job, created }) => {
                let job = job.0;
                Ok(Response::new(v1::SubmitJobResponse { job, created }))
            }
            Ok(other) => Err(unexpected(&other)),
            Err(error) => Err(self.status(error)),
        }
    }

    async fn get_job(
        &self,
        request: Request<v1::GetJobRequest>,
    ) -> Result<Response<v1::GetJobResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let (mut view, spec, is_theirs) = self
            .read_job(&caller, job, |state, liveness| {
                let known = state.job(job)?;
                let is_theirs = caller.may_have(known.owner.as_ref());
                let view = view::job(state, job, liveness)?;
                Some((view, Arc::clone(&known.spec), is_theirs))
            })
            .await?;
        // Leave out the statuses of an ended job, although workers may still be stopping some of
        // its attempts.
        if !view.state.is_final() {
            let leader = self.leader()?;
            view.statuses = leader.statuses(job);
            leader.add_heartbeats(slice::from_mut(&mut view));
        }
        let mut spec = spec.as_ref().clone();
        // The owner's programs get the job as they have submitted it, and may run it again.
        if !is_theirs {
            view = view.for_others();
            spec = masked_spec(&spec);
            // The address may contain a secret.
            spec.notify = None;
        }
        Ok(Response::new(v1::GetJobResponse {
            job: Some(masked::job(view)?),
            spec: Some(spec.into()),
        }))
    }

    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Result<Response<v1::ListJobsResponse>, Status> {
        let (caller, request) = opened(request)?;
        if request.only_index {
            // A read index is not needed: a majority confirmed this leader so recently that no
            // other master can lead.
            self.leader()?;
            return Ok(Response::new(v1::ListJobsResponse {
                applied_index: self.raft.read(State::applied_index),
                ..v1::ListJobsResponse::default()
            }));
        }
        let only_with_failed_inputs = request.only_with_failed_inputs;
        let query = JobQuery::try_from(request)?;
        let limit = match query.limit {
            0 => JOBS_DEFAULT,
            limit => JOBS_MAX.min(limit as usize),
        };
        let leader = self.leader()?;
        let found = if only_with_failed_inputs {
            leader
                .read_decided(|state, liveness| {
                    view::with_failed_inputs(state, liveness, &caller, limit)
                })
                .await
        } else {
            leader.find_jobs(&caller, &query, limit).await
        };
        let mut found = found.map_err(|error| self.status(error))?;
        leader.add_heartbeats(&mut found.jobs);
        let stuck = match caller.is_admin() {
            true => leader.stuck_jobs(),
            false => None,
        };
        let mut bytes = 0;
        let mut jobs = Vec::new();
        for view in found.jobs {
            let job = masked::job(view)?;
            bytes += job.encoded_len();
            if bytes > JOBS_BYTES_MAX {
                break;
            }
            jobs.push(job);
        }
        Ok(Response::new(v1::ListJobsResponse {
            jobs,
            matching: count(found.matching),
            total: count(found.total),
            unstored_jobs: stuck.map(unstored),
            applied_index: 0,
        }))
    }

    async fn watch_job(
        &self,
        request: Request<v1::WatchJobRequest>,
    ) -> Result<Response<Updates>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let is_theirs = caller.is_admin()
            || self
                .read_job(&caller, job, |state, _| {
                    Some(caller.may_have(state.job(job)?.owner.as_ref()))
                })
                .await?;
        let leader = self.leader()?;
        let updates = leader
            .watch_job(job)
            .await
            .map_err(|error| self.status(error))?;
        let (term, services) = (leader.term(), self.clone());
        // The owner may stop sharing the job while the stream is open. An error ends the stream.
        let may_still_see = move |state: &State| {
            let known = state.job(job);
            is_theirs || known.is_none_or(|known| state.may_see(&caller, known))
        };
        let stream = ReceiverStream::new(updates).map(move |update| match update {
            Ok(_) if !services.raft.read(&may_still_see) => {
                Err(services.status(not_yours(job).into()))
            }
            Ok(JobUpdate {
                view,
                running_bytes,
            }) => Ok(v1::WatchJobResponse {
                job: Some(masked::job(if is_theirs {
                    view
                } else {
                    view.for_others()
                })?),
                term,
                leader_seat: services.seat.0,
                running_bytes,
            }),
            Err(error) => Err(services.status(error)),
        });
        Ok(Response::new(Box::pin(stream)))
    }

    async fn cancel_job(
        &self,
        request: Request<v1::CancelJobRequest>,
    ) -> Result<Response<v1::CancelJobResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        self.leader()?
            .propose_for_client(&caller, Command::CancelJob { job })
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(v1::CancelJobResponse {}))
    }

    async fn explain_job(
        &self,
        request: Request<v1::ExplainJobRequest>,
    ) -> Result<Response<v1::ExplainJobResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let running = self.leader()?.running_beside(job);
        let statuses = self.leader()?.statuses(job).into_iter();
        let silent_stores =
            statuses.filter_map(|status| Some(silent_store_in(&status.text)?.to_owned()));
        let silent_stores = Vec::from_iter(BTreeSet::from_iter(silent_stores));
        let mut explanation = self
            .read_job(&caller, job, |state, liveness| {
                let queues = view::explain_queues(state, &caller, job, &running);
                let reason = view::wait_reason(state, job, liveness)
                    .or(queues.is_behind_others.then_some(WaitReason::SlotsBusy))
                    .or_else(|| view::reached_limit(state, job));
                Some(v1::ExplainJobResponse {
                    reason: reason.as_ref().map_or("", WaitReason::word).to_owned(),
                    lines: [
                        queues.lines,
                        silent_stores.clone(),
                        view::explain(state, job, liveness),
                    ]
                    .concat(),
                })
            })
            .await?;
        explanation.lines.iter_mut().for_each(mask);
        Ok(Response::new(explanation))
    }

    async fn get_timeline(
        &self,
        request: Request<v1::GetTimelineRequest>,
    ) -> Result<Response<v1::GetTimelineResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let limit = match request.limit {
            0 => SPANS_MAX,
            limit => SPANS_MAX.min(limit as usize),
        };
        let from = request.from as usize;
        let look = |state: &State, _: &LivenessView| match request.at_ms {
            Some(_) => state.job(job).map(|_| (Vec::new(), false)),
            None => view::timeline(state, job, from, limit),
        };
        let (mut spans, mut more) = self.read_job(&caller, job, look).await?;
        if let Some(at_ms) = request.at_ms {
            let held = self.leader()?.attempts_at(job, at_ms, limit).await;
            (spans, more) = held.map_err(|error| self.status(error))?;
        }
        let leaders = match more {
            true => Vec::new(),
            false => self.raft.read(|state| view::leaders(state, job)),
        };
        Ok(Response::new(v1::GetTimelineResponse {
            inputs: inputs_to_wire(self.raft.read(|state| view::inputs(state, spans.iter()))),
            spans: spans.into_iter().map(Into::into).collect(),
            more,
            leaders: leaders.into_iter().map(Into::into).collect(),
        }))
    }

    async fn summarize_job(
        &self,
        request: Request<v1::SummarizeJobRequest>,
    ) -> Result<Response<v1::SummarizeJobResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let mark = self
            .read_job(&caller, job, |state, _| JobMark::new(state, job))
            .await?;
        let key = SummaryKey {
            job,
            columns: request.columns.clamp(1, COLUMNS_MAX) as usize,
            slowest: request.slowest.min(SLOWEST_MAX) as usize,
            at_ms: request.at_ms,
        };
        let summary = self.leader()?.summarize(key, &mark).await;
        let summary = summary.map_err(|error| self.status(error))?;
        Ok(Response::new(Arc::unwrap_or_clone(summary).into()))
    }

    async fn retry_job(
        &self,
        request: Request<v1::RetryJobRequest>,
    ) -> Result<Response<v1::RetryJobResponse>, Status> {
        let (caller, v1::RetryJobRequest { job, key }) = opened(request)?;
        let job = JobId(job);
        let retry = Command::RetryJob { key, job };
        match self.leader()?.propose_for_client(&caller, retry).await {
            Ok(Reply::Retried { step }) => {
                let step = u32::from(step);
                Ok(Response::new(v1::RetryJobResponse { step }))
            }
            Ok(other) => Err(unexpected(&other)),
            Err(error) => Err(self.status(error)),
        }
    }

    async fn list_logs(
        &self,
        request: Request<v1::ListLogsRequest>,
    ) -> Result<Response<v1::ListLogsResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let limit = match request.limit {
            0 => LOGS_MAX,
            limit => LOGS_MAX.min(limit as usize),
        };
        let (entries, more) = self
            .read_job(&caller, job, |state, _| {
                vivat_core::query::logs(state, job, request.from as usize, limit)
            })
            .await?;
        let entries = masked::texts(entries)?;
        let entries = entries.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::ListLogsResponse { entries, more }))
    }

    async fn share_job(
        &self,
        request: Request<v1::ShareJobRequest>,
    ) -> Result<Response<v1::ShareJobResponse>, Status> {
        let (caller, request) = opened(request)?;
        let job = JobId(request.job);
        let with = shared_from_wire(&request.shared_with, &request.may_change)?;
        self.share(&caller, ShareCommand::Job { job, with }).await?;
        Ok(Response::new(v1::ShareJobResponse {}))
    }
}

/// Refuses a priority that is reserved for admins.
pub(super) fn check_priority(
    services: &Services,
    caller: &Caller,
    spec: &JobSpec,
) -> Result<(), Status> {
    let most = services.enrolment.client_priority_max;
    if (most + 1..=100).contains(&spec.priority) && !caller.is_admin() {
        let problem = format!("only admins may use a --priority above {most} here");
        return Err(services.status(Rejection::NotAllowed { problem }.into()));
    }
    Ok(())
}

fn unstored(stuck: UnstoredJobs) -> v1::UnstoredJobs {
    let id = |job: Option<&JobId>| job.map_or(0, |job| job.0);
    v1::UnstoredJobs {
        count: count(stuck.jobs.len()),
        oldest: id(stuck.jobs.first()),
        newest: id(stuck.jobs.last()),
        problem: stuck.problem,
    }
}

fn count(jobs: usize) -> u32 {
    u32::try_from(jobs).unwrap_or(u32::MAX)
}

/// Returns an error for a reply that does not belong to its command, which is a defect of the
/// master.
pub(super) fn unexpected(reply: &Reply) -> Status {
    Status::internal(format!("unexpected reply: {reply:?}"))
}
