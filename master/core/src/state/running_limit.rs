//! A job's own limit on its maps and reduces, `--max-running`.
//!
//! Every granted attempt counts: one in a worker's queue or spare slot, and a backup. So a new
//! leader needs only the log to keep the limit, and workers need not know it.

use std::num::NonZeroU32;

use vivat_shared::ids::TaskKind;
use vivat_shared::task_settings;

use super::job::Job;

impl Job {
    /// Returns the limit of the current step.
    pub(crate) fn running_max(&self) -> Option<NonZeroU32> {
        task_settings::running_max(self.current_step()?)
    }

    /// Returns how many more attempts of this kind the limit allows now.
    pub(crate) fn grants_left(&self, kind: TaskKind) -> u32 {
        let (Some(limit), Some(active)) = (self.running_max(), self.active()) else {
            return u32::MAX;
        };
        let left = limit.get().saturating_sub(active.running);
        let maps = &active.round().maps;
        match kind {
            // All granted reduces may be waiting for a lost map, so one map can always run (L1).
            TaskKind::Map if maps.counts().running == 0 => left.max(1),
            // A reduce that only fetches would take the place of a map.
            TaskKind::Reduce if !maps.all_completed() => 0,
            TaskKind::Map | TaskKind::Reduce => left,
            TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => u32::MAX,
        }
    }
}
