//! The points at which the search of queries steers and watches the engine.
//!
//! Outside tests, these functions do nothing. `tests/search/probe.rs` has those of the tests.

use datafusion::common::Result;
use datafusion::prelude::SessionContext;

use crate::trees::Rewritten;

/// What a thread hands to the thread of its attempt.
pub(crate) struct Inherited;

impl Inherited {
    pub(crate) fn from_this_thread() -> Self {
        Self
    }

    pub(crate) fn enter(self) {}
}

/// Returns true if the query is to get only the passes that it needs to run.
pub(crate) fn is_plain() -> bool {
    false
}

/// Returns a threshold. The search may take the lowered one, which its small tables reach.
pub(crate) fn threshold<T>(usual: T, _lowered: T) -> T {
    usual
}

/// Runs a pass that a query needs.
pub(crate) fn pass<P>(_name: &str, plan: P, rewrite: impl FnOnce(P) -> Rewritten<P>) -> Result<P> {
    Ok(rewrite(plan)?.data)
}

/// Runs a pass that only saves time.
pub(crate) fn for_speed<P>(
    name: &str,
    plan: P,
    rewrite: impl FnOnce(P) -> Rewritten<P>,
) -> Result<P> {
    pass(name, plan, rewrite)
}

/// Runs a pass over a syntax tree.
pub(crate) fn in_place<T, R>(_name: &str, tree: &mut T, rewrite: impl FnOnce(&mut T) -> R) -> R {
    rewrite(tree)
}

/// Notes that a rule of `choices` has applied.
pub(crate) fn note_choice(_rule: impl ToString + Copy) {}

/// Returns the session that plans a query. The search watches its rules, and may remove some.
pub(crate) fn session(session: SessionContext) -> SessionContext {
    session
}

/// Counts the rows that an operator has given.
pub(crate) fn add_work(_rows: usize) {}
