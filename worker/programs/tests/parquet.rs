//! Questions about Parquet files, whose rows reach `group-by` without becoming CSV. The answers are
//! those for the same table as CSV.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;
use std::fs;

use vivat_engine::local::{self, LocalOptions};
use vivat_engine::{
    EngineError, InputOptions, LocalFiles, SegmentCompression, TableOutput, write_as_read,
    write_table,
};
use vivat_mapreduce::SideFiles;
use vivat_programs::{find, validate_parameters};
use vivat_shared::job::InputFormat;
use vivat_shared::reading::{Reading, TableFormat};

/// Four rows in two row groups, with all types that pyarrow writes.
const TYPES: &[u8] = include_bytes!("../../engine/tests/samples/types.parquet");

fn parquet() -> Reading {
    Reading {
        table: TableFormat::Parquet,
        ..Reading::default()
    }
}

/// Returns a table of Parquet as CSV.
fn as_csv(table: &[u8]) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let [path, copy] = ["table", "copy"].map(|name| directory.path().join(name));
    fs::write(&path, table).unwrap();
    let file = LocalFiles::describe(&path, "table").unwrap();
    let options = InputOptions {
        format: InputFormat::Csv,
        reading: &parquet(),
    };
    assert!(write_as_read(&file, &LocalFiles, options, &copy).unwrap());
    fs::read(copy).unwrap()
}

/// Returns a table of CSV as Parquet.
fn as_parquet(table: &str) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    fs::write(&path, table).unwrap();
    let mut out = Vec::new();
    write_table(&[path], TableOutput::Parquet, &mut out).unwrap();
    out
}

fn grouped(
    (table, reading): (&[u8], &Reading),
    parameters: &[(&str, &str)],
    split_bytes: u64,
) -> Result<String, EngineError> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("table");
    fs::write(&path, table).unwrap();
    let given = parameters.iter();
    let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let entry = find("group-by").unwrap();
    let checked = validate_parameters(entry, &given.collect::<BTreeMap<_, _>>()).unwrap();
    let program = (entry.build)(&checked).unwrap_or_else(|error| panic!("{error}"));
    let mut parameters = checked.to_map();
    reading.add_to(&mut parameters);
    let options = LocalOptions {
        side_files: SideFiles::default(),
        format: InputFormat::Csv,
        split_bytes,
        reducers: 1,
        memory_bytes: 1 << 20,
        compression: SegmentCompression::default(),
        skipped_max: 0,
        parameters,
    };
    let mut out = Vec::new();
    let inputs = [(path, "table".to_owned())];
    local::run(
        program.as_ref(),
        &inputs,
        &options,
        directory.path(),
        &mut out,
    )?;
    Ok(String::from_utf8(out).unwrap())
}

/// Checks that a question has the same answer for both forms of a table.
fn check(table: &[u8], questions: &[&[(&str, &str)]], splits: &[u64]) {
    let csv = as_csv(table);
    let plain = Reading {
        as_is: true,
        ..Reading::default()
    };
    for question in questions {
        let expected = grouped((&csv, &plain), question, 1 << 30).unwrap();
        for split_bytes in splits {
            let found = grouped((table, &parquet()), question, *split_bytes).unwrap();
            assert_eq!(found, expected, "{question:?} in splits of {split_bytes}");
        }
    }
}

#[test]
fn every_type_is_grouped_filtered_and_summed_as_in_csv() {
    let questions: &[&[(&str, &str)]] = &[
        &[
            ("key", "ok"),
            ("aggregate", "count, sum(price), max(total)"),
        ],
        &[("key", "name"), ("where", "price > 0")],
        &[("key", "name"), ("where", "name != 'two'")],
        &[("key", "small"), ("where", "name is null")],
        &[("key", "stock"), ("aggregate", "distinct-list(tags)")],
        &[("key", "id"), ("where", "{by.age} = 7 or {by.name} = 'Bo'")],
        &[("key", "id"), ("where", "tags like '%a%' and price > 1")],
        &[("key", "day, ok"), ("where", "day >= '1970-01-01'")],
        &[
            ("key", "year(day)"),
            (
                "aggregate",
                "min(at), first(name), n = count where small > 0",
            ),
            ("where", "clock < '2000-01-02' and id != 5"),
        ],
        &[("key", "'all'"), ("where", "id < 0 and at > '2026-01-01'")],
        &[("key", "'all'"), ("where", "true")],
        &[("key", "'all'")],
    ];
    check(TYPES, questions, &[1, 100, 1 << 20]);
}

#[test]
fn long_table_is_grouped_as_in_csv_whatever_its_values_are() {
    let cities = [
        "Oslo",
        "\"Bonn, am Rhein\"",
        "",
        "\"a \"\"b\"\"\"",
        "\"two\nlines\"",
        "NA",
    ];
    let mut table = "id,city,price,day,note\n".to_owned();
    for row in 0..3_000_usize {
        let (city, cents) = (cities[row * 7 % 11 % cities.len()], row * 37 % 10_000);
        let price = match row % 5 {
            0 => String::new(),
            _ => format!("{}.{:02}", cents / 100, cents % 100),
        };
        let day = format!("2026-{:02}-{:02}", row / 250 + 1, row % 28 + 1);
        table.push_str(&format!("{row},{city},{price},{day},note {row}\n"));
    }
    let questions: &[&[(&str, &str)]] = &[
        &[("key", "city"), ("aggregate", "count, sum(price)")],
        &[
            ("key", "city"),
            ("aggregate", "count, sum(id), mean(price)"),
            (
                "where",
                "price >= 50 and day between '2026-03-02' and '2026-08-09'",
            ),
        ],
        &[
            ("key", "city"),
            ("where", "note like '%99%' and price < 80"),
        ],
        &[
            ("key", "month(day)"),
            ("where", "city = 'Oslo' and id > price"),
        ],
        &[
            ("key", "city"),
            ("where", "price > 30"),
            ("missing", "50,NA"),
        ],
        &[("key", "city"), ("where", "day > '2027-01-01'")],
        &[("key", "city"), ("where", "id = 2999")],
    ];
    check(&as_parquet(&table), questions, &[3_000, 1 << 30]);
}

#[test]
fn counts_and_sums_are_those_of_csv_across_dictionaries_and_with_very_many_groups() {
    // Two row groups, whose dictionaries have the same texts in another order.
    let mut table = "id,shop,kind,price\n".to_owned();
    for row in 0..132_000_usize {
        let (shop, kind) = (row * 7 % 13, ["a", "", "NA"][row % 3]);
        let price = ["1.5", "", "-2", "0.25", "7"][row % 5];
        table.push_str(&format!("{},{shop},{kind},{price}\n", row % 50_001));
    }
    let sums = ("aggregate", "count, sum(price), mean(shop)");
    let questions: &[&[(&str, &str)]] = &[
        &[("key", "shop, kind"), sums, ("missing", "7")],
        &[("key", "id"), sums, ("where", "shop > 0")],
    ];
    check(&as_parquet(&table), questions, &[1 << 30]);
}

#[test]
fn long_keys_of_several_columns_are_grouped_as_in_csv() {
    let long = "x".repeat(2_000);
    let rows = (0..60).map(|row| format!("{long}{},{}\n", row % 2, row % 3));
    let table = as_parquet(&format!("text,kind\n{}", rows.collect::<String>()));
    check(&table, &[&[("key", "text, kind")]], &[1 << 30]);
}

#[test]
fn row_with_a_missing_value_still_reaches_the_error_in_a_later_part_of_the_condition() {
    let table = as_parquet("size,low,high\n,1,none of it\n5,1,2\n");
    let question = [("key", "size"), ("where", "size > 0 and low + high > 0")];
    let refused = grouped((&table, &parquet()), &question, 1 << 30).unwrap_err();
    assert!(refused.to_string().contains("none of it"), "{refused}");
}

#[test]
fn text_in_a_column_of_numbers_is_an_error_only_in_a_row_that_is_added_up() {
    let table = as_parquet("kind,amount\na,1\nb,none of it\na,2\n");
    let ask = |condition| {
        let question = [
            ("key", "kind"),
            ("aggregate", "sum(amount)"),
            ("where", condition),
        ];
        grouped((&table, &parquet()), &question, 1 << 30)
    };
    assert_eq!(ask("kind = 'a'").unwrap(), "kind,sum_amount\na,3\n");
    let refused = ask("kind != 'c'").unwrap_err().to_string();
    assert!(
        refused.contains("line 2: ") && refused.contains("none of it"),
        "{refused}"
    );
}

#[test]
fn value_that_does_not_fit_is_told_with_its_row() {
    for (condition, place) in [
        ("name > 5", "line 1: "),
        ("if(small = 127, name, '1') > 5", "line 3: "),
    ] {
        let question = [("key", "ok"), ("where", condition)];
        for split_bytes in [100, 1 << 20] {
            let refused = grouped((TYPES, &parquet()), &question, split_bytes).unwrap_err();
            let refused = refused.to_string();
            let is_told = refused.contains(place) && refused.contains("is not a number");
            assert!(is_told, "{refused}");
        }
    }
}

#[test]
fn missing_column_is_told_without_flags_that_only_csv_has() {
    let table = as_parquet("team,score\nred,1\n");
    let refused = grouped((&table, &parquet()), &[("key", "points")], 1 << 30).unwrap_err();
    let refused = refused.to_string();
    let told = "there is no column `points`, there are: team, score";
    assert!(
        refused.contains(told) && !refused.contains("--skip-lines"),
        "{refused}"
    );
}

#[test]
fn row_group_in_which_no_row_can_fulfil_the_condition_is_not_read() {
    // Row groups have 131,072 rows.
    let rows = (0..131_100).map(|row| format!("{row}\n"));
    let mut table = as_parquet(&format!("id\n{}", rows.collect::<String>()));
    // The first page of the first row group is behind four bytes.
    table[4..100].fill(0xFF);
    for condition in ["id >= 131072", "id > 131071 and id != 7", "131080 = id"] {
        let question = [("key", "'all'"), ("where", condition)];
        let found = grouped((&table, &parquet()), &question, 1 << 30).unwrap();
        let expected = if condition.starts_with("id") {
            ",28\n"
        } else {
            ",1\n"
        };
        assert!(found.ends_with(expected), "{condition}: {found}");
    }
    for condition in ["id >= 131071", "id != 131072"] {
        let question = [("key", "'all'"), ("where", condition)];
        let read = grouped((&table, &parquet()), &question, 1 << 30);
        assert!(read.is_err(), "{condition}: {read:?}");
    }
}

#[test]
fn rows_between_ends_that_mean_missing_values_are_found() {
    let table = "amount,day\n-999,1900-01-01\n5,2026-03-01\n7,2026-08-01\n999,9999-12-31\n";
    let table = as_parquet(table);
    for (condition, count) in [
        ("amount < 10", Some(2)),
        ("amount > 3", Some(2)),
        ("amount between 5 and 6", Some(1)),
        ("amount = 7", Some(1)),
        ("amount > 900", None),
        ("day < '2026-06-01'", Some(1)),
        ("day >= '2026-06-01'", Some(1)),
    ] {
        let question = [
            ("key", "'all'"),
            ("where", condition),
            ("missing", "-999,999,1900-01-01,9999-12-31"),
        ];
        let found = grouped((&table, &parquet()), &question, 1 << 30).unwrap();
        let group = count.map(|count| format!("all,{count}\n"));
        let expected = format!("'all',count\n{}", group.unwrap_or_default());
        assert_eq!(found, expected, "{condition}");
    }
}
