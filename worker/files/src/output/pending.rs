//! Stages the named files of one attempt, and the journal that lists them.
//!
//! Files that a journal lists outlive a job without a result, so that a later job can reuse them.
//! All others are deleted here, or a job that has filled the disk would keep it full.

use std::io::{self, Write};

use vivat_shared::ids::AttemptId;

use super::{Output, StagedFile};
use crate::results::{Journal, ResultFile, Source};

/// The files of one attempt. Bytes go to the file that was begun last.
pub struct PendingFiles {
    output: Output,
    attempt: AttemptId,
    created: u64,
    open: Option<Box<dyn StagedFile>>,
    /// The files since the last call of `keep` or `discard`.
    current: Vec<ResultFile>,
    /// The keys of the kept files that no written journal lists yet.
    unlisted: Vec<String>,
}

impl PendingFiles {
    /// Begins without files.
    pub fn new(output: Output, attempt: AttemptId) -> Self {
        Self {
            output,
            attempt,
            created: 0,
            open: None,
            current: Vec::new(),
            unlisted: Vec::new(),
        }
    }

    /// Returns false if the output cannot hold a file of this name.
    pub fn allows(&self, name: &str) -> bool {
        self.output.store.allows(name)
    }

    /// Ends the previous file, and begins one that will have this name in the result.
    pub fn begin(&mut self, name: String) -> io::Result<()> {
        self.finish_file()?;
        self.created += 1;
        let folder = self.output.owner.attempt_key(self.attempt);
        let key = format!("{folder}/{}", self.created);
        self.open = Some(self.output.store.create(&key)?);
        self.current
            .push(ResultFile::new(name, Source::Pending(key)));
        Ok(())
    }

    fn finish_file(&mut self) -> io::Result<()> {
        if let Some((open, file)) = self.open.take().zip(self.current.last_mut()) {
            file.stamp = open.finish()?;
        }
        Ok(())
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
        for key in self.current.iter().filter_map(ResultFile::staged_at) {
            self.output.store.discard(key);
        }
        self.current.clear();
    }

    /// Makes the kept files durable, and writes or replaces the attempt's journal.
    pub fn write_journal(&mut self, journal: &Journal) -> io::Result<()> {
        let key = self.output.owner.journal_key(self.attempt);
        self.output
            .store
            .write_journal(&key, &journal.encode(), &self.unlisted)?;
        self.unlisted.clear();
        Ok(())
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
        self.discard();
        for key in &self.unlisted {
            self.output.store.discard(key);
        }
    }
}
