//! Typed tables and SQL. This is the one crate that knows Arrow and DataFusion.
//!
//! A query is a step of the program `sql`. The step has no maps: its one reduce reads all tables,
//! runs the query and writes the result. All bytes come through the worker's own sources, so a
//! query reaches only what any other job of its owner can.
//!
//! - `sql/` reads the text: statements, and the tables that they name. `names` spells names.
//! - `source/` turns files into tables, with one module for each format.
//! - `query` plans and runs; `sink` encodes the result; `program` makes a step of it all.

mod floats;
mod names;
mod preview;
mod program;
mod query;
mod sink;
mod source;
mod sql;
#[cfg(test)]
mod tests;

pub use preview::Preview;
pub use program::{ENTRY, PARTS_FORMAT, QUERY, TABLES};
pub use sink::PARTS_FORMATS;
pub use sql::{Action, Catalog, Mistake, Query, Statement, in_folder, is_complete, statements};
