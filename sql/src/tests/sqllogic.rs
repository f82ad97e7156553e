//! Runs the sqllogictest files of `slt/` over the tables beside them, in one task and with tiny
//! splits.
//!
//! DuckDB must give the same rows, unless a record has `skipif duckdb`. `skipif datafusion` marks
//! a query that one of our rules corrects. DataFusion alone must give other rows, or the error
//! that follows after `#`. So the test tells when the rule can go.

use std::fs;
use std::path::Path;

use datafusion::arrow::util::display::array_value_to_string;
use datafusion::error::Result;
use datafusion::prelude::{SessionConfig, SessionContext};

use super::witness::{Answer, DuckDb, lines};
use super::{Files, ONE_TASK};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/slt");
const SPLIT_BYTES: u64 = 16;

struct Record<'t> {
    skips: Vec<&'t str>,
    /// The line that begins with `query`.
    header: &'t str,
    query: String,
    rows: Vec<&'t str>,
}

impl<'t> Record<'t> {
    /// Returns `None` for a paragraph of comments.
    fn parse(paragraph: &'t str) -> Option<Self> {
        let mut lines = paragraph
            .lines()
            .skip_while(|line| line.starts_with('#'))
            .peekable();
        let skips =
            std::iter::from_fn(|| lines.next_if(|line| line.starts_with("skipif "))).collect();
        let header = lines.next()?;
        assert!(header.starts_with("query"), "{paragraph}");
        let query: Vec<_> = lines.by_ref().take_while(|line| *line != "----").collect();
        Some(Self {
            skips,
            header,
            query: query.join("\n"),
            rows: lines.collect(),
        })
    }

    fn error(&self) -> Option<&str> {
        self.header.strip_prefix("query error ")
    }

    /// Returns what is wrong, if DataFusion alone does not fail in the way that the record says.
    fn check_datafusion(&self) -> Option<String> {
        let comment = self
            .skips
            .iter()
            .find_map(|skip| skip.strip_prefix("skipif datafusion"))?;
        let answer = datafusion_alone(&self.query).map_err(|error| error.to_string());
        let is_as_recorded = match (&answer, comment.strip_prefix(" # ")) {
            (Ok(_), None) => !self.accepts(&answer),
            (Err(message), Some(expected)) => message.contains(expected),
            (Ok(_), Some(_)) | (Err(_), None) => false,
        };
        (!is_as_recorded)
            .then(|| format!("DataFusion alone may need no rule, or another: {answer:?}"))
    }

    fn accepts(&self, answer: &Answer) -> bool {
        match (answer.clone(), self.error()) {
            (Ok(mut rows), None) => {
                if self.header.ends_with("rowsort") {
                    rows.sort();
                }
                rows == self.rows
            }
            (Err(message), Some(pattern)) => {
                let has_debug_output = ["Span(", "Some(", ": None"]
                    .iter()
                    .any(|part| message.contains(part));
                regex::Regex::new(pattern).unwrap().is_match(&message) && !has_debug_output
            }
            (Ok(_), Some(_)) | (Err(_), None) => false,
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn datafusion_alone(query: &str) -> Result<Vec<String>> {
    let config = SessionConfig::new()
        .with_target_partitions(1)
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
    let files = Files::new(&[]);
    for entry in fs::read_dir(DIRECTORY).unwrap().map(Result::unwrap) {
        files.put(
            entry.file_name().to_str().unwrap(),
            fs::read(entry.path()).unwrap(),
        );
    }
    let mut duckdb = DuckDb::start(files.dir.path());
    let text = fs::read_to_string(Path::new(DIRECTORY).join(name)).unwrap();

    let mut wrong = Vec::new();
    for record in text.split("\n\n").filter_map(Record::parse) {
        let query = &record.query;
        let mut answers = vec![
            ("one task", files.rows(ONE_TASK, query)),
            ("tiny splits", files.rows(SPLIT_BYTES, query)),
        ];
        if record.error().is_none() && !record.skips.contains(&"skipif duckdb") {
            answers.extend(duckdb.as_mut().map(|duckdb| ("DuckDB", duckdb.run(query))));
        }
        if let Some((engine, answer)) = answers.iter().find(|(_, answer)| !record.accepts(answer)) {
            wrong.push(format!(
                "{query}\n  {engine}: {answer:?}\n  expected: {:?}",
                record.rows
            ));
        }
        wrong.extend(
            record
                .check_datafusion()
                .map(|problem| format!("{query}\n  {problem}")),
        );
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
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
