//! Times, counts and states in the words that tables and pages share.

use std::time::Duration;

use jiff::Timestamp;
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::attempt::counters::{MAP_CPU_US, REDUCE_CPU_US};
use vivat_shared::commands::{PROGRAMS_LABEL, SANDBOX_LABEL, SANDBOX_MISSING_LABEL};
use vivat_shared::details::{OverruledWorker, running_reduces, waiting_reduces};
use vivat_shared::files::OPEN_FILES_LABEL;
use vivat_shared::networks::NETWORKS_LABEL;
use vivat_shared::settings;
use vivat_shared::shown::{shorten, shown, thousands};
use vivat_shared::view::{HOST_NAME_LABEL, JobView, RELEASE_LABEL};

use crate::quantity::TimeSpan;
use crate::worker_names::{self, WorkerNames};

/// Formats a time for people, in this machine's zone.
pub fn clock(at_ms: u64) -> String {
    let at = i64::try_from(at_ms)
        .ok()
        .and_then(|it| Timestamp::from_millisecond(it).ok());
    at.map_or_else(String::new, |at| {
        at.to_zoned_datetime(jiff::tz::TimeZone::system())
            .strftime("%F %T %Z")
            .to_string()
    })
}

/// Says when and why a worker was lost or stopped, if it was.
pub fn loss(node: &NodeView) -> Option<String> {
    let ago = TimeSpan::from_ms(node.lost_for_ms?).coarse();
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
    let elapsed = Duration::from_millis(now_ms().saturating_sub(at_ms));
    TimeSpan(Duration::from_secs(elapsed.as_secs().max(1))).coarse()
}

/// Returns the time from submission to the end, or `None` if the job has not ended.
pub fn took(job: &JobView) -> Option<Duration> {
    let end = job.finished_at_ms?;
    Some(Duration::from_millis(
        end.saturating_sub(job.submitted_at_ms),
    ))
}

/// Returns the CPU time of a job's accepted attempts, once there is one.
pub fn cpu_time(job: &JobView) -> Option<TimeSpan> {
    [MAP_CPU_US, REDUCE_CPU_US]
        .into_iter()
        .filter_map(|name| job.counters.get(name).copied())
        .reduce(u64::saturating_add)
        .map(|us| TimeSpan(Duration::from_micros(us)))
}

/// Returns a job's phase. Masters call that of a stage `reduce`.
pub fn phase(job: &JobView) -> &str {
    if job.phase == "reduce" && crate::stages::is_staged(job) {
        "tasks"
    } else {
        &job.phase
    }
}

/// Returns the beginning of a job's query or command.
pub fn statement(job: &JobView, bytes_max: usize) -> String {
    let mut text = shown(&job.statement).into_owned();
    shorten(&mut text, bytes_max);
    text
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
    granted(
        job.map.running + running_reduces(job),
        job.waiting_on_workers.maps + waiting_reduces(job),
    )
}

/// Fetches the workers' names if any of the jobs mentions a worker.
pub async fn names_in(client: &LeaderClient, views: &[JobView]) -> WorkerNames {
    let failed_on = |view: &JobView| view.failure.as_ref().and_then(|failure| failure.worker);
    let names_one = |view: &JobView| {
        !view.statuses.is_empty()
            || failed_on(view).is_some()
            || view.details.get::<OverruledWorker>().is_some()
    };
    match views.iter().any(names_one) {
        true => worker_names::fetch(client).await,
        false => WorkerNames::new(),
    }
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

/// Returns the milliseconds since 1970.
pub fn now_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0)
}

/// Quotes a text for a shell.
pub fn quoted(text: &str) -> String {
    shlex::try_quote(text).map_or_else(|_| text.to_owned(), |quoted| quoted.into_owned())
}

/// Returns the `vivat sql` line for a statement that has a table's place between two texts.
pub fn sql_line(before: &str, place: &str, after: &str) -> String {
    let statement = format!("{before} '{}'{after}", place.replace('\'', "''"));
    // Double quotes are easier to read, but a shell still interprets these signs in them.
    if statement.contains(['"', '$', '`', '\\', '!']) {
        format!("vivat sql {}", quoted(&statement))
    } else {
        format!("vivat sql \"{statement}\"")
    }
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
        assert_eq!(vivat_client::json::timestamp(0), "1970-01-01T00:00:00Z");
        assert_eq!(
            vivat_client::json::timestamp(1_795_000_000_123),
            "2026-11-18T11:06:40.123Z"
        );
    }

    #[test]
    fn shell_runs_nothing_of_a_place_in_a_line_of_sql() {
        assert_eq!(sql_line("from", "a b", ""), "vivat sql \"from 'a b'\"");
        let line = sql_line("from", "it's $(a)", " limit 1");
        assert!(!line.contains("\"from 'it''s $"), "{line}");
        assert_eq!(shlex::split(&line).unwrap()[2], "from 'it''s $(a)' limit 1");
    }
}
