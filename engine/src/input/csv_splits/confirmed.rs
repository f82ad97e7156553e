//! Remembers the boundaries that this process has confirmed lately.
//!
//! Without them, each small split of a file without quotes would read the same long way back. They
//! only save reads: no boundary depends on them.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_shared::attempt::{InputFile, InputOrigin};

/// The slots of a worker read few files at once, and each of them from front to back.
const FILES_MAX: usize = 64;
const BOUNDARIES_MAX: usize = 1024;

/// The oldest file comes first. Its entry in the plan has its version and its dialect.
static FILES: Mutex<VecDeque<(InputFile, Confirmed)>> = Mutex::new(VecDeque::new());

/// Offsets at which records of one file begin.
#[derive(Debug, Clone, Default)]
pub(super) struct Confirmed(Arc<Mutex<VecDeque<u64>>>);

impl Confirmed {
    pub fn for_file(file: &InputFile) -> Self {
        if matches!(&file.origin, InputOrigin::Remote { version } if version.is_empty()) {
            // Nothing tells whether an earlier job has read the same bytes.
            return Self::default();
        }
        let mut files = FILES.lock();
        if let Some((_, confirmed)) = files.iter().rfind(|(known, _)| known == file) {
            return confirmed.clone();
        }
        if files.len() == FILES_MAX {
            files.pop_front();
        }
        let confirmed = Self::default();
        files.push_back((file.clone(), confirmed.clone()));
        confirmed
    }

    pub fn add(&self, boundary: u64) {
        let mut boundaries = self.0.lock();
        if boundaries.len() == BOUNDARIES_MAX {
            boundaries.pop_front();
        }
        boundaries.push_back(boundary);
    }

    /// Returns the last one at or before an offset.
    pub fn before(&self, offset: u64) -> Option<u64> {
        let boundaries = self.0.lock();
        boundaries
            .iter()
            .copied()
            .filter(|boundary| *boundary <= offset)
            .max()
    }
}
