//! The details about a restore of a Delta table.

use prost::Message;
use serde::Serialize;

use super::{Detail, Rule};

/// What a restore has changed, or would change.
#[derive(Clone, Copy, PartialEq, Eq, Message, Serialize)]
pub struct Restored {
    /// It was only explained.
    #[prost(bool, tag = "1")]
    pub dry_run: bool,
    /// The version to which the table has returned.
    #[prost(uint64, tag = "2")]
    pub restored_version: u64,
    /// The version that was the newest before. Restoring that one undoes the job.
    #[prost(uint64, tag = "3")]
    pub previous_version: u64,
    /// The new version. `None` if there is none, or if the commit was killed before its report.
    #[prost(uint64, optional, tag = "4")]
    pub version: Option<u64>,
    /// False if both versions have the same files, columns and loaded files.
    #[prost(bool, tag = "5")]
    pub changes_table: bool,
    /// The columns or the partitions differ.
    #[prost(bool, tag = "6")]
    pub changes_columns: bool,
    /// The data files that the table names again.
    #[prost(uint64, tag = "7")]
    pub added_files: u64,
    /// The data files that it no longer names.
    #[prost(uint64, tag = "8")]
    pub removed_files: u64,
    /// The rows of the restored version, if the log counts them.
    #[prost(uint64, optional, tag = "9")]
    pub rows: Option<u64>,
    /// The rows of the previous version, if the log counts them.
    #[prost(uint64, optional, tag = "10")]
    pub previous_rows: Option<u64>,
    /// The loaded inputs that count as new again.
    #[prost(uint64, tag = "11")]
    pub new_inputs: u64,
    /// The inputs that count as loaded again.
    #[prost(uint64, tag = "12")]
    pub loaded_inputs: u64,
    /// The inputs that were loaded in both versions, but with other contents.
    #[prost(uint64, tag = "13")]
    pub changed_inputs: u64,
    /// The restored version's ledger is lost, so the table keeps its newest one.
    #[prost(bool, tag = "14")]
    pub lacks_ledger: bool,
}

impl Detail for Restored {
    const KIND: &'static str = "restores";
    const RULE: Rule = Rule::ONE;
}

/// What the plan of a restore has found. It is shown if no commit reports.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PlannedRestore {
    /// The expected changes.
    #[prost(message, required, tag = "1")]
    pub restored: Restored,
}

impl Detail for PlannedRestore {
    const KIND: &'static str = "planned-restores";
    const RULE: Rule = Rule::ONE;
}
