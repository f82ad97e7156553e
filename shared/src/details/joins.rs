//! The detail about a join that multiplies rows. It changes only as the other kinds may.
//!
//! A detail arrives when its task ends, and such a task may never end. So a running task also names
//! the join in its status.

use prost::Message;

use super::{Detail, Merge, Rule};

/// A join has no equality, or gives many more rows than it reads.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SlowJoin {
    /// Names the join, and says how it multiplies rows.
    #[prost(string, tag = "1")]
    pub text: String,
    /// For how long it has run, in all tasks together.
    #[prost(uint64, tag = "2")]
    pub elapsed_ms: u64,
}

impl SlowJoin {
    /// The user is told of a join that has run for this long.
    pub const REMARKED_AFTER_MS: u64 = 10_000;
    /// The status of a running task has this before the join's text.
    pub const STATUS_PREFIX: &str = "slow join: ";
}

impl Detail for SlowJoin {
    const KIND: &'static str = "slow-joins";
    const RULE: Rule = Rule {
        merge: Merge::Sum,
        ..Rule::list(32)
    };

    fn key(&self) -> String {
        self.text.clone()
    }
}
