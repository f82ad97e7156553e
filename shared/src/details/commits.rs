//! The details about what a commit does to a Delta table.

use prost::Message;

use super::{Detail, Rule, Scope};

/// What a job has committed that deletes, replaces or compacts rows.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TableCommit {
    /// The new version. `None` if there was nothing to change.
    #[prost(uint64, optional, tag = "1")]
    pub version: Option<u64>,
    /// The rows that are gone.
    #[prost(uint64, tag = "2")]
    pub removed_rows: u64,
    /// The rows that are new.
    #[prost(uint64, tag = "3")]
    pub added_rows: u64,
    /// The files that the table no longer names.
    #[prost(uint64, tag = "4")]
    pub removed_files: u64,
    /// The new files.
    #[prost(uint64, tag = "5")]
    pub added_files: u64,
    /// Only a merge has this: the rows that count both as removed and as added.
    #[prost(uint64, optional, tag = "6")]
    pub replaced_rows: Option<u64>,
    /// The keys that a merge has left alone, because the table has a newer row.
    #[prost(uint64, tag = "7")]
    pub late_keys: u64,
}

impl Detail for TableCommit {
    const KIND: &'static str = "commits-of-tables";
    const RULE: Rule = Rule::ONE;
}

/// A column or a nested field that a commit has added to its table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AddedColumn {
    /// Its name, after those of the structs around it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its type, as Delta calls it.
    #[prost(string, tag = "2")]
    pub data_type: String,
}

impl Detail for AddedColumn {
    const KIND: &'static str = "added-columns";
    const RULE: Rule = Rule::list(32);

    fn key(&self) -> String {
        self.name.clone()
    }
}

/// The `--key` of a job without a cluster. No master outlives that job, so its table remembers it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TableKey {
    /// The key, as it was typed.
    #[prost(string, tag = "1")]
    pub key: String,
    /// A hash of the command line. It is positive, because it becomes a transaction id.
    #[prost(int64, tag = "2")]
    pub request: i64,
}

impl Detail for TableKey {
    const KIND: &'static str = "keys-of-tables";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// The table has the job's [`TableKey`] already, so the job writes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RepeatedKey {}

impl Detail for RepeatedKey {
    const KIND: &'static str = "repeated-keys-of-tables";
    const RULE: Rule = Rule::ONE;
}
