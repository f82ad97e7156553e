//! What a map task reports: counters, and the first record of each kind that was skipped.

use vivat_mapreduce::CounterSet;
use vivat_shared::attempt::{SkippedRecord, counters};
use vivat_shared::details::Observations;
use vivat_shared::limits::{SKIPPED_RECORDS_MAX, SKIPPED_TEXT_BYTES_MAX};

use super::Gathered;
use crate::input::reported_offset;
use crate::task::{MapReport, MapTask};

/// The totals of mapping one or more files, apart from the output.
#[derive(Debug, Default)]
pub(super) struct Mapped {
    pub bytes: u64,
    pub records: u64,
    pub observed: Observations,
    skipped: Vec<SkippedRecord>,
}

impl Mapped {
    /// Adds what the program counted in a file.
    pub fn add(&mut self, task: &MapTask<'_>, user: &CounterSet) {
        self.observed.merge(&user.observations());
        for (reason, tally) in &user.passed_over() {
            let passed_over = Some(*reason);
            if self.skipped.iter().all(|it| it.passed_over != passed_over) {
                self.skipped.push(SkippedRecord {
                    display: clipped(&task.file.display),
                    offset: reported_offset(
                        task.file,
                        task.range.offset,
                        tally.first().unwrap_or_default(),
                    ),
                    bytes: Vec::new(),
                    problem: reason.to_string(),
                    passed_over,
                });
            }
        }
    }

    /// Adds records that were left out because they cannot be read. `first` has some of them.
    pub fn skip(&mut self, task: &MapTask<'_>, count: u64, first: Vec<SkippedRecord>) {
        if count == 0 {
            return;
        }
        let name = counters::MAP_RECORDS_SKIPPED.to_owned();
        *self.observed.counters.entry(name).or_default() += count;
        self.skipped
            .extend(first.into_iter().map(|record| SkippedRecord {
                display: clipped(&task.file.display),
                problem: clipped(&record.problem),
                offset: reported_offset(task.file, task.range.offset, record.offset),
                ..record
            }));
    }

    /// Returns the report of the whole task.
    pub fn report(mut self, gathered: &Gathered) -> MapReport {
        self.skipped.truncate(SKIPPED_RECORDS_MAX);
        let mut sums = self.observed.counters;
        let stored: u64 = gathered.segment.stored_bytes.iter().sum();
        for (name, sum) in [
            (counters::MAP_INPUT_BYTES, self.bytes),
            (counters::MAP_INPUT_RECORDS, self.records),
            (counters::MAP_OUTPUT_RECORDS, gathered.emitted),
            (counters::MAP_OUTPUT_BYTES, stored),
            (counters::MAP_SPILLS, gathered.spilled.runs),
        ] {
            sums.insert(name.to_owned(), sum);
        }
        let spilled = gathered.spilled;
        for (name, sum) in [
            (counters::MAP_SPILLED_RECORDS, spilled.records),
            (counters::MAP_SPILLED_BYTES, spilled.bytes),
            (counters::MAP_MERGE_PASSES, spilled.passes),
        ] {
            if sum > 0 {
                sums.insert(name.to_owned(), sum);
            }
        }
        MapReport {
            stored_bytes: gathered.segment.stored_bytes.clone(),
            digest: gathered.segment.digest,
            skipped: self.skipped,
            counters: sums,
            details: self.observed.details,
        }
    }
}

pub(super) fn clipped(text: &str) -> String {
    text[..text.floor_char_boundary(SKIPPED_TEXT_BYTES_MAX)].to_owned()
}
