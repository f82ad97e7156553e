//! Typed tables and SQL. This is the one crate that knows Arrow and DataFusion.
//!
//! A query is a step of the program `sql`. Its plan attempt looks at the tables and cuts
//! DataFusion's plan into stages. What it stores is not that plan, but all that the plan was made
//! from. Each worker makes the same plan from it once, so that whatever DataFusion can plan can
//! also run. All bytes come through the worker's own sources, so a query reaches only what any
//! other job of its owner can.
//!
//! - `sql/` reads the text: statements, their tables, rewrites, and errors with their place.
//! - `functions/` has the functions that DataFusion lacks.
//! - `source/` turns files into tables, with one module for each format.
//! - `delta/` reads and writes the logs of Delta tables.
//! - `types/` unites the types of files, and converts values without changing them.
//! - `plan/` has DataFusion plan a query, or what `group-by`, `join` and `sort` ask.
//! - `lineage.rs` follows the columns of such a plan to their sources.
//! - `removal/` finds the files that `delete`, `optimize` and `--replace-where` rewrite.
//! - `stages/` cuts that plan, and carries batches from one stage to the next.
//! - `task/` makes a step of it all, and runs its plan attempt and its tasks.
//! - `stored.rs` encodes what these hand to one another.
//! - `sink/` encodes the result.

mod delta;
mod differences;
mod errors;
mod functions;
mod lineage;
mod plan;
mod removal;
mod sink;
mod source;
mod sql;
mod stages;
mod stored;
mod task;
#[cfg(test)]
mod tests;
mod types;

pub use sink::convert::{convert, convert_parquet};
pub use sql::rewrite::function_names;
pub use sql::{
    Action, Catalog, CopyTarget, History, Query, SqlError, Statement, Vacuum, is_complete,
    statements,
};
pub use task::local::{ColumnName, column_names, convert_json};
pub use task::process::{QUERY_PROCESS_ARGUMENT, isolate_queries, serve_queries};
pub use task::program::{ENTRY, install};
pub use task::sample::{DeltaTotals, sample_delta};
