//! Stages the [files that a query sends](vivat_engine::table_files), and finds them again for the
//! commit.

use std::collections::HashSet;
use std::io::{self, Write};

use vivat_engine::deleted_keys::{self, KeyChange};
use vivat_engine::table_files::{FileFacts, Header, Rewrite, TableDefinition};
use vivat_shared::attempt::OutputIdentity;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::is_contained;
use vivat_shared::ids::AttemptId;
use vivat_shared::shown::shown;
use vivat_shared::table_output::{PARTITIONS_MAX, too_many_partitions};

use super::store::Staging;
use super::tag::JOURNAL_SUFFIX;
use super::{NewResult, Output, Owner, PendingFiles};
use crate::results::{Journal, Record};

/// Takes the stream of one attempt.
pub struct TableFiles {
    pending: PendingFiles,
    owner: Owner,
    task: u32,
    suffix: String,
    /// The beginning of the next header.
    header: Vec<u8>,
    /// How many bytes the current file lacks.
    missing_bytes: u64,
    /// One entry for each file.
    facts: Vec<Option<FileFacts>>,
    definition: Option<TableDefinition>,
    rewrite: Option<Rewrite>,
    deleted_keys: Option<KeyChange>,
}

/// An attempt whose files belong to the result.
#[derive(Debug, Clone, Copy)]
pub struct AcceptedTask {
    /// The attempt.
    pub attempt: AttemptId,
    /// The size of all its files.
    pub bytes: u64,
}

impl TableFiles {
    pub(super) fn new(pending: PendingFiles, owner: Owner, task: u32, suffix: String) -> Self {
        Self {
            pending,
            owner,
            task,
            suffix,
            header: Vec::new(),
            missing_bytes: 0,
            facts: Vec::new(),
            definition: None,
            rewrite: None,
            deleted_keys: None,
        }
    }

    /// Makes the files durable, and writes the attempt's journal. Returns the number of the files
    /// and their size.
    pub fn finish(mut self) -> Result<(u64, u64), FailureCause> {
        self.write_journal().map_err(|error| self.cause(&error))
    }

    /// Converts an error of a write to the failure of the job.
    pub fn cause(&self, error: &io::Error) -> FailureCause {
        self.pending.staging.cause(error)
    }

    fn write_journal(&mut self) -> io::Result<(u64, u64)> {
        if self.missing_bytes > 0 || !self.header.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut files = self.pending.keep()?;
        for (file, facts) in files.iter_mut().zip(self.facts.drain(..)) {
            file.facts = facts;
        }
        let sums = (
            files.len() as u64,
            files.iter().map(|file| file.bytes).sum(),
        );
        let mut journal = Journal {
            inputs: vec![Record {
                number: self.task,
                files,
                ..Record::default()
            }],
            table: self.definition.take(),
            rewrite: self.rewrite.take(),
            deleted_keys: self.deleted_keys.take(),
            ..Journal::default()
        };
        self.pending.write_journal(&mut journal).map(|()| sums)
    }

    fn begin(&mut self, header: Header) -> io::Result<()> {
        match header {
            Header::Table(definition) => join_definition(&mut self.definition, definition)?,
            Header::Rewrite(rewrite) => rewrite.add_to(&mut self.rewrite),
            Header::KeyChange(change) => self.deleted_keys = Some(change),
            Header::KeyFile(file) => {
                self.pending.begin(deleted_keys::file_name(file.id))?;
                self.facts.push(None);
                self.missing_bytes = file.bytes;
            }
            Header::File {
                folder,
                bytes,
                facts,
            } => {
                let last = self
                    .owner
                    .table_file(self.task, self.facts.len(), &self.suffix);
                let name = folder + &last;
                if !is_contained(&name) || !self.pending.allows(&name) {
                    let problem = format!("no file there may be called `{}`", shown(&name));
                    return Err(io::Error::other(problem));
                }
                self.pending.begin(name)?;
                self.facts.push(facts);
                self.missing_bytes = bytes;
            }
        }
        Ok(())
    }
}

impl Write for TableFiles {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.missing_bytes > 0 {
            let missing = usize::try_from(self.missing_bytes).unwrap_or(usize::MAX);
            let written = self.pending.write(&bytes[..bytes.len().min(missing)])?;
            self.missing_bytes -= written as u64;
            return Ok(written);
        }
        let known = self.header.len();
        self.header.extend_from_slice(bytes);
        let Some((header, length)) = Header::read(&self.header)? else {
            return Ok(bytes.len());
        };
        self.header.clear();
        self.begin(header).map(|()| length - known)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Output {
    /// Begins the files that an attempt writes into partitions.
    pub fn table_files(&self, attempt: AttemptId) -> TableFiles {
        let key = self.owner.query_key(attempt);
        let pending = PendingFiles::with_key(self.store.clone(), key, false);
        let suffix = self.layout.suffix().to_owned();
        TableFiles::new(pending, self.owner, attempt.task.index, suffix)
    }

    /// Commits the files of these attempts. `columns` are those of the partitions.
    pub fn commit_table(
        &self,
        replaces: Option<&OutputIdentity>,
        tasks: &[AcceptedTask],
        columns: &[String],
    ) -> Result<(), FailureCause> {
        self.commit(replaces, |_| {
            let key = |attempt| self.owner.query_key(attempt);
            let journal = join_journals(self.store.as_ref(), tasks, key);
            let journal = journal.map_err(|error| self.cause(&error))?;
            check_partitions(&journal, columns)?;
            Ok(NewResult {
                journal,
                ..NewResult::default()
            })
        })
    }
}

/// Returns one journal with the files of all these attempts.
pub(super) fn join_journals(
    staging: &dyn Staging,
    tasks: &[AcceptedTask],
    key: impl Fn(AttemptId) -> String,
) -> io::Result<Journal> {
    let keys: Vec<String> = tasks
        .iter()
        .map(|task| key(task.attempt) + JOURNAL_SUFFIX)
        .collect();
    let mut all = Journal::default();
    for ((task, key), journal) in tasks.iter().zip(&keys).zip(staging.read_journals(&keys)?) {
        let bytes: u64 = journal.files().map(|file| file.bytes).sum();
        if journal.inputs.len() != 1 || bytes != task.bytes {
            return Err(io::Error::other(format!("{key} is missing or damaged")));
        }
        all.inputs.extend(journal.inputs);
        all.deleted_keys = all.deleted_keys.or(journal.deleted_keys);
        if let Some(definition) = journal.table {
            join_definition(&mut all.table, definition)?;
        }
        if let Some(rewrite) = journal.rewrite {
            rewrite.add_to(&mut all.rewrite);
        }
    }
    Ok(all)
}

/// Under `--add-columns`, a task names only those new columns for which it has had a value.
fn join_definition(all: &mut Option<TableDefinition>, own: TableDefinition) -> io::Result<()> {
    match all {
        Some(all) => drop(all.add_columns(&own)?),
        None => *all = Some(own),
    }
    Ok(())
}

/// Checks the number of all partitions. Each task has seen only its own.
pub(super) fn check_partitions(journal: &Journal, columns: &[String]) -> Result<(), FailureCause> {
    let folders: HashSet<&str> = journal
        .files()
        .filter(|file| !file.name.starts_with(deleted_keys::FOLDER))
        .filter_map(|file| Some(file.name.rsplit_once('/')?.0))
        .collect();
    if folders.len() <= PARTITIONS_MAX {
        return Ok(());
    }
    Err(FailureCause::InvalidParameter {
        program: vivat_shared::query::PROGRAM.to_owned(),
        parameter: vivat_shared::query::QUERY.to_owned(),
        detail: too_many_partitions(columns),
    })
}
