//! The details with which a job finds its own commit after masters were restored from a backup.

use prost::Message;

use super::{Detail, Rule, Scope};

const RESTORES_MAX: u8 = 8;

/// When a job was submitted, which a restored job compares with the changes of its table. Masters
/// send it with the grants of plans and commits, and never store it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct JobOrigin {
    /// In milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub submitted_at_ms: u64,
    // Release 0.7.0 has used tag 2.
}

impl Detail for JobOrigin {
    const KIND: &'static str = "origins-of-jobs";
    const RULE: Rule = Rule::ONE;
}

/// The job had not ended in a backup that was restored. It may have committed since.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoredJob {
    /// How often it had been retried then.
    #[prost(uint32, tag = "1")]
    pub retries: u32,
    /// The jobs below this id that had the same output had all succeeded then. So none of them can
    /// have written it since.
    #[prost(uint64, tag = "2")]
    pub settled_below: u64,
}

impl Detail for RestoredJob {
    const KIND: &'static str = "restores-of-jobs";
    const RULE: Rule = Rule::list(RESTORES_MAX).with_scope(Scope::Job);

    fn key(&self) -> String {
        // The last restores stay.
        format!("{:08x}", !self.retries)
    }
}
