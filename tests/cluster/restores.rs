//! Jobs that commit after a backup, which is then restored (S21), and members that are revoked
//! after it.

use std::fs;

use vivat_testkit::moto::{Moto, create_bucket};

use crate::each::write;
use crate::each_cluster::run;
use crate::faults::await_true;
use crate::harness::{Cluster, Extras, Shape, command, describe, output_of, parse};
use crate::other_users::{GUEST, add_guest};

const BACKUP: &str = "state.vivat";

/// Replaces the only master by one from the backup.
fn restore(cluster: &mut Cluster) {
    cluster.kill_master(0);
    cluster.lose_disk(0);
    cluster.restore(BACKUP, 0);
}

fn submit(cluster: &Cluster, value: u32, output: &str, flags: &[&str]) -> String {
    let query = format!("select {value} as n");
    let place = format!("file://{}", cluster.path(output).display());
    let line = ["sql", &query, "--output", &place, "--detach"];
    cluster.submit_line(&[&line, flags].concat())
}

fn append(cluster: &Cluster, value: u32) -> String {
    submit(
        cluster,
        value,
        "table",
        &["--parts-format", "delta", "--append"],
    )
}

fn overwrite(cluster: &Cluster, value: u32) -> String {
    submit(
        cluster,
        value,
        "folder",
        &["--parts-format", "csv", "--overwrite"],
    )
}

fn values(cluster: &Cluster, place: &str) -> String {
    let query = format!("select n from '{place}' order by n");
    let rows = cluster.run(&["sql", "--cluster", "embedded", &query]);
    String::from_utf8(rows)
        .expect("it is text")
        .replace('\n', " ")
}

fn limit_slots(cluster: &Cluster, slots: &str) {
    cluster.run(&["cluster", "limit", "--default", "--slots", slots]);
}

/// Waits until a job that has no slots is planned.
fn await_plan(cluster: &Cluster, id: &str) {
    await_true("the job is planned", || {
        describe(&cluster.vivat(&["job", "why", id])).contains("OWNER_LIMIT")
    });
}

fn assert_fails(cluster: &Cluster, id: &str, reason: &str) {
    let ended = cluster.vivat(&["job", "wait", id]);
    let text = describe(&ended);
    assert!(!ended.status.success() && text.contains(reason), "{text}");
}

#[test]
fn backup_replaces_only_one_that_it_includes() {
    let shape = Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    };
    let mut cluster = Cluster::start(shape);
    let save = |cluster: &Cluster, file: &str, exit| {
        let before = fs::read(cluster.path(file)).ok();
        run(cluster, &format!("cluster snapshot save {file}"), exit);
        let is_kept = fs::read(cluster.path(file)).ok() == before;
        assert_eq!(is_kept, exit != 0, "{file}");
    };
    write(cluster.dir(), "notes", "my notes");
    write(cluster.dir(), BACKUP, "");
    save(&cluster, "notes", 4);
    for file in [BACKUP, BACKUP, "later"] {
        run(&cluster, "value put name value", 0);
        save(&cluster, file, 0);
    }

    let other = Cluster::start(shape);
    let foreign = cluster.path(BACKUP).display().to_string();
    save(&other, &foreign, 4);

    // The restored cluster soon has more entries than the later backup, but not the same.
    restore(&mut cluster);
    for number in 0..5 {
        run(&cluster, &format!("value put name {number}"), 0);
    }
    save(&cluster, "later", 4);
    save(&cluster, BACKUP, 0);
    run(&cluster, "cluster snapshot save notes --overwrite", 0);
    run(&cluster, "value put name last", 0);
    save(&cluster, "notes", 0);
}

#[test]
fn jobs_of_a_backup_commit_once_and_new_ones_get_new_numbers() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    });
    fs::write(cluster.path("keeps-the-folder-from-looking-unmounted"), "").expect("it is ours");
    let queued = [append(&cluster, 1), overwrite(&cluster, 1)];
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);
    cluster.add_worker();
    for id in &queued {
        cluster.await_success(id);
    }
    cluster.await_success(&overwrite(&cluster, 2));

    restore(&mut cluster);
    cluster.await_success(&queued[0]);
    assert_fails(&cluster, &queued[1], "the masters come from a backup");
    assert_eq!(values(&cluster, "folder"), "n 2 ");
    let new = [append(&cluster, 3), overwrite(&cluster, 3)];
    for id in &new {
        cluster.await_success(id);
    }

    restore(&mut cluster);
    let newer = [append(&cluster, 4), overwrite(&cluster, 4)];
    assert!(newer.iter().all(|id| !new.contains(id)), "{newer:?}");
    for id in newer.iter().chain([&queued[0]]) {
        cluster.await_success(id);
    }
    assert_eq!(values(&cluster, "table"), "n 1 3 4 ");
    assert_eq!(values(&cluster, "folder"), "n 4 ");
}

#[test]
fn restored_task_that_writes_other_bytes_meets_no_block_of_a_forgotten_attempt() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    limit_slots(&cluster, "0");
    let query = "select n, uuid() as u from range(300) t(n)";
    let line = [
        "sql",
        query,
        "--output",
        "vivat://ids",
        "--max-attempts",
        "1",
        "--detach",
    ];
    let id = cluster.submit_line(&line);
    await_plan(&cluster, &id);
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);

    for _ in 0..2 {
        limit_slots(&cluster, "none");
        cluster.await_success(&id);
        restore(&mut cluster);
    }
    limit_slots(&cluster, "none");
    cluster.await_success(&id);
    let rows = cluster.run(&["sql", "select count(*) as n from 'vivat://ids'"]);
    assert_eq!(rows, b"n\n300\n");
}

#[test]
fn restored_query_does_not_read_what_a_forgotten_run_of_its_stage_has_written() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    let keys: String = (0..3_000).map(|key| format!("{key}\n")).collect();
    fs::write(cluster.path("t.csv"), format!("k\n{keys}")).expect("it is ours");
    limit_slots(&cluster, "0");
    let query = "select max(k) as k from (select k, uuid() as u from 't.csv') group by u";
    let line = ["sql", query, "--split-size", "8KiB", "--reducers", "48"];
    let id = cluster.submit_line(&[&line[..], &["--output", "vivat://keys", "--detach"]].concat());
    await_plan(&cluster, &id);
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);
    limit_slots(&cluster, "1");
    await_true("the second stage has read the first", || {
        let job = parse(&cluster.vivat(&["job", "show", &id, "-o", "json"]));
        job["stages"][1]["tasks_done"].as_u64() > Some(0)
    });

    restore(&mut cluster);
    limit_slots(&cluster, "none");
    cluster.await_success(&id);

    let count = "select count(*) as n, count(distinct k) as keys from 'vivat://keys'";
    assert_eq!(cluster.run(&["sql", count]), b"n,keys\n3000,3000\n");
}

#[test]
fn cancelled_overwrite_of_a_backup_leaves_later_rows_until_it_is_retried() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    });
    fs::write(cluster.path("keeps-the-folder-from-looking-unmounted"), "").expect("it is ours");
    let flags = ["--parts-format", "delta", "--overwrite"];
    let cancelled = submit(&cluster, 1, "table", &flags);
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);
    cluster.run(&["job", "cancel", &cancelled]);
    cluster.add_worker();
    cluster.await_success(&append(&cluster, 2));

    restore(&mut cluster);
    assert_fails(&cluster, &cancelled, "the table has changed since");
    assert_eq!(values(&cluster, "table"), "n 2 ");
    cluster.run(&["job", "retry", &cancelled]);
    cluster.await_success(&cancelled);
    assert_eq!(values(&cluster, "table"), "n 1 ");
}

#[test]
fn upload_after_a_second_restore_meets_no_blocks_of_the_first() {
    let mut cluster = Cluster::start(Shape::ONE_MASTER);
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);
    for text in ["first\n", "second\n"] {
        restore(&mut cluster);
        fs::write(cluster.path("text"), text).expect("it is ours");
        cluster.run(&["data", "put", "text", "text"]);
        assert_eq!(cluster.run(&["data", "cat", "text"]), text.as_bytes());
    }
}

#[test]
fn job_of_a_backup_leaves_what_an_earlier_job_has_written_after_it() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    });
    fs::write(cluster.path("keeps-the-folder-from-looking-unmounted"), "").expect("it is ours");
    let earlier = overwrite(&cluster, 1);
    cluster.run(&["job", "cancel", &earlier]);
    let later = overwrite(&cluster, 2);
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);
    cluster.add_worker();
    cluster.await_success(&later);
    cluster.run(&["job", "retry", &earlier]);
    cluster.await_success(&earlier);

    restore(&mut cluster);

    assert_fails(&cluster, &later, "the masters come from a backup");
    assert_eq!(values(&cluster, "folder"), "n 1 ");
}

#[test]
fn job_of_a_backup_leaves_the_objects_that_it_has_published() {
    let Some(moto) = Moto::start() else {
        return;
    };
    create_bucket(moto.port(), "lake");
    let variables = Moto::environment(moto.port(), "a secret of the test");
    let assignments = variables
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    let extras = Extras {
        worker_launchers: vec![["env".to_owned()].into_iter().chain(assignments).collect()],
        ..Extras::default()
    };
    let shape = Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    };
    let mut cluster = Cluster::start_with(shape, &extras);
    let stdout = |cluster: &Cluster, line: &str| {
        let mut vivat = command(cluster.dir());
        vivat.envs(variables.clone()).args(line.split(' '));
        vivat.env("VIVAT_CLUSTER", cluster.addresses());
        let output = output_of(&mut vivat);
        assert!(output.status.success(), "{}", describe(&output));
        String::from_utf8(output.stdout).expect("it is text")
    };
    let input = cluster.path("words.txt");
    fs::write(&input, "old\n").expect("it is ours");
    let line = format!(
        "submit word-count file://{} --output s3://lake/counts --reducers 1",
        input.display()
    );
    let id = stdout(&cluster, &line).trim().to_owned();
    cluster.run(&["cluster", "snapshot", "save", BACKUP]);
    cluster.add_worker();
    cluster.await_success(&id);

    fs::write(&input, "new\n").expect("it is ours");
    restore(&mut cluster);
    cluster.await_success(&id);

    assert_eq!(stdout(&cluster, &format!("job output {id}")), "old\t1\n");
}

/// Saves a backup, and then revokes the guest, the key of Ann, and the token that it returns.
fn revoke_after_backup(cluster: &Cluster) -> String {
    let text = |cluster: &Cluster, line: &str| {
        let printed = run(cluster, line, 0).stdout;
        String::from_utf8_lossy(&printed).trim().to_owned()
    };
    add_guest(cluster);
    for name in ["ann", "thief"] {
        write(cluster.dir(), &format!("{name}/config.toml"), "");
    }
    let token = text(cluster, "cluster token create --role client --id thief");
    let lost = text(cluster, "cluster token create --role client --id ann");
    run(
        cluster,
        &format!("--config ann/config.toml cluster join --as ann {lost}"),
        0,
    );
    run(cluster, &format!("cluster snapshot save {BACKUP}"), 0);

    let tokens = parse(&run(cluster, "cluster token list -o json", 0));
    run(
        cluster,
        &format!(
            "cluster token revoke {}",
            tokens[0]["token_id"].as_str().expect("the list has it")
        ),
        0,
    );
    let members = parse(&run(cluster, "cluster identity list -o json", 0));
    let ann = members
        .as_array()
        .expect("the list has it")
        .iter()
        .find(|member| member["member"] == "client/ann")
        .expect("the list has it");
    let key = ann["keys"][0]["key"].as_str().expect("the list has it");
    run(
        cluster,
        &format!("cluster identity revoke client/ann --key {key}"),
        0,
    );
    run(cluster, "cluster identity revoke client/guest", 0);
    token
}

#[test]
fn what_was_revoked_after_a_backup_stays_revoked_until_an_admin_allows_it() {
    let mut cluster = Cluster::start(Shape {
        workers: 1,
        ..Shape::ONE_MASTER
    });
    let token = revoke_after_backup(&cluster);
    let await_list = |cluster: &mut Cluster, counts: &str, times: usize| {
        await_true("the worker has the list", || {
            cluster.worker(0).log().matches(counts).count() >= times
        });
    };
    await_list(&mut cluster, "saved revoked identities members=1 keys=1", 1);

    let calls = [
        format!("{GUEST} job list"),
        "--identity ann/ann.pem job list".to_owned(),
        format!("--config thief/config.toml cluster join {token}"),
    ];
    for restores in 1..=3 {
        // First the worker is away, and a prune forgets the restore before it returns. Each later
        // restore of the same backup must learn what the one before it has learned.
        let is_away = restores < 3;
        if is_away {
            cluster.kill_worker(0);
        }
        restore(&mut cluster);
        if restores == 1 {
            run(&cluster, "data prune --yes", 0);
        }
        if is_away {
            cluster.restart_worker(0);
        }
        cluster.await_status("the worker", |status| status.workers_live() == 1);
        for call in &calls {
            let refused = describe(&run(&cluster, call, 6));
            assert!(refused.contains("revoked"), "{refused}");
        }
        await_list(
            &mut cluster,
            "saved revoked identities members=1 keys=1",
            1 + restores,
        );
    }

    // The worker's list is from after the restore, so it undoes nothing.
    cluster.kill_worker(0);
    run(&cluster, "cluster identity allow client/guest", 0);
    cluster.restart_worker(0);
    await_list(&mut cluster, "saved revoked identities members=0 keys=1", 1);
    run(&cluster, &calls[0], 0);
}
