//! The inputs and outputs of jobs: lists files and cuts them into splits, writes and commits
//! results, and finds what an earlier result can contribute.
//!
//! Workers and the command line use the same code, so a preview finds what a plan will find. This
//! crate knows neither the attempts that a worker holds nor its session with the leader.

pub mod datasets;
mod links;
pub mod output;
mod pattern;
pub mod remote;
pub mod results;
pub mod reuse;
pub mod rules;
pub mod secrets;
pub mod source;
