//! Decides how a time runs that may have run before, so that no rows are appended twice (S28).
//!
//! Only a job that appends needs this care. Any other replaces its result, or refuses to.

use vivat_shared::details::Inputs;
use vivat_shared::ids::{JobId, TaskKind};
use vivat_shared::job::JobSpec;
use vivat_shared::table_output::TableOutput;

use super::coverage::{Coverage, coverage};
use crate::level::Level;
use crate::state::{Job, JobEnd, Life, Outcome, Schedule, State};

pub(crate) const CANNOT_TELL: &str = "the masters cannot tell whether a run has added the rows of \
    this time: look at the table; `--dismiss` then takes the time off the list";
const HAS_SUCCEEDED: &str =
    "it has already succeeded for this time, and running it would add its rows again";
const HAS_LEFT_OUT: &str = "its run has added the rows of all inputs that it has not left out, and \
    running it would add them again: load the others by hand, then use `--dismiss`";
const IS_DISMISSED: &str = "somebody has dismissed this time, and its rows may be there";

/// What starts a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Starter {
    /// A user who has named a time.
    User,
    /// A user who wants a run now.
    Trial,
    /// Its cron line, or the schedule that it follows.
    Trigger,
}

/// How a time runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunPlan {
    NewJob,
    /// This job may have committed. Its retry finds that commit, or makes it.
    Continue(JobId),
    Refuse(&'static str),
}

/// Returns true if running a job twice gives its rows twice.
pub(crate) fn appends(job: &JobSpec) -> bool {
    job.steps
        .iter()
        .filter_map(|step| TableOutput::from_parameters(&step.parameters))
        .any(|table| table.appends && table.only_new.is_none() && table.merge.is_none())
}

/// Returns how a schedule may run a time.
pub(crate) fn plan_run(
    state: &State,
    schedule: &Schedule,
    at_ms: u64,
    starter: Starter,
) -> RunPlan {
    let outcomes = &schedule.memory.outcomes;
    let outcome = outcomes.get(at_ms);
    if let Some(Outcome::Unsettled(id)) = outcome
        && let Some(job) = state.job(id)
    {
        return if appends(&job.spec) {
            RunPlan::Continue(id)
        } else {
            RunPlan::NewJob
        };
    }
    if !appends(&schedule.spec.job) {
        return RunPlan::NewJob;
    }

    if state.level >= Level::V0_8 {
        // Two runs of a job that names no time have nothing in common but their second.
        let is_new_work = starter == Starter::Trial && coverage(schedule) == Coverage::Everything;
        if outcome == Some(Outcome::Succeeded) && !is_new_work {
            return RunPlan::Refuse(HAS_SUCCEEDED);
        }
        let may_be_past = match starter {
            Starter::User => true,
            Starter::Trial => false,
            Starter::Trigger => schedule.follows().is_some(),
        };
        if may_be_past && is_forgotten(state, schedule, at_ms) {
            return RunPlan::Refuse(CANNOT_TELL);
        }
    }

    let follows_repeat =
        || starter == Starter::Trigger && has_failed_anywhere(state, schedule, at_ms);
    match outcome {
        Some(Outcome::Unsettled(_) | Outcome::Unknown) => RunPlan::Refuse(CANNOT_TELL),
        None if at_ms <= outcomes.forgotten_until_ms && follows_repeat() => {
            RunPlan::Refuse(CANNOT_TELL)
        }
        Some(Outcome::Mended) => RunPlan::Refuse(HAS_SUCCEEDED),
        Some(Outcome::Succeeded) if follows_repeat() => RunPlan::Refuse(HAS_SUCCEEDED),
        Some(Outcome::Dismissed) if starter == Starter::Trigger => RunPlan::Refuse(IS_DISMISSED),
        Some(Outcome::Partial) => RunPlan::Refuse(HAS_LEFT_OUT),
        Some(Outcome::Succeeded | Outcome::Failed | Outcome::Dismissed) | None => RunPlan::NewJob,
    }
}

/// Returns true if a time has no outcome, but may have run: long ago, or after a restored backup.
pub(crate) fn is_forgotten(state: &State, schedule: &Schedule, at_ms: u64) -> bool {
    let outcomes = &schedule.memory.outcomes;
    let first = state.schedules.with_followed(schedule).last();
    let is_after_backup =
        first.is_some_and(|first| first.is_restored() && at_ms > first.last_due_ms);
    outcomes.get(at_ms).is_none() && (at_ms <= outcomes.forgotten_until_ms || is_after_backup)
}

/// Returns true if a time has once failed in any of the schedules that one cron line starts.
fn has_failed_anywhere(state: &State, schedule: &Schedule, at_ms: u64) -> bool {
    let schedules = &state.schedules;
    let first = schedules.with_followed(schedule).last();
    let all = schedules.with_followers(first.unwrap_or(schedule));
    all.into_iter()
        .filter_map(|own| own.memory.outcomes.get(at_ms))
        .any(|outcome| outcome != Outcome::Succeeded)
}

/// Returns why a run's job must not be retried: another job may have added its rows.
pub(crate) fn retry_problem(schedule: &Schedule, job: &Job, at_ms: u64) -> Option<String> {
    if !appends(&job.spec) {
        return None;
    }
    let problem = match schedule.memory.outcomes.get(at_ms)? {
        Outcome::Failed | Outcome::Dismissed => return None,
        Outcome::Unsettled(own) if own == job.id => return None,
        Outcome::Unsettled(other) => format!("{other} may have added the same rows: retry that"),
        Outcome::Unknown => CANNOT_TELL.to_owned(),
        Outcome::Succeeded | Outcome::Mended => HAS_SUCCEEDED.to_owned(),
        Outcome::Partial => HAS_LEFT_OUT.to_owned(),
    };
    Some(format!("schedule `{}`: {problem}", schedule.spec.name))
}

/// Returns the outcome of a job that has ended.
pub(crate) fn outcome_of(job: &Job) -> Option<Outcome> {
    let Life::Ended(ended) = &job.life else {
        return None;
    };
    // The last attempt to commit may have been unable to see what a lost one has done.
    let follows_lost_commit = matches!(&ended.end, JobEnd::Failed(failure)
        if failure.attempt.is_some_and(|attempt| attempt.task.kind == TaskKind::Commit))
        && job.counts.lost > 0;
    Some(match ended.end {
        JobEnd::Succeeded if job.details().sums::<Inputs>().failed > 0 => Outcome::Partial,
        JobEnd::Succeeded => Outcome::Succeeded,
        JobEnd::Failed(_) | JobEnd::Cancelled => {
            let may_have_committed = ended.unsettled_commit.is_some() || follows_lost_commit;
            if may_have_committed && appends(&job.spec) {
                Outcome::Unsettled(job.id)
            } else {
                Outcome::Failed
            }
        }
    })
}

/// Returns the failed time that a user has probably meant. A run for `at_ms` would append a part of
/// its window, and its repeat that part again.
#[must_use]
pub fn meant_time(state: &State, schedule: &Schedule, at_ms: u64) -> Option<u64> {
    let failed_ms = schedule.memory.outcomes.open_time_around(at_ms)?;
    let started = state.schedules.with_followers(schedule);
    started
        .iter()
        .any(|own| appends(&own.spec.job))
        .then_some(failed_ms)
}

/// Returns what a user should know about a run by hand: that it continues a job or appends again,
/// and which followers will not run after it.
#[must_use]
pub fn run_remarks(state: &State, schedule: &Schedule, at_ms: u64) -> Vec<String> {
    let mut remarks = Vec::new();
    if let RunPlan::Continue(job) = plan_run(state, schedule, at_ms, Starter::User) {
        remarks.push(format!(
            "{job} may have committed, so this continues it with the line that it had"
        ));
    }
    let has_succeeded = schedule.memory.outcomes.get(at_ms) == Some(Outcome::Succeeded);
    if state.level < Level::V0_8 && has_succeeded && appends(&schedule.spec.job) {
        remarks
            .push("it has already succeeded for this time, so this adds its rows again".to_owned());
    }
    let schedules = &state.schedules;
    let mut names = schedules.followers(&schedule.spec.name);
    while let Some(name) = names.pop() {
        let Some(follower) = schedules.get(&name) else {
            continue;
        };
        match plan_run(state, follower, at_ms, Starter::Trigger) {
            RunPlan::Refuse(reason) => remarks.push(format!("`{name}` will not run: {reason}")),
            RunPlan::NewJob | RunPlan::Continue(_) => names.extend(schedules.followers(&name)),
        }
    }
    remarks
}

/// Returns true if a schedule's message names an ended job, or a repeat would continue it.
pub(crate) fn keeps_job(state: &State, job: JobId) -> bool {
    let Some((schedule, origin)) = state.schedules.find_by_job(job) else {
        return false;
    };
    let is_named = schedule.last_failure().and_then(|run| run.job) == Some(job);
    is_named || schedule.memory.outcomes.get(origin.due.at_ms) == Some(Outcome::Unsettled(job))
}
