//! Tells a webhook or a command that a job has ended, or that its schedule is held up.
//!
//! An attempt may be repeated. The event and its id stay the same, so the receiver can recognize a
//! repetition.

use std::time::Duration;

use serde::Serialize;
use vivat_engine::EngineError;
use vivat_files::remote::RemoteError;
use vivat_shared::attempt::Outcome;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Inputs, ScheduleAlert, ScheduledRun};
use vivat_shared::masking::masked;
use vivat_shared::notify::{JobEvent, Notify};
use vivat_shared::shown::with_sources;
use vivat_shared::view::JobState;

use crate::attempt::{Attempt, Fault};

/// Limit of a whole request.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);
/// A command is killed after this time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// The JSON form of an event.
#[derive(Serialize)]
struct Message<'t> {
    event_id: String,
    job_id: String,
    name: &'t str,
    state: &'t str,
    reason: &'t str,
    /// Milliseconds since 1970.
    at: u64,
    output: &'t str,
    /// The inputs that `--keep-going` has left out.
    failed_inputs: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<&'t str>,
    /// The job's due time, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    due: Option<u64>,
}

impl Message<'_> {
    fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("VIVAT_EVENT_ID", self.event_id.clone()),
            ("VIVAT_JOB_ID", self.job_id.clone()),
            ("VIVAT_JOB_NAME", self.name.to_owned()),
            ("VIVAT_JOB_STATE", self.state.to_owned()),
            ("VIVAT_JOB_REASON", self.reason.to_owned()),
            ("VIVAT_JOB_AT", self.at.to_string()),
            ("VIVAT_JOB_OUTPUT", self.output.to_owned()),
            ("VIVAT_JOB_FAILED_INPUTS", self.failed_inputs.to_string()),
        ];
        variables.extend(
            self.schedule
                .map(|name| ("VIVAT_SCHEDULE", name.to_owned())),
        );
        variables.extend(self.due.map(|due| ("VIVAT_SCHEDULE_DUE", due.to_string())));
        variables
    }
}

pub(crate) fn run(
    attempt: &Attempt<'_>,
    notify: &Notify,
    event: &JobEvent,
) -> Result<Outcome, Fault> {
    let run = attempt.grant.details.get::<ScheduledRun>();
    let alert = attempt.grant.details.get::<ScheduleAlert>();
    let failed_inputs = attempt.grant.details.sums::<Inputs>().failed;
    let state = match &run {
        _ if let Some(alert) = &alert => alert.state.as_str(),
        Some(run) if run.is_refused => "refused",
        Some(_) if !event.state.is_final() => "overdue",
        // Receivers test for `succeeded`, and must not take a part of the result for all of it.
        _ if event.state == JobState::Succeeded && failed_inputs > 0 => "partial",
        Some(_) | None => event.state.word(),
    };
    let [name, reason, output] =
        [&event.name, &event.reason, &event.output].map(|text| masked(text));
    let message = Message {
        event_id: event.id.to_string(),
        job_id: event.id.job.to_string(),
        name: &name,
        state,
        reason: &reason,
        at: event.at_ms,
        output: &output,
        failed_inputs,
        schedule: run.as_ref().map(|run| run.schedule.as_str()),
        due: run.as_ref().map(|run| run.due_ms),
    };
    let body = serde_json::to_vec(&message).map_err(|error| notify_fault(&error.to_string()))?;
    match notify {
        Notify::Webhook { url } => post(attempt, url, body)?,
        Notify::Command { argv } => {
            // A worker that runs no commands for jobs runs none for notifications either.
            attempt.rules().program(vivat_exec::NAME)?;
            let scratch = attempt.scratch("a command's directory")?;
            let notice = vivat_exec::Notice {
                words: argv,
                variables: &message.variables(),
                event: &body,
                time_max: COMMAND_TIMEOUT,
            };
            let told = notice.tell(vivat_mapreduce::Attempt {
                scratch: &scratch,
                stop: &attempt.grant.cancel,
                host: attempt.log,
            });
            told.map_err(|source| attempt.engine_fault(EngineError::Program { source }))?;
        }
    }
    Ok(Outcome::Notified)
}

fn post(attempt: &Attempt<'_>, url: &str, body: Vec<u8>) -> Result<(), Fault> {
    vivat_files::remote::display_url(url).map_err(notify_fault)?;
    let open = attempt.services.default_stores.networks();
    vivat_files::remote::check_url(url, open)
        .map_err(|closed| notify_fault(&closed.to_string()))?;
    let sent = async {
        let client = vivat_files::remote::posting_client(WEBHOOK_TIMEOUT, open)?;
        let request = client.post(url).header("content-type", "application/json");
        request.body(body).send().await
    };
    match attempt.waiting().wait(sent) {
        Err(RemoteError::Unsupported) => Err(notify_fault("a simulation sends no notifications")),
        Err(_) => Err(Fault::Stopped),
        // The URL is left out, because it may hold a secret.
        Ok(Err(error)) => Err(notify_fault(&with_sources(&error.without_url()))),
        Ok(Ok(answer)) if answer.status().is_success() => Ok(()),
        Ok(Ok(answer)) if answer.status().is_redirection() => Err(notify_fault(&format!(
            "the webhook answered {} and did not accept the event: use its new URL",
            answer.status()
        ))),
        Ok(Ok(answer)) => Err(notify_fault(&format!(
            "the webhook answered {}",
            answer.status()
        ))),
    }
}

fn notify_fault(detail: &str) -> Fault {
    Fault::Cause(FailureCause::Program {
        detail: detail.to_owned(),
    })
}
