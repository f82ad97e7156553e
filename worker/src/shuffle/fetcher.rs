//! Fetches the segments of one reduce: follows their locations and requests them from their
//! holders, until all are here.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;
use vivat_client::services::Tasks;
use vivat_engine::SegmentError;
use vivat_engine::segment::open_run;
use vivat_proto::v1;
use vivat_shared::attempt::{AttemptFailure, Outcome, SegmentLocation, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, Epoch, RoundId, TaskId, TaskKind, WorkerEpoch, WorkerId};

use super::fetch_state::{Batch, Failure, FetchProblem, FetchState, MapOutput};
use super::order::{Arrival, Arrivals, SegmentOrder};
use super::segment_destination::{SegmentDestination, check};
use super::{Shuffle, locations};
use crate::dir::WorkerDir;
use crate::fetched::{Fetched, Piece, Scratch};
use crate::held::Grant;

const COMPLAINT_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of the queue of messages from the leader.
const QUEUE_MAX: usize = 64;

/// The state of one reduce that is fetching.
struct Fetcher {
    shuffle: Arc<Shuffle>,
    grant: Arc<Grant>,
    gather: FetchState,
    addresses: HashMap<WorkerEpoch, String>,
    /// The ticket for the segments of the job. The leader sends it before the first location.
    ticket: Bytes,
    segment_destination: SegmentDestination,
    /// Number of segments that were requested and have not arrived, by holder.
    asked: HashMap<WorkerEpoch, usize>,
    arrivals: Arrivals,
    /// Lookups of segments that are on this worker.
    lookups: JoinSet<()>,
    complaints: JoinSet<()>,
}

impl Shuffle {
    /// Fetches the segments, then makes the reduce ready for a slot, or reports why that failed.
    pub(super) async fn gather(self: &Arc<Self>, grant: &Arc<Grant>, fetched: Option<Fetched>) {
        let Work::Reduce { maps, .. } = grant.work else {
            return;
        };
        let mut fetched = fetched.unwrap_or_else(|| Fetched::none_of(maps));
        // The reduces of a long job may keep all turns until its maps are done.
        if fetched.turn.is_none() && grant.short.is_none() {
            // This returns a permit, because the semaphore is never closed.
            fetched.turn = self.turns.clone().acquire_owned().await.ok();
        }
        let attempt = grant.attempt;
        let started = Instant::now();
        let scratch = self.dir.scratch_path(attempt);
        fetched.scratch.get_or_insert_with(|| Scratch {
            path: scratch.clone(),
            runtime: self.runtime.clone(),
            threads: self.dir.threads(),
        });
        let share = || self.memory.share();
        let memory = fetched.memory.get_or_insert_with(share).clone();
        let (arrivals, arriving) = mpsc::unbounded_channel();
        let gathering = Fetcher {
            shuffle: self.clone(),
            grant: grant.clone(),
            gather: FetchState::new(fetched),
            addresses: HashMap::new(),
            ticket: Bytes::new(),
            segment_destination: SegmentDestination { scratch, memory },
            asked: HashMap::new(),
            arrivals,
            lookups: JoinSet::new(),
            complaints: JoinSet::new(),
        };
        match gathering.run(arriving).await {
            Ok(mut fetched) => {
                fetched.elapsed += started.elapsed();
                tracing::debug!(%attempt, bytes = fetched.bytes(), "segments gathered");
                self.attempts.change(|held| held.fetched(attempt, fetched));
            }
            Err(error) => {
                let dir = self.dir.clone();
                let describing = self.dir.threads().run(move || {
                    dir.check_full();
                    dir.cause("fetched segments", &error)
                });
                let cause = describing.await.unwrap_or_else(|panic| {
                    let detail = panic.to_string();
                    FailureCause::Internal { detail }
                });
                tracing::warn!(%attempt, cause = %cause, "cannot gather segments");
                let outcome = Outcome::Failed(AttemptFailure {
                    log: None,
                    cause,
                    input: None,
                    output_tail: String::new(),
                });
                self.attempts
                    .change(|held| held.fail_fetching(attempt, outcome));
            }
        }
    }
}

impl Fetcher {
    async fn run(
        mut self,
        mut arriving: mpsc::UnboundedReceiver<(WorkerEpoch, Arrival)>,
    ) -> std::io::Result<Fetched> {
        let (updates, mut updated) = mpsc::channel(QUEUE_MAX);
        let follow = locations::follow(self.shuffle.leader.clone(), self.grant.clone(), updates);
        let subscription = AbortOnDropHandle::new(tokio::spawn(follow));
        while !self.gather.is_complete() {
            self.gather.wake(Instant::now());
            while let Some(batch) = self.next_batch() {
                self.ask(batch);
            }
            let wake = self.gather.next_wake();
            tokio::select! {
                Some(update) = updated.recv() => self.learn(update),
                Some((holder, arrival)) = arriving.recv() => self.arrived(holder, arrival)?,
                Some(looked) = self.lookups.join_next() => {
                    looked.map_err(std::io::Error::other)?;
                }
                Some(_) = self.complaints.join_next() => {}
                () = sleep_until(wake), if wake.is_some() => {}
            }
        }
        subscription.abort();
        // The stream may break after its last useful message.
        let _aborted = subscription.await;
        self.grant.leader_waits.set_failed(false);
        Ok(self.gather.into_fetched())
    }

    fn learn(&mut self, update: v1::WatchSegmentsResponse) {
        if !update.ticket.is_empty() {
            self.ticket = update.ticket;
        }
        for address in update.addresses {
            let holder = WorkerEpoch {
                worker: WorkerId(address.worker),
                epoch: Epoch(address.epoch),
            };
            self.addresses.insert(holder, address.address);
        }
        for lost in update.lost {
            if let Ok(attempt) = u16::try_from(lost.attempt) {
                let map = lost.map;
                self.gather.lost(MapOutput { map, attempt });
            }
        }
        for located in update.located {
            match SegmentLocation::try_from(located) {
                Ok(location) => self.gather.located(location),
                Err(error) => tracing::error!(error = %error, "cannot read a location"),
            }
        }
    }

    fn next_batch(&mut self) -> Option<Batch> {
        let asked = &self.asked;
        self.gather.next_batch(|holder| asked.contains_key(&holder))
    }

    fn ask(&mut self, batch: Batch) {
        let holder = batch.holder;
        self.asked.insert(holder, batch.outputs.len());
        let arrivals = self.arrivals.clone();
        let (round, partition) = (self.grant.attempt.task.round, self.partition());
        let shuffle = &self.shuffle;
        if holder.worker == self.grant.worker.worker {
            let doubt = |output| (output, self.gather.is_doubted(output));
            let outputs = batch.outputs.into_iter().map(doubt).collect();
            let dir = shuffle.dir.clone();
            self.lookups.spawn(async move {
                for arrival in look_up(dir, round, partition, outputs).await {
                    // Sending fails if the attempt was stopped.
                    let _unwanted = arrivals.send((holder, arrival));
                }
            });
            return;
        }
        let address = self.addresses.get(&holder).map_or("", String::as_str);
        let segment_destination = self.segment_destination.clone();
        let order = SegmentOrder::new(
            round,
            partition,
            batch,
            segment_destination,
            arrivals,
            self.ticket.clone(),
        );
        if let Some(holder_stream) = shuffle.holder_streams.order(order, address) {
            shuffle
                .tasks
                .spawn_on(holder_stream.run(), &shuffle.runtime);
        }
    }

    fn arrived(&mut self, holder: WorkerEpoch, arrival: Arrival) -> std::io::Result<()> {
        let now = Instant::now();
        if let Some(left) = self.asked.get_mut(&holder) {
            *left -= 1;
            if *left == 0 {
                self.asked.remove(&holder);
            }
        }
        let complaint = match arrival {
            Arrival::Got(output, piece) => {
                self.gather.got(output, piece);
                None
            }
            Arrival::Bad(output) => self.gather.got_bad(output, holder, now),
            Arrival::Failed(output, failure) => self.gather.failed(output, holder, failure, now),
            Arrival::NotAsked(output) => {
                self.gather.not_asked(output);
                None
            }
            Arrival::Storage(error) => return Err(error),
        };
        if let Some(complaint) = complaint {
            self.complain(complaint);
        }
        Ok(())
    }

    fn complain(&mut self, complaint: FetchProblem) {
        let FetchProblem {
            output,
            holder,
            gone,
        } = complaint;
        let map = map_attempt(self.grant.attempt.task.round, output);
        tracing::warn!(reducer = %self.grant.attempt, %map, %holder, gone, "cannot fetch");
        let request = v1::ReportFetchFailureRequest {
            worker: Some(self.grant.worker.into()),
            reducer: Some(self.grant.attempt.into()),
            map: Some(map.into()),
            holder: Some(holder.into()),
            gone,
        };
        let leader = self.shuffle.leader.clone();
        self.complaints.spawn(async move {
            let method = Tasks::report_fetch_failure;
            let told = leader
                .ask_within(COMPLAINT_TIMEOUT, COMPLAINT_TIMEOUT, method, &request)
                .await;
            // If the report fails, it is repeated with the next failed try.
            if let Err(error) = told {
                tracing::debug!(%map, error = %error, "cannot report a failed fetch");
            }
        });
    }

    fn partition(&self) -> u32 {
        self.grant.attempt.task.index
    }
}

fn map_attempt(round: RoundId, output: MapOutput) -> AttemptId {
    AttemptId {
        task: TaskId {
            round,
            kind: TaskKind::Map,
            index: output.map,
        },
        number: output.attempt,
    }
}

/// Looks up segments on this worker. The reduce checks them while it reads. This function checks
/// only segments that were found damaged before.
async fn look_up(
    dir: Arc<WorkerDir>,
    round: RoundId,
    partition: u32,
    outputs: Vec<(MapOutput, bool)>,
) -> Vec<Arrival> {
    let threads = dir.threads();
    let look = move || {
        let one = |(output, in_doubt)| match local(&dir, map_attempt(round, output), partition) {
            Ok(piece) if in_doubt && check(&piece, partition).is_err() => Arrival::Bad(output),
            Ok(piece) => Arrival::Got(output, piece),
            Err(failure) => Arrival::Failed(output, failure),
        };
        outputs.into_iter().map(one).collect()
    };
    threads.run(look).await.unwrap_or_else(|_panicked| {
        let error = std::io::Error::other("looking up segments panicked");
        vec![Arrival::Storage(error)]
    })
}

fn local(dir: &WorkerDir, map: AttemptId, partition: u32) -> Result<Piece, Failure> {
    let path = dir.segment_path(map);
    let error = match open_run(&path, partition) {
        // The location said that the partition has data in this segment.
        Ok(run) if run.left_bytes() == 0 => return Err(Failure::Gone),
        Ok(run) => {
            return Ok(Piece::Local {
                path,
                offset: run.offset(),
                bytes: run.left_bytes(),
                reader_bytes: run.reader_bytes(),
            });
        }
        Err(error) => error,
    };
    tracing::warn!(%map, error = %error, "cannot open a segment of this worker");
    Err(match error {
        // This may be a temporary error, such as too many open files, so report it as unreachable
        // and let the leader probe the segment.
        SegmentError::Io { source } if source.kind() != std::io::ErrorKind::NotFound => {
            Failure::Unreachable
        }
        SegmentError::Io { .. }
        | SegmentError::Damaged { .. }
        | SegmentError::NewerFormat { .. } => Failure::Gone,
    })
}

async fn sleep_until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at.into()).await;
    }
}
