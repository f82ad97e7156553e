//! The kinds of details. A [`TableRemark`](crate::table_remark::TableRemark) and an
//! [`OutputConflict`](crate::cause::OutputConflict) are details too, and stand beside their texts.
//!
//! Other releases read these messages: add fields, but never change a tag, a name or a key.
//! `apply` itself makes [`KilledAttempts`], [`DiscardedPlan`] and [`DroppedCounters`]. So their
//! fields and rules change only with a new level.

use prost::Message;
use serde::Serialize;

use super::{Detail, Rule, Scope};
use crate::ids::RoundId;
use crate::stage::ReplanReason;
use crate::timeline::KillReason;

/// What has become of the inputs of steps without a shuffle.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Inputs {
    /// The job's inputs, if its first step is such a step. Each succeeds, fails or is reused.
    #[prost(uint64, optional, tag = "1")]
    pub total: Option<u64>,
    /// Inputs whose earlier results were kept. The plan of every such step sets it.
    #[prost(uint64, optional, tag = "2")]
    pub reused: Option<u64>,
    /// Inputs over which the program has run with success.
    #[prost(uint64, tag = "3")]
    pub succeeded: u64,
    /// Those of them that gave no file, or printed nothing if the job writes no files.
    #[prost(uint64, tag = "4")]
    pub without_result: u64,
    /// Inputs that failed, and were left out.
    #[prost(uint64, tag = "5")]
    pub failed: u64,
    /// Those of them among the [first](crate::failed_inputs::FIRST_INPUTS).
    #[prost(uint64, tag = "6")]
    pub failed_first: u64,
    /// Files of the earlier result that the new one does not have.
    #[prost(uint64, tag = "7")]
    pub results_dropped: u64,
}

impl Detail for Inputs {
    const KIND: &'static str = "inputs";
    const RULE: Rule = Rule::SUM;
}

/// What the tasks of one stage have read from the blocks of datasets and of earlier stages.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StageReads {
    /// See [`Self::stage_key`]. It is a text, because numbers would be added.
    #[prost(string, tag = "1")]
    pub stage: String,
    /// The bytes, from the worker's own disk and from other workers.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The requests to other workers.
    #[prost(uint64, tag = "3")]
    pub requests: u64,
}

impl StageReads {
    /// Returns the key of the stage that runs as this round of a step.
    #[must_use]
    pub fn stage_key(step: u16, round: u32) -> String {
        format!("{step:02}.{round:04}")
    }
}

impl Detail for StageReads {
    const KIND: &'static str = "reads-of-stages";
    const RULE: Rule = Rule {
        keys_max: u8::MAX,
        ..Rule::SUM
    };

    fn key(&self) -> String {
        self.stage.clone()
    }
}

/// What a survey does, for people. A job keeps only the outline of each step's latest plan.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SurveyOutline {
    /// See [`StageReads::stage_key`].
    #[prost(string, tag = "1")]
    pub stage: String,
    /// A line for each table.
    #[prost(string, tag = "2")]
    pub operators: String,
}

impl Detail for SurveyOutline {
    const KIND: &'static str = "outlines-of-surveys";
    const RULE: Rule = Rule::list(u8::MAX).with_scope(Scope::Step);

    fn key(&self) -> String {
        self.stage.clone()
    }
}

/// A table of a query has neither a header nor a value.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EmptyInput {
    /// The input as it was typed.
    #[prost(string, tag = "1")]
    pub input: String,
}

impl Detail for EmptyInput {
    const KIND: &'static str = "empty-inputs";
    const RULE: Rule = Rule::list(8);

    fn key(&self) -> String {
        self.input.clone()
    }
}

/// Objects below an input's prefix that were left out, for a leading `_` or an unreadable key.
/// Only workers up to release 0.7.0 do that, and the logs of masters have their counts.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HiddenObjects {
    /// How many.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

impl Detail for HiddenObjects {
    const KIND: &'static str = "hidden-objects";
    const RULE: Rule = Rule::ONE;
}

/// The client shows the result of a query in a terminal, and does not keep it. This is no parameter
/// of the step, because earlier releases would refuse it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TerminalResult {}

impl Detail for TerminalResult {
    const KIND: &'static str = "terminal-results";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// The output's object store has no conditional puts.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UnguardedOutput {}

impl Detail for UnguardedOutput {
    const KIND: &'static str = "unguarded-outputs";
    const RULE: Rule = Rule::ONE;
}

/// Files beside the result that its commit could not delete.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UndeletedFiles {
    /// How many.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The name of one of them.
    #[prost(string, tag = "2")]
    pub first: String,
    /// Why that one stays.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// They are among the result's files, where other tools read them.
    #[prost(bool, tag = "4")]
    pub are_visible: bool,
}

impl Detail for UndeletedFiles {
    const KIND: &'static str = "undeleted-files";
    const RULE: Rule = Rule::ONE;
}

/// Where the client will put what it makes of the result: a single file, or the output of its next
/// job. Like [`TerminalResult`], this is no parameter.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FinalOutput {
    /// Its absolute path, or its URL.
    #[prost(string, tag = "1")]
    pub path: String,
}

impl Detail for FinalOutput {
    const KIND: &'static str = "final-outputs";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// The [`OtherResults`](super::OtherResults) that another command or other side files made.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct OutdatedResults {
    /// How many files.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

impl Detail for OutdatedResults {
    const KIND: &'static str = "outdated-results";
    const RULE: Rule = Rule::ONE;
}

/// The result that a job's first plan has found at the output. Later plans must find no other.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct NotedResult {
    /// How often the job had been retried. A retry looks again.
    #[prost(uint32, tag = "1")]
    pub retries: u32,
    /// A hash of the result's identity, if there was one.
    #[prost(fixed64, optional, tag = "2")]
    pub hash: Option<u64>,
}

impl Detail for NotedResult {
    const KIND: &'static str = "noted-results";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Step);
}

/// Some of the user's counters were dropped, because there are too many.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DroppedCounters {}

impl Detail for DroppedCounters {
    const KIND: &'static str = "dropped-counters";
    const RULE: Rule = Rule::ONE;
}

/// The files that a query has written into partitions or a Delta table.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct WrittenFiles {
    /// How many.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

impl Detail for WrittenFiles {
    const KIND: &'static str = "written-files";
    const RULE: Rule = Rule::SUM;
}

/// The job creates a table from files that state no types.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct NewTable {
    /// How many of its columns have guessed types.
    #[prost(uint64, tag = "1")]
    pub columns: u64,
}

impl Detail for NewTable {
    const KIND: &'static str = "new-tables";
    const RULE: Rule = Rule::ONE;
}

/// One of the first columns of a [`NewTable`] whose types are guesses.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NewColumn {
    /// From 0.
    #[prost(uint32, tag = "1")]
    pub position: u32,
    /// Its name and its type.
    #[prost(string, tag = "2")]
    pub definition: String,
}

impl Detail for NewColumn {
    const KIND: &'static str = "columns-of-the-new-table";
    const RULE: Rule = Rule::list(40);

    fn key(&self) -> String {
        format!("{:02}", self.position)
    }
}

/// A column of the written table that the query lacks.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AbsentColumn {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
}

impl Detail for AbsentColumn {
    const KIND: &'static str = "columns-that-the-query-lacks";
    const RULE: Rule = Rule::list(8);

    fn key(&self) -> String {
        self.name.clone()
    }
}

/// An input's column that looks like numbers, but is text in the written table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RetypedColumn {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
}

impl Detail for RetypedColumn {
    const KIND: &'static str = "columns-that-stay-text";
    const RULE: Rule = Rule::list(8);

    fn key(&self) -> String {
        self.name.clone()
    }
}

/// The version of a Delta table that all plans of a job read.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeltaVersion {
    /// The table's name, or the hash of a long one.
    #[prost(string, tag = "1")]
    pub table: String,
    /// The version.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

impl Detail for DeltaVersion {
    const KIND: &'static str = "versions-of-tables";
    const RULE: Rule = Rule::list(u8::MAX).with_scope(Scope::Step);

    fn key(&self) -> String {
        // Names can be long, and keys count towards the bound.
        format!("{:08x}", crc32c::crc32c(self.table.as_bytes()))
    }
}

/// The schemas of the files that Python has written. Each has a number. The sum of the numbers and
/// that of their squares show whether all are equal.
#[derive(Clone, Copy, PartialEq, Eq, Message, Serialize)]
pub struct Schemas {
    /// Results that have a schema.
    #[prost(uint64, tag = "1")]
    pub files: u64,
    /// Results that have none.
    #[prost(uint64, tag = "2")]
    pub empty: u64,
    /// The sum of the numbers.
    #[prost(uint64, tag = "3")]
    pub sum: u64,
    /// The sum of their squares.
    #[prost(uint64, tag = "4")]
    pub squares: u64,
    /// Reused results that were converted to fit an input which has now run again.
    #[prost(uint64, optional, tag = "5")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<u64>,
}

impl Detail for Schemas {
    const KIND: &'static str = "schemas";
    const RULE: Rule = Rule::SUM;
}

/// How many inputs have used each of Python's random generators.
#[derive(Clone, Copy, PartialEq, Eq, Message, Serialize)]
pub struct Generators {
    /// That of the module `random`.
    #[prost(uint64, tag = "1")]
    pub random: u64,
    /// NumPy's global one.
    #[prost(uint64, tag = "2")]
    pub numpy: u64,
    /// PyTorch's global one.
    #[prost(uint64, tag = "3")]
    pub torch: u64,
    /// The user's own.
    #[prost(uint64, tag = "4")]
    pub others: u64,
}

impl Detail for Generators {
    const KIND: &'static str = "random-generators";
    const RULE: Rule = Rule::SUM;
}

/// The attempts that were killed for one reason.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KilledAttempts {
    /// Its [word](KillReason::word).
    #[prost(string, tag = "1")]
    pub reason: String,
    /// How many.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

impl Detail for KilledAttempts {
    const KIND: &'static str = "reasons-for-killed-attempts";
    const RULE: Rule = Rule {
        scope: Scope::Job,
        keys_max: 64,
        ..Rule::SUM
    };

    fn key(&self) -> String {
        self.reason.clone()
    }
}

/// A plan that was discarded.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DiscardedPlan {
    /// How often the job had been retried.
    #[prost(uint32, tag = "1")]
    pub retries: u32,
    /// Its step, from 0.
    #[prost(uint32, tag = "2")]
    pub step: u32,
    /// The round in which it ended.
    #[prost(uint32, tag = "3")]
    pub round: u32,
    /// The stage of that round, from 0.
    #[prost(uint32, tag = "4")]
    pub stage: u32,
    /// Why.
    #[prost(enumeration = "KillReason", tag = "5")]
    pub reason: i32,
    /// The error of a task, if that was the reason.
    #[prost(string, tag = "6")]
    pub error: String,
    /// The input file of that error.
    #[prost(string, optional, tag = "7")]
    pub file: Option<String>,
}

impl Detail for DiscardedPlan {
    const KIND: &'static str = "discarded-plans";
    const RULE: Rule = Rule::list(24).with_scope(Scope::Job);

    fn key(&self) -> String {
        // The newest come first, because the next plan needs them.
        format!("{:08x}{:08x}{:08x}", !self.retries, !self.step, !self.round)
    }
}

impl DiscardedPlan {
    /// Describes the plan that ends in a round.
    #[must_use]
    pub fn new(retries: u32, round: RoundId, stage: u32, reason: &ReplanReason) -> Self {
        let mut error = reason.error().to_owned();
        crate::shown::shorten(&mut error, crate::limits::STATUS_BYTES_MAX);
        let file = if let ReplanReason::WrongTypes { file, .. } = reason {
            file.clone()
                .filter(|file| file.len() <= crate::limits::STATUS_BYTES_MAX)
        } else {
            None
        };
        Self {
            retries,
            step: round.step.into(),
            round: round.round,
            stage,
            reason: reason.kill_reason().into(),
            error,
            file,
        }
    }

    /// Returns what the next plan must know of it.
    #[must_use]
    pub fn replan_reason(&self) -> ReplanReason {
        [
            ReplanReason::OutOfMemory,
            ReplanReason::WrongTypes {
                error: self.error.clone(),
                file: self.file.clone(),
            },
            ReplanReason::OtherVersion,
            ReplanReason::LostStage,
            ReplanReason::WrongGuess,
            ReplanReason::DiskFull,
            ReplanReason::TableChanged,
            ReplanReason::EarlyStages,
        ]
        .into_iter()
        .find(|reason| reason.kill_reason() == self.reason())
        .unwrap_or_else(|| ReplanReason::Unknown(self.error.clone()))
    }
}
