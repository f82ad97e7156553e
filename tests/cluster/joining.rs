//! Machines and people without an identity join by a token or by the party's password, and in
//! no other way.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use vivat_identity::{Authority, JoinToken, Secret};
use vivat_shared::identity::JOBS_OWNER;

use crate::harness::{Cluster, Extras, Process, Shape, command, describe, parse, vivat};

const ONE_MASTER: Shape = Shape {
    masters: 1,
    workers: 0,
    slots: 1,
};

fn text(output: &Output) -> String {
    assert!(output.status.success(), "{}", describe(output));
    let text = String::from_utf8(output.stdout.clone()).expect("it prints text");
    text.trim().to_owned()
}

fn token(cluster: &Cluster, args: &[&str]) -> String {
    let create = ["cluster", "token", "create"];
    text(&cluster.vivat(&[&create[..], args].concat()))
}

/// Starts a worker that has nothing but a token or password.
fn join(cluster: &Cluster, dir: &str, args: &[&str]) -> Process {
    let mut worker = command(cluster.dir());
    let parent = std::process::id().to_string();
    worker
        .args(["worker", "--slots", "1", "--dir", dir, "--parent", &parent])
        .args(args);
    let log = cluster.path(&format!("{dir}.log"));
    Process::spawn(dir, worker, &log)
}

/// Runs a worker that must be refused, and returns its exit code and output.
fn refused(cluster: &Cluster, dir: &str, args: &[&str]) -> (Option<i32>, String) {
    let worker = [&["worker", "--dir", dir][..], args].concat();
    let output = vivat(cluster.dir(), None, &worker);
    assert!(!cluster.path(dir).join("identity.pem").exists());
    (output.status.code(), describe(&output))
}

fn members(cluster: &Cluster) -> Vec<String> {
    let listed = cluster.vivat(&["cluster", "identity", "list", "-o", "name"]);
    text(&listed).lines().map(str::to_owned).collect()
}

/// Runs the two commands of `docs/security.md`, and a job on the new worker.
#[test]
fn second_machine_joins_with_a_token_and_runs_a_job() {
    let cluster = Cluster::start(ONE_MASTER);
    let token = token(&cluster, &["--role", "worker"]);
    let mut worker = join(&cluster, "attic", &["--join", &token, "--id", "attic"]);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    let file = cluster.path("attic/identity.pem");
    let mode = fs::metadata(&file).expect("it has joined").permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    assert!(members(&cluster).contains(&"worker/attic".to_owned()));
    cluster.assert_serves_another_job();
    // The same command works again: the worker uses its identity, although the token is used up.
    worker.kill();
    let before = fs::read(&file).expect("it is there");
    let _worker = join(&cluster, "attic", &["--join", &token, "--id", "attic"]);
    cluster.await_status("the worker again", |status| status.workers_live() == 1);
    fs::write(cluster.path("more"), "one two two\n").expect("the test owns it");
    text(&cluster.vivat(&["submit", "word-count", "more", "--wait"]));
    assert_eq!(fs::read(&file).expect("it is there"), before);
}

#[test]
fn worker_without_an_identity_is_told_how_it_gets_one() {
    let cluster = Cluster::start(ONE_MASTER);
    let worker = join(&cluster, "stranger", &["--cluster", &cluster.addresses()]);
    let log = || Some(worker.log());
    cluster.poll("the way in", log, |log| log.contains("--join TOKEN"));
}

#[test]
fn tokens_and_members_outlive_the_leader_and_a_restart_of_all_masters() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::THREE_MASTERS
    });
    let tokens = [0, 1].map(|_| token(&cluster, &["--role", "worker"]));
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    let _first = join(&cluster, "first", &["--join", &tokens[0], "--id", "first"]);
    cluster.await_status("a worker", |status| status.workers_live() == 1);
    cluster.restart_master(kill.seat);
    for seat in 0..3 {
        cluster.master(seat).kill();
    }
    for seat in 0..3 {
        cluster.restart_master(seat);
    }
    let _second = join(
        &cluster,
        "second",
        &["--join", &tokens[1], "--id", "second"],
    );
    cluster.await_status("both workers", |status| status.workers_live() == 2);
    let known = members(&cluster);
    assert!(known.contains(&"worker/first".to_owned()), "{known:?}");
    let (code, message) = refused(&cluster, "late", &["--join", &tokens[0], "--id", "late"]);
    assert_eq!(code, Some(6), "{message}");
}

/// Each token is refused with its reason and counted, and its secret isn't logged.
#[test]
fn tokens_that_are_wrong_expired_used_up_revoked_or_foreign_let_nobody_in() {
    let mut cluster = Cluster::start(ONE_MASTER);
    let good = token(&cluster, &["--role", "worker"]);
    let parsed: JoinToken = good.parse().expect("it prints tokens");
    let wrong = JoinToken {
        secret: Secret::random(),
        ..parsed.clone()
    };
    let expired = token(&cluster, &["--role", "worker", "--ttl", "1ms"]);
    let revoked = token(&cluster, &["--role", "worker"]);
    let id = revoked
        .parse::<JoinToken>()
        .expect("it prints tokens")
        .token;
    text(&cluster.vivat(&["cluster", "token", "revoke", &id.to_string()]));
    let _worker = join(&cluster, "attic", &["--join", &good, "--id", "attic"]);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    // A token for another authority, as if somebody in the middle answered for the masters.
    let other = Authority::create().expect("the system gives randomness");
    let elsewhere = JoinToken {
        authority: other.fingerprint(),
        ..parsed
    };
    let cases = [
        (wrong.to_text(), "not known here", Some("wrong-token")),
        (expired, "expired", Some("expired")),
        (revoked, "revoked", Some("revoked")),
        (good.clone(), "used up", Some("used-up")),
        (elsewhere.to_text(), "authority", None),
        (good[..good.len() - 3].to_owned(), "damaged", None),
    ];
    for (token, says, verdict) in &cases {
        let (code, message) = refused(&cluster, "thief", &["--join", token, "--id", "thief"]);
        assert_matches!(code, Some(2 | 6), "{says}: {message}");
        assert!(message.contains(says), "{says}: {message}");
        if let Some(verdict) = verdict {
            let name = format!("joinings_total{{verdict=\"{verdict}\"}}");
            assert_eq!(cluster.metric(0, &name), Some(1), "{name}");
        }
    }
    assert!(!members(&cluster).contains(&"worker/thief".to_owned()));
    let log = cluster.master(0).log();
    for verdict in cases.iter().filter_map(|(_, _, verdict)| *verdict) {
        let refusal = format!(r#"name="worker/thief" reason="{verdict}""#);
        assert!(log.contains(&refusal), "{log}");
    }
    for (token, ..) in &cases {
        let (_, secret) = token.split_once("worker.").expect("it names its role");
        assert!(!log.contains(&secret[..40]), "a secret is in the log");
    }
}

#[test]
fn party_lets_in_whom_it_invited_and_who_knows_its_password() {
    let cluster = Cluster::start(ONE_MASTER);
    let file = |name: &str, text: &str| {
        fs::write(cluster.path(name), text).expect("the test owns it");
        name.to_owned()
    };
    let right = file("right", "tea at five\n");
    let wrong = file("wrong", "tea at six\n");
    let masters = cluster.addresses();
    let party = ["--join", &masters, "--party-password-file"];
    let set = ["cluster", "party", "set", "--password-file", &right];
    text(&cluster.vivat(&[&set[..], &["--invite", "attic,cellar"]].concat()));
    for (password, id, says) in [
        (&wrong, "attic", "password is wrong"),
        (&right, "thief", "not invited"),
    ] {
        let args = [&party[..], &[password, "--id", id]].concat();
        let (code, message) = refused(&cluster, "thief", &args);
        assert_eq!(code, Some(6), "{message}");
        assert!(message.contains(says), "{message}");
    }
    let args = [&party[..], &[&right, "--id", "attic"]].concat();
    let _worker = join(&cluster, "attic", &args);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    // A client that guesses passwords is soon told to wait. The guesses come together, because
    // every few seconds a new one is allowed.
    let args = [&party[..], &[&wrong, "--id", "attic"]].concat();
    let codes = std::thread::scope(|scope| {
        let guess = |number| {
            let (cluster, args) = (&cluster, &args);
            scope.spawn(move || refused(cluster, &format!("thief-{number}"), args).0)
        };
        let guesses = [0, 1, 2, 3, 4, 5, 6, 7].map(guess);
        guesses.map(|guess| guess.join().expect("it does not panic"))
    });
    assert!(codes.contains(&Some(5)), "{codes:?}");
}

/// A person joins with a token, uses the cluster, and is then revoked.
#[test]
fn person_joins_calls_the_cluster_by_its_name_and_is_refused_at_once_when_revoked() {
    let cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::THREE_MASTERS
    });
    let token = token(&cluster, &["--role", "client", "--id", "bob"]);
    let home = tempfile::tempdir().expect("a temporary directory");
    let as_bob = |args: &[&str]| vivat(home.path(), None, args);
    fs::write(home.path().join("token"), token).expect("the test owns it");
    assert_eq!(
        text(&as_bob(&["cluster", "join", "@token"])),
        "client/submit/bob"
    );
    let status = as_bob(&["cluster", "status", "-o", "json"]);
    assert_eq!(parse(&status)["masters"].as_array().map(Vec::len), Some(3));
    let put = ["value", "put", "mine", "1"];
    text(&as_bob(&put));
    text(&cluster.vivat(&["cluster", "identity", "revoke", "client/bob"]));
    for seat in 0..3 {
        let address = cluster.address_of(seat);
        // Each master refuses as soon as it has applied the revocation.
        cluster.await_status_of(seat, "all caught up", |status| {
            status.applied_min() == Some(status.applied_max())
        });
        let refused = as_bob(&["cluster", "status", "--cluster", address]);
        assert_eq!(refused.status.code(), Some(6), "{}", describe(&refused));
    }
    text(&cluster.vivat(&["cluster", "identity", "allow", "client/bob"]));
    text(&as_bob(&put));
    assert!(Path::new(&home.path().join("no-config/vivat/vivat.pem")).exists());
}

/// Runs what the refusal says: a token for the same name, and the same command again.
#[test]
fn person_who_joins_again_with_more_rights_stays_the_same_member() {
    let cluster = Cluster::start(ONE_MASTER);
    let home = tempfile::tempdir().expect("a temporary directory");
    let join = |name: &str, access: &str| {
        let args = ["--role", "client", "--access", access, "--id", name];
        let token = token(&cluster, &args);
        vivat(home.path(), None, &["cluster", "join", &token])
    };
    let put = || vivat(home.path(), None, &["value", "put", "mine", "1"]);
    assert_eq!(text(&join("bob", "read")), "client/read/bob");
    let refused = put();
    let message = describe(&refused);
    assert_eq!(refused.status.code(), Some(6), "{message}");
    assert!(message.contains("--access submit --id NAME"), "{message}");
    assert_eq!(text(&join("bob", "submit")), "client/submit/bob");
    text(&put());
    // Another member does not overwrite the only copy of this key.
    let other = join("carol", "submit");
    assert_eq!(other.status.code(), Some(4), "{}", describe(&other));
    text(&put());
}

/// The datasets with the ended jobs of all users belong to this name.
#[test]
fn name_that_owns_the_history_of_jobs_is_only_for_admins() {
    let cluster = Cluster::start(ONE_MASTER);
    let join = |access: &str| {
        let args = ["--role", "client", "--access", access, "--id", JOBS_OWNER];
        let token = token(&cluster, &args);
        let home = tempfile::tempdir().expect("a temporary directory");
        vivat(home.path(), None, &["cluster", "join", &token])
    };
    let refused = join("submit");
    let message = describe(&refused);
    assert_eq!(refused.status.code(), Some(6), "{message}");
    assert!(message.contains("the name is taken"), "{message}");
    assert_eq!(text(&join("admin")), "client/admin/vivat-jobs");
}

#[test]
fn masters_token_is_not_spent_on_a_directory_that_has_an_authority() {
    let cluster = Cluster::start(ONE_MASTER);
    let token = token(&cluster, &["--role", "master"]);
    let join = |dir: &str| {
        let args = ["cluster", "join", &token, "--dir", dir];
        vivat(cluster.dir(), None, &args)
    };
    fs::create_dir(cluster.path("old")).expect("the test owns it");
    fs::write(cluster.path("old/authority.pem"), "").expect("the test owns it");
    let refused = join("old");
    assert_eq!(refused.status.code(), Some(4), "{}", describe(&refused));
    text(&join("new"));
    assert!(cluster.path("new/authority.pem").exists());
}

/// A name that is mistyped shuts nobody out, and whoever was meant can still call.
#[test]
fn revoking_a_name_that_nobody_has_is_remarked() {
    let cluster = Cluster::start(ONE_MASTER);
    let home = tempfile::tempdir().expect("a temporary directory");
    let token = token(&cluster, &["--role", "client", "--id", "bob"]);
    text(&vivat(home.path(), None, &["cluster", "join", &token]));
    for (name, is_unknown) in [("client/bbo", true), ("client/bob", false)] {
        let revoked = cluster.vivat(&["cluster", "identity", "revoke", name]);
        text(&revoked);
        let remarks = String::from_utf8_lossy(&revoked.stderr);
        let remarked = remarks.contains("nobody called client/bbo");
        assert_eq!(remarked, is_unknown, "{name}: {remarks}");
    }
}

/// A person loses a laptop with an identity, and joins again on another one.
#[test]
fn lost_key_is_revoked_alone_and_its_owners_new_key_stays_valid() {
    let cluster = Cluster::start(ONE_MASTER);
    let join = || {
        let token = token(&cluster, &["--role", "client", "--id", "bob"]);
        let home = tempfile::tempdir().expect("a temporary directory");
        fs::write(home.path().join("token"), token).expect("the test owns it");
        let join = ["cluster", "join", "@token", "-o", "json"];
        let joined = parse(&vivat(home.path(), None, &join));
        let others = joined["other_keys"].as_array().expect("a list").clone();
        (home, others)
    };
    let ((lost, none), (new, others)) = (join(), join());
    assert!(none.is_empty(), "{none:?}");
    let [key] = others.as_slice() else {
        panic!("one other key is expected: {others:?}");
    };
    let key = key.as_str().expect("a text").to_owned();
    let put = |home: &Path| vivat(home, None, &["value", "put", "mine", "1"]);
    let list = || {
        Some(parse(
            &cluster.vivat(&["cluster", "identity", "list", "-o", "json"]),
        ))
    };
    for home in [&lost, &new] {
        text(&put(home.path()));
    }
    let keys_of_bob = |listed: &serde_json::Value| {
        let members = listed.as_array().expect("a list").iter();
        let mut bob = members.filter(|member| member["member"] == "client/bob");
        bob.next().expect("he joined")["keys"].clone()
    };
    let listed = cluster.poll("both keys are listed with their last use", list, |listed| {
        let keys = keys_of_bob(listed);
        (0..2_usize).all(|at| keys[at]["last_used"].is_string())
    });
    assert_eq!(keys_of_bob(&listed)[0]["key"], *key);
    for (word, expected) in [("revoke", Some(6)), ("allow", Some(0))] {
        let judge = [
            "cluster",
            "identity",
            word,
            "client/bob",
            "--key",
            &key[..16],
        ];
        text(&cluster.vivat(&judge));
        let output = put(lost.path());
        assert_eq!(output.status.code(), expected, "{}", describe(&output));
        text(&put(new.path()));
    }
    let unknown = [
        "cluster",
        "identity",
        "revoke",
        "client/bob",
        "--key",
        "0123456789",
    ];
    let output = cluster.vivat(&unknown);
    assert_eq!(output.status.code(), Some(3), "{}", describe(&output));
}

/// A worker that lost its directory has another key, and gets its name back after the old worker
/// was removed.
#[test]
fn worker_that_lost_its_directory_joins_under_its_name_once_that_is_freed() {
    let cluster = Cluster::start_with(ONE_MASTER, &Extras::short_lease());
    fs::write(cluster.path("password"), "tea at five\n").expect("the test owns it");
    text(&cluster.vivat(&["cluster", "party", "set", "--password-file", "password"]));
    cluster.await_status("the newest level", |status| status.level() > 0);
    let masters = cluster.addresses();
    let by_password = ["--party-password-file", "password", "--id", "attic"];
    let args = [&["--join", &masters][..], &by_password].concat();
    let mut first = join(&cluster, "first", &args);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    first.kill();
    let (code, message) = refused(&cluster, "second", &args);
    assert_eq!(code, Some(6), "{message}");
    assert!(message.contains("vivat node remove"), "{message}");
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    text(&cluster.vivat(&["node", "remove", "attic"]));
    let _second = join(&cluster, "second", &args);
    cluster.await_status("the worker again", |status| status.workers_live() == 1);
    let known = members(&cluster);
    assert!(known.contains(&"worker/attic".to_owned()), "{known:?}");
    cluster.assert_serves_another_job();
}

/// As on Kubernetes, where a name belongs to a pod and not to a disk.
#[test]
fn worker_with_a_new_key_replaces_a_lost_one_if_masters_allow_it_and_the_old_key_is_revoked() {
    let extras = Extras {
        master_args: ["--replace-lost-after", "0s"].map(str::to_owned).to_vec(),
        ..Extras::short_lease()
    };
    let cluster = Cluster::start_with(ONE_MASTER, &extras);
    fs::write(cluster.path("password"), "tea at five\n").expect("the test owns it");
    text(&cluster.vivat(&["cluster", "party", "set", "--password-file", "password"]));
    cluster.await_status("the newest level", |status| status.level() > 0);
    let masters = cluster.addresses();
    let by_password = ["--party-password-file", "password", "--id", "pod-0"];
    let args = [&["--join", &masters][..], &by_password].concat();
    let mut first = join(&cluster, "first", &args);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    let (code, message) = refused(&cluster, "second", &args);
    assert_eq!(code, Some(6), "it has the name of a live worker: {message}");
    first.kill();
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    let _second = join(&cluster, "second", &args);
    cluster.await_status("only the new worker", |status| {
        (status.workers_live(), status.workers_lost()) == (1, 0)
    });
    for (identity, expected) in [("first", Some(6)), ("second", Some(0))] {
        let identity = format!("{identity}/identity.pem");
        let output = cluster.vivat(&["cluster", "credit", "--identity", &identity]);
        assert_eq!(output.status.code(), expected, "{}", describe(&output));
    }
    cluster.assert_serves_another_job();
}

/// Members of a party may not know one another. The URLs here are on this machine.
#[test]
fn jobs_of_a_party_reach_no_internal_url_unless_the_owner_of_a_worker_opens_its_network() {
    let cluster = Cluster::start(ONE_MASTER);
    fs::write(cluster.path("password"), "tea at five\n").expect("the test owns it");
    text(&cluster.vivat(&["cluster", "party", "set", "--password-file", "password"]));
    let masters = cluster.addresses();
    let party = ["--join", &masters, "--party-password-file", "password"];
    let mut worker = join(&cluster, "attic", &party);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    worker.kill();
    // It is still a member when it starts without the password.
    let again = ["--cluster", &masters];
    let mut worker = join(&cluster, "attic", &again);
    let url = crate::table_jobs::serve(b"one two two\n".to_vec());
    let submit = ["submit", "word-count", &url, "--format", "text", "--wait"];
    let refused = cluster.vivat(&submit);
    assert_eq!(refused.status.code(), Some(6), "{}", describe(&refused));
    let message = describe(&refused);
    assert!(message.contains("public (--url-networks)"), "{message}");
    let shown = text(&cluster.vivat(&["node", "show", "worker-1"]));
    assert!(shown.contains("to these networks: public"), "{shown}");
    worker.kill();
    let open = [&again[..], &["--url-networks", "public,127.0.0.0/8"]].concat();
    let _worker = join(&cluster, "attic", &open);
    text(&cluster.vivat(&submit));
}

/// Returns the line of a name in `vivat cluster credit`, as somebody else sees it.
fn credit_of(home: &Path, name: &str) -> serde_json::Value {
    let listed = parse(&vivat(home, None, &["cluster", "credit", "-o", "json"]));
    let lines = listed.as_array().expect("a list").iter();
    let mut lines = lines.filter(|line| line["name"] == name);
    lines.next().expect("it is a member").clone()
}

#[test]
fn members_who_are_no_admins_see_what_each_gave_and_used_after_a_failover_too() {
    let no_workers = Shape {
        workers: 0,
        ..Shape::THREE_MASTERS
    };
    let mut cluster = Cluster::start_with(no_workers, &Extras::short_lease());
    cluster.await_status("the newest level", |status| status.level() > 0);
    let for_worker = token(&cluster, &["--role", "worker"]);
    let mut worker = join(&cluster, "attic", &["--join", &for_worker, "--id", "attic"]);
    cluster.await_status("the worker", |status| status.workers_live() == 1);
    let for_bob = token(&cluster, &["--role", "client", "--id", "bob"]);
    let home = tempfile::tempdir().expect("a temporary directory");
    fs::write(home.path().join("token"), for_bob).expect("the test owns it");
    fs::write(home.path().join("words"), "one two two\n").expect("the test owns it");
    for args in [
        &["cluster", "join", "@token"][..],
        &["submit", "word-count", "words", "--wait"],
    ] {
        text(&vivat(home.path(), None, args));
    }
    let credits = || ["attic", "bob"].map(|name| credit_of(home.path(), name));
    let before = credits();
    let [attic, bob] = &before;
    assert_eq!(attic["worker"], "live", "{attic}");
    for (given, used) in [("given_ms", "used_ms"), ("given_bytes", "used_bytes")] {
        assert!(attic[given].as_u64() > Some(0), "{attic}");
        assert_eq!(attic[given], bob[used], "{attic} {bob}");
        assert_eq!(
            (attic[used].as_u64(), bob[given].as_u64()),
            (Some(0), Some(0))
        );
    }
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    assert_eq!(credits(), before);
    // Somebody who only lends a machine has just the worker's identity.
    let as_worker = ["--identity", "attic/identity.pem", "-o", "name"];
    let names = text(&cluster.vivat(&[&["cluster", "credit"][..], &as_worker].concat()));
    assert!(names.lines().any(|name| name == "bob"), "{names}");
    worker.kill();
    cluster.await_status("the loss", |status| status.workers_lost() == 1);
    assert_eq!(credit_of(home.path(), "attic")["worker"], "away");
}
