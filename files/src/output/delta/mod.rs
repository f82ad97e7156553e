//! A Delta table as an output, in a directory or below a prefix.
//!
//! ```text
//! day=2026-01-31/part-*.parquet   written in place; only the log makes them visible
//! _delta_log/                     each commit creates the next version, unless that is taken
//! _vivat/marker                   says that the folder is a table, also before its first commit
//! _vivat/loads/ID.json            the ledgers: which inputs were loaded
//! _vivat/deleted/                 the keys that merges have deleted, as hashes
//! _vivat/writer, _vivat/commits/  who writes it, where commits cannot exclude each other
//! _vivat/_pending/TAG.*           what a job's plan has seen, and the journals of its attempts
//! ```
//!
//! Every commit raises a transaction id of its job, so a second attempt changes nothing (S21). A
//! job deletes only its own data files, and only when no commit of it can name them any more. Those
//! of killed attempts stay until a vacuum.
//!
//! # The life of a write
//!
//! 1. The plan reads the table's columns and its ledgers, takes loaded files out of the input, and
//!    writes a new ledger. That also keeps what the source's values have been
//!    (`sql/src/source/remembered.rs`). `sql/src/task/load.rs` stops a load whose types would
//!    change earlier rows. `recognize.rs` knows a loaded file under another name, and `history.rs`
//!    follows what other tools have done. Other writes list their files, too (`written.rs`).
//! 2. Tasks write their files under their final names.
//! 3. The commit creates the next version of the log. That has a transaction id for the job, and
//!    one that names the ledger. If the version is taken, it tries the next, unless `conflict.rs`
//!    or the ledger finds that a rival has won. Every write is one `Commit`: what it read, removes
//!    and adds. An append that read changed rows reports `Outdated`, and the masters plan it again.
//!
//! `files/` does the I/O and decides on conflicts. It reaches the Delta kernel through
//! `engine/src/delta_log.rs`. `remote/conditions.rs` probes which conditions a store honours. Where
//! commits cannot exclude each other, `output/delta/writer.rs` keeps a table to one writer, and
//! notices a stale mount.
//!
//! A vacuum (`output/delta/vacuum`) and a restore (`output/delta/restore.rs`) are jobs whose commit
//! does all the work. Each writes a note and then looks for the other's (`intents.rs`), so that no
//! vacuum deletes what a restore brings back. Only a vacuum deletes committed ledgers.
//! `sql/src/delta/properties.rs` respells a table's properties for the kernel.
//! `output/delta/checkpoint.rs` drops the transaction ids of finished jobs, and takes back a commit
//! that has landed below a cleaned log.

mod checkpoint;
mod commit;
mod conflict;
mod content;
mod cut_off;
mod deleted_keys;
mod history;
mod intents;
mod key;
mod ledger;
mod load;
mod loaded;
mod names;
mod places;
mod recognize;
mod refusals;
mod relist;
mod restore;
mod selection;
mod vacuum;
mod version;
mod writer;
mod written;

use std::io;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_engine::delta_log::{Entry, Needs, TableFolder};
use vivat_engine::table_files::RewriteKind;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{ColumnSpelling, TableKey};
use vivat_shared::ids::AttemptId;
use vivat_shared::job::StepSpec;
use vivat_shared::query::{INPUT, TABLES};
use vivat_shared::table_output::{Operation, TableOutput};

pub use self::commit::CommitEnd;
pub use self::load::Load;
pub use self::loaded::LoadedFiles;
pub use self::restore::RestoreRequest;
pub use self::vacuum::{VacuumRequest, is_taken_for_leftover};
pub(super) use self::writer::{Exclusion, RECEIPT_FOLDER};
use super::JobPast;
use super::directory::LocalTable;
use super::objects::Objects;
use super::store::Staging;
use super::{Directory, Gate, Owner, PendingFiles, TableFiles};

/// The folder with Vivat's own files. Delta's tools leave names alone that begin with `_`.
const OWN_FOLDER: &str = "_vivat/";
pub(super) const PENDING_FOLDER: &str = "_vivat/_pending/";
pub(super) const MARKER: &str = "_vivat/marker";
/// Ends the application of a job whose cluster ends with its command.
const EMBEDDED_SUFFIX: &str = "-embedded";

/// What a Delta table needs of a directory or a prefix.
pub(super) trait TableStore: Staging + TableFolder {
    /// Returns against which writers [`TableFolder::put_new`] is atomic.
    fn exclusion(&self) -> io::Result<Exclusion>;

    /// Reads a file that is alone in its folder, even if a mount believes that it is absent.
    fn get_uncached(&self, name: &str) -> io::Result<Option<Vec<u8>>>;

    /// Returns the name of some entry that [is foreign](is_foreign).
    fn any_name(&self) -> io::Result<Option<String>>;

    /// Does what [`TableFolder::stat`] does, for many files.
    fn stat_all(&self, names: &[&str]) -> io::Result<Vec<Option<Entry>>>;

    /// Makes a version durable whose writer may have died before it could do that.
    fn sync_log(&self) -> io::Result<()>;

    /// Deletes files. Some may be gone already.
    fn remove_all(&self, names: Vec<String>) -> io::Result<()>;

    /// Also deletes the folders of partitions and receipts that become empty.
    fn remove_with_folders(&self, names: Vec<String>) -> io::Result<()> {
        self.remove_all(names)
    }

    /// Lists the regular files at any depth, and follows no link.
    fn list_all(&self) -> io::Result<Vec<Entry>>;
}

/// Returns true if a name keeps a folder from becoming a table.
pub(super) fn is_foreign(name: &str) -> bool {
    let first = name.split('/').next().unwrap_or_default();
    !first.is_empty() && !first.starts_with('.') && !["_vivat", "_delta_log"].contains(&first)
}

/// Returns for each of a step's inputs whether only its new files are read.
pub fn only_new_inputs(step: &StepSpec, inputs: usize) -> Vec<bool> {
    let table = TableOutput::from_step(step).unwrap_or_default();
    let names = step.parameters.get(TABLES);
    let names: Option<Vec<String>> = names.and_then(|json| serde_json::from_str(json).ok());
    let name = |position| match &names {
        Some(names) => names.get(position).map(String::as_str),
        None => Some(INPUT),
    };
    let is_only_new = |position| name(position).is_some_and(|name| table.reads_only_new(name));
    (0..inputs).map(is_only_new).collect()
}

/// What a job does if the table exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IfExists {
    Refuse,
    Append,
    Overwrite,
    /// It removes some files.
    Rewrite,
}

/// What the first plan of a job has seen. Later plans may read the same inputs, so they keep it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct FirstPlan {
    /// `None` if there was no table.
    version: Option<u64>,
    /// The job's transaction id. It is 0, unless two restores by an older release have given
    /// an earlier job the same number.
    commits: i64,
}

/// The Delta table of one job.
#[derive(Debug, Clone)]
pub struct DeltaTable {
    store: Arc<dyn TableStore>,
    owner: Owner,
    display: String,
    /// The table's path or URL.
    place: String,
    gate: Gate,
    if_exists: IfExists,
    /// The job's cluster ends with its command, so nobody can retry the job.
    pub is_embedded: bool,
    output: TableOutput,
    /// The query reads the table, too.
    pub reads_table: bool,
    /// What the commit records for later merges.
    pub spellings: Vec<ColumnSpelling>,
    /// The last round whose commit found that other writers had changed what the job read.
    /// The plan after it counts as a first one again.
    pub outdated_round: Option<u32>,
    /// What may have happened to the job before.
    pub past: JobPast,
    /// The key that the table remembers in the place of a cluster.
    pub key: Option<TableKey>,
}

/// Where a table is.
pub enum Place {
    /// In a directory.
    Directory(Directory),
    /// Below a prefix.
    Objects(Objects),
}

impl DeltaTable {
    /// Returns the table of a job, without reading it.
    pub fn new(place: Place, output: &TableOutput, overwrites: bool) -> Self {
        let gate = match &place {
            Place::Directory(directory) => directory.gate.clone(),
            Place::Objects(objects) => objects.gate.clone(),
        };
        let location = match &place {
            Place::Directory(directory) => places::text(&directory.target),
            Place::Objects(objects) => objects.display.clone(),
        };
        let (owner, display, store): (_, _, Arc<dyn TableStore>) = match place {
            Place::Directory(directory) => (
                directory.owner,
                directory.display.clone(),
                Arc::new(LocalTable::new(directory)),
            ),
            Place::Objects(objects) => (objects.owner, objects.display.clone(), Arc::new(objects)),
        };
        let if_exists = if output.rewrites() || output.operation == Some(Operation::Restore) {
            IfExists::Rewrite
        } else if output.appends {
            IfExists::Append
        } else if overwrites {
            IfExists::Overwrite
        } else {
            IfExists::Refuse
        };
        Self {
            store,
            owner,
            display,
            place: location,
            gate,
            if_exists,
            is_embedded: false,
            output: output.clone(),
            reads_table: false,
            spellings: Vec::new(),
            outdated_round: None,
            past: JobPast::default(),
            key: None,
        }
    }

    /// Begins the files of an attempt.
    pub fn table_files(&self, attempt: AttemptId) -> TableFiles {
        let pending = PendingFiles::with_key(self.store.clone(), self.attempt_key(attempt), true);
        // No two attempts may write the same name, whatever their clusters and jobs are called.
        let suffix = format!(".{:016x}.parquet", rand::random::<u64>());
        TableFiles::new(pending, self.owner, attempt.task.index, suffix)
    }

    fn reads_only_new(&self) -> bool {
        self.output.only_new.is_some()
    }

    fn merges(&self) -> bool {
        self.output.merge.is_some()
    }

    /// Returns true if no earlier row stays, so that the ledger begins anew. An overwrite from the
    /// table's own rows still has those of its files.
    fn forgets_files(&self) -> bool {
        self.if_exists == IfExists::Overwrite && (self.reads_only_new() || !self.reads_table)
    }

    fn has_newest_by(&self) -> bool {
        let merge = self.output.merge.as_ref();
        merge.is_some_and(|merge| merge.newest_by.is_some())
    }

    fn cause(&self, error: &io::Error) -> FailureCause {
        self.store.cause(error)
    }

    fn attempt_key(&self, attempt: AttemptId) -> String {
        format!("{OWN_FOLDER}{}", self.owner.query_key(attempt))
    }

    /// Returns what the names of the job's files in [`PENDING_FOLDER`] begin with.
    fn pending_prefix(&self) -> String {
        format!("{PENDING_FOLDER}{}.", self.owner.tag())
    }

    fn first_plan_name(&self) -> String {
        match self.outdated_round {
            None => self.pending_prefix() + "plan",
            Some(round) => format!("{}plan-after-{round}", self.pending_prefix()),
        }
    }

    fn first_plan(&self) -> io::Result<Option<FirstPlan>> {
        let json = self.store.get(&self.first_plan_name())?;
        Ok(json.map(|json| serde_json::from_slice(&json)).transpose()?)
    }

    /// Returns the application whose transaction id rises when this job commits.
    fn application(&self) -> String {
        let suffix = if self.is_embedded {
            EMBEDDED_SUFFIX
        } else {
            ""
        };
        format!("vivat-{}-{}{suffix}", self.owner.cluster, self.owner.job)
    }

    fn needs(&self) -> Needs {
        Needs {
            overwrites: self.if_exists == IfExists::Overwrite,
            overwrites_schema: self.output.overwrites_schema,
            rewrite: match self.output.operation {
                None if self.merges() => Some(RewriteKind::Merge),
                Some(Operation::Delete) => Some(RewriteKind::Delete),
                Some(Operation::Optimize) => Some(RewriteKind::Optimize),
                Some(Operation::Vacuum | Operation::Restore) | None => {
                    self.output.rewrites().then_some(RewriteKind::Replace)
                }
            },
            keeps_transactions: self.reads_only_new(),
        }
    }

    fn conflict(&self, reason: &str) -> FailureCause {
        FailureCause::output_conflict(&self.display, reason)
    }

    fn protected(&self, reason: &str) -> FailureCause {
        FailureCause::table_protected(&self.display, reason)
    }

    fn exists_already(&self) -> FailureCause {
        self.conflict("it is a Delta table: --append adds rows, and --overwrite replaces them")
    }
}
