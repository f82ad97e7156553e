//! Tells a vacuum what a log names, and writes checkpoints.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use datafusion::arrow::array::{Array, AsArray, BooleanArray, RecordBatch, StructArray};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::Int64Type;
use delta_kernel::actions::get_commit_schema;
use delta_kernel::engine::writer_options;
use delta_kernel::snapshot::{Snapshot, SnapshotRef};
use delta_kernel::{FilteredEngineData, KernelError, KernelResult};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::file::properties::WriterProperties;
use serde::Deserialize;
use vivat_engine::delta_upkeep::{CommitContents, LogUpkeep, Retention, Tombstone, Transaction};

use super::actions::info_line;
use super::log::{Log, into_io};
use super::protocol::{unknown_feature, without_rules};
use super::replay::{
    Action, FileAction, damaged, decode_rows, for_each_file, read_versions, scan_files,
};
use super::storage::{LAST_CHECKPOINT, ROOT, commit_name};
use crate::delta::engine::record_batch;
use crate::delta::errors::{kernel_error, without_backtrace};
use crate::delta::properties::{VACUUM_GUARDS, normalize};

// Delta's defaults.
const CHECKPOINT_INTERVAL: u64 = 10;
const FILE_RETENTION: Duration = Duration::from_hours(7 * 24);
const LOG_RETENTION: Duration = Duration::from_hours(30 * 24);
/// A checkpoint of this size has some thousand files.
const QUICK_CHECKPOINT_BYTES_MAX: u64 = 1 << 20;

/// The file that tells readers where to begin their listing.
#[derive(Deserialize)]
struct Hint {
    version: u64,
}

impl LogUpkeep for Log {
    fn without_examples(&self, columns: &[u8]) -> io::Result<Option<Vec<u8>>> {
        (self.clean_columns)(columns)
    }

    fn retention(&self) -> Result<Retention, String> {
        let snapshot = self.current().map_err(|error| error.to_string())?;
        if let Some(feature) = unknown_feature(snapshot) {
            return Err(format!("it has the feature {feature}"));
        }

        for property in VACUUM_GUARDS {
            property.read(&self.stated)?;
        }
        let properties = snapshot.table_properties();
        let cleans_log = properties.enable_expired_log_cleanup != Some(false);
        Ok(Retention {
            files: properties
                .deleted_file_retention_duration
                .unwrap_or(FILE_RETENTION),
            log: cleans_log.then(|| properties.log_retention_duration.unwrap_or(LOG_RETENTION)),
        })
    }

    fn live_files(&self) -> io::Result<Vec<String>> {
        self.files_in(self.current()?).map_err(into_io)
    }

    fn tombstones(&self) -> io::Result<Vec<Tombstone>> {
        self.tombstones_in(self.current()?).map_err(into_io)
    }

    fn has_tombstones_at(&self, version: u64) -> io::Result<bool> {
        let Some(snapshot) = self.earlier(version)? else {
            return Ok(false);
        };
        Ok(!self.tombstones_in(&snapshot).map_err(into_io)?.is_empty())
    }

    fn commits(&self, versions: &[u64]) -> io::Result<Vec<Option<CommitContents>>> {
        let found = read_versions(&*self.folder, versions.iter().copied())?;
        iter::zip(versions, found)
            .map(|(version, actions)| {
                let contents = actions.map(commit_contents).transpose();
                contents.map_err(|error| damaged(&commit_name(*version), &error))
            })
            .collect()
    }

    fn transaction_at(&self, version: u64, application: &str) -> io::Result<Option<i64>> {
        let Some(snapshot) = self.earlier(version)? else {
            return Ok(None);
        };
        snapshot
            .reader()
            .get_app_id_version(application, &self.engine)
            .map_err(into_io)
    }

    fn checkpoint_up_to(&self, version: u64) -> io::Result<Option<u64>> {
        // Readers fail if the checkpoint is gone that the hint names.
        let version = self
            .hinted_version()?
            .map_or(version, |hinted| hinted.min(version));
        let Some(snapshot) = self.earlier(version)? else {
            return Ok(None);
        };
        // Only reading a checkpoint shows that it is whole.
        self.files_in(&snapshot).map_err(into_io)?;
        Ok(snapshot.log_segment().checkpoint_version)
    }

    fn count_small_files(&self, bytes: u64) -> io::Result<Vec<u64>> {
        let snapshot = self.current()?;
        let parts = &snapshot.log_segment().listed.checkpoint_parts;
        let checkpoint_bytes: u64 = parts.iter().map(|part| part.location.size).sum();
        if checkpoint_bytes > QUICK_CHECKPOINT_BYTES_MAX && !self.is_checkpoint_due() {
            return Ok(Vec::new());
        }
        self.small_files_in(snapshot, bytes).map_err(into_io)
    }

    fn is_checkpoint_due(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| {
            let interval = snapshot.table_properties().checkpoint_interval;
            let last = snapshot.log_segment().checkpoint_version.unwrap_or(0);
            snapshot.version() + 1 - last >= interval.map_or(CHECKPOINT_INTERVAL, u64::from)
        })
    }

    fn can_checkpoint(&self, version: u64) -> io::Result<bool> {
        Ok(self
            .earlier(version)?
            .is_some_and(|snapshot| without_rules(&snapshot).is_ok()))
    }

    fn commit_empty(&self) -> io::Result<bool> {
        let info = serde_json::json!({
            "operation": "VACUUM END",
            "operationParameters": {"status": "COMPLETED"},
            "isBlindAppend": true,
        });
        let now_ms = chrono::Utc::now().timestamp_millis();
        self.put_next(&info_line(self, info, now_ms).map_err(into_io)?)
    }

    fn checkpoint(
        &self,
        version: u64,
        keeps: &mut dyn FnMut(&Transaction) -> bool,
    ) -> io::Result<()> {
        let Some(snapshot) = &self.earlier(version)? else {
            return Ok(());
        };
        if snapshot.log_segment().checkpoint_version == Some(version) {
            return self.repair_hint(version);
        }
        let (bytes, rows) = self.encode_checkpoint(snapshot, keeps).map_err(into_io)?;

        // A rival's checkpoint may have other ids, and a reader may know its size already.
        if !self.folder.put_new(&checkpoint_name(version), &bytes)? {
            return Ok(());
        }
        if version < self.current()?.version() && self.hinted_version()? > Some(version) {
            return Ok(());
        }
        self.write_hint(version, rows.try_into().unwrap_or(i64::MAX), &bytes)
    }
}

impl Log {
    /// Makes the hint name a checkpoint, whose writer may have died before it could.
    fn repair_hint(&self, version: u64) -> io::Result<()> {
        if self
            .hinted_version()?
            .is_none_or(|hinted| hinted >= version)
        {
            return Ok(());
        }
        let Some(bytes) = self.folder.get(&checkpoint_name(version))? else {
            return Ok(());
        };
        let bytes = Bytes::from(bytes);
        let footer = ParquetMetaDataReader::new()
            .parse_and_finish(&bytes)
            .map_err(io::Error::other)?;
        self.write_hint(version, footer.file_metadata().num_rows(), &bytes)
    }

    fn write_hint(&self, version: u64, rows: i64, checkpoint: &[u8]) -> io::Result<()> {
        let hint =
            serde_json::json!({"version": version, "size": rows, "sizeInBytes": checkpoint.len()});
        self.folder
            .put(LAST_CHECKPOINT, hint.to_string().as_bytes())
    }

    fn hinted_version(&self) -> io::Result<Option<u64>> {
        let json = self.folder.get(LAST_CHECKPOINT)?;
        Ok(json.and_then(|json| Some(serde_json::from_slice::<Hint>(&json).ok()?.version)))
    }

    pub(super) fn current(&self) -> io::Result<&SnapshotRef> {
        self.snapshot
            .as_ref()
            .ok_or_else(|| io::Error::other("it has no Delta log"))
    }

    /// Returns `None` if the log of that version has been cleaned.
    pub(super) fn earlier(&self, version: u64) -> io::Result<Option<SnapshotRef>> {
        let current = self.current()?;
        if version == current.version() {
            return Ok(Some(current.clone()));
        }
        let built = Snapshot::builder_for(ROOT)
            .at_version(version)
            .build(&self.engine);
        match built.map_err(kernel_error).map_err(without_backtrace) {
            Ok(snapshot) => normalize(snapshot).map(Some).map_err(into_io),
            Err(KernelError::IOError(error)) => Err(error),
            // The kernel has many errors for a log that begins too late.
            Err(_) => Ok(None),
        }
    }

    fn files_in(&self, snapshot: &SnapshotRef) -> KernelResult<Vec<String>> {
        let mut uris = Vec::new();
        for_each_file(snapshot, &self.engine, None, |file: FileAction| {
            uris.extend(file.into_uris()?);
            Ok(())
        })?;
        Ok(uris)
    }

    fn tombstones_in(&self, snapshot: &SnapshotRef) -> KernelResult<Vec<Tombstone>> {
        let schema = get_commit_schema().project(&["remove"])?;
        let mut tombstones = Vec::new();
        for batch in snapshot.log_segment().read_actions(&self.engine, schema)? {
            let rows = FilteredEngineData::with_all_rows_selected(batch?.actions);
            let actions = decode_rows::<Action>(rows)?;
            for file in actions.into_iter().filter_map(|action| action.remove) {
                let removed_ms = file.deletion_timestamp;
                let uris = file.into_uris()?.into_iter();
                tombstones.extend(uris.map(|uri| Tombstone { uri, removed_ms }));
            }
        }
        Ok(tombstones)
    }

    fn small_files_in(&self, snapshot: &SnapshotRef, bytes: u64) -> KernelResult<Vec<u64>> {
        let scan = scan_files(snapshot, None)?;
        let mut counts = HashMap::new();
        for batch in scan.scan_metadata(&self.engine).map_err(kernel_error)? {
            for file in batch
                .map_err(kernel_error)?
                .visit_scan_files(Vec::new(), Vec::push)?
            {
                if file.size.unsigned_abs() < bytes {
                    *counts
                        .entry(BTreeMap::from_iter(file.partition_values))
                        .or_insert(0) += 1;
                }
            }
        }
        Ok(counts.into_values().collect())
    }

    /// Returns a checkpoint and the number of its rows. The kernel's own would keep every id.
    fn encode_checkpoint(
        &self,
        snapshot: &SnapshotRef,
        keeps: &mut dyn FnMut(&Transaction) -> bool,
    ) -> KernelResult<(Vec<u8>, usize)> {
        let checkpoint = without_rules(snapshot)?
            .create_checkpoint_writer(&self.engine)
            .map_err(kernel_error)?;
        let mut batches = checkpoint.checkpoint_data(&self.engine)?.map(|data| {
            filter_transactions(&record_batch(data?.apply_selection_vector()?)?, keeps)
        });
        let first = batches
            .next()
            .ok_or_else(|| KernelError::generic("it has no actions"))??;

        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
        let options = writer_options().with_properties(properties.build());
        let mut writer = ArrowWriter::try_new_with_options(Vec::new(), first.schema(), options)?;
        let mut rows = 0;
        for batch in iter::once(Ok(first)).chain(batches) {
            let batch = batch?;
            rows += batch.num_rows();
            writer.write(&batch)?;
        }
        Ok((writer.into_inner()?, rows))
    }
}

fn checkpoint_name(version: u64) -> String {
    format!("_delta_log/{version:020}.checkpoint.parquet")
}

fn filter_transactions(
    actions: &RecordBatch,
    keeps: &mut dyn FnMut(&Transaction) -> bool,
) -> KernelResult<RecordBatch> {
    let Some(column) = actions
        .column_by_name("txn")
        .and_then(AsArray::as_struct_opt)
    else {
        return Ok(actions.clone());
    };
    let kept: Vec<bool> = (0..column.len())
        .map(|row| transaction_in(column, row).is_none_or(|transaction| keeps(&transaction)))
        .collect();
    Ok(filter_record_batch(actions, &BooleanArray::from(kept))?)
}

fn transaction_in(column: &StructArray, row: usize) -> Option<Transaction> {
    if column.is_null(row) {
        return None;
    }
    let applications = column.column_by_name("appId")?.as_string_opt::<i32>()?;
    let ids = column
        .column_by_name("version")?
        .as_primitive_opt::<Int64Type>()?;
    let times = column
        .column_by_name("lastUpdated")?
        .as_primitive_opt::<Int64Type>()?;
    Some(Transaction {
        application: applications.value(row).to_owned(),
        id: ids.value(row),
        updated_ms: times.is_valid(row).then(|| times.value(row)),
    })
}

fn commit_contents(actions: Vec<Action>) -> KernelResult<CommitContents> {
    // The files of a commit that has lost its lines would look as if no version had named them.
    if actions.is_empty() {
        return Err(KernelError::MalformedJson(serde::de::Error::custom(
            "it is empty",
        )));
    }
    let mut contents = CommitContents::default();
    for action in actions {
        let condition = action.commit_info["operationParameters"]["predicate"].as_str();
        contents.shows_removed_values |= condition.is_some_and(|text| !["", "[]"].contains(&text))
            || action
                .remove
                .as_ref()
                .is_some_and(|file| file.changes_rows() && file.shows_values());
        for file in [action.add, action.remove, action.cdc]
            .into_iter()
            .flatten()
        {
            contents.uris.extend(file.into_uris()?);
        }
        contents
            .transactions
            .extend(action.txn.map(|txn| Transaction {
                application: txn.app_id,
                id: txn.version,
                updated_ms: txn.last_updated,
            }));
    }
    Ok(contents)
}
