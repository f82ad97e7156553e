//! Which workers get a job that names a secret, and what users learn of a wait.

use std::fs;
use std::net::TcpListener;

use serde_json::json;

use crate::each::write;
use crate::each_cluster::{run, start};
use crate::faults::{await_true, poll_until};
use crate::harness::{Cluster, Process, command, describe, parse};
use crate::owners::write_identity;

const INPUTS: usize = 20;

fn give_secret_to(cluster: &Cluster, owner: &str) {
    let text = format!("owners = ['{owner}']\n[env]\nTOKEN = 'hunter2'\n");
    write(cluster.dir(), "next", text);
    fs::rename(cluster.path("next"), cluster.path("keys/api.toml")).expect("the test owns it");
    poll_until(cluster, "the secret is announced", || {
        let line = format!("node show worker-2 --identity {owner} -o json");
        let shown = cluster.vivat(&line.split(' ').collect::<Vec<_>>());
        shown.status.success() && parse(&shown)["secrets"]["usable"] == json!(["api"])
    });
}

#[test]
fn job_waits_whenever_no_worker_has_its_secret_for_its_owner_and_loses_no_attempt() {
    let mut cluster = start(1, 1, &[]);
    for name in ["alice", "bob"] {
        write_identity(&cluster, name, &format!("client/submit/{name}"));
    }
    for number in 0..INPUTS {
        write(cluster.dir(), &format!("in/{number}"), "");
    }
    for folder in ["keys", "gate"] {
        fs::create_dir(cluster.path(folder)).unwrap();
    }
    let dir = cluster.dir().display().to_string();
    cluster.add_worker_with(&[
        &format!("--secrets={dir}/keys"),
        &format!("--command-reads={dir}/gate"),
    ]);
    give_secret_to(&cluster, "bob");
    let as_admin = |line: &str| parse(&run(&cluster, &format!("{line} -o json"), 0));
    let as_alice = |line: &str| describe(&run(&cluster, &format!("--identity alice {line}"), 0));
    let assert_says = |line: &str, wanted: &str| {
        let said = as_alice(line);
        assert!(said.contains(wanted), "{line}: {said}");
    };

    // Only an admin learns of another owner's secret.
    let before = as_admin("node show worker-2");
    assert_eq!(before["secrets"], json!({"usable": [], "others": ["api"]}));
    assert!(!as_alice("node list -o json").contains("\"api\""));
    assert_says(
        "job plan word-count in --secret api",
        "does not have the job's secrets",
    );

    let script =
        format!("echo begun >&2; until test -e {dir}/gate/open; do sleep .05; done; echo $TOKEN");
    assert_says(
        &format!("each in --secret api --keep-going --max-attempts 1 --detach -- sh -c '{script}'"),
        "no worker has the secret api for you",
    );
    assert_says("job why job-1", "the secret api for alice (--secrets): 0");
    assert_eq!(as_admin("job show job-1")["state"], "queued");

    // The secret goes while one input runs, and others wait on the worker.
    give_secret_to(&cluster, "alice");
    poll_until(&cluster, "a command runs", || {
        as_alice("job logs job-1").contains("begun")
    });
    give_secret_to(&cluster, "bob");
    write(cluster.dir(), "gate/open", "");
    poll_until(&cluster, "the worker holds nothing", || {
        as_admin("node show worker-2")["attempts_held"] == 0
    });
    assert_says("job why job-1", "WAITING_FOR_SECRETS");

    give_secret_to(&cluster, "alice");
    cluster.await_success("job-1");
    assert_eq!(
        run(&cluster, "job output job-1", 0).stdout,
        b"hunter2\n".repeat(INPUTS)
    );
    assert_eq!(as_admin("job show job-1")["attempts"]["failed"], 0);
    assert_eq!(as_admin("node show worker-2")["epoch"], before["epoch"]);
}

#[test]
fn job_without_its_secret_shows_the_wait_and_still_calls_its_webhook() {
    let cluster = start(1, 1, &[]);
    write(cluster.dir(), "in", "word");
    let hook = TcpListener::bind("127.0.0.1:0").unwrap();
    hook.set_nonblocking(true).unwrap();
    let mut line = command(cluster.dir());
    line.env("VIVAT_CLUSTER", cluster.addresses())
        .args(["run", "word-count", "in", "--secret=mistyped"])
        .arg(format!("--notify=http://{}/", hook.local_addr().unwrap()));
    let client = Process::spawn("client", line, &cluster.path("client.log"));

    await_true("the progress has the reason", || {
        client.log().contains("plan, WAITING_FOR_SECRETS")
    });
    assert!(client.log().contains("no worker has the secret mistyped"));
    run(&cluster, "job cancel job-1", 0);
    await_true("the webhook is called", || hook.accept().is_ok());
}
