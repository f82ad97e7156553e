//! Tests that CSV of any dialect gives the same rows and errors, however it is divided.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::sync::Arc;

use proptest::prelude::*;
use vivat_engine::{CancelFlag, EngineError, FileSplit, LocalFiles, Rows, WholeFile};
use vivat_mapreduce::{CsvFields, CsvHeader};
use vivat_shared::details::Observations;
use vivat_shared::reading::{Reading, TableFormat};

use crate::common::Bench;

#[derive(Default)]
struct Collected {
    rows: Vec<Vec<Vec<u8>>>,
    offset: Option<u64>,
}

impl Rows for Collected {
    fn header(&mut self, _: &[Vec<u8>]) -> Result<(), EngineError> {
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<(), EngineError> {
        assert!(self.offset.replace(offset) < Some(offset), "offsets rise");
        self.rows.push(fields.iter().map(<[u8]>::to_vec).collect());
        Ok(())
    }
}

type Outcome = Result<(Vec<Vec<Vec<u8>>>, Observations), String>;

/// Returns the number of cuts, and the rows or the first error.
fn read(text: &str, reading: &Reading, split_bytes: u64) -> (usize, Outcome) {
    let bench = Bench::new(text.as_bytes());
    let mut whole = WholeFile {
        file: bench.file.clone(),
        opener: Arc::new(LocalFiles),
        result: None,
    };
    let how = (Some(TableFormat::Csv), reading);
    let cuts = whole
        .cuts(how, split_bytes, &CancelFlag::default())
        .unwrap();
    // This is what stops a worker of release 0.3.0.
    assert!(CsvHeader::parse(&whole.file.header, true).is_err());

    let (mut collected, mut sums, mut start) = (Collected::default(), Observations::default(), 0);
    for end in cuts.iter().copied().chain([whole.file.bytes]) {
        let split = FileSplit {
            whole: whole.clone(),
            range: start..end,
            reading: reading.clone(),
            may_guess: false,
        };
        match split.rows(&mut collected) {
            Ok(observed) => sums.merge(&observed),
            Err(error) => {
                // The byte counts the rewritten text of the split.
                let mut message = error.cause().to_string();
                message.truncate(message.find("(record at").unwrap_or(message.len()));
                return (cuts.len(), Err(message));
            }
        }
        start = end;
    }
    (cuts.len(), Ok((collected.rows, sums)))
}

#[test]
fn tables_that_are_rewritten_are_divided_and_keep_their_rows_and_remarks() {
    for (top, row, no_header) in [
        ("a;b\n", "1,5;\"x\n2;y\n\"\r\n", false),
        ("\u{FEFF}\"a\nb\"|c\n", "\u{FEFF}x|,\n", false),
        ("a\tb\n", "\"\t\"\n", false),
        ("sep=;\na;b\n", "1;2\n", false),
        ("Sales,,\n,,\nshop,town,qty\n", "Total,Oslo,9\n", false),
        ("", "1,\"2\n3,4\"\n", true),
    ] {
        let reading = Reading {
            no_header,
            ..Reading::default()
        };
        let text = format!("{top}{}", row.repeat(60));
        let expected = read(&text, &reading, u64::MAX).1.unwrap();
        assert_eq!(expected.0.len(), 60, "{row}");
        for split_bytes in [1, 7, 50] {
            let (cuts, found) = read(&text, &reading, split_bytes);
            assert!(cuts > 2, "{row}");
            assert_eq!(found.unwrap(), expected, "{row}");
        }
    }
}

#[test]
fn field_that_looks_like_rows_stays_one_field() {
    let rows = format!("1;{}\n", "2".repeat(97)).repeat(4_000);
    let text = format!("a;b\n{rows}x;\"{rows}\"\n{rows}");
    let (cuts, found) = read(&text, &Reading::default(), 256 << 10);
    assert_eq!((cuts, found.unwrap().0.len()), (4, 8_001));
}

#[test]
fn error_in_a_later_split_names_its_line() {
    let rows = format!("1,5\t{}\n", "x".repeat(95)).repeat(2_000);
    for bad in ["1\t2\t3\n", "1\t\"2\n3\t4\"\n"] {
        let text = format!("a\tb\n{rows}{bad}{rows}");
        let (cuts, found) = read(&text, &Reading::default(), 30_000);
        let of_map = crate::csv::run_with(true, "t.csv", text.as_bytes(), 30_000, [].into());
        assert!(cuts > 9);
        for message in [found.unwrap_err(), of_map.unwrap_err().cause().to_string()] {
            assert!(message.contains("line 2002"), "{message}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn any_text_is_read_as_if_it_were_one_split(
        body in
          r#"(x|; |; "[x;#\n]{0,4}"|"[x\n]{0,3}(\\"|""|" ")?\n?"; |\n|\r\n|\n#|x"|\\|,){0,30}"#,
        (has_escape, has_comment, no_header) in any::<(bool, bool, bool)>(),
        skip_lines in 0..3_u32,
        split_bytes in 1..20_u64,
    ) {
        let reading = Reading {
            delimiter: ";".parse().ok(),
            escape: "\\".parse().ok().filter(|_| has_escape),
            comment: "#".parse().ok().filter(|_| has_comment),
            no_header,
            skip_lines,
            ..Reading::default()
        };
        let skipped = "\"title\n".repeat(skip_lines as usize);
        for body in [body.replace("; ", ";"), body] {
            let text = format!("{skipped}a; b; c; d; e; f; g; h\n{body}");
            let expected = read(&text, &reading, u64::MAX).1;
            prop_assert_eq!(read(&text, &reading, split_bytes).1, expected);
        }
    }
}
