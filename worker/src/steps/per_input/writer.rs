//! Takes the results of an attempt's inputs, and writes its journal.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use vivat_engine::{EngineError, Results};
use vivat_files::output::{PartWriter, PendingFiles};
use vivat_files::remote::shown;
use vivat_files::results::{Journal, ResultFile, Source, is_allowed};
use vivat_mapreduce::ProgramError;

/// A job that is killed loses what was finished since the last journal.
const JOURNAL_INTERVAL: Duration = Duration::from_millis(500);
/// Writing journals takes at most this part of an attempt's time.
const JOURNAL_SHARE: u32 = 20;

pub(super) struct Writer<'t> {
    pub part: PartWriter<'t>,
    /// Takes the named files and the journal. For a dataset, they go into the part.
    pub pending: Option<PendingFiles>,
    pub has_names: bool,
    pub journal: Journal,
    /// Holds what goes to the part until its input has succeeded.
    spool: Option<File>,
    /// The folder of the current input, and its files in the part.
    folder: String,
    files: Vec<ResultFile>,
    journal_due: Instant,
}

impl<'t> Writer<'t> {
    pub fn new(part: PartWriter<'t>, pending: Option<PendingFiles>, has_names: bool) -> Self {
        Self {
            part,
            pending,
            has_names,
            journal: Journal::default(),
            spool: None,
            folder: String::new(),
            files: Vec::new(),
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
        self.discard_files();
        self.spool.as_mut().map_or(Ok(()), File::rewind)
    }

    /// Keeps the results of the current input.
    pub fn end_input(&mut self) -> io::Result<Vec<ResultFile>> {
        if let Some(spool) = &mut self.spool {
            let bytes = spool.stream_position()?;
            spool.rewind()?;
            io::copy(&mut spool.take(bytes), &mut self.part)?;
        }
        match &mut self.pending {
            Some(pending) => pending.keep(),
            None => Ok(std::mem::take(&mut self.files)),
        }
    }

    /// Drops the files of the current input.
    pub fn discard_files(&mut self) {
        self.files.clear();
        if let Some(pending) = &mut self.pending {
            pending.discard();
        }
    }

    pub fn is_journal_due(&self) -> bool {
        let has_lost_file = self
            .pending
            .as_ref()
            .is_some_and(PendingFiles::has_lost_file);
        self.has_names && (has_lost_file || Instant::now() >= self.journal_due)
    }

    pub fn write_journal(&mut self) -> io::Result<()> {
        // It is dropped after an error: a sync that has failed must not be repeated.
        let Some(mut pending) = self.pending.take() else {
            return Ok(());
        };
        let began = Instant::now();
        pending.write_journal(&mut self.journal)?;
        self.pending = Some(pending);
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
        let fits = self
            .pending
            .as_ref()
            .is_none_or(|pending| pending.allows(&name));
        if !self.has_names || !is_allowed(&name) || !fits {
            let source = ProgramError::new(format!("no result may be called `{}`", shown(&name)));
            return Err(EngineError::Program { source });
        }
        if let Some(pending) = &mut self.pending {
            return pending
                .begin(name)
                .map_err(|source| EngineError::Output { source });
        }
        self.files
            .push(ResultFile::new(name, Source::Part(self.part.sums.bytes)));
        Ok(())
    }

    fn set_mode(&mut self, mode: u32) {
        if let Some(pending) = &mut self.pending {
            pending.set_mode(mode);
        } else if let Some(file) = self.files.last_mut() {
            file.mode = Some(mode);
        }
    }
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.has_names {
            if let Some(pending) = &mut self.pending {
                return pending.write(bytes);
            }
            let unnamed = || io::Error::other("a result has no name");
            self.files.last_mut().ok_or_else(unnamed)?.add(bytes);
        }
        match &mut self.spool {
            Some(spool) => spool.write_all(bytes)?,
            None => self.part.write_all(bytes)?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
