//! The log of the table that a job writes. The kernel checks the protocol, and encodes commits and
//! checkpoints. What to do about other writers is decided by the caller.

use std::io;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::json::ReaderBuilder;
use delta_kernel::committer::FileSystemCommitter;
use delta_kernel::engine::arrow_conversion::TryFromKernel;
use delta_kernel::engine::arrow_data::ArrowEngineData;
use delta_kernel::snapshot::{Snapshot, SnapshotRef};
use delta_kernel::table_features::{ColumnMappingMode, Operation, TableFeature};
use delta_kernel::transaction::{CommitResult, Transaction, UpdateTableOperation};
use delta_kernel::{KernelError, KernelResult};
use serde::Deserialize;
use vivat_engine::delta_log::{AddedFile, Commit, DeltaLog, Needs, TableFolder};
use vivat_engine::table_files::TableDefinition;

use super::create::{ENGINE, added, first_version};
use super::schema::from_kernel;
use super::storage::{FolderStorage, ROOT};
use crate::delta::engine::DeltaEngine;

const LOG_FOLDER: &str = "_delta_log/";
/// Delta's default.
const CHECKPOINT_INTERVAL: u64 = 10;
/// The kernel would commit to such tables, but they ask more of the data files than ours have.
const UNWRITTEN_FEATURES: [TableFeature; 5] = [
    TableFeature::CatalogManaged,
    TableFeature::IcebergCompatV1,
    TableFeature::IcebergCompatV2,
    TableFeature::IcebergCompatV3,
    TableFeature::MaterializePartitionColumns,
];

struct Log {
    folder: Arc<dyn TableFolder>,
    engine: DeltaEngine,
    /// `None` if there is no table.
    snapshot: Option<SnapshotRef>,
}

/// Returns the log in a folder, without reading it.
pub(crate) fn open(folder: Arc<dyn TableFolder>) -> Box<dyn DeltaLog> {
    Box::new(Log {
        engine: DeltaEngine::new(Arc::new(FolderStorage::new(folder.clone()))),
        folder,
        snapshot: None,
    })
}

fn commit_name(version: u64) -> String {
    format!("{LOG_FOLDER}{version:020}.json")
}

/// Returns the error of the store if there is one, because that says whether to try again.
fn into_io(error: KernelError) -> io::Error {
    match error {
        KernelError::IOError(error) => error,
        KernelError::Backtraced { source, .. } => into_io(*source),
        other => io::Error::other(format!("its Delta log: {other}")),
    }
}

impl DeltaLog for Log {
    fn refresh(&mut self) -> io::Result<Option<u64>> {
        let latest = || Snapshot::builder_for(ROOT).build(&self.engine);
        self.snapshot = match latest() {
            Ok(snapshot) => Some(snapshot),
            Err(_) if !self.has_versions()? => None,
            // The table may have been created in between.
            Err(_) => Some(latest().map_err(into_io)?),
        };
        Ok(self.snapshot.as_ref().map(|snapshot| snapshot.version()))
    }

    fn definition(&self) -> Option<TableDefinition> {
        let snapshot = self.snapshot.as_ref()?;
        let partition_by = snapshot.table_configuration().logical_partition_columns();
        Some(from_kernel(&snapshot.schema(), partition_by.to_vec()))
    }

    fn obstacle(&self, needs: Needs) -> Option<String> {
        let table = self.snapshot.as_ref()?.table_configuration();
        if let Err(error) = table.ensure_operation_supported(Operation::Write) {
            let version = table.protocol().min_writer_version();
            return Some(format!(
                "Vivat cannot write this Delta table of writer version {version}: {error}"
            ));
        }
        let lacks = |feature: &TableFeature| {
            Some(format!(
                "Vivat cannot write a Delta table with the feature {feature}"
            ))
        };
        if table.column_mapping_mode() != ColumnMappingMode::None {
            return lacks(&TableFeature::ColumnMapping);
        }
        let mut unwritten = UNWRITTEN_FEATURES.iter();
        if let Some(feature) = unwritten.find(|feature| table.is_feature_supported(feature)) {
            return lacks(feature);
        }

        let mut protecting = [TableFeature::AppendOnly, TableFeature::ChangeDataFeed].into_iter();
        if needs.overwrites
            && let Some(feature) = protecting.find(|feature| table.is_feature_enabled(feature))
        {
            return Some(format!(
                "--overwrite cannot replace the rows of a Delta table with the feature {feature}"
            ));
        }
        let retention = table.table_properties().set_transaction_retention_duration;
        (needs.keeps_transactions && retention.is_some()).then(|| {
            "its delta.setTransactionRetentionDuration would erase which files were loaded, so \
             --only-new needs a table without that property"
                .to_owned()
        })
    }

    fn transaction(&self, application: &str) -> io::Result<Option<i64>> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        let version = snapshot.get_app_id_version(application, &self.engine);
        version.map_err(into_io)
    }

    fn has_changed_rows(&self, version: u64) -> io::Result<bool> {
        let latest = self.snapshot.as_ref().map(|snapshot| snapshot.version());
        let Some(latest) = latest.filter(|latest| *latest >= version) else {
            return Ok(true);
        };
        for later in version + 1..=latest {
            let Some(lines) = self.folder.get(&commit_name(later))? else {
                return Ok(true);
            };
            for action in serde_json::Deserializer::from_slice(&lines).into_iter() {
                let Action { add, remove } = action?;
                if add.or(remove).is_some_and(|file| file.data_change) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn commit(&mut self, commit: &Commit<'_>) -> io::Result<bool> {
        let Some(snapshot) = &self.snapshot else {
            let lines = first_version(commit)?;
            return self.folder.put_new(&commit_name(0), lines.as_bytes());
        };
        let transaction = self.prepare(snapshot, commit).map_err(into_io)?;
        match transaction.commit(&self.engine).map_err(into_io)? {
            CommitResult::Committed(done) => {
                self.snapshot = done.post_commit_snapshot().cloned();
                Ok(true)
            }
            CommitResult::Conflicted(_) => Ok(false),
            CommitResult::Retryable(failed) => Err(into_io(failed.error)),
        }
    }

    fn checkpoint(&self) -> io::Result<()> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(());
        };
        let interval = snapshot.table_properties().checkpoint_interval;
        let last = snapshot.log_segment().checkpoint_version.unwrap_or(0);
        if snapshot.version() - last >= interval.map_or(CHECKPOINT_INTERVAL, u64::from) {
            snapshot.checkpoint(&self.engine, None).map_err(into_io)?;
        }
        Ok(())
    }
}

impl Log {
    fn has_versions(&self) -> io::Result<bool> {
        let entries = self.folder.list(LOG_FOLDER, "")?;
        let mut names = entries.iter().map(|entry| &entry.name[LOG_FOLDER.len()..]);
        Ok(names.any(|name| name.starts_with(|first: char| first.is_ascii_digit())))
    }

    fn prepare(&self, snapshot: &SnapshotRef, commit: &Commit<'_>) -> KernelResult<Transaction> {
        let mode = if commit.overwrites {
            "Overwrite"
        } else {
            "Append"
        };
        let mut builder = snapshot
            .clone()
            .update_table(UpdateTableOperation::Write, ENGINE, true)
            .with_operation_parameters([("mode", Some(mode))]);
        for (application, version) in commit.transactions {
            builder = builder.with_transaction_id(application, *version);
        }
        if !commit.overwrites && !commit.files.is_empty() {
            builder = builder.with_blind_append();
        }
        let mut transaction = builder.build(&self.engine, Box::new(FileSystemCommitter::new()))?;

        if commit.overwrites {
            // All rows are new, so none has an id to keep.
            transaction.ack_row_tracking_preservation();
            let scan = snapshot.clone().scan_builder().build()?;
            for files in scan.scan_metadata(&self.engine)? {
                transaction.remove_files(files?.scan_files);
            }
        }
        add_files(&mut transaction, commit.files)?;
        Ok(transaction)
    }
}

/// Gives the kernel the new files. It takes their statistics with the types of their columns.
fn add_files(transaction: &mut Transaction, files: &[AddedFile]) -> KernelResult<()> {
    let statistics = Schema::try_from_kernel(transaction.stats_schema()?.as_ref())?;
    let wanted = Schema::try_from_kernel(transaction.add_files_schema().as_ref())?;
    let fields = wanted
        .fields()
        .iter()
        .map(|field| match field.name().as_str() {
            "stats" => Field::new("stats", DataType::Struct(statistics.fields().clone()), true),
            _ => Field::clone(field),
        });
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));

    // The statistics stay text, because a JSON value would round their decimals.
    let line = |file: &AddedFile| {
        let others = added(file).to_string();
        format!("{{\"stats\":{},{}\n", file.facts.statistics, &others[1..])
    };
    let lines: String = files.iter().map(line).collect();
    for batch in ReaderBuilder::new(schema).build(lines.as_bytes())? {
        transaction.add_files(Box::new(ArrowEngineData::new(batch?)));
    }
    Ok(())
}

/// A line of a commit, as far as it tells whether rows have changed.
#[derive(Deserialize)]
struct Action {
    add: Option<FileAction>,
    remove: Option<FileAction>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileAction {
    data_change: bool,
}
