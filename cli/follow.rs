//! Waits for a job's end and shows its progress, even while there is no leader. Stops at the end,
//! at a timeout, at Ctrl-C, or after a long time without a leader.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use vivat_client::{ClientError, JobChange, LeaderClient};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::EACH_PROGRAM;
use vivat_shared::ids::JobId;
use vivat_shared::view::{JobState, JobView};

use crate::failure::Failure;
use crate::progress::Progress;
use crate::query;
use crate::signals::Interrupt;
use crate::unrecognised;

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
    client: &LeaderClient,
    job: JobId,
    timeout: Option<Duration>,
    progress: &mut Progress,
    interrupt: &mut Interrupt,
    mut each: impl FnMut(&JobChange) -> Result<(), Failure>,
) -> Result<Ended, Failure> {
    let mut changes = Changes::start(client.clone(), job);
    let leadership = client.leadership();
    // Without a timeout, the deadline is in effect never reached.
    let limit = timeout.unwrap_or(Duration::from_secs(u64::from(u32::MAX)));
    let deadline = tokio::time::sleep(limit);
    tokio::pin!(deadline);
    let mut ticks = tokio::time::interval(TICK);
    loop {
        tokio::select! {
            biased;
            change = changes.next() => {
                let change = change?;
                each(&change)?;
                progress.change(&change);
                if change.job.state.is_final() {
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

/// Returns an error unless the job succeeded.
///
/// # Errors
///
/// The job's failure, by its typed cause, or that it was cancelled.
pub fn check_success(job: &JobView) -> Result<(), Failure> {
    match job.state {
        JobState::Succeeded => Ok(()),
        JobState::Cancelled => Err(Failure::cancelled(job.job_id)),
        JobState::Failed => {
            let failure = Failure::job(job.job_id, job.failure.as_ref(), &job.reason);
            Err(match &job.failure {
                Some(cause) if let Some(hint) = hint_of_each(job, &cause.cause) => {
                    failure.hint(hint)
                }
                Some(cause) if query::mistake(&cause.cause).is_none() => {
                    failure.hint(unrecognised::hint(job, cause))
                }
                Some(_) | None => failure,
            })
        }
        JobState::Queued | JobState::Running => Err(Failure::failed(format!(
            "{} is still {}",
            job.job_id,
            job.state.word()
        ))),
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

/// Returns what to do about an input of `each`, for which no --format helps.
fn hint_of_each(job: &JobView, cause: &FailureCause) -> Option<&'static str> {
    let is_input =
        job.programs == [EACH_PROGRAM] && matches!(cause, FailureCause::InvalidInput { .. });
    is_input.then_some(match job.reduce.completed < job.reduce.total {
        true => "--keep-going leaves failed inputs out, and --reuse keeps what is done",
        false => "results need distinct names: use {name}, and name the folder above the inputs",
    })
}
