//! Two binaries that do the same work in turn, each on a cluster of its own.

use std::path::PathBuf;
use std::time::Duration;

use crate::figures::Times;
use crate::harness::{Cluster, Extras, Shape};

/// The old binary and the new one, and how often each runs.
pub struct Pair {
    binaries: [PathBuf; 2],
    runs: usize,
}

/// The figures of one binary.
pub struct Outcome {
    pub times: Times,
    /// The peak memory, if BENCHMARKS.md has one for the row.
    pub peak_kib: Option<u64>,
}

impl Outcome {
    /// Adds the peak memory of each binary.
    pub fn with_peaks(mut outcomes: [Self; 2], peaks_kib: [u64; 2]) -> [Self; 2] {
        for (outcome, peak_kib) in outcomes.iter_mut().zip(peaks_kib) {
            outcome.peak_kib = Some(peak_kib);
        }
        outcomes
    }
}

impl Pair {
    /// The paths must be absolute.
    pub fn new(binaries: [PathBuf; 2], runs: usize) -> Self {
        Self { binaries, runs }
    }

    /// Starts the cluster of one side, which is also called with that side's binary.
    pub fn cluster(&self, side: usize) -> Cluster {
        let extras = Extras {
            binary: Some(self.binaries[side].clone()),
            client: Some(self.binaries[side].clone()),
            ..Extras::default()
        };
        Cluster::start_with(Shape::default(), &extras)
    }

    /// Starts the clusters of both sides.
    pub fn clusters(&self) -> [Cluster; 2] {
        [0, 1].map(|side| self.cluster(side))
    }

    /// Calls `measure` with the side and the number of the run. The sides take turns in going
    /// first, because the second one finds the first one's files still being written back.
    pub fn in_turn(&self, mut measure: impl FnMut(usize, usize) -> Duration) -> [Outcome; 2] {
        let mut times = [Vec::new(), Vec::new()];
        for run in 0..self.runs {
            for side in [run % 2, (run + 1) % 2] {
                times[side].push(measure(side, run));
            }
        }
        times.map(|times| Outcome {
            times: Times::new(times),
            peak_kib: None,
        })
    }
}
