//! What operators rely on: the relay, the limits that they set, and signs of trouble.

use std::fs;
use std::net::TcpListener;

use vivat_identity::Dialled;
use vivat_testkit::small_disk::SmallDisk;

use crate::faults::{await_true, poll_until};
use crate::harness::{Cluster, Extras, Process, Shape, command, describe, parse, vivat};

fn start(masters: usize, flags: &[&str]) -> Cluster {
    let master_args = flags.iter().map(|&flag| flag.to_owned()).collect();
    let cluster = Cluster::start_with(
        Shape {
            masters,
            workers: 1,
            slots: 1,
        },
        &Extras {
            master_args,
            ..Extras::default()
        },
    );
    fs::write(cluster.path("a.txt"), "a a\n").expect("the test owns it");
    cluster
}

fn spawn(cluster: &Cluster, name: &str, args: &[&str]) -> Process {
    let mut process = command(cluster.dir());
    process.args(args).args(["--cluster", &cluster.addresses()]);
    Process::spawn(name, process, &cluster.path(&format!("{name}.log")))
}

fn issue(cluster: &Cluster, who: &str, file: &str) {
    let authority = cluster
        .identities()
        .expect("it is secured")
        .authority_file();
    cluster.run(&[
        "cluster",
        "identity",
        "issue",
        who,
        &format!("--authority={}", authority.display()),
        file,
    ]);
}

#[test]
fn a_relay_leads_to_members_also_after_a_failover_and_nowhere_else() {
    let mut cluster = start(3, &[]);
    let relay = spawn(&cluster, "relay", &["relay", "--listen=127.0.0.1:0"]);
    await_true("it says its address", || relay.log().ends_with('\n'));
    let (address, dir) = (relay.log().trim().to_owned(), cluster.dir().to_owned());
    let through = |args: &[&str]| {
        let output = vivat(&dir, Some(&address), args);
        assert!(output.status.success(), "{}", describe(&output));
        String::from_utf8(output.stdout).unwrap()
    };
    through(&["data", "put", "a", "a.txt"]);
    cluster.kill_leader();
    assert_eq!(through(&["data", "cat", "a"]), "a a\n");
    let token = through(&["cluster", "token", "create", "--role=client", "--id=ann"]);
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let transport = cluster
        .client_options()
        .transport
        .relayed(address.trim_start_matches("relay://"));
    let found = transport.finds(other.local_addr().unwrap(), Dialled::Worker);
    assert!(!tokio::runtime::Runtime::new().unwrap().block_on(found));
    other.set_nonblocking(true).unwrap();
    assert!(other.accept().is_err(), "the relay has connected to it");
    let home = tempfile::tempdir().unwrap();
    let joined = vivat(
        home.path(),
        Some(&address),
        &["cluster", "join", token.trim()],
    );
    assert!(joined.status.success(), "{}", describe(&joined));
}

#[test]
fn masters_hold_the_level_and_cap_the_priority_of_clients() {
    let cluster = start(1, &["--level-max=1", "--client-priority-max=60"]);
    issue(&cluster, "client/submit/ann", "ann.pem");
    let run = |flags: &[&str]| cluster.vivat(&[&["run", "word-count", "a.txt"], flags].concat());
    let refused = run(&["--identity=ann.pem", "--priority=61"]);
    assert_eq!(refused.status.code(), Some(6), "{}", describe(&refused));
    assert_eq!(
        run(&["--identity=ann.pem", "--priority=60"]).stdout,
        b"a\t2\n"
    );
    assert_eq!(run(&["--priority=100"]).stdout, b"a\t2\n");
    let status = parse(&cluster.vivat(&["cluster", "status", "-o=json"]));
    assert!(
        status["level"] == 1 && status["authority_expires_at"].is_string(),
        "{status}"
    );
}

#[test]
fn a_master_without_a_majority_logs_who_is_silent() {
    let mut cluster = start(3, &[]);
    let leader = cluster.kill_leader().seat;
    cluster.kill_master((leader + 1) % 3);
    let (last, said) = (
        cluster.master((leader + 2) % 3),
        format!("seat-{leader} does not answer"),
    );
    await_true("it says why", || {
        last.log()
            .lines()
            .any(|it| it.contains("no leader") && it.contains(&said))
    });
}

#[test]
fn a_worker_waits_for_the_party_and_renews_a_key_that_masters_did_not_see_join() {
    let cluster = start(1, &[]);
    fs::write(
        cluster.path("password"),
        "tea at five, by the old harbour\n",
    )
    .unwrap();
    let join = format!("--join={}", cluster.addresses());
    let flags = [
        "worker",
        "--dir=w",
        "--id=w",
        &join,
        "--party-password-file=password",
        "--join-within=5m",
    ];
    let mut worker = spawn(&cluster, "w", &flags);
    await_true("it waits", || {
        worker.log().contains("the cluster has no party")
    });
    cluster.run(&["cluster", "party", "set", "--password-file=password"]);
    poll_until(&cluster, "it works", || {
        cluster.vivat(&["health", "--dir=w"]).status.success()
    });
    worker.kill();
    // Masters know as little of this key as of one that joined after their backup was saved.
    let authority = cluster.identities().unwrap().authority_file();
    let authority = format!("--authority={}", authority.display());
    cluster.run(&[
        "cluster",
        "identity",
        "issue",
        "worker/w",
        &authority,
        "--life=20s",
        "w/identity.pem",
    ]);
    let issued = fs::read(cluster.path("w/identity.pem")).unwrap();
    let _worker = spawn(&cluster, "again", &flags);
    await_true("it is renewed", || {
        fs::read(cluster.path("w/identity.pem")).unwrap() != issued
    });
}

#[test]
fn a_disk_that_others_have_filled_is_shown_and_gets_no_tasks() {
    let Ok(disk) = SmallDisk::mount(64 << 20) else {
        return vivat_testkit::skip("no small disk can be mounted");
    };
    let cluster = start(1, &[]);
    issue(
        &cluster,
        "worker/small",
        &format!("{}/identity.pem", disk.path().display()),
    );
    let dir = format!("--dir={}", disk.path().display());
    let _worker = spawn(&cluster, "small", &["worker", &dir, "--slots=4"]);
    let is_healthy = || cluster.vivat(&["health", &dir]).status.success();
    poll_until(&cluster, "it works", is_healthy);
    disk.fill().unwrap();
    poll_until(&cluster, "it is shown", || {
        describe(&cluster.vivat(&["node", "list", "-o=wide"])).contains(", full")
    });
    assert!(!is_healthy());
    cluster.write_words("words", 40_000, 1);
    let job =
        parse(&cluster.vivat(&["run", "word-count", "words", "--split-size=1KiB", "-o=json"]));
    assert_eq!(job["attempts"]["failed"], 0, "{job}");
    disk.free().unwrap();
    assert!(is_healthy());
}
