//! The detail about a query's dialect. It changes only as the other kinds may.

use prost::Message;

use super::{Detail, Rule};

/// A query has met a difference between our dialect of SQL and DuckDB's.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DialectRemark {
    /// What has happened, and the other spelling. Only the worker knows the dialect that it runs.
    #[prost(string, tag = "1")]
    pub text: String,
}

impl Detail for DialectRemark {
    const KIND: &'static str = "remarks-on-the-dialect";
    const RULE: Rule = Rule::list(32);

    fn key(&self) -> String {
        self.text.clone()
    }
}
