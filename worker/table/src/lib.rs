//! Typed tables and SQL. This is the one crate that knows Arrow and DataFusion.
//!
//! A query is a step of the program `sql`. Its plan attempt looks at the tables and cuts
//! DataFusion's plan into stages. What it stores is not that plan, but all that the plan was made
//! from. Each worker makes the same plan from it once, so that whatever DataFusion can plan can
//! also run. All bytes come through the worker's own sources, so a query reaches only what any
//! other job of its owner can.
//!
//! - `sql/` reads the text: statements, and the tables that they name. `names` spells names.
//! - `source/` turns files into tables, with one module for each format.
//! - `question/` makes a query of `group-by`, `join` and `sort`. Other programs get rows of text,
//!   which `texts` makes of batches. `convert` gives types to the CSV that they have written.
//! - `batches` sends the files of a table to Python.
//! - `plan` is the plan attempt, and `tuning` its choices. `query` has DataFusion plan the text.
//! - `stages/` cuts that plan, and `exchange/` carries batches from one stage to the next.
//! - `task` runs a part of a stage; `sink` encodes the result; `program` makes a step of it all.

mod batches;
mod convert;
mod exchange;
mod floats;
mod integers;
mod ipc;
mod joins;
mod names;
mod plan;
mod preview;
mod program;
mod query;
mod question;
mod sink;
mod source;
mod sql;
mod stages;
mod task;
#[cfg(test)]
mod tests;
mod texts;
mod tuning;
mod waiting;

pub use convert::convert;
pub use program::{ENTRY, install};
pub use sql::{Action, Catalog, Mistake, Query, Statement, in_folder, is_complete, statements};
