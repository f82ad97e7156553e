//! Tests a worker from outside: with a fake leader that follows the test's orders, and fake holders
//! of segments that fail on request.

#![expect(
    clippy::unwrap_used,
    reason = "a failed step of a test ends the test, in its helpers too"
)]

mod blocks;
mod common;
mod health;
mod holder;
mod job;
mod leader;
mod released;
mod remote;
mod session;
mod shuffle;
