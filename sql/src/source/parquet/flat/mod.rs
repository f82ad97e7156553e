//! Scans the flat columns of Parquet, and decodes only the rows that pass the scan's conditions.
//!
//! The library pays for each run of rows that it reads or skips, and decodes a value before a
//! condition can see it. Here a condition on one column meets each value of its dictionary once,
//! and the other columns are decoded only at the rows that are left:
//!
//! ```text
//! day    codes  3 3 0 1 1 3 2 1     results on the dictionary: no, yes, no, no
//! wanted rows         3 4     7
//! price  codes  . . . 9 2 . . 5  -> three values
//! ```
//!
//! The library still reads footers and pages, and DataFusion judges the statistics. A file goes to
//! DataFusion whole if a needed column is nested, or has a rare type or encoding. So do files with
//! deleted rows, and those whose Bloom filters may save more. Some writers list wrong encodings in
//! the footer, so DataFusion also takes over at a page of another one. Damage is found only in what
//! is read.

mod chunk;
mod column;
mod conditions;
mod group;
mod number;
mod page;
mod runs;
mod split;
mod values;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::ParquetAccessPlan;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfig, FileScanConfigBuilder};
use datafusion::datasource::source::DataSourceExec;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures_util::{StreamExt, TryStreamExt, stream};
use parquet::errors::ParquetError;

use self::split::{Batches, Split};
use crate::leaf::Leaf;
use crate::probe;
use crate::trees::Plan;

#[cold]
fn damaged(problem: &str) -> ParquetError {
    ParquetError::General(problem.to_owned())
}

/// Returns the operator of a task's scan, which has one partition. No file may be remote: a store
/// needs to know early which bytes will be read.
pub(in crate::source) fn scan(config: FileScanConfig) -> Plan {
    let planned: Plan = DataSourceExec::from_data_source(config.clone());
    let has_row_numbers = !config
        .file_source()
        .table_schema()
        .virtual_columns()
        .is_empty();
    if config.limit.is_some() || has_row_numbers || probe::is_plain() {
        return planned;
    }
    let entries: Vec<_> = config
        .file_groups
        .iter()
        .flat_map(FileGroup::iter)
        .cloned()
        .collect();
    let without_files = FileScanConfigBuilder::from(config).with_file_groups(Vec::new());
    let (config, schema) = (Arc::new(without_files.build()), planned.schema());
    Leaf::named(planned.name(), &planned, 1, move |_, task| {
        let config = config.clone();
        let batches = stream::iter(entries.clone())
            .then(move |entry| {
                open(Library {
                    config: config.clone(),
                    entry,
                    task: task.clone(),
                })
            })
            .try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema.clone(),
            batches,
        )))
    })
}

async fn open(library: Library) -> Result<Batches> {
    match Split::open(&library).await? {
        Some(split) => {
            probe::note_choice("flat_scan");
            Ok(split.batches(library))
        }
        None => library.read(),
    }
}

/// DataFusion's scan of one split.
struct Library {
    config: Arc<FileScanConfig>,
    entry: PartitionedFile,
    task: Arc<TaskContext>,
}

impl Library {
    fn read(self) -> Result<Batches> {
        let alone = FileScanConfigBuilder::from(FileScanConfig::clone(&self.config))
            .with_file_groups(vec![FileGroup::new(vec![self.entry])]);
        let scan = DataSourceExec::from_data_source(alone.build());
        Ok(scan.execute(0, self.task)?.boxed())
    }

    fn read_only(mut self, rows: ParquetAccessPlan) -> Result<Batches> {
        self.entry = self.entry.with_extension(rows);
        self.read()
    }
}
