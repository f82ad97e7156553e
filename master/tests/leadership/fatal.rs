//! Tests that a master reports a failed disk at once (S13).

use std::assert_matches;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use vivat_master::config::MasterConfig;
use vivat_master::process::{Fatal, Master};
use vivat_proto::v1::CommitNoopRequest;
use vivat_proto::v1::cluster_service_client::ClusterServiceClient;
use vivat_shared::ids::Seat;
use vivat_testkit::failpoints::{Orders, VARIABLE};

use crate::cluster::eventually;

/// Tells the child process where its directory is.
const DIRECTORY: &str = "VIVAT_TEST_FATAL";
/// What the child prints once its master says that it must end.
const VERDICT: &str = "the master must end";
/// How soon the master must notice.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);

/// Not a test. The test below starts this as a process whose disk fails.
#[test]
fn process_whose_disk_fails() {
    let Some(directory) = std::env::var_os(DIRECTORY) else {
        return;
    };
    let orders = Orders::at(Path::new(&std::env::var_os(VARIABLE).unwrap()));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let fatal = runtime.block_on(fail_disk(Path::new(&directory), &orders));
    assert_matches!(fatal, Some(Fatal::Raft(_)));
    eprintln!("{VERDICT}");
}

async fn fail_disk(directory: &Path, orders: &Orders) -> Option<Fatal> {
    let raft = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let peers = [(Seat(0), raft.local_addr().unwrap().to_string())].into();
    let mut config = MasterConfig::new(Seat(0), directory.to_owned(), peers);
    config.raft = vivat_master::config::Listen::Bound(raft);
    let mut master = Master::start(config).await.unwrap();
    eventually("it leads", async || master.is_serving().then_some(())).await;
    let address = format!("http://{}", master.addresses().client);
    let mut client = ClusterServiceClient::connect(address).await.unwrap();
    client.commit_noop(CommitNoopRequest {}).await.unwrap();

    orders.give(&["sync-begin error"]);
    let refused = client.commit_noop(CommitNoopRequest {}).await;
    assert!(refused.is_err(), "acknowledged without a disk: {refused:?}");
    let known = tokio::time::timeout(KNOWN_WITHIN, master.fatal());
    known.await.ok()
}

#[test]
fn master_whose_disk_fails_is_told_to_end_within_two_seconds() {
    let dir = tempfile::tempdir().unwrap();
    let orders = Orders::at(&dir.path().join("orders"));
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["fatal::process_whose_disk_fails", "--exact", "--nocapture"])
        .env(DIRECTORY, dir.path().join("master"))
        .env(VARIABLE, orders.file())
        .output()
        .unwrap();
    assert_eq!(orders.struck(), ["sync-begin error"]);
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(message.contains(VERDICT), "it goes on: {message}");
}
