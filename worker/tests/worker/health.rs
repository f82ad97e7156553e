//! Tests what a worker says about attempts that stand still, and the order to abandon them.

use vivat_proto::v1;
use vivat_shared::attempt::Outcome;
use vivat_shared::health::HealthStatus;

use crate::common::{blocking_input, eventually, id, let_go_killed, map_of, start, word_count};
use crate::leader::{FakeLeader, State};

/// Other systems report no stillness.
const SEES_STILLNESS: bool = cfg!(all(target_os = "linux", not(feature = "portable")));

fn last_progress(state: &State) -> Option<&v1::AttemptProgress> {
    state.heartbeats.last()?.progress.first()
}

#[tokio::test]
async fn map_that_hangs_in_its_input_is_still_and_is_abandoned_without_its_thread() {
    let (leader, temp) = (FakeLeader::start().await, tempfile::tempdir().unwrap());
    let text = temp.path().join("a.txt");
    std::fs::write(&text, "the cat\n").unwrap();
    let spec = word_count(temp.path(), "a.txt", 1);
    let pipe = blocking_input(temp.path());
    let (hanging, next) = ("job-1.0.0.map-0.1", "job-1.0.0.map-1.1");
    leader.grant(&spec, [map_of(hanging, &pipe)]);
    let worker = start(&leader, &temp.path().join("worker"));

    let is_still = |state: &State| {
        last_progress(state).is_some_and(|progress| progress.still_ms > 0 || !SEES_STILLNESS)
    };
    leader.until("the map is still", is_still).await;
    leader.look(|state| {
        let progress = last_progress(state).unwrap();
        assert!(progress.waits_for.is_empty() && !progress.is_past_recall);
    });
    leader.change(|state| state.abandon.insert(id(hanging)));
    assert_eq!(leader.outcome(id(hanging)).await, Outcome::Killed);

    leader.grant(&spec, [map_of(next, &text)]);
    let_go_killed(pipe, leader.await_mapped(id(next))).await;
    leader.look(|state| assert_eq!(state.reports.len(), 2));
    worker.shutdown().await;
}

#[tokio::test]
async fn worker_knows_the_verdict_of_the_last_heartbeat() {
    let (leader, temp) = (FakeLeader::start().await, tempfile::tempdir().unwrap());
    leader.change(|state| {
        state.health = Some(v1::WorkerHealth {
            status: HealthStatus::Unhealthy.word().to_owned(),
            ..v1::WorkerHealth::default()
        });
    });
    let worker = start(&leader, temp.path());
    let status = || worker.health().verdict().map(|health| health.status);
    eventually("unhealthy", || status() == Some(HealthStatus::Unhealthy)).await;
    assert_eq!(worker.health().disk_problem(), None);

    leader.change(|state| state.health = None);
    eventually("healthy again", || status().is_none()).await;
    worker.shutdown().await;
}
