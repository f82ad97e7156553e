//! Keeps checkpoints from growing with each job, and commits safe in a log that forgets.
//!
//! A checkpoint drops the transaction id of a job that can neither commit nor be retried:
//!
//! - The note of its first plan is gone. No attempt commits without that note.
//! - Its cluster has ended with its command, or it is so old that a retry is refused.
//!
//! A checkpoint has a row for each file, and for each that was removed within the retention.

use std::collections::HashSet;
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use vivat_engine::delta_log::DeltaLog;
use vivat_engine::delta_upkeep::Transaction;
use vivat_shared::cause::FailureCause;
use vivat_shared::delta::commit_name;
use vivat_shared::details::{FirstWrite, SmallFiles};

use super::{DeltaTable, EMBEDDED_SUFFIX, PENDING_FOLDER};
use crate::output::tag::{split_tag, tag};

const DAY_MS: i64 = 24 * 3_600_000;
/// For this long a job may run or be retried. Then others delete its notes and its files.
pub(super) const JOB_AGE_MS_MAX: i64 = 7 * DAY_MS;
/// The day on top allows for clocks that differ.
const TRANSACTION_AGE_MS_MAX: i64 = JOB_AGE_MS_MAX + DAY_MS;
/// The ids of the last jobs always stay, because the report of a commit may be on its way.
const RECENT_JOBS: usize = 10;
/// `optimize` joins files of this size even with little memory.
const SMALL_FILE_BYTES: u64 = 4 << 20;
/// A job tells of small files if `optimize` would save about this many.
const SURPLUS_FILES_MIN: u64 = 64;

/// Returns the time of this machine, in milliseconds since 1970.
pub(super) fn clock_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_millis().try_into().unwrap_or(i64::MAX))
}

/// Decides which transaction ids a checkpoint keeps.
struct TransactionFilter {
    /// The tags of the jobs that have notes.
    unfinished: HashSet<String>,
    now_ms: i64,
    jobs_seen: usize,
}

impl TransactionFilter {
    /// Takes the ids from the newest to the oldest.
    fn keeps(&mut self, transaction: &Transaction) -> bool {
        let embedded = transaction.application.strip_suffix(EMBEDDED_SUFFIX);
        let Some(tag) = job_tag(embedded.unwrap_or(&transaction.application)) else {
            return true;
        };
        self.jobs_seen += 1;
        let may_be_retried = embedded.is_none()
            && transaction
                .updated_ms
                .is_none_or(|time_ms| time_ms > self.now_ms - TRANSACTION_AGE_MS_MAX);
        may_be_retried || self.jobs_seen <= RECENT_JOBS || self.unfinished.contains(&tag)
    }
}

/// Returns the tag of a job, if this is the application of one.
fn job_tag(application: &str) -> Option<String> {
    let (cluster, job) = application.strip_prefix("vivat-")?.split_once('-')?;
    let tag = tag(cluster, job);
    (split_tag(&format!("{tag}.")) == Some((&tag, ""))).then_some(tag)
}

impl DeltaTable {
    /// Writes a checkpoint if the commit that `log` has just made calls for one.
    pub(super) fn checkpoint(&self, log: &mut dyn DeltaLog) -> io::Result<()> {
        if !log.is_checkpoint_due() {
            return Ok(());
        }
        match log.refresh()? {
            Some(version) => self.write_checkpoint(log, version),
            None => Ok(()),
        }
    }

    /// Writes the checkpoint of a version that `log` has read, unless it has one.
    pub(super) fn write_checkpoint(&self, log: &dyn DeltaLog, version: u64) -> io::Result<()> {
        let notes = self.store.list(PENDING_FOLDER, "")?;
        let mut filter = TransactionFilter {
            unfinished: notes
                .iter()
                .filter_map(|note| split_tag(note.name.strip_prefix(PENDING_FOLDER)?))
                .map(|(tag, _)| tag.to_owned())
                .collect(),
            // This job's own notes have the store's time. One clock that is ahead drops nothing.
            now_ms: notes
                .iter()
                .map(|note| note.modified_ms)
                .max()
                .unwrap_or(0)
                .min(clock_ms()),
            jobs_seen: 0,
        };
        log.checkpoint(version, &mut |transaction| filter.keeps(transaction))
    }

    /// Returns true if the job may still commit. Then a log that was read before this call has
    /// not forgotten the job's transaction id.
    pub(super) fn has_first_plan(&self) -> io::Result<bool> {
        Ok(self.store.stat(&self.first_plan_name())?.is_some())
    }

    /// Takes back the commit of a version, if its number was free only because the log had been
    /// cleaned meanwhile. No reader would ever see it. Returns true if that was so.
    pub(super) fn retract_if_cleaned(
        &self,
        log: &mut dyn DeltaLog,
        version: u64,
        commits: i64,
    ) -> io::Result<bool> {
        // Logs are cleaned from their start, so the parent would have gone first.
        if let Some(parent) = version.checked_sub(1)
            && self.store.stat(&commit_name(parent))?.is_some()
        {
            return Ok(false);
        }
        let is_lost = log.refresh()? > Some(version)
            && log.transaction(&self.application())? <= Some(commits)
            && self.has_first_plan()?;
        if is_lost {
            self.store.remove_all(vec![commit_name(version)])?;
        }
        Ok(is_lost)
    }

    /// Returns what the job must remember for its retries. `retried` is what it has remembered, if
    /// this is a retry.
    ///
    /// # Errors
    ///
    /// The table may have forgotten that the job has committed.
    pub fn check_age(&self, retried: Option<FirstWrite>) -> Result<FirstWrite, FailureCause> {
        let planned_ms = clock_ms();
        // A restored job may have committed at any time since it was submitted.
        let restored_ms = if self.past.is_restored() {
            self.past.submitted_at_ms
        } else {
            None
        };
        let mut times_ms = retried
            .map(|first| first.planned_ms)
            .into_iter()
            .chain(restored_ms);
        if times_ms.any(|time_ms| time_ms < planned_ms - JOB_AGE_MS_MAX) {
            return Err(self.protected(
                "after seven days it no longer knows whether this job has committed: look with \
                 `describe history`, and submit the job again if it has not",
            ));
        }
        Ok(FirstWrite { planned_ms })
    }

    /// Returns a detail if the table has too many small files. Advice must not fail a job.
    pub(super) fn small_files(&self, log: &dyn DeltaLog) -> Option<SmallFiles> {
        let mut counts = log.count_small_files(SMALL_FILE_BYTES).ok()?;
        counts.retain(|count| *count > 1);
        let count: u64 = counts.iter().sum();
        (count - counts.len() as u64 >= SURPLUS_FILES_MIN).then(|| SmallFiles {
            table: self.display.clone(),
            count,
        })
    }
}

#[cfg(test)]
mod tests {
    use vivat_shared::table_output::TableOutput;

    use super::*;
    use crate::output::delta::Place;
    use crate::output::{Directory, Owner};

    #[test]
    fn retry_is_refused_before_the_id_of_its_job_can_be_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let directory = Directory::new(folder.path(), "table", Owner::NOBODY).unwrap();
        let table = DeltaTable::new(Place::Directory(directory), &TableOutput::default(), false);
        let mut first = table.check_age(None).unwrap();
        assert!(table.check_age(Some(first)).is_ok());

        first.planned_ms -= TRANSACTION_AGE_MS_MAX - DAY_MS / 2;
        assert!(table.check_age(Some(first)).is_err());
    }

    #[test]
    fn checkpoint_drops_only_jobs_that_can_neither_commit_nor_be_retried() {
        let mut filter = TransactionFilter {
            unfinished: HashSet::from(["01234567-job-2".to_owned()]),
            now_ms: 100 * DAY_MS,
            jobs_seen: RECENT_JOBS - 1,
        };
        for (application, day, is_kept) in [
            ("vivat-0123456789abcdef-job-9-embedded", 1, true),
            ("vivat-0123456789abcdef-job-1-embedded", 100, false),
            ("vivat-0123456789abcdef-job-2-embedded", 1, true),
            ("vivat-0123456789abcdef-job-1", 93, true),
            ("vivat-0123456789abcdef-job-1", 91, false),
            ("vivat-0123456789abcdef-job-2", 1, true),
            ("vivat-loads", 1, true),
            ("vivat-nightly-job-1", 1, true),
            ("spark-embedded", 1, true),
        ] {
            let transaction = Transaction {
                application: application.to_owned(),
                id: 1,
                updated_ms: Some(day * DAY_MS),
            };
            assert_eq!(
                filter.keeps(&transaction),
                is_kept,
                "{application} of day {day}"
            );
        }
    }
}
