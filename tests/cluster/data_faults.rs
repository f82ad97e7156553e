//! Datasets while workers, the leader and disks fail (S6, S7).
//!
//! Every reader gets the right bytes, or an error that names the dataset and the block. In
//! the end the directory and the disks agree.

use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;

use crate::datasets::{
    Piped, await_agreement, block_files, copies, differences, put_with_a_break, refused,
    three_workers, worker_id,
};
use crate::faults::{SHAPE, poll_until};
use crate::harness::{Cluster, Extras, Shape, command, describe, parse, words};

/// Damages a block's file.
type Damage = fn(&Path);

/// How much the interrupted puts write. [`put_with_a_break`] cuts it into 40 blocks.
const BYTES: usize = 20 * 1024 * 1024;

#[test]
fn worker_killed_during_put_costs_no_byte_and_no_copy_for_long() {
    let mut cluster = Cluster::start_with(three_workers(), &Extras::short_lease());
    let text = words::generate(BYTES, 21);
    put_with_a_break(&mut cluster, "words", &text, |cluster| {
        assert!(
            !block_files(cluster, 1).is_empty(),
            "worker 1 has no block yet"
        );
        cluster.kill_worker(1);
    });
    assert!(copies(&cluster, "words").iter().all(|&copies| copies >= 1));
    assert!(cluster.run(&["data", "cat", "words"]) == text.as_bytes());
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    await_agreement(&cluster);
    assert!(copies(&cluster, "words").iter().all(|&copies| copies == 2));
    // Its disk comes back with copies that were replaced in the meantime.
    cluster.restart_worker(1);
    cluster.await_status("the worker's return", |status| status.workers_live() == 3);
    await_agreement(&cluster);
    assert!(cluster.run(&["data", "cat", "words"]) == text.as_bytes());
    cluster.assert_serves_another_job();
}

#[test]
fn leader_killed_during_put_is_not_noticed_by_it() {
    let mut cluster = Cluster::start(SHAPE);
    let text = words::generate(BYTES, 22);
    let mut kill = None;
    put_with_a_break(&mut cluster, "words", &text, |cluster| {
        kill = Some(cluster.kill_leader());
    });
    cluster.await_other_leader(kill.expect("it was killed"));
    assert!(cluster.run(&["data", "cat", "words"]) == text.as_bytes());
    await_agreement(&cluster);
    assert!(copies(&cluster, "words").iter().all(|&copies| copies == 2));
    cluster.assert_serves_another_job();
}

#[test]
fn worker_and_leader_killed_during_get_cost_no_byte() {
    let mut cluster = Cluster::start_with(SHAPE, &Extras::short_lease());
    let text = words::generate(2 * BYTES, 23);
    fs::write(cluster.path("words.txt"), &text).unwrap();
    cluster.run(&["data", "put", "words", "words.txt", "--block-size", "3MiB"]);
    let mut cat = Piped::start(&cluster, &["data", "cat", "words"]);
    // What is left is more than fits into read-ahead and socket buffers.
    let some = BYTES / 4;
    let mut got = cat.read(some);
    cluster.kill_worker(2);
    cluster.kill_leader();
    got.extend(cat.read(text.len() - some));
    let output = cat.end();
    assert!(output.status.success(), "{}", describe(&output));
    assert!(got == text.as_bytes());
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    await_agreement(&cluster);
    cluster.assert_serves_another_job();
}

#[test]
fn two_of_three_workers_killed_lose_what_only_they_had_and_it_is_named() {
    let mut cluster = Cluster::start_with(three_workers(), &Extras::short_lease());
    fs::write(cluster.path("x.txt"), words::generate(10_000, 24)).unwrap();
    let names: Vec<String> = (0..9).map(|number| format!("set-{number}")).collect();
    for name in &names {
        cluster.run(&["data", "put", name, "x.txt"]);
    }
    let on_survivor = block_files(&cluster, 0).len();
    assert!(
        on_survivor > 0 && on_survivor < names.len(),
        "{on_survivor}"
    );
    cluster.kill_worker(1);
    cluster.kill_worker(2);
    cluster.await_status("the losses", |status| status.workers_lost() == 2);

    let text = fs::read(cluster.path("x.txt")).unwrap();
    let (mut served, mut lost) = (0, 0);
    for name in &names {
        if copies(&cluster, name) == [1] {
            assert!(cluster.run(&["data", "cat", name]) == text);
            served += 1;
            continue;
        }
        let message = refused(&cluster, 5, &["data", "get", name, "out"]);
        let named = format!("block 0 of dataset `{name}`");
        assert!(
            message.contains(&named) && message.contains("is lost"),
            "{message}"
        );
        assert!(!cluster.path("out").exists());
        lost += 1;
    }
    assert_eq!((served, lost), (on_survivor, names.len() - on_survivor));
    let found = differences(&cluster);
    let count = |kind: &str| found.iter().filter(|found| *found == kind).count();
    assert_eq!((count("short"), count("lost")), (served, lost), "{found:?}");
    assert_eq!(found.len(), names.len(), "{found:?}");

    // The cluster must not have given up anything that is still on a disk.
    cluster.restart_worker(1);
    cluster.restart_worker(2);
    await_agreement(&cluster);
    for name in &names {
        assert!(cluster.run(&["data", "cat", name]) == text);
    }
    cluster.assert_serves_another_job();
}

#[test]
fn damaged_copies_are_never_served_and_are_made_anew() {
    let cluster = Cluster::start(three_workers());
    let text = words::generate(1024 * 1024, 25);
    fs::write(cluster.path("words.txt"), &text).unwrap();
    cluster.run(&["data", "put", "words", "words.txt", "--block-size", "64KiB"]);
    await_agreement(&cluster);
    let damages: [(&str, Damage); 3] = [
        ("a flipped byte", flip),
        ("a truncated file", truncate),
        ("a deleted file", delete),
    ];
    for (what, damage) in damages {
        let files = block_files(&cluster, 1);
        assert!(files.len() > 3, "{what}: {}", files.len());
        damage(&files[0]);
        damage(&files[files.len() / 2]);
        // The first to read it finds the damage: this reader, or the check below.
        assert!(
            cluster.run(&["data", "cat", "words"]) == text.as_bytes(),
            "{what}"
        );
        differences(&cluster);
        await_agreement(&cluster);
        assert!(copies(&cluster, "words").iter().all(|&copies| copies == 2));
        assert!(
            cluster.run(&["data", "cat", "words"]) == text.as_bytes(),
            "{what}"
        );
    }
    cluster.assert_serves_another_job();
}

#[test]
fn check_finds_every_sort_of_damage() {
    // Otherwise the scrubber may find the damage, and have it repaired, before the check looks.
    let extras = Extras {
        settings: vec![("VIVAT_SCRUB_PAUSED", 1)],
        ..Extras::default()
    };
    let cluster = Cluster::start_with(three_workers(), &extras);
    fs::write(cluster.path("words.txt"), words::generate(512 * 1024, 26)).unwrap();
    cluster.run(&["data", "put", "words", "words.txt", "--block-size", "64KiB"]);
    await_agreement(&cluster);
    let files = block_files(&cluster, 2);
    flip(&files[0]);
    truncate(&files[1]);
    delete(&files[2]);
    let found = differences(&cluster);
    assert_eq!(found, ["damaged"; 3], "`data check` must read every block");
    await_agreement(&cluster);
}

#[test]
fn block_that_is_damaged_everywhere_is_named_and_its_bytes_are_not_served() {
    let cluster = Cluster::start(three_workers());
    let text = words::generate(512 * 1024, 27);
    fs::write(cluster.path("words.txt"), &text).unwrap();
    cluster.run(&["data", "put", "words", "words.txt", "--block-size", "64KiB"]);
    await_agreement(&cluster);
    let victim = block_files(&cluster, 0)[0].file_name().unwrap().to_owned();
    let mut flipped = 0;
    for worker in 0..3 {
        for file in block_files(&cluster, worker) {
            if file.file_name() == Some(&victim) {
                flip(&file);
                flipped += 1;
            }
        }
    }
    assert_eq!(flipped, 2);
    let output = cluster.vivat(&["data", "cat", "words"]);
    assert_eq!(output.status.code(), Some(1), "{}", describe(&output));
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(
        message.contains("of dataset `words` (dataset-"),
        "{message}"
    );
    assert!(
        text.as_bytes().starts_with(&output.stdout),
        "what was printed is not the beginning of the text"
    );
    assert!(output.stdout.len() < text.len());
    poll_until(&cluster, "the block counts as lost", || {
        differences(&cluster).contains(&"lost".to_owned())
    });
    refused(&cluster, 1, &["data", "get", "words", "out"]);
    cluster.run(&["data", "rm", "words", "--yes"]);
    await_agreement(&cluster);
    cluster.assert_serves_another_job();
}

#[test]
fn worker_that_was_drained_can_go_with_its_only_copies_made_elsewhere() {
    let mut cluster = Cluster::start_with(three_workers(), &Extras::short_lease());
    let text = words::generate(1024 * 1024, 28);
    fs::write(cluster.path("words.txt"), &text).unwrap();
    let put = ["data", "put", "words", "words.txt", "--block-size", "64KiB"];
    cluster.run(&[&put[..], &["--replicas", "1"]].concat());
    let worker = worker_id(&mut cluster, 0);
    assert!(
        !block_files(&cluster, 0).is_empty(),
        "worker 0 has none of the blocks"
    );
    // Masters of level 0 call it lost.
    cluster.await_status("the newest level", |status| status.level() > 0);
    cluster.run(&["node", "drain", &worker, "--wait", "--timeout", "100"]);
    let node = parse(&cluster.vivat(&["node", "show", &worker, "-o", "json"]));
    assert_eq!(node["state"], "draining", "{node}");
    assert_eq!(node["may_go"], true, "{node}");
    refused(&cluster, 4, &["node", "remove", &worker]);
    cluster.kill_worker(0);
    let status = cluster.await_status("its end", |status| status.workers_stopped() == 1);
    assert_eq!(status.workers_lost(), 0, "{}", status.0);
    let node = parse(&cluster.vivat(&["node", "show", &worker, "-o", "json"]));
    assert_eq!(node["state"], "stopped", "{node}");
    // The alarm about lost workers looks at this number.
    let leader = status.leader().expect("it answered");
    assert_eq!(cluster.metric(leader, "workers_expired_total"), Some(0));
    assert!(cluster.run(&["data", "cat", "words"]) == text.as_bytes());
    await_agreement(&cluster);
    cluster.run(&["node", "remove", &worker]);
    refused(&cluster, 3, &["node", "show", &worker]);
    await_agreement(&cluster);
    cluster.assert_serves_another_job();
}

/// An operator types one command after the other.
#[test]
fn drained_worker_can_be_removed_as_soon_as_it_was_stopped() {
    let mut cluster = Cluster::start(three_workers());
    cluster.await_status("the newest level", |status| status.level() > 0);
    let worker = worker_id(&mut cluster, 0);
    cluster.run(&["node", "drain", &worker, "--wait", "--timeout", "100"]);
    cluster.kill_worker(0);
    cluster.run(&["node", "remove", &worker]);
    refused(&cluster, 3, &["node", "show", &worker]);
}

#[test]
fn lost_worker_with_the_only_copies_is_removed_only_by_force() {
    let mut cluster = Cluster::start_with(three_workers(), &Extras::short_lease());
    fs::write(cluster.path("words.txt"), words::generate(256 * 1024, 29)).unwrap();
    let put = ["data", "put", "words", "words.txt", "--block-size", "64KiB"];
    cluster.run(&[&put[..], &["--replicas", "1"]].concat());
    cluster.await_status("the newest level", |status| status.level() > 0);
    let holds_some = |index: &usize| !block_files(&cluster, *index).is_empty();
    let holder = (0..3).find(holds_some).expect("somebody has the blocks");
    let worker = worker_id(&mut cluster, holder);
    cluster.kill_worker(holder);
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    refused(&cluster, 4, &["node", "remove", &worker]);
    cluster.run(&["node", "remove", &worker, "--force"]);
    cluster.await_status("its removal", |status| status.workers_lost() == 0);
    // Its directory still has the blocks, and it comes back as a new worker.
    cluster.restart_worker(holder);
    cluster.await_status("its return", |status| status.workers_live() == 3);
    cluster.assert_serves_another_job();
}

fn open(file: &Path) -> File {
    let open = File::options().read(true).write(true).open(file);
    open.expect("a block's file can be opened")
}

/// Flips one bit in the middle of the data.
fn flip(file: &Path) {
    let content = fs::read(file).expect("a block's file can be read");
    let middle = content.len() / 2;
    let at = u64::try_from(middle).expect("a file's length");
    let mut open = open(file);
    open.seek(SeekFrom::Start(at)).expect("it is a file");
    let flipped = [content[middle] ^ 0x10];
    open.write_all(&flipped).expect("it can be written");
}

fn truncate(file: &Path) {
    let bytes = fs::metadata(file).expect("it is there").len();
    let cut = open(file).set_len(bytes * 2 / 3);
    cut.expect("it can be cut");
}

fn delete(file: &Path) {
    fs::remove_file(file).expect("it is there");
}

#[test]
fn put_without_room_says_that_disks_are_full() {
    let extras = Extras {
        worker_args: vec!["--disk=4KiB".to_owned()],
        ..Extras::default()
    };
    let one_worker = Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    };
    let cluster = Cluster::start_with(one_worker, &extras);
    let disk = || Some(cluster.run(&["node", "list", "-o", "wide"]));
    cluster.poll("the size of its disk", disk, |nodes| {
        String::from_utf8_lossy(nodes).contains("0B of 4KiB")
    });
    fs::write(cluster.path("words.txt"), words::generate(256 * 1024, 23)).expect("ours");
    // Usually it offers a block for half a minute.
    let mut put = command(cluster.dir());
    put.env("VIVAT_CLUSTER", cluster.addresses())
        .env("VIVAT_BLOCK_RETRY_MS", "1000")
        .args(["data", "put", "words", "words.txt"]);
    let refused = put.output().expect("it starts");
    let said = describe(&refused);
    assert_eq!(refused.status.code(), Some(5), "{said}");
    assert!(said.contains("no worker has room for a block"), "{said}");
    assert!(said.contains("vivat node list -o wide"), "{said}");
    assert!(said.contains("headroom"), "{said}");

    cluster.run(&["node", "drain", "worker-1"]);
    let said = describe(&put.output().expect("it starts"));
    assert!(said.contains("start a worker"), "{said}");
}
