//! Finds in a log what other writers have done. The caller decides what follows from it.

use std::collections::HashSet;

use delta_kernel::snapshot::SnapshotRef;
use delta_kernel::{KernelError, KernelResult};
use serde_json::Value;
use vivat_engine::delta_log::{BreakKind, LedgerBreak, RivalChange, TableFolder};
use vivat_engine::table_files::{Rewrite, RewriteKind};

use super::reach;
use super::replay::{FileAction, for_each_file, plain_path, read_versions};
use crate::delta::engine::DeltaEngine;

/// In the `commitInfo` of a query that has read the table which it writes.
pub(crate) const READS_TABLE: &str = "vivatReadsTable";
/// In the `commitInfo` of a query with a [`vivat_shared::details::ColumnSpelling`]: each of those.
pub(crate) const PRINTED_COLUMNS: &str = "vivatPrintedColumns";
/// In the `commitInfo` of a restore that has also restored the ledger: the version of that.
pub(super) const RESTORED_LEDGER: &str = "vivatRestoredLedger";
/// How many versions are fetched at once.
pub(super) const BATCH_VERSIONS: u64 = 16;
/// How far back a load looks for the load before it.
const LOOK_BACK_VERSIONS: u64 = 256;

/// Returns what has happened after a version, up to `snapshot`.
pub(super) fn since(
    folder: &dyn TableFolder,
    engine: &DeltaEngine,
    snapshot: &SnapshotRef,
    mut version: u64,
    rewrite: Option<&Rewrite>,
) -> KernelResult<Vec<RivalChange>> {
    if version > snapshot.version() {
        return Ok(vec![RivalChange::Unknown]);
    }
    let mut actions = Vec::new();
    while version < snapshot.version() {
        let last = snapshot.version().min(version + BATCH_VERSIONS);
        for found in read_versions(folder, version + 1..=last).map_err(KernelError::IOError)? {
            let Some(found) = found else {
                return Ok(vec![RivalChange::Unknown]);
            };
            actions.extend(found);
        }
        version = last;
    }

    let mut changes = Vec::new();
    if actions.iter().any(|action| action.protocol.is_some()) {
        changes.push(RivalChange::Protocol);
    }
    let adds = actions.iter().filter_map(|action| action.add.as_ref());
    let removes = actions.iter().filter_map(|action| action.remove.as_ref());
    if adds
        .clone()
        .chain(removes.clone())
        .any(|file| file.changes_rows())
    {
        changes.push(RivalChange::Rows);
    }
    let Some(rewrite) = rewrite else {
        return Ok(changes);
    };

    // A new deletion vector removes the file with its old one.
    let removed: HashSet<String> = removes.map(|file| plain_path(&file.path)).collect();
    let added: HashSet<String> = adds
        .filter(|file| file.changes_rows())
        .map(|file| plain_path(&file.path))
        .collect();
    if rewrite
        .removed
        .iter()
        .chain(&rewrite.merged.newer_files)
        .any(|path| removed.contains(&plain_path(path)))
    {
        changes.push(RivalChange::RemovedFile);
    } else if rewrite.kind != RewriteKind::Optimize
        && !added.is_empty()
        // If a new file is gone again, a compaction may have put its rows into any other.
        && (!added.is_disjoint(&removed) || may_match(snapshot, engine, rewrite, &added)?)
    {
        changes.push(RivalChange::MatchingRows);
    }
    Ok(changes)
}

/// Returns false if partitions and statistics show that no row of these files matches.
fn may_match(
    snapshot: &SnapshotRef,
    engine: &DeltaEngine,
    rewrite: &Rewrite,
    paths: &HashSet<String>,
) -> KernelResult<bool> {
    let Some(predicate) = rewrite.reach.as_deref().and_then(reach::decode) else {
        return Ok(true);
    };
    let mut matches = false;
    for_each_file(snapshot, engine, Some(predicate), |file: FileAction| {
        matches |= paths.contains(&plain_path(&file.path));
        Ok(())
    })?;
    Ok(matches)
}

/// Goes back from `latest` to the version that has named the last ledger of `application`.
pub(super) fn ledger_break(
    folder: &dyn TableFolder,
    latest: u64,
    application: &str,
) -> std::io::Result<Option<LedgerBreak>> {
    let mut version = latest + 1;
    while version > latest.saturating_sub(LOOK_BACK_VERSIONS) {
        // Mostly the latest version is a load, so the batches begin small.
        let batch = (latest + 1 - version).clamp(1, BATCH_VERSIONS);
        let found = read_versions(folder, version.saturating_sub(batch)..=version - 1)?;
        for actions in found.into_iter().rev() {
            version -= 1;
            let Some(actions) = actions else {
                return Ok(None);
            };
            // After our own restore, the ledger fits as well as it did in the restored version.
            let restored = actions
                .iter()
                .find_map(|action| action.commit_info[RESTORED_LEDGER].as_u64());
            if let Some(restored) = restored.filter(|restored| *restored < version) {
                version = restored + 1;
                break;
            }
            let names_ledger = actions
                .iter()
                .filter_map(|action| action.txn.as_ref())
                .any(|txn| txn.app_id == application);
            // An overwrite that has left no rows has rightly forgotten the loaded files.
            let may_keep_rows = names_ledger && actions.iter().any(|action| action.add.is_some());
            let kind = actions
                .iter()
                .find_map(|action| break_kind(&action.commit_info, may_keep_rows));
            if kind.is_some() || names_ledger {
                return Ok(kind.map(|kind| LedgerBreak { version, kind }));
            }
        }
    }
    Ok(None)
}

/// Returns the version to which a restore has returned. Writers state it as a text or as a number.
pub(crate) fn restored_version(info: &Value) -> Option<u64> {
    if info["operation"] != "RESTORE" {
        return None;
    }
    let version = &info["operationParameters"]["version"];
    version.as_u64().or_else(|| version.as_str()?.parse().ok())
}

fn break_kind(info: &Value, may_keep_rows: bool) -> Option<BreakKind> {
    let operation = info["operation"].as_str()?;
    let parameters = &info["operationParameters"];
    let overwrites = operation.contains("REPLACE TABLE")
        || parameters["mode"] == "Overwrite" && parameters["predicate"].is_null();

    let engine = info["engineInfo"].as_str().unwrap_or_default();
    if engine.starts_with("Vivat/") {
        let is_rewrite = may_keep_rows && overwrites && info[READS_TABLE] == true;
        return is_rewrite.then_some(BreakKind::Rewrite);
    }
    if operation == "RESTORE" {
        return Some(BreakKind::Restore(restored_version(info)));
    }
    overwrites.then_some(BreakKind::Overwrite)
}
