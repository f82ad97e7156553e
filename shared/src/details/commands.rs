//! The details about what commands say and leave, and about likely mistakes in how a job was typed.
//! They change only as the other kinds may.

use prost::Message;

use super::{Detail, Rule, Scope};

/// What commands and functions have written to standard error.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LoggedLines {
    /// How many lines, without empty ones.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

impl Detail for LoggedLines {
    const KIND: &'static str = "logged-lines";
    const RULE: Rule = Rule::SUM;
}

/// The job's cluster ends with the client, and so do its logs.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TemporaryLogs {
    /// True if the client cannot show them, although the user has not asked for silence.
    #[prost(bool, tag = "1")]
    pub are_hidden: bool,
}

impl Detail for TemporaryLogs {
    const KIND: &'static str = "temporary-logs";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// A command or a function has left a file that was deleted with its working directory.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeftFile {
    /// Its path, as the command would write it.
    #[prost(string, tag = "1")]
    pub path: String,
    /// True if a Python function wrote it.
    #[prost(bool, tag = "2")]
    pub is_from_function: bool,
}

impl Detail for LeftFile {
    const KIND: &'static str = "left-files";
    const RULE: Rule = Rule::ONE;
}

/// A command of `each` without an output has printed nothing, and has written a file.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UnprintedWork {
    /// As in [`LeftFile`].
    #[prost(string, tag = "1")]
    pub path: String,
}

impl Detail for UnprintedWork {
    const KIND: &'static str = "unprinted-work";
    const RULE: Rule = Rule::ONE;
}

/// What the client has listed for an upload. `--reuse` tells by it which inputs are gone. If it is
/// too large for a detail, none counts as gone.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UploadedInputs {
    /// The folders and globs, as the user wrote them.
    #[prost(string, repeated, tag = "1")]
    pub patterns: Vec<String>,
    /// The empty folders below them.
    #[prost(string, repeated, tag = "2")]
    pub empty_folders: Vec<String>,
}

impl Detail for UploadedInputs {
    const KIND: &'static str = "uploaded-inputs";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}

/// The results that `--reuse` has kept of inputs that the job has not listed.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct OtherResults {
    /// How many files.
    #[prost(uint64, tag = "1")]
    pub count: u64,
}

impl Detail for OtherResults {
    const KIND: &'static str = "other-results";
    const RULE: Rule = Rule::ONE;
}

/// The name of the output promises something else than the job does.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MisleadingOutput {
    /// As the user wrote it.
    #[prost(string, tag = "1")]
    pub name: String,
    /// It ends like a table with delimiters, and gets JSON.
    #[prost(bool, tag = "3")]
    pub has_json: bool,
}

impl Detail for MisleadingOutput {
    const KIND: &'static str = "misleading-outputs";
    const RULE: Rule = Rule::ONE.with_scope(Scope::Job);
}
