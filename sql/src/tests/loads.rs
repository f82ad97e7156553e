//! Loading files one by one gives the rows of loading them together, or stops and names the file
//! and the column.

use std::fs;

use vivat_engine::LoadSource;
use vivat_testkit::dice::Dice;
use vivat_testkit::seeds::of_simulation;

use super::{Files, ONE_TASK};
use crate::dialect::syntax::Catalog;

/// `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED` the first.
const SEEDS: u64 = 6;
/// Stands for a record or a file that lacks the column.
const ABSENT: &str = "absent";
const OF_NUMBERS: &[&str] = &[
    "cast(v / 1000 as double)",
    "cast(v as decimal(12, 3))",
    "try_cast(v as double)",
    "cast(v as text)",
    "'#' || v",
];
/// A suffix, values that a column may have there, and what a query may do with them.
const KINDS: [(&str, &[&str], &[&str]); 6] = [
    (
        "csv",
        &["900", "2.1", "2.10", "beta", "", ABSENT],
        OF_NUMBERS,
    ),
    ("csv", &["1.200", "1.234,50", "7", "3,5", "2.5"], OF_NUMBERS),
    (
        "csv",
        &["A7", "15", "007", ""],
        &["coalesce(v, 'none')", "cast(v as text)"],
    ),
    (
        "csv",
        &["31/01/2026", "02/03/2026", "01/31/2026", "2026-04-05"],
        &["cast(v as date)", "try_cast(v as date)"],
    ),
    (
        "jsonl",
        &["900", "1500.5", "0.25", "null", ABSENT],
        OF_NUMBERS,
    ),
    (
        "jsonl",
        &[r#"{"a":1.5}"#, r#"{"a":900}"#, r#"{"b":1}"#, "{}", ABSENT],
        &["cast(v.a / 1000 as double)"],
    ),
];

/// Loads files, and keeps what a ledger would.
struct Source(Files);

impl Source {
    fn new() -> Self {
        let mut files = Files::new(&[]);
        files.target.source = Some(LoadSource {
            name: super::query_of("from 'in'", Catalog::default())
                .unwrap()
                .names
                .remove(0),
            ..LoadSource::default()
        });
        Self(files)
    }

    /// Returns the rows of the new files, without a header.
    fn load(&mut self, columns: &str, new: &[(String, String)]) -> Result<String, String> {
        let files = &mut self.0;
        for (name, text) in new {
            files.put(name, text);
        }
        let rows = files.run_in(ONE_TASK, &format!("select {columns} from 'in'"), "csv");
        fs::remove_dir_all(files.dir.path().join("in")).unwrap();

        let rows = String::from_utf8(rows.map_err(|error| error.to_string())?).unwrap();
        files.target.source.as_mut().unwrap().columns =
            Some(files.ran.take().source.unwrap().columns);
        Ok(rows.split_once('\n').unwrap().1.to_owned())
    }
}

fn file(id: usize, suffix: &str, value: &str) -> (String, String) {
    let text = match (suffix, value) {
        ("csv", ABSENT) => format!("id;k\n{id};x\n"),
        ("csv", _) => format!("id;k;v\n{id};x;{value}\n"),
        (_, ABSENT) => format!("{{\"id\":{id}}}\n"),
        (_, _) => format!("{{\"id\":{id},\"v\":{value}}}\n"),
    };
    (format!("in/{id}.{suffix}"), text)
}

#[test]
fn files_that_come_one_by_one_give_the_rows_of_all_together_or_stop_by_name() {
    for seed in of_simulation(SEEDS) {
        let mut dice = Dice::new(seed);
        let (suffix, values, uses) = dice.pick(&KINDS).unwrap();
        let columns = format!("id, {} as x", dice.pick(uses).unwrap());
        let (mut source, mut arrived, mut table) = (Source::new(), Vec::new(), String::new());

        for id in 0..4 {
            let new = [file(id, suffix, dice.pick(values).unwrap())];
            arrived.extend(new.clone());
            let together = Source::new().load(&columns, &arrived);
            let case = format!("seed {seed}: {columns} of {arrived:?}");
            match source.load(&columns, &new) {
                Ok(rows) => {
                    table += &rows;
                    assert_eq!(Ok(&table), together.as_ref(), "{case}");
                }
                Err(error) => {
                    let is_named = error.contains(&new[0].0) && error.contains("`v`");
                    assert!(is_named || together.is_err(), "{case}: {error}");
                    arrived.pop();
                }
            }
        }
    }
}

#[test]
fn quiet_hour_is_read_like_a_busy_one_and_a_type_may_widen_under_a_cast() {
    for (suffix, values, column, expected) in [
        (
            "jsonl",
            ["1500.5", "900"],
            "cast(v / 1000 as double)",
            "0.9",
        ),
        ("jsonl", ["\"a\"", ABSENT], "v is null", "true"),
        ("csv", ["beta", "2.10"], "cast(v as text)", "2.10"),
        ("csv", ["A7", "15"], "coalesce(v, 'none')", "15"),
        (
            "csv",
            ["1.234,50", "1.200"],
            "cast(v as decimal(9, 2))",
            "1200.00",
        ),
        (
            "csv",
            ["31/01/2026", "02/03/2026"],
            "cast(v as date)",
            "2026-03-02",
        ),
        ("csv", ["9", "9.99"], "cast(v as decimal(9, 2))", "9.99"),
        (
            "csv",
            ["9", "total"],
            "try_cast(v as bigint) is null",
            "true",
        ),
    ] {
        let mut source = Source::new();
        let [_, last] = values.map(|value| source.load(column, &[file(0, suffix, value)]).unwrap());
        assert_eq!(last.trim(), expected, "{values:?}");
    }
}

#[test]
fn file_that_would_change_loaded_rows_or_has_no_known_column_is_named_among_others() {
    let columns = "cast(v as double)";
    let foreign = |text: &str| ("in/2.csv".to_owned(), text.to_owned());
    for (bad, problem) in [
        (file(2, "csv", "1.234,50"), "changes column `v`"),
        (foreign("3,q\n4,r\n"), "none of the columns"),
        (foreign("Bad Gateway\ntry again\n"), "none of the columns"),
    ] {
        let mut source = Source::new();
        source.load(columns, &[file(0, "csv", "1.200")]).unwrap();
        let new = [file(1, "csv", "5"), bad, file(3, "csv", "6")];
        let error = source.load(columns, &new).unwrap_err();
        assert!(
            error.contains("in/2.csv") && error.contains(problem),
            "{error}"
        );
    }
}
