//! Decides which segments a reduce still needs, which holder to ask next, and when to report a
//! failure to the leader.
//!
//! This is pure logic: the time is an argument, and streams and calls are elsewhere. A location may
//! be announced any number of times. A segment from a superseded map attempt is still used if it is
//! intact, and ignored otherwise.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use vivat_shared::attempt::SegmentLocation;
use vivat_shared::ids::WorkerEpoch;
use vivat_shared::limits::{FETCH_BATCH_MAX, FETCH_ORDER_BYTES_MAX};

use crate::fetched::{Fetched, Piece};

/// Number of failures of one segment before it is reported to the leader.
const TRIES_MAX: u32 = 3;
const RETRY_MIN: Duration = Duration::from_millis(50);
/// Pause before a busy holder is asked again. A busy holder refuses a call after a short wait.
const RETRY_BUSY: Duration = Duration::from_millis(250);
/// Pause between retries once a failure has been reported. Each failed retry is reported again.
const RETRY_REPORTED: Duration = Duration::from_secs(2);

/// A map task and its accepted attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct MapOutput {
    pub(crate) map: u32,
    pub(crate) attempt: u16,
}

/// Why a segment did not arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// The holder does not answer.
    Unreachable,
    /// The holder's copy is missing or damaged.
    Gone,
    /// The holder answers, but all its streams are in use.
    Busy,
    /// The holder does not accept this worker or its ticket. If that goes on, the reduce runs
    /// again, with another ticket.
    Refused,
}

/// The segments to request from one holder at a time.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) holder: WorkerEpoch,
    pub(super) outputs: Vec<MapOutput>,
    /// Approximate size of all its segments.
    pub(super) bytes: u64,
}

/// A failure to report to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FetchProblem {
    pub(super) output: MapOutput,
    pub(super) holder: WorkerEpoch,
    pub(super) gone: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct MapState {
    location: Option<SegmentLocation>,
    in_flight: bool,
    queued: bool,
    tries: u32,
}

/// The segments that one reduce needs.
#[derive(Debug)]
pub(super) struct FetchState {
    fetched: Fetched,
    maps: Vec<MapState>,
    queues: HashMap<WorkerEpoch, VecDeque<u32>>,
    retries: BinaryHeap<Reverse<(Instant, u32)>>,
}

impl FetchState {
    pub(super) fn new(fetched: Fetched) -> Self {
        Self {
            maps: vec![MapState::default(); fetched.maps()],
            fetched,
            queues: HashMap::new(),
            retries: BinaryHeap::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.fetched.is_complete()
    }

    pub(super) fn into_fetched(self) -> Fetched {
        self.fetched
    }

    /// Records where a segment can be fetched.
    pub(super) fn located(&mut self, location: SegmentLocation) {
        let map = location.map;
        if self.fetched.has(map) {
            return;
        }
        let Some(state) = self.maps.get_mut(map as usize) else {
            return;
        };
        if state.location == Some(location) {
            return;
        }
        state.location = Some(location);
        state.tries = 0;
        if location.size.is_empty() {
            self.fetched.put(map, location.attempt, Piece::Empty);
            return;
        }
        state.queued = false;
        self.queue(map);
    }

    /// Records that a segment is lost. Another location will follow.
    pub(super) fn lost(&mut self, output: MapOutput) {
        if let Some(state) = self.maps.get_mut(output.map as usize)
            && state
                .location
                .is_some_and(|location| location.attempt == output.attempt)
        {
            state.location = None;
            state.queued = false;
        }
    }

    /// Queues the segments whose pause is over.
    pub(super) fn wake(&mut self, now: Instant) {
        while let Some(&Reverse((at, map))) = self.retries.peek()
            && at <= now
        {
            self.retries.pop();
            self.queue(map);
        }
    }

    /// Returns when [`Self::wake`] has to be called next.
    pub(super) fn next_wake(&self) -> Option<Instant> {
        self.retries.peek().map(|&Reverse((at, _))| at)
    }

    /// Returns the next batch, for a holder that has no open request.
    pub(super) fn next_batch(&mut self, is_asked: impl Fn(WorkerEpoch) -> bool) -> Option<Batch> {
        loop {
            let holder = self
                .queues
                .iter()
                .find(|&(&holder, queue)| !queue.is_empty() && !is_asked(holder))
                .map(|(&holder, _)| holder)?;
            let batch = self.take_batch(holder);
            if !batch.outputs.is_empty() {
                return Some(batch);
            }
        }
    }

    fn take_batch(&mut self, holder: WorkerEpoch) -> Batch {
        let mut batch = Batch {
            holder,
            outputs: Vec::new(),
            bytes: 0,
        };
        let Some(queue) = self.queues.get_mut(&holder) else {
            return batch;
        };
        while batch.outputs.len() < FETCH_BATCH_MAX
            && batch.bytes < FETCH_ORDER_BYTES_MAX
            && let Some(map) = queue.pop_front()
        {
            let Some(state) = self.maps.get_mut(map as usize) else {
                continue;
            };
            // A segment that has moved meanwhile is in another holder's queue.
            if let Some(location) = state.location
                && location.holder == holder
                && state.queued
                && !state.in_flight
                && !self.fetched.has(map)
            {
                state.queued = false;
                state.in_flight = true;
                let attempt = location.attempt;
                batch.outputs.push(MapOutput { map, attempt });
                batch.bytes += location.size.bytes();
            }
        }
        if queue.is_empty() {
            self.queues.remove(&holder);
        }
        batch
    }

    /// Returns true if the segment was damaged before. Then it must be checked completely before
    /// the reduce gets a slot again.
    pub(super) fn is_doubted(&self, output: MapOutput) -> bool {
        self.fetched.times_bad(output.map, output.attempt) > 0
    }

    /// Records a segment that arrived intact.
    pub(super) fn got(&mut self, output: MapOutput, piece: Piece) {
        if let Some(state) = self.maps.get_mut(output.map as usize) {
            state.in_flight = false;
        }
        self.fetched.put(output.map, output.attempt, piece);
    }

    /// Records a segment that arrived damaged. It is fetched once more; after that it counts as
    /// gone.
    pub(super) fn got_bad(
        &mut self,
        output: MapOutput,
        holder: WorkerEpoch,
        now: Instant,
    ) -> Option<FetchProblem> {
        self.fetched.note_bad(output.map, output.attempt);
        if self.fetched.times_bad(output.map, output.attempt) < 2 {
            self.not_asked(output);
            return None;
        }
        self.failed(output, holder, Failure::Gone, now)
    }

    /// Requeues a segment whose batch ended before the segment was sent.
    pub(super) fn not_asked(&mut self, output: MapOutput) {
        if let Some(state) = self.maps.get_mut(output.map as usize) {
            state.in_flight = false;
            self.queue(output.map);
        }
    }

    /// Records a segment that did not arrive, and plans the next try. Returns a complaint for the
    /// leader after several failures, or at once if the holder does not have the segment.
    pub(super) fn failed(
        &mut self,
        output: MapOutput,
        holder: WorkerEpoch,
        failure: Failure,
        now: Instant,
    ) -> Option<FetchProblem> {
        let state = self.maps.get_mut(output.map as usize)?;
        state.in_flight = false;
        let location = state.location?;
        // The segment has moved meanwhile, so this failure does not count against the new holder.
        if location.attempt != output.attempt || location.holder != holder {
            self.queue(output.map);
            return None;
        }
        // A busy holder is never reported.
        if failure == Failure::Busy {
            self.retries.push(Reverse((now + RETRY_BUSY, output.map)));
            return None;
        }
        state.tries += 1;
        let gone = failure == Failure::Gone;
        if gone || state.tries >= TRIES_MAX {
            self.retries
                .push(Reverse((now + RETRY_REPORTED, output.map)));
            return Some(FetchProblem {
                output,
                holder: location.holder,
                gone,
            });
        }
        let pause = RETRY_MIN * 4_u32.pow(state.tries.min(TRIES_MAX) - 1);
        self.retries.push(Reverse((now + pause, output.map)));
        None
    }

    fn queue(&mut self, map: u32) {
        let Some(state) = self.maps.get_mut(map as usize) else {
            return;
        };
        if let Some(location) = state.location
            && !state.queued
            && !state.in_flight
            && !self.fetched.has(map)
        {
            state.queued = true;
            self.queues
                .entry(location.holder)
                .or_default()
                .push_back(map);
        }
    }
}

#[cfg(test)]
#[path = "fetch_state_tests.rs"]
mod tests;
