//! The calling side of openraft's network, over gRPC.
//!
//! Every call has a deadline and names its target, and each purpose has a connection of its own.
//! Every failure is reported as `Unreachable`, after which openraft pauses before it tries again.
//! Nothing here retries.
//!
//! A snapshot may take as long as its link needs. It times out only if the transfer stalls.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::base::BoxFuture;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use vivat_proto::raft::v1 as proto;
use vivat_proto::raft::v1::raft_service_client::RaftServiceClient;
use vivat_shared::ids::{ClusterId, NodeId, Seat};

use super::codec::{self, Candidacy, Codec};
use super::following::Following;
use super::padding::{AppendPadding, PADDING};
use super::peers::{KeepAliveTimeout, Peers};
use super::types::{MemberNode, Snapshot, TypeConfig, Vote};
use super::wire::{self, Target};

type C = TypeConfig;
type Failure = RPCError<C>;

/// Minimum time to wait for the answer to a snapshot. The transport has taken all parts by then,
/// but up to 1 MiB may still be on its way. That requires a link of at least 9 KiB a second.
const SNAPSHOT_END_MAX: Duration = Duration::from_secs(120);

/// Creates connections to the other masters.
pub struct Network {
    cluster_id: ClusterId,
    peers: Arc<Peers>,
    following: Arc<Following>,
    /// A peer that owes an answer for this long is considered unreachable.
    stall: Duration,
}

impl Network {
    /// Creates the network of one cluster.
    pub fn new(
        cluster_id: ClusterId,
        peers: Arc<Peers>,
        following: Arc<Following>,
        stall: Duration,
    ) -> Self {
        Self {
            cluster_id,
            peers,
            following,
            stall,
        }
    }
}

impl Network {
    /// Creates the connection to one peer for one purpose.
    fn connection(&self, target: u64, node: &MemberNode, timeout: KeepAliveTimeout) -> Connection {
        Connection {
            peers: Arc::clone(&self.peers),
            following: Arc::clone(&self.following),
            node: node.clone(),
            timeout,
            clients: Mutex::default(),
            failures: AtomicUsize::new(0),
            padding: Arc::default(),
            target: Target {
                cluster_id: self.cluster_id,
                node_id: NodeId(target),
            },
            stall: self.stall,
        }
    }
}

impl RaftNetworkFactory<C> for Network {
    type Network = Connection;

    // openraft calls this separately for each purpose: log and heartbeat.
    async fn new_client(&mut self, target: u64, node: &MemberNode) -> Connection {
        self.connection(target, node, KeepAliveTimeout::Short)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &MemberNode) -> Connection {
        self.connection(target, node, KeepAliveTimeout::Long)
    }
}

/// One connection to one peer for one purpose.
pub struct Connection {
    peers: Arc<Peers>,
    following: Arc<Following>,
    node: MemberNode,
    timeout: KeepAliveTimeout,
    /// Clients by address. The peer may move to another address while this connection exists.
    clients: Mutex<BTreeMap<String, RaftServiceClient<Channel>>>,
    /// Counts failures. After each one, the next call tries the next address.
    failures: AtomicUsize,
    padding: Arc<AppendPadding>,
    target: Target,
    stall: Duration,
}

impl Connection {
    fn client(&self) -> Result<RaftServiceClient<Channel>, Failure> {
        let (node_id, seat) = (self.target.node_id, Seat(self.node.seat));
        let mut routes = self.peers.routes(node_id, seat, &self.node.raft_address);
        let route = self.failures.load(Ordering::Relaxed) % routes.len();
        let address = routes.swap_remove(route);
        // No code panics while it holds this lock.
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(&address) {
            return Ok(client.clone());
        }
        let channel = self.peers.channel(&address, self.timeout);
        let channel = channel.map_err(|error| {
            let problem = format!("{address}: {error}");
            unreachable(&io::Error::new(io::ErrorKind::InvalidInput, problem))
        })?;
        let client = RaftServiceClient::new(channel)
            .max_decoding_message_size(wire::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(wire::MESSAGE_BYTES_MAX);
        clients.insert(address, client.clone());
        Ok(client)
    }

    /// Waits for an answer. If there is none, the next call tries another address.
    async fn answer<T>(
        &self,
        deadline: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        self.answered(within(deadline, call)).await
    }

    async fn answered<T>(
        &self,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let answer = call.await;
        if answer.is_err() {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        answer
    }

    /// Returns how long a peer may take to answer.
    ///
    /// For a vote, openraft suggests less than the shortest election timeout. But each vote needs a
    /// new connection and several syncs of the voter's disk. If those took longer, every granted
    /// vote would be thrown away, term after term. Waiting delays nothing: openraft starts the next
    /// election on time, and counts a late vote only for the election that asked for it.
    fn answer_deadline(&self, option: &RPCOption) -> Duration {
        self.stall.max(option.soft_ttl())
    }

    fn request<T>(&self, message: T, option: &RPCOption) -> Request<T> {
        let mut request = Request::new(message);
        self.target.write(request.metadata_mut());
        // This tells the server the timeout. The caller has a deadline of its own.
        request.set_timeout(self.answer_deadline(option));
        request
    }
}

impl RaftNetworkV2<C> for Connection {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, Failure> {
        let mut answers = self.open_stream(stream::iter([rpc]), option).await?;
        let answer = answers.next().await;
        answer.ok_or_else(|| unreachable(&Status::unavailable("follower sent no answer")))?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, Failure>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(self.open_stream(input, option))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, Failure> {
        let message = proto::RequestVoteRequest {
            payload: codec::encode(&Candidacy::from(rpc)),
            padding: PADDING,
        };
        let request = self.request(message, &option);
        let mut client = self.client()?;
        let call = client.request_vote(request);
        let response = self.answer(self.answer_deadline(&option), call).await?;
        decoded(&response.payload)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, Failure> {
        let message = proto::RequestPreVoteRequest {
            payload: codec::encode(&Candidacy::from(rpc)),
            padding: PADDING,
        };
        let request = self.request(message, &option);
        let mut client = self.client()?;
        let call = client.request_pre_vote(request);
        let response = self.answer(self.answer_deadline(&option), call).await?;
        decoded(&response.payload)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let header = proto::SnapshotHeader {
            payload: codec::encode(&(vote, snapshot.meta)),
            content_bytes: snapshot.snapshot.len() as u64,
            checksum: crc32c::crc32c(&snapshot.snapshot),
        };
        // Count the header as a part, too.
        let parts_total = 1 + snapshot.snapshot.len().div_ceil(wire::SNAPSHOT_CHUNK_BYTES);
        let (taken, waiting) = watch::channel(parts_total);
        let parts = snapshot_parts(header, snapshot.snapshot);
        let parts = parts.inspect(move |_| taken.send_modify(|waiting| *waiting -= 1));
        // Set no deadline in the metadata, because it would apply to the whole snapshot.
        let mut request = Request::new(stream::iter(parts));
        self.target.write(request.metadata_mut());
        let mut client = self.client()?;
        let call = unless_silent(option.soft_ttl(), waiting, client.install_snapshot(request));
        let call = self.answered(call);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            response = call => Ok(decoded(&response?.payload)?),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, Failure> {
        let message = proto::TransferLeaderRequest {
            payload: codec::encode(&rpc),
        };
        let request = self.request(message, &option);
        let mut client = self.client()?;
        let call = client.transfer_leader(request);
        let response = self.answer(self.answer_deadline(&option), call).await?;
        decoded(&response.payload)
    }
}

type Answers<'s> = BoxStream<'s, Result<AppendResult<C>, Failure>>;

impl Connection {
    /// Opens a stream of appends.
    ///
    /// openraft sleeps between retries inside `input`, and gRPC does not poll a call's input until
    /// it is connected. So await the first item before connecting. Otherwise a dead peer would be
    /// called in a busy loop.
    async fn open_stream<'s, S>(
        &'s self,
        mut input: S,
        option: RPCOption,
    ) -> Result<Answers<'s>, Failure>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        let Some(first) = input.next().await else {
            return Ok(stream::empty().boxed());
        };
        let term = first.vote.leader_id.term;
        let sent = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&sent);
        let padding = Arc::clone(&self.padding);
        let messages = stream::once(futures_util::future::ready(first))
            .chain(input)
            .map(move |rpc| {
                counted.fetch_add(1, Ordering::Relaxed);
                proto::StreamAppendRequest {
                    payload: codec::encode(&rpc),
                    padding: padding.next(),
                }
            });
        // Set no deadline in the metadata, because it would apply to the whole stream.
        let mut request = Request::new(messages);
        self.target.write(request.metadata_mut());
        let mut client = self.client()?;
        let answers = self
            .answer(option.soft_ttl(), client.stream_append(request))
            .await?;
        let state = Inbound {
            answers,
            sent,
            received: 0,
            stall: self.answer_deadline(&option),
            follower: (Arc::clone(&self.following), term, self.target.node_id),
        };
        Ok(stream::unfold(Some(state), next_answer).boxed())
    }
}

struct Inbound {
    answers: Streaming<proto::StreamAppendResponse>,
    sent: Arc<AtomicU64>,
    received: u64,
    stall: Duration,
    /// The follower that sends these answers, and the term of the leader that receives them.
    follower: (Arc<Following>, u64, NodeId),
}

impl Inbound {
    /// Passes an answer on, unless it contradicts what the follower acknowledged. openraft relies
    /// on acknowledgements, so such an answer becomes a failure.
    fn checked(&self, answer: StreamAppendResult<C>) -> Result<StreamAppendResult<C>, Failure> {
        let (following, term, node_id) = &self.follower;
        match &answer {
            Err(StreamAppendError::Conflict(lacks))
                if following.is_disk_old(*term, *node_id, lacks.index) =>
            {
                let lost = "the follower lacks entries that it acknowledged";
                Err(unreachable(&Status::data_loss(lost)))
            }
            Ok(_) | Err(StreamAppendError::Conflict(_) | StreamAppendError::HigherVote(_)) => {
                Ok(answer)
            }
        }
    }
}

/// Returns the next answer. The stream ends after the first error.
async fn next_answer(
    state: Option<Inbound>,
) -> Option<(Result<AppendResult<C>, Failure>, Option<Inbound>)> {
    let mut state = state?;
    loop {
        let owed = state.sent.load(Ordering::Relaxed) > state.received;
        match tokio::time::timeout(state.stall, state.answers.message()).await {
            Ok(Ok(Some(answer))) => {
                state.received += 1;
                let answer = decoded::<StreamAppendResult<C>>(&answer.payload);
                return match answer.and_then(|answer| state.checked(answer)) {
                    Ok(result) => Some((Ok(result.map_err(Into::into)), Some(state))),
                    Err(failure) => Some((Err(failure), None)),
                };
            }
            Ok(Ok(None)) => return None,
            Ok(Err(status)) => return Some((Err(unreachable(&status)), None)),
            // Silence is a failure only if an answer was due when it began.
            Err(_) if owed => {
                let status = Status::deadline_exceeded("follower owes an answer");
                return Some((Err(unreachable(&status)), None));
            }
            Err(_) => {}
        }
    }
}

fn snapshot_parts(
    header: proto::SnapshotHeader,
    content: Bytes,
) -> impl Iterator<Item = proto::InstallSnapshotRequest> {
    use proto::install_snapshot_request::Part;
    let chunks = (0..content.len())
        .step_by(wire::SNAPSHOT_CHUNK_BYTES)
        .map(move |start| {
            let end = content.len().min(start + wire::SNAPSHOT_CHUNK_BYTES);
            Part::Chunk(content.slice(start..end))
        });
    std::iter::once(Part::Header(header))
        .chain(chunks)
        .map(|part| proto::InstallSnapshotRequest { part: Some(part) })
}

/// Waits for an answer as long as the transport keeps taking parts of the snapshot.
async fn unless_silent<T>(
    silence_max: Duration,
    mut waiting: watch::Receiver<usize>,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    let mut call = std::pin::pin!(call);
    let began = Instant::now();
    let mut silent_at = began + silence_max;
    let mut all_taken = false;
    loop {
        tokio::select! {
            outcome = &mut call => {
                return match outcome {
                    Ok(response) => Ok(response.into_inner()),
                    Err(status) => Err(unreachable(&status)),
                };
            }
            changed = waiting.changed(), if !all_taken => {
                all_taken = changed.is_err() || *waiting.borrow_and_update() == 0;
                silent_at = Instant::now() + match all_taken {
                    true => SNAPSHOT_END_MAX + began.elapsed(),
                    false => silence_max,
                };
            }
            () = tokio::time::sleep_until(silent_at) => {
                let status = Status::deadline_exceeded("the snapshot does not get through");
                return Err(unreachable(&status));
            }
        }
    }
}

async fn within<T>(
    deadline: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    let outcome = match tokio::time::timeout(deadline, call).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    };
    match outcome {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(unreachable(&status)),
    }
}

fn decoded<T: Codec>(payload: &[u8]) -> Result<T, Failure> {
    wire::decode(payload).map_err(|status| unreachable(&status))
}

fn unreachable<E: std::error::Error + 'static>(error: &E) -> Failure {
    RPCError::Unreachable(Unreachable::new(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE_MAX: Duration = Duration::from_secs(20);
    const PARTS: usize = 20;

    /// Takes `taken` of the parts, with a pause before each, and answers once it has all parts.
    async fn transfer(taken: usize, pause: Duration) -> Result<(), Failure> {
        let (taking, waiting) = watch::channel(PARTS);
        let call = async move {
            for _ in 0..taken {
                tokio::time::sleep(pause).await;
                taking.send_modify(|waiting| *waiting -= 1);
            }
            if taken < PARTS {
                std::future::pending::<()>().await;
            }
            Ok(Response::new(()))
        };
        unless_silent(SILENCE_MAX, waiting, call).await
    }

    #[tokio::test(start_paused = true)]
    async fn transfer_may_take_long_and_must_go_on() {
        let began = Instant::now();
        assert!(transfer(PARTS, SILENCE_MAX / 2).await.is_ok());
        assert!(began.elapsed() > SILENCE_MAX * 5);
        let began = Instant::now();
        assert!(transfer(3, SILENCE_MAX / 2).await.is_err());
        assert!(began.elapsed() < SILENCE_MAX * 3);
    }
}
