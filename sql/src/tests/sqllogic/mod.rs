//! Runs the sqllogictest files of `slt/` over the tables beside them. [`record`] has their form.
//!
//! DuckDB must give the same rows, unless a record has `skipif duckdb`. `skipif datafusion` marks
//! a query that one of our rules corrects. DataFusion alone must give other rows, or the error
//! that follows after `#`. So the test tells when the rule can go.

mod record;

use std::fs;
use std::path::Path;

use datafusion::arrow::util::display::array_value_to_string;
use datafusion::error::Result;
use datafusion::prelude::{SessionConfig, SessionContext};
use vivat_testkit::seeds::runs_all_cases;

use self::record::{DataFusionAlone, Expected, Paragraph, PlanCheck, Record};
use super::Files;
use super::witness::{Answer, DuckDb, lines};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/slt");

/// The tables of one file, for Vivat and for DuckDB.
struct Runner {
    files: Files,
    duckdb: Option<DuckDb>,
}

impl Runner {
    fn new() -> Self {
        let files = Files::new(&[]);
        for entry in fs::read_dir(DIRECTORY).unwrap().map(Result::unwrap) {
            files.put(
                entry.file_name().to_str().unwrap(),
                fs::read(entry.path()).unwrap(),
            );
        }
        let duckdb = DuckDb::start(files.dir.path());
        Self { files, duckdb }
    }

    /// Returns what is wrong with each record.
    fn run(&mut self, text: &str) -> Vec<String> {
        let mut wrong = Vec::new();
        for paragraph in record::parse(text) {
            match (paragraph, &mut self.duckdb) {
                (Paragraph::Record(record), _) => {
                    if let Err(problem) = self.check(&record) {
                        wrong.push(format!("{}\n  {problem}", record.script("")));
                    }
                }
                // The later records need DuckDB, and the test was reported as skipped.
                (Paragraph::Table { .. } | Paragraph::ForDuckDb(_), None) => break,
                (Paragraph::ForDuckDb(statement), Some(duckdb)) => {
                    duckdb.run(&statement).unwrap();
                }
                (
                    Paragraph::Table {
                        file,
                        options,
                        query,
                    },
                    Some(duckdb),
                ) => {
                    let (name, _suffix) = file.split_once('.').unwrap();
                    let copy = format!("copy ({query}) to '{file}' {options}");
                    let view = format!("create view {name} as from '{file}'");
                    duckdb.run(&format!("{copy}; {view}")).unwrap();
                    self.files.catalog.add(name, &file);
                }
            }
        }
        wrong
    }

    fn check(&mut self, record: &Record) -> Result<(), String> {
        if record.is_slow && !runs_all_cases() {
            return Ok(());
        }
        self.check_rows(record)?;
        self.check_plan(record, "explain ", &record.explained)?;
        self.check_plan(record, "explain analyze ", &record.analyzed)?;
        if record.repeats_plan && self.plan(record, "explain ")? != self.plan(record, "explain ")? {
            return Err("two plans differ".to_owned());
        }
        check_datafusion(record)
    }

    fn check_rows(&mut self, record: &Record) -> Result<(), String> {
        let mut expected = record.expected.clone();
        match (&record.expected, &mut self.duckdb) {
            (Expected::OnlyPlan, _) | (Expected::RowsOfDuckDb, None) => return Ok(()),
            (Expected::RowsOfDuckDb, Some(duckdb)) => {
                let mut rows = duckdb.run(&record.duckdb_query())?;
                rows.sort();
                expected = Expected::SortedRows(rows);
            }
            (Expected::Rows(_) | Expected::SortedRows(_), Some(duckdb)) if !record.skips_duckdb => {
                let answer = duckdb.run(&record.duckdb_query());
                if !accepts(&expected, &answer) {
                    return Err(format!("DuckDB: {answer:?}\n  expected: {expected:?}"));
                }
            }
            (Expected::Rows(_) | Expected::SortedRows(_) | Expected::Error(_), _) => {}
        }

        for &split_bytes in &record.splits {
            let answer = self.files.rows(split_bytes, &record.script(""));
            if !accepts(&expected, &answer) {
                return Err(format!(
                    "splits of {split_bytes}: {answer:?}\n  expected: {expected:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_plan(&self, record: &Record, verb: &str, checks: &[PlanCheck]) -> Result<(), String> {
        if checks.is_empty() {
            return Ok(());
        }
        let plan = self.plan(record, verb)?;
        for check in checks {
            let matches = check.pattern.find_iter(&plan).count();
            if !check.matches.contains(&matches) {
                return Err(format!("{matches} matches, against {check:?}:\n{plan}"));
            }
        }
        Ok(())
    }

    fn plan(&self, record: &Record, verb: &str) -> Result<String, String> {
        let script = record.script(verb);
        match self.files.run_in(record.splits[0], &script, "csv") {
            Ok(plan) => Ok(String::from_utf8(plan).unwrap()),
            Err(error) => Err(format!("{verb}fails: {error}")),
        }
    }
}

fn accepts(expected: &Expected, answer: &Answer) -> bool {
    match (expected, answer) {
        (Expected::Rows(expected), Ok(rows)) => rows == expected,
        (Expected::SortedRows(expected), Ok(rows)) => {
            let mut rows = rows.clone();
            rows.sort();
            rows == *expected
        }
        (Expected::Error(pattern), Err(message)) => {
            let has_debug_output = ["Span(", "Some(", ": None"]
                .iter()
                .any(|part| message.contains(part));
            pattern.is_match(message) && !has_debug_output
        }
        (Expected::Rows(_) | Expected::SortedRows(_), Err(_)) | (Expected::Error(_), Ok(_)) => {
            false
        }
        (Expected::RowsOfDuckDb | Expected::OnlyPlan, _) => panic!("the record needs its rows"),
    }
}

/// Returns an error if DataFusion alone does not fail in the way that the record says.
fn check_datafusion(record: &Record) -> Result<(), String> {
    let Some(recorded) = &record.datafusion else {
        return Ok(());
    };
    let answer = datafusion_alone(&record.query).map_err(|error| error.to_string());
    let is_as_recorded = match (recorded, &answer) {
        (DataFusionAlone::GivesOtherRows, Ok(_)) => !accepts(&record.expected, &answer),
        (DataFusionAlone::Fails(expected), Err(message)) => message.contains(expected),
        (DataFusionAlone::GivesOtherRows, Err(_)) | (DataFusionAlone::Fails(_), Ok(_)) => false,
    };
    if is_as_recorded {
        return Ok(());
    }
    Err(format!(
        "DataFusion alone may need no rule, or another: {answer:?}"
    ))
}

#[tokio::main(flavor = "current_thread")]
async fn datafusion_alone(query: &str) -> Result<Vec<String>> {
    let config = SessionConfig::new()
        .with_target_partitions(1)
        .set_bool("datafusion.optimizer.expand_views_at_output", true)
        .set_bool("datafusion.sql_parser.parse_float_as_decimal", true);
    let session = SessionContext::new_with_config(config);
    for name in ["t.csv", "u.csv"] {
        session
            .register_csv(
                format!("\"{name}\""),
                format!("{DIRECTORY}/{name}"),
                Default::default(),
            )
            .await?;
    }
    session
        .register_json(
            "\"e.json\"",
            format!("{DIRECTORY}/e.json"),
            Default::default(),
        )
        .await?;

    let mut rows = Vec::new();
    for batch in session.sql(query).await?.collect().await? {
        rows.extend((0..batch.num_rows()).map(|row| {
            let columns = batch.columns().iter();
            columns
                .map(|column| {
                    column
                        .is_valid(row)
                        .then(|| array_value_to_string(column, row).unwrap())
                })
                .collect()
        }));
    }
    Ok(lines(rows))
}

fn check(name: &str) {
    let text = fs::read_to_string(Path::new(DIRECTORY).join(name)).unwrap();
    let wrong = Runner::new().run(&text);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn record_with_other_rows_or_another_plan_fails() {
    let mut runner = Runner::new();
    let mut records = vec![
        "query\nselect 1\n----\n2",
        "explain lacks ProjectionExec\nplan\nselect 1",
        "analyze 2 ProjectionExec\nplan\nselect 1",
        "rules joins=off\nquery\nselect 1\n----\n1",
    ];
    if runner.duckdb.is_some() {
        records.push("duckdb reads 1 as 2\nquery\nselect 1");
    }
    for record in records {
        assert_eq!(runner.run(record).len(), 1, "{record}");
    }
}

#[test]
fn datafusion_alone_reads_the_same_tables() {
    let count = datafusion_alone("select count(*) from 't.csv', 'u.csv', 'e.json'");
    assert_eq!(count.unwrap(), ["48"]);
}

#[test]
fn answers_that_datafusion_gets_wrong_are_corrected() {
    check("corrections.slt");
}

#[test]
fn unsound_inferences_of_datafusion_change_no_answer() {
    check("inferences.slt");
}

#[test]
fn names_and_order_are_those_of_duckdb() {
    check("order.slt");
}

#[test]
fn subqueries_look_up_one_value() {
    check("lookups.slt");
}

#[test]
fn modes_and_quantiles_are_those_of_duckdb() {
    check("quantiles.slt");
}

#[test]
fn patterns_split_and_replace_as_in_duckdb() {
    check("regexp.slt");
}

#[test]
fn types_that_meet_lose_nothing() {
    check("coercion.slt");
}

#[test]
fn clauses_are_honoured() {
    check("clauses.slt");
}

#[test]
fn functions_have_the_meaning_of_duckdb() {
    check("functions.slt");
}

#[test]
fn readers_take_the_options_of_duckdb() {
    check("readers.slt");
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    check("refusals.slt");
}

#[test]
fn released_differences_from_duckdb_stay() {
    check("differences.slt");
}

#[test]
fn everyday_queries_over_parquet_have_the_answers_of_duckdb() {
    check("answers.slt");
}

#[test]
fn intervals_of_durations_have_the_parts_of_duckdb() {
    check("durations.slt");
}

#[test]
fn joins_that_are_moved_or_split_keep_their_rows() {
    check("joins.slt");
}

#[test]
fn joins_by_inequalities_search_an_index_and_keep_their_rows() {
    check("ranges.slt");
}

#[test]
fn grouping_sets_and_distinct_counts_keep_their_rows() {
    check("groups.slt");
}

#[test]
fn table_that_is_read_twice_is_shared_for_ties_or_to_save_work() {
    check("shared_with.slt");
}
