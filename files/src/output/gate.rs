//! Keeps an attempt that wakes up late from changing an output.
//!
//! Masters give a stalled commit to another worker, unless it is past recall. The first attempt may
//! go on much later, after further jobs. So an attempt passes this gate just before its first step
//! that neither a condition nor a link would refuse:
//!
//! | The attempt | Passes the gate before it |
//! |---|---|
//! | publishes or sweeps a directory | takes the lock, which a stalled holder would keep |
//! | publishes objects | copies, deletes or puts `_SUCCESS`; or puts an unguarded manifest |
//! | commits to a Delta table | records a writer; or adds a version that nothing guards |
//! | has lost, or vacuums a table | deletes a file |
//!
//! All earlier steps only read, or write under names that no result has.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use vivat_engine::{CancelFlag, Progress};
use vivat_shared::cause::FailureCause;

use super::faults::step;
use crate::remote::RemoteError;

/// Connects an output with the attempt that writes it. The default is for a writer that has no
/// attempts, and always lets it pass.
#[derive(Debug, Clone, Default)]
pub struct Gate {
    cancel: CancelFlag,
    progress: Arc<Progress>,
    /// True while the job may have committed, and this attempt has not seen whether it has.
    is_in_doubt: Arc<AtomicBool>,
}

impl Gate {
    /// Returns the gate of an attempt. `follows_commit` says that an earlier attempt may have
    /// committed the job.
    pub fn new(cancel: CancelFlag, progress: Arc<Progress>, follows_commit: bool) -> Self {
        Self {
            cancel,
            progress,
            is_in_doubt: Arc::new(follows_commit.into()),
        }
    }

    /// Puts the attempt past recall. Returns an error if it was stopped or abandoned before.
    pub(super) fn pass(&self) -> io::Result<()> {
        step("can-pass-gate")?;
        self.check_is_running()?;
        if self.progress.pass_recall() {
            Ok(())
        } else {
            Err(stopped())
        }
    }

    /// Returns an error if the attempt was stopped. Masters can still take it away afterwards.
    pub(super) fn check_is_running(&self) -> io::Result<()> {
        if self.cancel.is_cancelled() {
            Err(stopped())
        } else {
            Ok(())
        }
    }

    pub(super) fn set_doubt(&self, is_in_doubt: bool) {
        self.is_in_doubt.store(is_in_doubt, Ordering::Relaxed);
    }

    /// Adds to the failure of a commit that it may have happened all the same, if that is so.
    pub(super) fn add_doubt(&self, mut cause: FailureCause) -> FailureCause {
        if self.is_in_doubt.load(Ordering::Relaxed)
            && let FailureCause::OutputUnwritable { detail, .. } = &mut cause
        {
            detail.push_str(
                "; it is not known whether the commit has happened: look at the output, or let \
                 `vivat job retry` find out",
            );
        }
        cause
    }
}

fn stopped() -> io::Error {
    io::Error::other("the attempt was stopped")
}

/// Returns true if a request has failed without a refusal, so that it may still take effect.
pub(super) fn may_take_effect(error: &io::Error) -> bool {
    let remote = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(remote, Some(RemoteError::Temporary { .. }))
}
