//! Tests of leadership, services and the process, with three masters in this process on free ports.
//! The tests play the workers, which speak gRPC.
//!
//! No test sleeps to let something happen. Each waits for a condition with a deadline, and reports
//! what it saw if the deadline passes.

#![expect(
    clippy::unwrap_used,
    reason = "a test that cannot go on says where and stops"
)]

mod cluster;
mod failover;
mod fatal;
mod jobs;
mod leases;
mod leaving;
mod process;
mod pulls;
mod segments;
mod worker;
