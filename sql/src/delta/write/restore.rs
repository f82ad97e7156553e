//! Finds and encodes the actions that return a table to an earlier version.
//!
//! Files and columns go back. The protocol and the properties stay the newest, so that a restore
//! never takes a protection away. A change feed needs no files for this: its readers take the
//! rows of the added and removed files.

use std::collections::BTreeMap;
use std::io;

use delta_kernel::scan::StatsOptions;
use delta_kernel::table_features::TableFeature;
use delta_kernel::{KernelError, KernelResult, SnapshotRef};
use serde::Deserialize;
use serde_json::{Value, json};
use vivat_engine::delta_restore::{LogRestore, Rollback, RollbackRefusal};
use vivat_shared::details::Restored;

use super::actions::{assigns_row_ids, info_line, line, metadata_line, remove, transaction_lines};
use super::changes::{BATCH_VERSIONS, RESTORED_LEDGER};
use super::log::{Log, into_io};
use super::protocol::{self, Features};
use super::replay::{Action, FileAction, decode_rows, plain_path, read_versions};
use super::schema::from_snapshot;
use super::storage::commit_name;
use crate::delta::errors::kernel_error;

/// The kernel's row of each file, by the file's path and its deletion vector.
type Files = BTreeMap<(String, String), Value>;

impl LogRestore for Log {
    fn version_at_time(&self, time_ms: i64, latest: u64) -> io::Result<Option<u64>> {
        let mut end = latest + 1;
        while end > 0 {
            let start = end.saturating_sub(BATCH_VERSIONS);
            let versions = (start..end).rev();
            for (version, actions) in versions
                .clone()
                .zip(read_versions(&*self.folder, versions)?)
            {
                let Some(actions) = actions else {
                    return Ok(None);
                };
                if self
                    .commit_time_ms(version, &actions)?
                    .is_some_and(|own_ms| own_ms <= time_ms)
                {
                    return Ok(Some(version));
                }
            }
            end = start;
        }
        Ok(None)
    }

    fn rollback(&self, version: u64) -> io::Result<Result<Rollback, RollbackRefusal>> {
        let current = self.current()?;
        if version > current.version() {
            return Ok(Err(RollbackRefusal::NoVersion));
        }
        let Some(earlier) = self.earlier(version)? else {
            return Ok(Err(RollbackRefusal::NoVersion));
        };
        let step = Step {
            log: self,
            current,
            earlier: &earlier,
        };
        match step.obstacle() {
            Some(obstacle) => Ok(Err(RollbackRefusal::Protected(obstacle))),
            None => step.encode().map(Ok).map_err(into_io),
        }
    }

    fn commit_rollback(
        &self,
        rollback: &Rollback,
        transactions: &[(String, i64)],
    ) -> io::Result<bool> {
        let report = &rollback.report;
        let mut info = json!({
            "operation": "RESTORE",
            "operationParameters": {"version": report.restored_version.to_string()},
            "operationMetrics": {
                "numRestoredFiles": report.added_files.to_string(),
                "numRemovedFiles": report.removed_files.to_string(),
            },
            "readVersion": report.previous_version,
            "isBlindAppend": false,
        });
        if !report.lacks_ledger {
            info[RESTORED_LEDGER] = report.restored_version.into();
        }
        let now_ms = chrono::Utc::now().timestamp_millis();
        let info = info_line(self, info, now_ms).map_err(into_io)?;
        self.put_next(&(info + &transaction_lines(transactions, now_ms) + &rollback.actions))
    }
}

impl Log {
    /// Returns the time that `describe history` shows, or else that of the commit's file.
    fn commit_time_ms(&self, version: u64, actions: &[Action]) -> io::Result<Option<i64>> {
        let stated = actions.iter().find_map(|action| {
            let info = &action.commit_info;
            info["inCommitTimestamp"]
                .as_i64()
                .or(info["timestamp"].as_i64())
        });
        if stated.is_some() {
            return Ok(stated);
        }
        Ok(self
            .folder
            .stat(&commit_name(version))?
            .map(|entry| entry.modified_ms))
    }
}

/// The two versions of a restore.
struct Step<'s> {
    log: &'s Log,
    current: &'s SnapshotRef,
    earlier: &'s SnapshotRef,
}

impl Step<'_> {
    fn changes_columns(&self) -> bool {
        from_snapshot(self.current) != from_snapshot(self.earlier)
    }

    fn obstacle(&self) -> Option<String> {
        let mut protecting = vec![TableFeature::AppendOnly];
        if self.changes_columns() {
            protecting.extend([TableFeature::ChangeDataFeed, TableFeature::ClusteredTable]);
        }
        if let Some(obstacle) = self.log.protection("Vivat cannot restore", &protecting) {
            return Some(obstacle);
        }
        if assigns_row_ids(self.current) {
            let feature = TableFeature::RowTracking;
            return Some(format!(
                "Vivat cannot restore a Delta table with the feature {feature}"
            ));
        }

        let version = self.earlier.version();
        if let Some(obstacle) = protocol::obstacle(self.earlier) {
            return Some(format!("in version {version}: {obstacle}"));
        }
        let table = self.current.table_configuration();
        Features::from_snapshot(self.earlier)
            .readers
            .iter()
            .find(|feature| !table.is_feature_supported(feature))
            .map(|feature| format!("it has dropped the feature {feature} since version {version}"))
    }

    fn encode(&self) -> KernelResult<Rollback> {
        let (present, wanted) = (self.files(self.current)?, self.files(self.earlier)?);
        let definition = from_snapshot(self.earlier);
        let now_ms = chrono::Utc::now().timestamp_millis();
        let mut report = Restored {
            restored_version: self.earlier.version(),
            previous_version: self.current.version(),
            changes_columns: self.changes_columns(),
            rows: wanted.values().map(count_rows).sum(),
            previous_rows: present.values().map(count_rows).sum(),
            ..Restored::default()
        };

        let (mut actions, mut needed_uris) = (String::new(), Vec::new());
        if report.changes_columns {
            actions += &metadata_line(self.log, &definition, now_ms);
        }
        for (_, file) in present.iter().filter(|(key, _)| !wanted.contains_key(*key)) {
            actions += &line("remove", &remove(file, now_ms, true));
            report.removed_files += 1;
        }
        for (_, file) in wanted.iter().filter(|(key, _)| !present.contains_key(*key)) {
            actions += &line("add", &add_again(file, &definition.partition_by));
            let named = FileAction::deserialize(file).map_err(KernelError::MalformedJson)?;
            needed_uris.extend(named.into_uris()?);
            report.added_files += 1;
        }
        report.changes_table = !actions.is_empty();
        Ok(Rollback {
            actions,
            needed_uris,
            deleted_keys: None,
            report,
        })
    }

    fn files(&self, snapshot: &SnapshotRef) -> KernelResult<Files> {
        let files = self.scan(snapshot, StatsOptions::json_only())?;
        if files.values().all(|file| file["stats"].is_string()) {
            return Ok(files);
        }
        // A checkpoint may have the statistics only as a struct.
        self.scan(snapshot, StatsOptions::all())
    }

    fn scan(&self, snapshot: &SnapshotRef, statistics: StatsOptions) -> KernelResult<Files> {
        let scan = snapshot
            .clone()
            .scan_builder()
            .with_stats(statistics)
            .without_row_transforms()
            .build()
            .map_err(kernel_error)?;
        let mut files = Files::new();
        for batch in scan.scan_metadata(&self.log.engine).map_err(kernel_error)? {
            for file in decode_rows::<Value>(batch.map_err(kernel_error)?.scan_files)? {
                let path = plain_path(file["path"].as_str().unwrap_or_default());
                files.insert((path, file["deletionVector"].to_string()), file);
            }
        }
        Ok(files)
    }
}

fn count_rows(file: &Value) -> Option<u64> {
    let statistics: Value = serde_json::from_str(file["stats"].as_str()?).ok()?;
    let deleted = file["deletionVector"]["cardinality"].as_u64().unwrap_or(0);
    statistics["numRecords"].as_u64()?.checked_sub(deleted)
}

fn add_again(file: &Value, partition_by: &[String]) -> Value {
    let constants = &file["fileConstantValues"];
    // Some readers need an entry for a null, too.
    let partition: BTreeMap<&String, &Value> = partition_by
        .iter()
        .map(|name| (name, &constants["partitionValues"][name]))
        .collect();
    let mut add = json!({
        "path": file["path"],
        "deletionVector": file["deletionVector"],
        "partitionValues": partition,
        "size": file["size"],
        "modificationTime": file["modificationTime"],
        "dataChange": true,
        "stats": file["stats"],
        "tags": constants["tags"],
        "clusteringProvider": constants["clusteringProvider"],
    });
    if let Some(fields) = add.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    add
}
