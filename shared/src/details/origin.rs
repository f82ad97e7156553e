//! The details that say where a job comes from.
//!
//! `apply` makes them from level 5 on. So their fields and rules change only with a new level.

use prost::Message;

use super::{Detail, Rule, Scope};

/// What a user has asked for under a key. A submission with this detail repeats an earlier one if
/// key and hash are equal, whatever the specifications are. Its key outlives the job.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyedRequest {
    /// A hash of what the user typed, without anything that the client has derived.
    #[prost(bytes = "vec", tag = "1")]
    pub hash: Vec<u8>,
}

impl Detail for KeyedRequest {
    const KIND: &'static str = "keyed-requests";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// The job is a run of a schedule.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ScheduledRun {
    /// The schedule's name.
    #[prost(string, tag = "1")]
    pub schedule: String,
    /// The due time, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub due_ms: u64,
    /// True if the masters did not accept the job. It then only records that, and has failed.
    #[prost(bool, tag = "3")]
    pub is_refused: bool,
}

impl Detail for ScheduledRun {
    const KIND: &'static str = "runs-of-schedules";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// The job only tells the owner of a schedule that it has stopped. Since level 6.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ScheduleAlert {
    /// The state in the notification: `paused` or `blocked`.
    #[prost(string, tag = "1")]
    pub state: String,
}

impl Detail for ScheduleAlert {
    const KIND: &'static str = "alerts-of-schedules";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}
