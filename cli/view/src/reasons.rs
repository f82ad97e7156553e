//! Says why a job's plans were discarded, and why its attempts were killed.

use serde::Serialize;
use vivat_shared::details::{DiscardedPlan, KilledAttempts};
use vivat_shared::shown::shown;
use vivat_shared::timeline::KillReason;
use vivat_shared::view::JobView;

use crate::quantity::counted;

/// A plan that was discarded.
#[derive(PartialEq, Serialize)]
pub struct Replan {
    /// How often the job had been retried.
    pub retries: u32,
    step: u32,
    round: u32,
    /// From 1.
    stage: u32,
    reason: &'static str,
    /// One line for people.
    pub text: String,
}

/// The attempts that were killed for one reason.
#[derive(Serialize)]
pub struct Kills {
    reason: String,
    count: u64,
    /// One line for people.
    pub text: String,
}

/// Returns the discarded plans, the oldest first.
pub fn replans(job: &JobView) -> Vec<Replan> {
    let mut replans = Vec::from_iter(job.details.all().map(|plan| replan(job, &plan)));
    replans.reverse();
    replans
}

fn replan(job: &JobView, plan: &DiscardedPlan) -> Replan {
    let stage = plan.stage.saturating_add(1);
    let mut text = if plan.reason() == KillReason::TableChanged {
        "in the commit".to_owned()
    } else {
        format!("in stage {stage}")
    };
    if job.programs.len() > 1 {
        text += &format!(" of step {}", plan.step.saturating_add(1));
    }
    if plan.retries < job.retries {
        text += &format!(", before retry {}", plan.retries + 1);
    }
    text += &format!(": {}", plan.reason().text());
    if let Some(error) = plan.error.lines().next() {
        text += &format!(": {}", shown(error));
    }
    Replan {
        retries: plan.retries,
        step: plan.step,
        round: plan.round,
        stage,
        reason: plan.reason().word(),
        text,
    }
}

/// Counts the killed attempts by reason.
pub fn kills(job: &JobView) -> Vec<Kills> {
    job.details
        .all()
        .map(|KilledAttempts { reason, count }| {
            let why = KillReason::from_word(&reason).text();
            Kills {
                text: format!("{}: {why}", counted(count, "attempt")),
                reason,
                count,
            }
        })
        .collect()
}
