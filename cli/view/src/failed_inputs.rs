//! Reads and shows the inputs that a job has left out.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde::Serialize;
use vivat_client::LeaderClient;
use vivat_client::data::Workers;
use vivat_shared::attempt::counters::{
    INPUTS_FAILED, INPUTS_REUSED, INPUTS_SUCCEEDED, INPUTS_TOTAL,
};
use vivat_shared::failed_inputs::{FailedInput, FailedInputs, LOG_PREFIX};
use vivat_shared::logs::LogEntry;
use vivat_shared::shown::shown;
use vivat_shared::timeline::AttemptEnd;
use vivat_shared::view::{JobState, JobView, RunningCounts};

use crate::failure::{Failure, exit};
use crate::logs;

/// How many an error names, if all can be found elsewhere.
pub const NAMED_MAX: usize = 10;
const LOGS_AT_ONCE: usize = 8;
/// How long a view of a job waits for workers.
const GLANCE: Duration = Duration::from_secs(2);

/// What has become of the inputs of a job whose first step has no shuffle.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct InputCounts {
    /// All inputs.
    pub total: u64,
    /// Those that have run with success.
    pub succeeded: u64,
    /// Those whose earlier results were kept.
    pub reused: u64,
    /// Those that were left out.
    pub failed: u64,
}

impl InputCounts {
    /// Counts them, also in tasks that still run. All counts are 0 for any other job.
    pub fn new(job: &JobView) -> Self {
        let sum = |name| job.counters.get(name).copied().unwrap_or(0);
        // The inputs of later steps are not the user's.
        let running = if job.step == 0 {
            job.running_counts
        } else {
            RunningCounts::default()
        };
        let counts = Self {
            total: sum(INPUTS_TOTAL),
            succeeded: sum(INPUTS_SUCCEEDED).saturating_add(running.inputs_succeeded),
            reused: sum(INPUTS_REUSED),
            failed: sum(INPUTS_FAILED).saturating_add(running.inputs_failed),
        };
        // Workers of release 0.3.0 report no total.
        Self {
            total: counts.total.max(counts.done()),
            ..counts
        }
    }

    /// Returns how many need no more work.
    pub fn done(&self) -> u64 {
        self.succeeded
            .saturating_add(self.reused)
            .saturating_add(self.failed)
    }
}

/// Says how many inputs have failed, if any have.
pub fn summary(job: &JobView) -> Option<String> {
    let InputCounts { total, failed, .. } = InputCounts::new(job);
    let has_total = job.state == JobState::Succeeded || job.counters.contains_key(INPUTS_TOTAL);
    let all = if has_total {
        total.to_string()
    } else {
        "its".to_owned()
    };
    (failed > 0).then(|| format!("{failed} of {all} inputs failed"))
}

/// Returns the failed inputs in their order, as far as their logs can be read.
///
/// # Errors
///
/// There is no leader, or the caller may not read the job's logs.
pub async fn list(client: &LeaderClient, job: &JobView) -> Result<Vec<FailedInput>, Failure> {
    if !job.counters.contains_key(INPUTS_FAILED) {
        return Ok(Vec::new());
    }
    let (mut entries, workers) = (
        client.list_logs(job.job_id).await?,
        &Workers::of(client).await?,
    );
    entries.retain(|it| it.end == AttemptEnd::Accepted && it.attempt.task.round.step == 0);
    // A task whose part was lost has run again.
    let latest: BTreeMap<_, _> = entries
        .into_iter()
        .map(|it| (it.attempt.task.index, it))
        .collect();
    let read = |entry: LogEntry| async move {
        let (text, _) = logs::text(client, workers, &entry, false).await;
        let list = text.lines().next_back()?.strip_prefix(LOG_PREFIX)?;
        serde_json::from_str::<FailedInputs>(list).ok()
    };
    let lists = stream::iter(latest.into_values())
        .map(read)
        .buffered(LOGS_AT_ONCE);
    let lists: Vec<_> = lists.collect().await;
    let last_run = lists.iter().flatten().map(|it| it.retries).max();
    let lists = lists
        .into_iter()
        .flatten()
        .filter(|it| Some(it.retries) == last_run);
    Ok(lists.flat_map(|it| it.inputs).collect())
}

/// Like [`list`], for a view that is useful without them: it is empty unless workers answer soon.
pub async fn list_if_quick(client: &LeaderClient, job: &JobView) -> Vec<FailedInput> {
    let listed = tokio::time::timeout(GLANCE, list(client, job)).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}

/// Names the failed inputs of a job that has ended. `others` says where all of them are listed.
/// Without such a place, all are named.
///
/// # Errors
///
/// Exit 8 if the job has succeeded without some inputs, and 1 if it has failed.
pub async fn check_with(
    client: &LeaderClient,
    job: &JobView,
    others: Option<String>,
) -> Result<(), Failure> {
    let InputCounts { total, failed, .. } = InputCounts::new(job);
    let mut failure = match crate::hints::check_success(job) {
        ended if failed == 0 || job.state == JobState::Cancelled => return ended,
        Err(failure) => failure,
        Ok(()) => {
            let message = format!("{failed} of {total} inputs failed, and the result lacks them");
            Failure::new("inputs-failed", exit::INPUTS_FAILED, message)
                .hint(others.clone().unwrap_or_default())
        }
    };
    // The count is known even if the logs cannot be read.
    let mut inputs = list(client, job).await.unwrap_or_default();
    if others.is_some() || job.state == JobState::Failed {
        inputs.truncate(NAMED_MAX);
    }
    for it in &inputs {
        failure.message += &format!("\n  {}: {}", shown(&it.input), shown(&it.cause));
    }
    if failed > inputs.len() as u64 {
        failure.message += &format!("\n  and {} more", failed - inputs.len() as u64);
    }
    Err(failure)
}

/// Like [`check_with`], for a job whose cluster stays.
///
/// # Errors
///
/// The job has not succeeded with all of its inputs.
pub async fn check(client: &LeaderClient, job: &JobView) -> Result<(), Failure> {
    let others = format!(
        "`vivat job failures {}` lists them with their logs",
        job.job_id
    );
    check_with(client, job, Some(others)).await
}
