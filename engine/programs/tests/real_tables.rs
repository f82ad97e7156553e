//! Tables as users have them. Each of these once gave a wrong result without an error.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;

use crate::common::{Inputs, Shape};
use vivat_programs::expand;
use vivat_shared::attempt::Counters;
use vivat_shared::job::{InputFormat, StepSpec};

const LARGE: usize = 64 << 20;
/// CSV can be split only at ends of records, which a plan finds. Here there is no plan, so one
/// split holds the whole file.
const ONE: Shape = Shape {
    split_bytes: 1 << 20,
    reducers: 1,
    memory_bytes: LARGE,
};

type Parameters<'a> = &'a [(&'a str, &'a str)];

fn table(text: &str) -> Inputs {
    Inputs::named(InputFormat::Csv, &[("in/table.csv", text.as_bytes())])
}

/// Returns the output of all steps, after checking that it equals the oracle's in every shape.
fn given(inputs: &Inputs, program: &str, parameters: Parameters<'_>) -> String {
    inputs.check_steps(program, parameters, &[1 << 20], &[1, LARGE]);
    let found = inputs.try_steps(program, parameters, ONE, 0).unwrap();
    String::from_utf8(found).unwrap()
}

#[test]
fn numbers_are_right_to_the_last_digit() {
    let text = "k,v,n\na,19.99,2\na,5.08,9223372036854775804\nb,0.1,1\nb,0.2,1\n\
        c,9007199254740993,0.5\nc,9007199254740995,1.5\n\
        d,18446744073709551615,18446744073709551614\n";
    for (aggregate, expected) in [
        (
            "sum(v), sum(n)",
            "a,25.07,9223372036854775806\nb,0.3,2\nc,18014398509481988,2\n\
            d,18446744073709551615,18446744073709551614\n",
        ),
        (
            "min(v), max(v), mean(v)",
            "a,5.08,19.99,12.535\nb,0.1,0.2,0.15\n\
            c,9007199254740993,9007199254740995,9007199254740994\n\
            d,18446744073709551615,18446744073709551615,18446744073709551615\n",
        ),
        (
            "weighted-mean(v, n), variance(v)",
            "a,5.08,111.15405\nb,0.15,0.005\nc,9007199254740994.5,2\nd,18446744073709551615,\n",
        ),
    ] {
        let parameters = [("key", "k"), ("aggregate", aggregate)];
        let found = given(&table(text), "group-by", &parameters);
        let (_, rows) = found.split_once('\n').unwrap();
        assert_eq!(rows, expected, "{aggregate}");
    }
}

#[test]
fn derived_numbers_are_exact_as_long_as_they_end() {
    let parameters = [
        ("key", "k"),
        (
            "derive",
            "\"total, net\" = {unit price} * units; cents = \"unit price\" * 100; \
            euros = cents / 100; same = unit price",
        ),
        (
            "aggregate",
            "sum(total, net), sum(cents), sum(euros), max(same)",
        ),
    ];
    let found = given(
        &table("k,unit price,units\na,0.1,3\na,19.99,3\n"),
        "group-by",
        &parameters,
    );
    let expected = "k,\"sum_total, net\",sum_cents,sum_euros,max_same\n\
        a,60.27,2009,20.09,19.99\n";
    assert_eq!(found, expected);
}

#[test]
fn number_that_stands_for_a_missing_value_is_missing_however_short_it_is() {
    let parameters = [
        ("key", "k"),
        ("aggregate", "sum(v), count(v), quantile(v, 1)"),
        ("missing", "999,-1"),
    ];
    let found = given(&table("k,v\na,1\na,999\na,-1\n"), "group-by", &parameters);
    assert_eq!(found, "k,sum_v,count_v,quantile_v_1\na,1,1,1\n");
}

const CITIES: &str = "\"City, state\",\"a \"\"b\"\" = (c;\",count of\n\
    \"Portland, Maine\",1,x\n\"Portland, Oregon\",2,y\n\"Portland, Maine\",3,z\n";

#[test]
fn column_is_found_by_its_name_whatever_is_in_it() {
    for key in ["\"City, state\"", "{City, state}", "City, state"] {
        for aggregate in ["sum(\"a \"\"b\"\" = (c;\")", "sum({a \"b\" = (c;})"] {
            let parameters = [("key", key), ("aggregate", aggregate)];
            let found = given(&table(CITIES), "group-by", &parameters);
            let expected = "\"City, state\",\"sum_a \"\"b\"\" = (c;\"\n\
                \"Portland, Maine\",4\n\"Portland, Oregon\",2\n";
            assert_eq!(found, expected, "{key} {aggregate}");
        }
        let parameters = [("csv-column", key), ("reverse", "true")];
        let found = given(&table(CITIES), "sort", &parameters);
        assert!(found.starts_with("\"City, state\",\"a \"\"b\"\" = (c;\",count of\n\"Portland, O"));
        let json = [("key", key), ("output", "json")];
        let found = given(&table(CITIES), "group-by", &json);
        assert!(
            found.starts_with("{\"City, state\":\"Portland, "),
            "{found}"
        );
    }
}

#[test]
fn header_of_groups_is_whole_in_a_part_without_rows() {
    let parameters = [("key", "City, state"), ("header", "every")];
    let shape = Shape { reducers: 5, ..ONE };
    let found = table(CITIES).run("group-by", &parameters, shape).0;
    let found = String::from_utf8(found).unwrap();
    assert_eq!(
        found.matches("\"City, state\",count\n").count(),
        5,
        "{found}"
    );
}

#[test]
fn tables_are_joined_by_columns_with_commas_in_their_names() {
    let inputs = Inputs::named(
        InputFormat::Csv,
        &[
            ("in/left.csv", CITIES.as_bytes()),
            (
                "in/right.csv",
                b"people,\"City, state\"\n7,\"Portland, Oregon\"\n",
            ),
        ],
    );
    for columns in ["\"City, state\"", "{City, state}", "City, state"] {
        let parameters = [
            ("left", "*left*"),
            ("right", "*right*"),
            ("left-columns", columns),
        ];
        let found = given(&inputs, "join", &parameters);
        let expected = "\"City, state\",\"a \"\"b\"\" = (c;\",count of,people\n\
            \"Portland, Oregon\",2,y,7\n";
        assert_eq!(found, expected, "{columns}");
    }
}

#[test]
fn short_and_blank_rows_are_read_as_people_mean_them() {
    let text = "k,v,w\r\nb,1\r\n,,\r\na,2,\r\n , ,\r\nb\r\n\r\na,3,4,,\r\n";
    let parameters = [("key", "k"), ("aggregate", "count, sum(v), sum(w)")];
    let found = given(&table(text), "group-by", &parameters);
    assert_eq!(found, "k,count,sum_v,sum_w\na,2,5,4\nb,2,1,\n");
    let found = given(&table(text), "sort", &[("csv-column", "v")]);
    assert_eq!(found, "k,v,w\nb\nb,1\na,2,\na,3,4,,\n");
    let sum = [("key", "k"), ("aggregate", "sum(v)")];
    let refused = table("k,v\n\"the \"cat\" sleeps\",1\n").try_run("group-by", &sum, ONE);
    let refused = refused.unwrap_err().cause().to_string();
    assert!(refused.contains("text after a closing quote"), "{refused}");
}

#[test]
fn sorted_table_begins_with_its_header_in_the_first_part_alone() {
    for (text, parameters, expected) in [
        (
            "name,age\nBob,31\nZoe,100\nAlice,5\n",
            &[("csv-column", "age"), ("numeric", "true")][..],
            "name,age\nAlice,5\nBob,31\nZoe,100\n",
        ),
        (
            "a,b\nx,\ny,\nz,1\nw,\n",
            &[("csv-column", "b"), ("unique", "true")],
            "a,b\nx,\nz,1\n",
        ),
        (
            "a,b\nx,1\ny,\n",
            &[("csv-column", "b"), ("reverse", "true")],
            "a,b\nx,1\ny,\n",
        ),
        ("\"a,1\",b\n2,x\n1,x\n", &[], "\"a,1\",b\n1,x\n2,x\n"),
        ("a\n", &[], "a\n"),
    ] {
        assert_eq!(given(&table(text), "sort", parameters), expected);
    }
    let two = |second: &str| {
        let files = [
            ("in/1.csv", &b"a,b\n2,1\n"[..]),
            ("in/2.csv", second.as_bytes()),
        ];
        let inputs = Inputs::named(InputFormat::Csv, &files);
        inputs.try_steps("sort", &[("csv-column", "a")], ONE, 0)
    };
    assert_eq!(two("a,b\n1,2\n").unwrap(), b"a,b\n1,2\n2,1\n");
    // Columns are matched by name.
    assert_eq!(two("b,a\n9,1\n").unwrap(), b"a,b\n1,9\n2,1\n");
    let refused = two("c,d\n1,2\n").unwrap_err().cause().to_string();
    assert!(
        refused.contains("it has c,d, in/1.csv has a,b"),
        "{refused}"
    );
}

#[test]
fn long_ids_are_sorted_and_kept_apart() {
    let lines = "1583715738627261040\n9007199254740993\n1583715738627261039\n\
        9007199254740992\n9007199254740993.0\n1583715738627261040\n";
    let inputs = Inputs::new(&[lines.as_bytes()]);
    let parameters = [("numeric", "true"), ("unique", "true")];
    let expected = "9007199254740992\n9007199254740993\n1583715738627261039\n\
        1583715738627261040\n";
    assert_eq!(given(&inputs, "sort", &parameters), expected);
}

#[test]
fn keys_that_are_no_numbers_are_counted() {
    let inputs = Inputs::new(&[b"10\nten\n9\n\n"]);
    let (found, counters): (Vec<u8>, Counters) = inputs.run("sort", &[("numeric", "true")], ONE);
    assert_eq!(found, b"ten\n\n9\n10\n");
    assert_eq!(counters["sort.keys.not-numbers"], 2);
}

#[test]
fn parameters_that_would_change_nothing_are_refused_where_they_are_typed() {
    const SIDES: [(&str, &str); 2] = [("left", "*l"), ("right", "*r")];
    let columns = [&SIDES[..], &[("left-columns", "a")]].concat();
    for (program, format, given, expected) in [
        (
            "sort",
            InputFormat::Csv,
            &[("column", "2")][..],
            "csv-column=NAME",
        ),
        (
            "sort",
            InputFormat::Text,
            &[("csv-column", "a")],
            "lines have `column`",
        ),
        (
            "sort",
            InputFormat::Text,
            &[("delimiter", ",")],
            "column=NUMBER",
        ),
        (
            "join",
            InputFormat::Csv,
            &[&columns[..], &[("left-key", "2")]].concat(),
            "it is for lines of text",
        ),
        (
            "join",
            InputFormat::Text,
            &[&SIDES[..], &[("right-columns", "a")]].concat(),
            "left-columns 0",
        ),
        (
            "join",
            InputFormat::Csv,
            &[&columns[..], &[("missing", "-")]].concat(),
            "type=left",
        ),
    ] {
        let given = given.iter();
        let step = StepSpec {
            parameters: given
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect::<BTreeMap<_, _>>(),
            ..StepSpec::once(program, 2)
        };
        let refused = expand(&step, format).unwrap_err();
        assert!(refused.detail.contains(expected), "{refused}");
    }
}
