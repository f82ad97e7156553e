//! Batches the commands of many callers into log entries.
//!
//! Callers hand over commands and wait for their replies. Commands that arrive while entries are in
//! flight are put together in the next entry, up to its size limit. An idle leader adds no delay:
//! it sends the first command at once.
//!
//! A few entries are in flight at once. They are sent in order, but several threads hand them to
//! Raft, so a caller that needs strict ordering must wait for the first reply.
//!
//! The queue is bounded, and a caller that finds it full gets an error instead of waiting. Every
//! entry carries the leader's term, so entries of a deposed leader are refused.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use vivat_core::command::{Batch, Command, Reply};
use vivat_shared::caller::Caller;
use vivat_shared::limits::ENTRY_BYTES_MAX;

use super::error::LeaderError;
use crate::raft::{Handle, ProposeError};

/// Maximum number of queued requests; more are refused. There is room for a report of each worker,
/// because all workers report at once after a new leader has opened.
pub(super) const QUEUE_REQUESTS_MAX: usize = 16_384;
/// Maximum number of encoded bytes in the queue. Without this limit, requests of the largest size
/// would take 256 MiB.
const QUEUE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum number of entries in flight. More would only make batches smaller, because four keep the
/// disks and the network busy.
const ENTRIES_IN_FLIGHT_MAX: usize = 4;
/// Bytes in an entry besides its commands: time, count, term.
const ENVELOPE_BYTES: usize = 64;
/// Bytes stored with a caller's name in an entry: the command's position and the caller's role.
const PLACE_BYTES: usize = 16;
/// Maximum total size of the commands in one entry.
const COMMANDS_BYTES_MAX: usize = ENTRY_BYTES_MAX - ENVELOPE_BYTES;

type Replies = Result<Vec<Reply>, LeaderError>;

struct Request {
    caller: Caller,
    commands: Vec<Command>,
    bytes: usize,
    answer: oneshot::Sender<Replies>,
    /// The request's share of the queue's bytes, which is released when the request leaves the
    /// queue.
    _room: OwnedSemaphorePermit,
}

/// How much of the queue a caller may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Share {
    /// All of it, for the cluster's own work.
    Whole,
    /// Half of it, for requests of clients.
    Half,
}

/// The callers' side of the queue.
pub(super) struct Proposer {
    requests: mpsc::Sender<Request>,
    room_bytes: Arc<Semaphore>,
}

/// The receiving side of the queue, which commits entries.
pub(super) struct Pump {
    requests: mpsc::Receiver<Request>,
    raft: Handle,
    term: u64,
}

/// Creates a proposer for one term, and the pump that sends its entries once [`Pump::run`] is
/// called.
pub(super) fn proposer(raft: Handle, term: u64) -> (Proposer, Pump) {
    let (sender, receiver) = mpsc::channel(QUEUE_REQUESTS_MAX);
    let pump = Pump {
        requests: receiver,
        raft,
        term,
    };
    let proposer = Proposer {
        requests: sender,
        room_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
    };
    (proposer, pump)
}

impl Proposer {
    pub(super) fn depth(&self) -> usize {
        QUEUE_REQUESTS_MAX - self.requests.capacity()
    }

    /// Proposes a caller's commands in order and waits until they are applied. Returns the replies
    /// in the order of the commands. If the commands do not fit one entry they are spread over
    /// several, and each entry is applied separately.
    ///
    /// # Errors
    ///
    /// Returns any [`LeaderError`] except `Rejected`: a rejection by `apply` is a reply.
    pub(super) async fn propose(
        &self,
        caller: &Caller,
        commands: Vec<Command>,
        share: Share,
    ) -> Replies {
        let count = commands.len();
        let mut waiting = Vec::new();
        for (commands, bytes) in cut(caller, commands)? {
            match self.enqueue(caller, commands, bytes, share) {
                Ok(part) => waiting.push(part),
                Err(refused) if waiting.is_empty() => return Err(refused),
                // This part was not proposed, but earlier parts were.
                Err(_) => return Err(LeaderError::OutcomeUnknown),
            }
        }
        let mut replies = Vec::with_capacity(count);
        for part in waiting {
            // The pump drops a request without an answer only if it was never proposed.
            replies.extend(part.await.unwrap_or(Err(LeaderError::NotLeader))?);
        }
        Ok(replies)
    }

    fn enqueue(
        &self,
        caller: &Caller,
        commands: Vec<Command>,
        bytes: usize,
        share: Share,
    ) -> Result<oneshot::Receiver<Replies>, LeaderError> {
        const FULL: LeaderError = LeaderError::Overloaded {
            what: "proposals that wait",
        };
        let (requests_max, bytes_max) = match share {
            Share::Whole => (QUEUE_REQUESTS_MAX, QUEUE_BYTES_MAX),
            Share::Half => (QUEUE_REQUESTS_MAX / 2, QUEUE_BYTES_MAX / 2),
        };
        let taken_bytes = QUEUE_BYTES_MAX - self.room_bytes.available_permits();
        if self.depth() >= requests_max || taken_bytes + bytes > bytes_max {
            return Err(FULL);
        }
        // This never saturates: a request is far smaller than 4 GiB.
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        let room = Arc::clone(&self.room_bytes)
            .try_acquire_many_owned(permits)
            .map_err(|_| FULL)?;
        let (answer, replies) = oneshot::channel();
        let request = Request {
            caller: caller.clone(),
            commands,
            bytes,
            answer,
            _room: room,
        };
        match self.requests.try_send(request) {
            Ok(()) => Ok(replies),
            Err(mpsc::error::TrySendError::Full(_)) => Err(FULL),
            Err(mpsc::error::TrySendError::Closed(_)) => Err(LeaderError::NotLeader),
        }
    }
}

/// Returns the encoded size of a command.
///
/// # Errors
///
/// Returns [`LeaderError::TooLarge`] if no entry can hold it.
pub(super) fn size_of(command: &Command) -> Result<usize, LeaderError> {
    let bytes = command.encoded_bytes();
    if bytes > COMMANDS_BYTES_MAX {
        return Err(LeaderError::TooLarge {
            bytes,
            bytes_max: COMMANDS_BYTES_MAX,
        });
    }
    Ok(bytes)
}

/// Splits commands into runs that fit an entry. Returns each run with its size in bytes.
fn cut(caller: &Caller, commands: Vec<Command>) -> Result<Vec<(Vec<Command>, usize)>, LeaderError> {
    // Each command is stored with its caller's name.
    let named_bytes = match caller {
        Caller::Local => 0,
        Caller::Known(identity) => PLACE_BYTES + identity.name.as_str().len(),
    };
    let mut runs: Vec<(Vec<Command>, usize)> = Vec::new();
    for command in commands {
        let bytes = size_of(&command)? + named_bytes;
        match runs.last_mut() {
            Some((run, total)) if *total + bytes <= COMMANDS_BYTES_MAX => {
                run.push(command);
                *total += bytes;
            }
            Some(_) | None => runs.push((vec![command], bytes)),
        }
    }
    Ok(runs)
}

type InFlight = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Pump {
    /// Runs until every [`Proposer`] is gone or leadership closes. Requests still queued at that
    /// point were never proposed, and their callers get `NotLeader`. Entries in flight are awaited,
    /// because their callers must not think that they were refused.
    pub(super) async fn run(mut self, closed: CancellationToken) {
        let mut in_flight: FuturesUnordered<InFlight> = FuturesUnordered::new();
        self.pump(&mut in_flight, &closed).await;
        drop(self);
        // This ends, because every proposal has a deadline.
        while in_flight.next().await.is_some() {}
    }

    async fn pump(
        &mut self,
        in_flight: &mut FuturesUnordered<InFlight>,
        closed: &CancellationToken,
    ) {
        // A request that did not fit the last entry. It begins the next one.
        let mut held_over: Option<Request> = None;
        loop {
            while in_flight.len() >= ENTRIES_IN_FLIGHT_MAX {
                tokio::select! {
                    _ = in_flight.next() => {}
                    () = closed.cancelled() => return,
                }
            }
            let first = match held_over.take() {
                Some(request) => request,
                None => tokio::select! {
                    request = self.requests.recv() => match request {
                        Some(request) => request,
                        None => return,
                    },
                    Some(()) = in_flight.next() => continue,
                    () = closed.cancelled() => return,
                },
            };
            let (batch, next) = self.gather(first);
            held_over = next;
            let mut entry: InFlight = Box::pin(commit(self.raft.clone(), self.term, batch));
            // The first poll hands the entry to Raft. Otherwise the entry would not be sent until
            // this loop next awaits.
            if futures_util::poll!(entry.as_mut()) == Poll::Pending {
                in_flight.push(entry);
            }
        }
    }

    fn gather(&mut self, first: Request) -> (Vec<Request>, Option<Request>) {
        let mut bytes = first.bytes;
        let mut batch = vec![first];
        while let Ok(request) = self.requests.try_recv() {
            if bytes + request.bytes > COMMANDS_BYTES_MAX {
                return (batch, Some(request));
            }
            bytes += request.bytes;
            batch.push(request);
        }
        (batch, None)
    }
}

async fn commit(raft: Handle, term: u64, batch: Vec<Request>) {
    let mut entry = Batch::default();
    let mut callers = Vec::with_capacity(batch.len());
    for request in batch {
        callers.push((request.commands.len(), request.answer));
        entry.add(&request.caller, request.commands);
    }
    match raft.propose(Some(term), entry).await {
        Ok(committed) => {
            let mut replies = committed.replies.into_iter();
            for (count, answer) in callers {
                // Sending fails only if the caller is gone and needs no replies.
                let _gone = answer.send(Ok(replies.by_ref().take(count).collect()));
            }
        }
        Err(error) => {
            let error = unproposed(&error);
            for (_, answer) in callers {
                let _gone = answer.send(Err(error.clone()));
            }
        }
    }
}

/// Converts the error of a failed proposal for its callers.
pub(super) fn unproposed(error: &ProposeError) -> LeaderError {
    match error {
        ProposeError::NotLeader { .. } => LeaderError::NotLeader,
        ProposeError::Overloaded { .. } => LeaderError::Overloaded {
            what: "proposals in flight",
        },
        &ProposeError::TooLarge { bytes, bytes_max } => LeaderError::TooLarge { bytes, bytes_max },
        ProposeError::Unknown => LeaderError::OutcomeUnknown,
        ProposeError::Fatal => LeaderError::Stopped,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use vivat_shared::ids::{Epoch, JobId, WorkerEpoch, WorkerId};

    use super::*;

    #[test]
    fn commands_are_cut_into_runs_that_fit_an_entry_in_order() {
        let commands: Vec<Command> = (0..50_000)
            .map(|job| Command::CancelJob { job: JobId(job) })
            .collect();
        let runs = cut(&Caller::Local, commands.clone()).unwrap();
        assert!(runs.len() > 1);
        for (run, bytes) in &runs {
            let encoded = postcard::to_vec(run).unwrap().len();
            assert!(*bytes <= COMMANDS_BYTES_MAX && encoded <= ENTRY_BYTES_MAX);
        }
        let joined: Vec<Command> = runs.into_iter().flat_map(|(run, _)| run).collect();
        assert_eq!(joined, commands);
    }

    #[test]
    fn flood_of_clients_leaves_room_for_the_cluster_itself() {
        let (requests, _queue) = mpsc::channel(QUEUE_REQUESTS_MAX);
        let proposer = Proposer {
            requests,
            room_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
        };
        let offer = |share, bytes| {
            let commands = vec![Command::CancelJob { job: JobId(1) }];
            proposer.enqueue(&Caller::Local, commands, bytes, share)
        };
        let accepted = |share, bytes| {
            let offers = std::iter::repeat_with(|| offer(share, bytes));
            offers.take_while(Result::is_ok).count()
        };
        assert_eq!(accepted(Share::Half, 1), QUEUE_REQUESTS_MAX / 2);
        assert_matches!(offer(Share::Half, 1), Err(LeaderError::Overloaded { .. }));
        assert_eq!(accepted(Share::Whole, 1), QUEUE_REQUESTS_MAX / 2);
    }

    #[tokio::test]
    async fn commands_of_which_only_some_found_room_are_not_called_unproposed() {
        let (requests, _queue) = mpsc::channel(1);
        let proposer = Proposer {
            requests,
            room_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
        };
        let command = |bytes| Command::ExpireWorker {
            worker: WorkerEpoch {
                worker: WorkerId(1),
                epoch: Epoch(1),
            },
            term: 1,
            reason: "x".repeat(bytes),
        };
        let large = COMMANDS_BYTES_MAX - ENVELOPE_BYTES;
        // Each command fills an entry of its own, and the queue holds one.
        let parts = vec![command(large), command(large)];
        let answer = proposer.propose(&Caller::Local, parts, Share::Whole).await;
        assert_eq!(answer, Err(LeaderError::OutcomeUnknown));
        let answer = proposer
            .propose(&Caller::Local, vec![command(1)], Share::Whole)
            .await;
        assert_matches!(answer, Err(LeaderError::Overloaded { .. }));
    }

    #[test]
    fn queue_is_bounded_in_bytes_and_gives_them_back() {
        let (requests, mut queue) = mpsc::channel(QUEUE_REQUESTS_MAX);
        let proposer = Proposer {
            requests,
            room_bytes: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
        };
        let half = QUEUE_BYTES_MAX / 2;
        let offer = |share| proposer.enqueue(&Caller::Local, Vec::new(), half, share);
        assert!(offer(Share::Half).is_ok());
        assert!(offer(Share::Half).is_err());
        assert!(offer(Share::Whole).is_ok());
        assert!(offer(Share::Whole).is_err());
        drop((queue.try_recv(), queue.try_recv()));
        assert!(offer(Share::Half).is_ok());
    }

    #[test]
    fn command_larger_than_an_entry_is_refused_before_it_is_proposed() {
        let command = Command::ExpireWorker {
            worker: WorkerEpoch {
                worker: WorkerId(1),
                epoch: Epoch(1),
            },
            term: 1,
            reason: "x".repeat(ENTRY_BYTES_MAX),
        };
        assert_matches!(
            cut(&Caller::Local, vec![command]),
            Err(LeaderError::TooLarge { .. })
        );
    }
}
