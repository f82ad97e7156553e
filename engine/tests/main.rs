//! Tests the engine with small inputs, in memory and on disk.

mod bad_input;
mod close;
mod combined;
mod common;
mod compressed;
mod csv;
mod csv_splits;
mod cut_off;
mod dialect_splits;
mod logs;
mod packing;
mod probes;
mod scalar;
mod segment;
mod skipped;
mod tables;
mod tasks;
