//! Bad rows as users see them: reported with file and line, or skipped and counted.
//!
//! Commands that misbehave are tested in `exec_hostile.rs`, and categories that a model has
//! never seen in `table_jobs.rs`.

use std::fs;

use crate::harness::{Cluster, Shape, describe, parse};

/// A table with an error in it, and what the user is told.
struct Case {
    what: &'static str,
    text: &'static str,
    args: &'static [&'static str],
    told: &'static str,
    /// Records that `--skip-bad-records` skips, or `None` if skipping cannot help.
    skipped: Option<u64>,
}

const SUM: &[&str] = &[
    "group-by",
    "--format",
    "csv",
    "-p",
    "key=team",
    "-p",
    "aggregate=sum(points)",
];
const TRAIN: &[&str] = &[
    "mlp-train",
    "-p",
    "classes=2",
    "-p",
    "hidden=2",
    "-p",
    "rounds=1",
];

const CASES: [Case; 6] = [
    Case {
        what: "a column that is not there",
        text: "team,score\nA,1\n",
        args: SUM,
        told: "in.csv: line 1: there is no column `points`, there are: team, score",
        skipped: None,
    },
    Case {
        what: "a text where a number is meant",
        text: "team,points\nA,1\nB,many\nB,2\nA,few\n",
        args: SUM,
        told: "in.csv: line 3: column `points`: `many` is not a number",
        skipped: Some(2),
    },
    Case {
        what: "rows that are too long",
        text: "team,points\nA,1\nB,4,5\nB,2,3\n",
        args: SUM,
        told: "in.csv: line 3: the record has 3 fields, the header has 2",
        skipped: Some(2),
    },
    Case {
        what: "an infinity",
        text: "team,points\nA,1\nB,inf\n",
        args: SUM,
        told: "in.csv: line 3: column `points`: `inf` is too large to compute with",
        skipped: Some(1),
    },
    Case {
        what: "no number and an infinity in a shard",
        text: "1,2,0\n2,nan,1\n3,inf,1\n2,1,1\n",
        args: TRAIN,
        told: "in.csv line 2: column 2 is `nan`",
        skipped: Some(2),
    },
    Case {
        what: "a class that there is not",
        text: "1,2,0\n2,1,1\n3,3,7\n",
        args: TRAIN,
        told: "in.csv line 3: its class, the last column, is 7: with 2 classes",
        skipped: Some(1),
    },
];

#[test]
fn bad_rows_are_reported_with_file_and_line_or_skipped_and_counted() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    for Case {
        what,
        text,
        args,
        told,
        skipped,
    } in CASES
    {
        fs::write(cluster.path("in.csv"), text).expect("the test owns it");
        let run = [&["run"], args, &["in.csv", "-o", "json"]].concat();
        let output = cluster.vivat(&run);
        assert_eq!(
            output.status.code(),
            Some(1),
            "{what}: {}",
            describe(&output)
        );
        let message = String::from_utf8_lossy(&output.stderr).replace("\\n", "\n");
        assert!(message.contains(told), "{what}: {message}");
        let lenient = cluster.vivat(&[&run[..], &["--skip-bad-records", "3"]].concat());
        let Some(skipped) = skipped else {
            assert_eq!(lenient.status.code(), Some(1), "{what}");
            continue;
        };
        assert!(lenient.status.success(), "{what}: {}", describe(&lenient));
        let job = parse(&lenient);
        assert_eq!(job["counters"]["map.records.skipped"], skipped, "{what}");
        let first = job["skipped"][0]["problem"].as_str().unwrap_or_default();
        let problem = told.rsplit(": ").next().unwrap_or_default();
        assert!(first.contains(problem), "{what}: {first}");
    }
}

/// A line that is not JSON never reaches a program. It is skipped like a record on which one
/// fails.
#[test]
fn broken_json_lines_are_reported_with_file_and_line_or_skipped_and_counted() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let lines = "{\"team\":\"A\",\"points\":1}\n{\"team\":\"A\",\n\
        restarted\n{\"team\":\"B\",\"points\":2}\n";
    fs::write(cluster.path("in.jsonl"), lines).expect("the test owns it");
    let run = [
        "run",
        "group-by",
        "in.jsonl",
        "--format=jsonl",
        "--reducers=1",
        "-pkey=team",
        "-paggregate=sum(points)",
    ];
    let refused = cluster.vivat(&run);
    assert_eq!(refused.status.code(), Some(1), "{}", describe(&refused));
    let message = String::from_utf8_lossy(&refused.stderr);
    let told = "in.jsonl: line 2: it is not a JSON object: EOF while parsing";
    assert!(message.contains(told), "{message}");
    let lenient = [&run[..], &["--skip-bad-records", "2"]].concat();
    let printed = cluster.vivat(&lenient);
    let expected = "team,sum_points\nA,1\nB,2\n";
    assert_eq!(String::from_utf8_lossy(&printed.stdout), expected);
    let message = String::from_utf8_lossy(&printed.stderr);
    assert!(
        message.contains("2 of 4 records were skipped") && message.contains("in.jsonl line 2"),
        "{message}"
    );
    // The bound holds for these lines and for records on which the program fails.
    let mixed = lines.replace("restarted", "{\"team\":\"A\",\"points\":\"many\"}");
    fs::write(cluster.path("in.jsonl"), mixed).expect("the test owns it");
    let job = parse(&cluster.vivat(&[&lenient[..], &["-o", "json"]].concat()));
    assert_eq!(job["counters"]["map.records.skipped"], 2);
    let few = cluster.vivat(&[&run[..], &["--skip-bad-records", "1"]].concat());
    assert_eq!(few.status.code(), Some(1), "{}", describe(&few));
}

#[test]
fn empty_shards_are_counted_and_missing_values_are_no_bad_rows() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("shard-1.txt"), "1,2,0\n2,1,1\n").expect("the test owns it");
    fs::write(cluster.path("shard-2.txt"), "").expect("the test owns it");
    fs::write(cluster.path("shard-3.txt"), "\n").expect("the test owns it");
    let run = [&["run"], TRAIN, &["shard-*.txt", "-o", "json"]].concat();
    let trained = cluster.vivat(&run);
    assert!(trained.status.success(), "{}", describe(&trained));
    let job = parse(&trained);
    assert_eq!(job["rounds"][0]["metrics"]["shards"], 1.0);
    assert_eq!(job["counters"]["mlp.empty-shards"], 2);
    let text = "team,points\nA,NaN\nA,3\nB,\n";
    fs::write(cluster.path("in.csv"), text).expect("the test owns it");
    let printed = cluster.vivat(&[&["run"], SUM, &["in.csv", "--reducers", "1"]].concat());
    let expected = "team,sum_points\nA,3\nB,\n";
    assert_eq!(String::from_utf8_lossy(&printed.stdout), expected);
}

/// Every round of a training reads the same rows, so every round skips the same ones.
#[test]
fn records_that_every_round_skips_count_once_against_the_bound() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("in.txt"), "1,2,0\nx,1,1\n2,1,1\n3,y,0\n").expect("the test owns it");
    let run = [
        "run",
        "mlp-train",
        "in.txt",
        "-o",
        "json",
        "-p",
        "classes=2",
    ];
    let more = ["-p", "rounds=4", "-p", "scale=true", "--skip-bad-records"];
    let run = [&run[..], &more].concat();
    let enough = cluster.vivat(&[&run[..], &["2"]].concat());
    assert!(enough.status.success(), "{}", describe(&enough));
    assert_eq!(parse(&enough)["skipped"].as_array().map(Vec::len), Some(2));
    let few = cluster.vivat(&[&run[..], &["1"]].concat());
    assert_eq!(few.status.code(), Some(1), "{}", describe(&few));
}
