//! The health of workers, and the stillness of attempts. Unknown words are no errors.

use vivat_shared::health::{Health, HealthCause, HealthStatus, Stillness, Wait};

use crate::v1;

impl From<Health> for v1::WorkerHealth {
    fn from(health: Health) -> Self {
        Self {
            status: health.status.word().to_owned(),
            cause: health.cause.word().to_owned(),
            reason: health.reason,
            since_ms: health.since_ms,
        }
    }
}

impl From<v1::WorkerHealth> for Health {
    fn from(health: v1::WorkerHealth) -> Self {
        Self {
            status: HealthStatus::from_word(&health.status),
            cause: HealthCause::from_word(&health.cause),
            reason: health.reason,
            since_ms: health.since_ms,
        }
    }
}

impl From<&v1::AttemptProgress> for Stillness {
    fn from(progress: &v1::AttemptProgress) -> Self {
        Self {
            still_ms: progress.still_ms,
            waits_for: Wait::from_word(&progress.waits_for),
            is_past_recall: progress.is_past_recall,
        }
    }
}
