//! What a cluster with default settings keeps from the other users of its machine, and what a
//! worker keeps from clients who are no admins.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::geteuid;

use crate::each::write;
use crate::each_cluster::run;
use crate::exec_contained::has_landlock;
use crate::faults::await_true;
use crate::harness::{Cluster, Process, Setup, Shape, command, describe, output_of, parse};

/// A user that owns no files and exists on every system.
pub const NOBODY: u32 = 65_534;
/// Begins a command line of the client that [`add_guest`] makes.
pub const GUEST: &str = "--identity guest.pem";

const ONE_WORKER: Shape = Shape {
    masters: 1,
    workers: 1,
    slots: 1,
};

/// Issues the identity of a client who may submit jobs, and is no admin.
pub fn add_guest(cluster: &Cluster) {
    let authority = cluster
        .identities()
        .expect("it is secured")
        .authority_file();
    let line = format!(
        "cluster identity issue client/submit/guest --authority {} guest.pem",
        authority.display()
    );
    run(cluster, &line, 0);
}

/// Starts a worker that joins the cluster's party with these flags, and waits for it.
pub fn join_party(cluster: &Cluster, name: &str, flags: &[&str]) -> Process {
    write(cluster.dir(), "password", "tea at five\n");
    run(cluster, "cluster party set --password-file password", 0);
    let mut worker = command(cluster.dir());
    worker
        .args(["worker", "--dir", name, "--id", name, "--slots", "1"])
        .args([
            "--join",
            &cluster.addresses(),
            "--party-password-file",
            "password",
        ])
        .args(flags)
        // A worker that lends its credentials by mistake must reach no store.
        .env("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
        .env("AWS_EC2_METADATA_DISABLED", "true");
    let process = Process::spawn(name, worker, &cluster.path(&format!("{name}.log")));
    await_true("the worker has joined", || {
        cluster.vivat(&["node", "show", name]).status.success()
    });
    process
}

fn write_with_mode(cluster: &Cluster, name: &str, text: &str, mode: u32) -> String {
    write(cluster.dir(), name, text);
    fs::set_permissions(cluster.path(name), Permissions::from_mode(mode))
        .expect("the test owns it");
    cluster.path(name).display().to_string()
}

fn as_user(cluster: &Cluster, user: u32, line: &str) -> Command {
    let mut command = command(cluster.dir());
    command.args(line.split(' ')).uid(user).gid(user);
    command
}

/// Returns a cluster without identities whose directory everybody may use, if this is root.
fn plain_cluster(shape: Shape) -> Option<Cluster> {
    if !geteuid().is_root() {
        vivat_testkit::skip("only root can act as another user");
        return None;
    }
    let cluster = Cluster::start_as(&Setup {
        shape,
        plain: true,
        ..Setup::default()
    });
    fs::set_permissions(cluster.dir(), Permissions::from_mode(0o777)).expect("the test owns it");
    Some(cluster)
}

#[test]
fn cluster_without_identities_refuses_other_users_on_every_port() {
    let Some(cluster) = plain_cluster(ONE_WORKER) else {
        return;
    };
    let worker = parse(&run(&cluster, "node show worker-1 -o json", 0));
    let worker = worker["address"].as_str().expect("it is text");
    for address in [cluster.address_of(0), cluster.raft_address_of(0), worker] {
        let line = format!("--cluster {address} value put mine 1");
        let refused = output_of(&mut as_user(&cluster, NOBODY, &line));
        assert_eq!(refused.status.code(), Some(6), "{}", describe(&refused));
        assert!(
            describe(&refused).contains("`vivat cluster init`"),
            "{}",
            describe(&refused)
        );
    }

    let (host, port) = cluster
        .web_address_of(0)
        .split_once(':')
        .expect("HOST:PORT");
    let get = |path: &str| {
        let script = format!(
            "exec 3<>/dev/tcp/{host}/{port}; \
             printf 'GET {path} HTTP/1.1\\r\\nHost: {host}\\r\\n' >&3; \
             printf 'Connection: close\\r\\n\\r\\n' >&3; cat <&3"
        );
        describe(&output_of(
            Command::new("bash")
                .args(["-c", &script])
                .uid(NOBODY)
                .gid(NOBODY),
        ))
    };
    assert!(get("/metrics").contains("403 Forbidden"));
    assert!(get("/livez").contains("200 OK"));
    cluster.assert_serves_another_job();
}

/// Whoever runs the master decides what the worker reads and runs.
#[test]
fn worker_and_client_without_an_identity_take_no_master_of_another_user() {
    let Some(mut cluster) = plain_cluster(ONE_WORKER) else {
        return;
    };
    cluster.kill_master(0);
    fs::create_dir(cluster.path("other")).expect("the test owns it");
    chown(cluster.path("other"), Some(NOBODY), None).expect("root may");
    let (listen, raft) = (cluster.address_of(0), cluster.raft_address_of(0));
    let line = format!(
        "master --id 0 --dir other --listen {listen} --raft {raft} --peers 0={raft} --http none"
    );
    let _other = Process::spawn(
        "other",
        as_user(&cluster, NOBODY, &line),
        &cluster.path("other.log"),
    );

    await_true("the worker refuses the master", || {
        cluster
            .worker(0)
            .log()
            .contains("another user listens there")
    });
    let line = format!("--cluster {} value put mine 1", cluster.address_of(0));
    let refused = output_of(&mut as_user(&cluster, NOBODY - 1, &line));
    assert_eq!(refused.status.code(), Some(6), "{}", describe(&refused));
    assert!(
        describe(&refused).contains("another user listens there"),
        "{}",
        describe(&refused)
    );
    // Root may call anybody's cluster.
    let status = cluster.await_status("the other master", |status| status.is_serving());
    assert_eq!(status.workers_live(), 0);
}

#[test]
fn worker_on_loopback_opens_its_files_only_to_admins() {
    let cluster = Cluster::start(ONE_WORKER);
    add_guest(&cluster);
    let private = write_with_mode(&cluster, "home/pay.txt", "Ingrid\n", 0o600);
    let count = format!("run -q word-count file://{private}");
    assert_eq!(run(&cluster, &count, 0).stdout, b"Ingrid\t1\n");

    let refused = describe(&run(&cluster, &format!("{GUEST} {count}"), 6));
    assert!(
        refused.contains("--files") && !refused.contains("Ingrid"),
        "{refused}"
    );
    let output = format!("file://{}", cluster.path("home/out").display());
    let written = cluster.vivat(&[
        "--identity",
        "guest.pem",
        "sql",
        "select 1",
        "--output",
        &output,
    ]);
    assert!(!written.status.success() && !cluster.path("home/out").exists());

    // The client uploads what it can read itself.
    let uploaded = run(
        &cluster,
        &format!("{GUEST} run -q word-count home/pay.txt"),
        0,
    );
    assert_eq!(uploaded.stdout, b"Ingrid\t1\n");
    let shown = describe(&run(&cluster, "node show worker-1", 0));
    assert!(
        shown.contains("none by their paths, but all for admins"),
        "{shown}"
    );
}

#[test]
fn naming_a_program_opens_its_folder_only_to_admins() {
    let cluster = Cluster::start(ONE_WORKER);
    if !has_landlock(&cluster) {
        return vivat_testkit::skip("the kernel has no Landlock");
    }
    add_guest(&cluster);
    write(cluster.dir(), "in.txt", "a\n");
    let private = write_with_mode(&cluster, "home/bin/pay.txt", "Ingrid\n", 0o600);
    let program = write_with_mode(&cluster, "home/bin/tool", "#!/bin/sh\necho ran\n", 0o755);
    for open in cluster.path("home/bin").ancestors().take(3) {
        fs::set_permissions(open, Permissions::from_mode(0o755)).expect("the test owns it");
    }
    let each = format!("each -q in.txt -- sh -c '{program} ; cat {private}; true'");
    let printed = |line: &str| String::from_utf8_lossy(&run(&cluster, line, 0).stdout).into_owned();
    assert_eq!(printed(&format!("{GUEST} {each}")), "ran\n");

    // A worker that is root reads the file only for a command that has no user of its own.
    fs::set_permissions(Path::new(&program), Permissions::from_mode(0o700))
        .expect("the test owns it");
    assert_eq!(printed(&each), "ran\nIngrid\n");
    let refused = describe(&run(&cluster, &format!("{GUEST} {each}"), 6));
    assert!(refused.contains("--command-reads"), "{refused}");
}

#[test]
fn worker_of_a_party_keeps_its_credentials_unless_its_owner_shares_them() {
    let cluster = Cluster::start(Shape {
        workers: 0,
        ..ONE_WORKER
    });
    let setting = |name: &str| {
        let shown = parse(&run(&cluster, &format!("node show {name} -o json"), 0));
        shown["settings"]["own_credentials"].clone()
    };
    let _attic = join_party(&cluster, "attic", &[]);
    assert_eq!(setting("attic"), "keep");
    let refused = describe(&run(&cluster, "sql 'select 1' --output s3://lake/out", 1));
    assert!(refused.contains("--own-credentials"), "{refused}");

    let _cellar = join_party(&cluster, "cellar", &["--own-credentials=share"]);
    assert!(setting("cellar").is_null());
}
