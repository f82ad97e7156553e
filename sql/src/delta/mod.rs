//! Delta tables. This is the one folder that knows the Delta kernel.
//!
//! The kernel understands the log. It does no I/O of its own, so the worker's rules for files and
//! networks hold for every byte.

mod engine;
mod errors;
mod properties;
pub(crate) mod read;
pub(crate) mod write;
