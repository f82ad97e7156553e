//! A fake master that speaks real gRPC on loopback and gives scripted answers.
#![expect(
    clippy::unwrap_used,
    reason = "a test cannot go on if its fake cannot start or lock"
)]

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex};

use futures_util::{Stream, StreamExt, stream};
use tokio::net::TcpSocket;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status};
use vivat_proto::error::status;
use vivat_proto::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use vivat_proto::v1::error_detail::Kind;
use vivat_proto::v1::job_service_server::{JobService, JobServiceServer};
use vivat_proto::v1::*;
use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

/// How a fake master answers requests that only the leader may answer.
#[derive(Debug, Clone)]
pub enum Answer {
    /// Answers as the leader, with this number.
    Lead(u64),
    /// Answers that it isn't the leader.
    NotLeader { endpoint: String, term: u64 },
    /// Never answers.
    Hang,
    /// Answers the first request with `OutcomeUnknown`, then as the leader.
    UnknownThenLead(u64),
    /// Answers the first request that it is busy, then as the leader.
    BusyThenLead(u64),
    /// Answers that it is busy.
    Busy,
    /// Refuses, because the key belongs to another specification.
    Conflict,
    /// Answers as the leader in term 2, and reports that the job succeeded.
    Finish,
}

impl Answer {
    pub fn hint(endpoint: &str, term: u64) -> Self {
        Self::NotLeader {
            endpoint: endpoint.to_owned(),
            term,
        }
    }
}

#[derive(Debug)]
struct Script {
    answer: Answer,
    asked: u32,
    keys: Vec<String>,
}

#[derive(Clone)]
struct Service {
    script: Arc<Mutex<Script>>,
}

/// A running fake. It has a runtime of its own, so that dropping it closes its connections, as if a
/// process had ended.
pub struct FakeMaster {
    address: SocketAddr,
    script: Arc<Mutex<Script>>,
    runtime: Option<Runtime>,
}

impl Drop for FakeMaster {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Dropping a runtime isn't allowed in an async context. The port is free only after the
            // runtime is gone.
            std::thread::spawn(move || drop(runtime)).join().unwrap();
        }
    }
}

impl FakeMaster {
    pub fn start(answer: Answer) -> Self {
        Self::start_on(0, answer)
    }

    pub fn start_on(port: u16, answer: Answer) -> Self {
        let script = Arc::new(Mutex::new(Script {
            answer,
            asked: 0,
            keys: Vec::new(),
        }));
        let service = Service {
            script: Arc::clone(&script),
        };
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let entered = runtime.enter();
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], port).into()).unwrap();
        let address = incoming.local_addr().unwrap();
        let router = Server::builder()
            .add_service(JobServiceServer::new(service.clone()))
            .add_service(ClusterServiceServer::new(service));
        runtime.spawn(async move {
            router.serve_with_incoming(incoming).await.unwrap();
        });
        drop(entered);
        Self {
            address,
            script,
            runtime: Some(runtime),
        }
    }

    pub fn endpoint(&self) -> String {
        self.address.to_string()
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }

    pub fn answer(&self, answer: Answer) {
        self.script.lock().unwrap().answer = answer;
    }

    pub fn asked(&self) -> u32 {
        self.script.lock().unwrap().asked
    }

    pub fn keys(&self) -> Vec<String> {
        self.script.lock().unwrap().keys.clone()
    }
}

impl Service {
    async fn lead(&self, key: Option<&str>) -> Result<u64, Status> {
        let answer = {
            let mut script = self.script.lock().unwrap();
            script.asked += 1;
            if let Some(key) = key {
                script.keys.push(key.to_owned());
            }
            let answer = script.answer.clone();
            if let Answer::UnknownThenLead(number) | Answer::BusyThenLead(number) = answer {
                script.answer = Answer::Lead(number);
            }
            answer
        };
        match answer {
            Answer::Lead(number) => Ok(number),
            Answer::Finish => Ok(u64::MAX),
            Answer::NotLeader { endpoint, term } => Err(status(
                Code::FailedPrecondition,
                "not the leader",
                Kind::NotLeader(NotLeader {
                    term,
                    leader_id: 0,
                    leader_endpoint: endpoint,
                }),
            )),
            Answer::Hang => std::future::pending().await,
            Answer::UnknownThenLead(_) => Err(status(
                Code::Unavailable,
                "the outcome is unknown",
                Kind::OutcomeUnknown(OutcomeUnknown {}),
            )),
            Answer::BusyThenLead(_) | Answer::Busy => {
                Err(Status::resource_exhausted("too many proposals"))
            }
            Answer::Conflict => Err(status(
                Code::AlreadyExists,
                "the key belongs to another job",
                Kind::KeyConflict(JobConflict {
                    key: "mine".to_owned(),
                    job: 1,
                }),
            )),
        }
    }

    /// Returns a stream with one view that stays open and breaks when the script changes.
    fn changes(&self, number: u64) -> Changes {
        let finished = number == u64::MAX;
        let first = WatchJobResponse {
            job: Some(job(finished)),
            term: if finished { 2 } else { 1 },
            leader_seat: 0,
            running_bytes: 0,
        };
        let script = Arc::clone(&self.script);
        let end = stream::once(async move {
            while matches!(script.lock().unwrap().answer, Answer::Lead(_)) {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
            Err(Status::unavailable("leadership closed"))
        });
        Box::pin(stream::iter([Ok(first)]).chain(end))
    }
}

type Changes = Pin<Box<dyn Stream<Item = Result<WatchJobResponse, Status>> + Send>>;

fn job(finished: bool) -> Job {
    let state = if finished {
        JobState::Succeeded
    } else {
        JobState::Running
    };
    Job {
        job: 3,
        state: state.into(),
        map: Some(TaskCounts::default()),
        reduce: Some(TaskCounts::default()),
        attempts: Some(AttemptCounts::default()),
        ..Job::default()
    }
}

/// A specification that converts.
pub fn spec() -> JobSpec {
    let inputs = vec![InputPattern {
        path: "/in".to_owned(),
        display: "in".to_owned(),
        visibility: Visibility::Everyone,
    }];
    let steps = vec![StepSpec::once("word-count", 1)];
    let output = OutputLocation::Directory {
        path: "/out".to_owned(),
        display: "out".to_owned(),
        visibility: Visibility::Everyone,
    };
    JobSpec {
        name: "words".to_owned(),
        split_bytes: 1,
        ..JobSpec::new(inputs, steps, output)
    }
}

/// Returns an endpoint that refuses connections.
///
/// Its socket stays bound, so that no fake master gets the same port.
pub fn dead_endpoint() -> String {
    static SOCKET: LazyLock<TcpSocket> = LazyLock::new(|| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    });
    SOCKET.local_addr().unwrap().to_string()
}

#[tonic::async_trait]
impl JobService for Service {
    type WatchJobStream = Changes;

    async fn submit_job(
        &self,
        request: Request<SubmitJobRequest>,
    ) -> Result<Response<SubmitJobResponse>, Status> {
        let job = self.lead(Some(&request.into_inner().key)).await?;
        Ok(Response::new(SubmitJobResponse { job, created: true }))
    }

    async fn get_job(
        &self,
        _request: Request<GetJobRequest>,
    ) -> Result<Response<GetJobResponse>, Status> {
        self.lead(None).await?;
        let job = Some(job(false));
        Ok(Response::new(GetJobResponse { job, spec: None }))
    }

    async fn list_jobs(
        &self,
        _request: Request<ListJobsRequest>,
    ) -> Result<Response<ListJobsResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ListJobsResponse::default()))
    }

    async fn watch_job(
        &self,
        _request: Request<WatchJobRequest>,
    ) -> Result<Response<Changes>, Status> {
        let number = self.lead(None).await?;
        Ok(Response::new(self.changes(number)))
    }

    async fn cancel_job(
        &self,
        _request: Request<CancelJobRequest>,
    ) -> Result<Response<CancelJobResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(CancelJobResponse {}))
    }

    async fn explain_job(
        &self,
        _request: Request<ExplainJobRequest>,
    ) -> Result<Response<ExplainJobResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ExplainJobResponse::default()))
    }

    async fn get_timeline(
        &self,
        _request: Request<GetTimelineRequest>,
    ) -> Result<Response<GetTimelineResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(GetTimelineResponse::default()))
    }

    async fn retry_job(
        &self,
        request: Request<RetryJobRequest>,
    ) -> Result<Response<RetryJobResponse>, Status> {
        self.lead(Some(&request.into_inner().key)).await?;
        Ok(Response::new(RetryJobResponse::default()))
    }

    async fn list_logs(
        &self,
        _request: Request<ListLogsRequest>,
    ) -> Result<Response<ListLogsResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ListLogsResponse::default()))
    }

    async fn summarize_job(
        &self,
        _request: Request<SummarizeJobRequest>,
    ) -> Result<Response<SummarizeJobResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(SummarizeJobResponse::default()))
    }

    async fn share_job(
        &self,
        _request: Request<ShareJobRequest>,
    ) -> Result<Response<ShareJobResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ShareJobResponse {}))
    }
}

#[tonic::async_trait]
impl ClusterService for Service {
    type SaveSnapshotStream =
        Pin<Box<dyn Stream<Item = Result<SaveSnapshotResponse, Status>> + Send>>;

    async fn get_cluster_status(
        &self,
        _request: Request<GetClusterStatusRequest>,
    ) -> Result<Response<GetClusterStatusResponse>, Status> {
        Ok(Response::new(GetClusterStatusResponse {
            masters: vec![Master {
                client_address: "10.0.0.9:7070".to_owned(),
                ..Master::default()
            }],
            ..GetClusterStatusResponse::default()
        }))
    }

    async fn list_workers(
        &self,
        _request: Request<ListWorkersRequest>,
    ) -> Result<Response<ListWorkersResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ListWorkersResponse::default()))
    }

    async fn transfer_leader(
        &self,
        _request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(TransferLeaderResponse { leader_seat: 1 }))
    }

    async fn save_snapshot(
        &self,
        _request: Request<SaveSnapshotRequest>,
    ) -> Result<Response<Self::SaveSnapshotStream>, Status> {
        self.lead(None).await?;
        Ok(Response::new(Box::pin(stream::empty())))
    }

    async fn replace_master(
        &self,
        _request: Request<ReplaceMasterRequest>,
    ) -> Result<Response<ReplaceMasterResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ReplaceMasterResponse {}))
    }

    async fn cancel_replacement(
        &self,
        _request: Request<CancelReplacementRequest>,
    ) -> Result<Response<CancelReplacementResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(CancelReplacementResponse {}))
    }

    async fn add_master(
        &self,
        _request: Request<AddMasterRequest>,
    ) -> Result<Response<AddMasterResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(AddMasterResponse {}))
    }

    async fn remove_master(
        &self,
        _request: Request<RemoveMasterRequest>,
    ) -> Result<Response<RemoveMasterResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(RemoveMasterResponse {}))
    }

    async fn commit_noop(
        &self,
        _request: Request<CommitNoopRequest>,
    ) -> Result<Response<CommitNoopResponse>, Status> {
        let index = self.lead(None).await?;
        Ok(Response::new(CommitNoopResponse { index, term: 1 }))
    }

    async fn drain_worker(
        &self,
        _request: Request<DrainWorkerRequest>,
    ) -> Result<Response<DrainWorkerResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(DrainWorkerResponse {}))
    }

    async fn remove_worker(
        &self,
        _request: Request<RemoveWorkerRequest>,
    ) -> Result<Response<RemoveWorkerResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(RemoveWorkerResponse {}))
    }

    async fn get_demand(
        &self,
        _request: Request<GetDemandRequest>,
    ) -> Result<Response<GetDemandResponse>, Status> {
        Err(Status::unimplemented("no test asks"))
    }

    async fn want_worker(
        &self,
        _request: Request<WantWorkerRequest>,
    ) -> Result<Response<WantWorkerResponse>, Status> {
        Err(Status::unimplemented("no test asks"))
    }

    async fn get_usage(
        &self,
        _request: Request<GetUsageRequest>,
    ) -> Result<Response<GetUsageResponse>, Status> {
        Err(Status::unimplemented("no test asks"))
    }

    async fn list_credits(
        &self,
        _request: Request<ListCreditsRequest>,
    ) -> Result<Response<ListCreditsResponse>, Status> {
        self.lead(None).await?;
        Ok(Response::new(ListCreditsResponse::default()))
    }
}
