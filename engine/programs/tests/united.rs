//! Files with different columns are one table, whose columns are matched by name.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;

use vivat_engine::SegmentCompression;
use vivat_local::LocalOptions;
use vivat_mapreduce::SideFiles;
use vivat_programs::{Parameters, expand, find, validate_parameters};
use vivat_shared::attempt::counters;
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::{Reading, TableFormat};

use crate::common::{Inputs, Shape};

const LARGE: usize = 64 << 20;
const ONE: Shape = Shape {
    split_bytes: 7,
    reducers: 1,
    memory_bytes: LARGE,
};

/// A column came in May. April has another order, and June other capitals and no city.
const MONTHS: [(&str, &[u8]); 4] = [
    ("jan.csv", b"id,city,amount\n1,Oslo,5\n2,Rome,7\n"),
    ("apr.csv", b"amount,id,city\r\n3,4,Bonn\r\n"),
    (
        "may.csv",
        b"id,city,amount,shop\n3,\"Bonn, am Rhein\",9,A\n",
    ),
    ("june.csv", b"ID,shop,amount\n5,B,1\n"),
];

/// Returns the output of all steps, after checking that it equals the oracle's in every shape.
fn given(inputs: &Inputs, program: &str, parameters: &[(&str, &str)]) -> String {
    inputs.check_steps(program, parameters, &[1, 20, 1 << 20], &[1, LARGE]);
    let found = inputs.try_steps(program, parameters, ONE, 0).unwrap();
    String::from_utf8(found).unwrap()
}

#[test]
fn sorted_files_have_the_columns_of_all_with_the_new_ones_last() {
    let months = Inputs::named(InputFormat::Csv, &MONTHS);
    let by_record = "id,city,amount,shop\n1,Oslo,5,\n2,Rome,7,\n\
        3,\"Bonn, am Rhein\",9,A\n4,Bonn,3,\n5,,1,B\n";
    assert_eq!(given(&months, "sort", &[]), by_record);
    let by_amount = "id,city,amount,shop\n3,\"Bonn, am Rhein\",9,A\n2,Rome,7,\n1,Oslo,5,\n\
        4,Bonn,3,\n5,,1,B\n";
    let parameters = [("order-by", "amount desc")];
    assert_eq!(given(&months, "sort", &parameters), by_amount);
    let parameters = [("where", "shop is null"), ("csv-column", "city")];
    let found = given(&months, "sort", &parameters);
    let expected = "id,city,amount,shop\n4,Bonn,3,\n1,Oslo,5,\n2,Rome,7,\n";
    assert_eq!(found, expected);
}

#[test]
fn checksum_of_files_is_that_of_the_table_that_they_are_sorted_to() {
    let months = Inputs::named(InputFormat::Csv, &MONTHS);
    let sorted = given(&months, "sort", &[]);
    let sorted = Inputs::named(InputFormat::Csv, &[("sorted.csv", sorted.as_bytes())]);
    let report = |inputs: &Inputs| {
        let report = given(inputs, "validate-sort", &[("must-be-sorted", "false")]);
        let lines = report.lines().filter_map(|line| line.split_once('\t'));
        let lines = lines.map(|(name, value)| (name.to_owned(), value.to_owned()));
        lines.collect::<BTreeMap<String, String>>()
    };
    let (before, after) = (report(&months), report(&sorted));
    assert_eq!(before["checksum"], after["checksum"]);
    assert_eq!(before["records"], "5");
    assert_ne!(before["out-of-order"], "0");
    assert_eq!(after["out-of-order"], "0");
}

#[test]
fn groups_count_a_column_as_missing_in_files_without_it() {
    let months = Inputs::named(InputFormat::Csv, &MONTHS);
    let parameters = [
        ("key", "shop"),
        ("aggregate", "count, sum(amount), max(city)"),
    ];
    let expected = "shop,count,sum_amount,max_city\n,3,15,Rome\nA,1,9,\"Bonn, am Rhein\"\nB,1,1,\n";
    assert_eq!(given(&months, "group-by", &parameters), expected);
}

#[test]
fn repeated_header_of_a_file_with_other_columns_is_no_record() {
    let files: [(&str, &[u8]); 2] = [
        ("jan.csv", b"id,city,amount\n1,Oslo,5\n"),
        ("apr.csv", b"amount,id\n3,4\namount,id\n"),
    ];
    let months = Inputs::named(InputFormat::Csv, &files);
    let parameters = [("key", "city"), ("aggregate", "sum(amount)")];
    let (out, found) = months.run("group-by", &parameters, ONE);
    let text = String::from_utf8(out).unwrap();
    assert_eq!(text, "city,sum_amount\n,3\nOslo,5\n");
    assert_eq!(found[counters::MAP_INPUT_RECORDS], 2);
    assert_eq!(found["map.passed.repeated-header"], 1);
}

#[test]
fn file_without_a_header_is_refused_with_the_columns_of_both_files() {
    let files: [(&str, &[u8]); 2] = [
        ("jan.csv", b"id,city\n1,Oslo\n"),
        ("feb.csv", b"2,Rome\n3,Bonn\n"),
    ];
    let months = Inputs::named(InputFormat::Csv, &files);
    let refused = months.try_steps("sort", &[], ONE, 0).unwrap_err();
    let refused = refused.cause().to_string();
    let told = "it has 2,Rome, jan.csv has id,city";
    assert!(
        refused.contains("feb.csv") && refused.contains(told),
        "{refused}"
    );
}

fn checked(program: &str, parameters: &[(&str, &str)]) -> Parameters {
    let given = parameters.iter();
    let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    validate_parameters(find(program).unwrap(), &given.collect()).unwrap()
}

/// Returns what a program of one step writes for files of JSON lines, or its error.
fn of_json(
    files: &[&str],
    split_bytes: u64,
    program: &str,
    parameters: &[(&str, &str)],
) -> Result<String, String> {
    let directory = tempfile::tempdir().unwrap();
    let mut inputs = Vec::new();
    for (number, text) in files.iter().enumerate() {
        let display = format!("{number}.jsonl");
        let path = directory.path().join(&display);
        std::fs::write(&path, text).unwrap();
        inputs.push((path, display));
    }
    let step = StepSpec {
        parameters: checked(program, parameters).to_map(),
        ..StepSpec::once(program, 1)
    };
    let steps = expand(&step, InputFormat::Csv).unwrap();
    let [step] = steps.as_slice() else {
        panic!("{program} has several steps");
    };
    let entry = find(&step.program).unwrap();
    let checked = validate_parameters(entry, &step.parameters).unwrap();
    let executable = (entry.build)(&checked).unwrap();
    let mut parameters: BTreeMap<String, String> = checked.to_map();
    let reading = Reading {
        table: TableFormat::JsonLines,
        ..Reading::default()
    };
    reading.add_to(&mut parameters);
    let options = LocalOptions {
        side_files: SideFiles::default(),
        format: InputFormat::Csv,
        split_bytes,
        reducers: 1,
        memory_bytes: LARGE,
        compression: SegmentCompression::default(),
        skipped_max: 0,
        parameters,
    };
    let mut out = Vec::new();
    let program = executable.as_ref();
    let ran = vivat_local::run(program, &inputs, &options, directory.path(), &mut out);
    ran.map_err(|error| error.cause().to_string())?;
    Ok(String::from_utf8(out).unwrap())
}

#[test]
fn json_lines_with_different_fields_are_one_table() {
    let files = [
        "{\"id\":1,\"user\":{\"city\":\"Oslo\"}}\n{\"id\":2}\n",
        "{\"shop\":\"A\",\"id\":3}\n",
    ];
    for split_bytes in [1, 9, 1 << 20] {
        let sorted = of_json(&files, split_bytes, "sort", &[]).unwrap();
        assert_eq!(sorted, "id,user.city,shop\n1,Oslo,\n2,,\n3,,A\n");
        let grouped = of_json(&files, split_bytes, "group-by", &[("key", "shop")]).unwrap();
        assert_eq!(grouped, "shop,count\n,2\nA,1\n");
    }
}

#[test]
fn json_record_with_the_names_of_its_fields_as_values_is_a_record() {
    let lines = "{\"id\":\"id\",\"name\":\"name\"}\n{\"id\":\"a\",\"name\":\"b\"}\n";
    for split_bytes in [1, 1 << 20] {
        let sorted = of_json(&[lines], split_bytes, "sort", &[]).unwrap();
        assert_eq!(sorted, "id,name\na,b\nid,name\n");
        let parameters = [("key", "id"), ("aggregate", "max(name)")];
        let grouped = of_json(&[lines], split_bytes, "group-by", &parameters).unwrap();
        assert_eq!(grouped, "id,max_name\na,b\nid,name\n");
    }
}

#[test]
fn field_that_comes_late_is_found_and_one_that_never_comes_is_refused_with_all_others() {
    let early = "{\"zone\":7,\"ms\":1}\n".repeat(20);
    let late = "{\"ms\":2,\"user\":{\"city\":\"Oslo\"}}\n{\"last\":0}\n";
    let whole = format!("{early}{late}");
    for files in [&[whole.as_str()][..], &[early.as_str(), late]] {
        for split_bytes in [1, 30, 1 << 20] {
            let ask = |key| {
                let parameters = [("key", key), ("aggregate", "sum(ms)"), ("where", "ms < 9")];
                of_json(files, split_bytes, "group-by", &parameters)
            };
            let found = ask("user.city").unwrap();
            assert_eq!(found, "user.city,sum_ms\n,20\nOslo,2\n");
            let refused = ask("user.town").unwrap_err();
            let told = "no column `user.town`, there are: zone, ms, user.city, last";
            assert!(refused.contains(told), "{refused}");
        }
    }
}

#[test]
fn late_column_counts_if_its_name_looks_like_an_expression_or_has_the_typed_capitals() {
    let early = "{\"City\":\"Oslo\",\"ms\":1,\"zone\":7}\n".repeat(20);
    for split_bytes in [1, 30, 200, 1 << 20] {
        let ask = |late: &str, key, condition| {
            let text = format!("{early}{late}\n{early}");
            let parameters = [("key", key), ("where", condition)];
            of_json(&[&text], split_bytes, "group-by", &parameters)
        };
        let other = "{\"City\":\"Rome\",\"ms\":2000,\"new\":1}";
        let counted = ask(other, "lower(city)", "ms < 1000").unwrap();
        assert_eq!(counted, "lower(city),count\noslo,40\n");
        let own = ask("{\"lower(city)\":\"x\",\"ms\":1}", "lower(city)", "ms < 9");
        assert_eq!(own.unwrap(), "lower(city),count\n,40\nx,1\n");
        let exact = ask("{\"city\":\"x\",\"ms\":1}", "city", "ms < 9");
        assert_eq!(exact.unwrap(), "city,count\n,40\nx,1\n");
        let refused = ask("{\"1000\":5}", "City", "ms < 1000").unwrap_err();
        assert!(refused.contains("write {1000}"), "{refused}");
    }
}

#[test]
fn line_that_is_no_json_behind_the_last_new_column_is_told_with_its_number() {
    let good = "{\"zone\":7,\"ms\":1}\n".repeat(20);
    let text = format!("{good}{{\"ms\":}}\n{good}");
    for split_bytes in [1, 30, 200, 1 << 20] {
        let refused = of_json(&[&text], split_bytes, "group-by", &[("key", "ms")]).unwrap_err();
        let told = "0.jsonl: line 21: it is not a JSON object: expected value at column";
        assert!(refused.contains(told), "{refused}");
    }
}
