//! Carries what is wrong with an input through DataFusion.

use std::sync::Arc;

use datafusion::common::DataFusionError;
use vivat_engine::{EngineError, InputOpener};

use super::{Table, no_table};

/// What a program says about its input.
#[derive(Debug, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct Refusal {
    pub(crate) display: String,
    pub(crate) detail: String,
    /// The table and the hidden columns of the row, if the row is one of a file.
    pub(crate) row: Option<(Arc<Table>, (usize, u64))>,
}

impl Refusal {
    pub(crate) fn of_table(display: &str, detail: String) -> DataFusionError {
        let (display, row) = (display.to_owned(), None);
        DataFusionError::External(Box::new(Self {
            display,
            detail,
            row,
        }))
    }

    /// Returns the refusal behind an error. With an opener, it names the line.
    pub(crate) fn behind(
        error: &DataFusionError,
        opener: Option<&Arc<dyn InputOpener + Send>>,
    ) -> Option<EngineError> {
        let DataFusionError::External(error) = error.find_root() else {
            return None;
        };
        let Self {
            display,
            detail,
            row,
        } = error.downcast_ref()?;
        Some(match row.as_ref().zip(opener) {
            Some(((table, row), opener)) => table.bad_row(*row, detail.clone(), opener),
            None => no_table(display, detail.clone()),
        })
    }
}
