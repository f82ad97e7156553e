//! The text of SQL: its statements, the tables that they name, and their mistakes.

mod catalog;
mod mistake;
mod parse;
mod tables;

pub use catalog::{Action, Catalog, Query, in_folder};
pub use mistake::Mistake;
pub(crate) use parse::{Parsed, check, deep_thread, script};
pub use parse::{Statement, is_complete, statements};
