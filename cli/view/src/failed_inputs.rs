//! Reads and shows the inputs that a job has left out.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde::Serialize;
use vivat_client::LeaderClient;
use vivat_client::data::Workers;
use vivat_shared::cause::FailureCause;
use vivat_shared::compat;
use vivat_shared::details::{Inputs, UndeletedFiles, UnprintedWork};
use vivat_shared::failed_inputs::{FailedInput, FailedInputs};
use vivat_shared::logs::{LogEntry, failed_inputs_block};
use vivat_shared::masking::mask;
use vivat_shared::shown::shown;
use vivat_shared::timeline::AttemptEnd;
use vivat_shared::view::{JobState, JobView, RunningCounts};

use crate::failure::{Failure, exit};
use crate::logs;
use crate::quantity::counted;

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
        let sums: Inputs = job.details.sums();
        // The inputs of later steps are not the user's.
        let running = if job.step == 0 {
            job.running_counts
        } else {
            RunningCounts::default()
        };
        let counts = Self {
            total: sums.total(),
            succeeded: sums.succeeded.saturating_add(running.inputs_succeeded),
            reused: sums.reused(),
            failed: sums.failed.saturating_add(running.inputs_failed),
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
    let has_total =
        job.state == JobState::Succeeded || job.details.sums::<Inputs>().total.is_some();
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
    let failed = job.details.sums::<Inputs>().failed;
    if failed == 0 {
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

    let latest = Vec::from_iter(latest.into_values());
    let with_lists = latest.iter().filter(|entry| has_list(entry)).cloned();
    let inputs = read_lists(client, workers, with_lists.collect()).await;
    if inputs.len() as u64 >= failed || latest.iter().all(has_list) {
        return Ok(inputs);
    }
    // Older workers have their lists in the text of their logs.
    Ok(read_lists(client, workers, latest).await)
}

fn has_list(entry: &LogEntry) -> bool {
    let list = failed_inputs_block(entry.attempt);
    entry.blocks.iter().any(|block| block.summary.id == list)
}

/// Returns the failed inputs of the job's last run that these logs end with.
async fn read_lists(
    client: &LeaderClient,
    workers: &Workers,
    entries: Vec<LogEntry>,
) -> Vec<FailedInput> {
    let read = |entry: LogEntry| async move {
        let last = entry.blocks.last()?.summary.id;
        let bytes = logs::stored(client, workers, &entry, |block| block.summary.id == last).await;
        let text = String::from_utf8_lossy(bytes.as_ref().ok()?);
        serde_json::from_str::<FailedInputs>(compat::failed_inputs_json(&text)?).ok()
    };
    let lists = stream::iter(entries).map(read).buffered(LOGS_AT_ONCE);
    let lists: Vec<_> = lists.collect().await;
    let last_run = lists.iter().flatten().map(|it| it.retries).max();
    let lists = lists
        .into_iter()
        .flatten()
        .filter(|it| Some(it.retries) == last_run);
    let mut inputs: Vec<FailedInput> = lists.flat_map(|list| list.inputs).collect();
    // Workers before release 0.8.0 have not masked URLs.
    for failed in &mut inputs {
        mask(&mut failed.cause);
        mask(&mut failed.log);
    }
    inputs
}

/// Like [`list`], for a view that is useful without them: it is empty unless workers answer soon.
pub async fn list_if_quick(client: &LeaderClient, job: &JobView) -> Vec<FailedInput> {
    let listed = tokio::time::timeout(GLANCE, list(client, job)).await;
    listed.ok().and_then(Result::ok).unwrap_or_default()
}

/// Checks that the work of an `each` without an output is not lost. Such a job may have no commit
/// that could refuse it.
///
/// # Errors
///
/// Exit 2 if its commands have printed nothing, and have written files.
pub fn check_printed(job: &JobView) -> Result<(), Failure> {
    let inputs = job.details.sums::<Inputs>();
    match job.details.get() {
        Some(UnprintedWork { path })
            if job.state == JobState::Succeeded && inputs.without_result == inputs.succeeded =>
        {
            Err(FailureCause::no_result(Some(&path)).into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks that no replaced file is left among those of a new result.
///
/// # Errors
///
/// Exit 8 if a store has refused to delete some.
pub fn check_deleted(files: Option<UndeletedFiles>) -> Result<(), Failure> {
    let Some(files) = files.filter(|files| files.are_visible) else {
        return Ok(());
    };
    let message = format!(
        "the result is written, but other tools also read {} beside it, like `{}`",
        counted(files.count, "replaced file"),
        shown(&files.first)
    );
    Err(
        Failure::new("undeleted-files", exit::INPUTS_FAILED, message)
            .hint("delete them, or let the job's credentials delete objects and run it again"),
    )
}

/// Names the failed inputs of a job that has ended. `others` says where all of them are listed.
/// Without such a place, all are named.
///
/// # Errors
///
/// Exit 8 if the job has succeeded without some inputs, and 1 if it has failed. Also those of
/// [`check_printed`] and [`check_deleted`].
pub async fn check_with(
    client: &LeaderClient,
    job: &JobView,
    others: Option<String>,
) -> Result<(), Failure> {
    if job.state == JobState::Succeeded {
        check_printed(job)?;
        check_deleted(job.details.get())?;
    }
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
