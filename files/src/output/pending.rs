//! Stages the named files of one attempt, and the journal that lists them.
//!
//! Files that a journal lists outlive a job without a result, so that a later job can reuse them.
//! All others are deleted here, or a job that has filled the disk would keep it full.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io::{self, Write};
use std::sync::Arc;

use vivat_shared::ids::AttemptId;

use super::store::{AwaitStamp, Finishing, Staging};
use super::tag::JOURNAL_SUFFIX;
use super::{Output, StagedFile};
use crate::results::{Journal, ResultFile, Source};

/// How many files may be on their way to an object store.
const SENDING_MAX: usize = 16;

/// The files of one attempt. Bytes go to the file that was begun last.
pub struct PendingFiles {
    pub(super) staging: Arc<dyn Staging>,
    /// What the keys of its files and of its journal begin with.
    key: String,
    /// Files are written under their final names, because only a log makes them visible.
    is_in_place: bool,
    created: u64,
    open: Option<Box<dyn StagedFile>>,
    /// The files since the last call of `keep` or `discard`.
    current: Vec<ResultFile>,
    /// The keys of the kept files that no written journal lists yet.
    unlisted: Vec<String>,
    /// The files that are still being sent, and the stamps of those that were, by their keys.
    sending: VecDeque<(String, AwaitStamp)>,
    stamps: HashMap<String, Option<String>>,
    /// The keys of the files that have not arrived.
    lost: HashSet<String>,
    /// Why the first of them has not, until that is reported.
    failure: Option<io::Error>,
}

impl PendingFiles {
    /// Begins without files.
    pub fn new(output: Output, attempt: AttemptId) -> Self {
        Self::with_key(output.store, output.owner.attempt_key(attempt), false)
    }

    pub(super) fn with_key(staging: Arc<dyn Staging>, key: String, is_in_place: bool) -> Self {
        Self {
            staging,
            key,
            is_in_place,
            created: 0,
            open: None,
            current: Vec::new(),
            unlisted: Vec::new(),
            sending: VecDeque::new(),
            stamps: HashMap::new(),
            lost: HashSet::new(),
            failure: None,
        }
    }

    /// Returns false if the output cannot hold a file of this name.
    pub fn allows(&self, name: &str) -> bool {
        self.staging.allows(name)
    }

    /// Ends the previous file, and begins one that will have this name in the result.
    pub fn begin(&mut self, name: String) -> io::Result<()> {
        self.finish_file()?;
        self.check_sent()?;
        self.created += 1;
        let key = if self.is_in_place {
            name.clone()
        } else {
            format!("{}/{}", self.key, self.created)
        };
        self.open = Some(self.staging.create(&key, &name)?);
        self.current
            .push(ResultFile::new(name, Source::Pending(key)));
        Ok(())
    }

    /// Gives the file that was begun last another mode than new files get.
    pub fn set_mode(&mut self, mode: u32) {
        if let Some((open, file)) = self.open.as_mut().zip(self.current.last_mut()) {
            open.set_mode(mode);
            file.mode = Some(mode);
        }
    }

    fn finish_file(&mut self) -> io::Result<()> {
        if let Some((open, file)) = self.open.take().zip(self.current.last_mut()) {
            match open.start_finish()? {
                Finishing::Done(stamp) => file.stamp = stamp,
                Finishing::Sending(wait) => self
                    .sending
                    .extend(file.staged_at().map(|key| (key.to_owned(), wait))),
            }
        }
        self.await_sent(SENDING_MAX);
        Ok(())
    }

    /// Waits until at most this many files are on their way.
    fn await_sent(&mut self, remaining: usize) {
        let excess = self.sending.len().saturating_sub(remaining);
        for (key, wait) in self.sending.drain(..excess) {
            match wait() {
                Ok(stamp) => drop(self.stamps.insert(key, stamp)),
                Err(error) => {
                    self.lost.insert(key);
                    self.failure.get_or_insert(error);
                }
            }
        }
    }

    /// Returns true if a file has not arrived. The attempt should write its journal then, which
    /// saves the other files and returns the error.
    pub fn has_lost_file(&self) -> bool {
        !self.lost.is_empty()
    }

    fn check_sent(&mut self) -> io::Result<()> {
        match self.failure.take() {
            Some(error) => Err(error),
            None if self.has_lost_file() => {
                Err(io::Error::other("the store has not taken a result"))
            }
            None => Ok(()),
        }
    }

    /// Takes the inputs that lack a file out of the journal, and deletes their other files.
    fn forget_lost(&mut self, journal: &mut Journal) {
        let is_lost =
            |file: &ResultFile| file.staged_at().is_some_and(|key| self.lost.contains(key));
        for record in journal
            .inputs
            .extract_if(.., |record| record.files.iter().any(is_lost))
        {
            for key in record.files.iter().filter_map(ResultFile::staged_at) {
                self.staging.discard(key);
            }
        }
    }

    /// Returns the current files, for a record of the journal.
    pub fn keep(&mut self) -> io::Result<Vec<ResultFile>> {
        self.finish_file()?;
        let keys = self.current.iter().filter_map(ResultFile::staged_at);
        self.unlisted.extend(keys.map(str::to_owned));
        Ok(std::mem::take(&mut self.current))
    }

    /// Deletes the current files.
    pub fn discard(&mut self) {
        self.open = None;
        if !self.current.is_empty() {
            // A file must not arrive after it was deleted.
            self.await_sent(0);
        }
        for key in self.current.iter().filter_map(ResultFile::staged_at) {
            self.staging.discard(key);
        }
        self.current.clear();
    }

    /// Makes the kept files durable, and writes or replaces the attempt's journal. It adds the
    /// stamps that were not known yet. If a file has not arrived, the journal is written without
    /// its input, and the call fails.
    pub fn write_journal(&mut self, journal: &mut Journal) -> io::Result<()> {
        self.await_sent(0);
        self.forget_lost(journal);
        for file in journal
            .inputs
            .iter_mut()
            .flat_map(|record| &mut record.files)
        {
            if let Some(stamp) = file.staged_at().and_then(|key| self.stamps.remove(key)) {
                file.stamp = stamp;
            }
        }

        let key = format!("{}{JOURNAL_SUFFIX}", self.key);
        let written = self
            .staging
            .write_journal(&key, &journal.encode(), &self.unlisted);
        if written.is_ok() {
            self.unlisted.clear();
        }
        self.check_sent().and(written)
    }
}

impl Write for PendingFiles {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some((open, file)) = self.open.as_mut().zip(self.current.last_mut()) else {
            return Err(io::Error::other("a result has no name"));
        };
        open.write_all(bytes)?;
        file.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for PendingFiles {
    fn drop(&mut self) {
        self.await_sent(0);
        self.discard();
        for key in &self.unlisted {
            self.staging.discard(key);
        }
    }
}
