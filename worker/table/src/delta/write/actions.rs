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
use vivat_engine::table_files::RewriteKind;

use super::changes::READS_TABLE;
use super::replay::{for_each_file, plain_path};
use super::schema::{columns, from_snapshot};
use crate::delta::engine::DeltaEngine;
use crate::types::contains;

const ENGINE: &str = concat!("Vivat/", env!("CARGO_PKG_VERSION"));
const LOCAL_TIMES: &str = "timestampNtz";
/// The log names files by URIs, so the `%` of an escaped folder is escaped again.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'=')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_');

/// Returns the lines of the version after `snapshot`, or of version 0.
pub(super) fn encode(
    commit: &Commit,
    transactions: &[(String, i64)],
    snapshot: Option<&SnapshotRef>,
    engine: &DeltaEngine,
) -> KernelResult<String> {
    let mut encoder = Encoder {
        commit,
        snapshot,
        engine,
        now_ms: chrono::Utc::now().timestamp_millis(),
        lines: String::new(),
    };
    if snapshot.is_none_or(|snapshot| from_snapshot(snapshot) != commit.definition) {
        encoder.protocol()?;
        encoder.metadata()?;
    }
    for (application, version) in transactions {
        let id = json!({"appId": application, "version": version, "lastUpdated": encoder.now_ms});
        encoder.push("txn", &id);
    }
    let removed_files = encoder.removes()?;
    encoder.adds()?;

    let info = encoder.commit_info(removed_files)?;
    Ok(format!(
        "{}\n{}",
        json!({"commitInfo": info}),
        encoder.lines
    ))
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
        self.lines
            .extend(["{\"", kind, "\":", &action.to_string(), "}\n"]);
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
        let protocol = match self.snapshot.map(|snapshot| snapshot.table_configuration()) {
            None if has_local_times => with_local_times(&Value::Null),
            None => json!({"minReaderVersion": 1, "minWriterVersion": 2}),
            Some(table)
                if has_local_times
                    && !table.is_feature_supported(&TableFeature::TimestampWithoutTimezone) =>
            {
                with_local_times(&json!(table.protocol()))
            }
            Some(_) => return Ok(()),
        };
        self.push("protocol", &protocol);
        Ok(())
    }

    /// A table keeps its id and its properties when its columns change.
    fn metadata(&mut self) -> KernelResult<()> {
        let mut metadata = match self.snapshot {
            Some(snapshot) => serde_json::to_value(snapshot.table_configuration().metadata())
                .map_err(KernelError::MalformedJson)?,
            None => json!({
                "id": uuid::Uuid::new_v4().to_string(),
                "format": {"provider": "parquet", "options": {}},
                "createdTime": self.now_ms,
                "configuration": {},
            }),
        };
        metadata["schemaString"] = json!(self.commit.definition.schema);
        metadata["partitionColumns"] = json!(self.commit.definition.partition_by);
        self.push("metaData", &metadata);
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
                self.push("remove", &self.remove(&file));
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

    /// Readers know a file by its path and its deletion vector, so the action repeats both.
    fn remove(&self, file: &Value) -> Value {
        let constants = &file["fileConstantValues"];
        let mut remove = json!({
            "path": file["path"],
            "deletionVector": file["deletionVector"],
            "deletionTimestamp": self.now_ms,
            "dataChange": self.changes_rows(),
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

    /// Adds the files, and gives their rows the next ids if the table tracks rows.
    fn adds(&mut self) -> KernelResult<()> {
        let Some(snapshot) = self.snapshot.filter(|snapshot| assigns_row_ids(snapshot)) else {
            for file in &self.commit.files {
                self.push("add", &self.add(file));
            }
            return Ok(());
        };

        let mut last_id = snapshot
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

    fn commit_info(&self, removed_files: usize) -> KernelResult<Value> {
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
        }

        let mut info = json!({
            "timestamp": self.now_ms,
            "engineInfo": ENGINE,
            "txnId": uuid::Uuid::new_v4().to_string(),
            "operation": operation,
            "operationParameters": parameters,
            "operationMetrics": metrics,
            "isBlindAppend": matches!(commit.removes, Removes::Nothing) && !commit.reads_table,
        });
        if commit.reads_table {
            info[READS_TABLE] = true.into();
        }
        if let Some(snapshot) = self.snapshot
            && let Some(last_ms) = snapshot.get_in_commit_timestamp(self.engine)?
        {
            info["inCommitTimestamp"] = self.now_ms.max(last_ms.saturating_add(1)).into();
        }
        Ok(info)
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
            RewriteKind::Optimize => ("OPTIMIZE", json!({})),
        },
    }
}

fn assigns_row_ids(snapshot: &SnapshotRef) -> bool {
    snapshot
        .table_configuration()
        .is_feature_supported(&TableFeature::RowTracking)
        && snapshot.table_properties().row_tracking_suspended != Some(true)
}

/// Returns a protocol that allows times without a zone. It lists what the old versions implied.
fn with_local_times(old: &Value) -> Value {
    let [mut readers, mut writers] = ["readerFeatures", "writerFeatures"]
        .map(|list| old[list].as_array().cloned().unwrap_or_default());
    if old["minReaderVersion"] == 2 {
        readers.extend(
            writers
                .iter()
                .find(|feature| *feature == "columnMapping")
                .cloned(),
        );
    }
    if old["minWriterVersion"] == 2 {
        writers.extend(["appendOnly".into(), "invariants".into()]);
    }
    readers.push(LOCAL_TIMES.into());
    writers.push(LOCAL_TIMES.into());
    json!({
        "minReaderVersion": 3,
        "minWriterVersion": 7,
        "readerFeatures": readers,
        "writerFeatures": writers,
    })
}
