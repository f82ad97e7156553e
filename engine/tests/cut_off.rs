//! Tests tables that end within a record, and logs that lose most of their lines.

use std::collections::BTreeMap;
use std::fmt::Write;

use proptest::prelude::*;
use vivat_shared::reading::{Reading, TableFormat};

use crate::csv::run_skipping;

const REQUEST: &str = "192.0.2.1 - - [10/Oct/2026:13:55:36 +0000] \"GET /a HTTP/1.1\" 200 5\n";
const FOREIGN: &str = "2026-10-10T14:00:00Z 192.0.2.1 GET /b 500\n";
const WHOLE: u64 = 1 << 30;

/// Returns the records of a file that has just been written.
fn run(text: &[u8], reading: &Reading, split_bytes: u64) -> Result<String, String> {
    let mut parameters = BTreeMap::new();
    reading.add_to(&mut parameters);
    let ran = run_skipping(
        reading.skipped_max,
        (true, "t", text),
        split_bytes,
        parameters,
    );
    ran.map(|(records, _)| records)
        .map_err(|error| error.cause().to_string())
}

fn overwriting(table: TableFormat) -> Reading {
    Reading {
        table,
        overwrites: true,
        ..Reading::default()
    }
}

/// Returns a line, and how many of its bytes come before the first place where a cut does not show.
fn line(delimiter: Option<char>, number: usize, word: &str) -> (String, usize) {
    let Some(delimiter) = delimiter else {
        let object = format!("{{\"n\":{number},\"word\":{word:?},\"last\":[1]}}");
        let visible = object.len();
        return (object, visible);
    };
    let field = if word.chars().all(char::is_alphabetic) {
        word.to_owned()
    } else {
        format!("\"{}\"", word.replace('"', "\"\""))
    };
    let front = format!("{number}{delimiter}{field}{delimiter}");
    (format!("{front}end"), front.len())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(192))]

    #[test]
    fn file_that_is_cut_at_any_byte_gives_its_whole_records_or_an_error(
        delimiter in prop::option::weighted(0.75, prop::sample::select(vec![',', ';', '\t'])),
        line_end in prop::sample::select(vec!["\n", "\r\n"]),
        words in prop::collection::vec("[a-zö]{0,6}|[a-z,;\" ]{1,6}", 3..12),
        cut in any::<prop::sample::Index>(),
        split_bytes in prop::sample::select(vec![1, 7, 40, WHOLE]),
    ) {
        let (last, whole) = words.split_last().unwrap();
        let header = delimiter.map(|sign| format!("n{sign}word{sign}last{line_end}"));
        let mut text = header.unwrap_or_default();
        for (number, word) in whole.iter().enumerate() {
            write!(text, "{}{line_end}", line(delimiter, number, word).0).unwrap();
        }
        let (last, visible) = line(delimiter, 1_250, last);
        let with = |rest: &[u8]| [text.as_bytes(), rest].concat();
        let cut = with(&last.as_bytes()[..=cut.index(visible - 1)]);

        let strict = overwriting(delimiter.map_or(TableFormat::JsonLines, |_| TableFormat::Csv));
        let lenient = Reading { overwrites: false, ..strict.clone() };
        let records = run(text.as_bytes(), &strict, WHOLE).unwrap();
        prop_assert!(run(&cut, &strict, split_bytes).is_err());
        match run(&cut, &lenient, split_bytes) {
            Ok(found) => prop_assert_eq!(found, records),
            Err(message) => prop_assert!(message.contains("quote"), "{message}"),
        }

        // A whole last record needs no line end.
        let ended = run(&with(format!("{last}{line_end}").as_bytes()), &strict, WHOLE).unwrap();
        prop_assert_eq!(run(&with(last.as_bytes()), &strict, split_bytes), Ok(ended));
    }
}

#[test]
fn short_last_row_is_whole_among_other_short_rows_and_as_a_footer() {
    let strict = overwriting(TableFormat::Csv);
    for text in [
        "town,n,note\nOslo,1\nRome,2,late\nLyon,3",
        "town,n,note\nOslo,1,a\nTotal,1",
        "town,n,note\nOslo,1,a\n(1 row)",
        "n,town,note\n1,Oslo,a\nMade on Monday",
    ] {
        let ended = run(format!("{text}\n").as_bytes(), &strict, WHOLE).unwrap();
        for split_bytes in [1, WHOLE] {
            assert_eq!(run(text.as_bytes(), &strict, split_bytes).unwrap(), ended);
        }
    }
}

#[test]
fn access_log_is_cut_off_even_if_the_start_of_its_last_line_is_a_request() {
    let combined = REQUEST.replace('\n', "123 \"-\" \"curl\"\n");
    let text = combined.repeat(5);
    let strict = overwriting(TableFormat::Log);
    for lost_bytes in [3, 14, 40] {
        let cut = &text.as_bytes()[..text.len() - lost_bytes];
        let message = run(cut, &strict, WHOLE).unwrap_err();
        assert!(message.contains("it is cut off"), "{message}");
    }
    run(text.trim_end().as_bytes(), &strict, WHOLE).unwrap();
}

#[test]
fn log_fails_if_most_lines_of_the_whole_file_are_foreign() {
    let mut reading = overwriting(TableFormat::Log);
    let log = |requests, foreign| REQUEST.repeat(requests) + &FOREIGN.repeat(foreign);
    for split_bytes in [200, WHOLE] {
        let message = run(log(9, 10).as_bytes(), &reading, split_bytes).unwrap_err();
        assert!(message.contains("10 of its 19 lines"), "{message}");
        assert!(message.ends_with("--skip-bad-records 10"), "{message}");
        run(log(10, 10).as_bytes(), &reading, split_bytes).unwrap();
        run(log(1, 3).as_bytes(), &reading, split_bytes).unwrap();
    }

    // A large file is judged by samples.
    let message = run(log(20_000, 90_000).as_bytes(), &reading, 1 << 20).unwrap_err();
    assert!(message.contains("about "), "{message}");

    reading.skipped_max = 9;
    run(log(9, 10).as_bytes(), &reading, WHOLE).unwrap_err();
    reading.skipped_max = 10;
    run(log(9, 10).as_bytes(), &reading, WHOLE).unwrap();
}

#[test]
fn stack_traces_may_be_most_lines_of_a_log() {
    let trace = "Traceback (most recent call last):\n  File \"app.py\", line 3\nKeyError: 'a'\n\n\
                 During handling of the above exception, another exception occurred:\n\n\
                 Traceback (most recent call last):\n  File \"app.py\", line 5\nValueError\n";
    let text = format!("{REQUEST}{trace}").repeat(6);
    for split_bytes in [100, WHOLE] {
        let strict = overwriting(TableFormat::Log);
        run(text.trim_end().as_bytes(), &strict, split_bytes).unwrap();
    }
}
