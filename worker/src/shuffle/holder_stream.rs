//! Fetches segments from another worker. All reduces share one stream to that worker, and their
//! orders are served in turn.
//!
//! A broken stream is reopened and resumes at the same byte, as long as each try makes progress.
//! The number of bytes in flight is limited. A stream without orders is closed after a while.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status};
use vivat_proto::error::detail_of;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_proto::v1::segment_service_client::SegmentServiceClient;
use vivat_shared::ids::WorkerEpoch;
use vivat_shared::limits::{
    FETCH_AHEAD_BYTES_MAX, FETCH_STREAMS_MAX, FETCH_TURN_BYTES, MESSAGE_BYTES_MAX,
};

use super::fetch_state::Failure;
use super::order::{Arrival, SegmentOrder};
use super::segment_destination::{Incoming, is_proved};
use crate::holders::Holders;

/// A holder that sends nothing for this long counts as unreachable.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How long a stream without orders is kept, because a job's maps do not all end at the same
/// moment.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The open streams, at most one for each holder.
#[derive(Debug)]
pub(super) struct HolderStreams {
    holders: Holders,
    turns: Semaphore,
    open: Mutex<HashMap<WorkerEpoch, mpsc::UnboundedSender<SegmentOrder>>>,
    stop: CancellationToken,
}

impl HolderStreams {
    pub(super) fn new(holders: Holders) -> Arc<Self> {
        Arc::new(Self {
            holders,
            turns: Semaphore::new(FETCH_STREAMS_MAX),
            open: Mutex::default(),
            stop: CancellationToken::new(),
        })
    }

    /// Queues the order for the stream to its holder. If there is no stream, returns a new one,
    /// which the caller must run.
    pub(super) fn order(
        self: &Arc<Self>,
        order: SegmentOrder,
        address: &str,
    ) -> Option<HolderStream> {
        if address.is_empty() {
            // The address is not known yet. A stream keeps the address that it was created with, so
            // none is created now.
            order.fail(Failure::Unreachable);
            return None;
        }
        let mut open = self.open.lock();
        let holder = order.holder;
        let order = match open.get(&holder) {
            None => order,
            Some(holder_stream) => match holder_stream.send(order) {
                Ok(()) => return None,
                // That stream has just ended.
                Err(mpsc::error::SendError(order)) => order,
            },
        };
        open.retain(|_, holder_stream| !holder_stream.is_closed());
        let (orders, waiting) = mpsc::unbounded_channel();
        // This cannot fail, because the receiver is in this function.
        let _there = orders.send(order);
        open.insert(holder, orders);
        Some(HolderStream {
            holder_streams: self.clone(),
            holder,
            address: address.to_owned(),
            waiting,
            asked: VecDeque::new(),
            incoming: None,
            stream: None,
            tally: Tally::default(),
        })
    }

    /// Closes the streams without orders. The others end with their reduces.
    pub(super) fn stop(&self) {
        self.stop.cancel();
    }
}

/// The stream to one holder, with its queue of orders.
#[derive(Debug)]
pub(super) struct HolderStream {
    holder_streams: Arc<HolderStreams>,
    holder: WorkerEpoch,
    address: String,
    waiting: mpsc::UnboundedReceiver<SegmentOrder>,
    /// Orders that were sent over the open stream, or will be sent over the next one.
    asked: VecDeque<SegmentOrder>,
    /// The first segment of the first order, if a part of it has arrived.
    incoming: Option<Incoming>,
    stream: Option<Stream>,
    tally: Tally,
}

#[derive(Debug)]
struct Stream {
    orders: mpsc::UnboundedSender<v1::FetchSegmentsRequest>,
    answers: tonic::Streaming<v1::FetchSegmentsResponse>,
    /// The number of the first unanswered order.
    number: u64,
}

/// Totals of a stream, for its log message.
#[derive(Debug, Default)]
struct Tally {
    streams: u64,
    orders: u64,
    segments: u64,
    bytes: u64,
    /// Messages received. They show whether a try made progress.
    messages: u64,
}

/// Why a stream ended before all orders were answered.
#[derive(Debug)]
enum Break {
    Storage(std::io::Error),
    Status(Box<Status>),
    /// The holder sent more data than announced, or other data.
    Nonsense,
    /// The next data belongs to a reduce that has been stopped.
    Unwanted,
}

impl From<Status> for Break {
    fn from(status: Status) -> Self {
        Self::Status(Box::new(status))
    }
}

impl HolderStream {
    /// Processes orders until there have been none for a while.
    pub(super) async fn run(mut self) {
        let holder_streams = self.holder_streams.clone();
        while let Some(order) = self.next_order().await {
            self.asked.push_back(order);
            // The semaphore is never closed.
            let turn = holder_streams.turns.acquire().await;
            tokio::select! {
                () = self.take_turn() => {}
                () = holder_streams.stop.cancelled() => break,
            }
            drop(turn);
        }
        let Tally {
            streams,
            orders,
            segments,
            bytes,
            ..
        } = self.tally;
        let holder = self.holder;
        tracing::debug!(%holder, streams, orders, segments, bytes, "stream closed");
    }

    async fn next_order(&mut self) -> Option<SegmentOrder> {
        let waited = tokio::select! {
            waited = tokio::time::timeout(IDLE_MAX, self.waiting.recv()) => waited,
            () = self.holder_streams.stop.cancelled() => Ok(None),
        };
        match waited {
            Ok(Some(order)) => Some(order),
            Ok(None) | Err(_) => {
                // An order that was queued just now is still processed. Later ones need a new
                // stream.
                self.waiting.close();
                self.waiting.try_recv().ok()
            }
        }
    }

    /// Processes the orders until none is left.
    async fn take_turn(&mut self) {
        let mut left_bytes = FETCH_TURN_BYTES;
        loop {
            self.forget_unwanted();
            if self.asked.is_empty() {
                return;
            }
            let (is_new, before) = (self.stream.is_none(), self.tally.messages);
            let Err(broken) = self.carry(&mut left_bytes).await else {
                return;
            };
            self.stream = None;
            // The failure of an old stream does not count: it may have broken long ago, while it
            // was idle.
            let again = !is_new || self.tally.messages > before;
            self.broke(broken, again);
        }
    }

    /// Requests what has not been answered yet, and receives the answers.
    async fn carry(&mut self, left_bytes: &mut u64) -> Result<(), Break> {
        if self.stream.is_none() {
            self.stream = Some(self.open().await?);
            let offset = self.incoming.as_ref().map_or(0, |it| it.got_bytes);
            for (index, order) in self.asked.iter_mut().enumerate() {
                let offset = if index == 0 { offset } else { 0 };
                self.tally.orders += 1;
                send(self.stream.as_ref(), order.request(offset))?;
            }
        } else if let Some(order) = self.asked.front_mut() {
            self.tally.orders += 1;
            send(self.stream.as_ref(), order.request(0))?;
        }
        while !self.asked.is_empty() {
            let ahead: u64 = self.asked.iter().map(|order| order.bytes).sum();
            let may_ask = ahead < FETCH_AHEAD_BYTES_MAX && *left_bytes > 0;
            let Some(stream) = &mut self.stream else {
                return Err(Break::Nonsense);
            };
            tokio::select! {
                biased;
                Some(mut order) = self.waiting.recv(), if may_ask => {
                    *left_bytes = left_bytes.saturating_sub(order.bytes);
                    self.tally.orders += 1;
                    send(Some(stream), order.request(0))?;
                    self.asked.push_back(order);
                }
                message = within(stream.answers.message()) => {
                    let ended = || Status::unavailable("the stream ended early");
                    let message = message?.ok_or_else(ended)?;
                    self.take(message).await?;
                }
            }
        }
        Ok(())
    }

    async fn open(&mut self) -> Result<Stream, Break> {
        let channel = self.holder_streams.holders.get(&self.address);
        let channel = channel.ok_or_else(|| Status::unavailable("it has no address"))?;
        let mut client =
            SegmentServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (orders, ordered) = mpsc::unbounded_channel();
        let request = Request::new(UnboundedReceiverStream::new(ordered));
        let answers = within(client.fetch_segments(request)).await?.into_inner();
        self.tally.streams += 1;
        Ok(Stream {
            orders,
            answers,
            number: 0,
        })
    }

    async fn take(&mut self, message: v1::FetchSegmentsResponse) -> Result<(), Break> {
        let (Some(stream), Some(order)) = (&mut self.stream, self.asked.front_mut()) else {
            return Err(Break::Nonsense);
        };
        if !order.is_wanted() {
            return Err(Break::Unwanted);
        }
        let Some((output, position)) = order.next() else {
            return Err(Break::Nonsense);
        };
        if (message.order, message.position) != (stream.number, position) {
            return Err(Break::Nonsense);
        }
        let announced = message.segment_bytes;
        let mut incoming = match self.incoming.take() {
            Some(incoming) => incoming,
            None => {
                let expected_bytes = announced.ok_or(Break::Nonsense)?;
                let begun = order
                    .segment_destination
                    .begin(output, expected_bytes)
                    .await;
                begun.map_err(Break::Storage)?
            }
        };
        let bytes = message.data.len() as u64;
        let as_announced = announced.is_none_or(|bytes| bytes == incoming.expected_bytes);
        if !as_announced || bytes > incoming.left_bytes() {
            order.segment_destination.give_up(&incoming);
            return Err(Break::Nonsense);
        }
        incoming.add(&message.data).await.map_err(Break::Storage)?;
        self.tally.messages += 1;
        self.tally.bytes += bytes;
        if incoming.left_bytes() > 0 {
            self.incoming = Some(incoming);
            return Ok(());
        }
        self.tally.segments += 1;
        let piece = incoming.finish().await.map_err(Break::Storage)?;
        if is_proved(&piece, order.partition).await {
            order.came(Arrival::Got(output, piece));
        } else {
            let (map, attempt) = (output.map, output.attempt);
            tracing::warn!(map, attempt, holder = %self.holder, "segment came damaged");
            order.segment_destination.give_back(&piece);
            order.came(Arrival::Bad(output));
        }
        if order.next().is_none() {
            stream.number += 1;
            self.asked.pop_front();
        }
        Ok(())
    }

    /// Reports a broken stream to the affected reduces. The orders left in `asked` are requested
    /// again.
    fn broke(&mut self, broken: Break, again: bool) {
        let failure = match broken {
            Break::Unwanted => return,
            Break::Storage(error) => {
                self.give_up_incoming();
                if let Some(order) = self.asked.pop_front() {
                    order.fail_storage(error);
                }
                return;
            }
            Break::Status(status) => match failure_of(&status) {
                Failure::Unreachable | Failure::Busy if again => return,
                failure => failure,
            },
            Break::Nonsense => Failure::Unreachable,
        };
        self.give_up_incoming();
        let failed = match failure {
            // A missing segment or a refused ticket concerns only the first order.
            Failure::Gone | Failure::Refused => 1.min(self.asked.len()),
            Failure::Unreachable | Failure::Busy => self.asked.len(),
        };
        for order in self.asked.drain(..failed) {
            order.fail(failure);
        }
        match failure {
            Failure::Unreachable | Failure::Refused => {
                self.holder_streams.holders.give_up(&self.address);
            }
            Failure::Gone | Failure::Busy => {}
        }
    }

    fn forget_unwanted(&mut self) {
        if self.asked.front().is_some_and(|order| !order.is_wanted()) {
            self.give_up_incoming();
        }
        self.asked.retain(SegmentOrder::is_wanted);
    }

    fn give_up_incoming(&mut self) {
        if let (Some(incoming), Some(order)) = (self.incoming.take(), self.asked.front()) {
            order.segment_destination.give_up(&incoming);
        }
    }
}

fn send(stream: Option<&Stream>, request: v1::FetchSegmentsRequest) -> Result<(), Break> {
    let sent = stream.is_some_and(|stream| stream.orders.send(request).is_ok());
    if sent {
        return Ok(());
    }
    Err(Status::unavailable("the stream is closed").into())
}

async fn within<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    match tokio::time::timeout(SILENCE_MAX, call).await {
        Ok(result) => result,
        Err(_elapsed) => Err(Status::deadline_exceeded("the holder is silent")),
    }
}

fn failure_of(status: &Status) -> Failure {
    match status.code() {
        Code::ResourceExhausted => return Failure::Busy,
        Code::Unauthenticated | Code::PermissionDenied => return Failure::Refused,
        _ => {}
    }
    match detail_of(status) {
        Some(Kind::SegmentGone(_) | Kind::SegmentDamaged(_)) => Failure::Gone,
        Some(_) | None => Failure::Unreachable,
    }
}

#[cfg(test)]
#[path = "holder_stream_tests.rs"]
mod tests;
