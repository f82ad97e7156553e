//! `vivat job logs`: prints what attempts wrote to standard error, even on workers that are gone.
//! Running attempts and attempts without a stored log are listed last.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};
use vivat_client::data::Workers;
use vivat_client::json::timestamp;
use vivat_client::{LeaderClient, NodeView};
use vivat_shared::ids::{AttemptId, JobId};
use vivat_shared::logs::LogEntry;
use vivat_shared::shown::shown;
use vivat_shared::timeline::AttemptEnd;
use vivat_view::failure::Failure;
use vivat_view::logs::{Log, RunningLogs, text};
use vivat_view::timeline::result;
use vivat_view::worker_names::{self, NamedWorker, WorkerNames, label};

use super::unlogged::{self, Unlogged};
use crate::app::App;
use crate::args::Print;
use crate::args::job::LogsArgs;

/// How long the command waits for the logs of all running attempts. Their workers may be out of
/// reach from here.
const ASKED_FOR_MAX: Duration = Duration::from_secs(10);
/// Number of running attempts whose logs are read at once.
const ASKED_AT_ONCE: usize = 64;
/// The masters have no record of a log that was never stored.
const WHY_NO_LOG: &str = "nothing was written to standard error, or it was not kept, for example \
    because the workers were full (see `vivat cluster status`)";

/// Prints the logs of the attempts that the flags select, in the order in which they ended.
pub async fn logs(app: &App, client: &LeaderClient, args: LogsArgs) -> Result<(), Failure> {
    let job = args.job.job;
    let mut entries = client.list_logs(job).await?;
    let nodes = client.list_workers_briefly().await?;
    let mut unlogged = unlogged::find(client, job, &nodes).await?;
    // The log of an attempt that ended a moment ago may already be there.
    unlogged.retain(|it| {
        entries
            .iter()
            .all(|entry| entry.attempt != it.run.span.attempt)
    });
    unlogged.retain(|it| is_meant(it.run.span.attempt, &args));
    entries.retain(|entry| is_meant(entry.attempt, &args));
    if entries.is_empty() && unlogged.is_empty() {
        if args.task.is_some() || args.attempt.is_some() {
            return Err(Failure::not_found(format!(
                "no attempt at that task of {job} runs, failed or has a log: {WHY_NO_LOG}"
            ))
            .hint(format!(
                "`vivat job logs {job} -o name` lists those that have one"
            )));
        }
        if !app.print.is_json() {
            app.note(&format!(
                "no attempt of {job} failed or has a log: {WHY_NO_LOG}"
            ));
            return Ok(());
        }
    }
    if app.print == Print::Name {
        let names = entries.iter().map(|entry| entry.attempt);
        let names = names.chain(unlogged.iter().map(|it| it.run.span.attempt));
        return app.lines(names);
    }
    let workers = Workers::of(client).await?;
    let names = worker_names::from_nodes(&nodes);
    let mut objects = Vec::new();
    for entry in &entries {
        let (text, problem) = text(client, &workers, entry, args.tail).await;
        if app.print.is_json() {
            objects.push(Log::stored(entry, (text, problem), &names));
            continue;
        }
        let mut printed = head(entry, &names);
        if let Some(problem) = problem {
            printed.push_str(&format!("(only its end: {problem})\n"));
        }
        printed.push_str(&text);
        if !printed.ends_with('\n') {
            printed.push('\n');
        }
        app.data(&printed)?;
    }
    let so_far = written_so_far(client, &workers, job, &unlogged, &nodes).await;
    for (attempt, so_far) in unlogged.iter().zip(&so_far) {
        if app.print.is_json() {
            let run = &attempt.run;
            let worker = NamedWorker::new(run.span.worker, &names);
            let mut log = Log::new(run.span.attempt, worker, result(run), so_far.clone());
            log.ended_at = attempt.ended_at_ms.map(timestamp);
            log.status.clone_from(&attempt.status);
            objects.push(log);
        } else {
            app.data(&without_log(attempt, so_far, &names))?;
        }
    }
    if app.print.is_json() {
        return app.json_list(&objects);
    }
    Ok(())
}

/// Returns true if the flags select this attempt. `--task` is a task's id, or the end of it, like
/// `map-3`.
fn is_meant(attempt: AttemptId, args: &LogsArgs) -> bool {
    let is_task = args.task.as_ref().is_none_or(|wanted| {
        let task = attempt.task;
        let short = format!("{}-{}", task.kind, task.index);
        *wanted == task.to_string() || *wanted == short || *wanted == attempt.to_string()
    });
    is_task && args.attempt.is_none_or(|number| attempt.number == number)
}

fn head(entry: &LogEntry, names: &WorkerNames) -> String {
    let mut head = format!(
        "==> {} on {}, {}",
        entry.attempt,
        label(entry.worker, names),
        match entry.end {
            AttemptEnd::Accepted => "succeeded".to_owned(),
            AttemptEnd::Failed => format!("failed: {}", entry.problem),
            AttemptEnd::Killed | AttemptEnd::Lost => entry.end.word().to_owned(),
        }
    );
    if entry.truncated && entry.blocks.is_empty() {
        let kept = if entry.tail.is_empty() {
            "none"
        } else {
            "only the last lines"
        };
        head.push_str(&format!(
            " ({} bytes, {kept} kept: a worker left with logs of this job, or the log could not \
             be stored)",
            entry.bytes
        ));
    } else if entry.truncated {
        head.push_str(&format!(" ({} bytes, not all of them kept)", entry.bytes));
    }
    head.push_str(" <==\n");
    head
}

/// Returns the tail of each running attempt's log, and an empty text for ended attempts.
async fn written_so_far(
    client: &LeaderClient,
    workers: &Workers,
    job: JobId,
    attempts: &[Unlogged],
    nodes: &[NodeView],
) -> Vec<String> {
    let is_running = |attempt: &Unlogged| attempt.run.span.end.is_none();
    if !attempts.iter().any(is_running) {
        return vec![String::new(); attempts.len()];
    }
    let Some(logs) = RunningLogs::open(client, workers, job, nodes).await else {
        return vec![String::new(); attempts.len()];
    };
    let logs = &logs;
    let asked = attempts.iter().map(|attempt| async move {
        match is_running(attempt) {
            true => logs.end(&attempt.run.span).await,
            false => None,
        }
    });
    in_time(asked).await
}

/// Awaits the texts in batches, with one deadline of [`ASKED_FOR_MAX`] for all. A text that does
/// not arrive in time is empty.
async fn in_time(asked: impl Iterator<Item = impl Future<Output = Option<String>>>) -> Vec<String> {
    let deadline = Instant::now() + ASKED_FOR_MAX;
    let mut asked = asked.map(|text| timeout_at(deadline, text));
    let mut texts = Vec::new();
    loop {
        let some = join_all(asked.by_ref().take(ASKED_AT_ONCE)).await;
        if some.is_empty() {
            return texts;
        }
        let some = some.into_iter().map(|text| text.ok().flatten());
        texts.extend(some.map(Option::unwrap_or_default));
    }
}

/// Describes an attempt that has no stored log. `so_far` is what a running one has written.
fn without_log(attempt: &Unlogged, so_far: &str, names: &WorkerNames) -> String {
    let span = &attempt.run.span;
    let (word, worker) = (result(&attempt.run), label(span.worker, names));
    let mut text = format!("==> {} on {worker}, {word} <==\n", span.attempt);
    if !attempt.status.is_empty() {
        text.push_str(&format!("it says: {}\n", shown(&attempt.status)));
    }
    text.push_str(so_far);
    if !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(match span.end {
        None if so_far.is_empty() => "(nothing can be read of its log yet)\n",
        None => "(it goes on)\n",
        Some(_) => "(no log of it was kept)\n",
    });
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn logs_of_workers_that_do_not_answer_hold_up_the_command_only_for_a_while() {
        let began = Instant::now();
        let asked = (0..1_000_u32).map(|number| async move {
            let is_silent = number != 3;
            if is_silent {
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
            (!is_silent).then(|| "a line\n".to_owned())
        });
        let texts = in_time(asked).await;
        assert!(began.elapsed() <= ASKED_FOR_MAX + Duration::from_millis(10));
        assert_eq!(texts.len(), 1_000);
        assert_eq!(texts[3], "a line\n");
    }
}
