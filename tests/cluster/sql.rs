//! Queries as jobs: inputs and results in the cluster, faults, the prompt.

use std::fs;

use vivat_testkit::moto::{Moto, create_bucket};

use crate::faults::await_true;
use crate::harness::{Cluster, Extras, Shape, Terminal, command, describe, parse, vivat};
use crate::owners::write_identity;
use crate::programs::stdout;

const SALES: &str = "shop,price\nnorth,1.10\nsouth,2.25\nnorth,3.00\n";
const SHOPS: &str =
    "{\"shop\":\"north\",\"city\":\"Oslo\"}\n{\"shop\":\"south\",\"city\":\"Rome\"}\n";
const TOTALS: &str = "select city, sum(price) total from sales join shops using (shop) \
    group by city order by city";
const ANSWER: &str = "city,total\nOslo,4.10\nRome,2.25\n";
const QUERY_THEN_PROGRAM: &str = r#"
input = ["data/input/game-logs.csv"]
[[step]]
program = "sql"
params.query = "select position, pts from input where min > 30"
[[step]]
program = "group-by"
params = { key = "POSITION", aggregate = "mean(PTS)" }
"#;

fn start(masters: usize, workers: usize) -> Cluster {
    let shape = Shape {
        masters,
        workers,
        slots: 1,
    };
    let cluster = Cluster::start_with(shape, &Extras::short_lease());
    fs::create_dir(cluster.path("shop")).expect("the test owns it");
    for (name, text) in [("shop/sales.csv", SALES), ("shop/shops.jsonl", SHOPS)] {
        fs::write(cluster.path(name), text).expect("the test owns it");
    }
    cluster
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("it is text")
}

fn answer(cluster: &Cluster, args: &[&str]) -> String {
    text(cluster.run(&[&["sql"], args].concat()))
}

#[test]
fn queries_over_the_samples_agree_with_grep_and_with_group_by() {
    let query = "select count(*) from 'data/input/*.txt' where line ilike '%lantern%'";
    let lantern = text(stdout("cat data/input/*.txt | grep -ci lantern"));
    assert_eq!(
        text(stdout(&format!("vivat sql \"{query}\""))),
        format!("count(*)\n{lantern}")
    );

    let folder = tempfile::tempdir().expect("a temporary directory");
    let job = folder.path().join("job.toml");
    fs::write(&job, QUERY_THEN_PROGRAM).expect("the test owns it");
    let alone = "vivat run group-by data/input/game-logs.csv -p key=POSITION \
        -p 'aggregate=mean(PTS)' -p 'where=MIN > 30'";
    assert_eq!(
        text(stdout(&format!("vivat run {}", job.display()))),
        text(stdout(alone))
    );
    let program: serde_json::Value =
        serde_json::from_slice(&stdout("vivat program show sql -o json")).expect("JSON");
    let example = program["example"].as_str().expect("it has an example");
    assert!(stdout(example).starts_with(b"count(*)\n"));
}

#[test]
fn query_reads_datasets_results_and_files_of_another_machine() {
    let cluster = start(1, 2);
    assert_eq!(answer(&cluster, &[TOTALS, "--tables", "shop"]), ANSWER);
    if let Some(far) = cluster.vivat_elsewhere(&["sql", TOTALS, "--tables", "shop"]) {
        assert!(far.status.success(), "{}", describe(&far));
        assert_eq!(text(far.stdout), ANSWER);
    }
    cluster.run(&["data", "put", "shops", "shop/shops.jsonl"]);
    let copy = "select * from 'shop/sales.csv'";
    answer(&cluster, &[copy, "--output", "vivat://sales"]);
    let tables = [
        "--table",
        "sales=vivat://sales",
        "--table",
        "shops=vivat://shops",
    ];
    assert_eq!(answer(&cluster, &[&[TOTALS], &tables[..]].concat()), ANSWER);
    assert_eq!(answer(&cluster, &["select 6 * 7 n"]), "n\n42\n");
    let job = parse(&cluster.vivat(&["sql", "select 1", "-o", "json"]));
    assert_eq!(job["state"], "succeeded");

    // Only the first part of a program's table has a header.
    let job = "run group-by shop/sales.csv -p key=shop -p aggregate=count --output counts";
    cluster.run(&job.split(' ').collect::<Vec<_>>());
    let counts = answer(&cluster, &["select * from 'counts' order by 1"]);
    assert_eq!(counts, "shop,count\nnorth,2\nsouth,1\n");
    let job = "input = 'shop/sales.csv'\n\
        [[step]]\nprogram = 'group-by'\nparams = { key = 'shop', aggregate = 'count' }\n\
        [[step]]\nprogram = 'sql'\nparams.query = 'select sum(count) n from input'\n";
    fs::write(cluster.path("job.toml"), job).expect("the test owns it");
    assert_eq!(text(cluster.run(&["run", "job.toml"])), "n\n3\n");
}

#[test]
fn query_writes_and_reads_tables_in_an_object_store() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "lake");
    let folder = tempfile::tempdir().expect("a temporary directory");
    let ask = |args: &[&str]| {
        let mut command = command(folder.path());
        command.envs(Moto::environment(moto.port(), "a secret of the test"));
        let output = command.arg("sql").args(args).output().expect("it starts");
        assert!(output.status.success(), "{}", describe(&output));
        text(output.stdout)
    };
    for (name, rows, format) in [("sales", SALES, "parquet"), ("shops", SHOPS, "jsonl.gz")] {
        fs::write(folder.path().join(name), rows).expect("the test owns it");
        let (query, output) = (
            format!("from '{name}' select *"),
            format!("s3://lake/shop/{name}"),
        );
        ask(&[&query, "--output", &output, "--parts-format", format]);
    }
    assert_eq!(ask(&[TOTALS, "--tables", "s3://lake/shop"]), ANSWER);
}

#[test]
#[ignore = "slow"]
fn detached_query_outlives_its_leader_and_its_worker() {
    let mut cluster = start(3, 2);
    cluster.run(&["data", "put", "sales", "shop/sales.csv"]);
    let orders = [cluster.worker_orders(0), cluster.worker_orders(1)];
    orders.iter().for_each(|it| it.give(&["part-done wait"]));
    let line = [
        "sql",
        TOTALS,
        "--tables",
        "shop",
        "--table",
        "sales=vivat://sales",
    ];
    let id = cluster.submit_line(&[&line[..], &["--output", "out", "--detach"]].concat());
    let holder = || orders.iter().position(|it| !it.struck().is_empty());
    await_true("the query's result", || holder().is_some());

    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    let first = holder().expect("awaited just now");
    cluster.kill_worker(first);
    orders[1 - first].withdraw();

    let view = cluster.await_success(&id);
    assert_eq!(view.attempts("lost"), 1, "{}", view.0);
    assert_eq!(view.attempts("reruns_of_completed"), 0, "{}", view.0);
    assert_eq!(answer(&cluster, &["select * from 'out'"]), ANSWER);
}

#[test]
fn query_reaches_only_what_its_owner_may_read() {
    let cluster = start(1, 1);
    write_identity(&cluster, "alice", "client/submit/alice");
    cluster.run(&["data", "put", "sales", "shop/sales.csv"]);
    let of_worker = format!(
        "select * from read('file://{}/*', format => 'text')",
        cluster.path("worker-0").display()
    );
    let ask = |query| cluster.vivat(&["sql", query, "--identity", "alice"]);
    let allowed = ask("select * from 'shop/sales.csv'");
    assert!(allowed.status.success(), "{}", describe(&allowed));
    for query in ["select * from 'vivat://sales'", &of_worker] {
        let output = ask(query);
        assert_eq!(output.status.code(), Some(6), "{}", describe(&output));
        assert!(output.stdout.is_empty(), "{}", describe(&output));
    }
}

#[test]
fn mistakes_and_tables_with_a_history_end_with_their_codes() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::create_dir_all(folder.path().join("delta/_delta_log")).expect("the test owns it");
    fs::write(folder.path().join("delta/sales.csv"), SALES).expect("the test owns it");
    let nested = format!("select {}1{}", "abs(".repeat(400), ")".repeat(400));
    let overflow = format!("select 9223372036854775800{}", " + 1".repeat(40));
    let doubled = (1..=20).map(|n| format!(", m{0} + m{0} as m{n}", n - 1));
    let aliases = format!("select sum(1) as m0{}", doubled.collect::<String>());
    for (query, code, said) in [
        (nested.as_str(), 2, "at most 300"),
        (overflow.as_str(), 2, "overflow"),
        (aliases.as_str(), 2, "20000 terms"),
        (
            "select prise from 'delta/sales.csv'",
            2,
            "did you mean `price`?",
        ),
        ("select 1 / 0", 2, "Divide by zero"),
        ("select * from 'nowhere.csv'", 3, "nowhere.csv"),
        ("select * from 'delta'", 1, "it is a Delta table"),
        ("select * from 'delta/*.csv'", 1, "it is a Delta table"),
    ] {
        let output = vivat(folder.path(), None, &["sql", query, "--output", "out"]);
        assert_eq!(output.status.code(), Some(code), "{}", describe(&output));
        assert!(
            text(output.stderr.clone()).contains(said),
            "{}",
            describe(&output)
        );
        let entries = fs::read_dir(folder.path()).expect("the test owns it");
        assert_eq!(entries.count(), 1, "{query} left something behind");
    }
}

#[test]
fn prompt_shows_tables_and_outlives_mistakes_and_ctrl_c() {
    let cluster = start(1, 1);
    let mut terminal = Terminal::start(&cluster, &["sql", "--tables", "shop", "--color", "never"]);
    // Each statement is typed once the prompt stands after what the one before has printed.
    let enter = |terminal: &mut Terminal, after: &str, keys: &str| {
        await_true(after, || {
            let printed = terminal.printed();
            printed
                .split_once(after)
                .is_some_and(|it| it.1.contains("sql> "))
        });
        terminal.press(keys);
    };
    enter(&mut terminal, "Ctrl-D leaves", "select * from sale;\r");
    let view = "create view v as select shop || chr(27) s, price from sales; select * from v;\r";
    enter(&mut terminal, "did you mean `sales`?", view);
    enter(
        &mut terminal,
        "(3 rows)",
        "select sum(value) from range(1000000000000000);\r",
    );
    cluster.await_job("job-2", "its reduce", |it| it.reduce("running") == 1);
    terminal.press("\x03");
    enter(
        &mut terminal,
        "job-2 was cancelled",
        "select count(*) from v;\r",
    );
    enter(&mut terminal, "(1 row)", "\x04");
    await_true("the prompt's end", || terminal.exit_status().is_some());
    assert!(terminal.exit_status().is_some_and(|it| it.success()));
    assert_eq!(terminal.settings(), terminal.before);
    let printed = terminal.printed();
    assert!(!printed.contains("north\x1b"), "{printed:?}");
    assert!(printed.contains("   1.10"), "{printed:?}");
    let job = parse(&cluster.vivat(&["job", "show", "job-2", "-o", "json"]));
    assert_eq!(job["state"], "cancelled");
}

#[test]
fn copy_writes_and_refuses_as_output_does() {
    let cluster = start(1, 1);
    let written = |name| fs::read_to_string(cluster.path(name)).expect("it was copied");
    answer(
        &cluster,
        &["copy (select 1 a) to 'one.csv'; copy 'one.csv' to 'one.json'"],
    );
    assert_eq!(written("one.json"), "{\"a\":1}\n");

    let refused = cluster.ask(0, &["sql", "copy (select 2 a) to 'one.csv'"]);
    assert_eq!(refused.status.code(), Some(4), "{}", describe(&refused));
    assert_eq!(written("one.csv"), "a\n1\n");
    answer(
        &cluster,
        &["copy (select 2 a) to 'one.csv' (header, overwrite)"],
    );
    assert_eq!(written("one.csv"), "a\n2\n");

    for target in ["parts/", "vivat://copied"] {
        let script =
            format!("copy 'one.csv' to '{target}' (format parquet); from read_parquet('{target}')");
        assert_eq!(answer(&cluster, &[&script]), "a\n2\n");
    }
}
