//! The built-in programs, their catalogue, and a simple oracle for each.
//!
//! Jobs name a program as in the [`catalogue`]. The program's entry lists its parameters, builds an
//! [`Executable`] from them, and has an oracle: a single-threaded function that shares no code with
//! the engine and writes the bytes that all parts must contain.

mod ask;
mod catalogue;
mod column_codes;
mod decimal;
mod distinct;
mod entry;
pub mod exec;
mod expanded;
pub mod generate;
mod grep;
mod group_by;
mod inverted_index;
mod join;
mod k_means;
mod linear_regression;
mod mlp;
mod number_key;
mod number_table;
mod numbers;
mod oracles;
mod ordered;
mod parameters;
pub mod question;
mod reverse_links;
mod sample;
mod sort;
mod splitmix;
mod sql_line;
mod sums;
mod table;
mod term_vector;
mod tuple;
mod url_count;
mod validate_sort;
mod word_count;
mod words;

pub use catalogue::{
    RegisterError, asks_a_table, catalogue, expand, find, hidden, is_built_in, nearest, register,
    with_format, writes_a_model, writes_a_table,
};
pub use entry::{
    Build, Built, Expand, Format, Oracle, OracleInput, OracleWithFiles, ProgramEntry, Steps, built,
    validate_parameters,
};
pub use expanded::placed;
pub use parameters::{ParameterError, ParameterKind, ParameterSpec, Parameters};
pub use question::build;
pub use vivat_engine::{Executable, Runner};
