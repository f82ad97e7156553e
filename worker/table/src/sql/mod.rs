//! The text of SQL: its statements, the tables that they name, and their mistakes.

mod catalog;
mod error;
pub(crate) mod names;
mod parse;
mod tables;

pub use catalog::{Action, Catalog, Query, in_folder};
pub use error::SqlError;
pub(crate) use parse::{Parsed, check, deep_thread, script};
pub use parse::{Statement, is_complete, statements};
