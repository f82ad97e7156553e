//! Builds the outcomes of maps from a script's words.

use std::collections::BTreeMap;

use vivat_shared::attempt::{MapDigest, Outcome, SkippedRecord, counters};
use vivat_shared::ids::AttemptId;
use vivat_shared::logs::AttemptLog;
use vivat_shared::passed_over::PassedOver;

use super::{Words, build, sizes};

pub(super) fn mapped(words: &Words<'_>) -> Outcome {
    let mut counters = build::counters(words.option("records", 1));
    let skipped = words.option("skipped", 0);
    if skipped > 0 {
        counters.insert(counters::MAP_RECORDS_SKIPPED.to_owned(), skipped);
    }
    let no_log_lines = words.option("no-log-lines", 0);
    if no_log_lines > 0 {
        let name = PassedOver::NoLogLine.counter();
        counters.insert(name.to_owned(), no_log_lines);
    }
    let emitted = words.option("emitted", 0);
    if emitted > 0 {
        counters.insert(counters::MAP_OUTPUT_RECORDS.to_owned(), emitted);
    }
    for (option, name) in [
        ("ran-us", counters::MAP_ELAPSED_US),
        ("read", counters::MAP_INPUT_BYTES),
    ] {
        if words.options.contains_key(option) {
            counters.insert(name.to_owned(), words.option(option, 0));
        }
    }
    Outcome::Mapped {
        log: log_of(words.parse(2), &words.options),
        segments: sizes(words.at(3)),
        digest: match words.options.get("digest") {
            None => MapDigest::Unknown,
            Some(&"deterministic") => MapDigest::Deterministic,
            Some(checksum) => MapDigest::Checksum(words.value(checksum)),
        },
        counters,
        skipped: (0..skipped)
            .map(record_skipped)
            .chain((no_log_lines > 0).then(|| record_passed_over(words.option("at", 0))))
            .collect(),
    }
}

/// Builds a record that was skipped.
fn record_skipped(offset: u64) -> SkippedRecord {
    SkippedRecord {
        display: "in".to_owned(),
        offset,
        bytes: b"bad".to_vec(),
        problem: "not a number".to_owned(),
        passed_over: None,
    }
}

/// Builds the first record that a map passed over.
fn record_passed_over(offset: u64) -> SkippedRecord {
    SkippedRecord {
        bytes: Vec::new(),
        problem: PassedOver::NoLogLine.to_string(),
        passed_over: Some(PassedOver::NoLogLine),
        ..record_skipped(offset)
    }
}

/// Reads the option `log=BYTES:WORKERS`, if there is one.
pub(super) fn log_of(attempt: AttemptId, options: &BTreeMap<&str, &str>) -> Option<AttemptLog> {
    let (bytes, workers) = options.get("log")?.split_once(':')?;
    let workers: Vec<u32> = workers
        .split(',')
        .map(|worker| worker.parse().unwrap())
        .collect();
    Some(build::log(attempt, bytes.parse().unwrap(), &workers))
}
