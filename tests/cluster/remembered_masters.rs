//! Clients and members go on without the master that they joined by, after their identity has
//! expired, and after their upload is lost.

use std::fs;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::{Duration, SystemTime};

use vivat_identity::{Credential, Validity, files};

use crate::harness::{Cluster, Extras, Process, Shape, command, describe, parse, vivat};

const DAY: Duration = Duration::from_secs(24 * 3_600);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command in a member's home. It finds the cluster only by what is stored there.
fn as_member(home: &Path, line: &str) -> Output {
    vivat(home, None, &words(line))
}

fn assert_success(output: &Output) {
    assert!(output.status.success(), "{}", describe(output));
}

fn start_worker(cluster: &Cluster, flags: &str) -> Process {
    let parent = std::process::id();
    let line = format!("worker --slots 1 --dir attic --parent {parent}{flags}");
    let mut worker = command(cluster.dir());
    worker.args(words(&line));
    let worker = Process::spawn("attic", worker, &cluster.path("attic.log"));
    let health = || Some(vivat(cluster.dir(), None, &words("health --dir attic")));
    cluster.poll("the worker is ready", health, |it| it.status.success());
    worker
}

#[test]
fn member_and_worker_that_joined_by_one_address_outlive_that_master() {
    let mut cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::THREE_MASTERS
    });
    cluster.await_status("the newest level", |status| {
        status.level() == crate::upgrade::LEVEL
    });
    let home = tempfile::tempdir().expect("a temporary directory");
    for dir in [cluster.dir(), home.path()] {
        fs::write(dir.join("password"), "tea at five\n").expect("the test owns it");
    }
    cluster.run(&words("cluster party set --password-file password"));
    let first = cluster.address_of(0).to_owned();
    let party = format!("{first} --party-password-file password --id attic");
    let mut worker = start_worker(&cluster, &format!(" --join {party}"));
    assert_success(&as_member(home.path(), &format!("cluster join {party}")));

    let token = cluster.run(&words("cluster token create --role worker"));
    fs::write(cluster.path("token"), token).expect("the test owns it");

    worker.kill();
    cluster.kill_master(0);
    cluster.await_status("another leader", |status| {
        status.leader().is_some_and(|seat| seat != 0)
    });
    let identity = "no-config/vivat/vivat.pem";
    let explicit = format!("job list --cluster {first} --identity {identity}");
    for line in ["job list", "cluster status", &explicit] {
        assert_success(&as_member(home.path(), line));
    }
    for flags in [format!(" --join {party}"), String::new()] {
        start_worker(&cluster, &flags).kill();
    }

    // A new worker is told only the dead master, but its token knows the others.
    fs::remove_dir_all(cluster.path("attic")).expect("the test owns it");
    start_worker(
        &cluster,
        &format!(" --cluster {first} --join @token --id cellar"),
    )
    .kill();

    // The list follows the cluster, and keeps what was typed.
    cluster.run(&words("cluster remove 0"));
    let list = || {
        as_member(home.path(), "job list");
        fs::read_to_string(home.path().join(format!("{identity}.masters"))).ok()
    };
    let removed = format!("master {first}\n");
    let list = cluster.poll("a new list", list, |list| !list.contains(&removed));
    assert!(list.contains(&format!("typed {first}\n")), "{list}");
    assert_eq!(list.matches("\nmaster ").count(), 2, "{list}");
}

fn is_valid(file: &Path) -> bool {
    let credential = Credential::load(file).expect("it holds an identity");
    credential.validity().until > SystemTime::now()
}

#[test]
fn expired_member_and_first_admin_wait_for_their_renewal_and_nobody_else_gets_one() {
    let cluster = Cluster::start(Shape {
        workers: 0,
        ..Shape::ONE_MASTER
    });
    let identities = cluster.identities().expect("it uses TLS");
    let home = tempfile::tempdir().expect("a temporary directory");
    let token = cluster.run(&words("cluster token create --role client --id bob"));
    fs::write(home.path().join("token"), token).expect("the test owns it");
    assert_success(&as_member(home.path(), "cluster join @token"));
    let file = home.path().join("no-config/vivat/vivat.pem");
    let bob = Credential::load(&file).expect("he has joined");
    files::replace(&file, &identities.expired(&bob).to_pem()).expect("the test owns it");
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| assert_success(&as_member(home.path(), "job list")));
        }
    });
    assert!(is_valid(&file));

    cluster.run(&words("cluster identity revoke client/mallory"));
    // No file can be written beside one with so long a name, not even by root.
    let unwritable = "x".repeat(254);
    for (identity, name, exit, is_saved) in [
        ("client/admin/eve", "eve.pem", 0, true),
        ("client/admin/eve", unwritable.as_str(), 0, false),
        ("client/admin/mallory", "mallory.pem", 6, false),
        ("client/submit/carol", "carol.pem", 6, false),
    ] {
        let identity = identity.parse().expect("it is written as identities are");
        let issued = identities
            .authority()
            .credential(&identity, Validity::lasting(DAY));
        let issued = identities.expired(&issued.expect("the system gives randomness"));
        files::create(&cluster.path("new"), &issued.to_pem()).expect("the test owns it");
        fs::rename(cluster.path("new"), cluster.path(name)).expect("the test owns it");
        let output = cluster.vivat(&["job", "list", "--identity", name]);
        let message = format!("{identity}: {}", describe(&output));
        assert_eq!(output.status.code(), Some(exit), "{message}");
        assert_eq!(is_valid(&cluster.path(name)), is_saved, "{message}");
    }
}

/// The jobs first wait 45 s for the worker that has their uploads.
#[test]
#[ignore = "slow"]
fn commands_upload_again_when_all_copies_are_lost() {
    let extras = Extras {
        worker_args: vec![format!("--files={}/docs", env!("CARGO_MANIFEST_DIR"))],
        ..Extras::short_lease()
    };
    let shape = Shape {
        masters: 1,
        workers: 1,
        slots: 2,
    };
    let mut cluster = Cluster::start_with(shape, &extras);
    cluster.await_status("the newest level", |status| {
        status.level() == crate::upgrade::LEVEL
    });
    fs::write(cluster.path("in"), "one two two\n").expect("the test owns it");
    // The first worker stores the uploads, but cannot run the jobs.
    let job = "word-count in --reducers 1 --needs disks=1";
    let keyed = format!("submit {job} --output vivat://out --key daily --wait -o json");
    let clients = [&format!("run {job}"), &keyed].map(|line| {
        let mut client = command(cluster.dir());
        client.args(words(line));
        client.env("VIVAT_CLUSTER", cluster.addresses());
        client.stdout(Stdio::piped()).stderr(Stdio::piped());
        client.stdin(Stdio::null()).spawn().expect("it starts")
    });
    cluster.poll("both jobs", || Some(cluster.jobs().len()), |n| *n == 2);
    cluster.kill_worker(0);
    cluster.add_worker_with(&["--resources=disks=1"]);

    let [ran, submitted] = clients.map(|client| client.wait_with_output().expect("it ends"));
    assert_eq!(ran.stdout, b"one\t1\ntwo\t2\n", "{}", describe(&ran));
    assert!(describe(&ran).contains("uploading again"));
    assert_success(&submitted);
    assert_eq!(cluster.run(&words("data cat out")), b"one\t1\ntwo\t2\n");
    let job = parse(&submitted);
    assert_eq!(cluster.jobs().len(), 4, "each client submits a second job");

    // The same key leads to the job that has succeeded, and makes no further one.
    let again = cluster.vivat(&words(&keyed));
    assert_success(&again);
    assert_eq!(parse(&again)["job_id"], job["job_id"]);
    assert_eq!(cluster.jobs().len(), 4);
}
