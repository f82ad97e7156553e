//! Tests that any CSV file, cut anywhere, gives the same records as the csv crate.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;

use proptest::prelude::*;
use tempfile::TempDir;
use vivat_engine::{EngineError, Runner, SegmentCompression};
use vivat_local::LocalOptions;
use vivat_mapreduce::{
    Block, CsvFields, CsvRow, Emit, Framing, MapContext, Mapper, Output, Program, ProgramError,
    Record, ReduceContext, Reducer, Values,
};
use vivat_shared::attempt::Counters;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

/// Prints every record with its offset, in the order of the file. Reads records one by one, or all
/// of a block in one pass.
pub struct Copy {
    pub in_blocks: bool,
}

pub struct CopyRecords<'t> {
    context: &'t MapContext<'t>,
    row: CsvRow,
    in_blocks: bool,
}

impl CopyRecords<'_> {
    fn columns(&self) -> usize {
        self.context.header.unwrap().names().len()
    }
}

pub fn copy<E: Emit<(u32, u64), Vec<u8>>>(key: (u32, u64), fields: CsvFields<'_>, emit: &mut E) {
    let fields: Vec<Vec<u8>> = fields.iter().map(<[u8]>::to_vec).collect();
    emit.emit(key, format!("{fields:?}").as_bytes());
}

pub struct Print;

impl Program for Copy {
    type Key = (u32, u64);
    type Value = Vec<u8>;
    type Mapper<'t> = CopyRecords<'t>;
    type Reducer<'t> = Print;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<CopyRecords<'t>, ProgramError> {
        Ok(CopyRecords {
            context,
            row: CsvRow::default(),
            in_blocks: self.in_blocks,
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<Print, ProgramError> {
        Ok(Print)
    }
}

impl Mapper<(u32, u64), Vec<u8>> for CopyRecords<'_> {
    fn map<E: Emit<(u32, u64), Vec<u8>>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let columns = self.columns();
        let fields = self.row.read(record, columns)?;
        copy((self.context.split, record.offset), fields, emit);
        Ok(())
    }

    fn map_block<E: Emit<(u32, u64), Vec<u8>>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        if self.in_blocks {
            let (columns, split) = (self.columns(), self.context.split);
            return self.row.each(block, columns, |record, fields| {
                copy((split, record.offset), fields, emit);
                Ok(())
            });
        }
        let mut records = 0;
        for record in block.records() {
            self.map(record, emit)?;
            records += 1;
        }
        Ok(records)
    }
}

impl Reducer<(u32, u64), Vec<u8>> for Print {
    fn reduce<S: Values<Vec<u8>>>(
        &mut self,
        _: (u32, u64),
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        while let Some(value) = values.next() {
            out.line(value);
        }
        Ok(())
    }
}

fn run(name: &str, text: &[u8], split_bytes: u64) -> Result<String, EngineError> {
    run_as(&Reading::default(), name, text, split_bytes)
}

/// Returns the output for both ways to read a file, which must be the same.
fn run_as(
    reading: &Reading,
    name: &str,
    text: &[u8],
    split_bytes: u64,
) -> Result<String, EngineError> {
    let mut parameters = BTreeMap::new();
    reading.add_to(&mut parameters);
    let singly = run_with(false, name, text, split_bytes, parameters.clone());
    let in_blocks = run_with(true, name, text, split_bytes, parameters);
    let words = |result: &Result<String, EngineError>| match result {
        Ok(records) => records.clone(),
        Err(error) => error.cause().to_string(),
    };
    assert_eq!(words(&singly), words(&in_blocks), "{}", text.escape_ascii());
    in_blocks
}

/// Returns the records of a table of any format. The parameters say which.
pub fn run_with(
    in_blocks: bool,
    name: &str,
    text: &[u8],
    split_bytes: u64,
    parameters: BTreeMap<String, String>,
) -> Result<String, EngineError> {
    let ran = run_skipping(0, (in_blocks, name, text), split_bytes, parameters);
    ran.map(|(records, _)| records)
}

/// Does the same for a job that may skip bad records. Returns its counters, too.
pub fn run_skipping(
    skipped_max: u64,
    (in_blocks, name, text): (bool, &str, &[u8]),
    split_bytes: u64,
    parameters: BTreeMap<String, String>,
) -> Result<(String, Counters), EngineError> {
    let temp = TempDir::new().unwrap();
    let path = temp.path().join(name);
    fs::write(&path, text).unwrap();
    let options = LocalOptions {
        side_files: vivat_mapreduce::SideFiles::default(),
        format: InputFormat::Csv,
        split_bytes,
        reducers: 1,
        memory_bytes: 1 << 20,
        compression: SegmentCompression::default(),
        skipped_max,
        parameters,
    };
    let mut out = Vec::new();
    let inputs = [(path, format!("in/{name}"))];
    let counters = vivat_local::run(
        &Runner::new(Copy { in_blocks }),
        &inputs,
        &options,
        temp.path(),
        &mut out,
    )?;
    Ok((String::from_utf8(out).unwrap(), counters))
}

/// Returns the records as the csv crate reads them, with missing fields added and without repeated
/// headers. Returns `None` if one has more fields than the header.
fn expected(text: &[u8]) -> Option<String> {
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .from_reader(text);
    let mut lines = String::new();
    let mut header: Option<Vec<Vec<u8>>> = None;
    for record in reader.byte_records() {
        let record = record.unwrap();
        let start = usize::try_from(record.position().unwrap().byte()).unwrap();
        // A byte order mark is not part of the first line.
        let mark = if text.starts_with(b"\xEF\xBB\xBF") {
            3
        } else {
            0
        };
        let start = start.max(mark);
        let line_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
        let mut lines_from = text[start..]
            .split(line_end)
            .filter(|line| !line.is_empty());
        let line = lines_from.next().unwrap_or_default();
        if line.iter().all(|byte| *byte == b',') {
            continue;
        }
        let mut fields: Vec<Vec<u8>> = record.iter().map(<[u8]>::to_vec).collect();
        let trimmed = |field: &Vec<u8>| field.trim_ascii().to_vec();
        let Some(names) = &header else {
            header = Some(fields.iter().map(trimmed).collect());
            continue;
        };
        let columns = names.len();
        if fields.iter().skip(columns).any(|field| !field.is_empty()) {
            return None;
        }
        fields.resize(columns, Vec::new());
        if columns < 2 || !fields.iter().map(trimmed).eq(names.iter().cloned()) {
            lines.push_str(&format!("{fields:?}\n"));
        }
    }
    Some(lines)
}

/// Removes the last record if the engine reports it as cut off. It must then lack a line end, and
/// its last field must be one that was added.
fn without_cut_row(reading: &Reading, text: &[u8], lines: String) -> String {
    let mut parameters = BTreeMap::new();
    reading.add_to(&mut parameters);
    let ran = run_skipping(0, (true, "x.csv", text), 1 << 20, parameters);
    if !ran.is_ok_and(|(_, counters)| counters.contains_key("map.passed.cut-off")) {
        return lines;
    }
    let is_unended = !matches!(text.last(), Some(b'\n' | b'\r'));
    assert!(
        is_unended && lines.ends_with(", []]\n"),
        "{}",
        text.escape_ascii()
    );
    let whole_bytes = lines.trim_end().rfind('\n').map_or(0, |end| end + 1);
    lines[..whole_bytes].to_owned()
}

fn check(text: &[u8]) {
    check_as(&Reading::default(), text);
}

/// The csv crate takes a title for the header, so the engine must not skip one here.
fn check_keeping_title(text: &[u8]) {
    let reading = Reading {
        skips_no_lines: true,
        ..Reading::default()
    };
    check_as(&reading, text);
}

/// Compares the results for several split sizes. If the csv crate refuses a file, the engine must,
/// too.
fn check_as(reading: &Reading, text: &[u8]) {
    let expected = expected(text).map(|lines| without_cut_row(reading, text, lines));
    for split_bytes in [1, 2, 3, 5, 17, 1 << 20] {
        let found = run_as(reading, "x.csv", text, split_bytes);
        let shown = text.escape_ascii();
        match (&found, &expected) {
            (Ok(found), Some(expected)) => assert_eq!(found, expected, "{split_bytes} {shown}"),
            (Err(_), None) => {}
            // The csv crate closes an open quote at the end of the file, and adds text after a
            // closing quote to the field.
            (Err(error), Some(_)) => {
                let text = error.cause().to_string();
                let known = ["never closed", "closing quote", "there is no header"];
                let is_known = known.iter().any(|words| text.contains(words));
                assert!(is_known, "{text}: {shown}");
            }
            (Ok(_), None) => panic!("a record is too long: {shown}"),
        }
    }
}

#[test]
fn only_the_first_byte_order_mark_is_dropped_whatever_the_line_ends() {
    for marks in 1..=3 {
        for rest in ["\ra", "\"\u{feff}\"\ra", "\ra\nb", "\"a,b\"\nc", ",\na\nb"] {
            check(("\u{feff}".repeat(marks) + rest).as_bytes());
        }
    }
}

#[test]
fn records_are_those_of_the_csv_crate_however_the_file_is_cut() {
    for text in [
        &b"a,b\n1,2\n3,4\n"[..],
        b"\xEF\xBB\xBF\"a\nb\",c\r\n1,2\r\n\r\n\"3\r\n4\",5",
        b"\n\r\n\na\n\n\nb\n\nc",
        b"a,b\n\"x,\"\"y\"\"\",\n,\"\"\n\"\",5\" pipe\n\"q\"r\"s,t\n",
        b"a\r1\r2\n3\r\n4\r",
        b"a,b\n\xFF\xFE,\0\n",
        b"a,b",
        b"a,b\n",
        b"a\n\"\"\n\n\"\"",
        b"a,b\n1\n",
        b"a,b\n1,2,3\n",
        b"a,b\n1,\"2\n3,4\n",
        b"\"a,b\n1,2\n",
        b"",
        b"\n\n",
    ] {
        check(text);
    }
    check_keeping_title(b"title\n\na,b\nc,d");
}

#[test]
fn records_larger_than_any_buffer_are_read_whole() {
    let mut text = b"key,value\n".to_vec();
    for index in 0..12 {
        let long = "x\n".repeat(index * 13_000);
        text.extend_from_slice(format!("{index},\"{long}\"\"\"\r\n").as_bytes());
    }
    let expected = expected(&text).unwrap();
    for split_bytes in [1, 70_000, 1 << 20, 1 << 30] {
        assert!(run("x.csv", &text, split_bytes).unwrap() == expected);
    }
}

#[test]
fn compressed_files_are_read_whole_with_their_header() {
    let mut text = b"a,b\n".to_vec();
    for index in 0..50_000 {
        text.extend_from_slice(format!("{index},\"line\n{index}\"\n").as_bytes());
    }
    let packed = zstd::encode_all(text.as_slice(), 1).unwrap();
    assert!(run("x.csv.zst", &packed, 1000).unwrap() == expected(&text).unwrap());
}

fn refusal(text: &[u8]) -> String {
    let cause = run("x.csv", text, 5).unwrap_err().cause();
    assert_matches!(cause, FailureCause::InvalidInput { .. });
    cause.to_string()
}

#[test]
fn what_is_wrong_with_a_file_is_told_with_file_and_line() {
    let text = refusal(b"a,b\n\"1\n1\",2\n\n3,4,5\n4,5\n");
    let expected = "invalid input in in/x.csv: line 5: the record has 3 fields, the header has 2: \
        a field with a comma in it needs quotes (record at byte 13)";
    assert_eq!(text, expected);
    let text = refusal(b"a,b\n1,2\n\"3\"4\",5\n");
    assert!(text.contains("line 3: there is text after"), "{text}");
    let text = refusal(b"a,b\n1,2\n3,\"4\n5,6\n");
    assert!(text.contains("line 3: the record has a quote"), "{text}");
    let text = refusal(&[b"a".repeat(40_000), b"\n1\n".to_vec()].concat());
    assert!(text.contains("header is longer than 32768"), "{text}");
}

#[test]
fn rows_are_filled_up_and_counted_and_blank_ones_are_none() {
    let text = b"a,b,c\r\n1\r\n,,\r\n , \r\n2,3,4,,\r\n5,6,7\r\n";
    let found = run("x.csv", text, 1 << 20).unwrap();
    assert_eq!(
        found,
        "[[49], [], []]\n[[50], [51], [52]]\n[[53], [54], [55]]\n"
    );
    assert_eq!(run("x.csv", b"\n\r\n", 5).unwrap(), "");
}

fn csv_like() -> impl Strategy<Value = Vec<u8>> {
    let pieces = [
        "a",
        "b",
        ",",
        ",",
        "\"",
        "\"\"",
        "\n",
        "\r\n",
        "\r",
        "\n\n",
        "\u{feff}",
        "\"x\ny\",",
    ];
    prop::collection::vec(prop::sample::select(pieces.to_vec()), 0..40)
        .prop_map(|pieces| pieces.concat().into_bytes())
}

/// Generates records of two fields, quoted as a CSV writer would.
fn table() -> impl Strategy<Value = Vec<u8>> {
    let field = prop::sample::select(&["", "a", "5\"", "x,y", "p\nq", "r\r\ns", "\"", "é"][..]);
    let record = (
        field.clone(),
        field,
        prop::sample::select(&["\n", "\r\n", "\n\n"][..]),
    );
    let records = prop::collection::vec(record, 1..30);
    (records, any::<bool>(), any::<bool>()).prop_map(|(records, mark, ended)| {
        let mut text = if mark {
            "\u{feff}".to_owned()
        } else {
            String::new()
        };
        for (first, second, end) in records {
            let quoted = |field: &str| format!("\"{}\"", field.replace('"', "\"\""));
            text.push_str(&format!("{},{}{end}", quoted(first), quoted(second)));
        }
        let text = if ended {
            text.as_str()
        } else {
            text.trim_end()
        };
        text.as_bytes().to_vec()
    })
}

/// Columns of the rows that [`wide_row`] generates.
const WIDE: usize = 12;

/// Generates a row that may have too many fields, or too few.
fn wide_row() -> impl Strategy<Value = String> {
    let long = "a field that is longer than the others and not so much shorter than a window";
    let fields = ["", "", "a", "7", "é", "\"x,y\"", " ", "-12.5", long];
    let field = prop::sample::select(fields.to_vec());
    let row = prop_oneof![
        8 => prop::collection::vec(field.clone(), WIDE..=WIDE),
        1 => prop::collection::vec(field, 1..WIDE + 2),
    ];
    row.prop_map(|fields| fields.join(","))
}

/// Returns these fields of each record, and how the reading ended.
fn fields_of(
    mut row: CsvRow,
    text: &str,
    wanted: &[usize],
) -> (Vec<String>, Result<u64, ProgramError>) {
    let block = Block {
        bytes: text.as_bytes(),
        offset: 3,
        framing: Framing::Csv,
    };
    let mut found = Vec::new();
    let read = row.each(&block, WIDE, |record, fields| {
        let fields = wanted.iter().map(|column| fields.get(*column));
        let fields: Vec<_> = fields.map(String::from_utf8_lossy).collect();
        found.push(format!("{} {fields:?}", record.offset));
        Ok(())
    });
    (found, read)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn any_table_is_read_as_the_csv_crate_reads_it(text in table()) {
        check(&text);
    }

    #[test]
    fn any_bytes_like_csv_are_read_as_the_csv_crate_reads_them(text in csv_like()) {
        check_keeping_title(&text);
    }

    #[test]
    fn fields_of_a_few_columns_are_the_same_as_among_all(
        rows in prop::collection::vec(wide_row(), 1..30),
        wanted in prop::collection::vec(0..WIDE, 1..4),
        line_end in prop::sample::select(&["\n", "\r\n"][..]),
    ) {
        let text = rows.join(line_end);
        let all = fields_of(CsvRow::default(), &text, &wanted);
        let row = CsvRow::default().reading_only(wanted.iter().copied());
        prop_assert_eq!(fields_of(row, &text, &wanted), all);
    }
}
