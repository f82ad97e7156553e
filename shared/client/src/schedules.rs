//! Requests to the leader about schedules, using domain types.

use tonic::{Code, Status};
use vivat_proto::error::{collect, required};
use vivat_proto::v1;
use vivat_shared::ids::JobId;
use vivat_shared::schedule::{
    ScheduleReport, ScheduleSpec, ScheduleView, SkippedTimes, StartedRun,
};

use crate::error::ClientError;
use crate::leader::LeaderClient;
use crate::services::Schedules;

/// The requests about schedules.
///
/// Each fails as [`LeaderClient::call`] does. It is also refused if the leader is too old, or if
/// the named schedule is unknown or belongs to somebody else.
#[derive(Clone, Copy)]
pub struct ScheduleClient<'a>(pub(crate) &'a LeaderClient);

impl ScheduleClient<'_> {
    /// Creates or replaces a schedule. A replaced one keeps its runs and its pause. The schedule
    /// keeps the uploads that its job reads.
    ///
    /// # Errors
    ///
    /// Also if the cron line, the zone, a placeholder or the job is invalid, or a limit is reached.
    pub async fn put(self, spec: &ScheduleSpec) -> Result<ScheduleView, ClientError> {
        let request = v1::PutScheduleRequest::from(spec.clone());
        let answer = self
            .0
            .ask(Schedules::put_schedule, request)
            .await
            .map_err(or_too_old)?;
        Ok(required(answer.schedule, "schedule")?.try_into()?)
    }

    /// Returns the caller's schedules by name. An admin gets those of all owners.
    ///
    /// # Errors
    ///
    /// See [`ScheduleClient`].
    pub async fn list(self) -> Result<Vec<ScheduleView>, ClientError> {
        let reports = self.reports().await?;
        Ok(reports.into_iter().map(|report| report.view).collect())
    }

    /// Like [`Self::list`], with the gaps of each schedule and all else that needs attention.
    ///
    /// # Errors
    ///
    /// See [`ScheduleClient`].
    pub async fn reports(self) -> Result<Vec<ScheduleReport>, ClientError> {
        self.pages(false).await
    }

    /// Returns the reports of the schedules that need attention. A leader before release 0.7.0
    /// returns all.
    ///
    /// # Errors
    ///
    /// See [`ScheduleClient`].
    pub async fn troubled(self) -> Result<Vec<ScheduleReport>, ClientError> {
        self.pages(true).await
    }

    async fn pages(self, only_troubled: bool) -> Result<Vec<ScheduleReport>, ClientError> {
        let mut all: Vec<ScheduleReport> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone()).unwrap_or_default();
            let request = v1::ListSchedulesRequest {
                after,
                only_troubled,
            };
            let answer = self
                .0
                .ask(Schedules::list_schedules, request)
                .await
                .map_err(or_too_old)?;
            let is_last = !answer.more || answer.schedules.is_empty();
            all.append(&mut collect(answer.schedules)?);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Returns a schedule, and its next `count` due times after `after_ms`, or after now.
    ///
    /// # Errors
    ///
    /// See [`ScheduleClient`].
    pub async fn get(
        self,
        name: &str,
        after_ms: Option<u64>,
        count: u32,
    ) -> Result<(ScheduleView, Vec<u64>), ClientError> {
        let (report, times_ms) = self.report(name, after_ms, count).await?;
        Ok((report.view, times_ms))
    }

    /// Like [`Self::get`], with the schedule's gaps and all else that needs attention.
    ///
    /// # Errors
    ///
    /// See [`ScheduleClient`].
    pub async fn report(
        self,
        name: &str,
        after_ms: Option<u64>,
        count: u32,
    ) -> Result<(ScheduleReport, Vec<u64>), ClientError> {
        let request = v1::GetScheduleRequest {
            name: name.to_owned(),
            after_ms,
            count,
        };
        let answer = self
            .0
            .ask(Schedules::get_schedule, request)
            .await
            .map_err(or_too_old)?;
        let report = required(answer.schedule, "schedule")?.try_into()?;
        Ok((report, answer.due_ms))
    }

    /// Lets a schedule start no more runs. A job that runs goes on.
    ///
    /// # Errors
    ///
    /// See [`ScheduleClient`].
    pub async fn pause(self, name: &str) -> Result<(), ClientError> {
        let request = v1::PauseScheduleRequest {
            name: name.to_owned(),
        };
        self.0
            .ask(Schedules::pause_schedule, request)
            .await
            .map_err(or_too_old)?;
        Ok(())
    }

    /// Ends a pause. Returns the due times that have passed: they do not run.
    ///
    /// # Errors
    ///
    /// Also if the owner is revoked.
    pub async fn resume(self, name: &str) -> Result<SkippedTimes, ClientError> {
        let request = v1::ResumeScheduleRequest {
            name: name.to_owned(),
        };
        let answer = self
            .0
            .ask(Schedules::resume_schedule, request)
            .await
            .map_err(or_too_old)?;
        Ok(answer.skipped.unwrap_or_default().into())
    }

    /// Starts one more run, for a past time or for now. Every try sends the same key, so a try
    /// whose answer was lost doesn't create a second job.
    ///
    /// # Errors
    ///
    /// Also if another run has not ended, if the job is refused, or if the time has failed before
    /// and its rows would be appended twice.
    pub async fn run(
        self,
        name: &str,
        due_ms: Option<u64>,
        key: &str,
    ) -> Result<JobId, ClientError> {
        Ok(self.start(name, due_ms, key).await?.job)
    }

    /// Like [`Self::run`], with the leader's remarks.
    ///
    /// # Errors
    ///
    /// The same as [`Self::run`].
    pub async fn start(
        self,
        name: &str,
        due_ms: Option<u64>,
        key: &str,
    ) -> Result<StartedRun, ClientError> {
        let request = v1::RunScheduleRequest {
            name: name.to_owned(),
            key: key.to_owned(),
            due_ms,
        };
        let answer = self
            .0
            .ask(Schedules::run_schedule, request)
            .await
            .map_err(or_too_old)?;
        Ok(StartedRun::new(JobId(answer.job), answer.remarks))
    }

    /// Takes a due time off the list of gaps, or else all. A later run of such a time is a new job.
    ///
    /// # Errors
    ///
    /// Also if a master runs a release before 0.7.0.
    pub async fn dismiss(self, name: &str, due_ms: Option<u64>) -> Result<(), ClientError> {
        let request = v1::DismissGapsRequest {
            name: name.to_owned(),
            due_ms,
        };
        self.0.ask(Schedules::dismiss_gaps, request).await?;
        Ok(())
    }

    /// Removes a schedule. A job that runs goes on.
    ///
    /// # Errors
    ///
    /// Also if another schedule follows it.
    pub async fn remove(self, name: &str) -> Result<(), ClientError> {
        self.get(name, None, 0).await?;
        let request = v1::RemoveScheduleRequest {
            name: name.to_owned(),
        };
        match self.0.ask(Schedules::remove_schedule, request).await {
            // A try whose answer was lost has removed it.
            Err(error) if error.is_refused_with(Code::NotFound) => Ok(()),
            answer => answer.map(drop),
        }
    }
}

fn or_too_old(error: ClientError) -> ClientError {
    if !error.is_unknown_request() {
        return error;
    }
    ClientError::Refused(Box::new(Status::failed_precondition(
        "the leader runs a release without schedules: upgrade all masters to vivat 0.6.0 or later",
    )))
}
