//! The services of masters and workers, and the one way to ask the leader.

use std::time::Duration;

use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use vivat_proto::v1::block_service_client::BlockServiceClient;
use vivat_proto::v1::cluster_service_client::ClusterServiceClient;
use vivat_proto::v1::data_service_client::DataServiceClient;
use vivat_proto::v1::enrolment_service_client::EnrolmentServiceClient;
use vivat_proto::v1::job_service_client::JobServiceClient;
use vivat_proto::v1::key_service_client::KeyServiceClient;
use vivat_proto::v1::schedule_service_client::ScheduleServiceClient;
use vivat_proto::v1::value_service_client::ValueServiceClient;
use vivat_proto::v1::worker_service_client::WorkerServiceClient;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

use crate::error::ClientError;
use crate::leader::LeaderClient;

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

/// Returns a client for the data service, with the message limit in both directions.
#[must_use]
pub fn data_service(channel: Channel) -> DataServiceClient<Channel> {
    DataServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for the value service, with the message limit in both directions.
#[must_use]
pub fn value_service(channel: Channel) -> ValueServiceClient<Channel> {
    ValueServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for a worker's block service, with the message limit in both directions.
#[must_use]
pub fn block_service(channel: Channel) -> BlockServiceClient<Channel> {
    BlockServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns a client for the enrolment service, with the message limit in both directions.
#[must_use]
pub fn enrolment_service(channel: Channel) -> EnrolmentServiceClient<Channel> {
    EnrolmentServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Creates a request with a deadline, which is also sent to the server.
pub(crate) fn timed<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

pub(crate) type Jobs = JobServiceClient<Channel>;
pub(crate) type Cluster = ClusterServiceClient<Channel>;
/// The directory of datasets.
pub type Data = DataServiceClient<Channel>;
pub(crate) type Keys = KeyServiceClient<Channel>;
pub(crate) type Schedules = ScheduleServiceClient<Channel>;
pub(crate) type Values = ValueServiceClient<Channel>;
pub(crate) type Enrolment = EnrolmentServiceClient<Channel>;
/// What the leader offers to workers.
pub type Tasks = WorkerServiceClient<Channel>;

/// A service of the leader.
pub trait Service {
    /// Creates its client.
    const CONNECT: fn(Channel) -> Self;
}

impl Service for Jobs {
    const CONNECT: fn(Channel) -> Self = job_service;
}

impl Service for Cluster {
    const CONNECT: fn(Channel) -> Self = cluster_service;
}

impl Service for Data {
    const CONNECT: fn(Channel) -> Self = data_service;
}

impl Service for Tasks {
    const CONNECT: fn(Channel) -> Self = worker_service;
}

impl Service for Values {
    const CONNECT: fn(Channel) -> Self = value_service;
}

impl Service for Keys {
    const CONNECT: fn(Channel) -> Self =
        |channel| Self::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
}

impl Service for Schedules {
    const CONNECT: fn(Channel) -> Self =
        |channel| Self::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
}

impl Service for Enrolment {
    const CONNECT: fn(Channel) -> Self = enrolment_service;
}

impl LeaderClient {
    /// Sends a message to whichever master leads, within the budget of the options.
    pub(crate) async fn ask<S: Service, M: Clone, T>(
        &self,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
        message: M,
    ) -> Result<T, ClientError> {
        let options = self.options();
        self.ask_within(options.call_budget, options.try_timeout, method, &message)
            .await
    }

    /// Like `ask`, with the times of [`Self::call`]. It is for workers, and not part of the API.
    #[doc(hidden)]
    pub async fn ask_within<S: Service, M: Clone, T>(
        &self,
        budget: Duration,
        per_try: Duration,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
        message: &M,
    ) -> Result<T, ClientError> {
        let answer = self.call(budget, per_try, |channel| async {
            method(&mut S::CONNECT(channel), timed(message.clone(), per_try)).await
        });
        Ok(answer.await?.into_inner())
    }

    /// Like `ask`, for a request that has no deadline because its answer is a stream.
    pub(crate) async fn ask_with<S: Service, M, T>(
        &self,
        method: impl AsyncFn(&mut S, Request<M>) -> Result<Response<T>, Status>,
        request: impl Fn() -> Request<M>,
    ) -> Result<T, ClientError> {
        let options = self.options();
        let answer = self.call(options.call_budget, options.try_timeout, |channel| async {
            method(&mut S::CONNECT(channel), request()).await
        });
        Ok(answer.await?.into_inner())
    }
}
