//! Tells the kept versions of a table from the earlier ones, and what each of them names.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::time::Duration;

use vivat_engine::delta_log::{DeltaLog, Entry};

use super::data_files::{NamedFiles, resolve};
use crate::output::delta::checkpoint::JOB_AGE_MS_MAX;
use crate::output::delta::deleted_keys::{NamedLists, list_name};
use crate::output::delta::intents::Intent;
use crate::output::delta::writer::{RECEIPT_FOLDER, receipt_name};
use crate::output::delta::{PENDING_FOLDER, ledger};

/// How many commits are in memory at once.
const COMMITS_AT_ONCE: usize = 64;

/// The folder and the log of a table, as one attempt has found them.
pub(super) struct Inventory {
    pub log: Box<dyn DeltaLog>,
    pub newest: u64,
    /// All files, by name.
    pub listed: Vec<Entry>,
    /// When each version was committed. Those after the listing are missing.
    pub committed_ms: BTreeMap<u64, i64>,
    /// The store's time before the listing.
    pub now_ms: i64,
}

/// What the versions of a log name.
#[derive(Default)]
pub(super) struct References {
    pub files: NamedFiles,
    pub kept_ledgers: HashSet<i64>,
    pub earlier_ledgers: HashSet<i64>,
    pub key_lists: NamedLists,
}

impl Inventory {
    pub(super) fn time_before(&self, span: Duration) -> i64 {
        self.now_ms
            .saturating_sub(span.as_millis().try_into().unwrap_or(i64::MAX))
    }

    /// Returns the version that was the newest at a time, or `None` if the log begins later. If
    /// the times of commits are out of order, it errs towards an earlier version.
    pub(super) fn version_at(&self, time_ms: i64) -> Option<u64> {
        self.committed_ms
            .iter()
            .take_while(|(_, committed_ms)| **committed_ms <= time_ms)
            .map(|(version, _)| *version)
            .last()
    }

    /// Reads the whole log. A file of a kept version is in the newest one, or a commit after the
    /// oldest kept one has removed it.
    pub(super) fn references(&self, oldest: Option<u64>, start_ms: i64) -> io::Result<References> {
        let (log, mut found) = (&self.log, References::default());
        found.files.kept.extend(log.live_files()?);
        found
            .kept_ledgers
            .extend(log.transaction(ledger::APPLICATION)?);
        let mut versions: Vec<u64> = self.committed_ms.keys().copied().collect();
        if let Some(version) = oldest.or(versions.first().copied()) {
            found
                .kept_ledgers
                .extend(log.transaction_at(version, ledger::APPLICATION)?);
        }

        versions.extend(versions.last().map_or(self.newest, |last| last + 1)..=self.newest);
        let first_kept = oldest.map_or(0, |oldest| oldest + 1);
        let mut missing_commits = self.newest + 1 - first_kept;
        for versions in versions.chunks(COMMITS_AT_ONCE) {
            for (version, commit) in versions.iter().zip(log.commits(versions)?) {
                let Some(commit) = commit else {
                    continue;
                };
                found
                    .key_lists
                    .add(&commit.transactions, *version >= first_kept);
                let ledgers = commit
                    .transactions
                    .iter()
                    .filter(|transaction| transaction.application == ledger::APPLICATION)
                    .map(|transaction| transaction.id);
                if *version >= first_kept {
                    missing_commits -= 1;
                    found.files.kept.extend(commit.uris);
                    found.kept_ledgers.extend(ledgers);
                } else {
                    found.files.earlier.extend(commit.uris);
                    found.earlier_ledgers.extend(ledgers);
                }
            }
        }

        // Where the log was cleaned within the retention, only the writers' own times are left.
        for tombstone in log.tombstones()? {
            let is_recent = tombstone
                .removed_ms
                .is_none_or(|removed_ms| removed_ms > start_ms);
            if missing_commits > 0 && is_recent {
                found.files.kept.insert(tombstone.uri);
            } else {
                found.files.earlier.insert(tombstone.uri);
            }
        }
        Ok(found)
    }

    /// Returns the old notes of jobs, and the old receipts of all commits but the last.
    pub(super) fn notes_before(&self, time_ms: i64) -> Vec<String> {
        let last_receipt = receipt_name(self.newest);
        self.listed
            .iter()
            .filter(|entry| entry.modified_ms < time_ms && entry.name != last_receipt)
            .filter(|entry| {
                entry.name.starts_with(PENDING_FOLDER) || entry.name.starts_with(RECEIPT_FOLDER)
            })
            .map(|entry| entry.name.clone())
            .collect()
    }

    /// Returns the earliest version to which an unfinished restore returns, by these notes.
    pub(super) fn restored_version(&self, notes: &[Entry]) -> Option<u64> {
        notes
            .iter()
            .filter(|note| note.modified_ms >= self.now_ms - JOB_AGE_MS_MAX)
            .filter_map(|note| match Intent::from_note(note)? {
                Intent::Restore { version, next } => (next > self.newest).then_some(version),
                Intent::Vacuum { .. } => None,
            })
            .min()
    }

    /// Reads the versions that have come meanwhile. Returns true if one may name any of the files.
    pub(super) fn is_any_named_again(&mut self, files: &[String]) -> io::Result<bool> {
        let latest = self.log.refresh()?.unwrap_or(0);
        let versions: Vec<u64> = (self.newest + 1..=latest).collect();
        let mut named = HashSet::new();
        for commit in self.log.commits(&versions)? {
            let Some(commit) = commit else {
                return Ok(true);
            };
            named.extend(commit.uris.iter().map(|uri| resolve(uri)));
            named.extend(NamedLists::id_in(&commit.transactions).map(list_name));
        }
        Ok(files.iter().any(|file| named.contains(file)))
    }
}
