//! Tests that tables of all formats have the same records, however they are cut.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use vivat_engine::{
    EngineError, InputError, InputOpener, InputReader, LocalFiles, ValueKind, describe,
    table_format_of,
};
use vivat_shared::attempt::{InputFile, counters};
use vivat_shared::reading::{Reading, TableFormat};

use crate::csv::{run_skipping, run_with};

/// Four rows in two row groups, with all types that pyarrow writes.
pub const PARQUET: &[u8] = include_bytes!("samples/types.parquet");

const LOG: &str = concat!(
    "::1 - anna [21/Nov/2026:16:48:21 +0000] \"GET /a HTTP/1.1\" 200 5 \"-\" \"curl\"\n",
    "started\r\n",
    "\n",
    "::2 - - [21/Nov/2026:16:48:22 +0000] \"GET /b HTTP/1.1\" 404 -\r\n",
    "::3 - - [21/Nov/2026:17:48:23 +0100] \"POST /a HTTP/1.1\" 500 7 \"https://a/\" \"x, y\"",
);

const EXTENDED: &str = "#Version: 1.0\n#Fields: date time cs-method cs-uri-stem sc-status\n\
    2026-11-21 16:48:21 GET /a 200\n2026-11-21 16:48:22 GET /b 404\n\
    #Fields: date time cs-method cs-uri-stem sc-status\n2026-11-21 16:48:23 GET /c 200\n";

const JSON: &str = "{\"a\":1,\"b\":{\"c\":\"x\\ny\"}}\n\n{\"b\":{\"c\":null},\"a\":\",\"}\r\n\
    {\"d\":[1,2]}\n{\"a\":12345678901234567890}\n{\"a\":2,\"b\":{\"c\":\"z\"},\"d\":\"\"}\n{\"a\":";

fn reading(table: TableFormat) -> Reading {
    Reading {
        table,
        ..Reading::default()
    }
}

/// Returns the records as a program sees them in splits of this size.
pub fn records(text: &[u8], table: TableFormat, split_bytes: u64) -> Result<String, EngineError> {
    let mut parameters = BTreeMap::new();
    reading(table).add_to(&mut parameters);
    run_with(false, "table", text, split_bytes, parameters)
}

#[test]
fn records_are_the_same_however_a_table_is_cut() {
    for (text, table, count) in [
        (LOG.as_bytes(), TableFormat::Log, 3),
        (EXTENDED.as_bytes(), TableFormat::Log, 3),
        (JSON.as_bytes(), TableFormat::JsonLines, 5),
    ] {
        let whole = records(text, table, 1 << 20).unwrap();
        assert_eq!(whole.lines().count(), count, "{whole}");
        for split_bytes in [1, 2, 7, 30, 100, 1_000, 5_000] {
            let cut = records(text, table, split_bytes).unwrap();
            assert_eq!(cut, whole, "{table:?} in splits of {split_bytes}");
        }
    }
}

#[test]
fn json_keys_may_have_blanks_or_a_byte_order_mark_around_them() {
    let plain = "{\"id\":1,\"x\":20}\n{\"id\":3,\"x\":40}\n{\"x\":60,\"id\":5}\n";
    let expected = records(plain.as_bytes(), TableFormat::JsonLines, 1 << 20).unwrap();
    assert_eq!(expected.lines().count(), 3);
    for (id, x) in [("\u{FEFF}id", "x"), ("  id", "x "), ("id", "\\tx\\t")] {
        let text = plain.replace("id", id).replace('x', x);
        for split_bytes in [5, 1 << 20] {
            let found = records(text.as_bytes(), TableFormat::JsonLines, split_bytes).unwrap();
            assert_eq!(found, expected, "{text}");
        }
    }
}

#[test]
fn wrong_format_is_refused_by_name_with_the_flag_to_type() {
    for (text, table, words) in [
        (PARQUET, TableFormat::Csv, "--format parquet"),
        (JSON.as_bytes(), TableFormat::Csv, "--format jsonl"),
        (LOG.as_bytes(), TableFormat::Csv, "--format log"),
        (b"a,b\n1,2\n", TableFormat::Parquet, "not a Parquet file"),
        (b"a,b\n1,2\n", TableFormat::JsonLines, "not a JSON object"),
    ] {
        let refused = records(text, table, 1 << 20).unwrap_err().to_string();
        assert!(refused.contains(words), "{refused}");
    }
}

#[test]
fn line_of_a_bad_record_is_that_of_the_file_in_every_split() {
    let text = "{\"a\":1}\n".repeat(100) + "{\"a\":}\n";
    for split_bytes in [50, 1 << 20] {
        let refused = records(text.as_bytes(), TableFormat::JsonLines, split_bytes);
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("line 101"), "{refused}");
    }
}

#[test]
fn lines_that_are_no_json_are_left_out_and_counted_if_the_job_may_skip_records() {
    let good = "{\"a\":1}\n{\"a\":3,\"b\":\"x\"}\n";
    let bad = "{\"a\":1}\n{\"junk\":2,\"a\":}\nnothing\n{\"a\":3,\"b\":\"x\"}\n";
    let expected = records(good.as_bytes(), TableFormat::JsonLines, 1 << 20).unwrap();
    let mut parameters = BTreeMap::new();
    reading(TableFormat::JsonLines).add_to(&mut parameters);
    for split_bytes in [1, 9, 30, 1 << 20] {
        let input = (false, "table", bad.as_bytes());
        let (found, sums) = run_skipping(2, input, split_bytes, parameters.clone()).unwrap();
        assert_eq!(found, expected, "in splits of {split_bytes}");
        assert_eq!(sums[counters::MAP_RECORDS_SKIPPED], 2);
        assert_eq!(sums[counters::MAP_INPUT_RECORDS], 2);
    }
    let refused = records(bad.as_bytes(), TableFormat::JsonLines, 9).unwrap_err();
    let refused = refused.cause().to_string();
    let expected = "in/table: line 2: it is not a JSON object: expected value at column ";
    assert!(refused.contains(expected), "{refused}");
}

#[test]
fn array_of_objects_without_an_end_is_refused_and_can_be_described_in_part() {
    let whole = format!("[{}{{\"a\":2}}]", "{\"a\":1},\n".repeat(10_000));
    for text in [&whole[..whole.len() - 1], "[{\"a\":1},{\"a\":\"2}]"] {
        for split_bytes in [50, 1 << 20] {
            let refused = records(text.as_bytes(), TableFormat::JsonLines, split_bytes);
            let refused = refused.unwrap_err().to_string();
            assert!(refused.contains("has no end"), "{refused}");
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    fs::write(&path, &whole).unwrap();
    let file = LocalFiles::describe(&path, "table").unwrap();
    let found = describe(&file, &LocalFiles, &Reading::default(), 1 << 10, None).unwrap();
    assert_eq!(found.columns[0].name, "a");
    assert!(found.records.is_estimate, "{:?}", found.records);
}

#[test]
fn description_tells_types_and_missing_values() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    let csv = "id;at;price;note\n1;2026-11-21;1.5;x\n2;2026-11-22;NA;\n3;2026-11-23;;\n";
    let kinds = |text: &[u8]| {
        fs::write(&path, text).unwrap();
        let file = LocalFiles::describe(&path, "table").unwrap();
        let found = describe(&file, &LocalFiles, &Reading::default(), 1 << 20, None).unwrap();
        let columns = found.columns.iter();
        let columns = columns.map(|it| (it.name.clone(), it.kind, it.missing));
        (
            found.table,
            found.delimiter,
            found.records.all,
            columns.collect::<Vec<_>>(),
        )
    };
    let (table, delimiter, rows, columns) = kinds(csv.as_bytes());
    assert_eq!((table, delimiter, rows), (TableFormat::Csv, Some(';'), 3));
    let expected = [
        ("id", ValueKind::Integer, 0),
        ("at", ValueKind::Date, 0),
        ("price", ValueKind::Decimal, 1),
        ("note", ValueKind::Text, 2),
    ];
    let named = expected.map(|(name, kind, missing)| (name.to_owned(), Some(kind), missing));
    assert_eq!(columns, named);
    assert_eq!(kinds(LOG.as_bytes()).0, TableFormat::Log);
    assert_eq!(kinds(JSON.as_bytes()).2, 5);

    let json = r#"{"n":5,"zip":"10115","at":"2026-11-21","user":{"ok":"true"}}"#;
    let columns = kinds(format!("{json}\n{json}\n").as_bytes()).3;
    let found: Vec<_> = columns.iter().filter_map(|column| column.1).collect();
    assert_eq!(
        found,
        [
            ValueKind::Integer,
            ValueKind::Text,
            ValueKind::Date,
            ValueKind::Text
        ]
    );
}

/// Opens local files, and counts the bytes that are read from them.
#[derive(Debug, Default)]
struct Counting(Arc<AtomicU64>);

#[derive(Debug)]
struct Counted(Box<dyn InputReader>, Arc<AtomicU64>);

impl InputOpener for Counting {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        Ok(Box::new(Counted(LocalFiles.open(file)?, self.0.clone())))
    }
}

impl InputReader for Counted {
    fn length(&self) -> Option<u64> {
        self.0.length()
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.0.check()
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let read = self.0.read_at(buffer, offset)?;
        self.1.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

#[test]
fn format_is_found_from_the_first_bytes_in_any_encoding() {
    const ROWS: usize = 200_000;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    let utf_16 = |line: &str| {
        let line: Vec<u8> = line.encode_utf16().flat_map(u16::to_le_bytes).collect();
        [&b"\xFF\xFE"[..], &line.repeat(ROWS)].concat()
    };
    for (bytes, expected) in [
        (utf_16("city,price\n"), None),
        (utf_16("{\"price\":1}\n"), Some(TableFormat::JsonLines)),
        (b"PAR1,PAR2\n".repeat(ROWS), None),
        (LOG.into(), Some(TableFormat::Log)),
        (PARQUET.into(), Some(TableFormat::Parquet)),
    ] {
        fs::write(&path, &bytes).unwrap();
        let file = LocalFiles::describe(&path, "table").unwrap();
        let opener = Counting::default();
        assert_eq!(table_format_of(&file, &opener).unwrap(), expected);
        let read = opener.0.load(Ordering::Relaxed);
        assert!(read < 1 << 20, "{read} of {} bytes", bytes.len());
    }
}
