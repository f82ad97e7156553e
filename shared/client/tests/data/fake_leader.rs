//! A fake leader with a directory of one dataset. It speaks real gRPC on loopback.
#![expect(
    clippy::unwrap_used,
    reason = "a test cannot go on if its fake cannot start or lock"
)]

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::runtime::Runtime;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status};
use vivat_client::data::Workers;
use vivat_client::{ClientOptions, LeaderClient};
use vivat_proto::error::status;
use vivat_proto::v1::data_service_server::{DataService, DataServiceServer};
use vivat_proto::v1::error_detail::Kind;
use vivat_proto::v1::*;

use super::fake_worker::{CLUSTER, FakeWorker, runtime, stop};

/// The contents of the fake directory.
#[derive(Debug, Default)]
pub struct Directory {
    /// Registered workers, in the order in which they get blocks.
    pub workers: Vec<Hop>,
    /// Appended blocks, in order.
    pub blocks: Vec<AppendedBlock>,
    pub appends: u32,
    pub placements: u32,
    /// Whether appending blocks is refused.
    pub refuses: bool,
    /// The size of the largest block that workers have room for; `None` for any.
    pub room: Option<u64>,
    turn: usize,
}

/// A fake leader.
pub struct FakeLeader {
    pub directory: Arc<Mutex<Directory>>,
    address: String,
    runtime: Option<Runtime>,
}

#[derive(Clone)]
struct DirectoryPart(Arc<Mutex<Directory>>);

impl Drop for FakeLeader {
    fn drop(&mut self) {
        stop(self.runtime.take());
    }
}

impl FakeLeader {
    pub fn start(workers: &[&FakeWorker]) -> Self {
        let directory = Arc::new(Mutex::new(Directory {
            workers: workers.iter().map(|worker| worker.hop.clone()).collect(),
            ..Directory::default()
        }));
        let runtime = runtime();
        let entered = runtime.enter();
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = incoming.local_addr().unwrap().to_string();
        let part = DirectoryPart(Arc::clone(&directory));
        let router = Server::builder().add_service(DataServiceServer::new(part));
        runtime.spawn(async move {
            router.serve_with_incoming(incoming).await.unwrap();
        });
        drop(entered);
        Self {
            directory,
            address,
            runtime: Some(runtime),
        }
    }

    pub fn client(&self) -> LeaderClient {
        LeaderClient::new(vec![self.address.clone()], ClientOptions::default())
    }

    pub fn workers(&self) -> Workers {
        Workers::new(CLUSTER.to_owned(), ClientOptions::default())
    }

    /// Ends the lease of a worker.
    pub fn lose(&self, worker: u32) {
        let mut directory = self.directory.lock().unwrap();
        directory.workers.retain(|hop| hop.worker != worker);
    }
}

#[tonic::async_trait]
impl DataService for DirectoryPart {
    async fn open_dataset(
        &self,
        _request: Request<OpenDatasetRequest>,
    ) -> Result<Response<OpenDatasetResponse>, Status> {
        Ok(Response::new(OpenDatasetResponse {
            dataset: 1,
            idle_ms: 60_000,
            sealed: false,
            blocks: 0,
        }))
    }

    async fn place_blocks(
        &self,
        request: Request<PlaceBlocksRequest>,
    ) -> Result<Response<PlaceBlocksResponse>, Status> {
        let request = request.into_inner();
        let mut directory = self.0.lock().unwrap();
        directory.placements += 1;
        let there: Vec<Hop> = directory
            .workers
            .iter()
            .filter(|hop| !request.avoid.contains(&hop.worker))
            .cloned()
            .collect();
        let is_full = directory
            .room
            .is_some_and(|room| request.block_bytes > room);
        if there.is_empty() || is_full {
            let problem = "no worker".to_owned();
            let kind = Kind::NoRoom(NoRoom { problem });
            return Err(status(Code::ResourceExhausted, "no worker", kind));
        }
        let pipelines = (0..request.count).map(|_| {
            directory.turn += 1;
            let turn = directory.turn % there.len();
            let wanted = request.replicas as usize;
            let hops = there
                .iter()
                .cycle()
                .skip(turn)
                .take(wanted.min(there.len()));
            Pipeline {
                hops: hops.cloned().collect(),
                copy_tickets: Vec::new(),
                write_tickets: Vec::new(),
            }
        });
        let pipelines = pipelines.collect();
        Ok(Response::new(PlaceBlocksResponse {
            read_ticket: Bytes::new(),
            is_temporary: false,
            pipelines,
            ticket: Bytes::new(),
        }))
    }

    async fn append_blocks(
        &self,
        request: Request<AppendBlocksRequest>,
    ) -> Result<Response<AppendBlocksResponse>, Status> {
        let request = request.into_inner();
        let mut directory = self.0.lock().unwrap();
        if directory.refuses {
            let dataset = request.dataset;
            let kind = Kind::UnknownDataset(UnknownDataset {
                dataset,
                ..UnknownDataset::default()
            });
            return Err(status(Code::NotFound, "it was given up", kind));
        }
        assert_eq!(request.first as usize, directory.blocks.len(), "in order");
        directory.appends += 1;
        directory.blocks.extend(request.blocks);
        let blocks = u32::try_from(directory.blocks.len()).unwrap();
        Ok(Response::new(AppendBlocksResponse { blocks }))
    }

    async fn seal_dataset(
        &self,
        _request: Request<SealDatasetRequest>,
    ) -> Result<Response<SealDatasetResponse>, Status> {
        Ok(Response::new(SealDatasetResponse::default()))
    }

    async fn abandon_dataset(
        &self,
        _request: Request<AbandonDatasetRequest>,
    ) -> Result<Response<AbandonDatasetResponse>, Status> {
        Ok(Response::new(AbandonDatasetResponse {}))
    }

    async fn get_dataset(
        &self,
        _request: Request<GetDatasetRequest>,
    ) -> Result<Response<GetDatasetResponse>, Status> {
        Ok(Response::new(GetDatasetResponse::default()))
    }

    async fn list_datasets(
        &self,
        _request: Request<ListDatasetsRequest>,
    ) -> Result<Response<ListDatasetsResponse>, Status> {
        Ok(Response::new(ListDatasetsResponse::default()))
    }

    async fn list_blocks(
        &self,
        request: Request<ListBlocksRequest>,
    ) -> Result<Response<ListBlocksResponse>, Status> {
        let request = request.into_inner();
        let directory = self.0.lock().unwrap();
        let listed = directory.blocks.iter().skip(request.first as usize);
        let blocks = listed.take(request.limit as usize).map(|block| {
            let registered = |worker: &u32| {
                let mut workers = directory.workers.iter();
                workers.find(|hop| hop.worker == *worker).cloned()
            };
            DatasetBlock {
                summary: block.summary,
                holders: block.workers.iter().filter_map(registered).collect(),
                lost_holders: block
                    .workers
                    .iter()
                    .filter(|worker| registered(worker).is_none())
                    .copied()
                    .collect(),
            }
        });
        Ok(Response::new(ListBlocksResponse {
            blocks: blocks.collect(),
            total: u32::try_from(directory.blocks.len()).unwrap(),
            ticket: Bytes::new(),
        }))
    }

    async fn remove_dataset(
        &self,
        _request: Request<RemoveDatasetRequest>,
    ) -> Result<Response<RemoveDatasetResponse>, Status> {
        Ok(Response::new(RemoveDatasetResponse {}))
    }

    async fn share_dataset(
        &self,
        _request: Request<ShareDatasetRequest>,
    ) -> Result<Response<ShareDatasetResponse>, Status> {
        Ok(Response::new(ShareDatasetResponse {}))
    }

    async fn mark_temporary(
        &self,
        _request: Request<MarkTemporaryRequest>,
    ) -> Result<Response<MarkTemporaryResponse>, Status> {
        Err(Status::unimplemented("these tests upload nothing"))
    }

    async fn remove_forgotten(
        &self,
        _request: Request<RemoveForgottenRequest>,
    ) -> Result<Response<RemoveForgottenResponse>, Status> {
        Ok(Response::new(RemoveForgottenResponse {}))
    }

    async fn report_blocks(
        &self,
        _request: Request<ReportBlocksRequest>,
    ) -> Result<Response<ReportBlocksResponse>, Status> {
        Ok(Response::new(ReportBlocksResponse::default()))
    }

    async fn report_lost_blocks(
        &self,
        _request: Request<ReportLostBlocksRequest>,
    ) -> Result<Response<ReportLostBlocksResponse>, Status> {
        Ok(Response::new(ReportLostBlocksResponse {}))
    }
}
