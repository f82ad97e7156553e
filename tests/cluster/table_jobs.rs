//! Jobs over CSV in datasets and at URLs. Cut into many splits, the table gives the same
//! result as the file itself, even if a worker or the leader dies. A bad record is reported
//! with its line.

use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use crate::datasets::{refused, three_workers};
use crate::faults::SHAPE;
use crate::harness::{Cluster, Extras, JobView, Shape};

/// A table with quoted fields. `line_end` is also put into its fields: a line end or a space.
fn table(rows: u32, line_end: &str) -> String {
    let mut text = format!("\u{feff}team,\"the{line_end}remark\",points,minutes\r\n");
    for row in 0..rows {
        let (points, minutes) = (row * 7919 % 41, row * 104_729 % 480);
        let remark = format!("\"\"no\"\"{line_end},{line_end}{row} more");
        let team = ["AB", "\"C, D\"", "EF"][row as usize % 3];
        writeln!(text, "{team},\"{remark}\",{points},{minutes}").expect("it fits");
    }
    text
}

const GROUPS: [&str; 4] = [
    "-p",
    "key=team",
    "-p",
    "aggregate=count, sum(points), mean(minutes), stddev(points), max(team)",
];
const NUMBERED: [&str; 2] = ["-p", "ordinal=team"];
const FIT: [&str; 6] = [
    "-p",
    "target=points",
    "-p",
    "features=minutes",
    "-p",
    "categories=team",
];

fn sequential(cluster: &Cluster, program: &str, file: &str, flags: &[&str]) -> Vec<u8> {
    let line = ["run", "--sequential", program, file, "--format", "csv"];
    cluster.run(&[&line[..], flags].concat())
}

/// Runs a job over a dataset or URL, and returns its output and the job.
fn run(cluster: &Cluster, program: &str, input: &str, flags: &[&str]) -> (Vec<u8>, JobView) {
    let line = ["submit", program, input, "--format", "csv"];
    let id = cluster.submit_line(&[&line[..], flags].concat());
    let view = cluster.await_success(&id);
    (cluster.run(&["job", "output", &id]), view)
}

fn put(cluster: &Cluster, name: &str, file: &str, format: &str, block: &str) {
    let line = ["data", "put", name, file, "--format", format];
    cluster.run(&[&line[..], &["--block-size", block]].concat());
}

#[test]
#[ignore = "slow"]
fn csv_of_a_dataset_is_cut_into_splits_and_gives_what_the_file_gives() {
    let cluster = Cluster::start(three_workers());
    fs::write(cluster.path("lines.csv"), table(600, "\n")).expect("the test owns it");
    fs::write(cluster.path("plain.csv"), table(600, " ")).expect("the test owns it");
    let groups = [&GROUPS[..], &NUMBERED].concat();
    let lines = sequential(&cluster, "group-by", "lines.csv", &groups);
    let plain = sequential(&cluster, "group-by", "plain.csv", &groups);
    // With `csv`, blocks end at the ends of records. With `text`, they may end at any line end.
    put(&cluster, "as-csv", "lines.csv", "csv", "1000");
    put(&cluster, "as-text", "lines.csv", "text", "1000");
    put(&cluster, "plain", "plain.csv", "text", "1000");
    for (input, split, expected) in [
        ("vivat://as-csv", "64MiB", &lines),
        ("vivat://as-csv", "100", &lines),
        ("vivat://as-text", "700", &lines),
        ("vivat://plain", "700", &plain),
    ] {
        let split = ["--split-size", split];
        let (found, view) = run(&cluster, "group-by", input, &[&groups[..], &split].concat());
        assert!(view.map("total") > 12, "{input}: {}", view.0);
        assert!(
            found == *expected,
            "{input}: {}",
            String::from_utf8_lossy(&found)
        );
    }
    // Splits that are smaller than the header and than the records.
    let tiny = ["--split-size", "16", "-p", "multiline=false"];
    let (found, view) = run(
        &cluster,
        "group-by",
        "vivat://plain",
        &[&groups[..], &tiny].concat(),
    );
    assert!(view.map("total") > 1_000, "{}", view.0);
    assert!(found == plain, "{}", String::from_utf8_lossy(&found));
}

#[test]
fn wrong_guess_repeats_a_round_and_never_reaches_a_command() {
    let cluster = Cluster::start(three_workers());
    let rows = "1,3,a\n2,5,b\n".repeat(10);
    // Without their quotes, these lines would be wrong rows, short ones and bad ones.
    let field = ["9,9,c\n", "9,999\n", "x,x,c\n"].map(|line| line.repeat(8_000));
    let text = format!("x,y,remark\n{rows}3,7,\"{}\"\n{rows}", field.concat());
    fs::write(cluster.path("t.csv"), text).expect("the test owns it");
    put(&cluster, "t", "t.csv", "text", "20000");

    let fit = ["-p", "target=y", "-p", "features=x"];
    let count = ["-pmapper=cut -c1", "-preducer=uniq -c", "--reducers", "1"];
    for (program, flags, replans) in [("linear-regression", &fit[..], 1), ("exec", &count, 0)] {
        let (expected, whole) = run(&cluster, program, "t.csv", flags);
        for input in ["t.csv", "vivat://t"] {
            let flags = [flags, &["--split-size", "30000"]].concat();
            let (found, view) = run(&cluster, program, input, &flags);
            assert_eq!(
                String::from_utf8(found),
                String::from_utf8(expected.clone())
            );
            assert_eq!(
                view.0["replans"].as_array().map_or(0, Vec::len),
                replans,
                "{}",
                view.0
            );
            assert_eq!(view.map("total"), 5);
            assert_eq!(
                view.0["counters"]["map.input.records"]
                    .as_u64()
                    .expect("it counts"),
                whole.0["counters"]["map.input.records"]
                    .as_u64()
                    .expect("it counts")
            );
        }
    }
}

#[test]
fn bad_record_of_a_dataset_is_told_with_its_line_and_others_can_be_had() {
    let cluster = Cluster::start(three_workers());
    let mut text = table(400, "\n");
    text.push_str("AB,\"one\n\",many,7\nEF,,3,4\n");
    fs::write(cluster.path("bad.csv"), &text).expect("the test owns it");
    let line = text.lines().count() - 2;
    put(&cluster, "bad", "bad.csv", "csv", "1000");
    let fit = ["run", "linear-regression", "vivat://bad", "--format", "csv"];
    let message = refused(&cluster, 1, &[&fit[..], &FIT].concat());
    let expected = format!("line {line}: column `points`: `many` is not a number");
    assert!(
        message.contains("vivat://bad") && message.contains(&expected),
        "{message}"
    );
    let good = text.replace("AB,\"one\n\",many,7\n", "");
    fs::write(cluster.path("good.csv"), good).expect("the test owns it");
    let expected = sequential(&cluster, "linear-regression", "good.csv", &FIT);
    let skip = ["--skip-bad-records", "1"];
    let flags = [&FIT[..], &skip].concat();
    let (found, view) = run(&cluster, "linear-regression", "vivat://bad", &flags);
    assert!(found == expected, "{}", String::from_utf8_lossy(&found));
    assert_eq!(view.0["counters"]["map.records.skipped"], 1, "{}", view.0);
    // The quality of the fit is among the metrics of its round.
    let metrics = view.0["rounds"].as_array().expect("rounds").last();
    let metrics = &metrics.expect("a round")["metrics"];
    assert!(
        metrics["r2"].is_number() && metrics["rmse"].is_number(),
        "{metrics}"
    );
}

#[test]
fn dataset_with_semicolons_is_divided_and_its_bad_record_has_its_line() {
    let cluster = Cluster::start(three_workers());
    let text = format!(
        "team;note;points;minutes\n{}",
        "AB;\"x\nCD;y;1;2\n\";3;4\n".repeat(400)
    );
    fs::write(cluster.path("good.csv"), &text).expect("the test owns it");
    fs::write(cluster.path("bad.csv"), text + "AB;;many;7\n").expect("the test owns it");
    put(&cluster, "good", "good.csv", "csv", "1000");
    put(&cluster, "bad", "bad.csv", "csv", "1000");

    let expected = sequential(&cluster, "group-by", "good.csv", &GROUPS_OF_TEXT);
    let flags = [&GROUPS_OF_TEXT[..], &["--split-size", "700"]].concat();
    let (found, view) = run(&cluster, "group-by", "vivat://good", &flags);
    assert!(view.map("total") > 9, "{}", view.0);
    assert!(found == expected, "{}", String::from_utf8_lossy(&found));

    let line = ["run", "group-by", "vivat://bad", "--format", "csv"];
    let message = refused(&cluster, 1, &[&line[..], &flags].concat());
    assert!(message.contains("line 1202:"), "{message}");
}

#[test]
#[ignore = "slow"]
fn regression_outlives_a_worker_and_the_leader_to_the_last_bit() {
    let mut cluster = Cluster::start_with(SHAPE, &Extras::short_lease());
    fs::write(cluster.path("rows.csv"), table(10_000, "\n")).expect("the test owns it");
    let expected = sequential(&cluster, "linear-regression", "rows.csv", &FIT);
    put(&cluster, "rows", "rows.csv", "csv", "8KiB");
    let held = cluster.hold_maps();
    let line = [
        "submit",
        "linear-regression",
        "vivat://rows",
        "--format",
        "csv",
    ];
    let id = cluster.submit_line(&[&line[..], &FIT].concat());
    held.await_each(&cluster);
    cluster.await_job(&id, "maps under way", JobView::is_amid_maps);
    cluster.kill_worker(1);
    let kill = cluster.kill_leader();
    held.release();
    cluster.await_other_leader(kill);
    cluster.await_success(&id);
    let found = cluster.run(&["job", "output", &id]);
    assert!(found == expected, "{}", String::from_utf8_lossy(&found));
    cluster.assert_serves_another_job();
}

#[test]
fn csv_at_a_url_is_one_split_unless_no_field_holds_a_line_end() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    for (line_end, flag, maps) in [
        ("\n", "multiline=true", 1..2),
        (" ", "multiline=false", 10..99),
    ] {
        let text = table(300, line_end);
        fs::write(cluster.path("rows.csv"), &text).expect("the test owns it");
        let expected = sequential(&cluster, "group-by", "rows.csv", &GROUPS_OF_TEXT);
        let url = serve(text.into_bytes());
        let flags = ["--split-size", "500", "-p", flag];
        let flags = [&GROUPS_OF_TEXT[..], &flags].concat();
        let (found, view) = run(&cluster, "group-by", &url, &flags);
        let total = usize::try_from(view.map("total")).expect("it is small");
        assert!(maps.contains(&total), "{flag}: {}", view.0);
        assert!(
            found == expected,
            "{flag}: {}",
            String::from_utf8_lossy(&found)
        );
    }
}

const GROUPS_OF_TEXT: [&str; 4] = [
    "-p",
    "key=team",
    "-p",
    "aggregate=count, sum(points), mean(minutes), distinct-count(points)",
];

/// Starts a web server that supports range requests, and returns the URL.
pub fn serve(content: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there are ports");
    let address = listener.local_addr().expect("it listens");
    let content = Arc::new(content);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let content = content.clone();
            thread::spawn(move || answer(&stream.ok()?, &content));
        }
    });
    format!("http://{address}/rows.csv")
}

/// Answers one request and closes the connection. Errors are ignored, because the client may
/// be gone.
fn answer(mut stream: &TcpStream, content: &[u8]) -> Option<()> {
    let mut lines = BufReader::new(stream).lines();
    let request = lines.next()?.ok()?;
    let mut range = 0..content.len();
    let mut status = "200 OK".to_owned();
    for line in lines {
        let line = line.ok()?.to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(bytes) = line.strip_prefix("range: bytes=") {
            let (start, end) = bytes.split_once('-')?;
            let last = end.parse::<usize>().ok()?.min(content.len() - 1);
            range = start.parse().ok()?..last + 1;
            let size = content.len();
            let told = format!("Content-Range: bytes {}-{last}/{size}", range.start);
            status = format!("206 Partial Content\r\n{told}");
        }
    }
    let length = range.len();
    let head = format!(
        "HTTP/1.1 {status}\r\nETag: \"one\"\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).ok()?;
    match request.starts_with("HEAD") {
        true => Some(()),
        false => stream.write_all(&content[range]).ok(),
    }
}

#[test]
fn a_category_that_the_model_has_never_seen_is_told_or_has_no_prediction() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let seen = "team,minutes,points\nA,1,2\nB,2,5\nA,3,6\nB,5,11\n";
    fs::write(cluster.path("seen.csv"), seen).expect("the test owns it");
    let unseen = "points,minutes,team\n1,10,A\n2,,A\n3,10,\"C\nD\"\n4,10, B \n";
    fs::write(cluster.path("unseen.csv"), unseen).expect("the test owns it");
    let fit = [
        "run",
        "linear-regression",
        "seen.csv",
        "--format",
        "csv",
        "--output",
        "model",
    ];
    cluster.run(&[&fit[..], &FIT].concat());
    let predict = [
        "run",
        "linear-predict",
        "unseen.csv",
        "--format",
        "csv",
        "--reducers",
        "2",
    ];
    let flags = [
        "--split-size",
        "8",
        "-p",
        "model=model",
        "-p",
        "keep=points",
    ];
    let predict = [&predict[..], &flags].concat();
    let message = refused(&cluster, 1, &predict);
    let expected = "unseen.csv: line 4: column `team`: `C\nD` is not one of the values";
    assert!(message.replace("\\n", "\n").contains(expected), "{message}");
    let lenient = [&predict[..], &["-p", "unseen=missing"]].concat();
    let printed = cluster.run(&lenient);
    let printed = String::from_utf8_lossy(&printed);
    assert_eq!(printed, "points,prediction\n1,20\n2,\n3,\n4,21\n");
}

#[test]
fn files_that_are_empty_or_have_a_header_alone_are_told_apart() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    fs::write(cluster.path("empty.csv"), "").expect("the test owns it");
    fs::write(cluster.path("header.csv"), "team,points,minutes").expect("the test owns it");
    let group = ["run", "group-by", "--format", "csv", "-p", "key=team"];
    let message = refused(&cluster, 1, &[&group[..], &["empty.csv"]].concat());
    assert!(
        message.contains("empty.csv") && message.contains("there is no header"),
        "{message}"
    );
    for others in [&["header.csv"][..], &["empty.csv", "header.csv"]] {
        let output = cluster.run(&[&group[..], others].concat());
        assert_eq!(output, b"team,count\n", "{others:?}");
    }
    let other = [
        "run",
        "group-by",
        "--format",
        "csv",
        "-p",
        "key=player",
        "header.csv",
    ];
    let message = refused(&cluster, 1, &other);
    assert!(message.contains("there is no column `player`"), "{message}");
    let fit = ["run", "linear-regression", "--format", "csv", "header.csv"];
    let message = refused(&cluster, 1, &[&fit[..], &FIT].concat());
    assert!(
        message.contains("there are no rows to learn from"),
        "{message}"
    );
}
