//! The details with which a job gets past a worker that sees another world, or a store that is
//! away.
//!
//! `apply` acts on all of these from level 5 on, or makes them. So their fields, keys and rules
//! change only with a new level.

use std::time::Duration;

use prost::Message;

use super::{Detail, Rule, Scope};

/// What the masters would do if this attempt could not go on. They send it with the grants of
/// plans, of steps per input, and of jobs that wait for a store. An attempt without it has the last
/// word.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GrantTerms {
    /// Another worker would be asked about an [`Absence`], or about a failure that
    /// [depends on the machine](crate::cause::FailureCause::machine_subject).
    #[prost(bool, tag = "1")]
    pub asks_others: bool,
    /// The places that other workers have found absent for this task, too.
    #[prost(string, repeated, tag = "2")]
    pub known_absent: Vec<String>,
    /// The job would wait after a [`StoreOutage`].
    #[prost(bool, tag = "3")]
    pub waits_for_stores: bool,
    /// The paths and commands on which other workers have failed in this task. Long ones are cut,
    /// and end with `…`. After the plan, they count only once the planner is among those workers.
    #[prost(string, repeated, tag = "4")]
    pub known_failed: Vec<String>,
    /// The job waits for a store now. The task should ask it before it does any work.
    #[prost(bool, tag = "5")]
    pub is_store_away: bool,
    /// The places that this worker has lately found absent, while another one did not.
    #[prost(string, repeated, tag = "6")]
    pub wrongly_absent: Vec<String>,
    /// Other workers could see the job's files, but none of them can be asked now.
    #[prost(bool, tag = "7")]
    pub lacks_witness: bool,
    /// After a command's [`MemoryShortage`], the task would move to a worker that allows more.
    #[prost(bool, tag = "8")]
    pub has_larger_worker: bool,
}

impl Detail for GrantTerms {
    const KIND: &'static str = "terms-of-grants";
    const RULE: Rule = Rule::ONE;
}

/// A plan has found nothing where a missing mount would hide something: no file of an input, no
/// table, or nothing around the output. That is no error, but another worker should look, too. So
/// the plan hands itself back, unless its [`GrantTerms`] say otherwise. It tells this in any case.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Absence {
    /// As the user wrote it.
    #[prost(string, tag = "1")]
    pub place: String,
}

impl Detail for Absence {
    const KIND: &'static str = "absences";
    const RULE: Rule = Rule::list(8).with_scope(Scope::Failure);

    fn key(&self) -> String {
        format!("{:08x}", crc32c::crc32c(self.place.as_bytes()))
    }
}

/// A plan has gone on after an [`Absence`], because no other worker could look.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UncheckedAbsence {
    /// The first such place.
    #[prost(string, tag = "1")]
    pub place: String,
}

impl Detail for UncheckedAbsence {
    const KIND: &'static str = "unchecked-absences";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// A worker could not do a task that another one could. The job has gone on without it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OverruledWorker {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub worker: u32,
    /// What it has reported: "input not found: /nas/in".
    #[prost(string, tag = "2")]
    pub saw: String,
    /// The number of the worker on which the task has succeeded.
    #[prost(uint32, tag = "3")]
    pub witness: u32,
}

impl Detail for OverruledWorker {
    const KIND: &'static str = "overruled-workers";
    const RULE: Rule = Rule::list(8).with_scope(Scope::Job);

    fn key(&self) -> String {
        format!("{:08x}", self.worker)
    }
}

/// An attempt has failed because an object store or a web server did not serve it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoreOutage {
    /// The bucket or the server, without a path or credentials: `s3://lake`.
    #[prost(string, tag = "1")]
    pub store: String,
    /// Its last answer, or what happened instead.
    #[prost(string, tag = "2")]
    pub answer: String,
    /// True after 429 or 503. Anything else may mean a wrong address, and counts as an outage only
    /// if the job has a [`StoreAnswered`] for this store.
    #[prost(bool, tag = "3")]
    pub is_certain: bool,
    /// For how long the store wants no further request. 0 if it has not said that.
    #[prost(uint64, tag = "4")]
    pub retry_after_ms: u64,
}

impl StoreOutage {
    /// Returns [`Self::retry_after_ms`] as a duration.
    #[must_use]
    pub fn retry_after(&self) -> Duration {
        Duration::from_millis(self.retry_after_ms)
    }
}

impl Detail for StoreOutage {
    const KIND: &'static str = "outages-of-stores";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}

/// A store has served a request of the job.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoreAnswered {
    /// As in [`StoreOutage`].
    #[prost(string, tag = "1")]
    pub store: String,
}

impl Detail for StoreAnswered {
    const KIND: &'static str = "stores-that-answered";
    const RULE: Rule = Rule::list(u8::MAX).with_scope(Scope::Job);

    fn key(&self) -> String {
        format!("{:08x}", crc32c::crc32c(self.store.as_bytes()))
    }
}

/// The stores that have served an attempt which was granted while its job waited for one.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoresServed {
    /// As in [`StoreOutage`]. There are none if the attempt did not need a store.
    #[prost(string, repeated, tag = "1")]
    pub stores: Vec<String>,
}

impl Detail for StoresServed {
    const KIND: &'static str = "stores-that-served-tries";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}

/// An attempt has failed because its worker gave it too little memory.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct MemoryShortage {
    /// True if a command lacked it. Otherwise the slot did.
    #[prost(bool, tag = "1")]
    pub is_of_command: bool,
}

impl Detail for MemoryShortage {
    const KIND: &'static str = "shortages-of-memory";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}

/// The job has waited for a store, for as long as it may, and has then failed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoreGivenUp {
    /// As in [`StoreOutage`].
    #[prost(string, tag = "1")]
    pub store: String,
    /// How long it has waited; 0 under `--outage-wait 0`.
    #[prost(uint64, tag = "2")]
    pub waited_ms: u64,
}

impl Detail for StoreGivenUp {
    const KIND: &'static str = "stores-given-up";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}

/// An attempt with side effects has failed before its first command. So its task may run again,
/// even under `--max-attempts 1`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NoCommandBegun {}

impl Detail for NoCommandBegun {
    const KIND: &'static str = "failures-before-commands";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Failure);
}
