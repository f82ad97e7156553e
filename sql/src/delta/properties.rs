//! Reads the properties of a table as Spark does.
//!
//! The kernel ignores `True` and `2 weeks`, and takes `interval 1 week 3 days` for one week. So
//! each snapshot gets its properties in the one spelling that the kernel knows. The log keeps the
//! user's spelling.

use std::collections::HashMap;
use std::sync::Arc;

use delta_kernel::actions::{Metadata, Protocol};
use delta_kernel::table_configuration::TableConfiguration;
use delta_kernel::{KernelError, KernelResult, Snapshot, SnapshotRef};
use serde_json::json;
use vivat_shared::shown::shown;

use crate::delta::errors::kernel_error;

pub(super) const APPEND_ONLY: Property = Property::new("delta.appendOnly", Kind::Flag);
pub(super) const CHANGE_FEED: Property = Property::new("delta.enableChangeDataFeed", Kind::Flag);
pub(super) const ROW_TRACKING: Property = Property::new("delta.enableRowTracking", Kind::Flag);
pub(super) const TRANSACTION_RETENTION: Property =
    Property::new("delta.setTransactionRetentionDuration", Kind::Interval);
/// These say what a vacuum may delete.
pub(super) const VACUUM_GUARDS: [Property; 3] = [
    Property::new("delta.deletedFileRetentionDuration", Kind::Interval),
    Property::new("delta.logRetentionDuration", Kind::Interval),
    Property::new("delta.enableExpiredLogCleanup", Kind::Flag),
];
/// These say how files and commits must be written.
pub(super) const WRITE_GUARDS: [Property; 3] = [
    Property::new("delta.columnMapping.mode", Kind::MappingMode),
    Property::new("delta.enableInCommitTimestamps", Kind::Flag),
    Property::new("delta.rowTrackingSuspended", Kind::Flag),
];
const OF_CHECKPOINTS: [Property; 3] = [
    Property::new("delta.checkpointInterval", Kind::Count),
    Property::new("delta.checkpoint.writeStatsAsJson", Kind::Flag),
    Property::new("delta.checkpoint.writeStatsAsStruct", Kind::Flag),
];

const SECOND_NS: i128 = 1_000_000_000;
const FRACTION_DIGITS_MAX: usize = 9;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Flag,
    Count,
    Interval,
    MappingMode,
}

impl Kind {
    /// Returns a value as the kernel spells it, or `None` if it cannot be read.
    fn respell(self, value: &str) -> Option<String> {
        let value = value.trim().to_lowercase();
        match self {
            Self::Flag => value.parse::<bool>().is_ok().then_some(value),
            Self::Count => value.parse::<u32>().is_ok().then_some(value),
            Self::Interval => parse_interval_us(&value).map(interval_text),
            Self::MappingMode => ["none", "name", "id"].contains(&&*value).then_some(value),
        }
    }

    fn expected(self) -> &'static str {
        match self {
            Self::Flag => "`true` or `false`",
            Self::Count => "a number",
            Self::Interval => "like `interval 30 days`, in weeks or smaller units",
            Self::MappingMode => "`none`, `name` or `id`",
        }
    }
}

/// A property that Vivat acts on.
#[derive(Clone, Copy)]
pub(super) struct Property {
    name: &'static str,
    kind: Kind,
}

impl Property {
    const fn new(name: &'static str, kind: Kind) -> Self {
        Self { name, kind }
    }

    /// Returns the value as the kernel spells it, or says why it cannot be read.
    pub(super) fn read(self, stated: &HashMap<String, String>) -> Result<Option<String>, String> {
        let (name, mut found) = (self.name, None);
        for (_, value) in stated.iter().filter(|(key, _)| self.is_called(key)) {
            let respelled = self.kind.respell(value).ok_or_else(|| {
                format!(
                    "its {name} is `{}`, and not {}",
                    shown(value),
                    self.kind.expected()
                )
            })?;
            if found.is_some_and(|other| other != respelled) {
                return Err(format!("its {name} is set twice, to different values"));
            }
            found = Some(respelled);
        }
        Ok(found)
    }

    /// Spark corrects the letter case of a name when it is set, but other writers store it as it
    /// was typed. They have then mapped no columns, so that one name must be exact.
    fn is_called(self, key: &str) -> bool {
        key == self.name || self.kind != Kind::MappingMode && key.eq_ignore_ascii_case(self.name)
    }
}

/// Returns the same version with properties that the kernel reads correctly.
pub(super) fn normalize(snapshot: SnapshotRef) -> KernelResult<SnapshotRef> {
    let table = snapshot.table_configuration();
    let stated = table.metadata().configuration();
    let mut respelled = stated.clone();
    let single = [
        APPEND_ONLY,
        CHANGE_FEED,
        ROW_TRACKING,
        TRANSACTION_RETENTION,
    ];
    for property in [&single[..], &VACUUM_GUARDS, &WRITE_GUARDS, &OF_CHECKPOINTS].concat() {
        // If a retention cannot be read, checkpoints let nothing expire.
        let value = property
            .read(stated)
            .unwrap_or_else(|_| (property.kind == Kind::Interval).then(|| interval_text(i64::MAX)));
        respelled.extend(value.map(|value| (property.name.to_owned(), value)));
    }
    if respelled == *stated {
        return Ok(snapshot);
    }

    let mut metadata = json!(table.metadata());
    metadata["configuration"] = json!(respelled);
    let metadata = serde_json::from_value(metadata).map_err(KernelError::MalformedJson)?;
    reconfigure(&snapshot, metadata, table.protocol().clone())
}

/// Returns a snapshot of the same log that the kernel treats by other rules.
pub(super) fn reconfigure(
    snapshot: &Snapshot,
    metadata: Metadata,
    protocol: Protocol,
) -> KernelResult<SnapshotRef> {
    let root = snapshot.table_root().clone();
    let table = TableConfiguration::try_new(metadata, protocol, root, snapshot.version())
        .map_err(kernel_error)?;
    Snapshot::new(snapshot.log_segment().clone(), table)
        .map(Arc::new)
        .map_err(kernel_error)
}

fn interval_text(span_us: i64) -> String {
    format!("interval {span_us} microseconds")
}

/// Adds up a lower-case text like `interval 1 week -2 days 1.5 seconds`. Returns `None` if the sum
/// is negative, or has months or years, whose lengths vary.
fn parse_interval_us(text: &str) -> Option<i64> {
    let mut words = text.split_whitespace().peekable();
    words.next_if_eq(&"interval");
    words.peek()?;

    let mut sum_ns: i128 = 0;
    while let Some(word) = words.next() {
        let number = match word.strip_prefix(['+', '-']) {
            Some("") => words.next()?,
            Some(digits) => digits,
            None => word,
        };
        let sign = if word.starts_with('-') { -1 } else { 1 };
        sum_ns = sum_ns.checked_add(sign * parse_term_ns(number, words.next()?)?)?;
    }
    i64::try_from(sum_ns / 1_000).ok().filter(|_| sum_ns >= 0)
}

fn parse_term_ns(number: &str, unit: &str) -> Option<i128> {
    let unit = unit.strip_suffix('s').unwrap_or(unit);
    if let Some((whole, fraction)) = number.split_once('.') {
        if unit != "second" || number == "." || fraction.len() > FRACTION_DIGITS_MAX {
            return None;
        }
        let digits = format!("{whole}{fraction:0<FRACTION_DIGITS_MAX$}");
        return digits.parse::<u64>().ok().map(i128::from);
    }

    let count = i128::from(number.parse::<u64>().ok()?);
    let unit_ns = match unit {
        "year" | "month" if count == 0 => 0,
        "week" => 7 * 24 * 3_600 * SECOND_NS,
        "day" => 24 * 3_600 * SECOND_NS,
        "hour" => 3_600 * SECOND_NS,
        "minute" => 60 * SECOND_NS,
        "second" => SECOND_NS,
        "millisecond" => 1_000_000,
        "microsecond" => 1_000,
        // Spark lacks this unit, but deltalake has it.
        "nanosecond" => 1,
        _ => return None,
    };
    Some(count * unit_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_is_the_sum_of_all_its_terms() {
        for (text, span_ms) in [
            ("interval 1 week 3 days", 864_000_000),
            (" 2 WEEKS ", 1_209_600_000),
            ("Interval +1 hour - 59 minutes -30 seconds", 30_000),
            ("0 months 1.5 seconds 2 milliseconds", 1_502),
        ] {
            assert_eq!(
                Kind::Interval.respell(text),
                Some(interval_text(span_ms * 1_000)),
                "{text}"
            );
        }
    }

    #[test]
    fn interval_is_never_read_in_part() {
        for text in [
            "",
            "interval",
            "7",
            "1 day 3",
            "1 day 1 month",
            "1.5 days",
            "-1 day",
            "1 day or so",
            "99999999999 weeks",
        ] {
            assert_eq!(Kind::Interval.respell(text), None, "{text}");
        }
    }
}
