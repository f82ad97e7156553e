//! Tells a webhook or a command that a job has ended.
//!
//! An attempt may be repeated. The event and its id stay the same, so the receiver can recognize a
//! repetition.

use std::time::Duration;

use serde::Serialize;
use vivat_engine::EngineError;
use vivat_files::remote::RemoteError;
use vivat_mapreduce::Attempt;
use vivat_shared::attempt::Outcome;
use vivat_shared::cause::FailureCause;
use vivat_shared::notify::{JobEvent, Notify};
use vivat_shared::shown::with_sources;

use super::work::fault_of;
use super::{Fault, Runner, SlotContext};
use crate::held::Grant;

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
}

impl Message<'_> {
    fn variables(&self) -> [(&'static str, String); 7] {
        [
            ("VIVAT_EVENT_ID", self.event_id.clone()),
            ("VIVAT_JOB_ID", self.job_id.clone()),
            ("VIVAT_JOB_NAME", self.name.to_owned()),
            ("VIVAT_JOB_STATE", self.state.to_owned()),
            ("VIVAT_JOB_REASON", self.reason.to_owned()),
            ("VIVAT_JOB_AT", self.at.to_string()),
            ("VIVAT_JOB_OUTPUT", self.output.to_owned()),
        ]
    }
}

impl Runner {
    pub(super) fn notify(
        &self,
        grant: &Grant,
        notify: &Notify,
        event: &JobEvent,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        let message = Message {
            event_id: event.id.to_string(),
            job_id: event.id.job.to_string(),
            name: &event.name,
            state: event.state.word(),
            reason: &event.reason,
            at: event.at_ms,
            output: &event.output,
        };
        let body = serde_json::to_vec(&message).map_err(|error| problem(&error.to_string()))?;
        match notify {
            Notify::Webhook { url } => self.post(grant, url, body)?,
            Notify::Command { argv } => {
                // A worker that runs no commands for jobs runs none for notifications either.
                self.rules.program(vivat_exec::NAME)?;
                let scratch = self.dir.slot_scratch(slot.cell);
                let notice = vivat_exec::Notice {
                    words: argv,
                    variables: &message.variables(),
                    event: &body,
                    time_max: COMMAND_TIMEOUT,
                };
                let told = notice.tell(Attempt {
                    scratch: &scratch.map_err(self.storage("a command's directory"))?,
                    stop: &grant.cancel,
                    host: &slot.log,
                });
                told.map_err(|source| fault_of(grant, EngineError::Program { source }))?;
            }
        }
        Ok(Outcome::Notified)
    }

    fn post(&self, grant: &Grant, url: &str, body: Vec<u8>) -> Result<(), Fault> {
        vivat_files::remote::display_url(url).map_err(problem)?;
        let open = self.stores.networks();
        vivat_files::remote::check_url(url, open).map_err(|closed| problem(&closed.to_string()))?;
        let sent = async {
            let client = vivat_files::remote::posting_client(WEBHOOK_TIMEOUT, open)?;
            let request = client.post(url).header("content-type", "application/json");
            request.body(body).send().await
        };
        match self.waiting(grant).wait(sent) {
            Err(RemoteError::Unsupported) => Err(problem("a simulation sends no notifications")),
            Err(_) => Err(Fault::Stopped),
            // The URL is left out, because it may hold a secret.
            Ok(Err(error)) => Err(problem(&with_sources(&error.without_url()))),
            Ok(Ok(answer)) if answer.status().is_success() => Ok(()),
            Ok(Ok(answer)) if answer.status().is_redirection() => Err(problem(&format!(
                "the webhook answered {} and did not accept the event: use its new URL",
                answer.status()
            ))),
            Ok(Ok(answer)) => Err(problem(&format!(
                "the webhook answered {}",
                answer.status()
            ))),
        }
    }
}

fn problem(detail: &str) -> Fault {
    Fault::Cause(FailureCause::Program {
        detail: detail.to_owned(),
    })
}
