//! Writes the next version of a Delta table, and cleans up after it.

use std::time::Duration;
use std::{io, thread};

use vivat_engine::delta_log::DeltaLog;
use vivat_shared::cause::FailureCause;
use vivat_shared::delta::commit_name;

use super::checkpoint::JOB_AGE_MS_MAX;
use super::writer::Writer;
use super::{DeltaTable, PENDING_FOLDER};
use crate::output::faults::point;
use crate::output::gate::may_take_effect;

/// How many of the newest versions a second attempt searches for the commit of the first.
const SEARCHED_VERSIONS_MAX: usize = 64;
/// How often other writers may take the next version before an attempt fails.
pub(super) const RACES_MAX: u64 = 50;
/// After each lost race, the longest pause grows by this much.
const PAUSE_STEP_MS: u64 = 10;

impl DeltaTable {
    /// Repeats a turn, which gets its number, for as long as it loses and returns `None`.
    pub(super) fn race<T>(
        &self,
        mut turn: impl FnMut(u64) -> Result<Option<T>, FailureCause>,
    ) -> Result<T, FailureCause> {
        for race in 0..RACES_MAX {
            if let Some(end) = turn(race)? {
                return Ok(end);
            }
            // The time is random, so that the same writers do not collide again.
            let pause_ms = rand::random_range(0..=race * PAUSE_STEP_MS);
            thread::sleep(Duration::from_millis(pause_ms));
        }
        let problem = format!("other writers were faster {RACES_MAX} times");
        Err(self.cause(&io::Error::other(problem)))
    }

    /// Returns true if an attempt has raised the job's transaction id, and makes that durable.
    pub(super) fn find_own_commit(&self, log: &dyn DeltaLog, commits: i64) -> io::Result<bool> {
        if log.transaction(&self.application())? > Some(commits) {
            self.store.sync_log()?;
            return Ok(true);
        }
        self.gate.set_doubt(false);
        Ok(false)
    }

    /// Lets `put` write the next version, and then deletes the garbage and the job's notes. Returns
    /// false if that version is taken.
    pub(super) fn write_version(
        &self,
        log: &mut dyn DeltaLog,
        writer: &Writer,
        commits: i64,
        garbage: Vec<String>,
        put: impl FnOnce(&mut dyn DeltaLog) -> io::Result<bool>,
    ) -> io::Result<bool> {
        point("version-write")?;
        self.pass_gate_unless_guarded(writer)?;
        // If the version is taken, that may be by a try of this request whose answer was lost.
        self.gate.set_doubt(true);
        let has_won = put(log)
            .inspect_err(|error| self.gate.set_doubt(self.may_exist(writer.version, error)))?;
        if !has_won || self.retract_if_cleaned(log, writer.version, commits)? {
            return Ok(false);
        }
        if let Err(error) = self.record_commit(writer) {
            tracing::warn!(output = self.display, error = %error, "cannot record the writer");
        }
        point("checkpoint-write")?;
        if let Err(error) = self.checkpoint(log) {
            // The rows are committed, and the next commit tries again.
            tracing::warn!(output = self.display, error = %error, "cannot write a checkpoint");
        }
        point("table-sweep")?;

        self.sweep(garbage);
        Ok(true)
    }

    /// Returns true if a version may have been written, although its put has failed.
    fn may_exist(&self, version: u64, error: &io::Error) -> bool {
        may_take_effect(error) || !matches!(self.store.stat(&commit_name(version)), Ok(None))
    }

    /// Returns the version that has this job's transaction id, if it is a recent one.
    pub(super) fn own_version(&self, newest: u64) -> io::Result<Option<u64>> {
        let quoted = format!("\"{}\"", self.application());
        for version in (0..=newest).rev().take(SEARCHED_VERSIONS_MAX) {
            let lines = self.store.get(&commit_name(version))?.unwrap_or_default();
            if String::from_utf8_lossy(&lines).contains(&quoted) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    /// Sweeps after a job that cannot commit. A late attempt would delete the notes of a retry.
    pub(super) fn abandon(&self, garbage: Vec<String>) {
        if self.gate.pass().is_ok() {
            self.sweep(garbage);
        }
    }

    /// Deletes some files, and then the notes of this job and the old ones of others. What stays
    /// does no harm, so an error is only logged.
    pub(super) fn sweep(&self, garbage: Vec<String>) {
        let prefix = self.pending_prefix();
        let swept = self.store.remove_all(garbage).and_then(|()| {
            let mut notes = self.store.list(PENDING_FOLDER, "")?;
            // The store's own clock tells their age.
            let newest_ms = notes.iter().map(|note| note.modified_ms).max();
            let old_ms = newest_ms.unwrap_or(0).saturating_sub(JOB_AGE_MS_MAX);
            notes.retain(|note| note.name.starts_with(&prefix) || note.modified_ms < old_ms);
            let names = notes.into_iter().map(|note| note.name);
            self.store.remove_all(names.collect())
        });
        if let Err(error) = swept {
            tracing::warn!(output = self.display, error = %error, "cannot delete leftovers");
        }
    }
}
