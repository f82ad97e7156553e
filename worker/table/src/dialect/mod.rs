//! Makes DataFusion answer as DuckDB does.

pub(crate) mod coercion;
pub(crate) mod plans;
pub(crate) mod rules;
pub(crate) mod syntax;
pub(crate) mod text_values;
mod walk;
