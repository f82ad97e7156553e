//! Queries with several stages: faults between them, results of several files, what people see.

use std::fmt::Write;
use std::fs;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use vivat_testkit::failpoints::Orders;

use crate::faults::await_true;
use crate::harness::{Cluster, Extras, JobView, Shape, Ui, describe};

const ROWS: u64 = 6_000;
const SHOPS: u64 = 40;
const TINY: [&str; 4] = ["--tables", "shop", "--split-size", "2KiB"];
const RANKS: &str = "select city, sum(price) total, rank() over (order by sum(price) desc) place \
    from sales left join shops using (shop) \
    where price > (select min(price) from sales) group by city order by place";
/// The failpoint at the end of a task.
pub const POINT: &str = "stage-done";

fn start(masters: usize, workers: usize) -> Cluster {
    let shape = Shape {
        masters,
        workers,
        slots: 1,
    };
    let cluster = Cluster::start_with(shape, &Extras::short_lease());
    let (mut sales, mut shops) = ("shop,price\n".to_owned(), "shop,city\n".to_owned());
    for row in 0..ROWS {
        writeln!(sales, "{},{row}", row % SHOPS).expect("memory takes it");
    }
    for shop in 0..SHOPS {
        writeln!(shops, "{shop},city {}", shop % 4).expect("memory takes it");
    }
    fs::create_dir(cluster.path("shop")).expect("the test owns it");
    for (name, text) in [("shop/sales.csv", sales), ("shop/shops.csv", shops)] {
        fs::write(cluster.path(name), text).expect("the test owns it");
    }
    cluster
}

fn printed(cluster: &Cluster, args: &[&str]) -> String {
    String::from_utf8(cluster.run(args)).expect("it is text")
}

fn ranks() -> String {
    let row = |city: u64| {
        let total: u64 = (0..ROWS).filter(|row| row % 4 == city).sum();
        format!("city {city},{total},{}\n", 4 - city)
    };
    let rows: String = (0..4).rev().map(row).collect();
    format!("city,total,place\n{rows}")
}

/// Runs [`RANKS`], and does `fault` while the worker of the given index holds its third task.
fn ranks_amid(cluster: &mut Cluster, fault: impl FnOnce(&mut Cluster, usize)) -> JobView {
    let orders: Vec<Orders> = (0..3).map(|it| cluster.worker_orders(it)).collect();
    orders
        .iter()
        .for_each(|it| it.give(&[format!("{POINT} wait 2")]));
    let line = [
        "sql",
        RANKS,
        "--detach",
        "--speculation=off",
        "--output=out",
    ];
    let id = cluster.submit_line(&[&line[..], &TINY].concat());
    let holder = || orders.iter().position(|it| !it.struck().is_empty());
    await_true("a held task", || holder().is_some());
    fault(cluster, holder().expect("awaited just now"));
    orders.iter().for_each(Orders::withdraw);
    let view = cluster.await_success(&id);
    assert_eq!(printed(cluster, &["sql", "select * from 'out'"]), ranks());
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    view
}

#[test]
fn death_of_the_leader_repeats_no_task_and_the_stages_are_shown() {
    let mut cluster = start(3, 3);
    let view = ranks_amid(&mut cluster, |cluster, _| {
        let kill = cluster.kill_leader();
        cluster.await_other_leader(kill);
    });
    assert_eq!(
        view.attempts("started"),
        view.attempts("succeeded"),
        "{}",
        view.0
    );

    let shown = printed(&cluster, &["job", "show", "job-1"]);
    let stages: Vec<&str> = shown.lines().filter(|it| it.starts_with("stage")).collect();
    let explain = format!("explain {RANKS}");
    let plan = printed(&cluster, &[&["sql", &explain], &TINY[..]].concat());
    assert_eq!(
        stages.len(),
        plan.matches("Stage ").count(),
        "{shown}\n{plan}"
    );
    assert!(
        stages.len() >= 4
            && shown
                .rsplit("\nstage")
                .next()
                .unwrap()
                .contains("rows out 4,"),
        "{shown}"
    );
    assert!(shown.contains("left join shops"), "{shown}");
    let page = Ui::start(&cluster).page("/jobs/job-1");
    assert!(
        page.matches("<strong>Stage ").count() == stages.len(),
        "{page}"
    );
    assert!(page.contains("left join shops"), "{page}");
}

#[test]
fn stages_that_do_not_need_each_other_run_side_by_side_through_a_new_leader() {
    let mut cluster = start(3, 2);
    let orders = [0, 1].map(|worker| cluster.worker_orders(worker));
    for orders in &orders {
        orders.give(&[format!("{POINT} wait")]);
    }
    let query =
        "select (select max(price) from sales) p, (select count(distinct city) from shops) c";
    let line = [
        "sql",
        query,
        "--detach",
        "--tables=shop",
        "--split-size=256KiB",
        "--output=out",
    ];
    let id = cluster.submit_line(&line);
    let running = |cluster: &Cluster| {
        let view: Value = serde_json::from_slice(&cluster.run(&["job", "show", &id, "-o", "json"]))
            .expect("it is JSON");
        let stages = view["stages"].as_array().into_iter().flatten();
        stages
            .filter(|stage| stage["state"] == "running" && stage["reads"] == json!([]))
            .count()
    };
    await_true("two scans that run", || running(&cluster) == 2);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    assert_eq!(running(&cluster), 2);
    let listed = printed(&cluster, &["job", "list"]);
    assert!(listed.contains("read, beside 1 other stage"), "{listed}");
    let shown = cluster.run(&["job", "show", &id, "-o", "json"]);
    let shown: Value = serde_json::from_slice(&shown).expect("it is JSON");
    assert_eq!(shown["reduce"]["total"], shown["stages"][0]["tasks"]);
    // Two slots hold the tasks of the first scan, so that of the second waits on its worker.
    await_true("a waiting task", || {
        printed(&cluster, &["job", "show", &id]).contains("2 running, 1 waiting on workers")
    });

    orders.iter().for_each(Orders::withdraw);
    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_eq!(printed(&cluster, &["sql", "from 'out'"]), "p,c\n5999,4\n");
}

#[test]
fn progress_of_a_failed_query_names_the_stage_that_failed() {
    let cluster = start(1, 3);
    // Over a large CSV file, the failure would first begin a survey of its types.
    let copy = ["--output=typed", "--parts=2", "--parts-format=parquet"];
    cluster.run(&[&["sql", "from 'shop/sales.csv'"], &copy[..]].concat());
    // Two workers hold the tasks of the first scan, and the third one fails the second scan.
    let orders = [0, 1, 2].map(|worker| cluster.worker_orders(worker));
    for orders in &orders {
        orders.give(&[format!("{POINT} wait")]);
    }
    let query = "select (select max(price) from 'typed') p, (select sum(city::int) from shops) c";
    let id = cluster.submit_line(&[
        "sql",
        query,
        "--detach",
        "--tables=shop",
        "--split-size=16KiB",
        // With a limit, no worker takes a task that would wait behind a held one.
        "--max-running=3",
        "--output=out",
    ]);
    let waited = cluster.vivat(&["job", "wait", &id]);
    orders.iter().for_each(Orders::withdraw);
    assert!(!waited.status.success(), "{}", describe(&waited));
    let shown = printed(&cluster, &["job", "show", &id]);
    assert!(shown.contains("3 failed: scan shops"), "{shown}");
    assert!(shown.contains("progress  stage 3 of 4\n"), "{shown}");
}

#[test]
fn death_of_a_worker_repeats_no_finished_task() {
    let view = ranks_amid(&mut start(1, 3), Cluster::kill_worker);
    assert!(view.attempts("lost") > 0, "{}", view.0);
}

#[test]
fn query_whose_stage_is_lost_is_planned_again_before_a_task_misses_it() {
    let mut cluster = start(1, 1);
    let orders = cluster.worker_orders(0);
    // The scan is one task, so the held task reads its output.
    orders.give(&[format!("{POINT} wait 1")]);
    let query = "select count(*) n from (select distinct price from 'shop/sales.csv')";
    let line = [
        "sql",
        query,
        "--detach",
        "--split-size=32KiB",
        "--reducers=2",
        "--parts-format=csv",
    ];
    let id = cluster.submit_line(&line);
    await_true("a held task", || !orders.struck().is_empty());
    cluster.kill_worker(0);
    cluster.await_status("it is lost", |status| status.workers_lost() == 1);
    cluster.add_worker();

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("failed"), 0, "{}", view.0);
    let shown = printed(&cluster, &["job", "show", &id]);
    assert!(
        shown.contains(" 1 discarded\n") && shown.contains(" 1 succeeded: "),
        "{shown}"
    );
    assert!(
        shown.contains("replanned in stage 2: every copy") && shown.contains(" 1 done again"),
        "{shown}"
    );
    let attempts = printed(&cluster, &["job", "timeline", &id]);
    assert_eq!(attempts.matches("discarded").count(), 1, "{attempts}");
    assert_eq!(
        printed(&cluster, &["job", "output", &id]),
        format!("n\n{ROWS}\n")
    );
}

#[test]
fn each_task_of_the_last_stage_writes_a_file_of_its_own() {
    let cluster = start(1, 2);
    let sums = format!("n,s\n{ROWS},{}\n", (0..ROWS).sum::<u64>());
    for (output, format) in [
        ("p", "parquet"),
        ("c", "csv.gz"),
        ("vivat://j", "jsonl"),
        ("vivat://p", "parquet"),
    ] {
        let line = [
            "sql",
            "select * from sales",
            "--output",
            output,
            "--parts-format",
            format,
        ];
        cluster.run(&[&line[..], &TINY].concat());
        let query = format!("select count(*) n, sum(price) s from '{output}'");
        assert_eq!(printed(&cluster, &["sql", &query]), sums, "{output}");
    }
    for file in ["p/part-00001.parquet", "c/part-00001.csv.gz"] {
        assert!(cluster.path(file).is_file(), "{file}");
    }
    let lines = printed(&cluster, &["job", "output", "job-5"]);
    assert_eq!(lines.lines().count() as u64, ROWS);
    // Several files of Parquet, one after the other, would be no file of Parquet.
    let refused = cluster.vivat(&["job", "output", "job-7"]);
    assert_eq!(refused.status.code(), Some(2), "{}", describe(&refused));
    assert!(describe(&refused).contains("separate .parquet files"));

    let again = [
        "sql",
        "select count(*) n from 'shop/shops.csv'",
        "--output",
        "p",
    ];
    assert_eq!(cluster.vivat(&again).status.code(), Some(4));
    cluster.run(&[&again[..], &["--overwrite"]].concat());
    assert_eq!(printed(&cluster, &["sql", "select * from 'p'"]), "n\n40\n");
}

#[test]
fn ordered_result_has_the_asked_parts_and_they_follow_one_another() {
    let cluster = start(1, 2);
    let query = "select price from sales order by price desc";
    let line = ["sql", query, "--parts=3", "--parts-format=csv"];
    cluster.run(&[&line[..], &["--output=sorted"], &TINY].concat());

    let mut prices = Vec::new();
    for number in 0..3 {
        let part = fs::read_to_string(cluster.path(&format!("sorted/part-0000{number}.csv")));
        let rows = part.expect("the job has written it");
        let rows: Vec<u64> = rows.lines().filter_map(|row| row.parse().ok()).collect();
        assert!((1_800..2_200).contains(&rows.len()), "{}", rows.len());
        prices.extend(rows);
    }
    assert!(prices.into_iter().eq((0..ROWS).rev()));
    assert!(!cluster.path("sorted/part-00003.csv").exists());

    let refused = cluster.vivat(&[&line[..], &TINY].concat());
    assert_eq!(refused.status.code(), Some(2), "{}", describe(&refused));
    assert!(describe(&refused).contains("--parts needs a folder"));
}

#[test]
fn plan_that_is_too_large_for_the_log_is_stored_in_blocks() {
    let cluster = start(1, 2);
    fs::create_dir(cluster.path("many")).expect("the test owns it");
    // The names must not compress well.
    let mut random = StdRng::seed_from_u64(1);
    for file in 0..400_u64 {
        let letter = |_| char::from(random.random_range(b'a'..=b'z'));
        let name: String = (0..220).map(letter).collect();
        fs::write(
            cluster.path(&format!("many/{name}.csv")),
            format!("n\n{file}\n"),
        )
        .expect("the test owns it");
    }
    let query = ["sql", "select sum(n) s from 'many'", "--split-size=1KiB"];
    assert_eq!(printed(&cluster, &query), "s\n79800\n");
}
