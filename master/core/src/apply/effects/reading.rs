//! Checks what a job recognises in its input.

use vivat_shared::attempt::{Counters, SkippedRecord};
use vivat_shared::cause::FailureCause;
use vivat_shared::compat::Figures;
use vivat_shared::ids::JobId;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::shown::thousands;

use crate::level::Level;
use crate::state::{Job, State};

/// If this round reads the same input again, subtracts the records that earlier rounds passed over.
/// Sampling steps and repeated rounds pass over the same records each time, and each record should
/// count once.
pub(super) fn replace_earlier(state: &mut State, id: JobId, told: &Counters) {
    if state.level < Level::V0_2 {
        return;
    }
    let Some(job) = state.job_mut(id).filter(|job| reads_again(job)) else {
        return;
    };
    for name in Figures(told).passed_over_counters() {
        let active = job.active_mut();
        let Some(before) = active.and_then(|active| active.before.counters.remove(name)) else {
            continue;
        };
        if let Some(sum) = job.counters.get_mut(name) {
            *sum = sum.saturating_sub(before);
        }
    }
}

/// Merges a passed-over record into a listed one with the same file and reason. Returns false if
/// none is listed. Every split reports its first such record, but one per file is enough and leaves
/// room for other files. Only passed-over records, which have no bytes, are merged; bad records are
/// all listed.
pub(in crate::apply) fn keep_first(told: &mut [SkippedRecord], record: &SkippedRecord) -> bool {
    let is_like = |known: &&mut SkippedRecord| {
        known.bytes.is_empty()
            && record.bytes.is_empty()
            && known.display == record.display
            && known.problem == record.problem
    };
    let Some(known) = told.iter_mut().find(is_like) else {
        return false;
    };
    known.offset = known.offset.min(record.offset);
    true
}

fn reads_again(job: &Job) -> bool {
    let round = job.round_id();
    let step = usize::from(round.step);
    let input = job.spec.steps.get(step).map(|step| step.input);
    let mut earlier = job.spec.steps.iter().take(step);
    round.round > 0 || earlier.any(|earlier| Some(earlier.input) == input)
}

/// Returns a cause of failure if all tasks are done but the program recognised none of the input.
/// An empty result would suggest that there was nothing to find. One file in the wrong format among
/// good ones doesn't fail the job.
pub(super) fn nothing_recognised(state: &State, id: JobId) -> Option<FailureCause> {
    if state.level < Level::V0_2 {
        return None;
    }
    let job = state.job(id)?;
    let active = job.active()?;
    let (now, before) = (Figures(&job.counters), Figures(&active.before.counters));
    let lines = now.records_read().saturating_sub(before.records_read());
    let others = now
        .passed_over(PassedOver::NoLogLine)
        .saturating_sub(before.passed_over(PassedOver::NoLogLine));
    // Blank lines are in neither count. A file is not a log if at least half of its lines are not
    // log lines. Even a log in which a program finds nothing consists mostly of log lines.
    let is_log = others == 0 || others < lines.div_ceil(2);
    if is_log || now.records_emitted() > before.records_emitted() {
        return None;
    }
    let plan = active.round().plan.as_ref()?;
    let first = plan.splits.first()?.file;
    let path = plan.files.get(first as usize)?.display.clone();
    let files = match plan.files.len() {
        1 => "the file".to_owned(),
        many => format!("all {} files", thousands(many as u64)),
    };
    let detail = match lines {
        1 => format!("the only line of {files} is not a log line"),
        _ => format!(
            "none of the {} lines of {files} is a log line",
            thousands(lines)
        ),
    };
    Some(FailureCause::InvalidInput { path, detail })
}
