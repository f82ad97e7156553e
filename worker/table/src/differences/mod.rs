//! Tells the user when a released difference from DuckDB has changed a value. No answer changes.
//!
//! The text of a query says which differences it can meet (`suspects`). Only those are watched:
//! in expressions (`expressions`, `average`), in sorted batches (`sorts`) and in results (`json`).
//! A watch costs nothing once it has found a value.

mod average;
mod bounds;
mod expressions;
mod json;
mod kinds;
mod sorts;
mod suspects;
mod values;

pub(crate) use self::bounds::with_unwatched_bounds;
pub(crate) use self::expressions::watching_rule;
pub(crate) use self::json::WatchedJson;
pub(crate) use self::kinds::{Difference, forget_notes};
pub(crate) use self::sorts::DescendingKeys;
pub(crate) use self::suspects::Suspects;
pub(crate) use self::values::{ADDED_PLACES, has_offset, watch_text_result};
