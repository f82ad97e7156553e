//! Seeded random queries give the rows that DuckDB gives, in one task, and with tiny splits for
//! few slots or many. The watches that make remarks change none of their answers, and neither do
//! the rules that choose among plans.

use std::sync::LazyLock;

use vivat_testkit::dice::Dice;
use vivat_testkit::seeds::of_simulation;

use super::witness::{Answer, DuckDb};
use super::{Files, ONE_TASK};
use crate::choices::Rule;

/// `VIVAT_SEEDS` sets another number, and `VIVAT_FIRST_SEED` the first.
const SEEDS: u64 = 3;
const QUERIES: usize = 10;
const WATCHED_QUERIES: usize = 6;
static GRAMMAR: LazyLock<String> = LazyLock::new(|| {
    std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/src/tests/queries.grammar"
    ))
    .unwrap()
});
/// The name of each table, and the number of its random rows.
const TABLES: [(&str, u64); 5] = [
    ("a.csv", 30),
    ("b.jsonl", 14),
    ("c.parquet", 24),
    ("d.csv", 3),
    ("empty.parquet", 0),
];

/// Draws a text from a rule of the grammar. Only `depth` more alternatives with `+` may nest.
fn draw(dice: &mut Dice, rule: &str, depth: u64) -> String {
    let (nesting, plain): (Vec<_>, Vec<_>) = GRAMMAR
        .lines()
        .skip_while(|line| line.strip_suffix(':') != Some(rule))
        .skip(1)
        .map_while(|line| line.strip_prefix("  "))
        .partition(|line| line.starts_with("+ "));
    let nests = depth > 0 && !nesting.is_empty() && dice.chance(75);
    let lines = if nests { nesting } else { plain };
    let alternatives: Vec<_> = lines
        .iter()
        .flat_map(|line| line.trim_start_matches("+ ").split(" ; "))
        .collect();
    let chosen = dice
        .pick(&alternatives)
        .unwrap_or_else(|| panic!("there is no rule {rule}"));

    let mut text = String::new();
    for (position, part) in chosen.split(['{', '}']).enumerate() {
        if position % 2 == 0 {
            text.push_str(part);
        } else {
            text.push_str(&draw(dice, part, depth - u64::from(nests)));
        }
    }
    text
}

/// DuckDB keeps the tables in memory under the names of the files that it writes for us.
fn write_tables(dice: &mut Dice, duckdb: &mut DuckDb) {
    for (name, rows) in TABLES {
        let rule = if name.ends_with("parquet") {
            "typed row"
        } else {
            "row"
        };
        let columns = "k bigint, v bigint, s text, p decimal(18, 2), f double, d date";
        let mut script = format!("create or replace table \"{name}\" ({columns});");
        for number in 0..rows {
            let row = draw(dice, if number == 0 { "first row" } else { rule }, 0);
            script.push_str(&format!("insert into \"{name}\" values ({row});"));
        }
        duckdb
            .run(&format!("{script} copy \"{name}\" to '{name}'"))
            .unwrap();
    }
}

#[test]
fn random_queries_give_the_rows_that_duckdb_gives() {
    let mut files = Files::new(&[]);
    let Some(mut duckdb) = DuckDb::start(files.dir.path()) else {
        return;
    };

    let (mut wrong, mut divided, mut with_rows) = (Vec::new(), 0, 0);
    for seed in of_simulation(SEEDS) {
        let mut dice = Dice::new(seed);
        write_tables(&mut dice, &mut duckdb);
        for _ in 0..QUERIES {
            let depth = dice.between(1, 3);
            let query = draw(&mut dice, "statement", depth);
            let expected = duckdb.run(&query);
            // With little memory, tables are hashed that would otherwise be broadcast.
            let tiny = (
                *dice.pick(&[24, 200, 2_000]).unwrap(),
                *dice.pick(&[256 << 20, 4 << 20]).unwrap(),
            );
            files.slots = *dice.pick(&[3, 64]).unwrap();
            for (split_bytes, memory_bytes) in [(ONE_TASK, 256 << 20), tiny] {
                files.memory_bytes = memory_bytes;
                let found = files.rows(split_bytes, &query);
                if found != expected {
                    let difference = first_difference(&found, &expected);
                    wrong.push(format!(
                        "seed {seed}, splits of {split_bytes}: {difference}\n  {query}"
                    ));
                    break;
                }
            }
            divided += usize::from(files.ran.borrow().tasks.len() > 1);
            with_rows += usize::from(expected.is_ok_and(|rows| !rows.is_empty()));
        }
    }

    let all = of_simulation(SEEDS).count() * QUERIES;
    assert!(
        wrong.is_empty(),
        "{} of {all} differ:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    assert!(
        divided * 2 > all && with_rows * 2 > all,
        "{divided} divided, {with_rows} with rows, of {all}"
    );
}

#[test]
fn random_queries_give_those_rows_with_each_rule_on_and_off() {
    let mut files = Files::new(&[]);
    let Some(mut duckdb) = DuckDb::start(files.dir.path()) else {
        return;
    };

    let (mut wrong, mut unreached) = (Vec::new(), Rule::ALL.to_vec());
    for seed in of_simulation(SEEDS) {
        let mut dice = Dice::new(seed);
        write_tables(&mut dice, &mut duckdb);
        for rule in Rule::ALL {
            let depth = dice.between(0, 1);
            let query = draw(&mut dice, &rule.to_string(), depth);
            let expected = duckdb.run(&query);
            let alone = format!("all=off,{rule}=always");
            files.slots = *dice.pick(&[3, 64]).unwrap();
            for (rules, split_bytes) in [
                ("all=off", ONE_TASK),
                (&alone, ONE_TASK),
                ("all=always", 2_000),
            ] {
                let found = files.rows(split_bytes, &with_rules(&query, rules));
                if found != expected {
                    let difference = first_difference(&found, &expected);
                    wrong.push(format!("seed {seed}, {rules}: {difference}\n  {query}"));
                    break;
                }
            }

            if unreached.contains(&rule) {
                let plan =
                    files.answer(ONE_TASK, &format!("explain {}", with_rules(&query, &alone)));
                unreached.retain(|other| !plan.contains(&format!("{other}: ")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(unreached, [], "no query has used these rules");
}

fn with_rules(query: &str, rules: &str) -> String {
    query.replacen(' ', &format!(" /* rules: {rules} */ "), 1)
}

#[test]
fn random_queries_answer_alike_with_and_without_watches() {
    let files = Files::new(&[]);
    let Some(mut duckdb) = DuckDb::start(files.dir.path()) else {
        return;
    };

    let (mut wrong, mut with_rows) = (Vec::new(), 0);
    for seed in of_simulation(SEEDS) {
        let mut dice = Dice::new(seed);
        write_tables(&mut dice, &mut duckdb);
        for _ in 0..WATCHED_QUERIES {
            let depth = dice.between(0, 1);
            let query = draw(&mut dice, "watched statement", depth);
            let split_bytes = *dice.pick(&[ONE_TASK, ONE_TASK, 2_000]).unwrap();
            let watched = files.rows(split_bytes, &query);
            let plain = files.rows(split_bytes, &without_watches(&query));

            // The comment shifts the places that a message names, so only rows are compared.
            if watched.as_ref().ok() != plain.as_ref().ok() {
                let difference = first_difference(&watched, &plain);
                wrong.push(format!(
                    "seed {seed}, splits of {split_bytes}: {difference}\n  {query}"
                ));
            }
            with_rows += usize::from(plain.is_ok_and(|rows| !rows.is_empty()));
        }
    }

    let all = of_simulation(SEEDS).count() * WATCHED_QUERIES;
    assert!(
        wrong.is_empty(),
        "{} of {all} differ:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    assert!(with_rows * 3 > all, "{with_rows} with rows, of {all}");
}

#[test]
fn query_can_be_planned_without_its_watches() {
    let files = Files::new(&[("t.csv", "k,p\n1,1.25\n")]);
    let query = "explain select k / 2, p::numeric from 't.csv'";
    for call in ["divide(", "watch("] {
        assert!(files.answer(ONE_TASK, query).contains(call));
        assert!(
            !files
                .answer(ONE_TASK, &without_watches(query))
                .contains(call)
        );
    }
}

fn without_watches(query: &str) -> String {
    query.replacen(' ', " /* unwatched */ ", 1)
}

fn first_difference(found: &Answer, expected: &Answer) -> String {
    match (found, expected) {
        (_, Err(error)) => format!("the witness fails: {error:?}"),
        (Err(error), _) => format!("{error:?}"),
        (Ok(found), Ok(expected)) => {
            let row = found
                .iter()
                .zip(expected)
                .take_while(|(own, other)| own == other)
                .count();
            let (own, other) = (found.get(row), expected.get(row));
            format!(
                "row {row} of {} is {own:?}; the witness has {other:?} of {}",
                found.len(),
                expected.len()
            )
        }
    }
}
