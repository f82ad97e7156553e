//! A stream of a job's changes that continues when the leader changes.

use std::time::Duration;

use tokio::time::Instant;
use tonic::Streaming;
use vivat_proto::v1::{WatchJobRequest, WatchJobResponse};
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;

use crate::error::{ClientError, TryOutcome, classify};
use crate::jobs;
use crate::leader::LeaderClient;
use crate::services::Jobs;

/// Pause before a broken stream is opened again, so that a leader that closes its streams at once
/// isn't asked in a tight loop.
const REOPEN_PAUSE: Duration = Duration::from_millis(20);

/// The state of a job at one moment.
#[derive(Debug, Clone)]
pub struct JobChange {
    /// The job.
    pub job: JobView,
    /// Term of the leader that reported it.
    pub term: u64,
    /// The leader's number in the configuration.
    pub leader_seat: u32,
    /// Bytes of map input that running attempts have read. A new leader starts again at 0.
    pub running_bytes: u64,
}

/// Follows one job. [`JobWatch::next`] is cancel-safe: if its future is dropped, no change is lost,
/// because a new stream begins with the job's current state.
#[derive(Debug)]
pub struct JobWatch {
    client: LeaderClient,
    job: JobId,
    stream: Option<Open>,
    ended: bool,
    outage_max: Duration,
    /// True once the client has reached a leader.
    has_contact: bool,
}

#[derive(Debug)]
struct Open {
    changes: Streaming<WatchJobResponse>,
    endpoint: Option<String>,
}

impl LeaderClient {
    /// Follows a job to its end, even if the leader changes.
    #[must_use]
    pub fn watch_job(&self, job: JobId) -> JobWatch {
        JobWatch::new(self.clone(), job)
    }
}

impl JobWatch {
    fn new(client: LeaderClient, job: JobId) -> Self {
        let has_contact = client.leadership().borrow().endpoint.is_some();
        Self {
            has_contact,
            client,
            job,
            stream: None,
            ended: false,
            outage_max: Duration::ZERO,
        }
    }

    /// Lets [`JobWatch::next`] look for a leader this long, once the client has reached one. A
    /// client that never has may have a wrong address, and gives up as soon as any other call.
    #[must_use]
    pub fn through_outages(self, outage_max: Duration) -> Self {
        Self { outage_max, ..self }
    }

    /// Returns the next change. The first call returns the job's current state, and so does the
    /// first call after the leader changes. Returns `None` after the final state.
    ///
    /// # Errors
    ///
    /// The same as [`LeaderClient::call`]. The leader may refuse with `UnknownJob`. After
    /// [`ClientError::NoLeader`], another call looks for a leader again.
    pub async fn next(&mut self) -> Result<Option<JobChange>, ClientError> {
        if self.ended {
            return Ok(None);
        }
        loop {
            if self.stream.is_none() {
                self.stream = Some(self.open_in_time().await?);
            }
            let Some(open) = &mut self.stream else {
                continue;
            };
            match open.changes.message().await {
                Ok(Some(change)) => {
                    self.client.saw_term(change.term);
                    let job = jobs::view(change.job)?;
                    self.ended = job.state.is_final();
                    return Ok(Some(JobChange {
                        job,
                        term: change.term,
                        leader_seat: change.leader_seat,
                        running_bytes: change.running_bytes,
                    }));
                }
                Ok(None) => self.lost().await,
                Err(status) => match classify(&status) {
                    TryOutcome::Final => return Err(ClientError::Refused(Box::new(status))),
                    TryOutcome::NotLeader(_)
                    | TryOutcome::Transport
                    | TryOutcome::Barred(_)
                    | TryOutcome::Again => {
                        self.lost().await;
                    }
                },
            }
        }
    }

    async fn open_in_time(&mut self) -> Result<Open, ClientError> {
        let began = Instant::now();
        loop {
            let mut opened = self.open().await;
            self.has_contact |= opened.is_ok();
            // Waiting does not help a client whose identity the masters refuse.
            let is_refused = opened.as_ref().is_err_and(|it| it.distrust().is_some());
            let Err(ClientError::NoLeader { waited, .. }) = &mut opened else {
                return opened;
            };
            *waited = began.elapsed();
            if !self.has_contact || is_refused || *waited >= self.outage_max {
                return opened;
            }
        }
    }

    async fn open(&self) -> Result<Open, ClientError> {
        let job = self.job.0;
        let changes = self
            .client
            .ask_with(Jobs::watch_job, || {
                tonic::Request::new(WatchJobRequest { job })
            })
            .await?;
        let endpoint = self.client.leadership().borrow().endpoint.clone();
        Ok(Open { changes, endpoint })
    }

    async fn lost(&mut self) {
        if let Some(endpoint) = self.stream.take().and_then(|open| open.endpoint) {
            self.client.saw_no_leader(&endpoint, 0);
        }
        tokio::time::sleep(REOPEN_PAUSE).await;
    }
}
