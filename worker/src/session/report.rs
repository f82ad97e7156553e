//! Reports outcomes to the leader. Outcomes that arrive during a call are batched into the next
//! call. Each report is retried until a leader has answered it.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::Message;
use vivat_client::ClientError;
use vivat_client::services::Tasks;
use vivat_failpoint::point;
use vivat_proto::convert::outcome::run_to_wire;
use vivat_proto::v1;
use vivat_shared::ids::AttemptId;
use vivat_shared::limits::MESSAGE_BYTES_MAX;

use super::{CALL_TIMEOUT, PAUSE_AFTER_REFUSAL, Registration, Session, SessionEnd, after_error};
use crate::held::{Grant, Held};
use crate::outputs::cleanup::discard_output;

const REPORTS_PER_CALL_MAX: usize = 512;
/// A call takes no further report once it has this size.
const CALL_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;
/// The longest time that reports of short attempts are held back.
const GATHER: Duration = Duration::from_millis(16);

fn wire_reports(held: &Held) -> Vec<v1::Report> {
    let (mut reports, mut bytes) = (Vec::new(), 0);
    for (attempt, outcome) in held.reports(REPORTS_PER_CALL_MAX) {
        if bytes >= CALL_BYTES_MAX {
            break;
        }
        let report = run_to_wire(attempt, outcome, held.run_report(attempt));
        bytes += report.encoded_len();
        reports.push(report);
    }
    reports
}

impl Session {
    pub(super) async fn report(
        &self,
        registration: Registration,
    ) -> Result<Infallible, SessionEnd> {
        loop {
            // After this time the reports are sent anyway.
            let _over = tokio::time::timeout(GATHER, self.attempts.gathered()).await;
            let batch = self.attempts.read(wire_reports);
            if batch.is_empty() {
                self.attempts.report_added().await;
                continue;
            }
            let request = v1::ReportOutcomesRequest {
                worker: Some(registration.worker.into()),
                reports: batch,
            };
            if point("report-send").is_err() {
                continue;
            }
            let answer = self
                .call(CALL_TIMEOUT, CALL_TIMEOUT, Tasks::report_outcomes, &request)
                .await;
            let has_failed = matches!(answer, Err(ClientError::NoLeader { .. }));
            self.has_report_failed.store(has_failed, Ordering::Relaxed);
            match answer {
                // This failpoint simulates a lost answer.
                Ok(_) if point("report-answered").is_err() => {}
                Ok(answer) => {
                    if !self.settle(answer.verdicts) {
                        // The answer named none of these reports: send them again, after a pause.
                        tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
                    }
                }
                Err(error) => after_error("report", error).await?,
            }
        }
    }

    /// Removes the answered reports. Returns false if there were none.
    fn settle(&self, verdicts: Vec<v1::Verdict>) -> bool {
        let verdicts: HashMap<AttemptId, bool> = verdicts
            .into_iter()
            .filter_map(|verdict| Some((verdict.attempt?.try_into().ok()?, verdict.accepted)))
            .collect();
        let answered: HashSet<AttemptId> = verdicts.keys().copied().collect();
        let (settled, any) = self.attempts.change(|held| {
            let before = held.count();
            let settled = held.reported(&answered);
            (settled, held.count() < before)
        });
        let refused: Vec<Arc<Grant>> = settled
            .into_iter()
            .filter(|grant| !verdicts.get(&grant.attempt).copied().unwrap_or(true))
            .collect();
        if refused.is_empty() {
            return any;
        }
        tracing::debug!(reports = refused.len(), "reports refused; files deleted");
        let services = self.services.clone();
        let discard = move || {
            for grant in refused {
                discard_output(&services, &grant);
            }
        };
        // The next reports must not wait for a disk. The panic hook reports the only error.
        tokio::spawn(self.dir.threads().run(discard));
        any
    }
}
