//! Three owners on one cluster who don't trust each other. What is not shared can't be read,
//! counted or ended by the others. What is shared can be read, and changed only by those whom its
//! owner names for that.

use std::fs;
use std::process::Output;

use crate::harness::{Cluster, Extras, JobView, Shape, describe, parse};
use crate::owners::write_identity;

const NAMES: [&str; 3] = ["alice", "bob", "carol"];
/// A job that holds its slot until it is cancelled.
const HOLDS_ITS_SLOT: [&str; 7] = [
    "submit",
    "exec",
    "in",
    "-p",
    "mapper=sleep 600",
    "--output",
    "never",
];

/// A job with many tasks, each of which takes a while. It does not end during a test.
const KEEPS_BUSY: [&str; 9] = [
    "submit",
    "exec",
    "many",
    "-p",
    "shell=true",
    "-p",
    "mapper=cat > /dev/null; sleep 0.1",
    "--split-size",
    "16KiB",
];
/// Number of tasks among which the owners' shares are counted.
const COUNTED: u64 = 45;

/// A cluster with one slot, and the owners' identities.
struct Owners {
    cluster: Cluster,
}

impl Owners {
    fn start() -> Self {
        let shape = Shape {
            masters: 1,
            workers: 1,
            slots: 1,
        };
        // A test keeps a small job waiting behind another.
        let extras = Extras {
            worker_args: ["--spare-slot=off", "--files=/"]
                .map(str::to_owned)
                .to_vec(),
            ..Extras::default()
        };
        let cluster = Cluster::start_with(shape, &extras);
        for name in NAMES {
            write_identity(&cluster, name, &format!("client/submit/{name}"));
        }
        fs::write(cluster.path("in"), "one two\n").expect("the test owns it");
        Self { cluster }
    }

    fn run(&self, who: &str, args: &[&str]) -> Output {
        self.cluster.vivat(&[args, &["--identity", who]].concat())
    }

    /// Runs a command that must succeed, and returns what it prints.
    fn ask(&self, who: &str, args: &[&str]) -> String {
        let output = self.run(who, args);
        let told = describe(&output);
        assert!(output.status.success(), "{who}: {args:?}: {told}");
        let printed = String::from_utf8(output.stdout).expect("it is text");
        printed.trim_end().to_owned()
    }

    /// Runs commands that must be refused, because something belongs to somebody else.
    fn assert_refused(&self, who: &str, commands: &[&[&str]]) {
        for args in commands {
            let output = self.run(who, args);
            let told = describe(&output);
            assert_eq!(output.status.code(), Some(6), "{who}: {args:?}: {told}");
        }
    }

    /// Returns the datasets and the jobs in somebody's lists.
    fn listed(&self, who: &str) -> [String; 2] {
        let lists = [["data", "ls"], ["job", "list"]];
        lists.map(|list| self.ask(who, &[&list[..], &["-o", "name"]].concat()))
    }
}

#[test]
fn what_is_not_shared_is_neither_read_nor_counted_nor_ended_by_other_owners() {
    let owners = Owners::start();
    for who in NAMES {
        owners.ask(who, &["data", "put", &format!("of-{who}"), "in"]);
    }
    let job = owners.ask("alice", &HOLDS_ITS_SLOT);
    let output = ["--output", "vivat://of-alice", "--overwrite"];
    let replace = [&["submit", "word-count", "in"][..], &output].concat();
    for who in ["bob", "carol"] {
        assert_eq!(owners.listed(who), [format!("of-{who}"), String::new()]);
        owners.assert_refused(
            who,
            &[
                &["job", "show", &job],
                &["job", "timeline", &job],
                &["job", "logs", &job],
                &["job", "cancel", &job],
                &["job", "share", &job, "--with", who],
                &["data", "cat", "of-alice"],
                &["data", "get", "of-alice", "copy"],
                &["data", "where", "of-alice"],
                &["data", "rm", "of-alice", "--yes"],
                &["data", "share", "of-alice", "--with", who],
                &["submit", "word-count", "vivat://of-alice"],
                &replace,
            ],
        );
    }
    assert_eq!(owners.listed("alice"), ["of-alice".to_owned(), job.clone()]);
    let seen = owners.cluster.show(&job).expect("the master answers");
    assert!(!seen.is_final(), "somebody else ended it: {}", seen.0);
}

/// Alice is first, and has three times as many jobs as the others together.
#[test]
fn each_of_three_owners_gets_their_share_of_a_busy_worker() {
    let owners = Owners::start();
    owners.cluster.write_words("many", 200 * 16 * 1024, 7);
    let finished = || {
        let output = owners.cluster.vivat(&["job", "list", "-o", "json"]);
        let jobs = parse(&output);
        let jobs = jobs.as_array().expect("a list of jobs");
        Some(NAMES.map(|who| {
            let own = jobs.iter().filter(|job| job["owner"] == who);
            let maps = own.filter_map(|job| job["map"]["completed"].as_u64());
            maps.sum::<u64>()
        }))
    };
    for _ in 0..6 {
        owners.ask("alice", &KEEPS_BUSY);
    }
    let poll = |what, wanted: &dyn Fn(&[u64; 3]) -> bool| {
        let seen = owners.cluster.poll(what, finished, wanted);
        eprintln!("{what}: {seen:?}");
        seen
    };
    poll("tasks of alice", &|[alice, ..]| *alice > 0);
    for who in ["bob", "carol"] {
        owners.ask(who, &KEEPS_BUSY);
    }
    let before = poll("tasks of all", &|done| done.iter().all(|it| *it > 0));
    let end = before.iter().sum::<u64>() + COUNTED;
    let after = poll("more tasks", &|done| done.iter().sum::<u64>() >= end);
    for (owner, who) in NAMES.iter().enumerate() {
        // A third would be fair. If jobs took turns instead of owners, Bob would have an eighth.
        let share = after[owner] - before[owner];
        assert!(share >= COUNTED / 4, "{who}: {share} of {COUNTED}");
    }
}

#[test]
fn shared_dataset_is_read_by_whom_it_is_shared_with_and_not_changed() {
    let owners = Owners::start();
    owners.ask("alice", &["data", "put", "words", "in"]);
    owners.ask("alice", &["data", "share", "words", "--with", "bob"]);
    let seen = parse(&owners.run("bob", &["data", "ls", "-o", "json"]));
    assert_eq!(seen[0]["owner"], "alice");
    let told = seen[0]["shared_with"].as_array().map(Vec::len);
    assert_eq!(told, Some(0), "only alice is told with whom it is shared");
    assert_eq!(owners.ask("bob", &["data", "cat", "words"]), "one two");
    owners.ask("bob", &["data", "get", "words", "copy"]);
    let copy = fs::read_to_string(owners.cluster.path("copy"));
    assert_eq!(copy.expect("it was fetched"), "one two\n");
    owners.ask("bob", &["submit", "word-count", "vivat://words", "--wait"]);

    let output = ["--output", "vivat://words", "--overwrite"];
    let replace = [&["submit", "word-count", "in"][..], &output].concat();
    owners.assert_refused(
        "bob",
        &[
            &["data", "rm", "words", "--yes"],
            &["data", "share", "words", "--with", "carol"],
            &replace,
        ],
    );
    owners.assert_refused("carol", &[&["data", "cat", "words"]]);
    owners.ask("alice", &["data", "share", "words", "--with", "all"]);
    assert_eq!(owners.ask("carol", &["data", "cat", "words"]), "one two");
}

#[test]
fn sharing_with_a_name_that_nobody_has_is_remarked() {
    let owners = Owners::start();
    for who in ["alice", "bob"] {
        owners.ask(who, &["data", "put", &format!("of-{who}"), "in"]);
    }
    for (name, is_unknown) in [("bbo", true), ("bob", false), ("all", false)] {
        let shared = owners.run("alice", &["data", "share", "of-alice", "--with", name]);
        let told = describe(&shared);
        assert!(shared.status.success(), "{told}");
        assert_eq!(told.contains("nobody called"), is_unknown, "{name}: {told}");
    }
}

#[test]
fn shared_dataset_is_changed_by_whom_its_owner_names_for_that_and_stays_hers() {
    let owners = Owners::start();
    owners.ask("alice", &["data", "put", "words", "in"]);
    let people = ["--with", "carol", "--may-change", "bob"];
    owners.ask(
        "alice",
        &[&["data", "share", "words"][..], &people].concat(),
    );
    let remove = ["data", "rm", "words", "--yes"];
    let refused = owners.run("carol", &remove);
    let told = describe(&refused);
    assert_eq!(refused.status.code(), Some(6), "{told}");
    assert!(told.contains("--may-change carol"), "{told}");

    let output = ["--output", "vivat://words", "--overwrite", "--wait"];
    owners.ask(
        "bob",
        &[&["submit", "word-count", "in"][..], &output].concat(),
    );
    let seen = parse(&owners.run("alice", &["data", "ls", "-o", "json"]));
    assert_eq!(seen[0]["owner"], "alice", "{seen}");
    assert_eq!(seen[0]["shared_with"][1], "carol", "{seen}");
    assert_eq!(seen[0]["may_change"][0], "bob", "{seen}");
    assert!(
        owners
            .ask("carol", &["data", "cat", "words"])
            .contains("one\t1")
    );
    owners.ask("bob", &remove);
    assert_eq!(owners.listed("alice")[0], "");
}

#[test]
fn shared_job_is_cancelled_and_retried_by_whom_its_owner_names_for_that() {
    let owners = Owners::start();
    let job = owners.ask("alice", &HOLDS_ITS_SLOT);
    let people = ["--with", "all", "--may-change", "bob"];
    owners.ask("alice", &[&["job", "share", &job][..], &people].concat());
    owners.assert_refused("carol", &[&["job", "cancel", &job]]);
    for command in ["cancel", "retry", "cancel"] {
        owners.ask("bob", &["job", command, &job]);
    }
    let seen = owners.cluster.show(&job).expect("the master answers");
    assert_eq!(seen.state(), "cancelled", "{}", seen.0);
    assert_eq!(seen.0["owner"], "alice", "{}", seen.0);
    assert_eq!(seen.0["retries"], 1, "{}", seen.0);
}

/// The owner may even remove the dataset: the job that still reads it isn't hers.
#[test]
fn job_goes_on_with_a_dataset_that_is_no_longer_shared() {
    let owners = Owners::start();
    owners.ask("alice", &["data", "put", "words", "in"]);
    owners.ask("alice", &["data", "share", "words", "--with", "bob"]);
    let holds = owners.ask("alice", &HOLDS_ITS_SLOT);
    let is_held = |view: &JobView| view.map("running") == 1;
    owners
        .cluster
        .await_job(&holds, "a map in the slot", is_held);
    let job = owners.ask("bob", &["submit", "word-count", "vivat://words"]);
    owners.ask("alice", &["data", "share", "words", "--stop"]);
    owners.assert_refused("bob", &[&["data", "cat", "words"]]);
    owners.ask("alice", &["data", "rm", "words", "--yes"]);
    let seen = owners.cluster.show(&job).expect("the master answers");
    assert!(!seen.is_final(), "it had no slot: {}", seen.0);
    owners.ask("alice", &["job", "cancel", &holds]);
    owners.cluster.await_success(&job);
    let output = owners.ask("bob", &["job", "output", &job]);
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["one\t1", "two\t1"]);
}

#[test]
fn shared_job_shows_its_logs_and_its_output_and_cannot_be_changed() {
    let owners = Owners::start();
    let says = "mapper=sh -c 'cat; echo said >&2'";
    let submit = ["submit", "exec", "in", "-p", says, "--wait", "-o", "name"];
    let job = owners.ask("alice", &submit);
    let reads: [&[&str]; 5] = [
        &["job", "show", &job],
        &["job", "timeline", &job],
        &["job", "logs", &job],
        &["job", "output", &job],
        &["data", "cat", &job],
    ];
    owners.assert_refused("bob", &reads);
    owners.ask("alice", &["job", "share", &job, "--with", "bob"]);
    assert_eq!(owners.listed("bob"), [job.clone(), job.clone()]);
    for args in reads {
        owners.ask("bob", args);
    }
    assert!(owners.ask("bob", reads[2]).contains("said"));
    assert_eq!(owners.ask("bob", reads[3]), "one two");
    owners.assert_refused("carol", &reads);
    owners.assert_refused(
        "bob",
        &[
            &["job", "cancel", &job],
            &["job", "retry", &job],
            &["job", "share", &job, "--with", "carol"],
            &["data", "rm", &job, "--yes"],
        ],
    );
    owners.ask("alice", &["job", "share", &job, "--stop"]);
    owners.assert_refused("bob", &reads);
}
