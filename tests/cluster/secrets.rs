//! Secrets are never where others can read them: in logs, command lines, the output of
//! commands, or what masters store about jobs.

use std::fs;

use vivat_testkit::files::below;

use crate::harness::{Cluster, Extras, Shape, describe};

/// The lines of all private keys. Each line alone is secret.
fn secrets_of(cluster: &Cluster) -> Vec<String> {
    let mut secrets = Vec::new();
    let files = [
        "authority.pem",
        "no-config/vivat/identity.pem",
        "worker-0/identity.pem",
        "worker-1/identity.pem",
    ];
    for file in files {
        let text = fs::read_to_string(cluster.path(file)).expect("the harness wrote it");
        let (_, key) = text.split_once("BEGIN PRIVATE KEY-----\n").expect("a key");
        let (key, _) = key.split_once("-----END").expect("its end");
        // The first line only says which kind of key it is, so it is the same for all keys.
        secrets.extend(key.lines().skip(1).map(str::to_owned));
    }
    assert!(secrets.len() >= files.len() && secrets.iter().all(|it| it.len() > 20));
    secrets
}

#[test]
fn keys_are_in_no_log_no_command_line_and_no_other_file() {
    let mut cluster = Cluster::start_with(
        Shape::THREE_MASTERS,
        &Extras {
            worker_log: Some("debug,h2=info,hyper=info".to_owned()),
            ..Extras::default()
        },
    );
    let secrets = secrets_of(&cluster);
    let mut pids: Vec<u32> = (0..3).map(|seat| cluster.master(seat).id()).collect();
    pids.extend((0..2).map(|index| cluster.worker(index).id()));
    cluster.assert_serves_another_job();
    let kill = cluster.kill_leader();
    cluster.await_other_leader(kill);
    cluster.restart_master(kill.seat);
    cluster.await_status("all masters, caught up", |status| status.is_caught_up());

    // An error about a key in the wrong place must not show the key.
    fs::copy(cluster.path("authority.pem"), cluster.path("wrong.pem")).expect("the test owns it");
    let refused = cluster.vivat(&["cluster", "status", "--identity", "wrong.pem", "-vv"]);
    assert!(!refused.status.success(), "{}", describe(&refused));
    let mut places = vec![("an error".to_owned(), describe(&refused).into_bytes())];

    for pid in pids {
        // One of them was killed and has no entry in `/proc` any more.
        for name in ["cmdline", "environ"] {
            if let Ok(bytes) = fs::read(format!("/proc/{pid}/{name}")) {
                places.push((format!("{name} of {pid}"), bytes));
            }
        }
    }
    assert!(places.len() > 8, "no process could be read");
    let mut files = below(cluster.dir());
    // These hold the keys.
    files.retain(|file| file.extension().is_none_or(|extension| extension != "pem"));
    assert!(files.iter().any(|file| file.ends_with("worker-0.log")));
    for file in files {
        // Segments of ended jobs may be deleted in the meantime.
        if let Ok(bytes) = fs::read(&file) {
            places.push((file.display().to_string(), bytes));
        }
    }
    for (place, bytes) in &places {
        let found = secrets
            .iter()
            .any(|secret| memchr::memmem::find(bytes, secret.as_bytes()).is_some());
        assert!(!found, "a key is in {place}");
    }
}

/// The worker itself can read these files, because masters or the machine's owner may run as
/// the same user. A job must not give them to its submitter.
#[test]
fn no_job_reads_keys_on_the_machine_that_runs_it() {
    let cluster = Cluster::start(Shape::ONE_MASTER);
    let input = |key: &str| vec![key.to_owned()];
    let side = |key: &str| {
        cluster.write_words("words.txt", 1024, 3);
        ["words.txt", "--side-file", &format!("key={key}")]
            .map(str::to_owned)
            .to_vec()
    };
    for key in ["authority.pem", "worker-0/identity.pem"] {
        for (way, inputs) in [("input", input(key)), ("side file", side(key))] {
            let mut args = vec!["submit", "--wait", "word-count", "--output", "stolen"];
            args.extend(inputs.iter().map(String::as_str));
            let refused = cluster.vivat(&args);
            let message = describe(&refused);
            assert!(!refused.status.success(), "{way} {key}: {message}");
            assert!(
                message.contains("private key") || message.contains("belongs to the worker"),
                "{way} {key}: {message}"
            );
            assert!(!cluster.path("stolen").exists(), "{way} {key}");
        }
    }
}
