//! `vivat job ...`

mod curve;
mod failures;
mod logs;
mod output;
pub mod plan;
mod plan_reuse;
mod plan_view;
mod plan_workers;
mod report;
mod retry;
mod show;
mod timeline;
mod unlogged;
mod wait;

use serde_json::json;
use vivat_client::{Explanation, LeaderClient};
use vivat_shared::attempt::counters::settled;
use vivat_shared::ids::JobId;
use vivat_shared::shown::shown;
use vivat_shared::view::{JobState, WaitReason};
use vivat_view::failure::Failure;
use vivat_view::health::{is_held_up, tells_of_delay};
use vivat_view::worker_names::{self, WorkerNames};

use crate::app::App;
use crate::app::progress::Progress;
use crate::app::table::{TextTable, number, text};
use crate::args::job::JobCommand;
use crate::args::{FlagSources, Print};
use crate::commands::share;
use crate::draft::request::Request;
use crate::submission::repeat;

pub use show::find;
pub use wait::wait_for;

/// Runs the command.
pub async fn job(app: &App, command: JobCommand, given: &FlagSources<'_>) -> Result<(), Failure> {
    // Only `job plan` works without a cluster.
    let command = match command {
        JobCommand::Plan(args) => return plan::plan(app, *args, given).await,
        other => other,
    };
    let client = app.client()?;
    match command {
        JobCommand::List(args) => show::list(app, &client, args.query()).await,
        JobCommand::Plan(args) => plan::plan(app, *args, given).await,
        JobCommand::Show(job) => show::show(app, &client, job.job).await,
        JobCommand::Report(args) => report::report(app, &client, args).await,
        JobCommand::Watch(wait) => {
            wait::wait(app, &client, wait, Progress::with_counters(app)).await
        }
        JobCommand::Wait(wait) => wait::wait(app, &client, wait, Progress::new(app)).await,
        JobCommand::FindKey { key, fingerprint } => {
            let found =
                repeat::find(&client, &key, &Request::from_fingerprint(fingerprint)).await?;
            app.json(&found.map(|record| repeat::summary(&key, record)))
        }
        JobCommand::Why(job) => why(app, &client, job.job).await,
        JobCommand::Cancel { job, yes: _ } => cancel(app, &client, job.job).await,
        JobCommand::Share { job, share } => {
            share::job(app, &client, job.job, share.shared_with().as_ref()).await
        }
        JobCommand::Retry(args) => retry::retry(app, &client, args).await,
        JobCommand::Timeline { job, svg, slowest } => {
            timeline::timeline(app, &client, job.job, svg, slowest).await
        }
        JobCommand::Curve { job, svg } => curve::curve(app, &client.get_job(job.job).await?, svg),
        JobCommand::Logs(args) => logs::logs(app, &client, args).await,
        JobCommand::Failures(job) => failures::failures(app, &client, job.job).await,
        JobCommand::Counters(job) => counters(app, &client, job.job).await,
        JobCommand::Output(args) => output::output(app, &client, args).await,
    }
}

async fn why(app: &App, client: &LeaderClient, job: JobId) -> Result<(), Failure> {
    let mut explanation = client.explain_job(job).await?;
    if app.print.is_json() {
        let workers = worker_names::mentioned(explanation.lines.iter().map(String::as_str));
        let names = match workers.is_empty() {
            true => WorkerNames::new(),
            false => worker_names::fetch(client).await,
        };
        return app.json(&json!({
            "job_id": job.to_string(),
            "reason": explanation.reason,
            "lines": explanation.lines,
            "workers": worker_names::list(&workers, &names),
        }));
    }
    if explanation.reason.is_empty() {
        let view = client.get_job(job).await?;
        if view.state.is_final() {
            return app.data(&format!("{job} is not waiting{}\n", ended(job, view.state)));
        }
        // The wait may have begun between the two calls.
        if is_held_up(&view.reason) {
            explanation.reason = view.reason;
        }
    }
    let names = worker_names::fetch(client).await;
    app.data(&waiting(job, &explanation, &names))
}

/// Says how a job has ended, after `is not waiting`. Returns nothing for a job that has not ended.
fn ended(job: JobId, state: JobState) -> String {
    match state {
        JobState::Queued | JobState::Running => String::new(),
        JobState::Succeeded => ": it has succeeded".to_owned(),
        JobState::Failed => format!(": it has failed, and `vivat job show {job}` tells why"),
        JobState::Cancelled => ": it was cancelled".to_owned(),
    }
}

/// Says why a job that has not ended waits, and what to do. A job without a reason gets its lines,
/// too: they name silent commands and unhealthy workers. Escapes the text, because parts of it come
/// from the job's owner.
fn waiting(job: JobId, why: &Explanation, names: &WorkerNames) -> String {
    let mut text = if !why.reason.is_empty() {
        format!("{job} is waiting: {}\n", shown(&why.reason))
    } else if why.lines.iter().any(|line| tells_of_delay(line)) {
        format!("{job} is running, but some of its work shows no progress\n")
    } else {
        format!("{job} is not waiting\n")
    };
    for line in &why.lines {
        let line = worker_names::in_text(line, names);
        text.push_str(&format!("  {}\n", shown(&line)));
    }
    if let Some(reason) = WaitReason::of_word(&why.reason) {
        text.push_str(&format!("  hint: {}\n", reason.hint()));
    }
    text
}

async fn cancel(app: &App, client: &LeaderClient, job: JobId) -> Result<(), Failure> {
    client.cancel_job(job).await?;
    let id = job.to_string();
    let form = json!({"job_id": id, "state": "cancelled"});
    app.print_change(&form, &id, "cancelled")
}

async fn counters(app: &App, client: &LeaderClient, job: JobId) -> Result<(), Failure> {
    let view = client.get_job(job).await?;
    let sums = settled(&view.counters);
    if let Some(text) = vivat_view::details::dropped_counters(&view) {
        app.note(text);
    }
    match app.print {
        Print::Json | Print::Ndjson => return app.json(&sums),
        Print::Name => return app.lines(sums.keys()),
        Print::Table | Print::Wide => {}
    }
    let mut sheet = TextTable::new(app, &["COUNTER", "SUM"]);
    for (name, sum) in &sums {
        sheet.row([text(name), number(sum)]);
    }
    sheet.print(app, "no attempt has finished yet")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_of_a_waiting_job_have_no_control_characters_of_its_owner() {
        let why = Explanation {
            reason: "no-worker".to_owned(),
            lines: vec!["of those on the job's machine (\u{1b}[2J): 0".to_owned()],
        };
        let text = waiting(JobId(1), &why, &WorkerNames::new());
        let expected = "job-1 is waiting: no-worker\n  \
                        of those on the job's machine (\\u{1b}[2J): 0\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn job_with_a_still_attempt_or_an_absent_store_is_never_called_not_waiting() {
        let says = |reason: &str, line: &str| {
            let why = Explanation {
                reason: reason.to_owned(),
                lines: vec![line.to_owned()],
            };
            waiting(JobId(1), &why, &WorkerNames::new())
        };
        let store = "store s3://lake: 503 SlowDown";
        let stalled = "job-1.0.0.plan-0.1 on worker-1 has made no progress for 45 s";
        for (reason, line) in [
            (WaitReason::StoreAway.word(), store),
            (WaitReason::Stalled.word(), stalled),
            ("WAITING_FOR_A_LATER_RELEASE", "next task: job-1.0.0.map-0"),
            ("", store),
            ("", stalled),
        ] {
            let text = says(reason, line);
            assert!(text.contains(reason) && text.contains(line), "{text}");
            assert!(!text.contains("not waiting"), "{text}");
        }
        let text = says("", "a worker has room");
        assert_eq!(text, "job-1 is not waiting\n  a worker has room\n");
    }

    #[test]
    fn job_that_waits_says_what_to_do_and_one_that_ended_says_how() {
        let why = Explanation {
            reason: "WAITING_FOR_WORKERS_ALL_DRAINING".to_owned(),
            lines: Vec::new(),
        };
        let text = waiting(JobId(1), &why, &WorkerNames::new());
        assert!(
            text.contains("\n  hint: `vivat node resume WORKER`"),
            "{text}"
        );
        assert!(text.contains("past its --leave-after"), "{text}");
        assert!(ended(JobId(1), JobState::Failed).contains("`vivat job show job-1`"));
        assert_eq!(ended(JobId(1), JobState::Running), "");
    }
}
