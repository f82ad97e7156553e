//! Puts the old spellings of details into outcomes, and takes them out again.
//!
//! A worker does not know the release of the leader that will get its report, so it sends both
//! spellings. The leader proposes the one that the cluster's level allows.

use super::counters::{
    INPUTS_FAILED, INPUTS_SUCCEEDED, add_details, counters_from_details, is_detail,
};
use crate::attempt::{Counters, Outcome, OutputIdentity, PlanFindings};
use crate::details::{Details, HiddenObjects, Inputs, LoadStart};
use crate::logs::AttemptLog;

/// Adds an attempt's details to its outcome, as older masters expect them.
pub fn add_old_spellings(outcome: &mut Outcome, details: &Details) {
    if let Some(counters) = outcome.counters_mut() {
        add_details(counters, details);
    }
    if let Outcome::Planned {
        replaces, findings, ..
    } = outcome
    {
        findings.hidden_inputs = details.sums::<HiddenObjects>().count;
        add_load_start(replaces, details);
    }
    if let Outcome::Staged(plan) = outcome {
        add_load_start(&mut plan.replaces, details);
        if details.sums::<Inputs>().total.is_some() {
            // Older masters drop new names once a job has too many, so these come first.
            for name in [INPUTS_FAILED, INPUTS_SUCCEEDED] {
                plan.counters.entry(name.to_owned()).or_default();
            }
        }
    }
    if let Outcome::Reduced { counters, log, .. } = outcome
        && log.as_ref().is_some_and(AttemptLog::lists_failed_inputs)
    {
        // The plan may have counted them. With this counter, older masters keep the log.
        counters.entry(INPUTS_FAILED.to_owned()).or_default();
    }
}

/// Removes what masters would count twice. The start of a load stays, because an older worker may
/// get the commit.
pub fn remove_old_spellings(outcome: &mut Outcome) {
    if let Some(counters) = outcome.counters_mut() {
        counters.retain(|name, _| !is_detail(name));
    }
    if let Outcome::Planned { findings, .. } = outcome {
        findings.hidden_inputs = 0;
    }
}

/// Returns the counters that a plan of maps adds to its job.
#[must_use]
pub fn plan_counters(findings: PlanFindings) -> Counters {
    let count = findings.hidden_inputs;
    counters_from_details(&Details::from_iter(
        (count > 0).then_some(HiddenObjects { count }),
    ))
}

fn add_load_start(replaces: &mut Option<OutputIdentity>, details: &Details) {
    if let Some(LoadStart {
        commits, ledger_id, ..
    }) = details.get()
    {
        *replaces = Some(OutputIdentity {
            device: commits.cast_unsigned(),
            inode: ledger_id.cast_unsigned(),
        });
    }
}

/// Reads the start of a load from what its commit was told to replace.
#[must_use]
pub fn load_start(replaces: &OutputIdentity) -> LoadStart {
    LoadStart {
        commits: replaces.device.cast_signed(),
        ledger_id: replaces.inode.cast_signed(),
        is_ledger_only: false,
    }
}
