//! Runs DataFusion on the thread of one attempt, and says what its errors mean.

use std::io;
use std::num::NonZeroUsize;
use std::thread::Scope;
use std::time::Duration;

use datafusion::common::DataFusionError;
use tokio::runtime::{Builder, Runtime};
use vivat_engine::{EngineError, StageSetting, StorageUse, cpu};
use vivat_shared::threads::ScopedThread;

use super::monitor::{self, Activity, Consumer};
use crate::dialect::syntax::{self, SqlError};
use crate::probe;
use crate::sink::Unwritable;
use crate::source::{Inspection, Refusal};

/// How often an attempt checks whether it must stop.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The runtime of one attempt. It has one thread, as a slot has one core.
pub(crate) struct TaskRuntime<'t> {
    pub(crate) tokio: Runtime,
    pub(crate) setting: StageSetting<'t>,
    pub(crate) query: &'t str,
}

impl<'t> TaskRuntime<'t> {
    /// Starts `work` on a thread of its own. Planning needs a deep stack, and the caller's thread
    /// may wait for the worker's runtime, which cannot be done inside another.
    pub(crate) fn start<'s, T: Send + 's>(
        scope: &'s Scope<'s, '_>,
        (setting, query): (StageSetting<'t>, &'t str),
        work: impl FnOnce(&Self) -> Result<T, EngineError> + Send + 's,
    ) -> Result<ScopedThread<'s, Result<T, EngineError>>, EngineError>
    where
        't: 's,
    {
        let probe = probe::Inherited::from_this_thread();
        let run = move || {
            probe.enter();
            let runtime = Builder::new_current_thread().enable_time().build();
            work(&Self {
                tokio: runtime.map_err(|error| spill_error(setting, error))?,
                setting,
                query,
            })
        };
        syntax::deep_thread()
            .spawn_scoped(scope, cpu::delegated(run))
            .map_err(|error| spill_error(setting, error))
    }

    /// Returns what the attempt has for looking at its inputs.
    pub(crate) fn inspection(&self, threads: NonZeroUsize) -> Inspection<'_> {
        Inspection {
            runtime: &self.tokio,
            threads,
            cancel: self.setting.cancel,
            may_guess: false,
        }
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

    /// Does the same for DataFusion's planning, which a query process gives a limited time.
    pub(crate) fn plan<T>(&self, work: impl Future<Output = T>) -> Result<T, EngineError> {
        monitor::publish(Activity {
            consumer: Consumer::Planning,
            can_replan: false,
        });
        let planned = self.wait(work);
        monitor::publish(Activity::default());
        planned
    }

    /// Converts an error that no input has caused.
    pub(crate) fn error(&self, error: &DataFusionError) -> EngineError {
        if let Some(refusal) = Refusal::behind(error, None) {
            return refusal;
        }
        if let Some(problem) = Unwritable::behind(error) {
            return SqlError::new(problem).into();
        }
        if is_disk_full(error) {
            return spills_too_large(self.setting);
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

/// Returns true if spills have filled the disk, or the part of it that the worker may use.
pub(super) fn is_disk_full(error: &DataFusionError) -> bool {
    let outermost: &(dyn std::error::Error + 'static) = error;
    let has_no_space = std::iter::successors(Some(outermost), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::StorageFull);
    has_no_space || syntax::exceeds_spill_limit(error)
}

fn spills_too_large(setting: StageSetting<'_>) -> EngineError {
    let place = vivat_engine::disk::describe(setting.scratch);
    let what = format!(
        "a spill in {place}; a worker's --disk limits spills, and without a cluster they \
         go to TMPDIR"
    );
    EngineError::Reported(vivat_shared::cause::FailureCause::DiskFull { what })
}

fn spill_error(setting: StageSetting<'_>, source: io::Error) -> EngineError {
    EngineError::Storage {
        usage: StorageUse::Spill,
        path: setting.scratch.join("query"),
        source,
    }
}
