//! A worker that still runs after its registration expired: its late reports and its files.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use vivat_client::ClientError;
use vivat_proto::convert::outcome::report_to_wire;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::attempt::{AttemptFailure, Outcome};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, Epoch, WorkerEpoch};

use crate::faults::{
    SHAPE, assert_accounted, assert_ended_after, assert_none_failed, assert_sound, await_true,
};
use crate::harness::{Cluster, Job, assert_same_as_oracle, parse};

const CALL_BUDGET: Duration = Duration::from_secs(10);

/// The id and epoch under which a worker's process is registered.
pub fn epoch_of(cluster: &mut Cluster, worker: usize) -> WorkerEpoch {
    let pid = cluster.worker(worker).id();
    let nodes = parse(&cluster.vivat(&["node", "list", "-o", "json"]));
    let nodes = nodes.as_array().expect("a list");
    let node = nodes.iter().find(|node| node["pid"] == pid);
    let node = node.unwrap_or_else(|| panic!("no process {pid} in {nodes:?}"));
    WorkerEpoch {
        worker: node["worker_id"]
            .as_str()
            .and_then(|id| id.parse().ok())
            .expect("a worker's id"),
        epoch: Epoch(node["epoch"].as_u64().expect("a number")),
    }
}

/// An attempt at a map of this job that worker 0 finished.
pub fn map_on_disk(cluster: &Cluster, job: &str) -> AttemptId {
    let dir = cluster.path("worker-0").join("segments").join(job);
    let names = fs::read_dir(&dir).expect("it made maps of the job");
    let mut ids = names.filter_map(|entry| {
        let name = entry.ok()?.file_name().into_string().ok()?;
        name.strip_suffix(".seg")?.parse().ok()
    });
    ids.next().expect("it finished a map of the job")
}

/// Checks that the zombie's late report is refused and that worker 0 returns with a new epoch. The
/// job of that map must have run at the fault, and must end well.
pub fn assert_replaced(
    cluster: &mut Cluster,
    zombie: WorkerEpoch,
    map: AttemptId,
    fault_at: jiff::Timestamp,
    job: &Job,
) {
    assert_refused(cluster, zombie, map);
    cluster.await_status("the worker is back with a new epoch", |status| {
        status.workers_live() == 3
    });
    assert!(epoch_of(cluster, 0).epoch > zombie.epoch);
    let id = map.job().to_string();
    let view = cluster.await_success(&id);
    assert_ended_after(&view, fault_at);
    assert_accounted(&view);
    assert!(
        view.attempts("lost") > 0,
        "the worker had no attempts: {}",
        view.0
    );
    assert_none_failed(&view);
    assert_same_as_oracle(cluster, job);
    assert_files_gone(cluster, &id);
    assert_sound(cluster);
}

/// Checks that a late report under an expired registration is refused for that reason and
/// changes nothing. It is the worst possible one: that a finished map of worker 0 failed.
fn assert_refused(cluster: &Cluster, zombie: WorkerEpoch, map: AttemptId) {
    let failed = Outcome::Failed(AttemptFailure {
        log: None,
        cause: FailureCause::Internal {
            detail: "a zombie says so".to_owned(),
        },
        input: None,
        output_tail: String::new(),
    });
    let request = v1::ReportOutcomesRequest {
        worker: Some(zombie.into()),
        reports: vec![report_to_wire(map, failed)],
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let answer = runtime.block_on(async {
        let client = cluster.client_as_worker(0);
        let call = client.call(CALL_BUDGET, CALL_BUDGET, |channel| {
            let request = request.clone();
            async move {
                vivat_client::worker_service(channel)
                    .report_outcomes(request)
                    .await
            }
        });
        call.await.map(|answer| answer.into_inner())
    });
    let refusal = answer.as_ref().err().and_then(ClientError::detail);
    assert_matches!(refusal, Some(Kind::StaleEpoch(_)), "S4: {answer:?}");
}

/// Checks that no files of an ended job are left on any worker or beside its output.
fn assert_files_gone(cluster: &Cluster, job: &str) {
    for worker in 0..SHAPE.workers {
        for kind in ["segments", "scratch"] {
            let path = cluster
                .path(&format!("worker-{worker}"))
                .join(kind)
                .join(job);
            await_true("files of an ended job are deleted", || !path.exists());
        }
    }
    let entries = fs::read_dir(cluster.dir()).expect("the test owns it");
    let names = entries.map(|entry| entry.expect("it can be listed").file_name());
    let left: Vec<_> = names
        .filter(|name| name.to_string_lossy().ends_with(".staging"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}
