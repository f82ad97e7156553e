//! `vivat health`: checks the master or worker of a directory. A worker's answers are here too.

use std::path::Path;

use futures_util::FutureExt;
use serde_json::json;
use vivat_shared::health::Health;
use vivat_view::failure::Failure;
use vivat_worker::{WorkerHandle, WorkerHealth};

use crate::app::App;
use crate::args::process::HealthArgs;
use crate::process::control_socket::{self, Answer, ControlSocket, Question};

/// Runs the command.
pub async fn health(app: &App, args: HealthArgs) -> Result<(), Failure> {
    let question = if args.live {
        Question::Live
    } else {
        Question::Ready
    };
    let answer = control_socket::ask(&args.dir, question).await?;
    let (state, warnings) = answer.split_once('\n').unwrap_or((&answer, ""));
    let warnings: Vec<&str> = warnings.lines().collect();
    if app.print.is_json() {
        return app.json(&json!({"state": state, "warnings": warnings}));
    }
    app.data(&format!("{state}\n"))?;
    // The warnings are about other processes, or are their opinion. A restart would not help.
    warnings.into_iter().for_each(|warning| app.note(warning));
    Ok(())
}

/// Answers health checks in a worker's directory, until the result is dropped.
pub(super) fn open_socket(worker: &WorkerHandle, dir: &Path) -> Option<ControlSocket> {
    let registered = worker.registered();
    let health = worker.health();
    let own_dir = dir.to_owned();
    control_socket::open(dir, move |question| {
        let is_registered = registered.borrow().is_some();
        let health = health.clone();
        let dir = own_dir.clone();
        async move {
            match question {
                Question::Live => Ok("alive".to_owned()),
                Question::Ready => readiness(&health, &dir, is_registered).await,
                Question::StepDown => Err("a worker has no leadership".to_owned()),
            }
        }
        .boxed()
    })
}

/// Fails only for what the worker sees itself, because the leader's verdict may come from a fault
/// of other workers.
async fn readiness(health: &WorkerHealth, dir: &Path, is_registered: bool) -> Answer {
    let dir = dir.display();
    if let Some(problem) = health.disk_problem() {
        return Err(format!(
            "the worker is unhealthy: {problem}; check the disk of {dir}"
        ));
    }
    if health.is_disk_full().await {
        return Err(format!("the disk of {dir} is full: free some of it"));
    }
    if !is_registered {
        return Err("not registered: no leader has answered yet".to_owned());
    }
    Ok(match health.verdict() {
        Some(verdict) => format!("registered\n{}", describe_verdict(&verdict)),
        None => "registered".to_owned(),
    })
}

fn describe_verdict(verdict: &Health) -> String {
    let status = verdict.status.word();
    let reason = verdict.reason.replace('\n', " ");
    let text = format!("the leader lists this worker as {status}: {reason}");
    if verdict.status.needs_attention() {
        format!("{text}; {}", verdict.cause.hint())
    } else {
        text
    }
}
