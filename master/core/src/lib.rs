//! The control plane's logic, without I/O.
//!
//! `apply` turns committed commands into state, replies and events. It is total (a refusal is a
//! value) and deterministic (no clock, no randomness, no iteration over hash maps, no
//! configuration). Nothing else changes a job, task, attempt or worker. The scheduler and the
//! duties are pure functions of that state and of what the leader knows about the workers. This
//! crate can't do I/O, sleep, log or draw random numbers, because none of its dependencies can.

pub mod age;
pub mod apply;
pub mod blocked_runs;
pub mod command;
pub mod drain;
pub mod duties;
pub mod health;
pub mod invariants;
pub mod keys;
pub mod leaving;
pub mod level;
pub mod limits;
pub mod placement;
pub mod query;
pub mod scheduler;
pub mod schedules;
pub mod seats;
pub mod snapshot;
pub mod state;
pub mod stored;
pub mod temporary;
pub mod view;

pub use age::AgeClock;
pub use apply::apply;
pub use duties::{Duties, JobFiles, job_files};
pub use level::Level;
pub use query::{
    Reconciliation, assignment, has_the_outcome, job_spec, location, locations, locations_among,
    reconcile, side_datasets,
};
pub use scheduler::{
    AttemptLiveness, Demand, LastTurns, LivenessView, Rescues, ShortJob, SpareSlot, WorkerLiveness,
    backups, demand, fill_spare_slots, grant_ahead, may_need_rescues, next_control, overtaken,
    permits, rescues, schedule, short_job, suits,
};
pub use snapshot::SnapshotError;
pub use state::{HashPoint, State};
