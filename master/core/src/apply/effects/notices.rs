//! Notifications about jobs' ends.

use vivat_shared::ids::{AttemptId, JobId, WorkerEpoch};

use crate::apply::Context;
use crate::command::Event;
use crate::limits::REASON_BYTES_MAX;
use crate::state::{Notice, NoticeStage};

/// Creates the notification about a job's end, if the job asks for one. Before its end, a job
/// notifies that it holds up its schedule. The end replaces that, because it is no longer true.
pub(in crate::apply) fn owe(context: &mut Context<'_>, id: JobId) {
    drop_notice(context, id);
    let state = &mut *context.state;
    let age_ms = state.age_ms;
    let Some(job) = state.job_mut(id) else {
        return;
    };
    let ending = job.endings;
    job.endings = job.endings.saturating_add(1);
    if job.spec.notify.is_some() {
        job.notice = Some(Notice::new(ending, age_ms));
    }
}

/// Drops a notification, because the job is retried or has a newer one.
pub(in crate::apply) fn drop_notice(context: &mut Context<'_>, id: JobId) {
    let live = context
        .state
        .job(id)
        .and_then(|job| job.notice.as_ref()?.live(id));
    if let Some((attempt, worker)) = live {
        context.state.unlink(attempt, worker);
        let revoked = Event::AttemptRevoked { attempt, worker };
        context.events.push(revoked);
    }
    if let Some(job) = context.state.job_mut(id) {
        job.notice = None;
    }
}

/// How an attempt to send a notification ended.
pub(in crate::apply) enum NoticeOutcome {
    /// The notification was delivered.
    Delivered,
    /// It was not delivered, for this reason.
    Missed(String),
    /// The worker did not try.
    HandedBack,
}

/// Ends the running attempt to send a notification.
pub(in crate::apply) fn end_try(
    context: &mut Context<'_>,
    attempt: AttemptId,
    worker: WorkerEpoch,
    told: NoticeOutcome,
) {
    let age_ms = context.state.age_ms;
    context.state.unlink(attempt, worker);
    let job = attempt.job();
    let notice = context
        .state
        .job_mut(job)
        .and_then(|job| job.notice.as_mut());
    let Some(notice) = notice else {
        return;
    };
    match told {
        NoticeOutcome::Delivered => {
            notice.running = None;
            notice.tries += 1;
            notice.stage = NoticeStage::Delivered;
        }
        NoticeOutcome::Missed(problem) => {
            let end = problem.floor_char_boundary(REASON_BYTES_MAX);
            notice.miss(problem[..end].to_owned(), age_ms);
        }
        NoticeOutcome::HandedBack if notice.granted == u16::MAX => {
            notice.miss(String::new(), age_ms)
        }
        NoticeOutcome::HandedBack => notice.running = None,
    }
    context.events.push(Event::JobChanged { job });
}
