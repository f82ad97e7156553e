//! The worker process: session, slots, steps, shuffle, blocks, inputs and outputs.
//!
//! A worker registers, pulls attempts, runs each on a thread, serves the segments that its maps
//! wrote, fetches the segments that its reduces need, and repeats each report until a leader has
//! answered it. It never stops an attempt because there is no leader; only an order from the leader
//! or a new registration stops one. A worker does not know the state of a job: the log decides
//! which of its outcomes count.
//!
//! A grant goes from `session` through `held` to a thread of `slots`. That makes an `Attempt` of it
//! and calls one function of `steps`, which uses `inputs`, `outputs` and `attempt`. No call goes
//! the other way.

mod attempt;
pub mod blocks;
mod config;
mod datasets;
mod departure;
mod dir;
mod fetched;
pub mod formats;
mod health;
mod held;
mod holders;
mod hours;
mod inputs;
mod leader;
mod limits;
mod listen;
mod load;
mod metrics;
mod off_runtime;
mod outputs;
mod session;
mod shared_attempts;
mod shuffle;
mod slots;
mod speed;
mod start_error;
mod steps;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
mod system;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
mod system;
mod usage;
mod worker;

pub use self::config::command_memory_bytes;
pub use self::system::{is_memory_limited, usable_memory_bytes};
pub use config::{
    AdminRights, BLOCK_REPORT_INTERVAL_DEFAULT, Listen, SCRUB_BYTES_PER_SECOND_DEFAULT,
    SLOT_MEMORY_BYTES_DEFAULT, WorkerConfig,
};
pub use departure::{Departure, DepartureEnd};
pub use dir::DirError;
pub use health::WorkerHealth;
pub use hours::{Hours, ParseHoursError};
pub use start_error::StartError;
pub use worker::{Worker, WorkerHandle};
