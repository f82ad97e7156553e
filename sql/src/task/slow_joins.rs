//! Notices the joins of a task that multiply rows, and measures for how long they have run.
//!
//! A join's clock stops while it waits for its inputs. It goes on while later operators work,
//! because they work on the rows that the join has made. One batch may take minutes, so another
//! thread reads the clock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use vivat_engine::StatusSource;
use vivat_shared::details::SlowJoin;

use crate::stages::JoinOutline;

/// A join with an equality multiplies rows if it gives more than this many for each that it reads.
const FACTOR_MIN: u64 = 10;
/// A task does not report a shorter time, so most jobs have no such detail.
const REPORTED_MS_MIN: u64 = 50;

/// The joins of one task.
#[derive(Debug, Default)]
pub(super) struct SlowJoins(Mutex<Vec<Arc<JoinMeter>>>);

impl SlowJoins {
    pub(super) fn add(&self, outline: JoinOutline) -> Arc<JoinMeter> {
        let meter = Arc::new(JoinMeter {
            outline,
            counts: Mutex::default(),
        });
        self.0.lock().push(meter.clone());
        meter
    }

    /// Returns the joins that have multiplied rows. Masters add up the times of all tasks.
    pub(super) fn details(&self, now: Instant) -> Vec<SlowJoin> {
        let meters = self.0.lock();
        meters
            .iter()
            .filter_map(|meter| meter.detail(now))
            .collect()
    }

    fn status_at(&self, now: Instant) -> Option<String> {
        self.details(now)
            .into_iter()
            .find(|join| join.elapsed_ms >= SlowJoin::REMARKED_AFTER_MS)
            .map(|join| format!("{}{}", SlowJoin::STATUS_PREFIX, join.text))
    }
}

impl StatusSource for SlowJoins {
    fn status(&self) -> Option<String> {
        self.status_at(Instant::now())
    }
}

/// The rows and the time of one join.
#[derive(Debug)]
pub(super) struct JoinMeter {
    outline: JoinOutline,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    input_rows: u64,
    larger_side_rows: u64,
    output_rows: u64,
    elapsed: Duration,
    running_since: Option<Instant>,
}

impl JoinMeter {
    /// Counts a batch of a side that has now given `side_rows` in all, and starts the clock.
    pub(super) fn add_input(&self, rows: usize, side_rows: u64, now: Instant) {
        let mut counts = self.counts.lock();
        counts.input_rows += rows as u64;
        counts.larger_side_rows = counts.larger_side_rows.max(side_rows);
        counts.running_since.get_or_insert(now);
    }

    pub(super) fn add_output(&self, rows: usize) {
        self.counts.lock().output_rows += rows as u64;
    }

    pub(super) fn stop_clock(&self, now: Instant) {
        let mut counts = self.counts.lock();
        if let Some(since) = counts.running_since.take() {
            counts.elapsed += now.duration_since(since);
        }
    }

    fn detail(&self, now: Instant) -> Option<SlowJoin> {
        let counts = self.counts.lock();
        let running = now.duration_since(counts.running_since.unwrap_or(now));
        let elapsed_ms = u64::try_from((counts.elapsed + running).as_millis()).ok()?;
        let multiplies = if self.outline.has_equality {
            counts.output_rows / FACTOR_MIN > counts.input_rows
        } else {
            // A side with one row, like a total, multiplies nothing.
            counts.input_rows > counts.larger_side_rows + 1
        };
        if !multiplies || elapsed_ms < REPORTED_MS_MIN {
            return None;
        }

        let name = &self.outline.name;
        let text = if self.outline.has_equality {
            format!("{name} gives over {FACTOR_MIN} times the rows that it reads")
        } else {
            format!("{name} has no equality")
        };
        Some(SlowJoin { text, elapsed_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a join that has just read its sides and given its rows.
    fn join(has_equality: bool, [left, right, output]: [usize; 3], now: Instant) -> SlowJoins {
        let joins = SlowJoins::default();
        let name = "the join".to_owned();
        let meter = joins.add(JoinOutline { name, has_equality });
        meter.add_input(left, left as u64, now);
        meter.add_input(right, right as u64, now);
        meter.add_output(output);
        joins
    }

    #[test]
    fn only_a_join_that_multiplies_rows_for_ten_seconds_is_named() {
        let start = Instant::now();
        let status = |has_equality, rows, seconds| {
            join(has_equality, rows, start).status_at(start + Duration::from_secs(seconds))
        };
        assert_eq!(
            status(false, [90, 90, 0], 10).unwrap(),
            "slow join: the join has no equality"
        );
        assert!(
            status(true, [90, 90, 8_100], 10)
                .unwrap()
                .contains("over 10 times")
        );
        assert_eq!(status(false, [90, 90, 0], 9), None);
        assert_eq!(status(false, [1, 900, 900], 60), None);
        assert_eq!(status(true, [90, 90, 900], 60), None);
    }

    #[test]
    fn wait_for_an_input_does_not_count() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let joins = join(false, [90, 90, 0], start);
        let meter = joins.0.lock()[0].clone();
        meter.stop_clock(after(3));
        meter.add_input(10, 100, after(50));
        assert_eq!(joins.details(after(52))[0].elapsed_ms, 5_000);
    }
}
