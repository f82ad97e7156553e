//! The client that follows the leader. The command line, workers and tests use it.
//!
//! [`LeaderClient::call`] is the central function. It finds the leader among the known masters,
//! follows one hint per round, replaces broken channels, pauses with jitter, and returns when its
//! time budget is used up. Every request that goes through it is idempotent by a key, an epoch or
//! an attempt. So if an answer is lost, the request is simply sent again.
//!
//! This crate doesn't interpret jobs. It sends messages and converts them to domain types.

mod backoff;
mod channels;
mod cluster;
mod credit;
pub mod data;
pub mod enrolment;
mod error;
pub mod host;
mod jobs;
mod leader;
mod leadership;
mod options;
mod sharing;
mod watch;

pub use backoff::Backoff;
pub use cluster::{
    ClusterView, DrainView, MasterView, NodeView, NoopCommit, NotFollowing, SeatChangeView,
};
pub use credit::CreditView;
pub use error::{ClientError, Refusal};
pub use jobs::{Explanation, JobPage, Submitted, UnstoredJobs};
pub use leader::LeaderClient;
pub use leadership::LeaderView;
pub use options::ClientOptions;
pub use vivat_proto::v1::{GetUsageResponse as Usage, UsageSample};
pub use watch::{JobChange, JobWatch};

use tonic::transport::Channel;
use vivat_proto::v1::cluster_service_client::ClusterServiceClient;
use vivat_proto::v1::job_service_client::JobServiceClient;
use vivat_proto::v1::worker_service_client::WorkerServiceClient;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

/// Returns a client for the job service, with the message limit in both directions.
#[must_use]
pub fn job_service(channel: Channel) -> JobServiceClient<Channel> {
    JobServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for the cluster service, with the message limit in both directions.
#[must_use]
pub fn cluster_service(channel: Channel) -> ClusterServiceClient<Channel> {
    ClusterServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for the worker service, with the message limit in both directions.
#[must_use]
pub fn worker_service(channel: Channel) -> WorkerServiceClient<Channel> {
    WorkerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}
