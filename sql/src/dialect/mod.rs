//! Makes DataFusion answer as DuckDB does. `passes.rs` lists every pass in its order.
//!
//! - `syntax/` reads the text: statements, their tables, rewrites, and errors with their place.
//! - `text_values/` lets a column like `$5` count as a text or as a number.
//! - `coercion/` decides what types become when they meet.
//! - `growth/` keeps the work of planning in proportion to the text.
//! - `rules/` rewrites plans, with one file for each correction.
//! - `walk.rs` has the only traversals of syntax trees.
//!
//! This module knows neither stages nor tasks.

pub(crate) mod coercion;
pub(crate) mod growth;
pub(crate) mod hooks;
pub(crate) mod passes;
pub(crate) mod rules;
pub(crate) mod syntax;
pub(crate) mod text_values;
mod walk;
