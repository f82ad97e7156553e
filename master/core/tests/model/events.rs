//! Names what the events of a sequence show.

use vivat_core::command::Event;
use vivat_shared::ids::AttemptId;

pub fn kind_of(event: &Event) -> &'static str {
    match event {
        Event::TermOpened { .. } => "term opened",
        Event::JobChanged { .. } => "job changed",
        Event::JobEnded { .. } => "job ended",
        Event::JobRetried { .. } => "job retried",
        Event::TasksReused { .. } => "tasks reused",
        Event::WorkerRegistered { .. } => "worker registered",
        Event::WorkerExpired { .. } => "worker expired",
        Event::WorkerStopped { .. } => "worker stopped",
        Event::AttemptGranted { .. } => "attempt granted",
        Event::AttemptRevoked { .. } => "attempt revoked",
        Event::AttemptFinished { .. } => "attempt finished",
        Event::TaskIdle { .. } => "task idle",
        Event::SegmentsLocated { .. } => "segments located",
        Event::SegmentsLost { .. } => "segments lost",
        Event::SegmentSuspected { .. } => "segment suspected",
        Event::DatasetChanged { .. } => "dataset changed",
    }
}

/// Returns true if another attempt of the same task was accepted.
pub fn won_instead(event: &Event, loser: AttemptId) -> bool {
    match event {
        Event::AttemptFinished {
            attempt,
            accepted: true,
            ..
        } => attempt.task == loser.task && *attempt != loser,
        _ => false,
    }
}
