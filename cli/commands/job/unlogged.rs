//! Finds attempts of a job that began to run and have no log. A log is stored when an attempt ends
//! by itself. An attempt that still runs has at most a status line. An attempt that was killed or
//! lost never gets a log.

use std::collections::{BTreeMap, BTreeSet};

use vivat_client::{LeaderClient, NodeView};
use vivat_shared::activity::AttemptRun;
use vivat_shared::ids::{AttemptId, JobId, RoundId, TaskId, TaskKind};
use vivat_shared::timeline::AttemptEnd;
use vivat_view::failure::Failure;
use vivat_view::timeline::{all_runs, live_runs};

/// In jobs with more attempts than this, only running attempts are searched, because listing the
/// ended ones would take many calls.
const SEARCHED_MAX: u64 = 100_000;

/// An attempt without a log.
pub struct Unlogged {
    /// The attempt, and when it ran.
    pub run: AttemptRun,
    /// When it ended, in milliseconds since 1970.
    pub ended_at_ms: Option<u64>,
    /// Its status line, or empty if it has none.
    pub status: String,
}

/// Returns the attempts of a job without a log, sorted by their ids. `nodes` are the workers.
pub async fn find(
    client: &LeaderClient,
    job: JobId,
    nodes: &[NodeView],
) -> Result<Vec<Unlogged>, Failure> {
    let view = client.get_job(job).await?;
    let is_over = view.state.is_final();
    if is_over && view.attempts.killed + view.attempts.lost == 0 {
        return Ok(Vec::new());
    }
    let runs = match view.attempts.started <= SEARCHED_MAX {
        true => all_runs(client, job, nodes).await?.runs,
        false => live_runs(client, job, nodes).await?,
    };
    let statuses = view.statuses.into_iter();
    let mut statuses: BTreeMap<AttemptId, String> = statuses
        .map(|status| (status.attempt, status.text))
        .collect();
    let mut found: Vec<Unlogged> = without_log(runs)
        .into_iter()
        .map(|run| Unlogged {
            ended_at_ms: run
                .span
                .ended_ms
                .map(|ended_ms| view.submitted_at_ms.saturating_add(ended_ms.into())),
            status: statuses.remove(&run.span.attempt).unwrap_or_default(),
            run,
        })
        .collect();
    found.sort_by_key(|unlogged| unlogged.run.span.attempt);
    Ok(found)
}

/// Keeps the attempts that began to run and did not end by themselves.
fn without_log(runs: Vec<AttemptRun>) -> Vec<AttemptRun> {
    let unmapped = unmapped(&runs);
    let began = |run: &AttemptRun| {
        let task = run.span.attempt.task;
        // A reduce that was stopped before all maps were done only fetched segments.
        let had_input = task.kind != TaskKind::Reduce || !unmapped.contains(&task.round);
        run.ran_from_ms.is_some() && had_input
    };
    let is_open = |run: &AttemptRun| match run.span.end {
        None | Some(AttemptEnd::Killed | AttemptEnd::Lost) => true,
        Some(AttemptEnd::Accepted | AttemptEnd::Failed) => false,
    };
    let runs = runs.into_iter();
    runs.filter(|run| is_open(run) && began(run)).collect()
}

/// Returns the rounds in which some map was never accepted.
fn unmapped(runs: &[AttemptRun]) -> BTreeSet<RoundId> {
    let maps = runs.iter().map(|run| &run.span);
    let maps = maps.filter(|span| span.attempt.task.kind == TaskKind::Map);
    let accepted: BTreeSet<TaskId> = maps
        .clone()
        .filter(|span| span.end == Some(AttemptEnd::Accepted))
        .map(|span| span.attempt.task)
        .collect();
    maps.map(|span| span.attempt.task)
        .filter(|task| !accepted.contains(task))
        .map(|task| task.round)
        .collect()
}

#[cfg(test)]
mod tests {
    use vivat_shared::ids::WorkerId;
    use vivat_shared::timeline::AttemptSpan;

    use super::*;

    fn run(attempt: &str, end: Option<AttemptEnd>, ran_from_ms: Option<u32>) -> AttemptRun {
        let span = AttemptSpan {
            time: Default::default(),
            attempt: attempt.parse().unwrap(),
            worker: WorkerId(1),
            began_ms: 1,
            ended_ms: end.map(|_| 9),
            end,
            kill_reason: None,
        };
        AttemptRun {
            span,
            ran_from_ms,
            slot: None,
        }
    }

    fn found(runs: &[AttemptRun]) -> Vec<String> {
        let found = without_log(runs.to_vec()).into_iter();
        found.map(|run| run.span.attempt.to_string()).collect()
    }

    #[test]
    fn attempts_that_ran_and_did_not_end_by_themselves_have_no_log() {
        let runs = [
            run("job-1.0.0.map-0.1", Some(AttemptEnd::Accepted), Some(1)),
            run("job-1.0.0.map-0.2", Some(AttemptEnd::Killed), Some(2)),
            run("job-1.0.0.map-1.1", Some(AttemptEnd::Lost), Some(1)),
            run("job-1.0.0.map-1.2", None, Some(3)),
            run("job-1.0.0.map-2.1", Some(AttemptEnd::Failed), Some(1)),
            run("job-1.0.0.map-2.2", None, None),
            run("job-1.0.0.reduce-0.1", Some(AttemptEnd::Killed), Some(1)),
        ];
        let expected = [
            "job-1.0.0.map-0.2",
            "job-1.0.0.map-1.1",
            "job-1.0.0.map-1.2",
        ];
        assert_eq!(found(&runs), expected);
    }

    #[test]
    fn reduce_that_was_stopped_after_all_maps_ran() {
        let runs = [
            run("job-1.0.0.map-0.1", Some(AttemptEnd::Accepted), Some(1)),
            run("job-1.0.0.reduce-0.1", Some(AttemptEnd::Killed), Some(1)),
        ];
        assert_eq!(found(&runs), ["job-1.0.0.reduce-0.1"]);
    }
}
