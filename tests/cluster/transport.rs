//! Identities as users see them: which addresses processes may listen on, who is refused with
//! which message, and certificates that are renewed while everything runs.

use std::fs;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, SystemTime};

use vivat_identity::{Authority, Credential, Validity, files};

use crate::faults::await_true;
use crate::harness::{
    Cluster, Extras, Identities, Process, Shape, command, describe, free_address, vivat, web,
};

/// Each poll starts a process.
const BETWEEN_POLLS: Duration = Duration::from_millis(100);
const ONE_MASTER: Shape = Shape {
    masters: 1,
    workers: 0,
    slots: 1,
};

fn assert_refused(output: &Output, code: i32, says: &[&str]) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{}", describe(output));
    for part in says {
        assert!(stderr.contains(part), "{part}: {}", describe(output));
    }
}

#[test]
fn a_process_in_clear_is_reached_from_this_machine_alone() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let raft = free_address();
    let peers = format!("0={raft}");
    let master = ["master", "--id", "0", "--dir", "m", "--peers", &peers];
    for open in ["--listen", "--raft", "--http"] {
        let ports = ["--listen", "--raft", "--http"].into_iter();
        let ports = ports.flat_map(|flag| match flag == open {
            true => [flag, "0.0.0.0:0"],
            false => [flag, "127.0.0.1:0"],
        });
        let args: Vec<&str> = master.into_iter().chain(ports).collect();
        let refused = vivat(dir.path(), None, &args);
        assert_refused(&refused, 2, &["0.0.0.0:", "vivat cluster init"]);
    }
    let worker = ["worker", "--dir", "w", "--listen", "0.0.0.0:0"];
    let refused = vivat(dir.path(), Some("127.0.0.1:1"), &worker);
    assert_refused(&refused, 2, &["0.0.0.0:", "identity.pem"]);
}

/// Follows `docs/setup.md` from an empty directory to a master that other machines can reach.
#[test]
fn cluster_that_is_initialized_by_hand_answers_its_administrator_alone() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let init = ["cluster", "init", "--dir", "m"];
    let made = vivat(dir.path(), None, &init);
    assert!(made.status.success(), "{}", describe(&made));
    assert_refused(
        &vivat(dir.path(), None, &init),
        4,
        &["authority.pem", "exists"],
    );

    let (listen, raft) = (free_address(), free_address());
    let everywhere = |address: &str| address.replace("127.0.0.1", "0.0.0.0");
    let mut master = command(dir.path());
    let parent = std::process::id().to_string();
    master
        .args(["master", "--id", "0", "--dir", "m", "--http", "none"])
        .args(["--advertise", "127.0.0.1", "--parent", &parent])
        .args([
            "--listen",
            &everywhere(&listen),
            "--raft",
            &everywhere(&raft),
        ])
        .args(["--peers", &format!("0={raft}")]);
    let mut master = Process::spawn("master", master, &dir.path().join("master.log"));
    let admin = path("m/admin.pem");
    let status = ["cluster", "status", "--identity", &admin];
    while !vivat(dir.path(), Some(&listen), &status).status.success() {
        assert!(master.exit_status().is_none(), "{}", master.log_tail());
        std::thread::sleep(BETWEEN_POLLS);
    }
    let nobody = vivat(dir.path(), Some(&listen), &["cluster", "status"]);
    assert_refused(&nobody, 6, &[&listen, "no identity"]);
    let issue = ["cluster", "identity", "issue", "client/read/eve", "eve.pem"];
    let authority = ["--authority", "m/authority.pem"];
    let issued = vivat(dir.path(), None, &[&issue[..], &authority].concat());
    assert!(issued.status.success(), "{}", describe(&issued));
    // No certificate can have a date that is so far away.
    let endless = [&issue[..], &authority, &["--life", "99999999h"]].concat();
    assert_refused(
        &vivat(dir.path(), None, &endless),
        2,
        &["--life", "175200h"],
    );
    let status = ["cluster", "status", "--identity", "eve.pem"];
    let answered = vivat(dir.path(), Some(&listen), &status);
    assert!(answered.status.success(), "{}", describe(&answered));
}

/// Somebody made an authority on each machine, instead of copying the first one.
#[test]
fn masters_with_different_authorities_say_so_while_they_wait_for_one_another() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let raft = [free_address(), free_address()];
    let peers = format!("0={},1={}", raft[0], raft[1]);
    let parent = std::process::id().to_string();
    let masters = [0, 1].map(|seat| {
        let home = format!("m{seat}");
        let made = vivat(dir.path(), None, &["cluster", "init", "--dir", &home]);
        assert!(made.status.success(), "{}", describe(&made));
        let mut master = command(dir.path());
        master
            .args(["master", "--id", &seat.to_string(), "--dir", &home])
            .args(["--listen", "127.0.0.1:0", "--raft", &raft[seat]])
            .args(["--http", "none", "--peers", &peers, "--parent", &parent]);
        Process::spawn(&home, master, &dir.path().join(format!("{home}.log")))
    });
    for (seat, master) in masters.iter().enumerate() {
        await_true("the reason in its log", || {
            let log = master.log();
            log.contains("not certified by this cluster's authority")
                && log.contains("the same authority.pem")
        });
        let health = || vivat(dir.path(), None, &["health", "--dir", &format!("m{seat}")]);
        await_true("an answer", || health().status.code() != Some(3));
        assert_refused(&health(), 5, &["it has not started yet"]);
    }
}

#[test]
fn identity_of_the_first_administrator_is_kept_where_it_survives_the_master() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let init = |args: &[&str]| {
        let init = ["cluster", "init"];
        vivat(dir.path(), None, &[&init[..], args].concat())
    };
    let home = dir.path();
    for (dir, print, is_warned) in [
        ("m", "table", true),
        ("k", "name", true),
        ("j", "json", false),
    ] {
        let beside = init(&["--dir", dir, "-o", print]);
        assert!(beside.status.success(), "{}", describe(&beside));
        assert!(
            home.join(dir).join("admin.pem").exists(),
            "the default place is an interface"
        );
        let notes = String::from_utf8_lossy(&beside.stderr).into_owned();
        let warning = format!("{dir}/admin.pem to another machine");
        assert_eq!(notes.contains(&warning), is_warned, "{print}: {notes}");
    }

    let elsewhere = ["--dir", "n", "--admin-file", "me.pem"];
    let made = init(&elsewhere);
    assert!(made.status.success(), "{}", describe(&made));
    let notes = String::from_utf8_lossy(&made.stderr).into_owned();
    assert!(!notes.contains("to another machine"), "{notes}");
    assert!(dir.path().join("me.pem").exists());
    assert!(!dir.path().join("n/admin.pem").exists());
    // The file may be the identity for another cluster, so it is not replaced.
    let taken = init(&["--dir", "o", "--admin-file", "me.pem"]);
    assert_refused(&taken, 4, &["me.pem", "exists"]);
    assert!(!dir.path().join("o").exists());
}

/// Writes an identity that this authority issued into a file.
fn write(path: &Path, authority: &Authority, identity: &str, validity: Validity) {
    let credential = authority.credential(&identity.parse().expect("it is an identity"), validity);
    let text = credential.expect("the system gives randomness").to_pem();
    files::replace(path, &text).expect("the test owns it");
}

#[test]
fn identity_that_is_foreign_expired_or_open_to_all_is_refused_at_once_with_its_reason() {
    let cluster = Cluster::start(ONE_MASTER);
    let authority = cluster.identities().expect("it uses TLS").authority();
    let other = Authority::create().expect("the system gives randomness");
    let day = Validity::lasting(Validity::LIFE_DEFAULT);
    let hour = Duration::from_secs(3_600);
    let past = Validity {
        from: SystemTime::now() - hour * 2,
        until: SystemTime::now() - hour,
    };
    let status = ["cluster", "status", "--identity", "tried.pem"];
    let file = cluster.path("tried.pem");
    for (authority, validity, reason) in [
        (&other, day, "not certified by this cluster's authority"),
        (authority, past, "has expired"),
    ] {
        write(&file, authority, "client/admin/eve", validity);
        assert_refused(&cluster.vivat(&status), 6, &[cluster.address_of(0), reason]);
    }
    write(&file, authority, "client/admin/eve", day);
    assert!(cluster.vivat(&status).status.success());
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("the test owns it");
    assert_refused(&cluster.vivat(&status), 6, &["tried.pem", "chmod 600"]);
    let clear = ["cluster", "status", "--identity", "none"];
    assert_refused(&cluster.vivat(&clear), 6, &["no identity"]);
}

#[test]
fn anybody_may_probe_and_only_those_who_are_known_read_numbers() {
    let cluster = Cluster::start(ONE_MASTER);
    let identities = cluster.identities().expect("it uses TLS");
    let address = cluster.web_address_of(0);
    assert_eq!(web::get_as_stranger(address, "/livez").0, 200);
    assert_eq!(web::get_as_stranger(address, "/metrics").0, 403);
    let (status, body) = web::get(address, "/metrics", Some(identities.admin()));
    assert_eq!(status, 200, "{body}");
    let (status, body) = web::get(address, "/livez", None);
    assert_eq!(status, 400, "{body}");
    assert!(body.contains("TLS"), "{body}");
}

#[test]
fn worker_tells_members_its_numbers_in_seconds_and_bytes() {
    let address = free_address();
    let extras = Extras {
        worker_args: vec![format!("--metrics={address}")],
        ..Extras::default()
    };
    let shape = Shape {
        workers: 1,
        ..ONE_MASTER
    };
    let cluster = Cluster::start_with(shape, &extras);
    let identities = cluster.identities().expect("it uses TLS");
    let (_, numbers) = cluster.poll(
        "the numbers of a registered worker",
        || {
            Some(web::get_from_worker(
                &address,
                "/metrics",
                identities.admin(),
            ))
        },
        |(status, numbers)| *status == 200 && numbers.contains("vivat_worker_registered 1\n"),
    );
    for name in [
        "blocks_bytes",
        "busy_seconds_total",
        "certificate_expiry_timestamp_seconds",
    ] {
        let named = format!("\nvivat_worker_{name} ");
        assert!(numbers.contains(&named), "no {name}: {numbers}");
    }
}

/// Another site's host name or page can make a browser send requests here, which must be
/// refused. A kubelet sends an IP address as the host, and old load balancers send none: both
/// must work.
#[test]
fn browsers_cannot_be_led_to_a_master_by_strangers_names_or_pages() {
    let cluster = Cluster::start(ONE_MASTER);
    let address = cluster.web_address_of(0);
    let ask = |first: &str, headers: &str| {
        let request = format!("{first}\r\n{headers}Connection: close\r\n\r\n");
        web::ask_as_stranger(address, &request).to_ascii_lowercase()
    };
    let probe = "GET /livez HTTP/1.1";
    let own = format!("Host: {address}\r\n");
    for (first, headers, status) in [
        (probe, own.clone(), 200),
        (probe, "Host: vivat:7072\r\n".to_owned(), 200),
        (probe, format!("{own}Origin: https://{address}\r\n"), 200),
        ("GET /livez HTTP/1.0", String::new(), 200),
        (probe, "Host: evil.example:7072\r\n".to_owned(), 403),
        (probe, format!("{own}Host: evil.example\r\n"), 403),
        (probe, format!("{own}Origin: https://evil.example\r\n"), 403),
        ("GET /repeat-me HTTP/1.1", own.clone(), 404),
        ("POST /livez HTTP/1.1", own.clone(), 405),
        ("DELETE /readyz HTTP/1.1", own.clone(), 405),
        ("PUT /metrics HTTP/1.1", own.clone(), 405),
    ] {
        let answer = ask(first, &headers);
        let asked = format!("{first} {headers}: {answer}");
        assert_eq!(
            answer.get(9..12),
            Some(status.to_string().as_str()),
            "{asked}"
        );
        for header in [
            "content-security-policy: default-src 'none'",
            "x-content-type-options: nosniff",
            "cache-control: no-store",
        ] {
            assert!(answer.contains(header), "{asked}");
        }
        // The answer is plain text and repeats nothing of the request.
        assert!(
            !answer.contains("html") && !answer.contains("repeat"),
            "{asked}"
        );
    }
}

/// Certificates that last only seconds, for several of their lifetimes. New connections work
/// after the first certificates have expired, and no process was restarted.
#[test]
fn certificates_are_renewed_while_masters_and_workers_run() {
    let life = Duration::from_secs(6);
    let cluster = Cluster::start_with(
        Shape {
            workers: 1,
            ..Shape::THREE_MASTERS
        },
        &Extras {
            master_args: vec!["--certificate-life".to_owned(), "6s".to_owned()],
            ..Extras::default()
        },
    );
    let identities = cluster.identities().expect("it uses TLS");
    // The worker's certificate is as short-lived. The test renews it by replacing its file.
    let worker = cluster.path("worker-0/identity.pem");
    let renew = || {
        let validity = Validity::lasting(life);
        write(&worker, identities.authority(), "worker/worker-0", validity);
    };
    renew();
    let first = web::certificate(cluster.web_address_of(0));
    let until = Credential::load(&worker)
        .expect("just written")
        .validity()
        .until;
    let mut renewed = SystemTime::now();
    while SystemTime::now() < until + life {
        if renewed.elapsed().is_ok_and(|passed| passed > life / 3) {
            renew();
            renewed = SystemTime::now();
        }
        // Each poll is a new process with a new connection.
        assert!(cluster.status().is_some());
        std::thread::sleep(BETWEEN_POLLS);
    }
    assert_ne!(web::certificate(cluster.web_address_of(0)), first);
    let mut cluster = cluster;
    let before = cluster.kill_leader();
    cluster.await_other_leader(before);
    cluster.restart_master(before.seat);
    cluster.await_status("all masters, caught up", |status| status.is_caught_up());
    cluster.assert_serves_another_job();
    let status = cluster.await_status("the worker", |status| status.workers_live() == 1);
    assert_eq!(status.workers_lost(), 0, "{}", status.0);
}

/// A cluster without identities and TLS works if only this machine can reach it.
#[test]
fn cluster_without_identities_serves_on_loopback() {
    let cluster = Cluster::start_as(&crate::harness::Setup {
        shape: Shape::ONE_MASTER,
        plain: true,
        ..crate::harness::Setup::default()
    });
    cluster.assert_serves_another_job();
    assert!(cluster.metric(0, "term").is_some());
    // A client with an identity is told that the master doesn't use TLS.
    let identities = Identities::create(cluster.dir());
    assert!(identities.authority_file().exists());
    assert_refused(
        &cluster.vivat(&["cluster", "status"]),
        6,
        &["does not speak TLS"],
    );
}
