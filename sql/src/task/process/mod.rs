//! Runs the plans and tasks of queries in child processes of the worker.
//!
//! One call of a function can take any time and any memory, and nothing can interrupt a thread. A
//! process can be killed: when its attempt is cancelled, and when the worker is about to exceed its
//! memory. The worker still decides which files a query opens, and moves all bytes that cross the
//! network.
//!
//! `pool` keeps the processes and watches their memory. `parent` and `child` are the two ends of an
//! attempt, and `inputs` lets the child read through the worker. `freed` takes unused memory back.

mod child;
mod freed;
mod inputs;
mod parent;
mod pool;
mod wire;

pub use child::serve_queries;
pub(super) use parent::Isolated;
pub use pool::isolate_queries;

/// With this first argument, the binary must call [`serve_queries`].
pub const QUERY_PROCESS_ARGUMENT: &str = "query-process";
