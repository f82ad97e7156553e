//! Waits for a state of the cluster or of a job.
//!
//! To start the binary costs far more than the call that it makes. So a wait asks the masters
//! through a client of its own, and builds the JSON with the views of the command line. Once the
//! condition holds, it runs the command, and only that answer counts.

use std::cell::Cell;
use std::fmt::Debug;
use std::sync::{LazyLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use vivat_client::LeaderClient;
use vivat_view::{cluster, format};

use super::{Cluster, DEADLINE, JobView, POLL_INTERVAL, Status};

/// The pause between two polls is a share of the time waited so far, up to this bound.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(300);
const POLL_SHARE: u32 = 8;
/// The command runs at least this often, because it adds a few fields, such as `full_workers`.
const PREVIEWS_MAX: Duration = Duration::from_secs(3);

/// Runs the calls of all waits, so that they also work on a thread that is within another runtime.
static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build();
    runtime.expect("a thread can start")
});

fn block_on<T: Send + 'static>(call: impl Future<Output = T> + Send + 'static) -> T {
    let (sender, answer) = mpsc::channel();
    RUNTIME.spawn(async move { sender.send(call.await).is_ok() });
    answer.recv().expect("the client does not panic")
}

/// Returns the fields of `cluster status` that a master tells, or `None` if none answers.
pub(super) fn preview_status(client: &LeaderClient) -> Option<Status> {
    let client = client.clone();
    let view = block_on(async move { cluster::status(&client).await.ok() })?;
    Some(Status(serde_json::json!(cluster::Cluster::new(&view))))
}

/// Returns the fields of `job show` that the job's view has, or `None` without a leader.
fn preview_job(client: &LeaderClient, job: &str) -> Option<JobView> {
    let client = client.clone();
    let id = job.parse().expect("it is the id of a job");
    block_on(async move {
        let view = client.get_job(id).await.ok()?;
        let names = format::names_in(&client, std::slice::from_ref(&view)).await;
        let job = vivat_view::job::Job::new(&view, &names);
        Some(JobView(serde_json::json!(job)))
    })
}

impl Cluster {
    /// Polls until `wanted` accepts the status.
    pub fn await_status(&self, what: &str, wanted: impl Fn(&Status) -> bool) -> Status {
        let client = self.client();
        self.poll_and_confirm(what, || preview_status(&client), || self.status(), wanted)
    }

    /// Polls until `wanted` accepts the status that one master reports.
    pub fn await_status_of(
        &self,
        seat: usize,
        what: &str,
        wanted: impl Fn(&Status) -> bool,
    ) -> Status {
        let address = self.address_of(seat).to_owned();
        let client = LeaderClient::new(vec![address], self.client_options());
        self.poll_and_confirm(
            what,
            || preview_status(&client),
            || self.status_of(seat),
            wanted,
        )
    }

    /// Polls until `wanted` accepts the job. Fails if the job ends before that.
    pub fn await_job(&self, job: &str, what: &str, wanted: impl Fn(&JobView) -> bool) -> JobView {
        let client = self.client();
        let seen = self.poll_and_confirm(
            what,
            || preview_job(&client, job),
            || self.show(job),
            |view| wanted(view) || view.is_final(),
        );
        assert!(wanted(&seen), "{job} ended before {what}: {}", seen.0);
        seen
    }

    /// Like [`Self::poll`] with `command`, but seldom runs it while `wanted` refuses `preview`.
    fn poll_and_confirm<T: Debug>(
        &self,
        what: &str,
        preview: impl Fn() -> Option<T>,
        command: impl Fn() -> Option<T>,
        wanted: impl Fn(&T) -> bool,
    ) -> T {
        let confirmed_at = Cell::new(Instant::now());
        let look = || match preview() {
            Some(seen) if !wanted(&seen) && confirmed_at.get().elapsed() < PREVIEWS_MAX => {
                Some(seen)
            }
            // The command may have an identity or know a master that the preview lacks.
            Some(_) | None => {
                let seen = command();
                confirmed_at.set(Instant::now());
                seen
            }
        };
        self.poll(what, look, &wanted)
    }

    /// Calls `look` until `wanted` accepts its result, and fails at the deadline.
    pub fn poll<T: Debug>(
        &self,
        what: &str,
        look: impl Fn() -> Option<T>,
        wanted: impl Fn(&T) -> bool,
    ) -> T {
        let began = Instant::now();
        let mut last = None;
        while began.elapsed() < DEADLINE {
            if let Some(seen) = look() {
                if wanted(&seen) {
                    return seen;
                }
                last = Some(seen);
            }
            // Only a pause between two polls.
            thread::sleep((began.elapsed() / POLL_SHARE).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX));
        }
        panic!("{what}: did not happen within {DEADLINE:?}; last seen: {last:?}");
    }
}
