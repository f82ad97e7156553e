//! Parses the files of `slt/`. Blank lines separate their paragraphs, and `#` begins a comment.
//!
//! | A paragraph that begins with | Does this |
//! |---|---|
//! | `table NAME.parquet [OPTIONS]` | DuckDB writes the rows of the query below as this table |
//! | `let NAME` | the lines below replace `${NAME}` in all later paragraphs |
//! | `duckdb` | runs the statement below in DuckDB alone |
//! | `default splits SIZE...` | sets the splits of all later records |
//! | anything else | is a record |
//!
//! A record has settings, a header, its query, and after `----` its rows. Without `----`, it has
//! the rows that DuckDB gives, in any order. The header is `query [TYPES] [rowsort]`,
//! `query error PATTERN`, or `plan` for a query that is only explained.
//!
//! | Setting | Meaning |
//! |---|---|
//! | `skipif duckdb` | DuckDB gives other rows |
//! | `skipif datafusion [# ERROR]` | DataFusion alone gives other rows, or this error |
//! | `duckdb reads OLD as NEW` | DuckDB gets the query with this replacement |
//! | `slow` | the record runs only with `VIVAT_ALL_CASES` |
//! | `rules LIST` | the switches of the rules, as in `VIVAT_PLAN_RULES` |
//! | `splits SIZE...` | a run for each size in bytes; with `one`, one task runs the query |
//! | `explain has\|lacks\|COUNT PATTERN` | how often the plan for the first size matches |
//! | `analyze has\|lacks\|COUNT PATTERN` | the same for `explain analyze` |
//! | `explain repeats` | a second plan has the same text |

use std::ops::RangeInclusive;

use regex::Regex;

use crate::tests::ONE_TASK;

const DEFAULT_SPLITS: [u64; 2] = [ONE_TASK, 16];

pub(super) enum Paragraph {
    Table {
        file: String,
        /// Those of DuckDB's `copy`, like `(row_group_size 2048)`.
        options: String,
        query: String,
    },
    ForDuckDb(String),
    Record(Box<Record>),
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) query: String,
    pub(super) expected: Expected,
    pub(super) is_slow: bool,
    pub(super) rules: String,
    pub(super) splits: Vec<u64>,
    pub(super) skips_duckdb: bool,
    /// Pairs of an old and a new text.
    pub(super) duckdb_replacements: Vec<(String, String)>,
    pub(super) datafusion: Option<DataFusionAlone>,
    pub(super) explained: Vec<PlanCheck>,
    pub(super) analyzed: Vec<PlanCheck>,
    pub(super) repeats_plan: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) enum Expected {
    Rows(Vec<String>),
    SortedRows(Vec<String>),
    RowsOfDuckDb,
    Error(Regex),
    /// The query does not run.
    #[default]
    OnlyPlan,
}

/// What DataFusion does without our passes.
pub(super) enum DataFusionAlone {
    GivesOtherRows,
    Fails(String),
}

#[derive(Debug)]
pub(super) struct PlanCheck {
    pub(super) pattern: Regex,
    pub(super) matches: RangeInclusive<usize>,
}

pub(super) fn parse(text: &str) -> Vec<Paragraph> {
    let mut paragraphs = Vec::new();
    let mut definitions: Vec<(String, String)> = Vec::new();
    let mut splits = DEFAULT_SPLITS.to_vec();
    for paragraph in text.split("\n\n") {
        let mut paragraph = paragraph.to_owned();
        for (name, text) in &definitions {
            paragraph = paragraph.replace(name, text);
        }
        let lines = paragraph.lines().skip_while(|line| line.starts_with('#'));
        let lines: Vec<&str> = lines.collect();
        let Some((first, rest)) = lines.split_first() else {
            continue;
        };

        if let Some(name) = first.strip_prefix("let ") {
            definitions.push((format!("${{{name}}}"), rest.join(" ")));
        } else if let Some(sizes) = first.strip_prefix("default splits ") {
            splits = parse_splits(sizes);
        } else if let Some(table) = first.strip_prefix("table ") {
            let (file, options) = table.split_once(' ').unwrap_or((table, ""));
            paragraphs.push(Paragraph::Table {
                file: file.to_owned(),
                options: options.to_owned(),
                query: rest.join("\n"),
            });
        } else if *first == "duckdb" {
            paragraphs.push(Paragraph::ForDuckDb(rest.join("\n")));
        } else {
            paragraphs.push(Paragraph::Record(Box::new(Record::parse(&lines, &splits))));
        }
    }
    paragraphs
}

fn parse_splits(sizes: &str) -> Vec<u64> {
    let parse = |size: &str| match size {
        "one" => ONE_TASK,
        bytes => bytes.parse().unwrap(),
    };
    sizes.split(' ').map(parse).collect()
}

impl Record {
    fn parse(lines: &[&str], splits: &[u64]) -> Self {
        let is_header = |line: &&str| line.starts_with("query") || *line == "plan";
        let header = lines.iter().position(is_header);
        let header = header.unwrap_or_else(|| panic!("no header in {lines:?}"));
        let mut parts = lines[header + 1..].splitn(2, |line| *line == "----");
        let mut record = Self {
            query: parts.next().unwrap().join("\n"),
            expected: Expected::parse(lines[header], parts.next()),
            splits: splits.to_vec(),
            ..Self::default()
        };
        for setting in &lines[..header] {
            record.set(setting);
        }
        record
    }

    fn set(&mut self, setting: &str) {
        match setting.split_once(' ').unwrap_or((setting, "")) {
            ("slow", "") => self.is_slow = true,
            ("rules", list) => list.clone_into(&mut self.rules),
            ("splits", sizes) => self.splits = parse_splits(sizes),
            ("skipif", "duckdb") => self.skips_duckdb = true,
            ("skipif", "datafusion") => self.datafusion = Some(DataFusionAlone::GivesOtherRows),
            ("skipif", rest) if let Some(error) = rest.strip_prefix("datafusion # ") => {
                self.datafusion = Some(DataFusionAlone::Fails(error.to_owned()));
            }
            ("duckdb", rest) if let Some(pair) = rest.strip_prefix("reads ") => {
                let (old, new) = pair.split_once(" as ").unwrap();
                assert!(self.query.contains(old), "{setting}");
                self.duckdb_replacements
                    .push((old.to_owned(), new.to_owned()));
            }
            ("explain", "repeats") => self.repeats_plan = true,
            ("explain", check) => self.explained.push(PlanCheck::parse(check)),
            ("analyze", check) => self.analyzed.push(PlanCheck::parse(check)),
            _ => panic!("unknown setting: {setting}"),
        }
    }

    /// Returns the query with the record's rules, and with a word like `explain` before its last
    /// statement.
    pub(super) fn script(&self, verb: &str) -> String {
        let start = self.query.rfind(";\n").map_or(0, |end| end + 2);
        let (views, last) = self.query.split_at(start);
        let mut last = last.to_owned();
        if !self.rules.is_empty() {
            last = last.replacen(' ', &format!(" /* rules: {} */ ", self.rules), 1);
        }
        format!("{views}{verb}{last}")
    }

    pub(super) fn duckdb_query(&self) -> String {
        let mut query = self.query.clone();
        for (old, new) in &self.duckdb_replacements {
            query = query.replace(old, new);
        }
        query
    }
}

impl Expected {
    fn parse(header: &str, rows: Option<&[&str]>) -> Self {
        if header == "plan" {
            return Self::OnlyPlan;
        }
        if let Some(pattern) = header.strip_prefix("query error ") {
            return Self::Error(Regex::new(pattern).unwrap());
        }
        let Some(rows) = rows else {
            return Self::RowsOfDuckDb;
        };
        let rows = rows.iter().map(|&row| row.to_owned()).collect();
        if header.ends_with("rowsort") {
            Self::SortedRows(rows)
        } else {
            Self::Rows(rows)
        }
    }
}

impl PlanCheck {
    fn parse(check: &str) -> Self {
        let (how_often, pattern) = check.split_once(' ').unwrap();
        let matches = match how_often {
            "has" => 1..=usize::MAX,
            "lacks" => 0..=0,
            count => count.parse().map(|count| count..=count).unwrap(),
        };
        Self {
            pattern: Regex::new(pattern).unwrap(),
            matches,
        }
    }
}
