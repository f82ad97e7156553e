//! Tests that CSV can be cut at any offset, and counts what plans and tasks read for that.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use vivat_engine::program::splitmix::SplitMix64;
use vivat_engine::{
    BlockEnds, CancelFlag, CsvStarts, CutOptions, EngineError, FileSplit, InputError, InputOpener,
    InputOptions, InputProblem, InputReader, Rows, WholeFile, find_cuts,
};
use vivat_mapreduce::{CsvFields, CsvHeader};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

const MIB: u64 = 1 << 20;

/// An object in memory that counts the bytes that are read.
#[derive(Debug, Clone)]
struct Object {
    text: Arc<String>,
    read_bytes: Arc<AtomicU64>,
}

impl InputOpener for Object {
    fn open(&self, _: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        Ok(Box::new(self.clone()))
    }
}

impl InputReader for Object {
    fn length(&self) -> Option<u64> {
        Some(self.text.len() as u64)
    }

    fn check(&mut self) -> Result<(), InputError> {
        Ok(())
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let mut rest = &self.text.as_bytes()[usize::try_from(offset).unwrap()..];
        let got = std::io::Read::read(&mut rest, buffer).unwrap();
        self.read_bytes.fetch_add(got as u64, Ordering::Relaxed);
        Ok(got)
    }
}

type Row = Vec<Vec<u8>>;

struct Collected(Vec<Row>);

impl Rows for Collected {
    fn header(&mut self, _: &[Vec<u8>]) -> Result<(), EngineError> {
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, _: u64) -> Result<(), EngineError> {
        self.0.push(fields.iter().map(<[u8]>::to_vec).collect());
        Ok(())
    }
}

struct Table {
    object: Object,
    whole: WholeFile,
    delimiter: &'static str,
}

impl Table {
    /// It has no version, so no task learns from another.
    fn new(rows: &str, delimiter: &'static str) -> Self {
        let object = Object {
            text: Arc::new(format!("one,two\n{rows}").replace(',', delimiter)),
            read_bytes: Arc::default(),
        };
        let file = InputFile {
            path: "s3://bucket/t.csv".to_owned(),
            display: "t.csv".to_owned(),
            bytes: object.text.len() as u64,
            origin: InputOrigin::Remote {
                version: String::new(),
            },
            header: Vec::new(),
            sample: None,
        };
        let whole = WholeFile {
            file,
            opener: Arc::new(object.clone()),
            result: None,
        };
        Self {
            object,
            whole,
            delimiter,
        }
    }

    fn cut(&mut self, split_bytes: u64) -> Vec<u64> {
        let how = (Some(TableFormat::Csv), &Reading::default());
        let cuts = self
            .whole
            .cuts(how, split_bytes, &CancelFlag::default())
            .unwrap();
        // This is what stops a worker of release 0.4.0.
        assert!(CsvHeader::parse(&self.whole.file.header, true).is_err());
        cuts
    }

    fn cut_for_maps(&mut self, starts: Option<CsvStarts>, blocks: BlockEnds<'_>) -> Vec<u64> {
        let options = CutOptions {
            input: InputOptions {
                format: InputFormat::Csv,
                reading: &Reading::default(),
            },
            split_bytes: 10_000,
            multiline: true,
            splits_dialects: true,
            starts,
        };
        let file = &mut self.whole.file;
        let cuts = find_cuts(file, &self.object, options, blocks, &|| false).unwrap();
        cuts.into_offsets(file.bytes, blocks.offsets, options.split_bytes)
    }

    fn split(&self, range: Range<u64>, may_guess: bool) -> FileSplit {
        FileSplit {
            whole: self.whole.clone(),
            range,
            reading: Reading::default(),
            may_guess,
        }
    }

    fn read(&self, cuts: &[u64], may_guess: bool) -> Result<Vec<Row>, EngineError> {
        let (mut rows, mut start) = (Collected(Vec::new()), 0);
        for end in cuts.iter().copied().chain([self.whole.file.bytes]) {
            self.split(start..end, may_guess).rows(&mut rows)?;
            start = end;
        }
        Ok(rows.0)
    }

    fn plain_rows(&self) -> Vec<Row> {
        csv::ReaderBuilder::new()
            .delimiter(self.delimiter.as_bytes()[0])
            .from_reader(self.object.text.as_bytes())
            .byte_records()
            .map(|record| record.unwrap().iter().map(<[u8]>::to_vec).collect())
            .collect()
    }

    fn take_read_bytes(&self) -> u64 {
        self.object.read_bytes.swap(0, Ordering::Relaxed)
    }
}

/// Returns rows without quotes, of 1,000 bytes each.
fn plain(rows: usize) -> String {
    format!("x,{}\n", "y".repeat(997)).repeat(rows)
}

fn seeded(random: &mut SplitMix64, rows: usize) -> String {
    let mut pick = |choices: &[&'static str]| {
        choices[usize::try_from(random.below(choices.len() as u64)).unwrap()]
    };
    let mut text = String::new();
    for _ in 0..rows {
        text += pick(&["a", "b\"", "\"\n\"", "\"c,\""]);
        text += ",\"";
        for _ in 0..3 {
            text += pick(&["", "d", "\n", "\r\n", ",", "\"\"", "\ne,f\n"]);
        }
        text += pick(&["\"\n", "\"\r\n", "\"\n\n"]);
    }
    text
}

fn is_wrong_guess<T>(result: &Result<T, EngineError>) -> bool {
    matches!(result, Err(EngineError::WrongGuess { .. }))
}

#[test]
fn seeded_table_cut_at_every_offset_gives_the_rows_of_a_plain_reader() {
    let mut wrong_guesses = 0;
    for seed in 0..12_u8 {
        let rows = seeded(&mut SplitMix64(seed.into()), 8);
        // Far from the header, a task must tell from the quotes alone where it is.
        let (before, rows) = match seed % 3 {
            0 => (String::new(), rows),
            1 => (plain(17), rows),
            _ => (format!("x,\"{}", plain(17)), format!("g,h\n\"\n{rows}")),
        };
        let delimiter = [",", ";"][usize::from(seed % 2)];
        let mut table = Table::new(&format!("{before}{}", rows.trim_end()), delimiter);
        table.cut(1);
        let expected = table.plain_rows();
        let cuts = Vec::from_iter(before.len() as u64 + 1..table.whole.file.bytes);

        for cuts in cuts.chunks(1).chain([cuts.as_slice()]) {
            assert_eq!(
                table.read(cuts, false).unwrap(),
                expected,
                "seed {seed}, {cuts:?}"
            );
            let guessed = table.read(cuts, true);
            if is_wrong_guess(&guessed) {
                wrong_guesses += 1;
            } else {
                assert_eq!(guessed.unwrap(), expected, "seed {seed}, {cuts:?}");
            }
        }
    }
    assert!(wrong_guesses > 0);
}

#[test]
fn plan_reads_at_most_one_mib_however_many_splits_it_has() {
    let rows = plain(4_000);
    for delimiter in [",", ";"] {
        let mut table = Table::new(&rows, delimiter);
        assert_eq!(table.cut(1_000).len(), 4_000);
        assert!(table.take_read_bytes() <= MIB);
    }
    let offsets = Vec::from_iter((8..4_000_000).step_by(10_000));
    for end_csv in [false, true] {
        let mut table = Table::new(&rows, ",");
        let blocks = BlockEnds {
            offsets: &offsets,
            end_csv,
        };
        let cuts = table.cut_for_maps(Some(CsvStarts::Confirmed), blocks);
        assert_eq!(cuts.len(), 400);
        assert!(table.take_read_bytes() <= MIB);
        assert_eq!(table.read(&cuts[..20], false).unwrap().len(), 4_000);
    }
}

#[test]
fn tiny_split_size_gives_about_one_split_for_each_record() {
    let cuts = Table::new(&plain(200), ",").cut(1);
    assert!(cuts.len().abs_diff(200) < 5, "{}", cuts.len());
}

#[test]
fn tasks_read_hardly_more_than_an_ordinary_table() {
    let text = "y".repeat(990);
    for (row, may_guess) in [
        (format!("x,{text}\n"), true),
        (format!("\"\",{text}\n"), true),
        (format!("x,\"{text}\n\"\n"), true),
        (format!("x,\"a\n{text}\"\n"), true),
        (format!("x,\"a\n{text}\"\n"), false),
    ] {
        let mut table = Table::new(&row.repeat(4_000), ",");
        let cuts = table.cut(MIB);
        table.take_read_bytes();
        assert_eq!(table.read(&cuts, may_guess).unwrap().len(), 4_000);
        assert!(
            table.take_read_bytes() < table.whole.file.bytes / 100 * 104,
            "{row}"
        );
    }
}

#[test]
fn task_confirms_its_start_from_where_an_earlier_one_has_ended() {
    let mut table = Table::new(&plain(8_000), ",");
    table.whole.file.origin = InputOrigin::Remote {
        version: "first".to_owned(),
    };
    let cuts = table.cut(MIB);
    assert_eq!(table.read(&cuts, false).unwrap().len(), 8_000);
    assert!(table.take_read_bytes() < table.whole.file.bytes + MIB);
}

#[test]
fn error_behind_a_wrong_guess_does_not_count() {
    for delimiter in [",", ";"] {
        let rows = format!("{0}x,\"{0}a,b,c\n\"\n{0}a,b,c\n", plain(100));
        let mut table = Table::new(&rows, delimiter);
        table.cut(1_000);
        let rows = &mut Collected(Vec::new());
        assert!(is_wrong_guess(
            &table.split(150_000..250_000, true).rows(rows)
        ));
        assert!(is_wrong_guess(&table.split(0..150_000, true).confirm_end()));
        table.split(150_000..250_000, false).rows(rows).unwrap();

        let last = table.split(250_000..table.whole.file.bytes, true);
        let message = last.rows(rows).unwrap_err().to_string();
        assert!(message.contains("line 304"), "{message}");
    }
}

#[test]
fn no_task_reads_back_much_further_than_the_longest_record() {
    let mut table = Table::new(&format!("{}x,\"{}", plain(100), plain(150_000)), ",");
    table.cut(MIB);
    table.take_read_bytes();
    let rows = &mut Collected(Vec::new());
    table.split(140 * MIB..141 * MIB, false).rows(rows).unwrap();
    assert!(table.take_read_bytes() < 72 * MIB);

    // Those were no true records, so the job must fail.
    let error = table.split(50_000..MIB, false).rows(rows).unwrap_err();
    let problem = InputProblem::RecordTooLong {
        offset: 100_008,
        bytes_max: 64 << 20,
    };
    assert_eq!(error.to_string(), format!("input t.csv: {problem}"));
}

#[test]
fn plan_for_older_workers_cuts_on_the_line_ends_of_records() {
    for delimiter in [",", ";"] {
        let mut table = Table::new(&format!("{0}x,\"{0}\"\n{0}", plain(25)), delimiter);
        let cuts = table.cut_for_maps(None, BlockEnds::default());
        assert_eq!(cuts, [10_007, 20_007, 50_012, 60_012, 70_012]);
        assert!(!vivat_engine::reads_around_splits(&table.whole.file));
        assert_eq!(table.read(&cuts, false).unwrap(), table.plain_rows());
    }
}
