//! At the end of a job, users are told which records it skipped or ignored: on standard
//! error, in JSON for scripts, and not at all with `--quiet`.

use std::fs;

use serde_json::Value;

use crate::harness::{Cluster, Shape, describe, parse, vivat};

const TABLE: &str = "item,qty\nnut,5\nbolt,three\nnut,two\nbolt,4\n";
const SUMS: [&str; 10] = [
    "group-by",
    "parts.csv",
    "--format=csv",
    "-p",
    "key=item",
    "-p",
    "aggregate=sum(qty)",
    "--reducers=1",
    "--skip-bad-records",
    "9",
];
const TOLD: &str = "2 of 4 records were skipped, because the program fails on them; the first is \
                    parts.csv line 3: column `qty`: `three` is not a number";

#[test]
fn command_that_runs_a_job_says_what_was_skipped_unless_it_is_to_be_quiet() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::write(directory.path().join("parts.csv"), TABLE).expect("the test owns it");
    let run = |flags: &[&str]| {
        let args = [&["run"], &SUMS[..], flags].concat();
        let output = vivat(directory.path(), None, &args);
        assert!(output.status.success(), "{}", describe(&output));
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        (output, message)
    };
    let (_, message) = run(&[]);
    assert_eq!(
        message.lines().filter(|line| *line == TOLD).count(),
        1,
        "{message}"
    );
    let (_, message) = run(&["-q"]);
    assert_eq!(message, "");
    let (output, message) = run(&["-o=json", "--output=sums"]);
    assert_eq!(message, "");
    assert_told(&parse(&output)["passed_over"]);
}

fn assert_told(passed_over: &Value) {
    let told = &passed_over[0];
    let fields = ["reason", "count", "of", "input", "offset", "line"];
    let found = fields.map(|field| told[field].to_string());
    let expected = ["\"skipped\"", "2", "4", "\"parts.csv\"", "15", "3"];
    assert_eq!(found, expected, "{passed_over}");
    assert_eq!(passed_over.as_array().map(Vec::len), Some(1));
}

#[test]
fn whoever_waits_for_a_job_or_looks_at_it_later_is_told_what_it_skipped() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    fs::write(cluster.path("parts.csv"), TABLE).expect("the test owns it");
    let submit = [&["submit"], &SUMS[..], &["--output=out", "--wait"]].concat();
    let submitted = cluster.vivat(&submit);
    let id = String::from_utf8_lossy(&submitted.stdout).trim().to_owned();
    for (args, output) in [
        ("submit", submitted),
        ("wait", cluster.vivat(&["job", "wait", &id])),
        ("watch", cluster.vivat(&["job", "watch", &id])),
    ] {
        let message = String::from_utf8_lossy(&output.stderr);
        let told = message.lines().filter(|line| *line == TOLD);
        assert_eq!(told.count(), 1, "{args}: {}", describe(&output));
    }
    let shown = cluster.vivat(&["job", "show", &id]);
    let shown = String::from_utf8_lossy(&shown.stdout).into_owned();
    assert!(shown.contains(&format!("remark    {TOLD}\n")), "{shown}");
    let job = parse(&cluster.vivat(&["job", "show", &id, "-o=json"]));
    assert_told(&job["passed_over"]);
    assert_eq!(job["skipped"].as_array().map(Vec::len), Some(2), "{job}");
}

#[test]
fn job_that_recognises_nothing_fails_and_says_what_its_input_seems_to_be() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let json = "{\"at\": 1, \"text\": \"started\"}\n\n{\"at\": 2, \"text\": \"ended\"}\n";
    let log = "::1 - - [01/Mar/2026:10:00:00 +0100] \"GET /a HTTP/1.1\" 200 10\n";
    for (name, text) in [("app.log", json), ("access.log", log)] {
        fs::write(directory.path().join(name), text).expect("the test owns it");
    }
    let run = |files: &[&str]| {
        let args = [&["run", "url-count", "--reducers=1"], files].concat();
        let output = vivat(directory.path(), None, &args);
        let message = String::from_utf8_lossy(&output.stderr).into_owned();
        (output, message)
    };
    let (output, message) = run(&["app.log"]);
    assert_eq!(output.status.code(), Some(1), "{message}");
    let problem = "invalid input in app.log: none of the 3 lines of the file is a log line";
    assert!(message.contains(problem), "{message}");
    assert!(message.contains("it looks like JSON"), "{message}");
    // One wrong file among good ones is reported, but the job succeeds.
    let (output, message) = run(&["access.log", "app.log"]);
    assert_eq!(output.stdout, b"/a\t1\n", "{message}");
    let told = "2 of 4 lines were passed over: they are not log lines; the first is app.log line 1";
    assert!(message.lines().any(|line| line == told), "{message}");
}

#[test]
fn programs_and_queries_say_how_they_read_a_saved_report() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    let report = "Sales,,\n,,\nshop,qty,price\na,9,$5\nb,10,$12\nTotal,19,\n";
    fs::create_dir_all(cluster.path("sales/year=2025")).expect("the test owns it");
    fs::write(cluster.path("sales/year=2025/a.csv"), report).expect("the test owns it");
    let query = "select year, max(price) m from 'sales' group by 1";
    let program = ["run", "group-by", "sales", "-pkey=year"];
    for (args, row) in [(&["sql", query][..], "2025,12\n"), (&program, "2025,3\n")] {
        let output = cluster.vivat(args);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.stdout.ends_with(row.as_bytes()), "{message}");
        assert!(message.contains("--skip-lines 2"), "{message}");
        assert!(message.contains("where shop <> 'Total'"), "{message}");
    }
    let alone = vivat(
        &cluster.path(""),
        None,
        &[&program[..], &["--sequential"]].concat(),
    );
    assert_eq!(
        alone.stdout,
        b"year,count\n2025,3\n",
        "{}",
        describe(&alone)
    );

    fs::write(cluster.path("ids"), "id\n9\n10\n").expect("the test owns it");
    cluster.run(&["data", "put", "ids", "ids", "--format=csv"]);
    let output = cluster.vivat(&["sql", "select max(id) m from 'vivat://ids'"]);
    assert_eq!(output.stdout, b"m\n10\n", "{}", describe(&output));
}
