//! Makes sure that no result or error of a task rests on a guess that nobody checks.
//!
//! A scan of CSV checks the guess of the next split at its own end. But an operator may
//! drop its scan earlier, or never begin it, as a join with an empty side does.

use parking_lot::Mutex;
use vivat_engine::{EngineError, FileSplit};

/// The splits of one task that may guess their first record.
#[derive(Debug, Default)]
pub(crate) struct Guesses(Mutex<Vec<GuessingSplit>>);

#[derive(Debug, Clone)]
struct GuessingSplit {
    split: FileSplit,
    /// A scan has reached its end.
    is_read: bool,
}

impl Guesses {
    /// Notes a split that the task was given.
    pub(super) fn add(&self, split: &FileSplit) {
        if split.may_guess && split.range != (0..split.whole.file.bytes) {
            self.0.lock().push(GuessingSplit {
                split: split.clone(),
                is_read: false,
            });
        }
    }

    /// Notes that a scan has reached the end of a split.
    pub(super) fn note_read(&self, read: &FileSplit) {
        for GuessingSplit { split, is_read } in self.0.lock().iter_mut() {
            *is_read |=
                read.may_guess && split.range == read.range && split.whole.file == read.whole.file;
        }
    }

    /// Checks that the task has got true records. Call it before its error counts.
    pub(crate) fn confirm_starts(&self) -> Result<(), EngineError> {
        let splits = self.0.lock().clone();
        splits
            .iter()
            .try_for_each(|guessing| guessing.split.confirm_start())
    }

    /// Checks the guesses that its scans have not reached. Call it before its result counts.
    pub(crate) fn confirm_unread_ends(&self) -> Result<(), EngineError> {
        let splits = self.0.lock().clone();
        splits
            .iter()
            .filter(|guessing| !guessing.is_read)
            .try_for_each(|guessing| guessing.split.confirm_end())
    }
}
