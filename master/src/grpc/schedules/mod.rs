//! `ScheduleService`: reads cron lines and fills placeholders for the commands of clients.

mod appends;

use std::sync::Arc;

use tonic::{Request, Response, Status};
use vivat_core::apply::check_spec;
use vivat_core::command::{Command, Rejection, Reply, ScheduleCommand};
use vivat_core::schedules::{
    Calendar, ClusterTime, PAUSED_BY_HAND, Syntax, check_run, check_run_now, recent_window,
    run_remarks, skip_passed,
};
use vivat_core::state::Schedule;
use vivat_core::{Level, State, view};
use vivat_proto::v1;
use vivat_proto::v1::schedule_service_server::ScheduleService;
use vivat_shared::caller::Caller;
use vivat_shared::schedule::{
    DUE_TIMES_MAX, OVERDUE_AFTER_MS, ScheduleReport, ScheduleSpec, Trigger,
};
use vivat_shared::shown::shorten;

use self::appends::{plan_put, refusal, same_as_next, same_time, timestamp};
use super::jobs::{check_priority, unexpected};
use super::{Services, masked, opened};
use crate::calendar::{CalendarError, Due};
use crate::leader::LeaderError;
use crate::leader::schedules::Template;

/// Number of schedules in a page. Even the largest ones then fit into a message.
const PAGE_SCHEDULES: usize = 100;
/// The keys of a schedule's jobs have its name.
const NAME_BYTES_MAX: usize = 64;
/// The typed line shares a log entry with the job.
const LINE_BYTES_MAX: usize = 8 * 1024;

#[tonic::async_trait]
impl ScheduleService for Services {
    async fn put_schedule(
        &self,
        request: Request<v1::PutScheduleRequest>,
    ) -> Result<Response<v1::PutScheduleResponse>, Status> {
        let (caller, request) = opened(request)?;
        self.check_level(Level::V0_6)?;
        let spec = Arc::new(complete(request.try_into()?)?);
        check_priority(self, &caller, &spec.job)?;
        let now_ms = agreed_time_ms(self).await?;
        let (template, former) = read(self, |state, _| {
            if let Trigger::After(followed) = &spec.trigger {
                state.schedules().get_for(&caller, followed)?;
            }
            let former = state
                .schedules()
                .get(&spec.name)
                .map(|former| (Arc::clone(former), Template::stored(state, former)));
            Ok((
                Template::new(state, &spec, Syntax::at(state.level())),
                former,
            ))
        })
        .await?;

        let cron = template.cron()?;
        // Any time shows whether the placeholders make a valid job.
        let sample = template
            .fill(Due {
                at_ms: now_ms,
                previous_ms: 0,
            })
            .map_err(Status::invalid_argument)?;
        check_spec(&spec.name, &sample.spec, self.raft.level())
            .map_err(|error| self.status(Rejection::InvalidSpec(error).into()))?;

        let advance = plan_put(self, &spec, cron, former, now_ms).await?;
        let name = spec.name.clone();
        propose(self, &caller, &name, ScheduleCommand::Put { spec, advance }).await?;
        let mut view = read(self, |state, now| {
            Ok(masked_view(
                state,
                state.schedules().get_for(&caller, &name)?,
                now,
            ))
        })
        .await?;
        view.warnings = masked::texts(template.warnings())?;
        Ok(Response::new(v1::PutScheduleResponse {
            schedule: Some(view.into()),
        }))
    }

    async fn list_schedules(
        &self,
        request: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        let (caller, request) = opened(request)?;
        read(self, |state, now| {
            let mut visible =
                state
                    .schedules()
                    .list_for(&caller, &request.after)
                    .filter(|schedule| {
                        !request.only_troubled || view::needs_attention(state, schedule, now)
                    });
            let schedules = visible
                .by_ref()
                .take(PAGE_SCHEDULES)
                .map(|schedule| masked_view(state, schedule, now).into())
                .collect();
            let more = visible.next().is_some();
            Ok(Response::new(v1::ListSchedulesResponse { schedules, more }))
        })
        .await
    }

    async fn get_schedule(
        &self,
        request: Request<v1::GetScheduleRequest>,
    ) -> Result<Response<v1::GetScheduleResponse>, Status> {
        let (caller, request) = opened(request)?;
        let (mut view, template, after_ms) = read(self, |state, now| {
            let schedule = state.schedules().get_for(&caller, &request.name)?;
            // A `put` may have left out the first time of its line.
            let before_next_ms = schedule.pending_ms().unwrap_or(0).saturating_sub(1);
            let done_ms = schedule.last_due_ms.max(before_next_ms);
            let after_ms = request.after_ms.unwrap_or(now.earliest_ms.max(done_ms));
            Ok((
                masked_view(state, schedule, now),
                Template::stored(state, schedule),
                after_ms,
            ))
        })
        .await?;
        view.warnings = masked::texts(template.warnings())?;
        let count = request.count.min(DUE_TIMES_MAX) as usize;
        let due_ms = compute(self, move || {
            // A schedule that this release cannot read must still be shown and removed.
            let Ok(cron) = template.cron() else {
                return Vec::new();
            };
            std::iter::successors(cron.after(after_ms), |time_ms| cron.after(*time_ms))
                .take(count)
                .collect()
        })
        .await?;
        Ok(Response::new(v1::GetScheduleResponse {
            schedule: Some(view.into()),
            due_ms,
        }))
    }

    async fn pause_schedule(
        &self,
        request: Request<v1::PauseScheduleRequest>,
    ) -> Result<Response<v1::PauseScheduleResponse>, Status> {
        let (caller, request) = opened(request)?;
        let who = caller.owner().map_or("somebody", |name| name.as_str());
        let reason = format!("{who}{PAUSED_BY_HAND}");
        propose(
            self,
            &caller,
            &request.name,
            ScheduleCommand::Pause { reason },
        )
        .await?;
        Ok(Response::new(v1::PauseScheduleResponse {}))
    }

    async fn resume_schedule(
        &self,
        request: Request<v1::ResumeScheduleRequest>,
    ) -> Result<Response<v1::ResumeScheduleResponse>, Status> {
        let (caller, request) = opened(request)?;
        let (schedule, template) = find(self, &caller, &request.name).await?;
        if schedule.pause_reason.is_none() {
            return Ok(Response::new(v1::ResumeScheduleResponse::default()));
        }
        let (revision, cron) = (schedule.revision, template.cron()?);
        let now_ms = agreed_time_ms(self).await?;
        let advance = compute(self, move || skip_passed(&schedule, &cron, now_ms)).await?;
        let skipped = Some(advance.skipped.clone().into());
        let command = ScheduleCommand::Resume { revision, advance };
        propose(self, &caller, &request.name, command).await?;
        Ok(Response::new(v1::ResumeScheduleResponse { skipped }))
    }

    async fn run_schedule(
        &self,
        request: Request<v1::RunScheduleRequest>,
    ) -> Result<Response<v1::RunScheduleResponse>, Status> {
        let (caller, request) = opened(request)?;
        let (schedule, template) = find(self, &caller, &request.name).await?;
        let now_ms = agreed_time_ms(self).await?;
        let typed_ms = request.due_ms.unwrap_or(now_ms) / 1_000 * 1_000;
        if typed_ms > now_ms {
            return Err(Status::invalid_argument(
                "the due time is in the future: name a past one, or none for now",
            ));
        }
        let same_ms = same_time(self, &schedule, typed_ms).await?;
        let at_ms = same_ms.unwrap_or(typed_ms);
        let is_trial = request.due_ms.is_none() && same_ms.is_none();
        let cron = template.cron()?;
        let (due, mut remarks) = read(self, |state, _| {
            let schedule = state.schedules().get_for(&caller, &request.name)?;
            if request.due_ms.is_none() {
                check_run_now(state.schedules(), schedule)?;
            }
            if at_ms > now_ms {
                return Err(same_as_next(schedule, at_ms));
            }
            let recent = recent_window(state.schedules(), schedule, at_ms);
            let due = recent.unwrap_or_else(|| cron.due(at_ms));
            if !is_trial {
                check_run(state, schedule, &request.key, &cron, due)
                    .map_err(|problem| refusal(schedule, at_ms, &problem))?;
            }
            Ok((due, run_remarks(state, schedule, at_ms)))
        })
        .await?;
        if same_ms.is_some() {
            let time = timestamp(at_ms);
            remarks.push(format!(
                "this is the run of {time}, which appends the same rows"
            ));
        }

        let (revision, key) = (schedule.revision, request.key);
        let job = template.fill(due).map_err(Status::invalid_argument)?;
        let command = if is_trial && self.raft.level() >= Level::V0_7 {
            ScheduleCommand::Try {
                revision,
                key,
                due,
                job,
            }
        } else {
            ScheduleCommand::Run {
                revision,
                key,
                due,
                job,
            }
        };
        let reply = propose(self, &caller, &request.name, command).await?;
        let Reply::Job { job, .. } = reply else {
            return Err(unexpected(&reply));
        };
        Ok(Response::new(v1::RunScheduleResponse {
            job: job.0,
            remarks,
        }))
    }

    async fn dismiss_gaps(
        &self,
        request: Request<v1::DismissGapsRequest>,
    ) -> Result<Response<v1::DismissGapsResponse>, Status> {
        let (caller, v1::DismissGapsRequest { name, mut due_ms }) = opened(request)?;
        // Older masters could not read the entry.
        self.check_level(Level::V0_7)?;
        if let Some(typed_ms) = due_ms {
            let (schedule, _) = find(self, &caller, &name).await?;
            due_ms = same_time(self, &schedule, typed_ms).await?.or(due_ms);
        }
        propose(self, &caller, &name, ScheduleCommand::Dismiss { due_ms }).await?;
        Ok(Response::new(v1::DismissGapsResponse {}))
    }

    async fn remove_schedule(
        &self,
        request: Request<v1::RemoveScheduleRequest>,
    ) -> Result<Response<v1::RemoveScheduleResponse>, Status> {
        let (caller, request) = opened(request)?;
        propose(self, &caller, &request.name, ScheduleCommand::Remove).await?;
        Ok(Response::new(v1::RemoveScheduleResponse {}))
    }
}

impl From<CalendarError> for Status {
    fn from(error: CalendarError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

fn masked_view(state: &State, schedule: &Schedule, now: ClusterTime) -> ScheduleReport {
    masked::schedule(view::schedule(state, schedule, now), &schedule.spec.job)
}

/// Checks the name of a schedule, names its job, and shortens what is only shown.
fn complete(mut spec: ScheduleSpec) -> Result<ScheduleSpec, Status> {
    let name = &spec.name;
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if !is_valid {
        return Err(Status::invalid_argument(format!(
            "the name of a schedule has up to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`, \
             and begins with a letter or digit"
        )));
    }
    if spec.job.name.is_empty() {
        spec.job.name.clone_from(name);
    }
    shorten(&mut spec.line, LINE_BYTES_MAX);
    spec.submission = spec.submission.shortened();
    Ok(spec)
}

/// Returns the time, unless the masters disagree. A schedule that began by a slow clock would have
/// a flood of missed runs.
async fn agreed_time_ms(services: &Services) -> Result<u64, Status> {
    let leader = services.leader()?;
    let Some(time) = leader.schedule_clock.read(&services.raft).await else {
        return Err(services.status(LeaderError::NotLeader));
    };
    if time.spread_ms() >= OVERDUE_AFTER_MS {
        return Err(Status::failed_precondition(format!(
            "the masters' clocks differ by {} s: set them, then try again",
            time.spread_ms() / 1_000
        )));
    }
    Ok(time.earliest_ms)
}

async fn read<T>(
    services: &Services,
    look: impl FnOnce(&State, ClusterTime) -> Result<T, Rejection>,
) -> Result<T, Status> {
    let leader = services.leader()?;
    let now = leader.schedule_clock.estimate(&services.raft);
    leader
        .read_decided(|state, _| look(state, now))
        .await
        .and_then(|found| found.map_err(LeaderError::from))
        .map_err(|error| services.status(error))
}

async fn find(
    services: &Services,
    caller: &Caller,
    name: &str,
) -> Result<(Arc<Schedule>, Template), Status> {
    read(services, |state, _| {
        let schedule = state.schedules().get_for(caller, name)?;
        Ok((Arc::clone(schedule), Template::stored(state, schedule)))
    })
    .await
}

/// Walks over many due times on a thread that may block.
async fn compute<T: Send + 'static>(
    services: &Services,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let threads = &services.raft.environment().threads;
    threads
        .run(work)
        .await
        .map_err(|_| services.status(LeaderError::Stopped))
}

async fn propose(
    services: &Services,
    caller: &Caller,
    name: &str,
    command: ScheduleCommand,
) -> Result<Reply, Status> {
    // Older masters could not read the entry.
    services.check_level(Level::V0_6)?;
    let leader = services.leader()?;
    let name = name.to_owned();
    let reply = leader
        .propose_for_client(caller, Command::Schedule { name, command })
        .await;
    leader.schedule_clock.wake.notify_one();
    reply.map_err(|error| services.status(error))
}
