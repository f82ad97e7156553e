//! Typed tables and SQL. This is the one crate that knows Arrow and DataFusion.
//!
//! A query is a step of the program `sql`. Its plan attempt looks at the tables and cuts
//! DataFusion's plan into stages. What it stores is not that plan, but all that the plan was made
//! from. Each worker makes the same plan from it once, so that whatever DataFusion can plan can
//! also run. All bytes come through the worker's own sources, so a query reaches only what any
//! other job of its owner can.
//!
//! - `dialect/` reads the text of a query, and makes DataFusion answer as DuckDB does. Its
//!   `growth/` bounds the expressions that DataFusion sees.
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
//! - `bits.rs` makes bitmaps of values.
//! - `stored.rs` encodes what these hand to one another.
//! - `sink/` encodes the result.
//!
//! # The life of a query
//!
//! 1. A query is a step with no reducers: of `sql`, or of a program over typed tables. Its plan
//!    attempt reports stages (`Outcome::Staged`), and a plan that masters store and never read.
//! 2. Each stage is a round of reduce tasks. They read splits of the step's inputs, and the outputs
//!    of earlier stages by partition or whole. Stages that do not need each other may overlap
//!    (`master/core/src/state/open_rounds.rs`).
//! 3. An output is a dataset of the job, with two copies. It is deleted after the last stage that
//!    reads it. The last stage writes the result.
//!
//! A plan reads only footers and first records. Scans check the types of that sample;
//! `task/doubts.rs` finds the columns for which they cannot. For those, and for many files, the
//! plan becomes a survey (`task/survey`). Its tasks run the code that a plan runs on a small table
//! (`source/pass.rs`). Each report names the pieces that it covers, so the next plan uses only
//! those that have not changed.
//!
//! The rules of `choices/` rewrite a plan by estimates. Only the plan attempt reads samples for
//! them. It stores their figures, from which each worker makes the same choices.
//!
//! A query that is planned for 256 slots takes more processor time than one for two. Three things
//! keep that cost down:
//!
//! - **The exchange** (`stages/exchange`). A task gathers its own entries of the parts' indexes,
//!   and then its own rows. A gather is one request to each holder (`worker/src/blocks/gather.rs`).
//! - **What many tasks need is made once**, by a small stage: the set of a join's keys, which
//!   filters later scans (`stages/keys`), and the boundaries of a sort in parts
//!   (`stages/ranges.rs`). The join still tests every row. Tasks attach lists of their keys to
//!   their parts, so the set needs no rows. A process keeps the sets of its last stage.
//! - **Tasks find their share from true sizes** (`stages/share.rs`). All compute the same division,
//!   so masters need not know it. They split the partition of a frequent key where the join allows
//!   it (`stages/skew.rs`), and fewer of them work if a broadcast has turned out large. A join
//!   builds its hash table from the side that has turned out smaller (`stages/build_side.rs`).
//!
//! A task adapts some operators to its own rows, which `explain` does not show. A scan of Parquet
//! tests its conditions first, as long as they drop enough rows (`source/parquet/flat`). A
//! partial aggregate over simple keys has a hash table of ours (`stages/combiner`). A final one
//! reads a few partitions at a time, so that its table stays small (`stages/turns.rs`).
//!
//! Without a cluster, all slots write the parts of a result that is one file (`Parts::Joined`). The
//! client then joins them, and copies the row groups of Parquet as they are (`sink/row_groups.rs`).
//!
//! The tasks of a plan go to workers of the release that made it. If none is left, another worker
//! gets one and cannot go on.
//!
//! A task that cannot go on with its plan reports `Outdated`. That discards the plan, and the step
//! is planned again. So does the entry that loses the last copy of a stage's input. A task that
//! misses other blocks is handed back until their holder returns.
//!
//! - **Finished stages are kept**, also through a retry (`master/core/src/state/kept_stages.rs`).
//!   Each has a key: a hash of all that decides its output (`stages/identity.rs`). The next plan
//!   gets the same time, slots and memory, and masters skip the stages whose keys they know. A
//!   stage runs again if one that runs needs its lost or deleted output. All its readers then run
//!   again, too.
//! - **The first shortage of memory changes no key.** The remaining stages get more tasks, and
//!   joins that can spill (`stages/spilling_join.rs`). Only further shortages lead to other stages
//!   (`tuning.rs`).
//! - **A survey ends with a new plan**, but discards nothing. Its output stays for all plans of the
//!   step. It begins no load.
//!
//! Plans cut CSV at plain offsets (`engine/src/input/csv_splits`). A task may guess its first
//! record, and the task before it checks that guess. A wrong one outdates the plan, also for a
//! round of maps, and the next plan allows no guesses. Users' code never gets a guessed record.
//!
//! Of a Delta table, the worker lists only the log (`shared/src/delta.rs`). The plan replays it,
//! and stores the files of one version (`delta/read`). Tasks read their deletion vectors, but never
//! the log. A detail has the version; masters keep it when they discard a plan, and give it to the
//! next.
//!
//! A worker runs these attempts in query processes (`sql/src/task/process`), and keeps idle ones
//! for 30 s. It opens their inputs and writes their outputs. The cluster inside `vivat sql` has
//! nobody to protect, and runs them on its own threads.
//!
//! # Changing the rows of a Delta table
//!
//! For `delete`, `optimize` and `--replace-where`, the plan also reads the files of the newest
//! version, and gives those that it cannot exclude to the tasks of the last stage
//! (`sql/src/removal`). A task writes the rows that stay, and names the removed files in its
//! journal. In a job that removes rows, `removal/strict.rs` refuses comparisons that need a guess,
//! and `source/damage.rs` inputs that have lost records.
//!
//! One rule keeps guessed types from changing keys and texts (`sql/src/as_written`). It follows
//! each column of the query to its sources, and asks how these are written (`source/forms.rs`).
//! Scans check the forms of a sample as they check its types, and ledgers remember them.
//!
//! A merge stores the rows of its query once, and appends four stages (`stages/merge`). They
//! shuffle only keys and row numbers, and send marks back to the tasks that have the rows. The last
//! stage writes the changes without a mark, and rewrites the files with one. A merge that loses to
//! a rival is planned again.

mod as_written;
mod bits;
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
