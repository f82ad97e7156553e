//! Results that are tables, after the job: fetched in another format, and described.

use std::fs;

use serde_json::{Value, json};

use crate::datasets::refused;
use crate::harness::{Cluster, Shape};
use crate::reading::gzip;
use crate::table_jobs::serve;

const SALES: &str = "city,price\nOslo,3\nRome,20\nOslo,4\n";
const SUMS: [&str; 6] = [
    "-p",
    "key=city",
    "-p",
    "aggregate=sum(price)",
    "-p",
    "order-by=city",
];
const SUMS_AS_JSON: &str =
    "{\"city\":\"Oslo\",\"sum_price\":7}\n{\"city\":\"Rome\",\"sum_price\":20}\n";

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("it is text")
}

/// Submits a job, waits for it, and returns its id.
fn submit(cluster: &Cluster, args: &[&str]) -> String {
    let printed = cluster.run(&[&["submit", "--wait"][..], args].concat());
    text(printed).trim_end().to_owned()
}

#[test]
fn table_that_a_job_made_is_fetched_as_json_lines_and_as_parquet() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("sales.csv"), SALES).expect("the test owns it");
    let sums = [&["group-by", "sales.csv"][..], &SUMS].concat();
    let as_json = ["--output-format", "jsonl"];
    for output in ["vivat://sums", "sums"] {
        let job = submit(&cluster, &[&sums[..], &["--output", output]].concat());
        let found = cluster.run(&[&["job", "output", &job][..], &as_json].concat());
        assert_eq!(text(found), SUMS_AS_JSON, "{output}");
    }
    let found = cluster.run(&[&["run"][..], &sums, &as_json].concat());
    assert_eq!(text(found), SUMS_AS_JSON);

    let get = ["data", "get", "sums", "sums.parquet"];
    cluster.run(&[&get[..], &["--output-format=parquet"]].concat());
    let sort = ["run", "sort", "sums.parquet", "-p", "order-by=city"];
    let found = cluster.run(&sort);
    assert_eq!(text(found), "city,sum_price\nOslo,7\nRome,20\n");
    let file = ["--output", "sums.csv", "--output-format", "csv"];
    cluster.run(&[&["run"][..], &sums, &file].concat());
    let written = fs::read_to_string(cluster.path("sums.csv")).expect("it is one file");
    assert_eq!(written, "city,sum_price\nOslo,7\nRome,20\n");
    let again = [&get[..], &["--output-format=csv"]].concat();
    assert!(refused(&cluster, 4, &again).contains("exists"));
}

#[test]
fn programs_over_typed_tables_are_queries_unless_they_need_rows_of_text() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let lines = "{\"city\":\"Oslo\",\"price\":3,\"id\":\"07\"}\n{\"city\":\"Oslo\",\"price\":4}\n";
    fs::write(cluster.path("sales.jsonl"), lines).expect("the test owns it");
    let sums = [&["group-by", "sales.jsonl"][..], &SUMS[..4]].concat();
    for (more, maps) in [(&[][..], 0), (&["--skip-bad-records=1"], 1)] {
        let job = submit(&cluster, &[&sums[..], more].concat());
        assert_eq!(cluster.await_success(&job).map("total"), maps, "{more:?}");
        let found = cluster.run(&["job", "output", &job]);
        assert_eq!(text(found), "city,sum_price\nOslo,7\n");
    }
    fs::write(cluster.path("cities.csv"), "city,land\nOslo,NO\n").expect("the test owns it");
    let join = "run join sales.jsonl cities.csv -p left=s* -p right=c* -p left-columns=city \
        -p where=price<4 --output-format jsonl";
    let found = cluster.run(&join.split_whitespace().collect::<Vec<_>>());
    let expected = "{\"city\":\"Oslo\",\"price\":3,\"id\":\"07\",\"land\":\"NO\"}\n";
    assert_eq!(text(found), expected);
    let median = [&["run"][..], &sums[..4], &["-p", "aggregate=median(price)"]].concat();
    assert!(refused(&cluster, 2, &median).contains("from 'sales.jsonl'"));
}

#[test]
fn command_gets_the_path_of_each_whole_file() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("sales.csv"), SALES).expect("the test owns it");
    let raw = [
        "--format=whole-file",
        "-p",
        "raw=true",
        "-p",
        "mapper=sh -c 'wc -l <$0'",
    ];
    let found = cluster.run(&[&["run", "exec", "sales.csv"][..], &raw].concat());
    assert_eq!(text(found).trim(), "4");
}

#[test]
fn centroids_of_lines_are_written_in_each_format() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("points.txt"), "1 2\n3 2\n").expect("the test owns it");
    let centroids = ["run", "k-means", "points.txt", "-p", "k=1"];
    let found = cluster.run(&[&centroids[..], &["--output-format", "jsonl"]].concat());
    let expected = "{\"centroid\":0,\"rows\":2,\"inertia\":2,\"x1\":2,\"x2\":2}\n";
    assert_eq!(text(found), expected);
}

#[test]
fn results_and_datasets_that_are_no_tables_are_not_converted() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("sales.csv"), SALES).expect("the test owns it");
    let count = ["word-count", "sales.csv", "--output", "vivat://words"];
    let job = submit(&cluster, &count);
    cluster.run(&["data", "put", "sales", "sales.csv"]);
    for (args, expected) in [
        (&["job", "output", &job][..], "word-count wrote lines"),
        (&["data", "get", "words", "words.jsonl"], "wrote lines"),
        (&["data", "get", "sales", "sales.jsonl"], "no job is known"),
    ] {
        let args = [args, &["--output-format", "jsonl"]].concat();
        let message = refused(&cluster, 2, &args);
        assert!(message.contains(expected), "{args:?}: {message}");
    }
    assert!(!cluster.path("words.jsonl").exists());
}

/// Returns what `vivat describe` prints about an input whose files all have the same form.
fn description(cluster: &Cluster, input: &str) -> Value {
    let printed = cluster.run(&["describe", input, "-o", "json"]);
    let mut found: Vec<Value> = serde_json::from_slice(&printed).expect("it is a list");
    assert_eq!(found.len(), 1, "{input}: {found:?}");
    let found = found.remove(0);
    assert_eq!(found["input"], input, "{found}");
    found
}

#[test]
fn results_datasets_and_urls_are_described_with_all_their_rows() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("sales.csv"), SALES).expect("the test owns it");
    fs::write(cluster.path("words.txt"), "boat rope\nboat\n").expect("the test owns it");
    let packed = gzip(SALES.as_bytes());
    fs::write(cluster.path("sales.csv.gz"), &packed).expect("the test owns it");
    cluster.run(&["data", "put", "packed", "sales.csv.gz"]);

    // Without an order, the groups are in several parts, and the first part may contain only a
    // header.
    let sums = [
        &["group-by", "sales.csv", "--reducers", "4"][..],
        &SUMS[..4],
    ]
    .concat();
    for output in ["sums", "vivat://sums"] {
        submit(&cluster, &[&sums[..], &["--output", output]].concat());
        let found = description(&cluster, output);
        assert_eq!(found["rows"], 2, "{found}");
        assert_eq!(found["columns"][1]["name"], "sum_price", "{found}");
    }
    submit(&cluster, &["word-count", "words.txt", "--output", "counts"]);
    let found = description(&cluster, "counts");
    assert_eq!(found["format"], "text", "{found}");
    assert_eq!(found["rows"], 2, "{found}");

    for input in ["vivat://packed", &serve(packed)] {
        let found = description(&cluster, input);
        assert_eq!(found["compression"], json!(["gzip"]), "{found}");
        assert_eq!(found["rows"], 3, "{found}");
    }
}
