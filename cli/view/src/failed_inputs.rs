//! Reads and shows the inputs that a job has left out.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use vivat_client::LeaderClient;
use vivat_client::data::Workers;
use vivat_shared::attempt::counters::{INPUTS_FAILED, INPUTS_REUSED, INPUTS_SUCCEEDED};
use vivat_shared::failed_inputs::{FailedInput, FailedInputs, LOG_PREFIX};
use vivat_shared::logs::LogEntry;
use vivat_shared::shown::shown;
use vivat_shared::timeline::AttemptEnd;
use vivat_shared::view::{JobState, JobView};

use crate::failure::{Failure, exit};
use crate::logs;

/// How many an error names, if all can be found elsewhere.
const NAMED_MAX: usize = 10;
const LOGS_AT_ONCE: usize = 8;

/// Returns how many inputs have succeeded, were reused, and have failed.
pub fn counts(job: &JobView) -> [u64; 3] {
    [INPUTS_SUCCEEDED, INPUTS_REUSED, INPUTS_FAILED]
        .map(|name| job.counters.get(name).copied().unwrap_or(0))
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
    let [succeeded, reused, failed] = counts(job);
    let mut failure = match crate::hints::check_success(job) {
        ended if failed == 0 || job.state == JobState::Cancelled => return ended,
        Err(failure) => failure,
        Ok(()) => {
            let all = succeeded + reused + failed;
            let message = format!("{failed} of {all} inputs failed, and the result lacks them");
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
