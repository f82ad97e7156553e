//! Requests the status of the cluster, and explains its problems in words.

use std::time::Duration;

use derive_more::Display;
use serde::Serialize;
use vivat_client::json::timestamp;
use vivat_client::{
    ClientError, ClusterView, JobPage, LeaderClient, MasterView, SeatChangeView, UnstoredJobs,
};
use vivat_shared::ids::{NodeId, Seat};
use vivat_shared::job_query::JobQuery;
use vivat_shared::keys::{KEPT_FOR_MS, KeyUsage};
use vivat_shared::view::JobState;

use crate::failure::Failure;
use crate::quantity::counted;

/// How long to wait for the leader's list of unstored jobs.
const ASKED_FOR_MAX: Duration = Duration::from_secs(1);

/// Returns the cluster as any master sees it.
pub async fn status(client: &LeaderClient) -> Result<ClusterView, Failure> {
    let mut view = client.cluster_status().await.map_err(no_master)?;
    view.masters.sort_by_key(|master| master.seat);
    Ok(view)
}

/// Returns the ended jobs that could not be stored. Only the leader knows them, and only admins may
/// see them.
pub async fn unstored(client: &LeaderClient, view: &ClusterView) -> Option<UnstoredJobs> {
    view.leader_seat?;
    let asked = tokio::time::timeout(ASKED_FOR_MAX, newest_jobs(client, &[], 1));
    asked.await.ok()?.ok()?.unstored
}

/// Returns the newest jobs that are in one of these states.
pub async fn newest_jobs(
    client: &LeaderClient,
    states: &[JobState],
    limit: u32,
) -> Result<JobPage, ClientError> {
    let mut query = JobQuery {
        limit,
        ..JobQuery::default()
    };
    query.filter.states = states.to_vec();
    client.find_jobs(&query).await
}

/// Returns running jobs, then queued ones, then the others, each the newest first.
pub async fn running_first(client: &LeaderClient, limit: u32) -> Result<JobPage, ClientError> {
    let (running, queued, mut page) = tokio::try_join!(
        newest_jobs(client, &[JobState::Running], limit),
        newest_jobs(client, &[JobState::Queued], limit),
        newest_jobs(client, &[], limit)
    )?;
    let mut seen = std::collections::BTreeSet::new();
    let jobs = running.jobs.into_iter().chain(queued.jobs).chain(page.jobs);
    page.jobs = jobs
        .filter(|job| seen.insert(job.job_id))
        .take(limit as usize)
        .collect();
    Ok(page)
}

/// Says which ended jobs could not be stored, and why.
pub fn not_stored(jobs: &UnstoredJobs) -> String {
    format!(
        "{} ended jobs could not be stored yet, {} to {}: {}. They stay in the list for now",
        jobs.count, jobs.oldest, jobs.newest, jobs.problem
    )
}

/// Says for how long an owner's keys are kept, now that a bound has dropped older ones.
pub fn keys_cut_short(usage: &KeyUsage) -> String {
    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
    let whose = if usage.owner.is_empty() {
        String::new()
    } else {
        format!(" of {}", usage.owner)
    };
    format!(
        "{}{whose} cover {}, not {}: older ones were dropped, and their lines would run again",
        counted(usage.keys, "key"),
        counted(usage.oldest_age_ms / DAY_MS, "day"),
        KEPT_FOR_MS / DAY_MS
    )
}

/// Says "no master" instead of "no leader": any master can answer a request for the status.
fn no_master(error: ClientError) -> Failure {
    let is_trusted = error.distrust().is_none();
    let mut failure = Failure::from(error);
    if failure.code == "no-leader" {
        failure.code = "no-master";
        failure.message = failure
            .message
            .replacen("no leader answered", "no master answered", 1);
        if is_trusted {
            let hint = "check --cluster, and check that the masters are running. A new cluster \
                        answers only after all its masters have started";
            failure.hint = hint.to_owned();
        }
    }
    failure
}

/// Returns why no master leads, or `None` if one does.
pub fn why_no_leader(view: &ClusterView) -> Option<String> {
    if view.leader_seat.is_some() {
        return None;
    }
    let voters = || view.masters.iter().filter(|master| master.votes);
    let (all, answering) = (
        voters().count(),
        voters().filter(|master| master.reachable).count(),
    );
    let needed = all / 2 + 1;
    Some(if answering < needed {
        format!(
            "{answering} of {all} masters answer, and {needed} must; running tasks continue, \
             nothing new begins or ends"
        )
    } else {
        "an election is under way; running tasks continue".to_owned()
    })
}

/// Returns the level, and which masters keep it from rising.
pub fn level(view: &ClusterView) -> String {
    let answering = || view.masters.iter().filter(|master| master.reachable);
    let newest = answering().map(|master| master.reads_level).max();
    let newest = newest.filter(|newest| *newest > view.level);
    let Some(newest) = newest else {
        return view.level.to_string();
    };
    let reads_newest = |version: &str| {
        view.masters
            .iter()
            .any(|other| other.version == version && other.reads_level == newest)
    };
    let behind: Vec<String> = view
        .masters
        .iter()
        .filter(|master| master.reads_level < newest)
        .map(|master| match master.version.as_str() {
            "" => format!("seat {} does not answer", master.seat.0),
            version if reads_newest(version) => format!("seat {} has --level-max", master.seat.0),
            version => format!("seat {} runs {version}", master.seat.0),
        })
        .collect();
    if behind.is_empty() {
        return format!("{}, soon {newest}", view.level);
    }
    format!("{}, not yet {newest}: {}", view.level, behind.join(", "))
}

/// Says why a master does not follow the leader.
pub fn why_not_following(master: &MasterView, reason: &str) -> String {
    match reason {
        "unreachable" => format!("it does not answer at {}", master.raft_address),
        "behind" => "it has not caught up".to_owned(),
        "disk-old" => format!(
            "its disk is an older copy and lacks entries that it acknowledged; an admin can \
             replace it: `vivat cluster replace {}`",
            master.seat.0
        ),
        other => other.to_owned(),
    }
}

/// The status of a cluster.
#[derive(Serialize)]
pub struct Cluster<'a> {
    #[serde(flatten, with = "Stored")]
    view: &'a ClusterView,
    /// The number of workers in each state.
    pub workers: WorkerCounts,
    /// The number of jobs in each state.
    pub jobs: JobCounts,
    elections: Vec<Election>,
}

/// The fields of a master's answer that are printed as they are.
#[derive(Serialize)]
#[serde(remote = "ClusterView")]
struct Stored {
    cluster_id: String,
    #[serde(rename = "leader_id")]
    leader_seat: Option<Seat>,
    leader_node_id: Option<NodeId>,
    term: u64,
    masters: Vec<MasterView>,
    seat_changes: Vec<SeatChangeView>,
    answered_by: Seat,
    serving: bool,
    level: u32,
}

/// The number of workers in each state.
#[derive(Serialize, Display)]
#[display("{live} live, {lost} lost, {draining} draining, {stopped} stopped")]
pub struct WorkerCounts {
    live: u32,
    lost: u32,
    draining: u32,
    stopped: u32,
}

/// The number of jobs in each state.
#[derive(Serialize, Display)]
#[display("{queued} queued, {running} running, {finished} finished")]
pub struct JobCounts {
    queued: u32,
    running: u32,
    finished: u32,
}

#[derive(Serialize)]
struct Election {
    term: u64,
    id: Seat,
    ago_ms: u64,
    at: Option<String>,
}

impl<'a> Cluster<'a> {
    /// Prepares a status for printing.
    pub fn new(view: &'a ClusterView) -> Self {
        let elections = view.elections.iter().map(|it| Election {
            term: it.term,
            id: it.seat,
            ago_ms: it.ago_ms,
            at: it.at_ms.map(timestamp),
        });
        Self {
            view,
            workers: WorkerCounts {
                live: view.workers_live,
                lost: view.workers_lost,
                draining: view.workers_draining,
                stopped: view.workers_stopped,
            },
            jobs: JobCounts {
                queued: view.jobs_queued,
                running: view.jobs_running,
                finished: view.jobs_finished,
            },
            elections: elections.collect(),
        }
    }
}
