//! The built-in programs, their catalogue, and a simple oracle for each.
//!
//! Jobs name a program as in the [`catalogue`]. The program's entry lists its parameters, builds an
//! [`Executable`] from them, and has an oracle: a single-threaded function that shares no code with
//! the engine and writes the bytes that all parts must contain.

mod catalogue;
mod expanded;
pub mod generate;
mod learning;
mod oracles;
pub mod tables;
mod text;

pub use self::catalogue::build;
pub use catalogue::{
    RegisterError, asks_a_table, catalogue, expand, find, hidden, is_built_in, is_command,
    may_use_offsets, register, runs_users_code, validate_parameters, with_format, writes_a_model,
    writes_a_table,
};
pub use expanded::placed;
pub use vivat_engine::program::entry::{
    Build, Built, Expand, Format, Oracle, OracleInput, OracleWithFiles, ProgramEntry, Steps, built,
};
pub use vivat_engine::program::parameters::{
    ParameterError, ParameterKind, ParameterSpec, Parameters,
};
pub use vivat_engine::{Executable, Runner};
