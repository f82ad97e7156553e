//! Plans read little, and tasks read all values where types need that.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_engine::{InputError, InputOpener, InputReader, LocalFiles};
use vivat_shared::attempt::InputFile;
use vivat_shared::attempt::counters::MAP_INPUT_RECORDS;
use vivat_shared::details::TerminalResult;
use vivat_shared::table_remark::{TableRemark, Topic};

use super::witness::Witnessed;
use super::{Files, ONE_TASK};

const MIB: u64 = 1 << 20;
const ROWS: u64 = 24_000;

/// How often a file was opened, and how much of it was read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FileUse {
    opens: u64,
    pub(super) bytes: u64,
}

/// Counts the use of each file, by its name.
#[derive(Debug, Clone, Default)]
pub(super) struct Meter(Arc<Mutex<BTreeMap<String, FileUse>>>);

impl Meter {
    pub(super) fn take(&self) -> BTreeMap<String, FileUse> {
        std::mem::take(&mut self.0.lock())
    }
}

impl InputOpener for Meter {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        self.0.lock().entry(file.display.clone()).or_default().opens += 1;
        Ok(Box::new(MeteredReader {
            reader: LocalFiles.open(file)?,
            name: file.display.clone(),
            meter: self.clone(),
        }))
    }
}

#[derive(Debug)]
struct MeteredReader {
    reader: Box<dyn InputReader>,
    name: String,
    meter: Meter,
}

impl InputReader for MeteredReader {
    fn length(&self) -> Option<u64> {
        self.reader.length()
    }

    fn check(&mut self) -> Result<(), InputError> {
        self.reader.check()
    }

    fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> Result<usize, InputError> {
        let bytes = self.reader.read_at(buffer, offset)?;
        self.meter
            .0
            .lock()
            .entry(self.name.clone())
            .or_default()
            .bytes += bytes as u64;
        Ok(bytes)
    }
}

impl Files {
    /// Returns what the plans and the tasks of the last query did with a file.
    fn uses(&self, name: &str) -> [Vec<FileUse>; 2] {
        let ran = self.ran.borrow();
        [&ran.plan_reads, &ran.task_reads].map(|reads| {
            reads
                .iter()
                .filter_map(|files| files.get(name).copied())
                .collect()
        })
    }

    fn read_by_tasks(&self, name: &str) -> u64 {
        self.uses(name)[1].iter().map(|used| used.bytes).sum()
    }

    fn has_remark(&self, topic: Topic) -> bool {
        let ran = self.ran.borrow();
        ran.details
            .all::<TableRemark>()
            .any(|remark| remark.topic() == topic)
    }
}

/// Returns tables of 3 MiB. Only the last row has a value in `empty`, and places in `late`.
fn large_tables() -> Files {
    let name = "x".repeat(120);
    let rows = format!("1,3,,$5,{name}\n").repeat(usize::try_from(ROWS - 1).unwrap());
    let csv = format!("one,late,empty,price,name\n{rows}1,0.5,7,$0.25,y\n");
    let objects = format!("{{\"one\":1,\"empty\":null,\"name\":\"{name}\"}}\n")
        .repeat(usize::try_from(ROWS - 1).unwrap());
    Files::new(&[
        ("t.csv", &csv),
        ("t.tsv", &csv.replace(',', "\t")),
        ("t.jsonl", &(objects + "{\"one\":1,\"empty\":7}\n")),
    ])
}

#[test]
fn plan_reads_at_most_1_mib_of_a_file_and_surveys_only_for_columns_in_use() {
    let files = large_tables();
    let subquery = "select count(*) s from 't.csv' a \
        where exists (select 1 from 't.csv' b where b.one = a.one and name = 'y')";
    for (query, expected, surveys) in [
        ("select sum(one) s from 't.csv'", "s|24000", 0),
        ("select sum(one) s from (from 't.tsv')", "s|24000", 0),
        ("select sum(one) s from 't.jsonl'", "s|24000", 0),
        (subquery, "s|24000", 0),
        ("select max(EMPTY) / 2 s from 't.csv'", "s|3", 1),
        (
            "select arrow_typeof(max(empty)) s from 't.jsonl'",
            "s|Int64",
            1,
        ),
        (
            "select arrow_typeof(max(empty)) s from 't.tsv' where false",
            "s|Int64",
            1,
        ),
        ("select sum(price) s from 't.csv'", "s|119995.25", 1),
        ("select sum(late) s from 't.csv'", "s|71997.5", 1),
        ("select late from 't.csv' limit 2", "late|3.0|3.0", 1),
        ("select min(6 / (late / 4))::int s from 't.csv'", "s|8", 1),
    ] {
        assert_eq!(files.answer(MIB, query), expected, "{query}");
        let ran = files.ran.borrow();
        assert_eq!(ran.surveys.len(), surveys, "{query}");
        assert!(
            ran.surveys.iter().all(|tasks| *tasks >= files.slots),
            "{query}"
        );
        assert_eq!(ran.counters[MAP_INPUT_RECORDS], ROWS, "{query}");
        let reads = ran.plan_reads.iter().flat_map(BTreeMap::values);
        let most = reads.map(|used| used.bytes).max().unwrap();
        assert!(most <= MIB, "{query}: {most}");
    }
}

#[test]
fn describe_gives_the_same_types_with_surveys_and_without() {
    let mut files = large_tables();
    let described = files.answer(MIB, "describe 't.csv'");
    assert!(
        described.contains("empty,Int64") && described.contains("late,\"Decimal"),
        "{described}"
    );
    assert_eq!(files.answer(ONE_TASK, "describe 't.csv'"), described);
    assert!(files.uses("t.csv")[0].iter().all(|used| used.bytes <= MIB));

    // A plan that may start no further survey still uses the earlier ones.
    files.surveys_max = 1;
    assert_eq!(files.answer(MIB, "describe 't.csv'"), described);
    assert!(files.uses("t.csv")[0].iter().all(|used| used.bytes <= MIB));

    files.surveys_max = 0;
    assert_eq!(files.answer(MIB, "describe 't.csv'"), described);
    assert_eq!(files.read_by_tasks("t.csv"), 0);
}

#[test]
fn only_a_plain_limit_for_a_terminal_answers_from_the_first_records_and_says_so() {
    let mut files = large_tables();
    assert_eq!(
        files.answer(MIB, "select price from 't.csv' limit 1"),
        "price|$5"
    );
    assert!(files.read_by_tasks("t.csv") < MIB, "a text stays a text");
    assert!(!files.has_remark(Topic::FirstRecords));

    files.details.add(&TerminalResult {});
    files.put(
        "near.csv",
        format!("late\n{}0.5\n", "3\n".repeat(1_500)) + &"3\n".repeat(300_000),
    );
    for (query, expected, is_look) in [
        (
            "select late l, empty from 't.csv' limit 2 offset 1",
            "l,empty|3,|3,",
            true,
        ),
        ("from 'near.csv' limit 1", "late|3", true),
        ("from 'near.csv' limit 2 offset 1499", "late|3.0|0.5", false),
        ("select -late l from 't.csv' limit 1", "l|-3.0", false),
        (
            "select late from 't.csv' where one = 1 limit 1",
            "late|3.0",
            false,
        ),
    ] {
        assert_eq!(files.answer(MIB, query), expected, "{query}");
        assert_eq!(files.has_remark(Topic::FirstRecords), is_look, "{query}");
        assert_eq!(files.ran.borrow().surveys.is_empty(), is_look, "{query}");
        assert!(!is_look || files.read_by_tasks("t.csv") < MIB, "{query}");
    }
}

#[test]
fn look_says_that_it_has_skipped_a_title() {
    let table = format!("Sales\n\nn,name\n{}", "3,a long name\n".repeat(50_000));
    let files = Files::new(&[("t.csv", &table)]);
    assert_eq!(
        files.answer(MIB, "select name from 't.csv' limit 1"),
        "name|a long name"
    );
    assert!(files.ran.borrow().surveys.is_empty() && files.has_remark(Topic::Title));
}

/// The answers are those of release 0.4.0.
#[test]
fn skipped_files_of_a_table_with_an_empty_column_still_decide_the_types() {
    let rows = format!("n,empty\n{}", "3,\n".repeat(2_000));
    let files = Files::new(&[
        ("t/day=1/a.csv", &rows),
        ("t/day=2/a.csv", &format!("{rows}0.5,\n")),
    ]);
    files.gives("select max(n) / 2 m from 't' where day = 1", "m|1.50000");
    files.gives("select coalesce(max(n), 1) m from 't' where false", "m|1.0");
}

#[test]
fn late_type_in_one_table_has_no_other_table_read_again() {
    let files = large_tables();
    let query = "select (select sum(one) from 't.tsv') + sum(late) s from 't.csv'";
    assert_eq!(files.answer(MIB, query), "s|95997.5");
    let ran = files.ran.borrow();
    let by_survey = &ran.task_reads[1];
    assert!(by_survey.contains_key("t.csv") && !by_survey.contains_key("t.tsv"));
    assert!(
        ran.keys[0].iter().any(|key| ran.keys[1].contains(key)),
        "no stage is kept"
    );
}

#[test]
fn files_that_change_after_a_survey_are_read_again_as_far_as_they_have_changed() {
    let mut files = large_tables();
    files.after_survey = |files| {
        let path = files.dir.path().join("t.csv");
        let mut log = std::fs::File::options().append(true).open(path).unwrap();
        let places = "5".repeat(files.ran.borrow().surveys.len());
        writeln!(log, "1,1,0.{places},$1,z").unwrap();
    };
    assert_eq!(
        files.answer(MIB, "select sum(empty) s from 't.csv'"),
        "s|8.05"
    );
    assert_eq!(files.ran.borrow().counters[MAP_INPUT_RECORDS], ROWS + 2);
    let [first, second, _scan] = files.uses("t.csv")[1][..] else {
        panic!("{:?}", files.ran);
    };
    assert!(second.bytes < first.bytes / 2, "{first:?}, {second:?}");
    let [by_plans, _] = files.uses("t.csv");
    assert_eq!(by_plans[1].opens, by_plans[0].opens + 1, "{by_plans:?}");

    files.after_survey = |files| {
        let text = std::fs::read_to_string(files.dir.path().join("t.tsv")).unwrap();
        let (front, rest) = text.split_at(text.len() / 8);
        if files.ran.borrow().surveys.len() == 1 {
            files.put(
                "t.tsv",
                front.to_owned() + &rest.replacen("\t\t", "\t0.25\t", 1),
            );
        }
    };
    assert_eq!(
        files.answer(MIB, "select sum(empty) s from 't.tsv'"),
        "s|7.25"
    );
}

#[test]
fn tasks_share_the_footers_of_many_files_and_open_a_skipped_one_once() {
    let files = Files::new(&[]);
    let usual = files
        .run("select 1::int a, [{'s': 'x'}] l", "parquet")
        .unwrap();
    (100..400).for_each(|day| files.put(&format!("t/day={day}/p.parquet"), &usual));
    files.save(
        "t/day=399/p.parquet",
        "parquet",
        "select 0.5::double a, 'x' b",
    );

    let query = "select a, b, l[1]['s'] s from 't' where day = 107";
    assert_eq!(files.answer(MIB, query), "a,b,s|1.0,,x");
    assert_eq!(files.ran.borrow().surveys, [files.slots]);
    for day in (100..400).filter(|day| *day != 107) {
        let [by_plans, by_tasks] = files.uses(&format!("t/day={day}/p.parquet"));
        assert!(by_plans.is_empty());
        assert_eq!(by_tasks.iter().map(|used| used.opens).sum::<u64>(), 1);
    }

    files.put("t/day=300/p.parquet", "a,b\n1,2\n");
    files.refuses(query, "is csv");
}

#[test]
fn tasks_of_a_process_read_the_footer_of_a_file_once() {
    let table = "create table t as select range id, hash(range) noise from range(40000);
        copy t to 't.parquet' (row_group_size 2048)";
    let Some(mut both) = Witnessed::new(table, "create view t as from 't.parquet';") else {
        return;
    };
    both.agrees(16 << 10, "select count(noise) from t where id = 5");

    // The first task probes and scans. The footer tells the others that they have no such row.
    let [_, by_tasks] = both.files.uses("t.parquet");
    assert!(both.files.ran.borrow().tasks[0] > 2);
    // Each read of the footer takes the last 64 KiB.
    let bytes: u64 = by_tasks.iter().map(|used| used.bytes).sum();
    assert_eq!(bytes / (64 << 10), 1, "{by_tasks:?}");
}

#[test]
fn column_that_one_of_many_files_lacks_gets_its_remark() {
    let files = Files::new(&[]);
    (100..400).for_each(|number| files.put(&format!("t/{number}.csv"), "a,b\n1,2\n"));
    files.put("t/250.csv", "a\n0.5\n");
    assert_eq!(
        files.answer(MIB, "select sum(a) a, count(b) b from 't'"),
        "a,b|299.5,299"
    );
    assert_eq!(files.ran.borrow().surveys.len(), 1);
    assert!(files.has_remark(Topic::MissingColumn));
}
