//! The control plane's logic, without I/O.
//!
//! `apply` turns committed commands into state, replies and events. It is total (a refusal is a
//! value) and deterministic (no clock, no randomness, no iteration over hash maps, no
//! configuration). Nothing else changes a job, task, attempt or worker. The scheduler and the
//! duties are pure functions of that state and of what the leader knows about the workers. This
//! crate can't do I/O, sleep, log or draw random numbers, because none of its dependencies can.
//!
//! # Rules of a job
//!
//! ARCHITECTURE.md has the life of a job. These rules add to it.
//!
//! Each grant is a command `AssignAttempts` in the log, each outcome a command `FinishAttempt`. If
//! a worker is waiting, the grant of a plan, close or commit is in the entry that makes the task
//! ready: that of the submission, or of the last report before it.
//!
//! - **A worker that drains hands its segments over.** The leader tells another worker to copy
//!   them, and then proposes `MoveSegments`.
//! - **A worker that leaves only asks** (`worker/src/departure.rs`). `apply` drains, resumes or
//!   removes it, one worker after the other (`leaving.rs`). It does not register anew while it
//!   asks, because the answer to its removal may have been lost. `drain.rs` says whether it may go,
//!   as for a drain: the leader must have heard again from another holder of each block.
//! - **One module says what a worker is good for** (`state/reliance`): whether its copies last, its
//!   data can be read, it may get data, it would run a task, and it counts as capacity. The
//!   scheduler adds only preferences among the workers that it allows.
//! - **A retry plans again.** A job that ends without a result keeps its round. If the new plan has
//!   the same fingerprint of the inputs, the kept round replaces the new one. Otherwise the job
//!   begins anew.
//! - **A web file without ranges or a stable version is downloaded by the plan.** Grants name that
//!   worker, and the others take its copy (`files/src/remote/downloads.rs`). Grants also pin the
//!   versions of side files on the web (`worker/src/attempt/side_files.rs`).
//! - **A job may limit its grants, and an admin an owner's slots** (`state/running_limit.rs`). The
//!   scheduler and `apply` ask the same `GrantBudget`; workers count nothing. A reduce that waits
//!   for a lost map lends its slot to that map.
//! - **The demand for slots is a view** (`view/demand.rs`). The leader adds the commands that wait
//!   for a first worker, which keep asking.
//! - **Short jobs pass long ones.** The leader marks them (`scheduler/short_jobs.rs`), and a worker
//!   runs one in its spare slot (`worker/src/held/spare.rs`). An attempt that takes too long there
//!   is stopped, unless its commands must not be repeated.
//! - **Reduces that fetch segments hold no slot**, but count as held. The scheduler keeps room for
//!   maps, or a lost map could never run again.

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
