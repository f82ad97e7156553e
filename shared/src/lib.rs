//! The data types that all parts of Vivat share: ids, job specifications, attempts and their
//! outcomes, failure causes, limits.
//!
//! Nothing here does I/O or knows the wire format. `vivat-proto` converts these types at the edge,
//! and `vivat-core` keeps them in the replicated state.

pub mod activity;
pub mod attempt;
pub mod binary;
pub mod caller;
pub mod cause;
pub mod commands;
pub mod compat;
pub mod dataset;
pub mod delta;
pub mod details;
pub mod failed_inputs;
pub mod features;
pub mod files;
pub mod health;
pub mod identity;
pub mod ids;
pub mod input_list;
pub mod job;
pub mod job_query;
pub mod joining;
pub mod keys;
pub mod limits;
pub mod logs;
pub mod masking;
pub mod networks;
pub mod notify;
pub mod owner_limits;
pub mod passed_over;
pub mod permission;
pub mod plan;
pub mod quantity;
pub mod query;
pub mod reading;
pub mod resources;
pub mod run_time;
pub mod schedule;
pub mod secrets;
pub mod settings;
pub mod sharing;
pub mod shown;
pub mod size_code;
pub mod stage;
pub mod submission;
pub mod table_output;
pub mod table_remark;
pub mod task_settings;
pub mod threads;
pub mod timeline;
pub mod view;
