//! Waits for a job's end and shows its progress, even while there is no leader. Stops at the end,
//! at a timeout, at Ctrl-C, or after a long time without a leader.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use vivat_client::{ClientError, JobChange, LeaderClient};
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;
use vivat_view::progress::Change;
use vivat_view::quantity::TimeSpan;

use super::progress::Progress;
use crate::app::App;
use crate::args::Print;
use crate::process::signals::Interrupt;

/// How many changes may wait to be shown. When the queue is full, the stream waits.
const CHANGES_QUEUED_MAX: usize = 64;
/// How often the time without a leader is updated.
const TICK: Duration = Duration::from_millis(100);

/// How long a client waits for a leader once it knows that its job exists, in seconds. Masters
/// restart within that time, and the job goes on meanwhile.
const OUTAGE_MAX_S: usize = 600;
const OUTAGE_SET_BY_TESTS: &str = "VIVAT_OUTAGE_S";

/// How a wait ended.
#[derive(Debug)]
pub enum Ended {
    /// The job has its final state.
    Final(Box<JobView>),
    /// The timeout passed. The job keeps running.
    TimedOut,
    /// Ctrl-C or SIGTERM. The job keeps running.
    Interrupted,
}

/// Follows a job until it ends, `timeout` passes, or the user interrupts. Passes every change to
/// `progress` and to `each`.
///
/// # Errors
///
/// If the cluster refuses, or has no leader for too long.
pub async fn follow(
    app: &App,
    client: &LeaderClient,
    job: JobId,
    timeout: Option<TimeSpan>,
    mut progress: Progress,
    interrupt: &mut Interrupt,
) -> Result<Ended, Failure> {
    let mut changes = Changes::start(client.clone(), job);
    let leadership = client.leadership();
    // Without a timeout, the deadline is in effect never reached.
    let limit = timeout.map_or(Duration::MAX, |it| it.0);
    let deadline = tokio::time::sleep(limit);
    tokio::pin!(deadline);
    let mut ticks = tokio::time::interval(TICK);
    loop {
        tokio::select! {
            biased;
            change = changes.next() => {
                let change = change?;
                if progress.is_watch && app.print == Print::Ndjson {
                    app.json(&Change::new(&change))?;
                }
                progress.change(&change);
                if change.job.state.is_final() {
                    drop(progress);
                    app.note_remarks(&change.job);
                    return Ok(Ended::Final(Box::new(change.job)));
                }
            }
            () = interrupt.wait() => return Ok(Ended::Interrupted),
            () = &mut deadline => return Ok(Ended::TimedOut),
            _ = ticks.tick() => {
                let view = leadership.borrow().clone();
                progress.tick(job, &view);
            }
        }
    }
}

/// Watches the job in a task of its own, so that no call is dropped half-way, however often the
/// screen is drawn.
struct Changes {
    job: JobId,
    queue: mpsc::Receiver<Result<JobChange, ClientError>>,
    task: JoinHandle<()>,
}

impl Changes {
    fn start(client: LeaderClient, job: JobId) -> Self {
        let (sender, queue) = mpsc::channel(CHANGES_QUEUED_MAX);
        let task = tokio::spawn(async move {
            let outage_max_s = vivat_failpoint::setting(OUTAGE_SET_BY_TESTS, OUTAGE_MAX_S);
            let outage_max = Duration::from_secs(outage_max_s as u64);
            let mut watch = client.watch_job(job).through_outages(outage_max);
            while let Some(next) = watch.next().await.transpose() {
                let ends = next.is_err();
                if sender.send(next).await.is_err() || ends {
                    return;
                }
            }
        });
        Self { job, queue, task }
    }

    async fn next(&mut self) -> Result<JobChange, Failure> {
        match self.queue.recv().await {
            Some(Ok(change)) => Ok(change),
            Some(Err(error @ ClientError::NoLeader { .. })) if error.distrust().is_none() => {
                let job = self.job;
                Err(Failure::from(error).hint(format!(
                    "this does not end {job}: it goes on when a majority of the masters runs, see \
                     `vivat cluster status`; `vivat job wait {job}` waits again"
                )))
            }
            Some(Err(error)) => Err(error.into()),
            None => Err(Failure::failed("the watch ended before the job did")),
        }
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.task.abort();
    }
}
