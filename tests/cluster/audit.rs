//! Each call that changes something leaves one line in a real master's log, and no secret does.

use std::fs;

use bytes::Bytes;
use tokio::runtime::Runtime;
use tonic::Request;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use vivat_identity::{Dialled, JoinToken, Validity, sha256};
use vivat_proto::rules;
use vivat_proto::rules::audit::{AUDITS, Audit};
use vivat_proto::v1;
use vivat_shared::identity::Identity;

use crate::harness::{Cluster, Shape, command, describe, vivat};
use crate::roles::{channel, known};

const ONE_MASTER: Shape = Shape {
    masters: 1,
    workers: 0,
    slots: 1,
};
const SECRET: &str = "hunter2-never-logged";

/// A connection to the master under one identity.
struct Member {
    channel: Channel,
    runtime: Runtime,
}

impl Member {
    fn new(cluster: &Cluster, identity: &str) -> Self {
        let authority = cluster.identities().expect("it uses TLS").authority();
        let transport = known(
            authority,
            identity,
            Validity::lasting(Validity::LIFE_DEFAULT),
        );
        let runtime = Runtime::new().expect("a runtime");
        let address = cluster.address_of(0);
        let channel = runtime.block_on(async { channel(address, &transport, Dialled::Master) });
        Self { channel, runtime }
    }

    /// Waits for any answer. The line is written before it.
    fn call<M: prost::Message + 'static>(&self, path: &str, message: M) {
        let path: PathAndQuery = path.parse().expect("a method has a path");
        self.runtime.block_on(async {
            let mut client = tonic::client::Grpc::new(self.channel.clone());
            client.ready().await.expect("the master listens");
            let codec = tonic_prost::ProstCodec::<M, ()>::default();
            let _answer = client.unary(Request::new(message), path, codec).await;
        });
    }
}

#[track_caller]
fn assert_one_line(log: &str, parts: &[&str]) {
    let lines = log
        .lines()
        .filter(|line| parts.iter().all(|part| line.contains(part)));
    assert_eq!(lines.count(), 1, "lines with {parts:?} in\n{log}");
}

/// Checks for a token as it is printed, and for its secret and the secret's hash as they are sent.
fn assert_no_token(log: &str, token: &str) {
    let (head, _masters) = token.split_once('@').expect("it names the masters");
    let (_role, payload) = head.rsplit_once('.').expect("it names its role");
    assert!(!log.contains(payload), "{log}");

    let parsed: JoinToken = token.parse().expect("it is a token");
    let secret = parsed.secret.bytes().to_vec();
    for bytes in [sha256(&secret).0.to_vec(), secret] {
        let listed = format!("{bytes:?}");
        let bytes = Bytes::from(bytes);
        for text in [listed, format!("{bytes:?}"), format!("{bytes:x}")] {
            assert!(!log.contains(&text), "{log}");
        }
    }
}

#[test]
fn every_changing_method_leaves_one_line_whether_it_is_allowed_or_not() {
    let mut cluster = Cluster::start(ONE_MASTER);
    for caller in ["client/read/ann", "client/admin/eve"] {
        let identity: Identity = caller.parse().unwrap();
        let member = Member::new(&cluster, caller);
        member.call("/vivat.v1.JobService/ListJobs", ());
        member.call("/vivat.v1.DataService/AppendBlocks", ());
        for (service, methods) in AUDITS {
            for (method, audit) in *methods {
                if !matches!(audit, Audit::Line(_)) {
                    continue;
                }
                let path = format!("/{service}/{method}");
                member.call(&path, ());
                let log = cluster.master(0).log();
                let call = format!("who={caller:?} method={method:?}");
                assert_one_line(&log, &[&call]);
                let allowed = rules::check(&path, Some(&identity)).is_ok();
                assert_one_line(&log, &[&format!("{call} allowed={allowed}")]);
            }
        }
    }
    assert!(!cluster.master(0).log().contains("ListJobs"));

    let request = v1::SetLimitsRequest {
        disk: "none".to_owned(),
        ..v1::SetLimitsRequest::default()
    };
    Member::new(&cluster, "client/admin/eve").call("/vivat.v1.LimitService/SetLimits", request);
    let log = cluster.master(0).log();
    assert_one_line(&log, &[r#"details="default=true disk=none""#]);
    assert_one_line(&log, &[r#"method="AppendBlocks""#]);
    assert_one_line(&log, &["/ann", r#"method="AppendBlocks" allowed=false"#]);
}

#[test]
fn lines_name_their_objects_but_no_secret_and_cannot_be_forged() {
    let mut cluster = Cluster::start(ONE_MASTER);
    let [ann, bob, carl] = ["client/read/ann", "client/submit/bob", "client/submit/carl"]
        .map(|identity| Member::new(&cluster, identity));
    let forged = "x\"\nINFO vivat::audit: call who=\"mallory\"";
    let puts = [
        (&bob, "mark"),
        (&ann, "mark"),
        (&carl, "mark"),
        (&ann, forged),
    ];
    for (number, (member, name)) in puts.into_iter().enumerate() {
        let request = v1::PutValueRequest {
            key: format!("put-{number}"),
            name: name.to_owned(),
            value: SECRET.into(),
            expect_version: None,
        };
        member.call("/vivat.v1.ValueService/PutValue", request);
    }

    // The reader is refused, so nothing ever opens this URL.
    let url = format!("s3://id:{SECRET}@bucket/out?sig={SECRET}");
    let request = v1::SubmitJobRequest {
        spec: Some(v1::JobSpec {
            output: Some(v1::job_spec::Output::OutputObjects(url)),
            ..v1::JobSpec::default()
        }),
        ..v1::SubmitJobRequest::default()
    };
    ann.call("/vivat.v1.JobService/SubmitJob", request);
    fs::write(cluster.path("words"), "one two\n").unwrap();
    let pattern = format!("pattern={SECRET}");
    cluster.run(&["submit", "grep", "words", "--param", &pattern]);

    let printed = cluster.run(&[
        "cluster", "token", "create", "--role", "client", "--id", "dora",
    ]);
    let token = String::from_utf8(printed).unwrap().trim().to_owned();
    let home = tempfile::tempdir().unwrap();
    let joined = vivat(home.path(), None, &["cluster", "join", &token]);
    assert!(joined.status.success(), "{}", describe(&joined));
    let id = format!(
        r#"outcome="done" id="{}""#,
        token.parse::<JoinToken>().unwrap().token
    );

    let log = cluster.master(0).log();
    assert_one_line(
        &log,
        &["/bob", r#"allowed=true outcome="done" name="mark""#],
    );
    for refused in ["/ann", "/carl"] {
        assert_one_line(
            &log,
            &[refused, r#"allowed=false outcome="refused" name="mark""#],
        );
    }
    assert_one_line(&log, &["/ann", "output=s3://***@bucket/out?*** "]);
    assert_one_line(&log, &["SubmitJob", r#"outcome="done" id="job-1""#]);
    assert_one_line(&log, &["CreateToken", &id]);
    assert_one_line(&log, &["JoinCluster", &id, "/dora"]);
    assert_one_line(&log, &["/ann", "mallory"]);
    assert!(!log.contains(r#"who="mallory""#), "{log}");
    assert!(!log.contains(SECRET), "{log}");
    assert_no_token(&log, &token);
}

#[test]
fn run_without_a_cluster_shows_lines_only_on_request_and_they_can_be_json() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("words"), "one two\n").unwrap();
    let lines = |flags: &[&str]| -> Vec<serde_json::Value> {
        let output = command(dir.path())
            .env("VIVAT_LOG_FORMAT", "json")
            .args(["run", "word-count", "words"])
            .args(flags)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", describe(&output));
        String::from_utf8_lossy(&output.stderr)
            .lines()
            .filter(|line| line.contains("SubmitJob"))
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    };
    assert!(lines(&[]).is_empty());
    let verbose = lines(&["-v"]);
    assert_eq!(verbose.len(), 1, "{verbose:?}");
    assert_eq!(verbose[0]["target"], "vivat::audit");
    assert_eq!(verbose[0]["id"], "job-1");
    assert_eq!(verbose[0]["allowed"], true);
}
