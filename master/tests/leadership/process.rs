//! Tests of the master process: endpoints, status, and ports or directories in use.

use std::assert_matches;
use std::net::TcpListener;
use std::sync::Arc;

use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use vivat_master::config::{Listen, MasterConfig};
use vivat_master::disk::Memory;
use vivat_master::process::{Master, StartError};
use vivat_master::raft::RaftLimits;
use vivat_proto::v1;
use vivat_proto::v1::cluster_service_client::ClusterServiceClient;
use vivat_shared::ids::Seat;

use crate::cluster::{Cluster, eventually, get};
use crate::worker::Worker;

#[tokio::test(flavor = "multi_thread")]
async fn every_master_is_live_and_ready_and_only_the_leader_leads() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for seat in 0..3 {
        let http = cluster.master(seat).addresses().http.clone().unwrap();
        assert_eq!(get(&http, "/livez").await.0, 200);
        eventually("the master is ready", async || {
            (get(&http, "/readyz").await.0 == 200).then_some(())
        })
        .await;
        let (status, body) = get(&http, "/metrics").await;
        assert_eq!(status, 200);
        let expected = format!("vivat_master_leads {}", u32::from(seat == leader));
        assert!(body.contains(&expected), "{body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_master_tells_of_all_and_of_one_that_is_gone() {
    let mut cluster = Cluster::start().await;
    let gone = cluster.follower().await;
    let leader = cluster.leader().await;
    cluster.kill(gone);
    let asked = (0..3)
        .find(|seat| *seat != leader && *seat != gone)
        .unwrap();
    let mut client = ClusterServiceClient::new(cluster.channel(asked));
    // The tasks of a killed master end a moment later, and may answer until then.
    let status = eventually("a master is unreachable", async || {
        let request = v1::GetClusterStatusRequest {};
        let status = client
            .get_cluster_status(request)
            .await
            .unwrap()
            .into_inner();
        let has_noticed = status.masters.iter().any(|master| !master.reachable);
        has_noticed.then_some(status)
    })
    .await;
    assert_eq!(status.answered_by, asked);
    assert_eq!(status.leader_seat, Some(leader));
    assert!(!status.serving);
    let roles: Vec<(u32, &str, bool)> = status
        .masters
        .iter()
        .map(|master| (master.seat, master.role.as_str(), master.reachable))
        .collect();
    for (seat, role, reachable) in roles {
        let expected = match seat {
            seat if seat == leader => ("leader", true),
            seat if seat == gone => ("unreachable", false),
            _ => ("follower", true),
        };
        assert_eq!((role, reachable), expected, "seat {seat}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_op_is_committed_at_a_growing_index() {
    let cluster = Cluster::start().await;
    let mut client = ClusterServiceClient::new(cluster.leader_channel().await);
    let mut last = 0;
    for _ in 0..3 {
        let response = client.commit_noop(v1::CommitNoopRequest {}).await.unwrap();
        let index = response.into_inner().index;
        assert!(index > last);
        last = index;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flood_of_no_ops_keeps_no_worker_from_registering() {
    let cluster = Cluster::start_with(|config| config.raft_limits.in_flight_max = 16).await;
    let channel = cluster.leader_channel().await;
    let flood = (0..200).map(|_| {
        let mut client = ClusterServiceClient::new(channel.clone());
        async move {
            let mut refused = 0;
            for _ in 0..5 {
                let answer = client.commit_noop(v1::CommitNoopRequest {}).await;
                refused += u32::from(answer.is_err());
            }
            refused
        }
    });
    let workers = async {
        for number in 0..20 {
            // This panics if the registration is refused.
            Worker::register(&cluster, &format!("w{number}")).await;
        }
    };
    let (refused, ()) = tokio::join!(futures_util::future::join_all(flood), workers);
    let refused: u32 = refused.into_iter().sum();
    assert!(refused > 0, "it was no flood");
}

#[tokio::test(flavor = "multi_thread")]
async fn health_of_worker_services_is_that_of_leadership() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for seat in 0..3 {
        let mut client = HealthClient::new(cluster.channel(seat));
        let expected = if seat == leader {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        eventually("health follows the gate", async || {
            let service = "vivat.v1.WorkerService".to_owned();
            let response = client.check(HealthCheckRequest { service }).await;
            (response.unwrap().into_inner().status() == expected).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn second_master_on_a_directory_and_on_a_port_is_refused_by_type() {
    let cluster = Cluster::start().await;
    let taken = cluster.master(0).addresses().clone();
    let dir = tempfile::tempdir().unwrap();
    let peers = [(Seat(0), taken.raft.clone())].into();
    let mut config = MasterConfig::new(Seat(0), dir.path().join("other"), peers);
    config.listen = Listen::Address(taken.client.clone());
    let refused = Master::start(config).await.err();
    assert_matches!(&refused, Some(StartError::PortInUse { address }) if *address == taken.client);
    let peers = [(Seat(0), taken.raft.clone())].into();
    let config = MasterConfig::new(Seat(0), cluster.dir_of(0), peers);
    let refused = Master::start(config).await.err();
    assert_matches!(refused, Some(StartError::DirInUse { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_master_with_a_disk_in_memory_keeps_its_log_short_and_writes_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let raft = TcpListener::bind("127.0.0.1:0").unwrap();
    let peers = [(Seat(0), raft.local_addr().unwrap().to_string())].into();
    let mut config = MasterConfig::new(Seat(0), dir.path().join("master"), peers);
    config.raft = Listen::Bound(raft);
    config.disk = Some(Arc::new(Memory::default()));
    config.raft_limits = RaftLimits {
        in_flight_max: 16,
        snapshot_interval_entries: 50,
        log_margin_entries: 32,
        ..RaftLimits::default()
    };
    let master = Master::start(config).await.unwrap();
    eventually("it leads", async || master.is_serving().then_some(())).await;
    let address = format!("http://{}", master.addresses().client);
    let mut client = ClusterServiceClient::connect(address).await.unwrap();
    for _ in 0..200 {
        client.commit_noop(v1::CommitNoopRequest {}).await.unwrap();
    }
    eventually("old entries are purged", async || {
        (master.raft().status().purged_index > 0).then_some(())
    })
    .await;
    let written = std::fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(written, 0, "files of a master whose disk is in memory");
}
