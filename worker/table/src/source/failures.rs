//! Keeps the errors of inputs while DataFusion unwinds, because it passes on only their text.

use std::sync::{Mutex, MutexGuard, PoisonError};

use datafusion::arrow::error::ArrowError;
use datafusion::common::DataFusionError;
use vivat_engine::EngineError;

/// What went wrong in the sources of one query.
#[derive(Debug, Default)]
pub(crate) struct Failures(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    first: Option<EngineError>,
    /// The Parquet file that was read last. The decoder's errors do not name their file.
    decoded: String,
}

impl Failures {
    /// Keeps an error, and returns its text.
    pub(super) fn keep(&self, error: EngineError) -> String {
        let text = error.to_string();
        self.lock().first.get_or_insert(error);
        text
    }

    /// Notes that bytes of a Parquet file go to the decoder.
    pub(super) fn decoding(&self, display: &str) {
        display.clone_into(&mut self.lock().decoded);
    }

    /// Returns the error of an input that has caused `error`, if one has.
    pub(crate) fn behind(&self, error: &DataFusionError) -> Option<EngineError> {
        let mut known = self.lock();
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

    fn lock(&self) -> MutexGuard<'_, Known> {
        // A panic cannot leave it half changed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
