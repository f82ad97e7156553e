//! Tells reducers where to fetch their segments.
//!
//! A stream subscribes to events first and reads the state afterwards, so it misses nothing. It
//! first sends all known locations in chunks, and then every change. Repeated locations do no harm.
//! If events were skipped, the stream sends everything again, including the segments that were lost
//! meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{OwnedSemaphorePermit, broadcast, mpsc};
use vivat_core::State;
use vivat_core::command::Event;
use vivat_shared::attempt::{SegmentLocation, Work};
use vivat_shared::ids::{AttemptId, TaskKind, WorkerEpoch};

use super::Leader;
use super::error::LeaderError;
use crate::raft::AppliedEvents;

/// Maximum number of locations in one message: about 100 KB.
const LOCATIONS_MAX: usize = 4_000;
/// Tests read fewer at once, so that their small jobs need several messages.
const MAPS_AT_ONCE_SET_BY_TESTS: &str = "VIVAT_LOCATIONS_AT_ONCE";
/// How long a slow reader has to take the last message.
const LAST_WORD: Duration = Duration::from_secs(1);
/// Maximum number of messages queued for a slow reader.
const MESSAGES_MAX: usize = 4;
/// Maximum number of log entries whose events are combined into one message.
const ENTRIES_MAX: usize = 256;

/// One message of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SegmentsUpdate {
    /// Map tasks whose segments can be fetched.
    pub located: Vec<SegmentLocation>,
    /// Addresses of holders that this stream names for the first time.
    pub addresses: Vec<(WorkerEpoch, String)>,
    /// Segments that are gone, by map task and attempt number.
    pub lost: Vec<(u32, u16)>,
    /// The number of map tasks in the round.
    pub maps: u32,
}

/// The receiving end of a stream.
pub type SegmentsStream = mpsc::Receiver<Result<SegmentsUpdate, LeaderError>>;

impl Leader {
    /// Streams the locations of the segments for a reduce attempt until the attempt ends. If
    /// leadership closes, the last item is an error.
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::StaleEpoch`], `Rejected(StaleAttempt)` if this is not a reduce
    /// attempt granted to this worker, or `Overloaded`.
    pub fn watch_segments(
        self: &Arc<Self>,
        worker: WorkerEpoch,
        reducer: AttemptId,
    ) -> Result<SegmentsStream, LeaderError> {
        self.hear(worker)?;
        let permit = Arc::clone(&self.segment_streams)
            .try_acquire_owned()
            .map_err(|_| LeaderError::Overloaded {
                what: "streams of segment locations",
            })?;
        let events = self.raft.events();
        let stale = vivat_core::command::Rejection::StaleAttempt { attempt: reducer };
        let maps = self
            .raft
            .read(|state| maps_of(state, worker, reducer))
            .ok_or(LeaderError::Rejected(stale))?;
        let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
        let stream = Stream {
            leader: Arc::clone(self),
            worker,
            reducer,
            maps,
            told: vec![0; maps as usize],
            addresses_told: BTreeSet::new(),
            sender,
            _permit: permit,
        };
        self.tasks.spawn(stream.run(events));
        Ok(receiver)
    }
}

fn maps_of(state: &State, worker: WorkerEpoch, reducer: AttemptId) -> Option<u32> {
    let active = state.job(reducer.job())?.active()?;
    if reducer.task.kind != TaskKind::Reduce || !active.is_live(reducer, worker) {
        return None;
    }
    match vivat_core::assignment(state, reducer)?.work {
        Work::Reduce { maps, .. } => Some(maps),
        Work::Plan { .. }
        | Work::PlanStages(_)
        | Work::Stage(_)
        | Work::Map { .. }
        | Work::Close { .. }
        | Work::Commit { .. }
        | Work::Notify { .. } => None,
    }
}

struct Stream {
    leader: Arc<Leader>,
    worker: WorkerEpoch,
    reducer: AttemptId,
    maps: u32,
    /// The attempt number last sent for each map task, or 0. Two bytes a task.
    told: Vec<u16>,
    addresses_told: BTreeSet<WorkerEpoch>,
    sender: mpsc::Sender<Result<SegmentsUpdate, LeaderError>>,
    _permit: OwnedSemaphorePermit,
}

/// What a batch of events means for this stream.
#[derive(Default)]
struct Batch {
    maps: BTreeSet<AttemptId>,
    skipped: bool,
    ended: bool,
}

/// Why a stream ended.
enum End {
    /// The reduce attempt is over, or the reader is gone.
    Quiet,
    /// Leadership closed.
    Closed,
}

impl Stream {
    async fn run(mut self, mut events: broadcast::Receiver<Arc<AppliedEvents>>) {
        match self.serve(&mut events).await {
            End::Quiet => {}
            End::Closed => {
                let last = self.sender.send(Err(LeaderError::NotLeader));
                // A reader that is too slow sees the stream end without the error.
                let _slow = tokio::time::timeout(LAST_WORD, last).await;
            }
        }
    }

    async fn serve(&mut self, events: &mut broadcast::Receiver<Arc<AppliedEvents>>) -> End {
        if let Err(end) = self.tell_all().await {
            return end;
        }
        loop {
            let first = tokio::select! {
                () = self.leader.closed.cancelled() => return End::Closed,
                () = self.sender.closed() => return End::Quiet,
                first = events.recv() => first,
            };
            let batch = match first {
                Ok(applied) => self.gather(&applied, events),
                Err(RecvError::Lagged(_)) => Batch {
                    skipped: true,
                    ..Batch::default()
                },
                Err(RecvError::Closed) => return End::Closed,
            };
            let told = if batch.skipped {
                // The skipped events may include the attempt's end.
                if !self.is_granted() {
                    return End::Quiet;
                }
                self.tell_all().await
            } else if batch.maps.is_empty() {
                Ok(())
            } else {
                self.tell(&batch.maps).await
            };
            if let Err(end) = told {
                return end;
            }
            if batch.ended {
                return End::Quiet;
            }
        }
    }

    fn is_granted(&self) -> bool {
        let raft = &self.leader.raft;
        raft.read(|state| maps_of(state, self.worker, self.reducer).is_some())
    }

    fn gather(
        &self,
        first: &AppliedEvents,
        events: &mut broadcast::Receiver<Arc<AppliedEvents>>,
    ) -> Batch {
        let mut batch = Batch::default();
        self.note(&first.events, &mut batch);
        for _ in 1..ENTRIES_MAX {
            match events.try_recv() {
                Ok(applied) => self.note(&applied.events, &mut batch),
                Err(TryRecvError::Lagged(_)) => batch.skipped = true,
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        batch
    }

    fn note(&self, events: &[Event], batch: &mut Batch) {
        for event in events {
            match *event {
                Event::SegmentsLocated { map, .. } | Event::SegmentsLost { map } => {
                    if map.task.round == self.reducer.task.round {
                        batch.maps.insert(map);
                    }
                }
                Event::AttemptRevoked { attempt, .. } | Event::AttemptFinished { attempt, .. } => {
                    batch.ended |= attempt == self.reducer;
                }
                Event::WorkerExpired { worker, .. } | Event::WorkerStopped { worker } => {
                    batch.ended |= worker == self.worker;
                }
                Event::JobEnded { job } => batch.ended |= job == self.reducer.job(),
                Event::TermOpened { .. }
                | Event::JobChanged { .. }
                | Event::JobRetried { .. }
                | Event::TasksReused { .. }
                | Event::WorkerRegistered { .. }
                | Event::AttemptGranted { .. }
                | Event::TaskIdle { .. }
                | Event::SegmentSuspected { .. }
                | Event::DatasetChanged { .. } => {}
            }
        }
    }

    /// Sends every location, and every segment that was sent before and is now gone. It reads them
    /// message by message, because all of a million maps would take 50 MB for each stream.
    async fn tell_all(&mut self) -> Result<(), End> {
        let (round, partition) = (self.reducer.task.round, self.reducer.task.index);
        let step = vivat_failpoint::setting(MAPS_AT_ONCE_SET_BY_TESTS, LOCATIONS_MAX);
        let mut has_sent = false;
        for first in (0..self.maps).step_by(step) {
            let told = &self.told[first as usize..];
            let told = &told[..step.min(told.len())];
            let maps = first..first + u32::try_from(told.len()).unwrap_or(0);
            let located = self
                .leader
                .raft
                .read(|state| vivat_core::locations_among(state, round, partition, maps));
            let is_located = |map| located.binary_search_by_key(&map, |it| it.map).is_ok();
            let lost: Vec<(u32, u16)> = (first..)
                .zip(told.iter().copied())
                .filter(|&(map, attempt)| attempt != 0 && !is_located(map))
                .collect();
            if !located.is_empty() || !lost.is_empty() {
                has_sent = true;
                self.send(located, lost).await?;
            }
        }
        if !has_sent {
            // The reducer needs the number of maps, even if none is done.
            self.send(Vec::new(), Vec::new()).await?;
        }
        Ok(())
    }

    /// Sends the location or the loss of each of these map attempts' segments.
    async fn tell(&mut self, maps: &BTreeSet<AttemptId>) -> Result<(), End> {
        let partition = self.reducer.task.index;
        let mut located = Vec::new();
        let mut lost = Vec::new();
        self.leader.raft.read(|state| {
            for &map in maps {
                match vivat_core::location(state, map, partition) {
                    Some(location) => located.push(location),
                    None => lost.push((map.task.index, map.number)),
                }
            }
        });
        self.send(located, lost).await
    }

    async fn send(
        &mut self,
        located: Vec<SegmentLocation>,
        mut lost: Vec<(u32, u16)>,
    ) -> Result<(), End> {
        for &(map, attempt) in &lost {
            if let Some(told) = self.told.get_mut(map as usize)
                && *told == attempt
            {
                *told = 0;
            }
        }
        let mut chunks = located.chunks(LOCATIONS_MAX);
        loop {
            let chunk = chunks.next().unwrap_or(&[]);
            for location in chunk {
                if let Some(told) = self.told.get_mut(location.map as usize) {
                    *told = location.attempt;
                }
            }
            let update = SegmentsUpdate {
                addresses: self.new_addresses(chunk),
                located: chunk.to_vec(),
                lost: std::mem::take(&mut lost),
                maps: self.maps,
            };
            tokio::select! {
                () = self.leader.closed.cancelled() => return Err(End::Closed),
                sent = self.sender.send(Ok(update)) => sent.map_err(|_| End::Quiet)?,
            }
            if chunks.len() == 0 {
                return Ok(());
            }
        }
    }

    fn new_addresses(&mut self, chunk: &[SegmentLocation]) -> Vec<(WorkerEpoch, String)> {
        let fresh: BTreeSet<WorkerEpoch> = chunk
            .iter()
            .map(|location| location.holder)
            .filter(|holder| !self.addresses_told.contains(holder))
            .collect();
        if fresh.is_empty() {
            return Vec::new();
        }
        let addresses: Vec<_> = self.leader.raft.read(|state| {
            fresh
                .into_iter()
                .filter_map(|holder| Some((holder, super::address_of(state, holder)?)))
                .collect()
        });
        self.addresses_told
            .extend(addresses.iter().map(|(holder, _)| *holder));
        addresses
    }
}
