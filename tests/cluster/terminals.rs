//! What people get at a terminal: results, completions and man pages.

use std::fs;

use crate::faults::await_true;
use crate::harness::{Cluster, Shape, Terminal, command, describe, parse};

fn start(table: &str) -> Cluster {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    fs::write(cluster.path("a.csv"), table).expect("the test owns it");
    cluster.run(&["data", "put", "sales", "a.csv"]);
    cluster
}

#[test]
fn a_terminal_sees_escape_characters_and_a_pipe_gets_them() {
    let cluster = start("a,b\n\x1b[41mred,1\n");
    for line in [
        &["data", "cat", "sales"][..],
        &["run", "sort", "a.csv"],
        &["run", "sort", "a.csv", "--sequential"],
        &["sql", "select * from 'a.csv'", "--output-format=csv"],
    ] {
        assert!(cluster.run(line).contains(&0x1b), "{line:?}");
        let terminal = Terminal::start(&cluster, line);
        await_true("the row", || terminal.printed().contains("41mred"));
        assert!(terminal.printed().contains("\\u{1b}[41mred"), "{line:?}");
    }
}

#[test]
fn a_spreadsheet_gets_no_formulas() {
    let cluster = start("a,b\n=1+1,-2\n");
    for line in [
        &["sql", "select * from 'a.csv'"][..],
        &["run", "sort", "a.csv", "-pcsv-column=b"],
    ] {
        assert_eq!(cluster.run(line), b"a,b\n=1+1,-2\n");
        let guarded = cluster.run(&[line, &["--output-format=spreadsheet"]].concat());
        assert_eq!(guarded, b"\"a\",\"b\"\n\"'=1+1\",-2\n");
    }
}

#[test]
fn a_result_that_is_not_kept_is_remarked_on_and_has_no_place() {
    let cluster = start("a,b\n1,2\n");
    let ran = cluster.vivat(&["run", "word-count", "a.csv", "-o=json"]);
    assert!(describe(&ran).contains("the result was not kept"));
    for output in [ran, cluster.vivat(&["job", "show", "job-1", "-o=toml"])] {
        assert!(output.status.success() && !describe(&output).contains("vivat-result-"));
    }
    let kept = cluster.vivat(&[
        "sql",
        "select 1",
        "--output=one",
        "--output-format=jsonl",
        "-o=json",
    ]);
    assert_eq!(parse(&kept)["output"], "one");
}

#[test]
fn top_shows_a_running_job_before_newer_ones() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 2,
    });
    fs::write(cluster.path("a"), "a\n").unwrap();
    let job = cluster.submit_line(&[
        "submit",
        "exec",
        "a",
        "-pmapper=sleep 1000",
        "--speculation=off",
    ]);
    cluster.run(&["run", "word-count", "a"]);
    assert_eq!(
        parse(&cluster.vivat(&["top", "--jobs=1", "-o=json"]))["jobs"][0]["job_id"],
        job
    );
}

#[test]
fn completions_and_man_pages_know_what_there_is() {
    let cluster = start("a\n");
    cluster.run(&["run", "word-count", "a.csv"]);
    for (typed, offered) in [
        ("run word-c", "word-count"),
        ("run grep -p pat", "pattern="),
        ("job show j", "job-1"),
        ("data cat s", "sales"),
        ("run sort vivat://s", "vivat://sales"),
        ("run sort a.c", "a.csv"),
    ] {
        let mut ask = command(cluster.dir());
        ask.env("VIVAT_COMPLETE", "fish")
            .args(["--", "vivat", "--cluster", &cluster.addresses()]);
        let answer = ask.args(typed.split(' ')).output().unwrap();
        assert!(
            answer.stdout.starts_with(offered.as_bytes()),
            "{typed}: {}",
            describe(&answer)
        );
    }
    cluster.run(&["man", "man"]);
    assert!(
        fs::read_to_string(cluster.path("man/vivat-job-list.1"))
            .unwrap()
            .contains("Example")
    );
}
