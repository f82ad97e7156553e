//! Queries and `each` are shown in their own units, and the counts are those of what really ran.

use std::fmt::Write;
use std::time::Instant;

use serde_json::{Value, json};

use crate::each::write;
use crate::harness::{Cluster, Terminal, Ui, parse};
use crate::sql_stages::POINT;
use crate::timeline::timeline;
use crate::true_figures::ONE_SLOT;

const QUERY: &str = "select shop, sum(price) total\n  from 'sales.csv' -- <b>all</b>\n  \
        where price >= 10\n  group by shop";

fn sales() -> String {
    let mut sales = "shop,price\n".to_owned();
    for row in 0..6_000 {
        writeln!(sales, "{},{row}", row % 40).expect("memory takes it");
    }
    sales
}

fn printed(cluster: &Cluster, args: &[&str]) -> String {
    String::from_utf8(cluster.run(args)).expect("it is text")
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

/// Runs each file as a script. Each call leaves a line in the log.
fn submit_scripts(cluster: &Cluster, count: usize, script: fn(usize) -> &'static str) -> String {
    for number in 0..count {
        write(
            cluster.dir(),
            &format!("in/{number:03}"),
            format!("echo called >&2; {}", script(number)),
        );
    }
    cluster.submit_line(&[
        "each",
        "in",
        "--detach",
        "--keep-going",
        "--max-attempts=1",
        "--output=vivat://out",
        "--stdout={name}",
        "--",
        "sh",
        "{}",
    ])
}

#[test]
fn failed_inputs_are_counted_and_named_wherever_their_job_is_shown() {
    let cluster = Cluster::start(ONE_SLOT);
    let job = submit_scripts(&cluster, 15, |number| {
        if number % 5 == 4 {
            "exit 3"
        } else {
            "echo fine"
        }
    });
    let ended = cluster.await_success(&job);
    let logs = printed(&cluster, &["job", "logs", &job]);
    let calls = logs.lines().filter(|line| line.ends_with("called")).count();
    assert_eq!(
        ended.0["input_counts"],
        json!({"total": calls, "succeeded": 12, "reused": 0, "failed": 3}),
        "{logs}"
    );
    assert_eq!(ended.0["failed_inputs"][2]["input"], "in/014");

    let tasks = timeline(&cluster, &job)
        .iter()
        .filter(|row| row["kind"] == "reduce")
        .count();
    let named = [
        "succeeded, but 3 of 15 inputs failed",
        "in/004: ",
        "in/009: ",
        "in/014: ",
    ];
    let shown = printed(&cluster, &["job", "show", &job]);
    assert_has(&shown, &named);
    assert_has(&shown, &[&format!("{tasks} of {tasks} done")]);
    assert!(!shown.contains("reduce"), "{shown}");
    assert_has(
        &printed(&cluster, &["job", "list", "--text=sh {}"]),
        &["15 of 15 files, 3 failed", "sh {}"],
    );

    let ui = Ui::start(&cluster);
    assert_has(&ui.page(&format!("/jobs/{job}")), &named);
    assert_has(&ui.page("/jobs"), &[named[0], "sh {}"]);
    assert_has(
        &ui.page("/"),
        &["This needs attention", ", but 3 of 15 inputs failed</a>"],
    );
    assert_eq!(
        ui.json("/data/out?format=json")["files"]
            .as_array()
            .map(Vec::len),
        Some(12)
    );
}

#[test]
fn bar_counts_the_files_of_a_task_that_still_runs() {
    let cluster = Cluster::start(ONE_SLOT);
    let job = submit_scripts(&cluster, 200, |number| match number {
        3 | 36 => "exit 1",
        37.. => "sleep 1000",
        _ => "echo fine",
    });
    let terminal = Terminal::start(&cluster, &["job", "watch", &job]);
    let text = terminal.await_text(0, |text| text.contains("37 of 200 files, 2 failed"));
    assert!(
        terminal.printed().contains("\x1b[36m━"),
        "the bar has no colour: {:?}",
        terminal.printed()
    );
    assert!(
        !text.contains("\\u{1b}") && !text.contains("reduce"),
        "{text}"
    );
    cluster.run(&["job", "cancel", &job]);
}

#[test]
fn progress_in_a_file_has_at_most_a_line_in_ten_seconds() {
    let cluster = Cluster::start(ONE_SLOT);
    let job = submit_scripts(&cluster, 12, |_| "sleep 0.3");
    let began = Instant::now();
    let waited = cluster.vivat(&["job", "wait", &job]);
    let lines_max = 1 + began.elapsed().as_secs() / 10;

    let said = String::from_utf8_lossy(&waited.stderr);
    assert!(waited.status.success(), "{said}");
    let lines = said.lines().filter(|line| line.ends_with(" leads"));
    assert!(lines.count() as u64 <= lines_max, "{said}");
}

#[test]
fn time_without_a_leader_leaves_a_line_above_the_bar() {
    let mut cluster = Cluster::start(ONE_SLOT);
    let job = submit_scripts(&cluster, 1, |_| "sleep 1000");
    let terminal = Terminal::start(&cluster, &["job", "wait", &job]);
    terminal.await_text(0, |text| text.contains("0 of 1 file"));

    cluster.kill_master(0);
    terminal.await_text(0, |text| text.contains("no leader for "));
    cluster.restart_master(0);

    terminal.await_text(0, |text| text.contains(" s without a leader\n"));
    // The bar is erased before the line is printed.
    assert_has(
        &terminal.printed(),
        &[&format!("\x1b[2K{job}: seat 0 leads (term ")],
    );
    cluster.run(&["job", "cancel", &job]);
}

#[test]
fn query_shows_its_text_and_its_stages_while_it_runs_and_afterwards() {
    let cluster = Cluster::start(ONE_SLOT);
    write(cluster.dir(), "sales.csv", sales());
    let orders = cluster.worker_orders(0);
    orders.give(&[format!("{POINT} wait 1")]);
    let job = cluster.submit_line(&[
        "sql",
        QUERY,
        "--detach",
        "--split-size=4KiB",
        "-ppartitions=4",
        "--speculation=off",
        "--output=vivat://totals",
    ]);
    cluster.await_job(&job, "a task is done", |view| view.reduce("completed") == 1);

    let terminal = Terminal::start(&cluster, &["job", "watch", &job]);
    terminal.await_text(0, |text| {
        text.contains("stage 1 of 2, ") && text.contains(" rows read")
    });
    let (ui, address) = (Ui::start(&cluster), format!("/jobs/{job}"));
    let escaped = QUERY.replace('<', "&lt;").replace('>', "&gt;");
    assert_has(
        &ui.page(&address),
        &[
            &escaped,
            "scan sales.csv",
            "filter price &gt;= 10",
            "group by shop",
            "reads stage 1",
            "state waiting",
        ],
    );

    orders.withdraw();
    let stages = cluster.await_success(&job).0["stages"].take();
    let attempts = timeline(&cluster, &job);
    let tasks: Vec<&Value> = attempts
        .iter()
        .filter(|row| row["kind"] == "reduce")
        .collect();
    let first: Vec<u64> = tasks
        .iter()
        .filter(|row| row["round"] == 0)
        .filter_map(|row| row["ran_ms"].as_u64())
        .collect();
    assert_eq!(stages[0]["tasks"], first.len());
    assert_eq!(stages[0]["longest_task_ms"], json!(first.iter().max()));
    assert_eq!(stages[0]["rows_read"], 6_000);
    assert_eq!(stages[1]["rows_read"], stages[0]["rows"]);
    assert_eq!(stages[1]["rows"], 40);

    let log = format!("/attempts/{job}.0.1.reduce-0.1");
    assert_has(
        &ui.page(&format!("{address}?sort=attempt")),
        &[
            &format!("Tasks: {0} of {0}", tasks.len()),
            &log,
            "stage 2, task 0",
        ],
    );
    assert_has(&ui.page(&log), &["accepted", "It has no log"]);
    let found = parse(&cluster.vivat(&["job", "list", "--text=TOTAL from", "-o=json"]));
    assert_has(
        found[0]["statement"].as_str().unwrap(),
        &["total from 'sales.csv'"],
    );
    assert_eq!(
        ui.json("/data/totals?format=json")["columns"],
        json!([{"name": "shop", "type": "integer"}, {"name": "total", "type": "integer"}])
    );
}

#[test]
fn rows_of_a_query_grow_before_its_only_task_ends() {
    let cluster = Cluster::start(ONE_SLOT);
    let job = cluster.submit_line(&[
        "sql",
        "select sum(n % 7) from range(1000000000000) t(n)",
        "--detach",
    ]);
    let view = cluster.await_job(&job, "some rows", |view| {
        view.0["stages"][0]["rows_read"].as_u64() > Some(0)
    });
    assert_eq!(view.reduce("completed"), 0);
    cluster.run(&["job", "cancel", &job]);
    let stage = cluster.await_job_end(&job).0["stages"][0].take();
    assert!(
        stage["state"] == "cancelled" && stage["elapsed_ms"].as_u64() > Some(0),
        "{stage}"
    );
}

#[test]
fn stages_have_the_words_of_the_query_and_not_those_of_the_planner() {
    let cluster = Cluster::start(ONE_SLOT);
    write(cluster.dir(), "sales.csv", sales());
    for (query, expected) in [
        (
            "select shop, count(distinct price) from 'sales.csv' group by 1",
            "group by shop, price",
        ),
        (
            "select price % 7, shop || 'x', count(*) from 'sales.csv' group by 1, 2",
            "price % 7",
        ),
    ] {
        let job = cluster.submit_line(&["sql", query, "--detach", "--split-size=4KiB"]);
        let stages = cluster.await_success(&job).0["stages"].to_string();
        assert_has(&stages, &[expected]);
        for generated in ["alias", "Int64(", "Utf8("] {
            assert!(!stages.contains(generated), "{stages}");
        }
    }
}
