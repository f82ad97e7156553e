//! The segments that one reduce requests from one holder at a time, and what happened to each.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::sync::mpsc;
use vivat_proto::v1;
use vivat_shared::ids::{RoundId, WorkerEpoch};

use super::fetch_state::{Batch, Failure, MapOutput};
use super::segment_destination::SegmentDestination;
use crate::fetched::Piece;

/// What happened to a requested segment.
#[derive(Debug)]
pub(super) enum Arrival {
    /// It arrived, and its checksums match.
    Got(MapOutput, Piece),
    /// It arrived damaged.
    Bad(MapOutput),
    /// It did not arrive.
    Failed(MapOutput, Failure),
    /// An earlier segment of the order failed, so this one was not sent.
    NotAsked(MapOutput),
    /// The worker's own disk failed: the reduce cannot go on here.
    Storage(std::io::Error),
}

/// Sends arrivals to the reduce. The channel needs no bound: the reduce has asked for everything
/// that arrives, and its share of memory limits what is held.
pub(super) type Arrivals = mpsc::UnboundedSender<(WorkerEpoch, Arrival)>;

/// An order for segments of one partition from one holder. Each segment produces exactly one
/// [`Arrival`], even if the order is dropped. The only exception is a failure of this worker's
/// disk.
#[derive(Debug)]
pub(super) struct SegmentOrder {
    pub(super) holder: WorkerEpoch,
    pub(super) round: RoundId,
    pub(super) partition: u32,
    pub(super) segment_destination: SegmentDestination,
    /// Approximate size of all its segments.
    pub(super) bytes: u64,
    left: VecDeque<MapOutput>,
    arrivals: Arrivals,
    /// Segments that have arrived since the last request was sent.
    came: u32,
    failure: Failure,
    /// This worker's ticket for the segments of the job.
    ticket: Bytes,
}

impl SegmentOrder {
    pub(super) fn new(
        round: RoundId,
        partition: u32,
        batch: Batch,
        segment_destination: SegmentDestination,
        arrivals: Arrivals,
        ticket: Bytes,
    ) -> Self {
        Self {
            holder: batch.holder,
            round,
            partition,
            segment_destination,
            bytes: batch.bytes,
            left: batch.outputs.into(),
            arrivals,
            came: 0,
            failure: Failure::Unreachable,
            ticket,
        }
    }

    /// Returns a request for the segments that are still missing. `offset` is the number of bytes
    /// of the first one that have arrived already.
    pub(super) fn request(&mut self, offset: u64) -> v1::FetchSegmentsRequest {
        self.came = 0;
        v1::FetchSegmentsRequest {
            job: self.round.job.0,
            step: u32::from(self.round.step),
            round: self.round.round,
            partition: self.partition,
            maps: self
                .left
                .iter()
                .map(|output| v1::FetchedMap {
                    map: output.map,
                    attempt: u32::from(output.attempt),
                })
                .collect(),
            offset,
            ticket: self.ticket.clone(),
            whole_files: false,
        }
    }

    /// Returns the segment that arrives next, and its position in the request.
    pub(super) fn next(&self) -> Option<(MapOutput, u32)> {
        let output = self.left.front()?;
        Some((*output, self.came))
    }

    /// Returns true if the reduce still waits for the order.
    pub(super) fn is_wanted(&self) -> bool {
        !self.arrivals.is_closed()
    }

    /// Records the arrival of the next segment, intact or damaged.
    pub(super) fn came(&mut self, arrival: Arrival) {
        self.left.pop_front();
        self.came += 1;
        self.arrive(arrival);
    }

    /// Ends the order because the worker's disk failed. The remaining segments produce no arrivals.
    pub(super) fn fail_storage(mut self, error: std::io::Error) {
        self.left.clear();
        self.arrive(Arrival::Storage(error));
    }

    /// Ends the order: the next segment failed, and the others count as not asked for.
    pub(super) fn fail(mut self, failure: Failure) {
        self.failure = failure;
    }

    fn arrive(&self, arrival: Arrival) {
        // The receiver is gone if the attempt was stopped.
        let _gone = self.arrivals.send((self.holder, arrival));
    }
}

impl Drop for SegmentOrder {
    fn drop(&mut self) {
        let mut left = std::mem::take(&mut self.left).into_iter();
        if let Some(output) = left.next() {
            self.arrive(Arrival::Failed(output, self.failure));
        }
        for output in left {
            self.arrive(Arrival::NotAsked(output));
        }
    }
}
