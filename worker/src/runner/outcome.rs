//! Makes the outcomes of attempts that end without a result.

use vivat_shared::attempt::{AttemptFailure, Outcome, Work};
use vivat_shared::cause::{FailureCause, InputRange};
use vivat_shared::compat;
use vivat_shared::details::DiscardedPlan;
use vivat_shared::limits::OUTPUT_TAIL_BYTES_MAX;
use vivat_shared::stage::ReplanReason;

use crate::held::Grant;

/// Limit of a message in a failure cause. It keeps reports well below the size limit of a log
/// entry.
pub(super) const CAUSE_BYTES_MAX: usize = 1024;

/// Returns the outcome of a task that needs another plan.
pub(super) fn outdated(grant: &Grant, reason: &ReplanReason) -> Outcome {
    if let Work::Stage(work) = &grant.work {
        let round = grant.attempt.task.round;
        grant.tell(&DiscardedPlan::new(
            grant.retries,
            round,
            work.stage,
            reason,
        ));
    }
    Outcome::Outdated {
        reason: compat::replan_text(reason),
    }
}

pub(super) fn failed(grant: &Grant, mut cause: FailureCause, mut output_tail: String) -> Outcome {
    if let FailureCause::Program { detail }
    | FailureCause::Panicked { message: detail }
    | FailureCause::Internal { detail } = &mut cause
    {
        clip(detail, CAUSE_BYTES_MAX);
    }
    if let FailureCause::OutputConflict(conflict) = &cause {
        grant.tell(conflict);
    }
    clip(&mut output_tail, OUTPUT_TAIL_BYTES_MAX);
    let input = match &grant.work {
        Work::Map {
            file,
            combined,
            split,
            ..
        } => Some(InputRange {
            path: match combined.more.len() {
                0 => file.display.clone(),
                1 => format!("{} and 1 other file", file.display),
                more => format!("{} and {more} other files", file.display),
            },
            offset: split.offset,
            bytes: split.bytes,
        }),
        Work::Plan { .. }
        | Work::PlanStages(_)
        | Work::Stage(_)
        | Work::Reduce { .. }
        | Work::Close { .. }
        | Work::Commit { .. }
        | Work::Notify { .. } => None,
    };
    Outcome::Failed(AttemptFailure {
        log: None,
        cause,
        input,
        output_tail,
    })
}

pub(super) fn clip(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        let end = text.floor_char_boundary(bytes_max);
        text.truncate(end);
    }
}
