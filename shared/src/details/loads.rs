//! The details about a load and its files.

use prost::Message;

use super::{Detail, Rule};

/// What `--only-new` has found.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LoadFiles {
    /// Files that no earlier load has read.
    #[prost(uint64, tag = "1")]
    pub new: u64,
    /// Files that one has read.
    #[prost(uint64, tag = "2")]
    pub loaded: u64,
}

impl Detail for LoadFiles {
    const KIND: &'static str = "files-of-loads";
    const RULE: Rule = Rule::ONE;
}

/// A column of a load's source that has another type than in the loads before.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct WidenedColumn {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The file whose values need that type.
    #[prost(string, tag = "2")]
    pub file: String,
    /// The old and the new type, in words.
    #[prost(string, tag = "3")]
    pub change: String,
    /// Only fields within the column have changed, or are new.
    #[prost(bool, tag = "4")]
    pub is_within: bool,
}

impl Detail for WidenedColumn {
    const KIND: &'static str = "widened-columns";
    const RULE: Rule = Rule::list(8);

    fn key(&self) -> String {
        self.name.clone()
    }
}

/// This is the first load into a table that was written in another way. Only releases up to 0.7.0
/// report it, and the counters of their jobs still show it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FirstLoad {}

impl Detail for FirstLoad {
    const KIND: &'static str = "first-loads";
    const RULE: Rule = Rule::ONE;
}

/// What the plan of a load tells its commit.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LoadStart {
    /// How many commits the table had at the job's first plan.
    #[prost(int64, tag = "1")]
    pub commits: i64,
    /// The ledger that the plan has written, or 0.
    #[prost(int64, tag = "2")]
    pub ledger_id: i64,
    /// The load has no new files. It only records that loaded ones have other names now.
    #[prost(bool, tag = "3")]
    pub is_ledger_only: bool,
}

impl Detail for LoadStart {
    const KIND: &'static str = "starts-of-loads";
    const RULE: Rule = Rule::ONE;
}
