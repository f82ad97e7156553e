//! Keeps what readers tell their task past DataFusion, which passes on only batches and the text
//! of errors.

use std::collections::BTreeSet;

use datafusion::arrow::error::ArrowError;
use datafusion::common::DataFusionError;
use parking_lot::Mutex;
use vivat_engine::EngineError;
use vivat_shared::details::Observations;

use super::guesses::Guesses;

/// What the sources of one task have found.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    known: Mutex<Known>,
    pub(crate) guesses: Guesses,
}

#[derive(Debug, Default)]
struct Known {
    first: Option<EngineError>,
    /// The Parquet file that was read last. The decoder's errors do not name their file.
    decoded: String,
    observed: Observations,
    /// The splits that the task's scans have got, by the file's number and the first byte. Tables
    /// are not told apart, which only makes the search for a wrong value read more.
    splits: BTreeSet<(usize, u64)>,
}

impl Notes {
    /// Keeps an error, and returns its text.
    pub(crate) fn keep(&self, error: EngineError) -> String {
        let text = error.to_string();
        self.known.lock().first.get_or_insert(error);
        text
    }

    /// Adds what a reader has counted and noticed.
    pub(super) fn add(&self, observed: &Observations) {
        self.known.lock().observed.merge(observed);
    }

    /// Returns that of all readers.
    pub(crate) fn observations(&self) -> Observations {
        self.known.lock().observed.clone()
    }

    pub(super) fn add_split(&self, file: usize, start: u64) {
        self.known.lock().splits.insert((file, start));
    }

    pub(super) fn has_split(&self, file: usize, start: u64) -> bool {
        self.known.lock().splits.contains(&(file, start))
    }

    /// Notes that bytes of a Parquet file go to the decoder.
    pub(super) fn decoding(&self, display: &str) {
        display.clone_into(&mut self.known.lock().decoded);
    }

    /// Returns the error of an input that has caused `error`, if one has.
    pub(crate) fn behind(&self, error: &DataFusionError) -> Option<EngineError> {
        let mut known = self.known.lock();
        let is_of_decoder = match error.find_root() {
            DataFusionError::ParquetError(_) => true,
            DataFusionError::ArrowError(error, _) => matches!(**error, ArrowError::ParquetError(_)),
            _ => false,
        };
        let damaged = (is_of_decoder && !known.decoded.is_empty()).then(|| {
            let detail = format!("it cannot be read: {}", error.find_root().message());
            super::no_table(&known.decoded, detail)
        });
        known.first.take().or(damaged)
    }
}
