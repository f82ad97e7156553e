//! The details that keep a Delta table from growing. They change only as the other kinds may.

use prost::Message;
use serde::Serialize;

use super::{Detail, Rule, Scope};

/// What a vacuum has deleted, or would delete.
#[derive(Clone, PartialEq, Eq, Message, Serialize)]
pub struct Vacuumed {
    /// Nothing was deleted.
    #[prost(bool, tag = "1")]
    pub dry_run: bool,
    /// Data files and deletion vectors.
    #[prost(uint64, tag = "2")]
    pub files: u64,
    /// Their size.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The paths of the first of them, below the table.
    #[prost(string, repeated, tag = "4")]
    pub first_files: Vec<String>,
    /// Files of the log, ledgers and the notes of jobs.
    #[prost(uint64, tag = "5")]
    pub log_files: u64,
    /// The oldest version whose files stay.
    #[prost(uint64, tag = "6")]
    pub oldest_version: u64,
    /// The table's version.
    #[prost(uint64, tag = "7")]
    pub newest_version: u64,
    /// Data files that no version names, and that are too young to be deleted.
    #[prost(uint64, tag = "8")]
    pub uncommitted_files: u64,
    /// The version whose files stay because an unfinished restore returns to it.
    #[prost(uint64, optional, tag = "9")]
    pub restored_version: Option<u64>,
    /// The empty version that was added, so that the commit of the last removal could be deleted.
    #[prost(uint64, optional, tag = "10")]
    pub added_version: Option<u64>,
}

impl Detail for Vacuumed {
    const KIND: &'static str = "vacuums";
    const RULE: Rule = Rule::ONE;
}

/// The job's Delta table has many small files.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SmallFiles {
    /// The table, as the user wrote it.
    #[prost(string, tag = "1")]
    pub table: String,
    /// How many of them share a partition with another.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

impl Detail for SmallFiles {
    const KIND: &'static str = "small-files";
    const RULE: Rule = Rule::ONE;
}

/// When a job first planned to write its Delta table, which remembers its commit only for a while.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FirstWrite {
    /// Milliseconds since 1970, by the worker's clock.
    #[prost(int64, tag = "1")]
    pub planned_ms: i64,
}

impl Detail for FirstWrite {
    const KIND: &'static str = "first-writes";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}
