//! Tests of what keeps a leaving worker although the replicated state does not show it.

use std::time::Duration;

use vivat_proto::v1;
use vivat_proto::v1::data_service_client::DataServiceClient;

use crate::cluster::{Cluster, eventually};
use crate::worker::{Worker, client};

/// Starts a cluster in which no lease ends, and opens a dataset.
async fn cluster_with_dataset() -> (Cluster, u64) {
    let cluster = Cluster::start_with(|config| config.lease = Duration::from_secs(600)).await;
    let request = v1::OpenDatasetRequest {
        key: "key".to_owned(),
        name: "words".to_owned(),
        format: v1::Format::Text.into(),
        shape: v1::DatasetShape::File.into(),
        replicas: 2,
        ..v1::OpenDatasetRequest::default()
    };
    let mut data = DataServiceClient::new(cluster.leader_channel().await);
    let opened = data.open_dataset(request).await.unwrap().into_inner();
    (cluster, opened.dataset)
}

async fn place_block(cluster: &Cluster, dataset: u64) {
    let request = v1::PlaceBlocksRequest {
        dataset,
        block_bytes: 10,
        ..v1::PlaceBlocksRequest::default()
    };
    let mut data = DataServiceClient::new(cluster.leader_channel().await);
    data.place_blocks(request).await.unwrap();
}

async fn leave(cluster: &Cluster, worker: &Worker) -> v1::LeaveClusterResponse {
    eventually("the cluster has the newest level", async || {
        let request = v1::LeaveClusterRequest {
            worker: Some(worker.epoch.into()),
            mode: v1::LeaveMode::Final.into(),
            ..v1::LeaveClusterRequest::default()
        };
        let mut leader = client(cluster.leader_channel().await);
        let answer = leader.leave_cluster(request).await.unwrap().into_inner();
        (!answer.is_unsupported).then_some(answer)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_leaves_only_after_the_other_holder_of_its_block_was_heard_again() {
    let (cluster, dataset) = cluster_with_dataset().await;
    let leaving = Worker::register(&cluster, "leaving").await;
    let other = Worker::register(&cluster, "other").await;
    let block = v1::AppendedBlock {
        summary: Some(v1::BlockSummary {
            block: Some(v1::BlockId { dataset, index: 0 }),
            bytes: 10,
            crc32c: 7,
        }),
        workers: vec![leaving.epoch.worker.0, other.epoch.worker.0],
    };
    let request = v1::AppendBlocksRequest {
        dataset,
        first: 0,
        blocks: vec![block],
    };
    let channel = cluster.leader_channel().await;
    let mut data = DataServiceClient::new(channel.clone());
    data.append_blocks(request).await.unwrap();

    // The other worker may have died just after this heartbeat.
    other.heartbeat(channel.clone(), &[]).await.unwrap();
    assert!(leave(&cluster, &leaving).await.is_draining);
    assert!(!leave(&cluster, &leaving).await.has_left);
    other.heartbeat(channel, &[]).await.unwrap();
    assert!(leave(&cluster, &leaving).await.has_left);
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_waits_for_an_upload_whose_first_block_is_on_its_way() {
    let (cluster, dataset) = cluster_with_dataset().await;
    let chosen = Worker::register(&cluster, "chosen").await;
    place_block(&cluster, dataset).await;

    let later = Worker::register(&cluster, "later").await;
    assert_eq!(leave(&cluster, &chosen).await.uploads, 1);
    assert!(leave(&cluster, &later).await.has_left);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_keeps_a_worker_that_may_get_blocks_of_an_earlier_upload() {
    let (mut cluster, dataset) = cluster_with_dataset().await;
    let worker = Worker::register(&cluster, "chosen").await;
    place_block(&cluster, dataset).await;

    cluster.kill(cluster.leader().await);

    assert_eq!(leave(&cluster, &worker).await.uploads, 1);
    let later = Worker::register(&cluster, "later").await;
    assert!(leave(&cluster, &later).await.has_left);
}
