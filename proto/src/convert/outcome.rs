//! Converts the outcomes of attempts.

use std::collections::HashMap;

use bytes::Bytes;
use vivat_shared::attempt::{
    AttemptFailure, ClosedBroadcast, MapDigest, Metric, Metrics, Outcome, PlanFindings,
    SkippedRecord,
};
use vivat_shared::compat;
use vivat_shared::ids::AttemptId;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::run_time::RunReport;
use vivat_shared::size_code::SizeCode;

use super::details::{details_from_wire, details_to_wire};
use super::logs::log_from_wire;
use super::timeline::{kill_reason_from_wire, kill_reason_to_wire, time_from_wire};
use crate::error::{WireError, collect, required};
use crate::v1;
use crate::v1::mapped_outcome::Digest;

/// Converts size codes to one byte each.
#[must_use]
pub fn sizes_to_wire(sizes: &[SizeCode]) -> Bytes {
    sizes.iter().map(|size| size.0).collect()
}

/// Converts size codes from one byte each.
#[must_use]
pub fn sizes_from_wire(bytes: &[u8]) -> Vec<SizeCode> {
    bytes.iter().copied().map(SizeCode).collect()
}

pub(super) fn metrics_to_wire(metrics: Metrics) -> HashMap<String, f64> {
    let value = |(name, metric): (String, Metric)| (name, metric.value());
    metrics.into_iter().map(value).collect()
}

pub(super) fn metrics_from_wire(metrics: HashMap<String, f64>) -> Metrics {
    let metric = |(name, value)| (name, Metric::from(value));
    metrics.into_iter().map(metric).collect()
}

impl From<SkippedRecord> for v1::SkippedRecord {
    fn from(record: SkippedRecord) -> Self {
        Self {
            display: record.display,
            offset: record.offset,
            bytes: record.bytes.into(),
            problem: record.problem,
            passed_over: record.passed_over.map_or("", PassedOver::word).to_owned(),
        }
    }
}

impl From<v1::SkippedRecord> for SkippedRecord {
    fn from(record: v1::SkippedRecord) -> Self {
        let is_meant = |reason: &PassedOver| match record.passed_over.as_str() {
            "" => compat::wire_text(*reason) == record.problem,
            word => reason.word() == word,
        };
        Self {
            passed_over: PassedOver::ALL.into_iter().find(is_meant),
            display: record.display,
            offset: record.offset,
            bytes: record.bytes.into(),
            problem: record.problem,
        }
    }
}

impl From<AttemptFailure> for v1::FailedOutcome {
    fn from(failure: AttemptFailure) -> Self {
        Self {
            cause: Some(failure.cause.into()),
            input: failure.input.map(Into::into),
            output_tail: failure.output_tail,
            log: failure.log.map(Into::into),
        }
    }
}

impl TryFrom<v1::FailedOutcome> for AttemptFailure {
    type Error = WireError;

    fn try_from(failed: v1::FailedOutcome) -> Result<Self, WireError> {
        Ok(Self {
            cause: required(failed.cause, "cause")?.try_into()?,
            input: failed.input.map(Into::into),
            output_tail: failed.output_tail,
            log: log_from_wire(failed.log)?,
        })
    }
}

impl From<ClosedBroadcast> for v1::closed_outcome::Broadcast {
    fn from(broadcast: ClosedBroadcast) -> Self {
        match broadcast {
            ClosedBroadcast::Inline(bytes) => Self::Inline(bytes.into()),
            ClosedBroadcast::Stored(blocks) => Self::Stored(v1::StoredBlocks {
                blocks: blocks.into_iter().map(Into::into).collect(),
            }),
        }
    }
}

fn broadcast_from_wire(
    broadcast: Option<v1::closed_outcome::Broadcast>,
) -> Result<ClosedBroadcast, WireError> {
    use v1::closed_outcome::Broadcast as Wire;
    Ok(match broadcast {
        None => ClosedBroadcast::Inline(Vec::new()),
        Some(Wire::Inline(bytes)) => ClosedBroadcast::Inline(bytes.into()),
        Some(Wire::Stored(stored)) => ClosedBroadcast::Stored(collect(stored.blocks)?),
    })
}

fn digest_to_wire(digest: MapDigest) -> Option<Digest> {
    match digest {
        MapDigest::Unknown => None,
        MapDigest::Deterministic => Some(Digest::Deterministic(true)),
        MapDigest::Checksum(checksum) => Some(Digest::Checksum(checksum)),
    }
}

fn digest_from_wire(digest: Option<Digest>) -> MapDigest {
    match digest {
        None | Some(Digest::Deterministic(false)) => MapDigest::Unknown,
        Some(Digest::Deterministic(true)) => MapDigest::Deterministic,
        Some(Digest::Checksum(checksum)) => MapDigest::Checksum(checksum),
    }
}

/// Converts a whole report to a message that masters of every release understand.
#[must_use]
pub fn run_to_wire(attempt: AttemptId, mut outcome: Outcome, run: RunReport) -> v1::Report {
    compat::add_old_spellings(&mut outcome, &run.details);
    v1::Report {
        waited_ms: run.time.waited_ms(),
        ran_ms: run.time.ran_ms(),
        input: run.input,
        details: details_to_wire(&run.details),
        kill_reason: kill_reason_to_wire(run.kill_reason),
        first_inputs_failed: run.first_inputs_failed,
        ..report_to_wire(attempt, outcome)
    }
}

/// Reads what a report has beside its outcome.
#[must_use]
pub fn run_from_wire(report: &v1::Report) -> RunReport {
    RunReport {
        time: time_from_wire(report.waited_ms, report.ran_ms),
        input: report.input.clone(),
        details: details_from_wire(&report.details),
        kill_reason: kill_reason_from_wire(&report.kill_reason),
        first_inputs_failed: report.first_inputs_failed,
    }
}

/// Converts an outcome to a report that has nothing else.
#[must_use]
pub fn report_to_wire(attempt: AttemptId, outcome: Outcome) -> v1::Report {
    use v1::report::Outcome as Wire;
    let outcome = match outcome {
        Outcome::Planned {
            chunks,
            files,
            splits,
            crc32c,
            replaces,
            findings,
        } => {
            let replaces = replaces.map(Into::into);
            Wire::Planned(v1::PlannedOutcome {
                chunks,
                files,
                splits,
                crc32c,
                replaces,
                fingerprint: findings.fingerprint,
                staging_is_new: findings.staging_is_new,
                hidden_inputs: findings.hidden_inputs,
            })
        }
        Outcome::Mapped {
            segments,
            digest,
            counters,
            skipped,
            log,
        } => Wire::Mapped(v1::MappedOutcome {
            sizes: sizes_to_wire(&segments),
            digest: digest_to_wire(digest),
            counters: counters.into_iter().collect(),
            skipped: skipped.into_iter().map(Into::into).collect(),
            log: log.map(Into::into),
        }),
        Outcome::Reduced {
            output,
            blocks,
            counters,
            skipped,
            log,
        } => Wire::Reduced(v1::ReducedOutcome {
            output: Some(output.into()),
            blocks: blocks.into_iter().map(Into::into).collect(),
            counters: counters.into_iter().collect(),
            skipped: skipped.into_iter().map(Into::into).collect(),
            log: log.map(Into::into),
        }),
        Outcome::Closed {
            broadcast,
            metrics,
            again,
        } => Wire::Closed(v1::ClosedOutcome {
            broadcast: Some(broadcast.into()),
            metrics: metrics_to_wire(metrics),
            again,
        }),
        Outcome::Committed => Wire::Committed(v1::CommittedOutcome {}),
        Outcome::Notified => Wire::Notified(v1::NotifiedOutcome {}),
        Outcome::Failed(failure) => Wire::Failed(failure.into()),
        Outcome::Killed => Wire::Killed(v1::KilledOutcome {}),
        Outcome::HandedBack => Wire::HandedBack(v1::HandedBackOutcome {}),
        Outcome::Staged(staged) => Wire::Staged((*staged).into()),
        Outcome::Outdated { reason } => Wire::Outdated(v1::OutdatedOutcome { reason }),
    };
    v1::Report {
        attempt: Some(attempt.into()),
        outcome: Some(outcome),
        ..v1::Report::default()
    }
}

/// Converts a report from its message.
///
/// # Errors
///
/// Returns an error that names the field that is missing or out of bounds.
pub fn report_from_wire(report: v1::Report) -> Result<(AttemptId, Outcome), WireError> {
    use v1::report::Outcome as Wire;
    let attempt = required(report.attempt, "attempt")?.try_into()?;
    let outcome = match required(report.outcome, "outcome")? {
        Wire::Planned(planned) => Outcome::Planned {
            chunks: planned.chunks,
            files: planned.files,
            splits: planned.splits,
            crc32c: planned.crc32c,
            replaces: planned.replaces.map(Into::into),
            findings: PlanFindings {
                fingerprint: planned.fingerprint,
                staging_is_new: planned.staging_is_new,
                hidden_inputs: planned.hidden_inputs,
            },
        },
        Wire::Mapped(mapped) => Outcome::Mapped {
            segments: sizes_from_wire(&mapped.sizes),
            digest: digest_from_wire(mapped.digest),
            counters: mapped.counters.into_iter().collect(),
            skipped: mapped.skipped.into_iter().map(Into::into).collect(),
            log: log_from_wire(mapped.log)?,
        },
        Wire::Reduced(reduced) => Outcome::Reduced {
            output: required(reduced.output, "output")?.into(),
            blocks: collect(reduced.blocks)?,
            counters: reduced.counters.into_iter().collect(),
            skipped: reduced.skipped.into_iter().map(Into::into).collect(),
            log: log_from_wire(reduced.log)?,
        },
        Wire::Closed(closed) => Outcome::Closed {
            broadcast: broadcast_from_wire(closed.broadcast)?,
            metrics: metrics_from_wire(closed.metrics),
            again: closed.again,
        },
        Wire::Committed(v1::CommittedOutcome {}) => Outcome::Committed,
        Wire::Notified(v1::NotifiedOutcome {}) => Outcome::Notified,
        Wire::Failed(failed) => Outcome::Failed(failed.try_into()?),
        Wire::Killed(v1::KilledOutcome {}) => Outcome::Killed,
        Wire::HandedBack(v1::HandedBackOutcome {}) => Outcome::HandedBack,
        Wire::Staged(staged) => Outcome::Staged(Box::new(staged.try_into()?)),
        Wire::Outdated(v1::OutdatedOutcome { reason }) => Outcome::Outdated { reason },
    };
    Ok((attempt, outcome))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_of_a_record_is_read_from_its_word_or_else_from_the_text_of_an_older_release() {
        let read = |problem: &str, word: &str| {
            let record = v1::SkippedRecord {
                problem: problem.to_owned(),
                passed_over: word.to_owned(),
                ..v1::SkippedRecord::default()
            };
            SkippedRecord::from(record).passed_over
        };
        assert_eq!(read("other words", "no-utf-8"), Some(PassedOver::NoUtf8));
        assert_eq!(read("is not UTF-8", ""), Some(PassedOver::NoUtf8));
        assert_eq!(read("panicked", ""), None);
    }
}
