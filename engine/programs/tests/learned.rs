//! Programs that learn from tables: `where` and `derive` choose and compute the rows, `order-by`
//! and `limit` order and shorten the result.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;

use tempfile::TempDir;
use vivat_mapreduce::CsvHeader;
use vivat_programs::{asks_a_table, expand, find, validate_parameters};
use vivat_shared::job::{InputFormat, StepSpec};

use crate::common::{Inputs, Shape};

const WHOLE: Shape = Shape {
    split_bytes: 1 << 30,
    reducers: 1,
    memory_bytes: 8 << 20,
};
const IN_OSLO: (&str, &str) = ("where", "city == 'Oslo'");

/// Returns a table whose rows of Oslo and of Rome differ in everything.
fn visits(first: usize) -> String {
    let rows = (first..first + 60).map(|row| {
        let (a, b) = (row * 7 % 10, row * 3 % 11);
        match row % 3 {
            0 => format!("Rome,{},{},9,{}\n", a + 20, b + 30, row % 2),
            _ => format!(
                "Oslo,{a},{b},{},{}\n",
                3 * a + 100 - 2 * b,
                usize::from(a > b)
            ),
        }
    });
    format!("city,a,b,sum,class\n{}", rows.collect::<String>())
}

/// Replaces the rows of Rome by blank lines, so that the others stay where they are in the file.
fn only_oslo(table: &str) -> String {
    let line = |line: &str| match line.starts_with("Rome") {
        true => " ".repeat(line.len()),
        false => line.to_owned(),
    };
    let lines: Vec<String> = table.lines().map(line).collect();
    lines.join("\n") + "\n"
}

fn tables(texts: &[String]) -> Inputs {
    let names: Vec<String> = (0..texts.len()).map(|it| format!("{it}.csv")).collect();
    let texts = texts.iter().map(String::as_bytes);
    let files: Vec<(&str, &[u8])> = names.iter().map(String::as_str).zip(texts).collect();
    Inputs::named(InputFormat::Csv, &files)
}

/// Checks that a program learns the same from chosen rows as from files that were filtered before,
/// and what its oracle does, however the files are split.
fn check_chosen(program: &str, parameters: &[(&str, &str)], texts: &[String]) {
    let (all, filtered) = (tables(texts), texts.iter().map(|it| only_oslo(it)));
    let filtered = tables(&filtered.collect::<Vec<_>>());
    let chosen = [parameters, &[IN_OSLO]].concat();
    let expected = filtered.try_steps(program, parameters, WHOLE, 0).unwrap();
    assert!(all.expected_of_steps(program, &chosen, 1) == expected);
    for split_bytes in [1 << 30, 100] {
        let shape = Shape {
            split_bytes,
            ..WHOLE
        };
        let found = all.try_steps(program, &chosen, shape, 0).unwrap();
        assert!(found == expected, "{program} {split_bytes}");
    }
    let unfiltered = all.try_steps(program, parameters, WHOLE, 0).unwrap();
    assert!(unfiltered != expected, "the condition makes no difference");
}

#[test]
fn k_means_over_chosen_rows_is_that_of_a_filtered_file() {
    let texts = [visits(0), visits(60)];
    check_chosen("k-means", &[("k", "3"), ("columns", "b,a")], &texts);
    let derived = [
        ("k", "2"),
        ("columns", "both,a"),
        ("derive", "both = a + b"),
    ];
    check_chosen("k-means", &derived, &texts);
}

#[test]
fn network_learns_from_chosen_rows_as_from_filtered_files_in_every_round() {
    let files = TempDir::new().unwrap();
    let validate = files.path().join("validate.csv");
    std::fs::write(&validate, visits(200)).unwrap();
    let validate = validate.to_str().unwrap();
    // One owner has no row that fulfils the condition.
    let rome = "city,a,b,sum,class\nRome,20,31,9,0\nRome,22,30,9,1\n".to_owned();
    let texts = [visits(0), rome, visits(60)];
    for scale in ["false", "true"] {
        let parameters = [
            ("classes", "2"),
            ("hidden", "3"),
            ("rounds", "3"),
            ("epochs", "2"),
            ("scale", scale),
            ("validate", validate),
            ("derive", "more = a - b"),
            ("columns", "a,more,class"),
        ];
        // The rows of a validation file are chosen, too.
        std::fs::write(validate, only_oslo(&visits(200))).unwrap();
        let filtered: Vec<String> = texts.iter().map(|it| only_oslo(it)).collect();
        let expected = tables(&filtered).try_steps("mlp-train", &parameters, WHOLE, 0);
        std::fs::write(validate, visits(200)).unwrap();
        let chosen = [&parameters[..], &[IN_OSLO]].concat();
        let found = tables(&texts).try_steps("mlp-train", &chosen, WHOLE, 0);
        assert!(found.unwrap() == expected.unwrap(), "scale={scale}");
        check_chosen(
            "mlp-train",
            &[&parameters[..5], &parameters[6..]].concat(),
            &texts,
        );
    }
}

#[test]
fn validation_file_with_another_order_of_columns_is_refused_unless_they_are_listed() {
    let files = TempDir::new().unwrap();
    let validate = files.path().join("validate.csv");
    std::fs::write(&validate, "class,a\n1,0\n0,1\n").unwrap();
    let table = tables(&["a,class\n0,1\n1,0\n".to_owned()]);
    let training = [
        ("classes", "2"),
        ("rounds", "1"),
        ("validate", validate.to_str().unwrap()),
    ];
    let refused = table.try_steps("mlp-train", &training, WHOLE, 0);
    let refused = refused.unwrap_err().cause().to_string();
    assert!(refused.contains("`a` is not at the same"), "{refused}");
    let listed = [&training[..], &[("columns", "a,class")]].concat();
    let model = table.try_steps("mlp-train", &listed, WHOLE, 0).unwrap();
    assert!(!model.is_empty());
}

#[test]
fn network_predicts_for_chosen_rows() {
    let files = TempDir::new().unwrap();
    let texts = [visits(0)];
    let columns = ("columns", "a,b,class");
    let training = [("classes", "2"), ("hidden", "3"), columns];
    let model = tables(&texts).try_steps("mlp-train", &training, WHOLE, 0);
    let path = files.path().join("model");
    std::fs::write(&path, model.unwrap()).unwrap();
    let model = ("model", path.to_str().unwrap());
    check_chosen("mlp-predict", &[model, columns], &texts);
}

#[test]
fn regression_over_chosen_rows_is_that_of_a_filtered_file() {
    let fit = [("target", "sum"), ("features", "a,b")];
    check_chosen("linear-regression", &fit, &[visits(0), visits(60)]);
}

#[test]
fn regression_chooses_rows_by_the_columns_that_it_derives() {
    let table = tables(&[visits(0), visits(60)]);
    // No row of Rome is near.
    let near = ("where", "far < 30");
    let fit = [
        ("target", "sum"),
        ("features", "far,b"),
        // Its texts are those of the chosen rows.
        ("categories", "city"),
        ("derive", "twice = a * 2, far = twice + 1"),
    ];
    let fitted = |condition: (&str, &str)| {
        let parameters = [&fit[..], &[condition]].concat();
        let found = table.try_steps("linear-regression", &parameters, WHOLE, 0);
        let found = found.unwrap();
        assert!(found == table.expected_of_steps("linear-regression", &parameters, 1));
        found
    };
    assert!(fitted(near) == fitted(IN_OSLO));
    let only_chosen = [
        ("target", "sum"),
        ("features", "b,a"),
        ("derive", "far = a * 2 + 1"),
        near,
        ("order-by", "value desc"),
    ];
    let list = "kind,column,text,value\nnumber,a,,3\nnumber,b,,-2\n";
    assert_eq!(table.ask("linear-regression", &only_chosen, WHOLE), list);
}

#[test]
fn texts_are_numbered_in_the_rows_that_a_derived_column_chooses() {
    let table = tables(&[visits(0)]);
    let grouping = [
        ("key", "class"),
        ("aggregate", "sum(far), mean(city)"),
        ("ordinal", "city"),
        ("derive", "far = a * 2 + 1"),
    ];
    let grouped = |condition: (&str, &str)| {
        let parameters = [&grouping[..], &[condition]].concat();
        table.ask("group-by", &parameters, WHOLE)
    };
    assert_eq!(grouped(("where", "far < 30")), grouped(IN_OSLO));
}

#[test]
fn coefficients_predictions_and_centroids_are_ordered_and_cut() {
    let table = tables(&[visits(0)]);
    let fit = [("target", "sum"), ("features", "b,a"), IN_OSLO];
    let ordered = [&fit[..], &[("order-by", "value desc")]].concat();
    let list = "kind,column,text,value\nnumber,a,,3\nnumber,b,,-2\n";
    assert_eq!(table.ask("linear-regression", &ordered, WHOLE), list);
    table.check_question("linear-regression", &ordered);
    let files = TempDir::new().unwrap();
    let path = files.path().join("model.csv");
    std::fs::write(&path, table.ask("linear-regression", &fit, WHOLE)).unwrap();
    let predicted = [
        ("model", path.to_str().unwrap()),
        ("keep", "twice"),
        ("derive", "twice = a * 2"),
        IN_OSLO,
        ("order-by", "prediction desc, twice"),
        ("limit", "4"),
    ];
    let best = table.ask("linear-predict", &predicted, WHOLE);
    assert_eq!(best.lines().count(), 5, "{best}");
    table.check_question("linear-predict", &predicted);
    // The list of coefficients cannot be taken for a model.
    std::fs::write(&path, list).unwrap();
    let refused = table.try_run("linear-predict", &predicted[..1], WHOLE);
    let refused = refused.unwrap_err().cause().to_string();
    assert!(
        refused.contains("fit the model without order-by"),
        "{refused}"
    );
    let lines = Inputs::new(&[b"1 1\n9 9\n9 8\n8 9\n"]);
    let largest = [("k", "2"), ("order-by", "rows desc, x1"), ("limit", "1")];
    let found = lines.ask("k-means", &largest, WHOLE);
    assert_eq!(found.lines().count(), 2, "{found}");
    assert!(found.lines().last().unwrap().contains(",3,"), "{found}");
    lines.check_question("k-means", &largest);
}

#[test]
fn predictions_are_ordered_with_the_missing_values_that_the_user_names() {
    let files = TempDir::new().unwrap();
    let path = files.path().join("model.csv");
    let rows = "a,y\n1,2\n2,5\n3,7\n".to_owned();
    let fit = [("target", "y"), ("features", "a")];
    let model = tables(&[rows]).try_steps("linear-regression", &fit, WHOLE, 0);
    std::fs::write(&path, model.unwrap()).unwrap();
    let cities = tables(&["city,a\nnone,1\nOslo,2\nNA,3\nBonn,4\n".to_owned()]);
    for (missing, expected) in [
        ("NA,NaN,null", "none Oslo Bonn NA"),
        ("none", "Oslo NA Bonn none"),
        ("", "none Oslo NA Bonn"),
    ] {
        let parameters = [
            ("model", path.to_str().unwrap()),
            ("keep", "city"),
            ("order-by", "city desc"),
            ("missing", missing),
        ];
        let found = cities.ask("linear-predict", &parameters, WHOLE);
        let found = found.lines().skip(1).map(|line| line.split(',').next());
        let found: Option<Vec<&str>> = found.collect();
        assert_eq!(found.unwrap().join(" "), expected, "{missing}");
        cities.check_question("linear-predict", &parameters);
    }
}

#[test]
fn predictions_have_the_order_of_the_input_however_a_table_is_cut() {
    let files = TempDir::new().unwrap();
    let path = files.path().join("model.csv");
    let fit = [("target", "sum"), ("features", "a,b")];
    let model = tables(&[visits(0)]).try_steps("linear-regression", &fit, WHOLE, 0);
    std::fs::write(&path, model.unwrap()).unwrap();
    let parameters = [("model", path.to_str().unwrap()), ("keep", "city,a,sum")];
    let cut = Shape {
        split_bytes: 200,
        ..WHOLE
    };
    let texts = [visits(0), visits(60)];
    let expected = tables(&texts).try_steps("linear-predict", &parameters, WHOLE, 0);
    let expected = expected.unwrap();
    let found = tables(&texts)
        .in_json()
        .try_steps("linear-predict", &parameters, cut, 0);
    assert!(found.unwrap() == expected);
}

/// Users are told before the rounds, which may take hours.
#[test]
fn order_of_centroids_by_a_number_that_rows_do_not_have_is_refused_at_once() {
    let by = |order| [("k", "2"), ("order-by", order)];
    let told = "there is no column `x4`, did you mean `x1`?";
    let lines = Inputs::new(&[b"1 1 2\n9 9 8\n9 8 8\n"]);
    let refused = lines.try_steps("k-means", &by("x4 desc"), WHOLE, 0);
    let refused = refused.unwrap_err().cause().to_string();
    assert!(refused.contains(told), "{refused}");
    // A plan checks the header of a table with the first step.
    let checked = |order| {
        let steps = expand(&step("k-means", &by(order)), InputFormat::Csv).unwrap();
        let entry = find(&steps[0].program).unwrap();
        let parameters = validate_parameters(entry, &steps[0].parameters).unwrap();
        let header = CsvHeader::parse(b"a,b,c\n", true).unwrap().unwrap();
        (entry.build)(&parameters).unwrap().check_columns(&header)
    };
    assert_eq!(checked("x3, rows desc"), Ok(()));
    let refused = checked("x4").unwrap_err().to_string();
    assert!(refused.contains(told), "{refused}");
}

fn step(program: &str, given: &[(&str, &str)]) -> StepSpec {
    let given = given.iter();
    let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    StepSpec {
        parameters: given.collect(),
        ..StepSpec::once(program, 1)
    }
}

#[test]
fn what_makes_no_sense_is_refused_with_what_to_do() {
    for (program, format, given, expected) in [
        (
            "mlp-train",
            InputFormat::Csv,
            &[("order-by", "a")][..],
            "choose the rows to learn from with `where`",
        ),
        (
            "mlp-train",
            InputFormat::Csv,
            &[("derive", "c = a / b")],
            "the class last: add -p columns=",
        ),
        (
            "mlp-predict",
            InputFormat::Csv,
            &[("model", "m"), ("limit", "3")],
            "order the result with the program sort",
        ),
        (
            "k-means",
            InputFormat::Text,
            &[("where", "a > 1")],
            "add --format csv",
        ),
        (
            "k-means",
            InputFormat::Text,
            &[("limit", "3")],
            "add -p order-by='rows desc'",
        ),
        (
            "k-means",
            InputFormat::Text,
            &[("order-by", "size")],
            "there is no column `size`",
        ),
        (
            "k-means",
            InputFormat::Csv,
            &[("columns", "a,b"), ("order-by", "x999")],
            "there is no column `x999`, there are: centroid, rows, inertia, x1, x2",
        ),
        (
            "k-means",
            InputFormat::Csv,
            &[
                ("columns", "a,b,class"),
                ("labelled", "true"),
                ("order-by", "x3"),
            ],
            "did you mean `x1`?",
        ),
    ] {
        let refused = expand(&step(program, given), format).unwrap_err();
        assert!(refused.to_string().contains(expected), "{refused}");
    }
    let given = BTreeMap::from([("limit".to_owned(), "3".to_owned())]);
    let refused = validate_parameters(find("mlp-train").unwrap(), &given).unwrap_err();
    assert_eq!(refused.parameter, "limit");
}

#[test]
fn order_of_centroids_does_not_make_a_table_of_lines() {
    assert!(!asks_a_table(&step("k-means", &[("order-by", "rows")])));
    assert!(asks_a_table(&step("k-means", &[("where", "a > 1")])));
    assert!(asks_a_table(&step("mlp-train", &[("columns", "a,b")])));
    assert!(asks_a_table(&step("sort", &[("order-by", "a")])));
}

#[test]
fn text_among_the_numbers_is_refused_with_its_line_and_a_remedy() {
    let table = tables(&[visits(1)]);
    let refused = table.try_steps("k-means", &[], WHOLE, 0);
    let refused = refused.unwrap_err().cause().to_string();
    assert!(refused.contains("0.csv"), "{refused}");
    assert!(refused.contains("column 1 is `Oslo`"), "{refused}");
    assert!(
        refused.contains("-p columns=... names the columns"),
        "{refused}"
    );
}
