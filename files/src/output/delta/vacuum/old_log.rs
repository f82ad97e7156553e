//! Cleans the log before the oldest version that its retention keeps.
//!
//! That version gets a checkpoint first, because a quiet table may never get one otherwise. Its own
//! commit stays, unless the table's last change was a removal: `delete ... where email = 'x'` would
//! then show the address for ever. Readers need the commit of the newest version, so an empty
//! version is added before that one goes.
//!
//! If only a few appends follow an existing checkpoint, the log begins with that one instead.

use std::io;
use std::ops::RangeInclusive;

use vivat_engine::delta_log::DeltaLog;
use vivat_engine::delta_upkeep::Retention;
use vivat_shared::delta::{commit_name, log_version};

use super::inventory::Inventory;
use crate::output::delta::{DeltaTable, Exclusion};
use crate::output::faults::point;

/// So many expired appends are not worth another checkpoint, which lists all files of the table.
const EXPIRED_APPENDS_MAX: u64 = 9;

/// The part of a log that has expired.
pub(super) struct OldLog {
    /// The version with whose checkpoint the log begins afterwards.
    checkpoint: u64,
    /// The oldest comes first, so that the log never has a gap.
    files: Vec<String>,
    /// The commit of the checkpoint's version goes, too.
    erases_commit: bool,
}

impl OldLog {
    /// Returns `None` if nothing is older than both retentions and than the oldest kept version.
    pub(super) fn find(
        inventory: &Inventory,
        retention: Retention,
        oldest_kept: u64,
    ) -> io::Result<Option<Self>> {
        let start_ms = retention
            .log
            .map(|span| inventory.time_before(span.max(retention.files)));
        let Some(version) = start_ms.and_then(|start_ms| inventory.version_at(start_ms)) else {
            return Ok(None);
        };
        let (log, version) = (&inventory.log, version.min(oldest_kept));
        let checkpoint = match log.checkpoint_up_to(version)? {
            Some(existing) if has_only_few_appends(log.as_ref(), existing..=version)? => existing,
            _ if log.can_checkpoint(version)? => version,
            existing => existing.unwrap_or(0),
        };

        let files: Vec<String> = inventory
            .listed
            .iter()
            .filter(|entry| log_version(&entry.name).is_some_and(|version| version < checkpoint))
            .map(|entry| entry.name.clone())
            .collect();
        // A killed attempt may have added the empty version already.
        let erases_commit = match &log.commits(&[checkpoint, checkpoint + 1])?[..] {
            [Some(own), next] => {
                own.shows_removed_values && next.as_ref().is_none_or(|next| next.uris.is_empty())
            }
            _ => false,
        };
        Ok((erases_commit || !files.is_empty()).then_some(Self {
            checkpoint,
            files,
            erases_commit,
        }))
    }

    pub(super) fn count(&self) -> u64 {
        self.files.len() as u64 + u64::from(self.erases_commit)
    }

    /// Writes what stands in for the old log. Returns the files that may then be deleted, and the
    /// empty version if it has added one.
    pub(super) fn replace(
        mut self,
        table: &DeltaTable,
        log: &mut dyn DeltaLog,
    ) -> io::Result<(Vec<String>, Option<u64>)> {
        point("checkpoint-write")?;
        table.gate.pass()?;
        if log.can_checkpoint(self.checkpoint)? {
            table.write_checkpoint(log, self.checkpoint)?;
        }

        // Only a checkpoint that was read back counts.
        let newest = log.refresh()?;
        let readable = log.checkpoint_up_to(self.checkpoint)?;
        self.files.retain(|name| log_version(name) < readable);
        if !self.erases_commit || readable != Some(self.checkpoint) {
            return Ok((self.files, None));
        }

        let added = if newest == readable {
            self.add_empty_version(table, log)?
        } else {
            None
        };
        if added.is_some() || newest > readable {
            self.files.push(commit_name(self.checkpoint));
        }
        Ok((self.files, added))
    }

    /// Returns `None` if a rival was faster, or if this job may not commit to the table.
    fn add_empty_version(&self, table: &DeltaTable, log: &dyn DeltaLog) -> io::Result<Option<u64>> {
        // A vacuum may run beside loads, so it never writes where it could replace their commits.
        if table.store.exclusion()? != Exclusion::All && !table.output.is_single_writer {
            return Ok(None);
        }
        let Ok(writer) = table.claim(Some(self.checkpoint)) else {
            return Ok(None);
        };
        if !log.can_checkpoint(self.checkpoint)? || !log.commit_empty()? {
            return Ok(None);
        }
        table.record_commit(&writer)?;
        Ok(Some(writer.version))
    }
}

/// Returns true if these versions are few, and neither their commits nor the checkpoint of the
/// first can show an erased value.
fn has_only_few_appends(log: &dyn DeltaLog, versions: RangeInclusive<u64>) -> io::Result<bool> {
    let (first, last) = (*versions.start(), *versions.end());
    if last - first > EXPIRED_APPENDS_MAX
        || log.has_tombstones_at(first)?
        || log.has_tombstones_at(last)?
    {
        return Ok(false);
    }
    let commits = log.commits(&versions.collect::<Vec<_>>())?;
    Ok(commits
        .iter()
        .flatten()
        .all(|commit| !commit.shows_removed_values))
}
