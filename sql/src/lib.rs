//! Typed tables and SQL. This is the one crate that knows Arrow and DataFusion.
//!
//! A query is a step of the program `sql`. Its plan attempt looks at the tables and cuts
//! DataFusion's plan into stages. What it stores is not that plan, but all that the plan was made
//! from. Each worker makes the same plan from it once, so that whatever DataFusion can plan can
//! also run. All bytes come through the worker's own sources, so a query reaches only what any
//! other job of its owner can.
//!
//! - `dialect/` reads the text of a query, and makes DataFusion answer as DuckDB does.
//! - `differences/` tells the user where a released answer still differs from DuckDB's.
//! - `functions/` has the functions that DataFusion lacks.
//! - `source/` turns files into tables, with one module for each format.
//! - `delta/` reads and writes the logs of Delta tables.
//! - `types/` unites the types of files, and converts values without changing them.
//! - `plan/` has DataFusion plan a query, or what `group-by`, `join` and `sort` ask.
//! - `choices/` chooses among equal plans, by estimates of their rows.
//! - `tuning.rs` decides how finely a query is divided, and how it joins.
//! - `lineage.rs` follows the columns of such a plan to their sources.
//! - `as_written/` keeps guessed types from changing the keys and texts of a Delta table.
//! - `removal/` finds the files that `delete`, `optimize` and `--replace-where` rewrite.
//! - `merge/` decides which rows `--merge-on` adds, replaces and removes.
//! - `stages/` cuts that plan, and carries batches from one stage to the next.
//! - `task/` makes a step of it all, and runs its plan attempt and its tasks.
//! - `inspect.rs` asks about DataFusion's plans and expressions, and `trees.rs` rewrites them.
//! - `probe.rs` has the points at which the search of queries steers and watches the engine.
//! - `leaf.rs` makes operators of streams, and `facts.rs` changes what DataFusion knows of rows.
//! - `stored.rs` encodes what these hand to one another.
//! - `sink/` encodes the result.

mod as_written;
mod choices;
mod delta;
mod dialect;
mod differences;
mod errors;
mod facts;
mod functions;
mod inspect;
mod leaf;
mod lineage;
mod merge;
mod plan;
#[cfg(not(test))]
mod probe;
mod removal;
mod sink;
mod source;
mod stages;
mod stored;
mod task;
#[cfg(test)]
mod tests;
mod trees;
mod tuning;
mod types;

#[cfg(test)]
use tests::search::probe;

pub use dialect::syntax::rewrite::function_names;
pub use dialect::syntax::{
    Action, Catalog, CopyTarget, History, Query, Restore, RestorePoint, SqlError, Statement,
    Vacuum, is_complete, statements,
};
pub use sink::convert::{convert, convert_parquet};
pub use task::local::{ColumnName, column_names, convert_json};
pub use task::process::{QUERY_PROCESS_ARGUMENT, isolate_queries, serve_queries};
pub use task::program::{ENTRY, install};
pub use task::sample::{DeltaTotals, sample_delta};
