//! Requests to the leader about jobs, using domain types.

use std::collections::BTreeMap;

use serde::Serialize;
use vivat_proto::convert::details::details_to_wire;
use vivat_proto::convert::timeline::inputs_from_wire;
use vivat_proto::error::collect;
use vivat_proto::v1;
use vivat_shared::activity::{JobMoment, JobSummary};
use vivat_shared::details::Details;
use vivat_shared::failed_inputs::lacks_inputs;
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::job_query::JobQuery;
use vivat_shared::keys::{KeyRecord, KeyUsage};
use vivat_shared::logs::LogEntry;
use vivat_shared::submission::Submission;
use vivat_shared::timeline::{AttemptSpan, Timeline};
use vivat_shared::view::JobView;

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::schedules::ScheduleClient;
use crate::services::{Jobs, Keys};
use crate::{compat, json};

/// A submission that is committed in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Submitted {
    /// The job.
    #[serde(rename = "job_id", serialize_with = "json::text")]
    pub job: JobId,
    /// False if an earlier request used the same key. `job` is then the job that it created.
    pub created: bool,
}

/// A page of a list of jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobPage {
    /// The jobs of this page.
    pub jobs: Vec<JobView>,
    /// Number of jobs that match.
    pub matching: u32,
    /// Number of jobs that the caller may see.
    pub total: u32,
    /// Ended jobs that could not be stored; only admins get it.
    pub unstored: Option<UnstoredJobs>,
}

/// Ended jobs that the masters keep because no dataset has them yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnstoredJobs {
    /// Number of jobs.
    pub count: u32,
    /// The one that ended first.
    pub oldest: JobId,
    /// The one that ended last.
    pub newest: JobId,
    /// Why the last try to store them failed.
    pub problem: String,
}

impl From<v1::UnstoredJobs> for UnstoredJobs {
    fn from(jobs: v1::UnstoredJobs) -> Self {
        Self {
            count: jobs.count,
            oldest: JobId(jobs.oldest),
            newest: JobId(jobs.newest),
            problem: jobs.problem,
        }
    }
}

/// Why a job waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The word for the reason; empty if the job isn't waiting.
    pub reason: String,
    /// One line for each constraint.
    pub lines: Vec<String>,
}

impl LeaderClient {
    /// Submits a job. Every try sends the same key, so a try whose answer was lost doesn't create a
    /// second job.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `KeyConflict`, `InvalidSpec`
    /// or `Limit`.
    pub async fn submit_job(&self, key: &str, spec: &JobSpec) -> Result<Submitted, ClientError> {
        self.submit_typed_job(key, spec, None).await
    }

    /// Submits a job together with what the user typed.
    ///
    /// # Errors
    ///
    /// The same as [`Self::submit_job`].
    pub async fn submit_typed_job(
        &self,
        key: &str,
        spec: &JobSpec,
        typed: Option<Submission>,
    ) -> Result<Submitted, ClientError> {
        self.submit_job_with_details(key, spec, typed, &Details::default())
            .await
    }

    /// Like [`Self::submit_typed_job`], with what the client has noticed about the job.
    ///
    /// # Errors
    ///
    /// The same as [`Self::submit_job`].
    pub async fn submit_job_with_details(
        &self,
        key: &str,
        spec: &JobSpec,
        typed: Option<Submission>,
        details: &Details,
    ) -> Result<Submitted, ClientError> {
        let request = v1::SubmitJobRequest {
            key: key.to_owned(),
            spec: Some(spec.clone().into()),
            submission: typed.map(Into::into),
            details: details_to_wire(details),
        };
        let answer = self.ask(Jobs::submit_job, request).await?;
        Ok(Submitted {
            job: JobId(answer.job),
            created: answer.created,
        })
    }

    /// Returns the job that has a key of the caller. `request` is the hash of a
    /// [`KeyedRequest`](vivat_shared::details::KeyedRequest). Leaders before release 0.6.0 find
    /// none.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn find_key(
        &self,
        key: &str,
        request: &[u8],
    ) -> Result<Option<KeyRecord>, ClientError> {
        let message = v1::FindKeyRequest {
            key: key.to_owned(),
            request: request.to_vec().into(),
        };
        match self.ask(Keys::find_key, message).await {
            Err(error) if error.is_unknown_request() => Ok(None),
            answer => Ok(answer?.record.map(KeyRecord::try_from).transpose()?),
        }
    }

    /// Counts the keys that have outlived their jobs: the caller's, or for an admin each owner's.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn key_usage(&self) -> Result<Vec<KeyUsage>, ClientError> {
        match self
            .ask(Keys::list_key_usage, v1::ListKeyUsageRequest {})
            .await
        {
            Err(error) if error.is_unknown_request() => Ok(Vec::new()),
            answer => Ok(answer?.owners.into_iter().map(Into::into).collect()),
        }
    }

    /// Returns the requests about schedules.
    #[must_use]
    pub fn schedules(&self) -> ScheduleClient<'_> {
        ScheduleClient(self)
    }

    /// Returns a job in its current state.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn get_job(&self, job: JobId) -> Result<JobView, ClientError> {
        view(self.job_answer(job).await?.job)
    }

    /// Returns a job in its current state, and its specification. Leaders of release 0.1.0 don't
    /// send the specification.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::get_job`].
    pub async fn get_submitted_job(
        &self,
        job: JobId,
    ) -> Result<(JobView, Option<JobSpec>), ClientError> {
        let answer = self.job_answer(job).await?;
        let spec = answer.spec.map(JobSpec::try_from).transpose();
        Ok((view(answer.job)?, spec?))
    }

    async fn job_answer(&self, job: JobId) -> Result<v1::GetJobResponse, ClientError> {
        let message = v1::GetJobRequest { job: job.0 };
        self.ask(Jobs::get_job, message).await
    }

    /// Returns the jobs that match a query.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. Also refused if the leader is too old to filter or sort.
    pub async fn find_jobs(&self, query: &JobQuery) -> Result<JobPage, ClientError> {
        let message = v1::ListJobsRequest::from(query.clone());
        let mut answer = self.ask(Jobs::list_jobs, message).await?;
        compat::complete(&mut answer, query)?;
        Ok(JobPage {
            jobs: collect(answer.jobs)?,
            matching: answer.matching,
            total: answer.total,
            unstored: answer.unstored_jobs.map(Into::into),
        })
    }

    /// Returns up to `limit` jobs that have succeeded without some inputs, the latest end first.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn jobs_with_failed_inputs(&self, limit: u32) -> Result<Vec<JobView>, ClientError> {
        let message = v1::ListJobsRequest {
            limit,
            only_with_failed_inputs: true,
            ..v1::ListJobsRequest::default()
        };
        let mut jobs: Vec<JobView> = collect(self.ask(Jobs::list_jobs, message).await?.jobs)?;
        // Older leaders return the newest jobs instead.
        jobs.retain(|job| lacks_inputs(job.state, &job.details));
        Ok(jobs)
    }

    /// Returns the index of the last log entry that the leader has applied, or 0 if the leader is
    /// too old to report it. The index grows with every decision of the masters. This is the
    /// cheapest way to check that there is a leader.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn applied_index(&self) -> Result<u64, ClientError> {
        let message = v1::ListJobsRequest {
            // Older leaders ignore `only_index` and return jobs.
            limit: 1,
            only_index: true,
            ..v1::ListJobsRequest::default()
        };
        let answer = self.ask(Jobs::list_jobs, message).await?;
        Ok(answer.applied_index)
    }

    /// Returns how a job used its workers. `columns` is the number of time buckets, and `slowest`
    /// the number of slowest attempts to list.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn summarize_job(
        &self,
        job: JobId,
        columns: u32,
        slowest: u32,
    ) -> Result<JobSummary, ClientError> {
        self.summary(job, columns, slowest, None).await
    }

    /// Returns a brief summary of a job, and what the job was doing `at_ms` milliseconds after its
    /// submission.
    ///
    /// # Errors
    ///
    /// The same as [`Self::summarize_job`].
    pub async fn job_at(
        &self,
        job: JobId,
        at_ms: u32,
    ) -> Result<(JobSummary, JobMoment), ClientError> {
        let mut summary = self.summary(job, 1, 0, Some(at_ms)).await?;
        let moment = summary.moment.take();
        let moment = moment.ok_or_else(|| ClientError::bad_answer("the moment is missing"))?;
        Ok((summary, moment))
    }

    async fn summary(
        &self,
        job: JobId,
        columns: u32,
        slowest: u32,
        at_ms: Option<u32>,
    ) -> Result<JobSummary, ClientError> {
        let message = v1::SummarizeJobRequest {
            job: job.0,
            columns,
            slowest,
            at_ms,
        };
        let answer = self
            .ask(Jobs::summarize_job, message)
            .await
            .map_err(|error| error.or_too_old("has no summaries"))?;
        answer.try_into().map_err(ClientError::bad_answer)
    }

    /// Returns at most `limit` attempts that had been granted and hadn't ended `at_ms` milliseconds
    /// after the job's submission. The flag says whether there are more.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn attempts_at(
        &self,
        job: JobId,
        at_ms: u32,
        limit: u32,
    ) -> Result<(Vec<AttemptSpan>, bool), ClientError> {
        let message = v1::GetTimelineRequest {
            job: job.0,
            from: 0,
            limit,
            at_ms: Some(at_ms),
        };
        let answer = self.ask(Jobs::get_timeline, message).await?;
        Ok((collect(answer.spans)?, answer.more))
    }

    /// Returns jobs, newest first. With `limit` 0 the server chooses the number.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`].
    pub async fn list_jobs(&self, limit: u32) -> Result<Vec<JobView>, ClientError> {
        let newest = JobQuery {
            limit,
            ..JobQuery::default()
        };
        Ok(self.find_jobs(&newest).await?.jobs)
    }

    /// Cancels a job. Idempotent.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`, `TooLate` or
    /// `JobEnded`.
    pub async fn cancel_job(&self, job: JobId) -> Result<(), ClientError> {
        let message = v1::CancelJobRequest { job: job.0 };
        self.ask(Jobs::cancel_job, message).await?;
        Ok(())
    }

    /// Continues a job that failed or was cancelled. Every try sends the same key, so a try whose
    /// answer was lost doesn't retry the job twice. Returns the step with which it continues.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob` or
    /// `NotRetryable`.
    pub async fn retry_job(&self, key: &str, job: JobId) -> Result<u32, ClientError> {
        let message = v1::RetryJobRequest {
            job: job.0,
            key: key.to_owned(),
        };
        let answer = self.ask(Jobs::retry_job, message).await?;
        Ok(answer.step)
    }

    /// Returns a job's attempts that failed or left a log, in the order in which they ended, with
    /// the locations of their full texts.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn list_logs(&self, job: JobId) -> Result<Vec<LogEntry>, ClientError> {
        self.list_logs_from(job, 0).await
    }

    /// Like [`LeaderClient::list_logs`], but leaves out the first `known` attempts. Attempts that
    /// end later come after them, so a caller that asks again needs only the new ones.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::list_logs`].
    pub async fn list_logs_from(
        &self,
        job: JobId,
        known: usize,
    ) -> Result<Vec<LogEntry>, ClientError> {
        let mut entries = Vec::new();
        loop {
            let from = u32::try_from(known + entries.len()).unwrap_or(u32::MAX);
            let (page, more) = self.log_page(job, from).await?;
            let is_last = !more || page.is_empty();
            entries.extend(page);
            if is_last {
                return Ok(entries);
            }
        }
    }

    async fn log_page(&self, job: JobId, from: u32) -> Result<(Vec<LogEntry>, bool), ClientError> {
        let message = v1::ListLogsRequest {
            job: job.0,
            from,
            limit: 0,
        };
        let answer = self.ask(Jobs::list_logs, message).await?;
        Ok((collect(answer.entries)?, answer.more))
    }

    /// Returns why a job is waiting.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn explain_job(&self, job: JobId) -> Result<Explanation, ClientError> {
        let message = v1::ExplainJobRequest { job: job.0 };
        let answer = self.ask(Jobs::explain_job, message).await?;
        Ok(Explanation {
            reason: answer.reason,
            lines: answer.lines,
        })
    }

    /// Returns which worker ran which attempt of a job and when, and which masters led meanwhile.
    /// For old jobs the timeline may be incomplete.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`.
    pub async fn timeline(&self, job: JobId) -> Result<Timeline, ClientError> {
        // Deduplicate by attempt, because positions shift between pages while the job runs.
        let (mut spans, mut inputs) = (BTreeMap::new(), BTreeMap::new());
        let mut from = 0_u32;
        loop {
            let message = v1::GetTimelineRequest {
                job: job.0,
                from,
                limit: 0,
                at_ms: None,
            };
            let answer = self.ask(Jobs::get_timeline, message).await?;
            let count = answer.spans.len();
            inputs.extend(inputs_from_wire(answer.inputs));
            for span in answer.spans {
                let span = AttemptSpan::try_from(span)?;
                spans.insert(span.attempt, span);
            }
            if !answer.more || count == 0 {
                return Ok(Timeline {
                    attempts: spans.into_values().collect(),
                    inputs,
                    leaders: answer.leaders.into_iter().map(Into::into).collect(),
                });
            }
            from = from.saturating_add(u32::try_from(count).unwrap_or(u32::MAX));
        }
    }
}

pub(crate) fn view(job: Option<v1::Job>) -> Result<JobView, ClientError> {
    job.ok_or_else(|| ClientError::bad_answer("the job is missing"))?
        .try_into()
        .map_err(ClientError::bad_answer)
}
