//! Translates a script for mrjob into a job file, and reports the job's end as mrjob does.
//!
//! The script is asked for its steps in the user's Python. This crate submits nothing.

pub mod describe;
pub mod job;
pub mod jobconf;
pub mod report;
