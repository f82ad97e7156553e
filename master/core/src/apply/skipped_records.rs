//! Keeps the first records that a job's tasks have skipped, and enforces the job's limit on them.

use vivat_shared::attempt::SkippedRecord;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, TaskKind};
use vivat_shared::limits::{SKIPPED_BYTES_MAX, SKIPPED_RECORDS_MAX, SKIPPED_TEXT_BYTES_MAX};

use super::Context;
use super::effects::{fail_job, keep_first};
use crate::level::Level;

/// Adds the first skipped records to the job's list. Fails the job if it has skipped too many.
pub(super) fn note_skipped(
    context: &mut Context<'_>,
    attempt: AttemptId,
    skipped: &[SkippedRecord],
) {
    let level = context.state.level();
    let keeps_first = level >= Level::V0_2;
    // Only these records have their reason in the log, and so on all masters.
    let is_logged =
        |reason| level >= Level::for_reason(reason) && attempt.task.kind == TaskKind::Map;
    let Some(job) = context.state.job_mut(attempt.job()) else {
        return;
    };
    for record in skipped {
        let mut record = bounded(record);
        record.passed_over = record.passed_over.filter(|reason| is_logged(*reason));
        // Reruns and later rounds skip the same records again.
        let is_told = keeps_first && keep_first(&mut job.skipped, &record);
        if is_told || job.skipped.contains(&record) {
            continue;
        }
        if level >= Level::V0_6 && record.passed_over.is_none() {
            make_room(&mut job.skipped);
        }
        if job.skipped.len() < SKIPPED_RECORDS_MAX {
            job.skipped.push(record);
        }
    }
    let (skipped, skipped_max) = (job.skipped_records, job.spec.skipped_max);
    if skipped > skipped_max {
        let cause = FailureCause::TooManySkipped {
            skipped,
            skipped_max,
        };
        fail_job(context, attempt.job(), cause);
    }
}

/// Frees a place in a full list for a bad record, which has a cause of its own. The last record
/// that only repeats an earlier one's reason goes.
fn make_room(listed: &mut Vec<SkippedRecord>) {
    if listed.len() < SKIPPED_RECORDS_MAX {
        return;
    }
    let repeated = (0..listed.len()).rfind(|at| {
        let reason = listed[*at].passed_over;
        reason.is_some()
            && listed[..*at]
                .iter()
                .any(|earlier| earlier.passed_over == reason)
    });
    if let Some(at) = repeated {
        listed.remove(at);
    }
}

fn bounded(record: &SkippedRecord) -> SkippedRecord {
    let text = |text: &String| {
        let end = text.floor_char_boundary(SKIPPED_TEXT_BYTES_MAX);
        text[..end].to_owned()
    };
    let bytes = record.bytes.len().min(SKIPPED_BYTES_MAX);
    SkippedRecord {
        display: text(&record.display),
        offset: record.offset,
        bytes: record.bytes[..bytes].to_vec(),
        problem: text(&record.problem),
        passed_over: record.passed_over,
    }
}
