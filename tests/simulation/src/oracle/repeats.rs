//! Checks that the reduces of a round read the same attempt of each map, if its attempts differ
//! (S16). It knows what the workers really read, and nothing of checksums.

use std::collections::BTreeMap;

use vivat_core::Level;
use vivat_shared::ids::{AttemptId, JobId, TaskId, TaskKind};

use super::Oracle;
use crate::jobs::Nature;

impl Oracle {
    /// Records which attempt of each map a reduce has read.
    pub fn reduced(&mut self, reduce: AttemptId, read: BTreeMap<u32, u16>) {
        self.reads.insert(reduce, read);
    }

    /// Returns true if the attempts of a job's maps differ, and the masters look for that.
    pub(super) fn varies(&self, job: JobId) -> bool {
        let nature = self.reference.job(job).map(|job| Nature::of(&job.spec));
        nature == Some(Nature::Varying) && self.reference.level() >= Level::V0_3
    }

    /// Compares an accepted attempt with the other accepted reduces of its round.
    pub(super) fn check_same_reads(&mut self, attempt: AttemptId) {
        if attempt.task.kind != TaskKind::Reduce || !self.varies(attempt.job()) {
            return;
        }
        let reduce = |index| TaskId {
            index,
            ..attempt.task
        };
        let accepted = self.accepted.range(reduce(0)..=reduce(u32::MAX));
        let mut accepted = accepted.map(|(_, other)| *other);
        let other = accepted.find(|other| self.reads.get(other) != self.reads.get(&attempt));
        self.ensure(other.is_none(), "S16", || {
            format!("{attempt} and {other:?} read different attempts of a map")
        });
    }
}
