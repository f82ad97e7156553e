//! Names of counters: Vivat's built-in counters, and the grouped counters of user commands.
//!
//! Sums only grow, on the wire and in the log. If a command subtracts from a counter, the amount is
//! added to a second counter, named by [`taken_off`]. [`settled`] combines the two; show its result
//! to people, not the raw sums.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::Counters;
use crate::compat;
use crate::details::DroppedCounters;
use crate::limits::{COUNTERS_MAX, NAME_BYTES_MAX};
use crate::passed_over::PassedOver;

/// Bytes of input that maps read.
pub const MAP_INPUT_BYTES: &str = "map.input.bytes";
/// Input bytes read from blocks on the worker's own disk.
pub const MAP_INPUT_LOCAL_BYTES: &str = "map.input.local.bytes";
/// Input bytes read from blocks on other workers.
pub const MAP_INPUT_REMOTE_BYTES: &str = "map.input.remote.bytes";
/// Records that maps read.
pub const MAP_INPUT_RECORDS: &str = "map.input.records";
/// Records that maps emitted, before merging.
pub const MAP_OUTPUT_RECORDS: &str = "map.output.records";
/// Bytes of segments written, compressed.
pub const MAP_OUTPUT_BYTES: &str = "map.output.bytes";
/// Sorted runs written because the buffer was full.
pub const MAP_SPILLS: &str = "map.spills";
/// Records in spilled runs.
pub const MAP_SPILLED_RECORDS: &str = "map.spilled.records";
/// Bytes of spilled runs and of merge passes, compressed.
pub const MAP_SPILLED_BYTES: &str = "map.spilled.bytes";
/// Extra merge passes, because there were too many runs for one merge.
pub const MAP_MERGE_PASSES: &str = "map.merge.passes";
/// Microseconds that maps took, by the wall clock.
pub const MAP_ELAPSED_US: &str = "map.elapsed.us";
/// Microseconds of CPU time of maps with their commands, and of the plans of queries.
pub const MAP_CPU_US: &str = "map.cpu.us";
/// Bytes of segments fetched by reduces.
pub const SHUFFLE_BYTES: &str = "shuffle.bytes";
/// Shuffle bytes read from the map attempt's file on the same worker.
pub const SHUFFLE_LOCAL_BYTES: &str = "shuffle.local.bytes";
/// Shuffle bytes fetched from other workers.
pub const SHUFFLE_REMOTE_BYTES: &str = "shuffle.remote.bytes";
/// The part of the remote bytes that went to disk because memory was short.
pub const SHUFFLE_SPILLED_BYTES: &str = "shuffle.spilled.bytes";
/// Microseconds from the start of fetching until all segments had arrived. Most of it overlaps with
/// running maps.
pub const SHUFFLE_ELAPSED_US: &str = "shuffle.elapsed.us";
/// Extra merge passes, because there were too many segments for one merge.
pub const REDUCE_MERGE_PASSES: &str = "reduce.merge.passes";
/// Records written by the reduces' extra merge passes.
pub const REDUCE_SPILLED_RECORDS: &str = "reduce.spilled.records";
/// Bytes written by the reduces' extra merge passes, or spilled by queries, compressed.
pub const REDUCE_SPILLED_BYTES: &str = "reduce.spilled.bytes";
/// Microseconds that reduces took, by the wall clock, without fetching.
pub const REDUCE_ELAPSED_US: &str = "reduce.elapsed.us";
/// Microseconds of CPU time of reduces and tasks of stages, with their commands and processes.
pub const REDUCE_CPU_US: &str = "reduce.cpu.us";
/// Keys that reduces saw.
pub const REDUCE_INPUT_KEYS: &str = "reduce.input.keys";
/// Records that reduces read, and rows that the tasks of queries read.
pub const REDUCE_INPUT_RECORDS: &str = "reduce.input.records";
/// Records that reduces wrote.
pub const REDUCE_OUTPUT_RECORDS: &str = "reduce.output.records";
/// Bytes that reduces wrote.
pub const REDUCE_OUTPUT_BYTES: &str = "reduce.output.bytes";
/// Bad records that maps and reduces skipped.
pub const MAP_RECORDS_SKIPPED: &str = "map.records.skipped";

/// `apply` depends on this list, so it does not grow. A new figure is a [detail](crate::details).
const BUILT_IN: [&str; 27] = [
    MAP_INPUT_BYTES,
    MAP_INPUT_LOCAL_BYTES,
    MAP_INPUT_REMOTE_BYTES,
    MAP_INPUT_RECORDS,
    MAP_OUTPUT_RECORDS,
    MAP_OUTPUT_BYTES,
    MAP_SPILLS,
    MAP_SPILLED_RECORDS,
    MAP_SPILLED_BYTES,
    MAP_MERGE_PASSES,
    MAP_ELAPSED_US,
    MAP_CPU_US,
    SHUFFLE_BYTES,
    SHUFFLE_LOCAL_BYTES,
    SHUFFLE_REMOTE_BYTES,
    SHUFFLE_SPILLED_BYTES,
    SHUFFLE_ELAPSED_US,
    REDUCE_MERGE_PASSES,
    REDUCE_SPILLED_RECORDS,
    REDUCE_SPILLED_BYTES,
    REDUCE_ELAPSED_US,
    REDUCE_CPU_US,
    REDUCE_INPUT_KEYS,
    REDUCE_INPUT_RECORDS,
    REDUCE_OUTPUT_RECORDS,
    REDUCE_OUTPUT_BYTES,
    MAP_RECORDS_SKIPPED,
];

/// The prefixes of the built-in names. User groups with these names are escaped.
const OWN: [&str; 3] = ["map", "shuffle", "reduce"];

/// Prefix of the counters that hold subtracted amounts. No name made by [`grouped`] begins with it.
const TAKEN_OFF: &str = "\\-";

/// Returns true unless Vivat itself uses this name.
#[must_use]
pub fn is_users(name: &str) -> bool {
    !BUILT_IN.contains(&name) && !PassedOver::is_counter(name) && !compat::is_detail(name)
}

/// Returns the name under which a program's counter is kept. A name that Vivat uses itself gets a
/// backslash before it.
#[must_use]
pub fn escaped(name: &str) -> Cow<'_, str> {
    if is_users(name) || compat::is_python_detail(name) {
        Cow::Borrowed(name)
    } else {
        Cow::Owned(format!("\\{name}"))
    }
}

/// Adds counters to sums, and says if it has dropped any. The user's names and Vivat's own each
/// have room for [`COUNTERS_MAX`].
#[must_use]
pub fn add_bounded(sums: &mut Counters, counters: &Counters) -> Option<DroppedCounters> {
    let mut new = Vec::new();
    for (name, count) in counters {
        match sums.get_mut(name) {
            Some(sum) => *sum = sum.saturating_add(*count),
            None => new.push((name, *count)),
        }
    }
    if new.is_empty() {
        return None;
    }

    let mut of_user = sums.keys().filter(|name| is_users(name)).count();
    let mut own = sums.len() - of_user;
    let mut dropped = None;
    for (name, count) in new {
        let names = if is_users(name) {
            &mut of_user
        } else {
            &mut own
        };
        if *names < COUNTERS_MAX && name.len() <= NAME_BYTES_MAX {
            *names += 1;
            sums.insert(name.clone(), count);
        } else {
            dropped = Some(DroppedCounters {});
        }
    }
    dropped
}

/// Returns the name of the counter that sums what is subtracted from `counter`.
#[must_use]
pub fn taken_off(counter: &str) -> String {
    format!("{TAKEN_OFF}{counter}")
}

/// Returns the counters as people should see them: added minus subtracted amounts. Each value fits
/// a `u64` or an `i64`, so that JSON numbers can hold it.
#[must_use]
pub fn settled(sums: &Counters) -> BTreeMap<String, i128> {
    let mut settled: BTreeMap<String, i128> = BTreeMap::new();
    for (name, sum) in sums {
        let (name, amount) = match name.strip_prefix(TAKEN_OFF) {
            Some(name) => (name, -i128::from(*sum)),
            None => (name.as_str(), i128::from(*sum)),
        };
        *settled.entry(name.to_owned()).or_default() += amount;
    }
    for sum in settled.values_mut() {
        *sum = (*sum).max(i128::from(i64::MIN));
    }
    settled
}

/// Returns the name of a user's counter: `GROUP.NAME`. Dots and backslashes in the group are
/// escaped with a backslash, so that [`group_of`] can separate the two again. A group that is named
/// like one of Vivat's own is escaped too.
#[must_use]
pub fn grouped(group: &str, name: &str) -> String {
    let mut grouped = String::with_capacity(group.len() + name.len() + 1);
    if OWN.contains(&group) {
        grouped.push('\\');
    }
    for letter in group.chars() {
        if matches!(letter, '.' | '\\') {
            grouped.push('\\');
        }
        grouped.push(letter);
    }
    grouped.push('.');
    grouped.push_str(name);
    escaped(&grouped).into_owned()
}

/// Returns the group and name of a user's counter, or `None` for built-in and ungrouped counters.
#[must_use]
pub fn group_of(counter: &str) -> Option<(String, &str)> {
    let mut group = String::new();
    let mut letters = counter.char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '.' if OWN.contains(&&counter[..at]) => return None,
            '.' => return Some((group, &counter[at + 1..])),
            '\\' => group.extend(letters.next().map(|(_, letter)| letter)),
            _ => group.push(letter),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_and_name_of_a_counter_are_had_back_whatever_is_in_them() {
        for (group, name, expected) in [
            ("words", "all", "words.all"),
            ("org.example.Words", "a.b", "org\\.example\\.Words.a.b"),
            ("map", "input.bytes", "\\map.input.bytes"),
            ("task", "inputs.failed", "\\task.inputs.failed"),
            ("task", "mine", "task.mine"),
            ("a\\", "", "a\\\\."),
            ("", "x", ".x"),
        ] {
            let counter = grouped(group, name);
            assert_eq!(counter, expected);
            assert_eq!(group_of(&counter), Some((group.to_owned(), name)));
        }
        assert_eq!(group_of(MAP_INPUT_BYTES), None);
        assert_eq!(group_of("plain"), None);
    }

    #[test]
    fn what_was_taken_off_a_counter_is_subtracted_from_it_and_from_no_other() {
        let balance = grouped("boats", "balance");
        let debts = grouped("map", "debts");
        let sums = [
            (balance.clone(), 3),
            (taken_off(&balance), 5),
            (taken_off(&debts), u64::MAX),
            (MAP_INPUT_BYTES.to_owned(), u64::MAX),
        ];
        let settled = settled(&sums.into());
        let expected = [
            (balance, -2),
            (debts, i128::from(i64::MIN)),
            (MAP_INPUT_BYTES.to_owned(), i128::from(u64::MAX)),
        ];
        assert_eq!(settled, expected.into());
    }

    #[test]
    fn no_group_has_the_name_of_what_is_taken_off() {
        for group in ["-", "\\-a", "map", ".", "-map"] {
            let name = grouped(group, "x");
            assert_ne!(
                settled(&[(name.clone(), 1)].into()),
                settled(&[(taken_off(&name), 1)].into())
            );
            assert_eq!(settled(&[(name.clone(), 1)].into())[&name], 1, "{group}");
        }
    }
}
