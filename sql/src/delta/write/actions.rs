//! Encodes a commit as the actions of a version.
//!
//! The kernel could do that, but it refuses columns like `Order Date` and most changes of a schema,
//! and asks every reader for protocol 3. A table made here needs only protocol 1, unless it has
//! times without a zone.

use std::collections::HashSet;

use datafusion::arrow::datatypes::DataType;
use delta_kernel::snapshot::SnapshotRef;
use delta_kernel::table_features::TableFeature;
use delta_kernel::{KernelError, KernelResult};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use vivat_engine::delta_log::{AddedFile, Commit, Removes};
use vivat_engine::table_files::{RewriteKind, TableDefinition};

use super::changes::{PRINTED_COLUMNS, READS_TABLE};
use super::log::Log;
use super::protocol::Features;
use super::replay::{for_each_file, plain_path};
use super::schema::{columns, from_snapshot};
use crate::delta::engine::DeltaEngine;
use crate::types::contains;

const ENGINE: &str = concat!("Vivat/", env!("CARGO_PKG_VERSION"));
/// The log names files by URIs, so the `%` of an escaped folder is escaped again.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'=')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_');

/// Returns the lines of the version after the one that `log` has read, or of version 0.
pub(super) fn encode(
    commit: &Commit,
    transactions: &[(String, i64)],
    log: &Log,
) -> KernelResult<String> {
    let snapshot = log.snapshot.as_ref();
    let mut encoder = Encoder {
        commit,
        snapshot,
        engine: &log.engine,
        now_ms: chrono::Utc::now().timestamp_millis(),
        lines: String::new(),
    };
    if snapshot.is_none_or(|snapshot| from_snapshot(snapshot) != commit.definition) {
        encoder.protocol()?;
        encoder.lines += &metadata_line(log, &commit.definition, encoder.now_ms);
    }
    encoder.lines += &transaction_lines(transactions, encoder.now_ms);
    let removed_files = encoder.removes()?;
    encoder.adds()?;

    let info = encoder.commit_info(removed_files);
    Ok(info_line(log, info, encoder.now_ms)? + &encoder.lines)
}

struct Encoder<'e> {
    commit: &'e Commit,
    snapshot: Option<&'e SnapshotRef>,
    engine: &'e DeltaEngine,
    now_ms: i64,
    lines: String,
}

impl Encoder<'_> {
    fn push(&mut self, kind: &str, action: &Value) {
        self.lines += &line(kind, action);
    }

    fn changes_rows(&self) -> bool {
        let rewrite = self.commit.rewrite();
        rewrite.is_none_or(|rewrite| rewrite.kind != RewriteKind::Optimize)
    }

    fn protocol(&mut self) -> KernelResult<()> {
        let has_local_times = columns(&self.commit.definition)?
            .fields()
            .iter()
            .any(|field| {
                contains(field.data_type(), |data_type| {
                    matches!(data_type, DataType::Timestamp(_, None))
                })
            });
        let protocol = match self.snapshot {
            None if has_local_times => Features::default().with_local_times().to_protocol(),
            None => json!({"minReaderVersion": 1, "minWriterVersion": 2}),
            Some(snapshot)
                if has_local_times
                    && !snapshot
                        .table_configuration()
                        .is_feature_supported(&TableFeature::TimestampWithoutTimezone) =>
            {
                Features::from_snapshot(snapshot)
                    .with_local_times()
                    .to_protocol()
            }
            Some(_) => return Ok(()),
        };
        self.push("protocol", &protocol);
        Ok(())
    }

    /// Returns the number of the removed files.
    fn removes(&mut self) -> KernelResult<usize> {
        let (Some(snapshot), Removes::All | Removes::Files(_)) =
            (self.snapshot, &self.commit.removes)
        else {
            return Ok(0);
        };
        let mut wanted: Option<HashSet<String>> = self.commit.rewrite().map(|rewrite| {
            rewrite
                .removed
                .iter()
                .map(|path| plain_path(path))
                .collect()
        });

        let mut count = 0;
        for_each_file(snapshot, self.engine, None, |file: Value| {
            let path = plain_path(file["path"].as_str().unwrap_or_default());
            if wanted.as_mut().is_none_or(|wanted| wanted.remove(&path)) {
                self.push("remove", &remove(&file, self.now_ms, self.changes_rows()));
                count += 1;
            }
            Ok(())
        })?;
        match wanted.iter().flatten().next() {
            Some(path) => Err(KernelError::generic(format!(
                "it no longer has {path}, which the job replaces: run the job again"
            ))),
            None => Ok(count),
        }
    }

    /// Adds the files, and gives their rows the next ids if the table tracks rows.
    fn adds(&mut self) -> KernelResult<()> {
        let Some(snapshot) = self.snapshot.filter(|snapshot| assigns_row_ids(snapshot)) else {
            for file in &self.commit.files {
                self.push("add", &self.add(file));
            }
            return Ok(());
        };

        let mut last_id = snapshot
            .reader()
            .get_row_tracking_high_water_mark(self.engine)?
            .unwrap_or(-1);
        for file in &self.commit.files {
            let mut add = self.add(file);
            add["baseRowId"] = json!(last_id + 1);
            add["defaultRowCommitVersion"] = json!(snapshot.version() + 1);
            self.push("add", &add);
            last_id += file.rows.cast_signed();
        }
        let mark = json!({"rowIdHighWaterMark": last_id}).to_string();
        let domain =
            json!({"domain": "delta.rowTracking", "configuration": mark, "removed": false});
        self.push("domainMetadata", &domain);
        Ok(())
    }

    fn add(&self, file: &AddedFile) -> Value {
        json!({
            "path": utf8_percent_encode(&file.entry.name, ESCAPED).to_string(),
            "partitionValues": file.facts.partition,
            "size": file.entry.bytes,
            "modificationTime": file.entry.modified_ms,
            "dataChange": self.changes_rows(),
            "stats": file.facts.statistics,
        })
    }

    fn commit_info(&self, removed_files: usize) -> Value {
        let commit = self.commit;
        let (operation, parameters) = operation(&commit.removes);
        let mut metrics = json!({
            "numOutputRows": commit.new_rows.to_string(),
            "numAddedFiles": commit.files.len().to_string(),
            "numRemovedFiles": removed_files.to_string(),
        });
        if let Some(rewrite) = commit.rewrite() {
            metrics["numDeletedRows"] = rewrite.deleted_rows.to_string().into();
            metrics["numCopiedRows"] = rewrite.copied_rows.to_string().into();
            if rewrite.kind == RewriteKind::Merge {
                let replaced = rewrite.merged.replaced_rows;
                for (name, rows) in [
                    (
                        "numTargetRowsInserted",
                        commit.new_rows.saturating_sub(replaced),
                    ),
                    ("numTargetRowsUpdated", replaced),
                    (
                        "numTargetRowsDeleted",
                        rewrite.deleted_rows.saturating_sub(replaced),
                    ),
                ] {
                    metrics[name] = rows.to_string().into();
                }
            }
        }

        let mut info = json!({
            "operation": operation,
            "operationParameters": parameters,
            "operationMetrics": metrics,
            "isBlindAppend": matches!(commit.removes, Removes::Nothing) && !commit.reads_table,
        });
        if commit.reads_table {
            info[READS_TABLE] = true.into();
        }
        for spelling in &commit.spellings {
            info[PRINTED_COLUMNS][&spelling.name] = spelling.is_printed.into();
        }
        info
    }
}

/// Returns the name and the parameters that other writers give the same operation.
fn operation(removes: &Removes) -> (&'static str, Value) {
    match removes {
        Removes::Nothing => ("WRITE", json!({"mode": "Append"})),
        Removes::All => ("WRITE", json!({"mode": "Overwrite"})),
        Removes::Files(rewrite) => match rewrite.kind {
            RewriteKind::Delete => ("DELETE", json!({"predicate": rewrite.condition})),
            RewriteKind::Replace => (
                "WRITE",
                json!({"mode": "Overwrite", "predicate": rewrite.condition}),
            ),
            RewriteKind::Merge => ("MERGE", json!({"predicate": rewrite.condition})),
            RewriteKind::Optimize => ("OPTIMIZE", json!({})),
        },
    }
}

pub(super) fn assigns_row_ids(snapshot: &SnapshotRef) -> bool {
    snapshot
        .table_configuration()
        .is_feature_supported(&TableFeature::RowTracking)
        && snapshot.table_properties().row_tracking_suspended != Some(true)
}

/// Readers know a file by its path and its deletion vector, so the action repeats both.
pub(super) fn remove(file: &Value, now_ms: i64, changes_rows: bool) -> Value {
    let constants = &file["fileConstantValues"];
    let mut remove = json!({
        "path": file["path"],
        "deletionVector": file["deletionVector"],
        "deletionTimestamp": now_ms,
        "dataChange": changes_rows,
        "extendedFileMetadata": true,
        "size": file["size"],
        "partitionValues": constants["partitionValues"],
        "tags": constants["tags"],
        "baseRowId": constants["baseRowId"],
        "defaultRowCommitVersion": constants["defaultRowCommitVersion"],
    });
    if let Some(fields) = remove.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    remove
}

/// Returns an action as a line of the log.
pub(super) fn line(kind: &str, action: &Value) -> String {
    format!("{{\"{kind}\":{action}}}\n")
}

pub(super) fn transaction_lines(transactions: &[(String, i64)], now_ms: i64) -> String {
    transactions
        .iter()
        .map(|(application, version)| {
            let id = json!({"appId": application, "version": version, "lastUpdated": now_ms});
            line("txn", &id)
        })
        .collect()
}

/// Returns the line that sets the columns. A table keeps its id, name, description and properties.
pub(super) fn metadata_line(log: &Log, definition: &TableDefinition, now_ms: i64) -> String {
    let mut metadata = match &log.snapshot {
        Some(snapshot) => json!(snapshot.table_configuration().metadata()),
        None => json!({
            "id": uuid::Uuid::new_v4().to_string(),
            "format": {"provider": "parquet", "options": {}},
            "createdTime": now_ms,
        }),
    };
    metadata["configuration"] = json!(log.stated);
    metadata["schemaString"] = json!(definition.schema);
    metadata["partitionColumns"] = json!(definition.partition_by);
    line("metaData", &metadata)
}

/// Returns the first line of the next version: `info`, with its time and its writer.
pub(super) fn info_line(log: &Log, mut info: Value, now_ms: i64) -> KernelResult<String> {
    info["timestamp"] = now_ms.into();
    info["engineInfo"] = ENGINE.into();
    info["txnId"] = uuid::Uuid::new_v4().to_string().into();
    if let Some(snapshot) = &log.snapshot
        && let Some(last_ms) = snapshot.reader().get_in_commit_timestamp(&log.engine)?
    {
        info["inCommitTimestamp"] = now_ms.max(last_ms.saturating_add(1)).into();
    }
    Ok(line("commitInfo", &info))
}
