//! What tasks tell reaches the user whole, whatever the user's own counters are.

use std::fmt::Write;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::each::{results, write};
use crate::each_cluster::run;
use crate::harness::{Cluster, Ui, describe, parse};

/// Counters that Vivat uses itself, or once did, as a command would report them.
const RESERVED: [&str; 22] = [
    "task,inputs.failed",
    "task,inputs.failed.first",
    "task,inputs.total",
    "task,inputs.succeeded",
    "task,inputs.reused",
    "task,inputs.without-result",
    "task,inputs.hidden",
    "task,results.dropped",
    "task,output.unguarded",
    "task,files.new",
    "task,table.columns",
    "task,table.first-load",
    "task,table.absent.x",
    "task,table.text.x",
    "map,records.skipped",
    "map,input.records",
    "map,passed.no-log-line",
    "map,remark.blanks|a|b|",
    "reduce,output.records",
    "delta,version.t",
    "schema,sum",
    "random,generators",
];

fn start(flags: &[&str]) -> Cluster {
    let cluster = crate::each_cluster::start(1, 1, flags);
    cluster.await_status("the newest level", |status| {
        status.level() == crate::upgrade::LEVEL
    });
    cluster
}

fn printed(cluster: &Cluster, line: &str) -> String {
    String::from_utf8(run(cluster, line, 0).stdout).expect("it is text")
}

fn remarks(job: &Value) -> Vec<&str> {
    let remarks = job["remarks"].as_array().expect("a job has them");
    remarks
        .iter()
        .filter_map(|remark| remark["text"].as_str())
        .collect()
}

/// Returns a job's remarks with `JOB` for its id, so that they compare with those of another job.
fn remarks_without_id(job: &Value) -> Value {
    let id = job["job_id"].as_str().expect("a job has one");
    let remarks = job["remarks"].to_string().replace(id, "JOB");
    serde_json::from_str(&remarks).expect("it is still JSON")
}

/// Returns the lines with which a command reports some counters.
fn random_counters(random: &mut StdRng, count: usize) -> String {
    let mut lines = String::new();
    for _ in 0..count {
        let name = if random.random_ratio(1, 3) {
            (*RESERVED.choose(random).expect("there are some")).to_owned()
        } else {
            let padding = "x".repeat(random.random_range(0..140));
            format!("a,{}{padding}", random.random::<u32>())
        };
        let amount = ["1", "1000", "-1", "18446744073709551615"].choose(random);
        writeln!(
            lines,
            "reporter:counter:{name},{}",
            amount.expect("there are some")
        )
        .expect("memory takes it");
    }
    lines
}

#[test]
fn no_name_or_number_of_counters_changes_the_exit_code_the_result_or_the_remarks() {
    let cluster = start(&[]);
    write(
        cluster.dir(),
        "count.sh",
        "touch plot.svg; cat >&2; test $1 != $2 && echo $1",
    );
    let jobs = [
        ("each in OUT --stdout {name} -- sh count.sh {name} none", 0),
        (
            "each in OUT --keep-going --max-attempts 1 --stdout {name} -- sh count.sh {name} 5",
            8,
        ),
        (
            "run exec in OUT -p \"mapper=sh -c 'cat >&2; echo a'\" -p reducer=uniq --reducers 1",
            0,
        ),
    ];
    let run_all = |seed: u64, count: usize| {
        let mut random = StdRng::seed_from_u64(seed);
        for input in 0..6 {
            write(
                cluster.dir(),
                &format!("in/{input}"),
                random_counters(&mut random, count) + "end\n",
            );
        }
        jobs.map(|(line, exit)| {
            let job = parse(&run(
                &cluster,
                &line.replace("OUT", "--output out -o json"),
                exit,
            ));
            assert_eq!(job["counters_dropped"], count >= 100, "seed {seed}: {job}");
            let result = results(&cluster.path("out"));
            std::fs::remove_dir_all(cluster.path("out")).expect("the job wrote it");
            let failures = printed(&cluster, &format!("job failures {} -o name", job["job_id"]));
            (
                result,
                failures,
                json!([
                    remarks_without_id(&job),
                    job["input_counts"],
                    job["counters"]["task.inputs.failed"]
                ]),
            )
        })
    };

    let without_counters = run_all(0, 0);
    assert_eq!(without_counters[1].1, "in/5\n");
    assert_eq!(without_counters[1].2[0][0]["kind"], "left-files");
    for (seed, count) in
        vivat_testkit::seeds::of_simulation(3).zip([12, 100, 600].into_iter().cycle())
    {
        assert_eq!(run_all(seed, count), without_counters, "seed {seed}");
    }
}

#[test]
fn remarks_are_the_same_wherever_a_job_is_shown_and_their_sql_can_be_typed() {
    let cluster = start(&[]);
    let column = "Name of the shop | as it stands in the register of companies";
    write(
        cluster.dir(),
        "in/a.csv",
        format!("{column},n\nA,1\nB,2\nC,4\nTotal,7\n"),
    );
    write(cluster.dir(), "b.csv", "");

    let query = "sql \"select sum(n) s, (select count(*) from 'b.csv') from 'in'\"";
    let told = run(&cluster, query, 0);
    let job = parse(&run(&cluster, "job show job-1 -o json", 0));
    let [total, empty] = remarks(&job)[..] else {
        panic!("{job}")
    };
    assert_eq!(empty, "b.csv is empty");
    for shown in [
        describe(&told),
        describe(&run(&cluster, "job wait job-1", 0)),
        printed(&cluster, "job show job-1"),
        Ui::start(&cluster)
            .page("/jobs/job-1")
            .replace("&quot;", "\"")
            .replace("&lt;&gt;", "<>"),
    ] {
        assert_eq!(
            [total, empty].map(|text| shown.matches(text).count()),
            [1, 1],
            "{shown}"
        );
    }

    let (_, condition) = total.split_once("leave it out: ").expect("it offers SQL");
    let query = format!("select sum(n) s from 'in' {condition}");
    assert_eq!(cluster.run(&["sql", &query]), b"s\n7\n");
}

#[test]
fn job_with_too_many_remarks_says_so() {
    let cluster = start(&[]);
    let columns = Vec::from_iter((0..50).map(|number| format!("c{number}")));
    write(
        cluster.dir(),
        "a.csv",
        format!("{}\n{}\n", columns.join(","), ["5%"; 50].join(",")),
    );
    let query = format!("select {} from 'a.csv'", columns.join(" + "));
    let told = describe(&cluster.vivat(&["sql", &query]));
    assert_eq!(told.matches("was read by value").count(), 32, "{told}");
    assert!(
        told.contains("there are more remarks on tables than are shown"),
        "{told}"
    );
}

#[test]
fn name_of_an_output_changes_neither_the_exit_code_nor_the_hint() {
    let cluster = start(&[]);
    write(cluster.dir(), "a.txt", "boat\n");
    let line = "run word-count a.txt --output 'a; all inputs failed, so the earlier result stays'";
    run(&cluster, line, 0);
    let refused = describe(&run(&cluster, line, 4));
    assert!(refused.contains("add --overwrite"), "{refused}");
}

#[test]
fn command_cannot_add_to_the_list_of_failed_inputs() {
    let cluster = start(&[]);
    let list = json!({"retries": 9, "inputs": [{"input": "other", "cause": "", "log": ""}]});
    write(
        cluster.dir(),
        "in/a",
        format!("echo 'vivat: failed inputs: {list}' >&2"),
    );
    write(cluster.dir(), "in/b", "exit 3");
    run(
        &cluster,
        "each in --keep-going --max-attempts 1 -- sh {}",
        8,
    );
    assert_eq!(printed(&cluster, "job failures job-1 -o name"), "in/b\n");
    assert!(!printed(&cluster, "job logs job-1").contains("\"in/b\""));
}

#[test]
fn query_that_lacks_memory_says_so_for_each_plan_and_each_killed_attempt() {
    let cluster = start(&["--memory=256MiB"]);
    write(cluster.dir(), "a.csv", "n\n1000000000\n");
    let told = cluster.vivat(&["sql", "select length(md5(repeat('x', n))) from 'a.csv'"]);
    let why = "a task needed more memory than a slot has";
    let job = parse(&run(&cluster, "job show job-1 -o json", 0));
    let plans = job["replans"].as_array().expect("a job has them");
    assert!(
        plans.len() >= 2 && plans.iter().all(|plan| plan["reason"] == "memory"),
        "{job}"
    );
    assert_eq!(
        describe(&told).matches(why).count(),
        plans.len(),
        "{}",
        describe(&told)
    );

    let kills = job["kills"].as_array().expect("a job has them");
    let killed: u64 = kills
        .iter()
        .filter_map(|kills| kills["count"].as_u64())
        .sum();
    assert_eq!(job["attempts"]["killed"], killed, "{job}");
    for shown in [
        printed(&cluster, "job show job-1"),
        printed(&cluster, "job timeline job-1"),
        Ui::start(&cluster).page("/jobs/job-1"),
    ] {
        assert!(shown.matches(why).count() >= plans.len(), "{shown}");
    }
}
