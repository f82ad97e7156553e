//! Takes the results of an attempt's inputs, and writes its journal.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use vivat_engine::{EngineError, Results};
use vivat_files::results::{
    Journal, PendingFile, ResultFile, ResultStore, Source, attempt_key, is_allowed, journal_key,
};
use vivat_mapreduce::ProgramError;
use vivat_shared::attempt::PartOutput;
use vivat_shared::cause::FailureCause;
use vivat_shared::shown::shown;

use crate::held::Grant;

/// A job that is killed loses what was finished since the last journal.
const JOURNAL_INTERVAL: Duration = Duration::from_millis(500);
/// Writing journals takes at most this part of an attempt's time.
const JOURNAL_SHARE: u32 = 20;

/// A task's part, with its size and checksum so far.
pub(super) struct PartWriter<'t> {
    pub out: &'t mut dyn Write,
    pub sums: PartOutput,
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.sums.bytes += bytes.len() as u64;
        self.sums.crc32c = crc32c::crc32c_append(self.sums.crc32c, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(super) struct Writer<'t> {
    grant: &'t Grant,
    pub part: PartWriter<'t>,
    pub store: Option<Box<dyn ResultStore>>,
    pub has_names: bool,
    pub journal: Journal,
    /// Holds what goes to the part until its input has succeeded.
    spool: Option<File>,
    /// The folder and the files of the current input.
    folder: String,
    files: Vec<ResultFile>,
    open: Option<Box<dyn PendingFile>>,
    created: u64,
    /// The keys of the files that no written journal names yet.
    unsynced: Vec<String>,
    journal_due: Instant,
}

impl<'t> Writer<'t> {
    pub fn new(
        grant: &'t Grant,
        part: PartWriter<'t>,
        store: Option<Box<dyn ResultStore>>,
        has_names: bool,
    ) -> Self {
        Self {
            grant,
            part,
            store,
            has_names,
            journal: Journal::default(),
            spool: None,
            folder: String::new(),
            files: Vec::new(),
            open: None,
            created: 0,
            unsynced: Vec::new(),
            journal_due: Instant::now() + JOURNAL_INTERVAL,
        }
    }

    /// Keeps what a failed input has written out of the part.
    pub fn spool_in(&mut self, scratch: &Path) -> io::Result<()> {
        let path = scratch.join("spool");
        self.spool = Some(
            File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .open(&path)?,
        );
        fs::remove_file(path)
    }

    /// Begins a try at an input, and drops what a failed try has written.
    pub fn begin_input(&mut self, folder: &str) -> io::Result<()> {
        folder.clone_into(&mut self.folder);
        self.files.clear();
        self.open = None;
        self.spool.as_mut().map_or(Ok(()), File::rewind)
    }

    /// Keeps the results of the current input.
    pub fn end_input(&mut self) -> io::Result<Vec<ResultFile>> {
        self.complete_file()?;
        if let Some(spool) = &mut self.spool {
            let bytes = spool.stream_position()?;
            spool.rewind()?;
            io::copy(&mut spool.take(bytes), &mut self.part)?;
        }
        self.unsynced
            .extend(self.files.iter().map(|it| it.key().to_owned()));
        Ok(std::mem::take(&mut self.files))
    }

    fn complete_file(&mut self) -> io::Result<()> {
        self.open.take().map_or(Ok(()), PendingFile::complete)
    }

    pub fn is_journal_due(&self) -> bool {
        self.has_names && Instant::now() >= self.journal_due
    }

    pub fn write_journal(&mut self) -> Result<(), FailureCause> {
        // After an error there is no store: a sync that has failed must not be repeated.
        let Some(store) = self.store.take() else {
            return Ok(());
        };
        let (key, began) = (
            journal_key(self.grant.cluster, self.grant.attempt),
            Instant::now(),
        );
        store.write_journal(&key, &self.journal.encode(), &self.unsynced)?;
        self.unsynced.clear();
        self.store = Some(store);
        self.journal_due = Instant::now() + JOURNAL_INTERVAL.max(began.elapsed() * JOURNAL_SHARE);
        Ok(())
    }
}

impl Results for Writer<'_> {
    fn begin(&mut self, name: &str) -> Result<(), EngineError> {
        if !self.has_names && name.is_empty() {
            return Ok(());
        }
        let name = format!("{}{name}", self.folder);
        if !self.has_names || !is_allowed(&name) {
            let source = ProgramError::new(format!("no result may be called `{}`", shown(&name)));
            return Err(EngineError::Program { source });
        }
        let unwritten = |source| EngineError::Output { source };
        self.complete_file().map_err(unwritten)?;
        let at = match &self.store {
            Some(store) => {
                self.created += 1;
                let key = format!(
                    "{}/{}",
                    attempt_key(self.grant.cluster, self.grant.attempt),
                    self.created
                );
                self.open = Some(
                    store
                        .create(&key)
                        .map_err(|it| unwritten(io::Error::other(it)))?,
                );
                Source::Pending(key)
            }
            None => Source::Part(self.part.sums.bytes),
        };
        self.files.push(ResultFile {
            name,
            bytes: 0,
            crc32c: 0,
            at: Some(at),
        });
        Ok(())
    }
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.has_names {
            let file = self
                .files
                .last_mut()
                .ok_or_else(|| io::Error::other("a result has no name"))?;
            file.bytes += bytes.len() as u64;
            file.crc32c = crc32c::crc32c_append(file.crc32c, bytes);
        }
        match (&mut self.open, &mut self.spool) {
            (Some(file), _) => file.write_all(bytes)?,
            (None, Some(spool)) => spool.write_all(bytes)?,
            (None, None) => self.part.write_all(bytes)?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
