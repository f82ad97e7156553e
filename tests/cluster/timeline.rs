//! The timeline has every attempt, with the time that it really ran.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::each::write;
use crate::harness::{Cluster, Extras, Shape, Ui, parse};

/// Each map takes at least a second.
const MAPPER: &str = "-pmapper=read line; echo $line; sleep 1";

pub fn timeline(cluster: &Cluster, job: &str) -> Vec<Value> {
    serde_json::from_slice(&cluster.run(&["job", "timeline", job, "-o=json"])).expect("a list")
}

fn is_done(row: &&Value) -> bool {
    row["kind"] == "map" && row["result"] == "accepted"
}

fn write_inputs(cluster: &Cluster) {
    for number in 0..10 {
        write(
            cluster.dir(),
            &format!("in/{number}.txt"),
            format!("{number}\n"),
        );
    }
}

#[test]
#[ignore = "slow"]
fn no_attempt_is_forgotten_when_a_worker_and_the_leader_die() {
    let shape = Shape {
        masters: 3,
        workers: 3,
        slots: 1,
    };
    let mut cluster = Cluster::start_with(shape, &Extras::short_lease());
    write_inputs(&cluster);
    let (job, held) = cluster.amid_reduces(|| {
        cluster.submit_line(&[
            "submit",
            "exec",
            "in",
            "-pshell=true",
            MAPPER,
            "-preducer=cat",
            "--split-size=2",
            "--reducers=64",
            "--output=out",
        ])
    });
    let before = timeline(&cluster, &job);
    let victim = before.iter().find(is_done).unwrap()["worker_name"]
        .as_str()
        .unwrap();
    let killed_at = jiff::Timestamp::now();
    cluster.kill_worker(victim.trim_start_matches("worker-").parse().unwrap());
    cluster.await_status("a lost worker", |it| it.workers_lost() == 1);
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    held.release();
    let ended = cluster.await_success(&job);

    let rows = timeline(&cluster, &job);
    let ids: BTreeSet<String> = rows
        .iter()
        .map(|it| format!("{}.{}", it["task"], it["attempt"]))
        .collect();
    assert_eq!(ids.len() as u64, ended.attempts("started"), "{rows:#?}");
    assert!(ended.attempts("lost") > 0 && ended.attempts("reruns_of_completed") > 0);
    for row in before.iter().filter(is_done) {
        let mut row = row.clone();
        row["discarded"] = (row["worker_name"] == victim).into();
        assert!(rows.contains(&row), "{row}");
    }
    for row in rows.iter().filter(is_done) {
        let number = row["task"].as_str().unwrap().rsplit('-').next().unwrap();
        assert_eq!(row["input"], format!("in/{number}.txt"));
        assert!(
            row["measured"] == true && row["ran_ms"].as_u64().unwrap() >= 1_000,
            "{row}"
        );
    }
    // The name looks like an id, which belongs to whichever worker registered in that turn.
    let by_name = format!("worker/{victim}");
    let node = parse(&cluster.vivat(&["node", "show", &by_name, "-o=json"]));
    let lost_at: jiff::Timestamp = node["lost_at"].as_str().unwrap().parse().unwrap();
    assert!(
        (killed_at..ended.finished_at()).contains(&lost_at),
        "{node}"
    );
    let page = Ui::start(&cluster).page(&format!("/jobs/{job}"));
    assert!(
        page.contains(" leads<title>")
            && page.contains("worker lost")
            && page.contains("output discarded"),
        "{page}"
    );
}

#[test]
fn attempt_that_its_backup_overtook_is_shown_as_killed() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 3,
        slots: 1,
    });
    write_inputs(&cluster);
    // The first map begins at once. The first attempt of a later one may be handed back unstarted.
    let mapper =
        format!("{MAPPER}; case $mapreduce_task_attempt_id in *map-0.1) sleep 1000;; esac");
    let job = cluster.submit_line(&[
        "submit",
        "exec",
        "in",
        "-pshell=true",
        &mapper,
        "--split-size=2",
        "--output=out",
    ]);
    let ended = cluster.await_success(&job);

    let rows = timeline(&cluster, &job);
    assert_eq!(rows.len() as u64, ended.attempts("started"), "{rows:#?}");
    let is_first_map = |row: &&Value| row["task"].as_str().unwrap().ends_with("map-0");
    let attempts: Vec<&Value> = rows.iter().filter(is_first_map).collect();
    assert_eq!(attempts[0]["result"], "killed", "{attempts:#?}");
    assert_eq!(attempts.into_iter().filter(is_done).count(), 1);
}
