//! The answering side of Raft's network: gRPC services for the other masters.
//!
//! The server listens before Raft runs, because peers first ask how far this master has come in
//! joining a cluster, and because the first votes would otherwise hit a closed port. Until Raft
//! runs, its calls are answered with UNAVAILABLE.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, VoteRequest};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};
use vivat_ground::{Guard, Listener};
use vivat_proto::raft::v1 as proto;
use vivat_proto::raft::v1::peer_service_server::PeerServiceServer;
use vivat_proto::raft::v1::raft_service_server::{RaftService, RaftServiceServer};
use vivat_shared::caller::Holder;

use super::api::FatalReason;
use super::bootstrap::Local;
use super::bootstrap::local::PeerServer;
use super::early::{EndGuard, StreamEnds};
use super::machine::{Machine, Shared};
use super::peers::{BULK_SILENCE_MAX, Peers};
use super::types::{Snapshot, SnapshotMeta, TypeConfig, Vote};
use super::wire::Target;
use super::{codec, wire};

/// After this much silence the server pings a connection.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Raft with our types.
pub type OurRaft = openraft::Raft<TypeConfig, Machine>;

/// A running Raft, and the identity of its node.
#[derive(Clone)]
pub struct Running {
    /// The cluster and node that calls must name.
    pub target: Target,
    /// openraft's handle.
    pub raft: OurRaft,
    /// Signals broken streams of entries.
    pub ends: StreamEnds,
    /// Records when the leader last sent a message.
    pub shared: Arc<Shared>,
}

/// Serves the other masters from now until the runtime ends. It is a fatal error if the server
/// stops earlier.
///
/// # Errors
///
/// Returns an error if the listener fails.
pub fn serve(
    listener: Listener,
    local: Arc<Local>,
    peers: Arc<Peers>,
    running: Arc<OnceLock<Running>>,
    fatal: watch::Sender<Option<FatalReason>>,
) -> std::io::Result<()> {
    let address = listener.address()?;
    let incoming = listener.incoming()?;
    let raft = RaftServiceServer::new(RaftServer::new(running))
        .max_decoding_message_size(wire::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(wire::MESSAGE_BYTES_MAX);
    let peer = PeerServiceServer::new(PeerServer::new(local, peers))
        .max_decoding_message_size(wire::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(wire::MESSAGE_BYTES_MAX);
    let serving = Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        // The answer to a ping may wait behind a snapshot. Noticing a dead connection late does no
        // harm.
        .http2_keepalive_timeout(Some(BULK_SILENCE_MAX))
        .layer(Guard(|path: &str, caller: Option<&Holder>| {
            vivat_proto::rules::judge(path, caller.map(|holder| &holder.identity))
        }))
        .add_service(raft)
        .add_service(peer)
        .serve_with_incoming(incoming);
    tokio::spawn(async move {
        let problem = match serving.await {
            Ok(()) => "it ended".to_owned(),
            Err(error) => error.to_string(),
        };
        fatal.send_if_modified(|current| {
            let first = current.is_none();
            if first {
                *current = Some(FatalReason::Server { address, problem });
            }
            first
        });
    });
    Ok(())
}

/// Answers Raft's calls.
#[derive(Clone)]
pub struct RaftServer {
    running: Arc<OnceLock<Running>>,
}

impl RaftServer {
    /// Creates the service. It refuses calls until `running` is set.
    pub fn new(running: Arc<OnceLock<Running>>) -> Self {
        Self { running }
    }

    fn raft(&self, metadata: &MetadataMap) -> Result<&OurRaft, Status> {
        Ok(&self.running(metadata)?.raft)
    }

    fn running(&self, metadata: &MetadataMap) -> Result<&Running, Status> {
        let running = self
            .running
            .get()
            .ok_or_else(|| Status::unavailable("raft does not run yet"))?;
        running.target.check(metadata)?;
        Ok(running)
    }
}

#[tonic::async_trait]
impl RaftService for RaftServer {
    type StreamAppendStream =
        Pin<Box<dyn Stream<Item = Result<proto::StreamAppendResponse, Status>> + Send>>;

    async fn append_entries(
        &self,
        request: Request<proto::AppendEntriesRequest>,
    ) -> Result<Response<proto::AppendEntriesResponse>, Status> {
        let running = self.running(request.metadata())?;
        let rpc: AppendEntriesRequest<TypeConfig> = wire::decode(&request.get_ref().payload)?;
        running.shared.latency().heard(&rpc.vote);
        let answer = running.raft.append_entries(rpc).await.map_err(stopped)?;
        let answer = answer.map_err(StreamAppendError::from);
        let payload = codec::encode(&codec::AppendResponse::from(answer));
        Ok(Response::new(proto::AppendEntriesResponse { payload }))
    }

    async fn stream_append(
        &self,
        request: Request<Streaming<proto::StreamAppendRequest>>,
    ) -> Result<Response<Self::StreamAppendStream>, Status> {
        let running = self.running(request.metadata())?;
        let shared = Arc::clone(&running.shared);
        // The next answer returns the padding of a request, whichever request it answers.
        let padding = Arc::new(Mutex::new(Bytes::new()));
        let appends = appends(
            request.into_inner(),
            running.ends.guard(),
            Arc::clone(&padding),
        )
        .inspect(move |append| shared.latency().heard(&append.vote));
        let answers = running
            .raft
            .stream_append(appends)
            .map(move |answer| match answer {
                Ok(answer) => Ok(proto::StreamAppendResponse {
                    payload: codec::encode(&answer.map_err(StreamAppendError::from)),
                    padding: std::mem::take(&mut padding.lock()),
                }),
                Err(error) => Err(stopped(error)),
            });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn request_vote(
        &self,
        request: Request<proto::RequestVoteRequest>,
    ) -> Result<Response<proto::RequestVoteResponse>, Status> {
        let raft = self.raft(request.metadata())?;
        let rpc = vote_request(raft, &request.get_ref().payload)?;
        let payload = codec::encode(&raft.vote(rpc).await.map_err(stopped)?);
        let padding = request.into_inner().padding;
        Ok(Response::new(proto::RequestVoteResponse {
            payload,
            padding,
        }))
    }

    async fn request_pre_vote(
        &self,
        request: Request<proto::RequestPreVoteRequest>,
    ) -> Result<Response<proto::RequestPreVoteResponse>, Status> {
        let raft = self.raft(request.metadata())?;
        let rpc = vote_request(raft, &request.get_ref().payload)?;
        let payload = codec::encode(&raft.pre_vote(rpc).await.map_err(stopped)?);
        let padding = request.into_inner().padding;
        Ok(Response::new(proto::RequestPreVoteResponse {
            payload,
            padding,
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::InstallSnapshotRequest>>,
    ) -> Result<Response<proto::InstallSnapshotResponse>, Status> {
        let running = self.running(request.metadata())?;
        let (vote, snapshot) = receive_snapshot(request.into_inner()).await?;
        let answer = running
            .raft
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(stopped)?;
        let payload = codec::encode(&answer);
        Ok(Response::new(proto::InstallSnapshotResponse { payload }))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderResponse>, Status> {
        let raft = self.raft(request.metadata())?;
        let rpc = wire::decode(&request.get_ref().payload)?;
        let answer = raft.handle_transfer_leader(rpc).await.map_err(stopped)?;
        let payload = codec::encode(&answer);
        Ok(Response::new(proto::TransferLeaderResponse { payload }))
    }
}

fn vote_request(raft: &OurRaft, payload: &[u8]) -> Result<VoteRequest<TypeConfig>, Status> {
    let candidacy: codec::Candidacy = wire::decode(payload)?;
    let own = raft.metrics().borrow_watched().vote;
    Ok(candidacy.into_request(own))
}

/// Returns the requests up to the first bad one. Skipping that one would shift the answers.
fn appends(
    requests: Streaming<proto::StreamAppendRequest>,
    guard: EndGuard,
    unanswered_padding: Arc<Mutex<Bytes>>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin + Send + 'static {
    let next = async |(mut requests, mut guard): (Streaming<_>, EndGuard)| match requests
        .message()
        .await
    {
        Ok(Some(proto::StreamAppendRequest { payload, padding })) => {
            let append = wire::decode(&payload).ok()?;
            Some(((append, padding), (requests, guard)))
        }
        Ok(None) => {
            guard.close();
            None
        }
        Err(_) => None,
    };
    let keep_padding = move |(append, padding): (_, Bytes)| {
        if !padding.is_empty() {
            *unanswered_padding.lock() = padding;
        }
        append
    };
    stream::unfold((requests, guard), next)
        .map(keep_padding)
        .boxed()
}

async fn receive_snapshot(
    mut parts: Streaming<proto::InstallSnapshotRequest>,
) -> Result<(Vote, Snapshot), Status> {
    use proto::install_snapshot_request::Part;
    let first = parts.message().await?.and_then(|request| request.part);
    let Some(Part::Header(header)) = first else {
        return Err(Status::invalid_argument("snapshot without a header"));
    };
    if header.content_bytes > wire::SNAPSHOT_BYTES_MAX {
        return Err(Status::resource_exhausted("snapshot is too large"));
    }
    let (vote, meta): (Vote, SnapshotMeta) = wire::decode(&header.payload)?;
    let mut content = BytesMut::new();
    while let Some(request) = parts.message().await? {
        let Some(Part::Chunk(chunk)) = request.part else {
            return Err(Status::invalid_argument("snapshot with two headers"));
        };
        if (content.len() + chunk.len()) as u64 > header.content_bytes {
            return Err(Status::invalid_argument("snapshot is longer than it said"));
        }
        content.extend_from_slice(&chunk);
    }
    let content: Bytes = content.freeze();
    if content.len() as u64 != header.content_bytes || crc32c::crc32c(&content) != header.checksum {
        return Err(Status::data_loss("snapshot arrived damaged"));
    }
    let snapshot = Snapshot {
        meta,
        snapshot: content,
    };
    Ok((vote, snapshot))
}

fn stopped<E: std::fmt::Display>(error: E) -> Status {
    Status::unavailable(format!("raft stopped: {error}"))
}
