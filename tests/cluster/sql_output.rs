//! `job output` and `data get` give the stored result of a query as `vivat sql` would have.

use std::fs;

use crate::harness::{Cluster, Shape, Terminal};

const SHAPE: Shape = Shape {
    masters: 1,
    workers: 1,
    slots: 1,
};

fn detach(cluster: &Cluster, query: &str, flags: &[&str]) -> String {
    let job = cluster.submit_line(&[&["sql", query, "--detach"], flags].concat());
    cluster.await_success(&job);
    job
}

fn printed(cluster: &Cluster, line: &[&str], format: &str) -> String {
    let bytes = cluster.run(&[line, &["--output-format", format]].concat());
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn detached_query_prints_what_it_would_have_printed_at_once() {
    let cluster = Cluster::start(SHAPE);
    let query = "select '007' code, 1.10 price, null nothing, [1, 2] list, {a: '=b'} pair, \
        timestamp '2026-01-31 10:00:00.5' moment, interval 2 day span";
    let job = detach(&cluster, query, &[]);
    let (later, at_once) = (["job", "output", &job], ["sql", query]);
    for format in ["csv", "jsonl", "parquet", "spreadsheet"] {
        assert_eq!(
            printed(&cluster, &later, format),
            printed(&cluster, &at_once, format)
        );
    }
    let [shown, expected] = [&later[..], &at_once].map(|line| {
        let line = [line, &["--quiet"]].concat();
        Terminal::start(&cluster, &line).await_text(0, |text| text.ends_with("(1 row)\n"))
    });
    assert_eq!(shown, expected);
    // Scripts rely on the stored bytes.
    assert!(cluster.run(&later).starts_with(b"PAR1"));
}

#[test]
fn several_parts_of_any_format_become_one_table() {
    let cluster = Cluster::start(SHAPE);
    let query = "select value n, 'x' \"a\nb\" from range(1200) order by n";
    let expected =
        ["csv", "jsonl"].map(|format| (format, printed(&cluster, &["sql", query], format)));
    for (stored, on_terminal) in [
        ("parquet", "999  x\n(1,000 of 1,200 rows"),
        ("csv", "1199,x"),
        ("csv.gz", "1199,x"),
        ("jsonl.zst", "{\"n\":1199,"),
    ] {
        let output = format!("--output=vivat://{stored}");
        let job = detach(
            &cluster,
            query,
            &[&output, "--parts=3", "--parts-format", stored],
        );
        let line = ["job", "output", &job];
        for (format, table) in &expected {
            assert_eq!(printed(&cluster, &line, format), *table, "{stored}");
        }
        Terminal::start(&cluster, &line).await_text(0, |text| text.contains(on_terminal));

        cluster.run(&["data", "get", stored, "one", "--output-format=parquet"]);
        assert_eq!(
            printed(&cluster, &["sql", "from 'one'"], "csv"),
            expected[0].1
        );
        fs::remove_file(cluster.path("one")).expect("it was fetched");
    }
}

#[test]
fn result_without_rows_has_the_columns_that_its_format_keeps() {
    let cluster = Cluster::start(SHAPE);
    for (stored, expected) in [("parquet", "n\n"), ("csv.zst", "n\n"), ("jsonl.gz", "")] {
        let job = detach(
            &cluster,
            "select 1 n where false",
            &["--parts-format", stored],
        );
        let line = ["job", "output", &job];
        assert_eq!(printed(&cluster, &line, "csv"), expected, "{stored}");
        assert!(printed(&cluster, &line, "parquet").starts_with("PAR1"));
    }
}
