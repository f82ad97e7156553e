//! The client that follows the leader. The command line, workers and tests use it.
//!
//! [`LeaderClient::call`] is the central function. It finds the leader among the known masters,
//! follows one hint per round, replaces broken channels, pauses with jitter, and returns when its
//! time budget is used up. Every request that goes through it is idempotent by a key, an epoch or
//! an attempt. So if an answer is lost, the request is simply sent again.
//!
//! This crate doesn't interpret jobs. It sends messages and converts them to domain types.

#![warn(missing_docs)]

mod backoff;
mod channels;
mod cluster;
mod compat;
mod credit;
pub mod data;
pub mod demand;
pub mod enrolment;
mod error;
mod fallback;
pub mod host;
mod jobs;
pub mod json;
mod leader;
mod leadership;
mod options;
mod owner_limits;
mod schedules;
#[doc(hidden)]
pub mod services;
mod sharing;
mod watch;

pub use backoff::Backoff;
pub use cluster::{
    ClusterView, DrainView, MasterView, NodeView, NoopCommit, NotFollowing, SeatChangeView,
    SecretsView,
};
pub use credit::CreditView;
pub use error::{ClientError, Refusal};
pub use fallback::{Fallback, FallbackCondition};
pub use jobs::{Explanation, JobPage, Submitted, UnstoredJobs};
pub use leader::LeaderClient;
pub use leadership::LeaderView;
pub use options::ClientOptions;
pub use owner_limits::LimitClient;
pub use schedules::ScheduleClient;
pub use services::{cluster_service, job_service, worker_service};
pub use vivat_proto::v1::{GetUsageResponse as Usage, UsageSample};
pub use watch::{JobChange, JobWatch};
