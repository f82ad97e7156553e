//! Copies the first rows of a Delta table to a Parquet file, so that a client can describe it.

use std::collections::BTreeMap;
use std::fs::File;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use datafusion::catalog::TableProvider;
use datafusion::error::Result;
use futures_util::TryStreamExt;
use parquet::arrow::ArrowWriter;
use vivat_engine::{CancelFlag, EngineError, StageSetting, WholeFile};
use vivat_shared::compat::Figures;
use vivat_shared::job::InputFormat;

use super::batches;
use super::runtime::TaskRuntime;
use crate::source::{Access, Extra, Settings, Table};

const SAMPLE_ROWS: usize = 20_000;
/// Each file of a store takes a request or two.
const SAMPLE_FILES: usize = 64;

/// What the log says about the newest version of a table.
#[derive(Debug, Clone, Copy)]
pub struct DeltaTotals {
    /// The version.
    pub version: u64,
    /// Its data files.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// Its rows, without the deleted ones.
    pub rows: u64,
}

/// Writes a sample of a table to a new file. `listed` is the table's
/// [listing](vivat_shared::delta).
///
/// # Errors
///
/// The table cannot be read, or the file cannot be written.
pub fn sample_delta(listed: Vec<WholeFile>, path: &Path) -> Result<DeltaTotals, EngineError> {
    let (parameters, cancel) = (BTreeMap::new(), CancelFlag::default());
    let setting = StageSetting {
        format: InputFormat::WholeFile,
        parameters: &parameters,
        scratch: path,
        memory_bytes: 0,
        skipped_max: 0,
        cancel: &cancel,
    };
    let work = |runtime: &TaskRuntime<'_>| {
        let first = listed.first().ok_or(EngineError::Cancelled)?;
        let access = Access {
            opener: first.opener.clone(),
            notes: Arc::default(),
        };
        let inspected = batches::inspect(listed, NonZeroUsize::MIN, runtime)?;
        let planned = inspected.planned()?;
        let totals = DeltaTotals {
            version: planned.delta().map_or(0, |facts| facts.version),
            files: planned.files().count() as u64,
            bytes: planned.bytes(),
            rows: Figures(&inspected.observations(false).counters).records_read(),
        };
        let written = async {
            let table = Table::new(planned, Settings::default(), Extra::None, Arc::new(|_| 1))?;
            write(&table, &access, path).await
        };
        let failed = |error| {
            access
                .notes
                .behind(&error)
                .unwrap_or_else(|| runtime.error(&error))
        };
        runtime.wait(written)?.map_err(failed)?;
        Ok(totals)
    };
    thread::scope(|scope| TaskRuntime::start(scope, (setting, ""), work)?.join())
}

async fn write(table: &Table, access: &Access, path: &Path) -> Result<()> {
    let mut writer = ArrowWriter::try_new(File::create(path)?, table.schema(), None)?;
    let mut rows = 0;
    for number in 0..table.files().count().min(SAMPLE_FILES) {
        if rows >= SAMPLE_ROWS {
            break;
        }
        let mut batches = table
            .scan_file(number, access)?
            .execute(0, Arc::default())?;
        while rows < SAMPLE_ROWS
            && let Some(batch) = batches.try_next().await?
        {
            rows += batch.num_rows();
            writer.write(&batch)?;
        }
    }
    writer.close()?;
    Ok(())
}
