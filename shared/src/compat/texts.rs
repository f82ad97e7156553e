//! The texts in which details travelled until release 0.4.0.

use super::counters::VERSION_PREFIX;
use crate::cause::{ConflictKind, OutputConflict};
use crate::details::{DeltaVersion, Details, DiscardedPlan};
use crate::limits::STATUS_BYTES_MAX;
use crate::stage::ReplanReason;

/// A table's version follows this, and then its counter. It stands among the reasons for new plans.
const READ_PREFIX: &str = "read: ";
/// Stands between the output and the reason in the path of `OutputExists`.
const REASON_SEPARATOR: &str = "; ";
const ALL_FAILED: &str = "all inputs failed, so the earlier result stays";
const NOT_COMMITTED: &str = " while this job ran, so the job committed nothing";
const FAILED_INPUTS_PREFIX: &str = "vivat: failed inputs: ";
const WRONG_GUESS: &str = "guess: a record of CSV does not begin where a task has guessed";
/// Older members take it for a shortage of memory, which leads to the same plan.
const DISK_FULL: &str = "memory: a task spilled more than its worker's disk holds";
/// The list of causes is released, so the masters' refusal of a run travels as that of a worker.
const RUN_REFUSED_PREFIX: &str = "the run was refused: ";
const ALERT_PREFIX: &str = "its schedule needs attention: ";
/// Begins the last part of the reason of a job that has ended, although it may have committed.
pub const MAY_BE_VISIBLE: &str = "the output may still be visible";
/// An owner's limit travels as the cause `DiskFull`, or as the refusal `NotAllowed`.
const DISK_LIMIT: &str = " within the disk limit of ";
/// The refusal `NoRoom` has this text if workers are missing, rather than full.
pub const NO_WORKER_FOR_DATA: &str = "no worker can take data: all of them are gone or draining";

/// Returns the text of the cause `DiskFull` for a dataset that exceeds its owner's limit.
#[must_use]
pub fn disk_limit_text(subject: &str, owner: &str, reason: &str) -> String {
    format!("{subject}{DISK_LIMIT}{owner}: {reason}")
}

/// Returns true if a cause or a refusal has a text from [`disk_limit_text`].
#[must_use]
pub fn is_disk_limit(text: &str) -> bool {
    text.contains(DISK_LIMIT)
}

/// Returns the detail of the cause `Refused` for a run of a schedule that the masters refuse.
#[must_use]
pub fn refused_run_text(reason: &str) -> String {
    format!("{RUN_REFUSED_PREFIX}{reason}")
}

/// Returns the detail of the cause `Refused` for the job that tells of a schedule that has stopped.
#[must_use]
pub fn alert_text(reason: &str) -> String {
    format!("{ALERT_PREFIX}{reason}")
}

/// Returns true if the detail of the cause `Refused` comes from [`refused_run_text`].
#[must_use]
pub fn is_refused_run(detail: &str) -> bool {
    detail.starts_with(RUN_REFUSED_PREFIX)
}

/// Returns true if it comes from [`alert_text`].
#[must_use]
pub fn is_alert(detail: &str) -> bool {
    detail.starts_with(ALERT_PREFIX)
}

/// Returns the message of the cause `Refused`.
#[must_use]
pub fn refusal_text(detail: &str) -> String {
    if is_refused_run(detail) || is_alert(detail) {
        return detail.to_owned();
    }
    format!("refused by the worker: {detail}")
}

/// Returns the text of a reason for a new plan. Older members read its first word.
#[must_use]
pub fn replan_text(reason: &ReplanReason) -> String {
    let mut text = match reason {
        ReplanReason::OutOfMemory => "memory: a task needed more than a slot has".to_owned(),
        ReplanReason::WrongTypes { error, .. } => format!("types: {error}"),
        ReplanReason::OtherVersion => "version: two workers plan the query differently".to_owned(),
        ReplanReason::LostStage => {
            "lost: every copy of an earlier stage's output is gone".to_owned()
        }
        ReplanReason::WrongGuess => WRONG_GUESS.to_owned(),
        ReplanReason::DiskFull => DISK_FULL.to_owned(),
        ReplanReason::TableChanged => "table: another writer has changed its rows".to_owned(),
        ReplanReason::EarlyStages => "order: a disk was full of stages that ran early".to_owned(),
        ReplanReason::Unknown(text) => text.clone(),
    };
    text.truncate(text.floor_char_boundary(STATUS_BYTES_MAX));
    text
}

/// Reads what [`replan_text`] has written. `apply` calls this, so it never learns another word.
#[must_use]
pub fn replan_reason(text: &str) -> ReplanReason {
    match text.split_once(": ") {
        Some(("memory", _)) => ReplanReason::OutOfMemory,
        Some(("types", error)) => ReplanReason::WrongTypes {
            error: error.to_owned(),
            file: None,
        },
        Some(("version", _)) => ReplanReason::OtherVersion,
        Some(("lost", _)) => ReplanReason::LostStage,
        _ => ReplanReason::Unknown(text.to_owned()),
    }
}

/// Returns why the earlier plans of a step were discarded, in order. `texts` has all of these
/// plans. `details` lacks those that were discarded below level 4.
#[must_use]
pub fn replan_reasons(
    texts: &[String],
    details: &Details,
    retries: u32,
    step: u16,
) -> Vec<ReplanReason> {
    let mut reasons: Vec<ReplanReason> = texts
        .iter()
        .filter(|text| !text.starts_with(READ_PREFIX))
        .map(|text| replan_reason(text))
        .collect();
    let newest_first = details
        .all::<DiscardedPlan>()
        .filter(|plan| plan.retries == retries && plan.step == u32::from(step));
    for (reason, plan) in reasons.iter_mut().rev().zip(newest_first) {
        *reason = plan.replan_reason();
    }
    for reason in &mut reasons {
        if matches!(reason, ReplanReason::Unknown(text) if text == WRONG_GUESS) {
            *reason = ReplanReason::WrongGuess;
        }
    }
    reasons
}

/// Returns the versions of a job's Delta tables, as older workers find them among the reasons.
pub fn version_texts(details: &Details) -> impl Iterator<Item = String> {
    details.all().map(|DeltaVersion { table, version }| {
        format!("{READ_PREFIX}{version} {VERSION_PREFIX}{table}")
    })
}

/// Reads what [`version_texts`] has written, and skips other texts.
pub fn versions_from_texts(texts: &[String]) -> impl Iterator<Item = DeltaVersion> {
    texts.iter().filter_map(|text| {
        let (version, counter) = text.strip_prefix(READ_PREFIX)?.split_once(' ')?;
        Some(DeltaVersion {
            table: counter.strip_prefix(VERSION_PREFIX)?.to_owned(),
            version: version.parse().ok()?,
        })
    })
}

/// Returns the path of the `OutputExists` that stands for a conflict.
#[must_use]
pub fn conflict_text(conflict: &OutputConflict) -> String {
    let OutputConflict { output, reason, .. } = conflict;
    match conflict.kind() {
        ConflictKind::Exists => output.clone(),
        ConflictKind::Obstacle | ConflictKind::Protected => {
            format!("{output}{REASON_SEPARATOR}{reason}")
        }
        ConflictKind::TableChanged => format!("{output}{REASON_SEPARATOR}{reason}{NOT_COMMITTED}"),
        ConflictKind::AllInputsFailed => format!("{output}{REASON_SEPARATOR}{ALL_FAILED}"),
    }
}

/// Reads what [`conflict_text`] has written. It errs if the output's name has the separator.
#[must_use]
pub fn conflict_from_text(text: &str) -> OutputConflict {
    let Some((output, reason)) = text.rsplit_once(REASON_SEPARATOR) else {
        return OutputConflict::new(text, ConflictKind::Exists, "");
    };
    match reason.strip_suffix(NOT_COMMITTED) {
        Some(change) => OutputConflict::new(output, ConflictKind::TableChanged, change),
        None if reason == ALL_FAILED => {
            OutputConflict::new(output, ConflictKind::AllInputsFailed, "")
        }
        None => OutputConflict::new(output, ConflictKind::Obstacle, reason),
    }
}

/// Returns the block with a task's failed inputs. Older clients take it for the last line of the
/// task's log, which is where older workers write it.
#[must_use]
pub fn failed_inputs_text(json: &str) -> String {
    format!("\n{FAILED_INPUTS_PREFIX}{json}\n")
}

/// Returns the JSON in such a block, or in the log of an older worker.
#[must_use]
pub fn failed_inputs_json(text: &str) -> Option<&str> {
    text.lines().next_back()?.strip_prefix(FAILED_INPUTS_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{JobId, RoundId};

    #[test]
    fn each_conflict_is_read_from_its_released_text() {
        for (text, kind) in [
            ("out", ConflictKind::Exists),
            ("out; it is a link", ConflictKind::Obstacle),
            (
                "out; it grew while this job ran, so the job committed nothing",
                ConflictKind::TableChanged,
            ),
            (
                "a; b; all inputs failed, so the earlier result stays",
                ConflictKind::AllInputsFailed,
            ),
        ] {
            let conflict = conflict_from_text(text);
            assert_eq!((conflict.kind(), &*conflict_text(&conflict)), (kind, text));
        }
    }

    #[test]
    fn plan_learns_of_the_plans_before_and_after_the_level_rose() {
        let texts =
            ["types: no number", "any words", "read: 7 delta.version.a b"].map(String::from);
        let round = |step| RoundId {
            job: JobId(1),
            step,
            round: 1,
        };
        let details = Details::from_iter([
            DiscardedPlan::new(1, round(1), 0, &ReplanReason::OutOfMemory),
            DiscardedPlan::new(1, round(0), 0, &ReplanReason::LostStage),
            DiscardedPlan::new(0, round(1), 0, &ReplanReason::LostStage),
        ]);
        assert_eq!(
            replan_reasons(&texts, &details, 1, 1),
            [
                ReplanReason::WrongTypes {
                    error: "no number".to_owned(),
                    file: None
                },
                ReplanReason::OutOfMemory
            ]
        );
        let versions = Details::from_iter(versions_from_texts(&texts));
        assert_eq!(Vec::from_iter(version_texts(&versions)), texts[2..]);
    }
}
