//! Reads the figures on which masters and clients act out of the counters that have always carried
//! them. Users can neither take the names of these counters nor fill their room.

use super::counters::{FIRST_INPUTS_FAILED, INPUTS_FAILED};
use crate::attempt::{Counters, counters};
use crate::ids::TaskKind;
use crate::passed_over::PassedOver;

/// The figures of an attempt, or the sums of a job.
#[derive(Debug, Clone, Copy)]
pub struct Figures<'c>(pub &'c Counters);

impl<'c> Figures<'c> {
    /// Returns how many records were read, without the skipped ones.
    #[must_use]
    pub fn records_read(self) -> u64 {
        self.sum(counters::MAP_INPUT_RECORDS)
    }

    /// Returns how many records the maps have emitted.
    #[must_use]
    pub fn records_emitted(self) -> u64 {
        self.sum(counters::MAP_OUTPUT_RECORDS)
    }

    /// Returns how many bad records were skipped.
    #[must_use]
    pub fn records_skipped(self) -> u64 {
        self.sum(counters::MAP_RECORDS_SKIPPED)
    }

    /// Returns how many records were passed over for a reason.
    #[must_use]
    pub fn passed_over(self, reason: PassedOver) -> u64 {
        self.sum(reason.counter())
    }

    /// Returns the counters of such records, also for reasons that only a later release knows.
    pub fn passed_over_counters(self) -> impl Iterator<Item = &'c String> {
        self.0.keys().filter(|name| PassedOver::is_counter(name))
    }

    /// Returns the size of the result.
    #[must_use]
    pub fn output_bytes(self) -> u64 {
        self.sum(counters::REDUCE_OUTPUT_BYTES)
    }

    /// Returns for how long tasks of a kind have run, if they have measured that.
    #[must_use]
    pub fn elapsed_us(self, kind: TaskKind) -> Option<u64> {
        match kind {
            TaskKind::Map => self.0.get(counters::MAP_ELAPSED_US).copied(),
            TaskKind::Reduce => self.0.get(counters::REDUCE_ELAPSED_US).copied(),
            TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => None,
        }
    }

    /// Returns how many of the first inputs have failed, by reports in the old spelling.
    #[must_use]
    pub fn first_inputs_failed(self) -> u64 {
        self.sum(FIRST_INPUTS_FAILED)
    }

    /// Returns true if a report in the old spelling has a log that lists failed inputs.
    #[must_use]
    pub fn lists_failed_inputs(self) -> bool {
        self.0.contains_key(INPUTS_FAILED)
    }

    fn sum(self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }
}
