//! Waits for a job's end and shows its progress, even while there is no leader. Stops at the end,
//! at a timeout, at Ctrl-C, or after a long time without a leader.

use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use vivat_client::{ClientError, JobChange, LeaderClient};
use vivat_shared::ids::JobId;
use vivat_shared::view::JobView;
use vivat_view::failure::Failure;
use vivat_view::health::{STORE_LINE, tells_of_delay};
use vivat_view::progress::Change;
use vivat_view::quantity::TimeSpan;
use vivat_view::worker_names;

use super::progress::{LINE_INTERVAL, Progress};
use crate::app::App;
use crate::args::Print;
use crate::process::signals::Interrupt;

/// How many changes may wait to be shown. When the queue is full, the stream waits.
const CHANGES_QUEUED_MAX: usize = 64;
/// How often the time without a leader is updated.
const TICK: Duration = Duration::from_millis(100);
/// The first pause between two questions about what holds a job up. Each further one is twice as
/// long, so that a long outage prints few lines.
const DELAY_PAUSE_MIN: Duration = LINE_INTERVAL;
const DELAY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Maximum number of lines that are printed of one answer. `vivat job why` has all.
const DELAY_LINES_MAX: usize = 3;
/// The pause before a question about the tasks' statuses grows by half each time: an installation
/// comes first, and may be short.
const STATUS_PAUSE_MIN: Duration = Duration::from_millis(400);
const STATUS_PAUSE_MAX: Duration = Duration::from_secs(3);

/// How long a client waits for a leader once it knows that its job exists, in seconds. Masters
/// restart within that time, and the job goes on meanwhile.
const OUTAGE_MAX_S: usize = 600;
const OUTAGE_SET_BY_TESTS: &str = "VIVAT_OUTAGE_S";

/// Returns for how long a command that waits goes on without a leader.
pub fn outage_max() -> Duration {
    let outage_max_s = vivat_failpoint::setting(OUTAGE_SET_BY_TESTS, OUTAGE_MAX_S);
    Duration::from_secs(outage_max_s as u64)
}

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
    let mut delays =
        Poller::start(|wanted, sender| poll_delays(client.clone(), job, wanted, sender));
    let mut statuses =
        Poller::start(|wanted, sender| poll_statuses(client.clone(), job, wanted, sender));
    let leadership = client.leadership();
    // Without a timeout, the deadline is in effect never reached.
    let limit = timeout.map_or(Duration::MAX, |span| span.0);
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
                delays.is_wanted.send_replace(progress.wants_delays());
                statuses.is_wanted.send_replace(progress.wants_statuses());
                if change.job.state.is_final() {
                    drop(progress);
                    app.note_remarks(&change.job);
                    return Ok(Ended::Final(Box::new(change.job)));
                }
            }
            () = interrupt.wait() => return Ok(Ended::Interrupted),
            () = &mut deadline => return Ok(Ended::TimedOut),
            Some(lines) = delays.queue.recv() => progress.delays(job, &lines),
            Some(view) = statuses.queue.recv() => {
                progress.statuses(app, &view);
                statuses.is_wanted.send_replace(progress.wants_statuses());
            }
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
            let mut watch = client.watch_job(job).through_outages(outage_max());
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

/// A task that asks the leader about the job while its answers are wanted. It ends when dropped.
struct Poller<T> {
    is_wanted: watch::Sender<bool>,
    queue: mpsc::Receiver<T>,
    task: JoinHandle<()>,
}

impl<T> Poller<T> {
    fn start<F>(poll: impl FnOnce(watch::Receiver<bool>, mpsc::Sender<T>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (is_wanted, wanted) = watch::channel(false);
        let (sender, queue) = mpsc::channel(1);
        Self {
            is_wanted,
            queue,
            task: tokio::spawn(poll(wanted, sender)),
        }
    }
}

impl<T> Drop for Poller<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Asks for the job with the statuses of its running tasks, which a watch lacks.
async fn poll_statuses(
    client: LeaderClient,
    job: JobId,
    mut wanted: watch::Receiver<bool>,
    sender: mpsc::Sender<Box<JobView>>,
) {
    let mut pause = STATUS_PAUSE_MIN;
    while wanted.wait_for(|is_wanted| *is_wanted).await.is_ok() {
        tokio::time::sleep(pause).await;
        pause = STATUS_PAUSE_MAX.min(pause + pause / 2);
        // An error is left to the watch of the job, which meets it too.
        let Ok(view) = client.get_job(job).await else {
            continue;
        };
        if sender.send(Box::new(view)).await.is_err() {
            return;
        }
    }
}

/// Asks what holds the job up: a store's last answer, or the attempts that have stalled. A job's
/// view has only a word for that. Sends the lines of each answer that differs from the one before.
async fn poll_delays(
    client: LeaderClient,
    job: JobId,
    mut wanted: watch::Receiver<bool>,
    sender: mpsc::Sender<Vec<String>>,
) {
    let mut pause = DELAY_PAUSE_MIN;
    let mut last = Vec::new();
    while wanted.wait_for(|is_wanted| *is_wanted).await.is_ok() {
        let lines = delay_lines(&client, job).await;
        if lines != last && sender.send(lines.clone()).await.is_err() {
            return;
        }
        tokio::time::sleep(pause).await;
        if *wanted.borrow() {
            pause = DELAY_PAUSE_MAX.min(pause * 2);
            last = lines;
        } else {
            pause = DELAY_PAUSE_MIN;
            last.clear();
        }
    }
}

/// Returns the lines of the job's explanation that say what holds it up. An error is left to the
/// watch of the job, which meets it too.
async fn delay_lines(client: &LeaderClient, job: JobId) -> Vec<String> {
    let Ok(explanation) = client.explain_job(job).await else {
        return Vec::new();
    };
    let mut lines = explanation.lines;
    lines.retain(|line| tells_of_delay(line));
    // Stalled attempts must not push out the store's answer.
    lines.sort_by_key(|line| !line.starts_with(STORE_LINE));
    lines.truncate(DELAY_LINES_MAX);
    if worker_names::mentioned(lines.iter().map(String::as_str)).is_empty() {
        return lines;
    }
    let names = worker_names::fetch(client).await;
    lines
        .iter()
        .map(|line| worker_names::in_text(line, &names))
        .collect()
}

/// Returns the job in its final state. If it has not ended, returns a failure that says that the
/// job keeps running.
///
/// # Errors
///
/// Exit 124 after the timeout, 130 after Ctrl-C.
pub fn end_of(job: JobId, timeout: Option<TimeSpan>, ended: Ended) -> Result<JobView, Failure> {
    let again = format!("the job keeps running; `vivat job wait {job}` waits again");
    match ended {
        Ended::Final(view) => Ok(*view),
        Ended::TimedOut => Err(Failure::timeout(format!(
            "{job} has not ended within {}",
            timeout.unwrap_or_default()
        ))
        .hint(again)),
        Ended::Interrupted => Err(Failure::interrupted(format!("no longer waiting for {job}"))
            .hint(format!("{again}, `vivat job cancel {job}` ends it"))),
    }
}
