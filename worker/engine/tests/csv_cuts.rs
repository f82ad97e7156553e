//! Tests that several threads cut a CSV file where one thread does.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::num::NonZeroUsize;

use vivat_engine::{LocalFiles, csv_cuts};
use vivat_shared::reading::Reading;

use crate::common::Bench;

const SPLIT_BYTES: usize = 256 * 1024;

fn cuts(bench: &Bench, threads: usize, stopped: &dyn Fn() -> bool) -> Vec<u64> {
    let threads = NonZeroUsize::new(threads).unwrap();
    let (file, reading, bytes) = (&bench.file, Reading::default(), SPLIT_BYTES as u64);
    csv_cuts(file, &LocalFiles, &reading, bytes, threads, stopped).unwrap()
}

/// Returns rows without line ends in their fields, which fill about this many splits.
fn rows(splits: usize) -> String {
    let row = format!("\"a, \"\"b\"\"\",{}\r\n", "c".repeat(90));
    row.repeat(splits * SPLIT_BYTES / row.len())
}

#[test]
fn cuts_are_the_same_wherever_the_first_line_end_within_quotes_is() {
    // Without its quotes, this would be valid rows.
    let long = format!("x,\"{}\"\n", "1,2\n".repeat(SPLIT_BYTES / 3));
    let short = "x,\"1\n2\"\n";
    for (parts, count) in [
        ([&rows(6), "", ""], 5),
        ([&long, &rows(4), ""], 4),
        ([&rows(3), &long, &rows(2)], 5),
        ([&rows(4), &long, ""], 4),
        ([short, &rows(4), short], 3),
    ] {
        let bench = Bench::new(format!("one,two\n{}", parts.concat()).as_bytes());
        let expected = cuts(&bench, 1, &|| false);
        assert!(expected.len().abs_diff(count) <= 1, "{expected:?}");
        for threads in [2, 5] {
            assert_eq!(cuts(&bench, threads, &|| false), expected, "{threads}");
        }
    }
}

#[test]
fn search_that_is_stopped_ends_early() {
    let bench = Bench::new(format!("one,two\n{}", rows(6)).as_bytes());
    assert!(cuts(&bench, 3, &|| true).is_empty());
}
