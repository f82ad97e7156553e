//! Streams the view of a job.
//!
//! A stream sends the view at once and after every change, at most ten times a second. It ends
//! after the final state, which it sends without delay. Progress between completed tasks comes from
//! heartbeats and is checked at intervals.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::{OwnedSemaphorePermit, broadcast, mpsc};
use tokio::time::Instant;
use vivat_core::command::{Event, Rejection};
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;

use super::Leader;
use super::error::LeaderError;
use crate::raft::AppliedEvents;

/// Shortest pause between two messages of one stream.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a view is checked without an event, for the progress of running attempts and for wait
/// reasons that depend on leases.
const LOOK: Duration = Duration::from_millis(500);
/// How long a slow reader has to take the last message.
const LAST_WORD: Duration = Duration::from_secs(1);
/// Maximum number of messages queued for a slow reader.
const MESSAGES_MAX: usize = 2;

/// One message of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobUpdate {
    /// The current view of the job.
    pub view: JobView,
    /// Bytes of map input that running attempts have read.
    pub running_bytes: u64,
}

/// The receiving end of a stream.
pub type JobStream = mpsc::Receiver<Result<JobUpdate, LeaderError>>;

impl Leader {
    /// Streams a job's view. If leadership closes, the last item is an error.
    ///
    /// # Errors
    ///
    /// Returns `Rejected(UnknownJob)`, `NotLeader` or `Overloaded`.
    pub async fn watch_job(self: &Arc<Self>, job: JobId) -> Result<JobStream, LeaderError> {
        let permit = Arc::clone(&self.job_streams)
            .try_acquire_owned()
            .map_err(|_| LeaderError::Overloaded {
                what: "streams of job views",
            })?;
        let events = self.raft.events();
        self.read_decided(|state, _| state.job(job).is_some())
            .await?
            .then_some(())
            .ok_or(LeaderError::Rejected(Rejection::UnknownJob(job)))?;
        let (sender, receiver) = mpsc::channel(MESSAGES_MAX);
        let stream = Stream {
            leader: Arc::clone(self),
            job,
            sender,
            _permit: permit,
        };
        self.tasks.spawn(stream.run(events));
        Ok(receiver)
    }

    fn look_at(&self, job: JobId) -> Option<JobUpdate> {
        let liveness = self.liveness_for_views();
        let running_bytes = self.sessions().running_bytes(job);
        let mut view = self
            .raft
            .read(|state| vivat_core::view::job(state, job, &liveness))?;
        self.add_heartbeats(slice::from_mut(&mut view));
        Some(JobUpdate {
            view,
            running_bytes,
        })
    }
}

struct Stream {
    leader: Arc<Leader>,
    job: JobId,
    sender: mpsc::Sender<Result<JobUpdate, LeaderError>>,
    _permit: OwnedSemaphorePermit,
}

impl Stream {
    async fn run(self, mut events: broadcast::Receiver<Arc<AppliedEvents>>) {
        tokio::select! {
            () = self.leader.closed.cancelled() => {
                let last = self.sender.send(Err(LeaderError::NotLeader));
                // A reader that is too slow sees the stream end without the error.
                let _slow = tokio::time::timeout(LAST_WORD, last).await;
            }
            () = self.serve(&mut events) => {}
        }
    }

    async fn serve(&self, events: &mut broadcast::Receiver<Arc<AppliedEvents>>) {
        let mut last: Option<JobUpdate> = None;
        loop {
            // If the job is forgotten by now, it had ended, and the stream has reported that.
            let Some(update) = self.leader.look_at(self.job) else {
                return;
            };
            let ended = update.view.state.is_final();
            if last.as_ref() != Some(&update) {
                if self.sender.send(Ok(update.clone())).await.is_err() {
                    return;
                }
                last = Some(update);
            }
            if ended {
                return;
            }
            let sent_at = Instant::now();
            let pause = sent_at + PAUSE;
            let next = match self.wait_for(concerns, sent_at + LOOK, events).await {
                Next::Look => self.wait_for(ends, pause, events).await,
                next @ (Next::End | Next::Stop) => next,
            };
            if next == Next::Stop {
                return;
            }
            self.skip(events);
        }
    }

    /// Waits for an event of the given kind, or until a time.
    async fn wait_for(
        &self,
        is_awaited: fn(&Event, JobId) -> bool,
        until: Instant,
        events: &mut broadcast::Receiver<Arc<AppliedEvents>>,
    ) -> Next {
        let look = tokio::time::sleep_until(until);
        tokio::pin!(look);
        loop {
            tokio::select! {
                () = &mut look => return Next::Look,
                () = self.sender.closed() => return Next::Stop,
                received = events.recv() => match received {
                    Ok(applied) => {
                        if applied.events.iter().any(|event| ends(event, self.job)) {
                            return Next::End;
                        }
                        if applied.events.iter().any(|event| is_awaited(event, self.job)) {
                            return Next::Look;
                        }
                    }
                    // The skipped events may include the job's end, so check soon.
                    Err(RecvError::Lagged(_)) => return Next::Look,
                    Err(RecvError::Closed) => return Next::Stop,
                },
            }
        }
    }

    /// Discards events that the next check covers.
    fn skip(&self, events: &mut broadcast::Receiver<Arc<AppliedEvents>>) {
        loop {
            match events.try_recv() {
                Ok(_) | Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }
}

/// What a stream does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    /// Check the job when the pause is over.
    Look,
    /// Check at once, because the job ended.
    End,
    /// Stop, because the reader is gone or the process is ending.
    Stop,
}

fn ends(event: &Event, job: JobId) -> bool {
    matches!(event, Event::JobEnded { job: ended } if *ended == job)
}

fn concerns(event: &Event, job: JobId) -> bool {
    match event {
        Event::JobChanged { job: changed }
        | Event::JobEnded { job: changed }
        | Event::JobRetried { job: changed }
        | Event::TasksReused { job: changed } => *changed == job,
        Event::AttemptGranted { attempt, .. }
        | Event::AttemptRevoked { attempt, .. }
        | Event::AttemptFinished { attempt, .. } => attempt.job() == job,
        Event::TaskIdle { task } => task.round.job == job,
        Event::SegmentsLocated { map, .. }
        | Event::SegmentsLost { map }
        | Event::SegmentSuspected { map, .. } => map.job() == job,
        Event::WorkerRegistered { .. }
        | Event::WorkerExpired { .. }
        | Event::WorkerStopped { .. } => true,
        Event::TermOpened { .. } | Event::DatasetChanged { .. } => false,
    }
}
