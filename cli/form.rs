//! Domain values as JSON, with the documented field names, and as text.

pub mod data;

use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, json};
use vivat_client::{ClusterView, JobChange, LeaderClient, MasterView, NodeView, SeatChangeView};
use vivat_shared::attempt::SkippedRecord;
use vivat_shared::attempt::counters::settled;
use vivat_shared::commands::{
    MISSING_SEPARATOR, PROGRAMS_LABEL, SANDBOX_LABEL, SANDBOX_MISSING_LABEL,
};
use vivat_shared::files::OPEN_FILES_LABEL;
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::notify::NotifyState;
use vivat_shared::settings;
use vivat_shared::sharing::SharedWith;
use vivat_shared::shown::thousands;
use vivat_shared::timeline::Election;
use vivat_shared::view::{
    AttemptStatus, HOST_NAME_LABEL, JobView, RELEASE_LABEL, RoundView, TaskCounts, WorkerLimit,
};

use crate::failure::cause_code;
use crate::passed_over::{self, Remark};
use crate::quantity::TimeSpan;
use crate::worker_names::{self, WorkerNames};
use crate::{unrecognised, worker_settings};

/// Formats a time in RFC 3339, in UTC.
pub fn time(at_ms: u64) -> String {
    i64::try_from(at_ms)
        .ok()
        .and_then(|at_ms| Timestamp::from_millisecond(at_ms).ok())
        .map_or_else(|| "-".to_owned(), |at| at.to_string())
}

/// Formats a time for people, in this machine's zone.
pub fn clock(at_ms: u64) -> String {
    let at = i64::try_from(at_ms)
        .ok()
        .and_then(|it| Timestamp::from_millisecond(it).ok());
    at.map_or_else(String::new, |at| {
        at.to_zoned(jiff::tz::TimeZone::system())
            .strftime("%F %T %Z")
            .to_string()
    })
}

/// Says when and why a worker was lost or stopped, if it was.
pub fn loss(node: &NodeView) -> Option<String> {
    let ago = TimeSpan(Duration::from_millis(node.lost_for_ms?)).coarse();
    let at = node
        .lost_at_ms
        .map(|at_ms| format!("at {}, ", clock(at_ms)))
        .unwrap_or_default();
    Some(format!("{at}{ago} ago: {}", node.worker.reason))
}

/// Returns the host name of a worker's machine; empty if the worker is too old to tell.
pub fn host_name(node: &NodeView) -> &str {
    node.worker
        .labels
        .get(HOST_NAME_LABEL)
        .map_or("", String::as_str)
}

/// Says how long ago a time was, for people.
pub fn age(at_ms: u64) -> String {
    let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0);
    let elapsed = Duration::from_millis(now_ms.saturating_sub(at_ms));
    TimeSpan(Duration::from_secs(elapsed.as_secs().max(1))).coarse()
}

/// Returns the time from submission to the end, or `None` if the job has not ended.
pub fn took(job: &JobView) -> Option<Duration> {
    let end = job.finished_at_ms?;
    Some(Duration::from_millis(
        end.saturating_sub(job.submitted_at_ms),
    ))
}

/// Says how many of the granted tasks run, and how many wait on their workers. Returns an empty
/// string if none was granted.
pub fn granted(granted: u32, waiting: u32) -> String {
    let running = granted.saturating_sub(waiting);
    let counts = [(running, "running"), (waiting, "waiting on workers")];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let texts = counts.map(|(count, what)| format!("{} {what}", thousands(count.into())));
    texts.collect::<Vec<_>>().join(", ")
}

/// The same for all tasks of a job. Empty if the job has ended.
pub fn granted_of(job: &JobView) -> String {
    if job.state.is_final() {
        return String::new();
    }
    let waiting = &job.waiting_on_workers;
    granted(
        job.map.running + job.reduce.running,
        waiting.maps + waiting.reduces,
    )
}

/// `job show`. Fetches the workers' names if the job mentions a worker.
pub async fn job_of(client: &LeaderClient, view: &JobView) -> Value {
    job(view, &names_in(client, std::slice::from_ref(view)).await)
}

/// `job list`.
pub async fn jobs_of(client: &LeaderClient, views: &[JobView]) -> Vec<Value> {
    let names = names_in(client, views).await;
    views.iter().map(|view| job(view, &names)).collect()
}

/// Fetches the workers' names if any of the jobs mentions a worker.
pub async fn names_in(client: &LeaderClient, views: &[JobView]) -> WorkerNames {
    let failed_on = |view: &JobView| view.failure.as_ref().and_then(|failure| failure.worker);
    let names_one = |view: &JobView| !view.statuses.is_empty() || failed_on(view).is_some();
    match views.iter().any(names_one) {
        true => worker_names::fetch(client).await,
        false => WorkerNames::new(),
    }
}

/// `job show`, with the names of workers.
pub fn job(job: &JobView, names: &WorkerNames) -> Value {
    let failure = job.failure.as_ref().map(|failure| {
        let (code, exit) = cause_code(&failure.cause);
        json!({
            "code": code,
            "message": failure.describe(job.job_id),
            "hint": unrecognised::hint(job, failure),
            "exit": exit,
            "cause": failure.cause,
            "attempt": failure.attempt.map(|attempt| attempt.to_string()),
            "worker_id": failure.worker.map(|worker| worker.to_string()),
            "worker_name": failure.worker.and_then(|worker| names.get(&worker)),
            "input": failure.input,
            "failures": failure.failures,
            "output_tail": failure.output_tail,
        })
    });
    let statuses = job.statuses.iter().map(|it| status(it, names));
    json!({
        "job_id": job.job_id.to_string(),
        "key": job.key,
        "name": job.name,
        "owner": job.owner,
        "shared_with": shared_with(job.shared_with.as_ref()),
        "may_change": may_change(job.shared_with.as_ref()),
        "programs": job.programs,
        "state": job.state.word(),
        "reason": job.reason,
        "failure": failure,
        "submitted_at": time(job.submitted_at_ms),
        "started_at": job.started_at_ms.map(time),
        "finished_at": job.finished_at_ms.map(time),
        "step": job.step,
        "round": job.round,
        "phase": job.phase,
        "map": counts(&job.map, job.waiting_on_workers.maps),
        "reduce": counts(&job.reduce, job.waiting_on_workers.reduces),
        "attempts": job.attempts,
        "rounds": job.rounds.iter().map(round).collect::<Vec<_>>(),
        "skipped": passed_over::skipped(job).map(skipped).collect::<Vec<_>>(),
        "passed_over": passed_over::remarks(job).iter().map(Remark::json).collect::<Vec<_>>(),
        "counters": settled(&job.counters),
        "input_bytes": job.input_bytes,
        "output": job.output,
        "output_path": job.output_path,
        "priority": job.priority,
        "retries": job.retries,
        "tasks_kept": job.tasks_kept,
        "tasks_reused": job.tasks_reused,
        "input_changed": job.input_changed,
        "reduce_resets": job.reduce_resets,
        "notify": job.notify.as_ref().map(notify),
        "statuses": statuses.collect::<Vec<_>>(),
        "comment": job.comment,
        "source": job.source,
        "submitted_by": job.submission.submitted_by,
        "inputs": job.submission.inputs,
        "more_inputs": job.submission.more_inputs,
        "steps": job.submission.steps,
    })
}

/// Returns the clients that may read a shared job or dataset, or `all`.
pub fn shared_with(with: Option<&SharedWith>) -> Vec<String> {
    with.map_or_else(Vec::new, SharedWith::names)
}

/// Returns the clients that may change a shared job or dataset, or `all`.
pub fn may_change(with: Option<&SharedWith>) -> Vec<String> {
    with.map_or_else(Vec::new, SharedWith::changers)
}

/// The status line of a running attempt.
fn status(status: &AttemptStatus, names: &WorkerNames) -> Value {
    json!({
        "attempt": status.attempt.to_string(),
        "worker_id": status.worker.to_string(),
        "worker_name": names.get(&status.worker),
        "status": status.text,
    })
}

/// Returns the state of the notification about the job's end.
fn notify(state: &NotifyState) -> Value {
    let (word, tries, problem) = match state {
        NotifyState::Pending { tries, problem } => ("pending", tries, problem.as_str()),
        NotifyState::Delivered { tries } => ("delivered", tries, ""),
        NotifyState::GivenUp { tries, problem } => ("given-up", tries, problem.as_str()),
    };
    json!({"state": word, "tries": tries, "problem": problem})
}

/// A finished round. A metric that is not a number is null.
fn round(round: &RoundView) -> Value {
    let metrics = round.metrics.iter();
    let metrics: serde_json::Map<String, Value> = metrics
        .map(|(name, metric)| (name.clone(), json!(metric.value())))
        .collect();
    json!({
        "step": round.step,
        "round": round.round,
        "seconds": Duration::from_millis(round.elapsed_ms).as_secs_f64(),
        "metrics": metrics,
    })
}

/// A bad record that was skipped. Bytes that are not text are shown as replacement characters.
fn skipped(record: &SkippedRecord) -> Value {
    json!({
        "input": record.display,
        "offset": record.offset,
        "bytes": String::from_utf8_lossy(&record.bytes),
        "problem": record.problem,
    })
}

/// One object of `job watch -o ndjson`.
pub fn change(change: &JobChange) -> Value {
    json!({
        "at": Timestamp::now().to_string(),
        "job_id": change.job.job_id.to_string(),
        "state": change.job.state.word(),
        "reason": change.job.reason,
        "phase": change.job.phase,
        "step": change.job.step,
        "round": change.job.round,
        "map": counts(&change.job.map, change.job.waiting_on_workers.maps),
        "reduce": counts(&change.job.reduce, change.job.waiting_on_workers.reduces),
        "counters": settled(&change.job.counters),
        "leader_id": change.leader_seat,
        "term": change.term,
    })
}

/// Returns the counts of tasks of one kind. `running` includes those that wait on workers.
fn counts(counts: &TaskCounts, waiting_on_workers: u32) -> Value {
    json!({
        "total": counts.total,
        "idle": counts.idle,
        "running": counts.running,
        "waiting_on_workers": waiting_on_workers,
        "completed": counts.completed,
    })
}

/// `cluster status`.
pub fn cluster(cluster: &ClusterView) -> Value {
    json!({
        "cluster_id": cluster.cluster_id,
        "leader_id": cluster.leader_seat.map(|seat| seat.0),
        "leader_node_id": cluster.leader_node_id.map(|node| node.0),
        "term": cluster.term,
        "masters": cluster.masters.iter().map(master).collect::<Vec<_>>(),
        "workers": {
            "live": cluster.workers_live,
            "lost": cluster.workers_lost,
            "draining": cluster.workers_draining,
            "stopped": cluster.workers_stopped,
        },
        "jobs": {
            "queued": cluster.jobs_queued,
            "running": cluster.jobs_running,
            "finished": cluster.jobs_finished,
        },
        "seat_changes": cluster.seat_changes.iter().map(seat_change).collect::<Vec<_>>(),
        "answered_by": cluster.answered_by.0,
        "serving": cluster.serving,
        "level": cluster.level,
        "elections": cluster.elections.iter().map(election).collect::<Vec<_>>(),
    })
}

fn election(election: &Election) -> Value {
    json!({
        "term": election.term,
        "id": election.seat.0,
        "ago_ms": election.ago_ms,
        "at": election.at_ms.map(time),
    })
}

fn seat_change(change: &SeatChangeView) -> Value {
    json!({
        "id": change.seat.0,
        "joins_at": change.joins_at,
        "cancelled": change.is_cancelled,
    })
}

pub fn master(master: &MasterView) -> Value {
    json!({
        "id": master.seat.0,
        "node_id": master.node_id.0,
        "role": master.role,
        "votes": master.votes,
        "address": master.client_address,
        "raft_address": master.raft_address,
        "http_address": master.http_address,
        "pid": master.pid,
        "reachable": master.reachable,
        "last_log_index": master.last_log_index,
        "applied_index": master.applied_index,
        "purged_index": master.purged_index,
        "hash_index": master.hash_index,
        "state_hash": master.state_hash,
        "version": master.version,
        "reads_level": master.reads_level,
        "not_following": not_following(master),
    })
}

/// Returns for how long a master has not followed the leader, and why, or null if it follows.
pub fn not_following(master: &MasterView) -> Value {
    let lag = master.not_following.as_ref();
    json!(lag.map(|lag| json!({"for_ms": lag.for_ms, "reason": lag.reason})))
}

/// Returns how a worker confines commands, and which parts of the sandbox its machine lacks, or
/// `None` if the worker did not say.
pub fn sandbox(node: &NodeView) -> Option<(&str, Vec<&str>)> {
    let labels = &node.worker.labels;
    let missing = labels.get(SANDBOX_MISSING_LABEL);
    let missing = missing
        .into_iter()
        .flat_map(|text| text.split(MISSING_SEPARATOR));
    Some((labels.get(SANDBOX_LABEL)?.as_str(), missing.collect()))
}

/// One entry of `node list`.
pub fn node(node: &NodeView) -> Value {
    let worker = &node.worker;
    json!({
        "worker_id": worker.worker_id.to_string(),
        "name": node.name,
        "epoch": worker.epoch.0,
        "state": worker.state.word(),
        "address": worker.address,
        "pid": worker.pid,
        "slots": worker.slots,
        "busy": worker.busy,
        "last_heartbeat_ms": worker.last_heartbeat_ms,
        "score": worker.score,
        "labels": worker.labels,
        "settings": worker_settings::json(node),
        "sandbox": sandbox(node).map(|(mode, missing)| json!({"mode": mode, "missing": missing})),
        "reason": worker.reason,
        "host": node.host.0,
        "attempts_held": node.drain.attempts_held,
        "blocks_only_here": node.drain.blocks_only_here,
        "segments_needed": node.drain.segments_needed,
        "may_go": node.drain.may_go,
        "disk_bytes": node.drain.disk_bytes,
        "disk_used_bytes": node.drain.disk_used_bytes,
        "held_by": node.held_by.map(WorkerLimit::word),
        "lost_for_ms": node.lost_for_ms,
        "lost_at": node.lost_at_ms.map(time),
        "host_name": host_name(node),
    })
}

/// Why a job has resets.
pub const WHY_RESET: &str = "all reduces began again, because a repeated map wrote other records";

/// Says how a job's last retry began; `None` if there is nothing to say.
pub fn retry_start(job: &JobView) -> Option<String> {
    match (job.input_changed, job.tasks_reused) {
        (true, _) => Some("began anew, because an input or a side file had changed".to_owned()),
        (false, 0) => None,
        (false, tasks) => Some(format!("went on with {}", finished_tasks(tasks))),
    }
}

/// Returns a number of finished tasks, with its noun.
pub fn finished_tasks(count: u32) -> String {
    let noun = if count == 1 { "task" } else { "tasks" };
    format!("{} finished {noun}", thousands(u64::from(count)))
}

/// Returns the worker's own labels.
pub fn labels(node: &NodeView) -> String {
    // These labels are shown on lines of their own.
    let own = [
        HOST_NAME_LABEL,
        SANDBOX_LABEL,
        SANDBOX_MISSING_LABEL,
        OPEN_FILES_LABEL,
        NETWORKS_LABEL,
        PROGRAMS_LABEL,
        RELEASE_LABEL,
    ];
    let labels = node.worker.labels.iter();
    let labels = labels.filter(|(key, _)| !own.contains(&key.as_str()));
    let labels = labels.filter(|(key, _)| !key.starts_with(settings::PREFIX));
    let labels: Vec<String> = labels
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    labels.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn granted_tasks_are_running_or_waiting_on_workers() {
        assert_eq!(granted(6, 4), "2 running, 4 waiting on workers");
        assert_eq!(granted(3, 3), "3 waiting on workers");
        assert_eq!(granted(1_000, 0), "1,000 running");
        assert_eq!(granted(0, 0), "");
    }

    #[test]
    fn times_are_rfc_3339_in_utc() {
        assert_eq!(time(0), "1970-01-01T00:00:00Z");
        assert_eq!(time(1_795_000_000_123), "2026-11-18T11:06:40.123Z");
    }
}
