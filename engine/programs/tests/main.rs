//! Compares every program with its oracle.

mod catalogue;
mod column_order;
mod combinations;
mod common;
mod exec;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
mod exec_portable;
mod exec_scripts;
mod generate;
mod grep;
mod group_by;
mod k_means;
mod kinds;
mod learned;
mod logs;
mod mlp;
mod mlp_numpy;
mod questions;
mod real_tables;
mod sort;
mod tables;
mod text;
mod united;
mod word_count;
mod words;
