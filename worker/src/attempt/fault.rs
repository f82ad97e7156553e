//! Why the work of an attempt ends without a result.

use vivat_engine::EngineError;
use vivat_shared::cause::FailureCause;
use vivat_shared::stage::ReplanReason;

/// Limit of a message in a failure cause. It keeps reports well below the size limit of a log
/// entry.
pub(crate) const CAUSE_BYTES_MAX: usize = 1024;

/// Why work ended without an outcome.
#[derive(Debug)]
pub(crate) enum Fault {
    /// The attempt was told to stop.
    Stopped,
    /// The attempt failed.
    Cause(FailureCause),
    /// The attempt failed, because its slot has too little memory.
    OutOfMemory(FailureCause),
    /// A segment of a reduce is damaged and must be fetched again.
    BadSegment { map: u32 },
    /// A task needs another plan, for this reason.
    Outdated(ReplanReason),
}

impl Fault {
    /// Returns the fault for something that only a bug in Vivat can cause.
    pub(crate) fn internal(detail: impl Into<String>) -> Self {
        Self::Cause(FailureCause::Internal {
            detail: detail.into(),
        })
    }
}

impl From<FailureCause> for Fault {
    fn from(cause: FailureCause) -> Self {
        Self::Cause(cause)
    }
}

impl From<EngineError> for Fault {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Cancelled => Self::Stopped,
            EngineError::WrongGuess { .. } => Self::Outdated(ReplanReason::WrongGuess),
            EngineError::OutOfMemory(cause) => Self::OutOfMemory(cause),
            EngineError::Segment { map, source } => {
                tracing::warn!(map, error = %source, "segment cannot be read");
                Self::BadSegment { map }
            }
            error => {
                tracing::debug!(error = %error, "engine failed");
                error.cause().into()
            }
        }
    }
}

/// Shortens a message to at most `bytes_max`, between two characters.
pub(crate) fn clip(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        let end = text.floor_char_boundary(bytes_max);
        text.truncate(end);
    }
}
