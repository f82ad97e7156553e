//! What the command line and the pages show of a cluster.
//!
//! Each thing that is printed has one typed view. Its JSON is derived from that type, and tables
//! and pages read the same fields. The names in the JSON are an interface: add, but never rename.
//!
//! This crate prints nothing, and knows neither flags nor HTTP.

pub mod chart;
pub mod cluster;
pub mod commands;
pub mod commits;
pub mod compat;
pub mod curve;
pub mod data;
pub mod details;
pub mod disks;
pub mod failed_inputs;
pub mod failure;
pub mod format;
pub mod health;
pub mod hints;
pub mod installation;
pub mod job;
pub mod job_text;
pub mod logs;
pub mod models;
pub mod node;
pub mod parse;
pub mod progress;
pub mod quantity;
pub mod query;
pub mod reasons;
pub mod receipts;
pub mod remarks;
pub mod restore;
pub mod result;
pub mod schedule;
pub mod slow_joins;
pub mod stages;
pub mod suggest;
pub mod timeline;
pub mod vacuum;
pub mod worker_names;
