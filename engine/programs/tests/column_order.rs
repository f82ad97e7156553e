//! Programs that learn from rows of numbers find the columns of a table by their names, or refuse
//! what they would take for other columns.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use tempfile::TempDir;
use vivat_shared::job::InputFormat;

use crate::common::{Inputs, Shape};

const WHOLE: Shape = Shape {
    split_bytes: 1 << 30,
    reducers: 1,
    memory_bytes: 8 << 20,
};
const TRAINING: [(&str, &str); 4] = [
    ("classes", "2"),
    ("hidden", "3"),
    ("rounds", "2"),
    ("epochs", "2"),
];

/// Returns a table with these columns, the class last. The second column could be a class, too.
fn numbers(header: &str, first: usize) -> String {
    let rows = (first..first + 60).map(|row| {
        let (a, b) = (row * 7 % 10, row / 3 % 2);
        format!("{a},{b},{}\n", usize::from(a > 4 + b))
    });
    format!("{header}\n{}", rows.collect::<String>())
}

/// Returns the table with its last column in front. Each row stays where it is in the file.
fn turned(table: &str) -> String {
    let lines = table.lines().map(|line| {
        let (others, last) = line.rsplit_once(',').unwrap();
        format!("{last},{others}\n")
    });
    lines.collect()
}

fn tables(texts: &[&str]) -> Inputs {
    let names: Vec<String> = (0..texts.len()).map(|it| format!("{it}.csv")).collect();
    let texts = texts.iter().map(|text| text.as_bytes());
    let files: Vec<(&str, &[u8])> = names.iter().map(String::as_str).zip(texts).collect();
    Inputs::named(InputFormat::Csv, &files)
}

fn refusal(inputs: &Inputs, program: &str, parameters: &[(&str, &str)]) -> String {
    let refused = inputs.try_steps(program, parameters, WHOLE, 0);
    refused.unwrap_err().cause().to_string()
}

/// Trains a network and returns the path of the model.
fn trained(files: &TempDir, inputs: &Inputs) -> String {
    let model = inputs.try_steps("mlp-train", &TRAINING, WHOLE, 0).unwrap();
    let path = files.path().join("model");
    std::fs::write(&path, model).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn file_with_another_order_of_columns_is_read_by_name_in_every_format() {
    let (first, second) = (numbers("a,b,class", 0), numbers("a,b,class", 60));
    let other = turned(&second);
    let scaled = [&TRAINING[..], &[("scale", "true")]].concat();
    for (program, parameters) in [
        ("k-means", &[("k", "3"), ("labelled", "true")][..]),
        ("mlp-train", &TRAINING),
        ("mlp-train", &scaled),
    ] {
        for is_json in [false, true] {
            let learn = |second: &str| {
                let mut inputs = tables(&[&first, second]);
                if is_json {
                    inputs = inputs.in_json();
                }
                inputs.try_steps(program, parameters, WHOLE, 0).unwrap()
            };
            assert!(learn(&other) == learn(&second), "{program} {is_json}");
        }
    }
}

/// The name has a sign that plans use themselves, so no plan matches the columns of these files. It
/// is the same for more files than a plan compares.
#[test]
fn file_that_would_be_read_in_another_order_is_refused_with_both_orders() {
    let header = "a\u{1},b,class";
    let (first, second) = (numbers(header, 0), numbers(header, 60));
    let turned = turned(&second);
    let (same, mixed) = (tables(&[&first, &second]), tables(&[&first, &turned]));
    let files = TempDir::new().unwrap();
    // A model of lines knows no names.
    let model = trained(&files, &Inputs::new(&[b"1,2,0\n2,1,1\n"]));
    for (program, parameters) in [
        ("k-means", &[("k", "3")][..]),
        ("mlp-train", &TRAINING),
        ("mlp-predict", &[("model", model.as_str())]),
    ] {
        let refused = refusal(&mixed, program, parameters);
        let told = format!("0.csv has {header}, 1.csv has class,a\u{1},b; -p columns=");
        assert!(refused.contains(&told), "{program}: {refused}");
        let listed = [parameters, &[("columns", header)]].concat();
        let learn = |inputs: &Inputs| inputs.try_steps(program, &listed, WHOLE, 0).unwrap();
        assert!(learn(&mixed) == learn(&same), "{program}");
    }
}

#[test]
fn network_finds_the_columns_that_it_has_learned_from_in_other_tables() {
    let files = TempDir::new().unwrap();
    let model = trained(&files, &tables(&[&numbers("a,b,class", 0)]));
    let model = [("model", model.as_str())];
    let table = numbers("a,b,class", 90);
    let expected = tables(&[&table]).try_steps("mlp-predict", &model, WHOLE, 0);
    let expected = expected.unwrap();
    let without_class: String = table
        .lines()
        .map(|line| format!("{}\n", line.rsplit_once(',').unwrap().0))
        .collect();
    let noted = turned(&table)
        .replace('\n', ",x\n")
        .replacen(",x", ",note", 1);
    let renamed = table.replacen("a,b,class", "u,v,w", 1);
    for (text, columns) in [
        (&turned(&table), ""),
        (&without_class, ""),
        (&noted, ""),
        (&table, "b,class,a"),
        (&renamed, "u,v"),
    ] {
        let given = [&model[..], &[("columns", columns)]].concat();
        let inputs = tables(&[text]);
        let found = inputs.try_steps("mlp-predict", &given, WHOLE, 0).unwrap();
        assert!(found == expected, "{columns}: {text}");
        let oracle = inputs.expected_of_steps("mlp-predict", &given, 1);
        assert!(oracle == expected, "{columns}: {text}");
    }
    let refused = refusal(&tables(&[&renamed]), "mlp-predict", &model);
    assert!(refused.contains("there is no column `a`"), "{refused}");
    assert!(refused.contains("learned from a,b,class: -p columns="));
    let swapped = [&model[..], &[("columns", "v,a")]].concat();
    let partly = tables(&[&table.replacen("a,b", "a,v", 1)]);
    let refused = refusal(&partly, "mlp-predict", &swapped);
    assert!(refused.contains("`a` is not at the same"), "{refused}");
}

#[test]
fn first_weights_are_refused_for_columns_in_another_order() {
    let files = TempDir::new().unwrap();
    let table = numbers("a,b,class", 0);
    let init = trained(&files, &tables(&[&table]));
    let going_on = [&TRAINING[..], &[("init", init.as_str())]].concat();
    let turned = tables(&[&turned(&table)]);
    let refused = refusal(&turned, "mlp-train", &going_on);
    assert!(refused.contains("`a` is not at the same"), "{refused}");
    let listed = [&going_on[..], &[("columns", "a,b,class")]].concat();
    let found = turned.try_steps("mlp-train", &listed, WHOLE, 0).unwrap();
    let expected = tables(&[&table]).try_steps("mlp-train", &going_on, WHOLE, 0);
    assert!(found == expected.unwrap());
}

#[test]
fn header_within_a_validation_file_is_no_row_and_another_one_is_refused_with_its_line() {
    let files = TempDir::new().unwrap();
    let path = files.path().join("validate.csv");
    let table = tables(&[&numbers("a,b,class", 0)]);
    let training = [&TRAINING[..], &[("validate", path.to_str().unwrap())]].concat();
    let (header, row) = ("a,b,class\n", "3,4,0\n5,1,1\n");
    let train = |text: String| {
        std::fs::write(&path, text).unwrap();
        table.try_steps("mlp-train", &training, WHOLE, 0)
    };
    let once = train(format!("{header}{row}{row}")).unwrap();
    let again = train(format!("{header}{row}{header}{row}")).unwrap();
    assert!(again == once);
    let refused = train(format!("{header}{row}class,a,b\n{row}"));
    let refused = refused.unwrap_err().cause().to_string();
    let told = "validate.csv: line 4: column 1 is `class`, which is not a number";
    assert!(refused.contains(told), "{refused}");
}
