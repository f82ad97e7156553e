//! Runs DataFusion on the thread of one attempt, and says what its errors mean.

use std::io;
use std::panic::resume_unwind;
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use datafusion::common::DataFusionError;
use tokio::runtime::{Builder, Runtime};
use vivat_engine::{EngineError, StageSetting, StorageUse};

use crate::source::Refusal;
use crate::sql::{self, SqlError};

/// How often an attempt checks whether it must stop.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The runtime of one attempt. It has one thread, as a slot has one core.
pub(crate) struct TaskRuntime<'t> {
    pub(crate) tokio: Runtime,
    pub(crate) setting: StageSetting<'t>,
    query: &'t str,
}

impl<'t> TaskRuntime<'t> {
    /// Starts `work` on a thread of its own. Planning needs a deep stack, and the caller's thread
    /// may wait for the worker's runtime, which cannot be done inside another.
    pub(crate) fn start<'s, T: Send + 's>(
        scope: &'s Scope<'s, '_>,
        (setting, query): (StageSetting<'t>, &'t str),
        work: impl FnOnce(&Self) -> Result<T, EngineError> + Send + 's,
    ) -> Result<ScopedJoinHandle<'s, Result<T, EngineError>>, EngineError>
    where
        't: 's,
    {
        let run = move || {
            let runtime = Builder::new_current_thread().enable_time().build();
            work(&Self {
                tokio: runtime.map_err(|error| spill_error(setting, error))?,
                setting,
                query,
            })
        };
        sql::deep_thread()
            .spawn_scoped(scope, run)
            .map_err(|error| spill_error(setting, error))
    }

    /// Runs a future to its end, unless the attempt is told to stop.
    pub(crate) fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, EngineError> {
        let stopped = async {
            while !self.setting.cancel.is_cancelled() {
                tokio::time::sleep(CANCEL_CHECK_INTERVAL).await;
            }
        };
        self.tokio.block_on(async {
            tokio::select! {
                biased;
                () = stopped => Err(EngineError::Cancelled),
                done = work => Ok(done),
            }
        })
    }

    /// Converts an error that no input has caused.
    pub(crate) fn error(&self, error: &DataFusionError) -> EngineError {
        if let Some(refusal) = Refusal::behind(error, None) {
            return refusal;
        }
        match error.find_root() {
            DataFusionError::IoError(error) => spill_error(
                self.setting,
                io::Error::new(error.kind(), error.to_string()),
            ),
            _ => SqlError::from_engine(error, self.query).into(),
        }
    }
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

fn spill_error(setting: StageSetting<'_>, source: io::Error) -> EngineError {
    EngineError::Storage {
        usage: StorageUse::Spill,
        path: setting.scratch.join("query"),
        source,
    }
}
