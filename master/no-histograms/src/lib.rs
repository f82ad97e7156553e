//! Replaces the crate `base2histogram` with histograms that record nothing.
//!
//! openraft always fills histograms, but shows them only with its feature `runtime-stats`, which is
//! off. The original crate computes tables for all its precisions at the first use. That costs each
//! master and each `vivat run` 25 MiB and 20 ms. Remove this crate and its `[patch]` once the
//! original computes only the table that is used.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that stays empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Returns a histogram.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Drops a value.
    pub fn record(&mut self, _value: u64) {}

    /// Drops a value that occurred several times.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns the statistics of no values.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of values and their percentiles.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart that stays empty.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Returns a chart.
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    /// Drops a histogram.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
