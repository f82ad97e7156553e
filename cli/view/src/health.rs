//! Shows partial failures: workers that are connected but not healthy, and jobs that a store or a
//! stalled attempt holds up.
//!
//! The leader judges. This module only puts its verdicts into words and JSON.

use std::time::Duration;

use serde::Serialize;
use vivat_client::{ClusterView, LeaderClient, NodeView, json};
use vivat_shared::health::{Health, HealthStatus};
use vivat_shared::view::{WaitReason, WorkerView};

use crate::format;
use crate::worker_names::{self, NamedWorker};

/// The status of a connected worker that has no health record.
pub const HEALTHY: &str = "healthy";
/// How long a command that works without a leader waits for the list of workers.
const ASKED_FOR_MAX: Duration = Duration::from_secs(2);
/// The beginning of the line of an explanation that has a store's last answer.
pub const STORE_LINE: &str = "store ";
/// Parts of the lines that tell of an attempt that is still. `Stillness::describe` writes them.
const STILLNESS_PHRASES: [&str; 3] = [
    "has made no progress for ",
    "has been silent for ",
    "has waited ",
];

/// The health of a worker in JSON. A worker without a record has no cause, reason or time.
#[derive(Serialize)]
pub struct HealthFields<'a> {
    is_healthy: bool,
    /// `None` if the worker is not connected: its `state` says more then.
    status: Option<&'static str>,
    cause: Option<&'static str>,
    reason: Option<&'a str>,
    #[serde(serialize_with = "json::some_time")]
    since: Option<u64>,
}

impl<'a> HealthFields<'a> {
    /// Reads the worker's health record.
    pub fn new(worker: &'a WorkerView) -> Self {
        let health = worker.health.as_ref();
        let without_record = worker.state.is_connected().then_some(HEALTHY);
        Self {
            is_healthy: !needs_attention(worker),
            status: health.map_or(without_record, |health| Some(health.status.word())),
            cause: health.map(|health| health.cause.word()),
            reason: health.map(|health| health.reason.as_str()),
            since: health.map(|health| health.since_ms),
        }
    }
}

/// A worker that has a health record, for the commands that do not list all workers.
#[derive(Serialize)]
pub struct UnhealthyWorker<'a> {
    #[serde(flatten)]
    worker: NamedWorker,
    health: HealthFields<'a>,
    /// One line for people.
    #[serde(skip)]
    pub text: String,
}

/// Returns the workers that have a health record.
pub fn unhealthy(nodes: &[NodeView]) -> Vec<UnhealthyWorker<'_>> {
    let names = worker_names::from_nodes(nodes);
    nodes
        .iter()
        .filter_map(|node| {
            let health = node.worker.health.as_ref()?;
            let worker = NamedWorker::new(node.worker.worker_id, &names);
            Some(UnhealthyWorker {
                text: format!("{worker} is {}", describe(health)),
                worker,
                health: HealthFields::new(&node.worker),
            })
        })
        .collect()
}

/// Returns true if somebody should look at the worker.
pub fn needs_attention(worker: &WorkerView) -> bool {
    let health = worker.health.as_ref();
    health.is_some_and(|health| health.status.needs_attention())
}

/// Returns the evidence. That against a worker on trial is no longer true.
pub fn reason(health: &Health) -> String {
    match health.status {
        HealthStatus::Impaired | HealthStatus::Unhealthy => health.reason.clone(),
        HealthStatus::OnTrial => format!("its checks are good again (before: {})", health.reason),
    }
}

/// Returns the status and the reason, for a table: "unhealthy: its disk is read-only".
pub fn in_short(health: &Health) -> String {
    format!("{}: {}", health.status.word(), reason(health))
}

/// Returns the status, its time and the reason. Unlike an age, the time does not keep changing a
/// page.
pub fn describe(health: &Health) -> String {
    let since = format::clock(health.since_ms);
    format!("{} since {since}: {}", health.status.word(), reason(health))
}

/// Returns what the worker's operator should do.
pub fn hint(health: &Health) -> &'static str {
    if health.status.needs_attention() {
        health.cause.hint()
    } else {
        "nothing to do: it is healthy again when one of its attempts has succeeded"
    }
}

/// Asks the leader for the workers. Returns `None` if there is no leader, if it does not answer
/// soon, or if the caller may not list workers.
pub async fn workers_if_quick(client: &LeaderClient, view: &ClusterView) -> Option<Vec<NodeView>> {
    view.leader_seat?;
    let asked = tokio::time::timeout(ASKED_FOR_MAX, client.list_workers_briefly());
    asked.await.ok()?.ok()
}

/// Returns true if a job's `reason` says that a store or stalled attempts hold it up.
pub fn is_held_up(reason: &str) -> bool {
    WaitReason::of_word(reason)
        .is_some_and(|reason| [WaitReason::StoreAway, WaitReason::Stalled].contains(&reason))
}

/// Returns true if a line of an explanation tells of a store that is away, or of an attempt that is
/// still. Masters send these lines as text.
pub fn tells_of_delay(line: &str) -> bool {
    line.starts_with(STORE_LINE) || STILLNESS_PHRASES.iter().any(|part| line.contains(part))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use vivat_proto::v1;
    use vivat_shared::health::{HealthCause, Stillness, Wait};
    use vivat_shared::ids::{Epoch, WorkerId};
    use vivat_shared::job::HostIdentity;
    use vivat_shared::view::WorkerState;

    use super::*;
    use crate::node::Node;

    fn node(status: Option<HealthStatus>) -> NodeView {
        let health = status.map(|status| Health {
            status,
            cause: HealthCause::Disk,
            reason: "its disk is read-only".to_owned(),
            since_ms: 1_000,
        });
        NodeView {
            worker: WorkerView {
                worker_id: WorkerId(7),
                epoch: Epoch(1),
                state: WorkerState::Live,
                address: String::new(),
                pid: 1,
                slots: 2,
                busy: 0,
                last_heartbeat_ms: None,
                score: 0,
                labels: std::collections::BTreeMap::new(),
                reason: String::new(),
                health,
            },
            host: HostIdentity(String::new()),
            drain: vivat_client::DrainView::default(),
            held_by: None,
            name: "attic".to_owned(),
            lost_for_ms: None,
            lost_at_ms: None,
            secrets: std::sync::Arc::default(),
        }
    }

    #[test]
    fn health_has_the_same_fields_with_and_without_a_record() {
        let health = |status| json!(Node::new(&node(status)))["health"].clone();
        let healthy = json!({
            "is_healthy": true, "status": "healthy", "cause": null, "reason": null, "since": null,
        });
        let unhealthy = json!({
            "is_healthy": false,
            "status": "unhealthy",
            "cause": "disk",
            "reason": "its disk is read-only",
            "since": "1970-01-01T00:00:01Z",
        });
        assert_eq!(health(None), healthy);
        assert_eq!(health(Some(HealthStatus::Unhealthy)), unhealthy);
        assert_eq!(health(Some(HealthStatus::Impaired))["is_healthy"], false);
        assert_eq!(health(Some(HealthStatus::OnTrial))["is_healthy"], true);
    }

    #[test]
    fn worker_with_a_record_is_named_with_its_reason_and_a_hint() {
        let nodes = [node(None), node(Some(HealthStatus::Unhealthy))];
        let named = unhealthy(&nodes);
        assert_eq!(named.len(), 1);
        let text = &named[0].text;
        assert!(text.starts_with("attic (worker-7) is unhealthy since "));
        assert!(text.ends_with(": its disk is read-only"), "{text}");

        let hint = ("hint", HealthCause::Disk.hint().to_owned());
        assert!(!Node::new(&nodes[0]).facts().contains(&hint));
        assert!(Node::new(&nodes[1]).facts().contains(&hint));
    }

    #[test]
    fn record_of_a_later_release_needs_attention() {
        let mut worker = node(None).worker;
        worker.health = Some(Health::from(v1::WorkerHealth {
            status: "feverish".to_owned(),
            cause: "heat".to_owned(),
            ..v1::WorkerHealth::default()
        }));
        assert!(needs_attention(&worker));
    }

    #[test]
    fn every_line_about_stillness_or_a_store_is_recognised() {
        for waits_for in Wait::ALL.map(Some).into_iter().chain([None]) {
            let stillness = Stillness {
                still_ms: 45_000,
                waits_for,
                is_past_recall: false,
            };
            let line = format!("job-1.0.0.map-0.1 on worker-1 {}", stillness.describe());
            assert!(tells_of_delay(&line), "{line}");
        }
        assert!(tells_of_delay("store s3://lake: 503 SlowDown"));
        assert!(!tells_of_delay("workers registered and alive: 2"));
    }
}
