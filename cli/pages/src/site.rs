//! What all pages share: the clients of the cluster, and caches of expensive answers.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use vivat_client::data::DatasetView;
use vivat_client::{ClientOptions, LeaderClient, NodeView};
use vivat_shared::activity::JobSummary;
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::job_query::JobQuery;
use vivat_shared::logs::LogEntry;
use vivat_shared::schedule::ScheduleReport;
use vivat_shared::view::{JobState, JobView};
use vivat_view::failure::Failure;
use vivat_view::health::is_held_up;

use super::contents::Contents;
use super::recent::{Recent, RecentByKey};

/// How long a page waits for a leader. After that it says that there is none.
const BUDGET: Duration = Duration::from_millis(1_500);
/// How often to check that the leader answers, while a page has a viewer.
const PULSE: Duration = Duration::from_millis(250);
/// Deadline for that check.
const PULSE_DEADLINE: Duration = Duration::from_millis(600);
/// Number of time buckets in a job's summary.
const COLUMNS: u32 = 120;
/// How many of a job's slowest attempts are shown.
const SLOWEST: u32 = 100;
/// How long an answer is cached. A changing page is rendered once a second.
const SHARED_FOR: Duration = Duration::from_millis(900);
/// How long a failure is cached, so that queued callers do not each repeat the request.
const FAILURE_FOR: Duration = Duration::from_millis(100);
/// Cache time per entry of a list, because long lists are expensive: the leader counts the copies
/// of every dataset's blocks, and every page needs the list of workers.
const SHARED_FOR_ENTRY: Duration = Duration::from_millis(1);
/// A job counts as so many entries of a list, because the leader works out why each one waits.
const ENTRIES_PER_JOB: usize = 10;
/// How long a job's log entries are cached. During that time only newer entries are fetched.
const LOGS_FOR: Duration = Duration::from_secs(60);
/// Maximum number of jobs whose log entries are cached, at up to about 200 KB per job.
const LOGS_MAX: usize = 32;
/// A summary is cached for this many times as long as its request took, because summarising a large
/// job is expensive.
const SUMMARY_REST: u32 = 50;
/// Maximum time for which a summary is cached.
const SUMMARY_FOR_MAX: Duration = Duration::from_secs(60);
/// How long the contents of a dataset are cached. They never change.
const CONTENTS_FOR: Duration = Duration::from_secs(60);
/// The same if they could not be read. That may end with an election.
const UNREAD_CONTENTS_FOR: Duration = Duration::from_secs(5);
/// How many running jobs are searched for those that are held up. The oldest are searched, because
/// a job that stands still becomes one of them.
const SEARCHED_JOBS_MAX: u32 = 1_000;

/// A job, and whether it had ended.
type SummaryKey = (JobId, bool);
type Summary = Result<Arc<JobSummary>, Failure>;
type Jobs = Result<Arc<Vec<JobView>>, Failure>;
type Schedules = Result<Arc<Vec<ScheduleReport>>, Failure>;
type Datasets = Result<Arc<Vec<DatasetView>>, Failure>;

/// The cached log entries of a job.
#[derive(Clone)]
struct KnownLogs {
    entries: Arc<Vec<LogEntry>>,
    /// When the first entries were fetched.
    since: Instant,
}

impl KnownLogs {
    fn is_good(&self) -> bool {
        self.since.elapsed() < LOGS_FOR
    }
}

/// Shared by all requests. Cheap to clone.
#[derive(Clone)]
pub struct Site(Arc<Shared>);

struct Shared {
    client: LeaderClient,
    /// Asks only whether there is a leader.
    probe: LeaderClient,
    pulse: Mutex<Weak<Pulse>>,
    /// The last entry that the leader has applied.
    applied_index: watch::Sender<u64>,
    nodes: Recent<Arc<Vec<NodeView>>>,
    datasets: Recent<Datasets>,
    schedules: Recent<Schedules>,
    held_up: Recent<Jobs>,
    summaries: RecentByKey<SummaryKey, Summary>,
    /// By job, and by when it has ended.
    failed_inputs: RecentByKey<(JobId, Option<u64>), Arc<Vec<FailedInput>>>,
    contents: RecentByKey<DatasetId, Arc<Contents>>,
    logs: Mutex<BTreeMap<JobId, KnownLogs>>,
}

/// Polls the leader until it is dropped.
pub struct Pulse(JoinHandle<()>);

impl Drop for Pulse {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Site {
    /// Takes addresses and identity from a client.
    pub fn new(client: &LeaderClient) -> Self {
        let with = |call_budget, try_timeout| {
            let options = ClientOptions {
                call_budget,
                try_timeout,
                ..client.options().clone()
            };
            LeaderClient::new(client.endpoints(), options)
        };
        Self(Arc::new(Shared {
            client: with(BUDGET, client.options().try_timeout),
            probe: with(PULSE_DEADLINE, PULSE_DEADLINE),
            pulse: Mutex::default(),
            applied_index: watch::Sender::new(0),
            nodes: Recent::new(),
            datasets: Recent::new(),
            schedules: Recent::new(),
            held_up: Recent::new(),
            summaries: RecentByKey::new(),
            failed_inputs: RecentByKey::new(),
            contents: RecentByKey::new(),
            logs: Mutex::default(),
        }))
    }

    /// Returns the client for everything that a page shows.
    pub fn client(&self) -> &LeaderClient {
        &self.0.client
    }

    /// Returns the client that polls the leader while a [`Pulse`] exists.
    pub fn probe(&self) -> &LeaderClient {
        &self.0.probe
    }

    /// Returns the leader's applied index, which is updated while a [`Pulse`] exists. It stays 0 if
    /// the leader's release is too old to report it.
    pub fn applied_index(&self) -> watch::Receiver<u64> {
        self.0.applied_index.subscribe()
    }

    /// Polls the leader until the last clone of the result is dropped.
    pub fn pulse(&self) -> Arc<Pulse> {
        let mut running = self.0.pulse.lock();
        if let Some(pulse) = running.upgrade() {
            return pulse;
        }
        let (probe, applied_index) = (self.0.probe.clone(), self.0.applied_index.clone());
        let pulse = Arc::new(Pulse(tokio::spawn(async move {
            loop {
                // The call also tells the client whether there is a leader.
                if let Ok(index) = probe.applied_index().await {
                    let has_changed = |known: &mut u64| mem::replace(known, index) != index;
                    applied_index.send_if_modified(has_changed);
                }
                tokio::time::sleep(PULSE).await;
            }
        })));
        *running = Arc::downgrade(&pulse);
        pulse
    }

    /// Returns the workers, or none if there is no leader to ask. Only draining workers list what
    /// is still needed from them. If there are thousands, the answer may be some seconds old.
    pub async fn nodes(&self) -> Arc<Vec<NodeView>> {
        let ask = async {
            match self.0.client.list_workers_briefly().await {
                Ok(nodes) => {
                    let good_for = shared_for(nodes.len());
                    (Arc::new(nodes), good_for)
                }
                Err(_no_leader) => (Arc::default(), FAILURE_FOR),
            }
        };
        self.0.nodes.get(ask).await
    }

    /// Returns all datasets. If there are thousands, the answer may be some seconds old.
    pub async fn datasets(&self) -> Datasets {
        let ask = async {
            match self.0.client.list_datasets().await {
                Ok(datasets) => {
                    let good_for = shared_for(datasets.len());
                    (Ok(Arc::new(datasets)), good_for)
                }
                Err(error) => (Err(Failure::from(error)), FAILURE_FOR),
            }
        };
        self.0.datasets.get(ask).await
    }

    /// Returns all schedules. If there are thousands, the answer may be some seconds old.
    pub async fn schedules(&self) -> Schedules {
        let ask = async {
            match self.0.client.schedules().reports().await {
                Ok(schedules) => {
                    let good_for = shared_for(schedules.len());
                    (Ok(Arc::new(schedules)), good_for)
                }
                Err(error) => (Err(Failure::from(error)), FAILURE_FOR),
            }
        };
        self.0.schedules.get(ask).await
    }

    /// Returns the jobs that wait for a store or for stalled attempts, the oldest first. If many
    /// jobs run, the answer may be some seconds old.
    pub async fn held_up_jobs(&self) -> Jobs {
        let ask = async {
            let mut query = JobQuery {
                ascending: true,
                limit: SEARCHED_JOBS_MAX,
                ..JobQuery::default()
            };
            query.filter.states = vec![JobState::Running];
            match self.0.client.find_jobs(&query).await {
                Ok(mut page) => {
                    let good_for = shared_for(page.jobs.len() * ENTRIES_PER_JOB);
                    page.jobs.retain(|job| is_held_up(&job.reason));
                    (Ok(Arc::new(page.jobs)), good_for)
                }
                Err(error) => (Err(Failure::from(error)), FAILURE_FOR),
            }
        };
        self.0.held_up.get(ask).await
    }

    /// Returns how a job used its workers. If the job is large and has not ended, the answer may be
    /// some seconds old.
    pub async fn summary(&self, job: JobId, has_ended: bool) -> Summary {
        let ask = async {
            let began = Instant::now();
            match self.0.client.summarize_job(job, COLUMNS, SLOWEST).await {
                Ok(summary) => (Ok(Arc::new(summary)), rest_after(began)),
                Err(error) => (Err(Failure::from(error)), FAILURE_FOR),
            }
        };
        self.0.summaries.entry((job, has_ended)).get(ask).await
    }

    /// Returns the attempts of a job that failed or left a log. The entries are cached, so the
    /// holders of their blocks may be out of date.
    pub async fn logs(&self, job: JobId) -> Result<Arc<Vec<LogEntry>>, Failure> {
        let known = self.0.logs.lock().get(&job).cloned();
        let mut known = known
            .filter(KnownLogs::is_good)
            .unwrap_or_else(|| KnownLogs {
                entries: Arc::default(),
                since: Instant::now(),
            });
        // Masters only add entries at the end.
        let later = self.0.client.list_logs_from(job, known.entries.len());
        let later = later.await?;
        if later.is_empty() {
            return Ok(known.entries);
        }
        Arc::make_mut(&mut known.entries).extend(later);
        let entries = Arc::clone(&known.entries);
        let mut logs = self.0.logs.lock();
        logs.retain(|_, known| known.is_good());
        if logs.len() < LOGS_MAX || logs.contains_key(&job) {
            logs.insert(job, known);
        }
        Ok(entries)
    }

    /// Returns a job's failed inputs, as far as their logs can be read.
    pub async fn failed_inputs(&self, job: &JobView) -> Arc<Vec<FailedInput>> {
        let ask = async {
            let began = Instant::now();
            let failed = vivat_view::failed_inputs::list_if_quick(&self.0.client, job).await;
            (Arc::new(failed), rest_after(began))
        };
        self.0
            .failed_inputs
            .entry((job.job_id, job.finished_at_ms))
            .get(ask)
            .await
    }

    /// Returns the files and columns of a dataset.
    pub async fn contents(&self, view: &DatasetView) -> Arc<Contents> {
        let ask = async {
            let contents = Contents::fetch(&self.0.client, view).await;
            let cached_for = if contents.problem.is_some() {
                UNREAD_CONTENTS_FOR
            } else {
                CONTENTS_FOR
            };
            (Arc::new(contents), cached_for)
        };
        self.0.contents.entry(view.id).get(ask).await
    }
}

/// Returns how long to cache an answer whose request began then.
fn rest_after(began: Instant) -> Duration {
    (began.elapsed() * SUMMARY_REST).clamp(SHARED_FOR, SUMMARY_FOR_MAX)
}

/// Returns how long to cache a list of this length.
fn shared_for(entries: usize) -> Duration {
    let entries = u32::try_from(entries).unwrap_or(u32::MAX);
    SHARED_FOR.max(SHARED_FOR_ENTRY.saturating_mul(entries))
}
