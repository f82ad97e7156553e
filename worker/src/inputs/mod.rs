//! Lists, divides and fingerprints the inputs of a step, as far as the worker's rules allow.
//!
//! Plans of all kinds of steps call these functions. They know neither the steps nor how the job's
//! output is written. [`Opener`](crate::attempt::opener::Opener) reads the bytes.

mod column_check;
pub(crate) mod delta;
pub(crate) mod fingerprint;
mod json_columns;
pub(crate) mod listing;
mod names;
mod own_output;
pub(crate) mod splits;
mod tables;
pub(crate) mod whole;
