//! Owners: others have no access to what a user made, and nobody can delay the jobs of others.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use vivat_client::{ClientOptions, LeaderClient};
use vivat_ground::Transport;
use vivat_identity::{Dialled, Keyring, Validity, files};
use vivat_proto::v1;
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::view::JobState;

use crate::harness::{Cluster, Shape, describe, parse};

/// How many jobs the flooding client submits at least, if there is time, and at most.
const ENOUGH: u32 = 2_000;
const SUBMISSIONS: u32 = 10_000;
/// The most time for that.
const FLOOD: Duration = Duration::from_secs(10);
/// Submissions that it sends at the same time.
const AT_ONCE: u32 = 64;
/// How soon another user's job must start.
const START_MAX: Duration = Duration::from_secs(5);

fn keyring(cluster: &Cluster, identity: &str) -> Keyring {
    let authority = cluster.identities().expect("it uses TLS").authority();
    let day = Validity::lasting(Validity::LIFE_DEFAULT);
    let credential = authority.credential(&identity.parse().expect("it is an identity"), day);
    let keyring = credential.and_then(Keyring::new);
    keyring.expect("the system gives randomness")
}

/// Writes an identity into a file in the cluster's directory, for `--identity`.
pub fn write_identity(cluster: &Cluster, name: &str, identity: &str) {
    let text = keyring(cluster, identity).current().to_pem();
    files::replace(&cluster.path(name), &text).expect("the test owns it");
}

fn client(cluster: &Cluster, identity: &str) -> LeaderClient {
    let masters = cluster.addresses();
    let options = ClientOptions {
        transport: Transport::default().secured(keyring(cluster, identity)),
        ..ClientOptions::default()
    };
    LeaderClient::new(masters.split(',').map(str::to_owned).collect(), options)
}

#[test]
fn what_is_somebodys_is_refused_to_others_and_not_to_admins() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    for (name, identity) in [
        ("alice", "client/submit/alice"),
        ("bob", "client/submit/bob"),
        ("ann", "client/read/ann"),
    ] {
        write_identity(&cluster, name, identity);
    }
    let by = |who: &str, args: &[&str]| {
        let output = cluster.vivat(&[args, &["--identity", who]].concat());
        (output.status.code(), describe(&output), output)
    };
    fs::write(cluster.path("in"), "one two\n").expect("the test owns it");
    let submit = ["submit", "word-count", "in", "--wait", "-o", "name"];
    let (code, message, output) = by("alice", &submit);
    assert_eq!(code, Some(0), "{message}");
    let job = String::from_utf8(output.stdout).expect("an id");
    let job = job.trim();
    assert_eq!(by("alice", &["data", "put", "words", "in"]).0, Some(0));
    assert_eq!(by("alice", &["value", "put", "rate", "1"]).0, Some(0));
    let result = format!("vivat://{job}");
    let query = format!("select * from '{result}'");
    let refused: [&[&str]; 12] = [
        &["job", "show", job],
        &["job", "watch", job],
        &["job", "logs", job],
        &["job", "cancel", job],
        &["job", "retry", job],
        &["job", "output", job],
        &["data", "cat", "words"],
        &["data", "rm", "words", "--yes"],
        &["value", "get", "rate"],
        &["submit", "word-count", &result],
        &["sql", &query],
        &[
            "sql",
            "select 1 where 0 < (select count(*) from 'vivat://words')",
        ],
    ];
    for args in refused {
        let (code, message, _) = by("bob", args);
        assert_eq!(code, Some(6), "{args:?}: {message}");
    }
    let (code, message, _) = by("ann", &submit);
    assert_eq!(code, Some(6), "{message}");
    assert!(message.contains("needs the role submit"), "{message}");
    assert!(message.contains("ask an admin"), "{message}");
    // Each worker refuses this. That must not look as if no worker answered.
    let (code, message, _) = by("alice", &["data", "check"]);
    assert_eq!(code, Some(6), "{message}");
    assert!(message.contains("needs the role admin"), "{message}");
    let listed = |who: &str| parse(&by(who, &["job", "list", "-o", "json"]).2);
    assert_eq!(listed("bob").as_array().map(Vec::len), Some(0));
    assert_eq!(listed("alice")[0]["owner"], "alice");
    let all = parse(&cluster.vivat(&["job", "list", "-o", "json"]));
    assert_eq!(all[0]["owner"], "alice");
    for args in [&["job", "show", job][..], &["data", "cat", "words"]] {
        let (code, message, _) = by("alice", args);
        assert_eq!(code, Some(0), "{args:?}: {message}");
        cluster.run(args);
    }
}

#[test]
fn members_learn_no_names_by_ids_and_get_no_hints_for_admins() {
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 1,
        slots: 1,
    });
    fs::write(cluster.path("in"), "one two\n").expect("the test owns it");
    write_identity(&cluster, "alice", "client/submit/alice");
    cluster.run(&["data", "put", "layoffs", "in", "--identity", "alice"]);
    let runtime = Runtime::new().expect("a runtime");
    let _within = runtime.enter();
    let bob = client(&cluster, "client/submit/bob");
    // Ids are consecutive, so everybody can guess them.
    let answers = runtime.block_on(async {
        let first = DatasetId(1);
        [
            bob.list_blocks(first, 0, 1).await.map(drop),
            bob.get_dataset_by_id(first).await.map(drop),
        ]
    });
    for answer in answers {
        let told = answer.expect_err("it belongs to alice").to_string();
        assert!(
            told.contains("dataset-1 belongs to somebody else"),
            "{told}"
        );
    }

    // A hint with a command that only admins may use would lead to a second refusal.
    write_identity(&cluster, "bob", "client/submit/bob");
    for args in [&["node", "remove", "worker-1"][..], &["data", "prune"]] {
        let output = cluster.vivat(&[args, &["--identity", "bob"]].concat());
        let message = describe(&output);
        assert_eq!(output.status.code(), Some(6), "{args:?}: {message}");
        assert!(message.contains("needs the role admin"), "{message}");
    }
}

#[test]
fn revoked_persons_jobs_go_on_until_they_are_cancelled_and_those_of_others_stay() {
    // Without workers, jobs stay queued.
    let cluster = Cluster::start(Shape {
        masters: 1,
        workers: 0,
        slots: 1,
    });
    fs::write(cluster.path("in"), "one two\n").expect("the test owns it");
    let submit = |name: &str| {
        write_identity(&cluster, name, &format!("client/submit/{name}"));
        let submit = [
            "submit",
            "word-count",
            "in",
            "-o",
            "name",
            "--identity",
            name,
        ];
        cluster.submit_line(&submit)
    };
    let [first, second, of_bob] = ["alice", "alice", "bob"].map(submit);
    let revoke = ["cluster", "identity", "revoke", "client/alice"];
    let output = cluster.vivat(&revoke);
    let told = describe(&output);
    assert!(output.status.success(), "{told}");
    let next = "vivat cluster identity revoke client/alice --cancel-jobs";
    assert!(told.contains("active: 2") && told.contains(next), "{told}");
    let state =
        |job: &str| parse(&cluster.vivat(&["job", "show", job, "-o", "json"]))["state"].clone();
    assert_eq!(state(&first), "queued");
    let cancel = [&revoke[..], &["--cancel-jobs", "-o", "json"]].concat();
    for cancelled in [vec![first.as_str(), second.as_str()], Vec::new()] {
        let told = parse(&cluster.vivat(&cancel));
        assert_eq!(
            told["cancelled_jobs"],
            serde_json::json!(cancelled),
            "{told}"
        );
        assert_eq!(told["jobs_left"], 0, "{told}");
    }
    let states = [&first, &second, &of_bob].map(|job| state(job));
    assert_eq!(states, ["cancelled", "cancelled", "queued"]);
}

/// A client that submits jobs as fast as it can.
struct Flood {
    until: Instant,
    sent: Arc<AtomicU32>,
    accepted: Arc<AtomicU32>,
    tasks: Vec<JoinHandle<()>>,
}

impl Flood {
    fn begin(runtime: &Runtime, leader: &Channel, spec: &v1::JobSpec) -> Self {
        let (sent, accepted) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
        let until = Instant::now() + FLOOD;
        let submit = |_| {
            let (leader, spec) = (leader.clone(), spec.clone());
            let (sent, accepted) = (Arc::clone(&sent), Arc::clone(&accepted));
            runtime.spawn(async move {
                loop {
                    let number = sent.fetch_add(1, Ordering::Relaxed);
                    if number >= SUBMISSIONS || Instant::now() >= until {
                        return;
                    }
                    let is_accepted = submit_once(&leader, number, &spec).await;
                    accepted.fetch_add(u32::from(is_accepted), Ordering::Relaxed);
                }
            })
        };
        let tasks = (0..AT_ONCE).map(submit).collect();
        Self {
            until,
            sent,
            accepted,
            tasks,
        }
    }

    /// Ends the flood as soon as it was one. Returns how many submissions were sent, and how many
    /// were accepted.
    async fn end(self) -> (u32, u32) {
        while self.sent.load(Ordering::Relaxed) < ENOUGH && Instant::now() < self.until {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.tasks.iter().for_each(JoinHandle::abort);
        futures_util::future::join_all(self.tasks).await;
        let count = |counter: &AtomicU32| counter.load(Ordering::Relaxed);
        (count(&self.sent).min(SUBMISSIONS), count(&self.accepted))
    }
}

/// Sends the submission once and never retries: a flood doesn't wait.
async fn submit_once(leader: &Channel, number: u32, spec: &v1::JobSpec) -> bool {
    let request = v1::SubmitJobRequest {
        key: format!("flood-{number}"),
        spec: Some(spec.clone()),
        submission: None,
        details: Vec::new(),
    };
    let mut jobs = vivat_client::job_service(leader.clone());
    jobs.submit_job(request).await.is_ok()
}

#[test]
fn flood_of_submissions_neither_moves_the_leader_nor_holds_up_another_owners_job() {
    let cluster = Cluster::start(Shape {
        masters: 3,
        workers: 1,
        slots: 2,
    });
    let before = cluster.await_status("a leader", |status| status.leader().is_some());
    fs::write(cluster.path("in"), "one two\n").expect("the test owns it");
    cluster.run(&["submit", "word-count", "in", "--wait", "-o", "name"]);
    let runtime = Runtime::new().expect("a runtime");
    let _within = runtime.enter();
    let spec = spec(&cluster);
    let leader = cluster.address_of(before.leader().expect("awaited just now"));
    let endpoint = Endpoint::from_shared(format!("http://{leader}")).expect("HOST:PORT");
    let alice = Transport::default().secured(keyring(&cluster, "client/submit/alice"));
    let flood = Flood::begin(&runtime, &alice.channel(&endpoint, Dialled::Master), &spec);
    // Waits until the flood is under way.
    while flood.accepted.load(Ordering::Relaxed) < 200 {
        assert!(
            Instant::now() < flood.until,
            "too few submissions were accepted for a flood"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
    let bob = client(&cluster, "client/submit/bob");
    let began = Instant::now();
    let started = runtime.block_on(async {
        let spec = spec.clone().try_into().expect("the spec is valid");
        let job: JobId = bob.submit_job("bobs", &spec).await.expect("accepted").job;
        loop {
            let view = bob.get_job(job).await.expect("it is there");
            if view.state != JobState::Queued {
                return began.elapsed();
            }
            assert!(began.elapsed() < START_MAX * 2, "{view:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let (sent, accepted) = runtime.block_on(flood.end());
    eprintln!("{sent} submissions, {accepted} accepted; bob's job began after {started:?}");
    assert!(started < START_MAX, "{started:?}");
    let after = cluster.await_status("a leader", |status| status.leader().is_some());
    assert_eq!(
        (after.leader(), after.term()),
        (before.leader(), before.term())
    );
}

/// A small job, as a protobuf message.
fn spec(cluster: &Cluster) -> v1::JobSpec {
    use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};
    let inputs = vec![InputPattern {
        path: cluster.path("in").to_string_lossy().into_owned(),
        display: "in".to_owned(),
        visibility: Visibility::Everyone,
    }];
    let steps = vec![StepSpec::once("word-count", 1)];
    let output = OutputLocation::Dataset { name: None };
    JobSpec {
        name: "small".to_owned(),
        split_bytes: 1 << 20,
        ..JobSpec::new(inputs, steps, output)
    }
    .into()
}
