//! Tests the engine with small inputs, in memory and on disk.

mod bad_input;
mod close;
mod combined;
mod common;
mod compressed;
mod csv;
mod csv_cuts;
mod packing;
mod parquet_pages;
mod probes;
mod rows;
mod segment;
mod skipped;
mod tables;
mod tasks;
