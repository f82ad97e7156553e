//! The text of SQL: its statements, the tables that they name, their rewrites and errors.

mod advice;
mod by_key;
mod catalog;
mod copy;
mod divisions;
mod engine_errors;
mod error;
pub(crate) mod names;
mod parse;
mod readers;
pub(crate) mod rewrite;
mod suspects;
pub(super) mod tables;
mod tokens;
mod untyped;
mod upkeep;

pub(crate) use by_key::shell_word;
pub use catalog::{Action, Catalog, Query};
pub use copy::CopyTarget;
pub(crate) use engine_errors::{
    FailedCast, exceeds_spill_limit, is_unknown_function, with_empty_input,
};
pub(super) use error::Refusal;
pub use error::SqlError;
pub(crate) use parse::{Parsed, check, check_condition, condition, deep_thread, script};
pub use parse::{Statement, is_complete, statements};
pub(crate) use readers::Reader;
pub(crate) use suspects::suspects;
pub(super) use tables::TableName;
pub(crate) use untyped::untyped_names;
pub use upkeep::{History, Restore, RestorePoint, Vacuum};
pub(crate) use upkeep::{TARGET, condition_text};

/// Begins the names of the items that are added to a `select` only to sort it.
pub(crate) const SORT_KEY: &str = "vivat:key";
