//! The notification that is sent when a job ends.
//!
//! ```text
//!            grant                 Notified
//!   Owed ------------> granted ---------------> Delivered
//!    ^                    |
//!    +--------------------+----> GivenUp
//!      failed, lost: after a pause   tries or time used up
//! ```

use serde::{Deserialize, Serialize};
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind, WorkerEpoch};
use vivat_shared::limits::NOTIFY_TRIES_MAX;
use vivat_shared::notify::NotifyState;

use super::tasks::Running;
use crate::limits::{NOTICE_AGE_MAX_MS, NOTICE_PAUSE_MAX_MS, NOTICE_PAUSE_MIN_MS};

/// The progress of a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoticeStage {
    /// It has not been delivered yet.
    Owed,
    /// It was delivered.
    Delivered,
    /// It will not be tried again.
    GivenUp,
}

/// The notification about one end of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// Which of the job's ends it is about, from 0.
    pub ending: u32,
    /// Its progress.
    pub stage: NoticeStage,
    /// Number of tries that ended.
    pub tries: u32,
    /// Why the last try failed.
    pub problem: String,
    /// The highest attempt number granted so far.
    pub granted: u16,
    /// The running try.
    pub running: Option<Running>,
    /// The cluster's age at which the next try may begin.
    pub due_age_ms: u64,
    /// The cluster's age at which it is given up.
    pub until_age_ms: u64,
}

impl Notice {
    pub(crate) fn new(ending: u32, age_ms: u64) -> Self {
        Self {
            ending,
            stage: NoticeStage::Owed,
            tries: 0,
            problem: String::new(),
            granted: 0,
            running: None,
            due_age_ms: age_ms,
            until_age_ms: age_ms.saturating_add(NOTICE_AGE_MAX_MS),
        }
    }

    /// Returns the task whose attempts are the tries.
    #[must_use]
    pub fn task(&self, job: JobId) -> TaskId {
        TaskId {
            round: RoundId {
                job,
                step: 0,
                round: 0,
            },
            kind: TaskKind::Notify,
            index: self.ending,
        }
    }

    /// Returns the running try.
    #[must_use]
    pub fn live(&self, job: JobId) -> Option<(AttemptId, WorkerEpoch)> {
        let running = self.running?;
        let task = self.task(job);
        let number = running.number;
        Some((AttemptId { task, number }, running.worker))
    }

    /// Returns true if it has not been delivered or given up.
    #[must_use]
    pub fn is_owed(&self) -> bool {
        self.stage == NoticeStage::Owed
    }

    /// Returns true if a try may begin.
    #[must_use]
    pub fn is_due(&self, age_ms: u64) -> bool {
        self.is_owed() && self.running.is_none() && self.due_age_ms <= age_ms
    }

    pub(crate) fn grant(&mut self, worker: WorkerEpoch) -> Option<u16> {
        let number = self.granted.checked_add(1)?;
        self.granted = number;
        self.running = Some(Running { number, worker });
        Some(number)
    }

    /// Records a failed try. Schedules the next try with exponential back-off, or gives up after
    /// too many tries.
    pub(crate) fn miss(&mut self, problem: String, age_ms: u64) {
        self.running = None;
        self.tries += 1;
        self.problem = problem;
        let doublings = self.tries.saturating_sub(1).min(20);
        let pause_ms = NOTICE_PAUSE_MIN_MS << doublings;
        self.due_age_ms = age_ms.saturating_add(pause_ms.min(NOTICE_PAUSE_MAX_MS));
        if self.tries >= NOTIFY_TRIES_MAX || self.granted == u16::MAX {
            self.stage = NoticeStage::GivenUp;
        }
    }

    /// Returns the notification for display.
    #[must_use]
    pub fn view(&self) -> NotifyState {
        let (tries, problem) = (self.tries, self.problem.clone());
        match self.stage {
            NoticeStage::Owed => NotifyState::Pending { tries, problem },
            NoticeStage::Delivered => NotifyState::Delivered { tries },
            NoticeStage::GivenUp => NotifyState::GivenUp { tries, problem },
        }
    }
}
