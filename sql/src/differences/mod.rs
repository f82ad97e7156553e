//! Tells the user when a released difference from DuckDB has changed a value. No answer changes.
//!
//! The text of a query says which differences it can meet (`suspects`). Only those are watched:
//! in expressions (`expressions`, `average`), in sorted batches (`sorts`) and in results (`json`).
//! A watch costs nothing once it has found a value.
//!
//! A watch is a call, and DataFusion plans calls differently from casts and operators. `disguise`
//! makes up for that, and so do the dialect's rules for keys (`join_keys`, `correlated_keys`).
//! The search of queries has watched expressions in each of those places.

mod average;
mod disguise;
mod expressions;
mod json;
mod kinds;
mod sorts;
mod suspects;
mod values;

pub(crate) use self::disguise::{disguise_watches, restore_watches};
pub(crate) use self::expressions::{has_watch, is_watch, unwatched, watching_rule};
pub(crate) use self::json::WatchedJson;
pub(crate) use self::kinds::{Difference, forget_notes};
pub(crate) use self::sorts::DescendingKeys;
pub(crate) use self::suspects::Suspects;
pub(crate) use self::values::{ADDED_PLACES, has_offset, watch_text_result};
