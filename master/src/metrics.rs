//! Counters and gauges in the text format of Prometheus.
//!
//! Counters are increased where things happen. Gauges are read from the state and from Raft at each
//! request. Names end in their unit, and counters in `_total`.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::encoding::text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{Atomic, ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use vivat_core::view::ScheduleCounts;
use vivat_shared::health::Health;
use vivat_shared::ids::{Seat, WorkerId};
use vivat_shared::resources::SlotDemand;

use crate::raft::{MaxLatencies, Straggler};

/// The values that are read at each request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Snapshot {
    /// The cluster's id.
    pub(crate) cluster: String,
    /// This replica's seat.
    pub(crate) seat: u32,
    /// When its certificate expires, in seconds since 1970; `None` if it has none.
    pub(crate) certificate_until: Option<u64>,
    /// The same for the authority.
    pub(crate) authority_until: Option<u64>,
    /// Raft term.
    pub(crate) term: u64,
    /// True while this replica is the leader and serves requests.
    pub(crate) leads: bool,
    /// Last applied entry.
    pub(crate) applied_index: u64,
    /// Last entry known to be committed.
    pub(crate) committed_index: u64,
    /// Requests that wait for a log entry.
    pub(crate) proposals_waiting: u64,
    /// Pulls that wait for work.
    pub(crate) pulls_waiting: u64,
    /// Tasks that wait for a slot; 0 if this replica doesn't lead.
    pub(crate) tasks_waiting: u64,
    /// Wanted and live slots; empty if this replica doesn't lead.
    pub(crate) demand: Vec<SlotDemand>,
    /// Ended jobs that could not be stored; 0 if this replica doesn't lead.
    pub(crate) jobs_unstored: u64,
    /// The worst latencies seen.
    pub(crate) longest: MaxLatencies,
    /// Voters that do not follow.
    pub(crate) stragglers: Vec<(Seat, Straggler)>,
    /// Workers by state.
    pub(crate) workers: Vec<(&'static str, u64)>,
    /// The workers that have a record of their health; empty if this replica doesn't lead.
    pub(crate) unhealthy: Vec<(WorkerId, Health)>,
    /// Workers with hardly any room for datasets; 0 if this replica doesn't lead.
    pub(crate) workers_full: u64,
    /// Jobs by state.
    pub(crate) jobs: Vec<(&'static str, u64)>,
    /// Schedules and their runs. A replica that doesn't lead has only the runs.
    pub(crate) schedules: ScheduleCounts,
}

/// Counters with one label: its name and its value.
type Counters = Family<[(&'static str, &'static str); 1], Counter>;
type Labels = Vec<(&'static str, String)>;

/// The counters of a master process.
#[derive(Debug, Default)]
pub struct Metrics {
    finished: Counters,
    calls_refused: Counters,
    joinings: Counters,
    /// Commands proposed by this replica as leader.
    pub(crate) commands: Counter,
    /// Attempts granted while this replica led.
    pub(crate) attempts_granted: Counter,
    /// Granted attempts that were taken away again.
    pub(crate) attempts_revoked: Counter,
    /// Grants that `apply` refused because the scheduler's view was out of date.
    pub(crate) grants_refused: Counter,
    /// Attempts that workers were asked to return from their queues.
    pub(crate) taken_back: Counter,
    /// Second attempts proposed for stragglers.
    pub(crate) backups: Counter,
    /// Workers that were expired while this replica led.
    pub(crate) workers_expired: Counter,
    /// Terms whose beginning this replica saw.
    pub(crate) elections: Counter,
    /// Calls of workers that were sent to the leader.
    pub(crate) workers_sent_on: Counter,
}

impl Metrics {
    /// Returns the counter of accepted or refused outcomes.
    pub(crate) fn attempts_finished(&self, accepted: bool) -> Counter {
        let verdict = if accepted { "accepted" } else { "refused" };
        self.finished.get_or_create(&[("verdict", verdict)]).clone()
    }

    /// Counts a call that was refused because of its caller.
    pub(crate) fn refuse_call(&self, code: tonic::Code) {
        let reason = if code == tonic::Code::Unauthenticated {
            "no-identity"
        } else if code == tonic::Code::ResourceExhausted {
            "too-often"
        } else {
            "not-allowed"
        };
        self.calls_refused
            .get_or_create(&[("reason", reason)])
            .inc();
    }

    /// Counts a join request. The label is `joined`, or the reason for the refusal.
    pub(crate) fn count_joining(&self, verdict: &'static str) {
        self.joinings.get_or_create(&[("verdict", verdict)]).inc();
    }

    /// Renders all metrics as text.
    pub(crate) fn render(&self, snapshot: &Snapshot) -> Result<String, fmt::Error> {
        let mut registry = Registry::with_prefix("vivat_master");
        snapshot.register_counts(&mut registry);
        snapshot.register_latencies(&mut registry);
        snapshot.register_labelled(&mut registry);
        snapshot.register_demand(&mut registry);
        snapshot.register_schedules(&mut registry);
        self.register(&mut registry);
        let mut body = String::new();
        text::encode(&mut body, &registry)?;
        Ok(body)
    }

    fn register(&self, registry: &mut Registry) {
        for (name, help, family) in [
            (
                "attempts_finished",
                "Reports of ended attempts that the leader has `accepted` or `refused`",
                &self.finished,
            ),
            (
                "calls_refused",
                "Calls refused for `no-identity`, `not-allowed` or `too-often`",
                &self.calls_refused,
            ),
            (
                "joinings",
                "Tries to join: `joined`, or the reason for the refusal",
                &self.joinings,
            ),
        ] {
            registry.register(name, help, family.clone());
        }
        for (name, help, counter) in [
            ("commands", "Changes proposed as leader", &self.commands),
            (
                "attempts_granted",
                "Attempts given to workers",
                &self.attempts_granted,
            ),
            (
                "attempts_revoked",
                "Attempts taken away from workers",
                &self.attempts_revoked,
            ),
            (
                "grants_refused",
                "Assignments of attempts that were out of date when applied",
                &self.grants_refused,
            ),
            (
                "attempts_taken_back",
                "Attempts that workers were asked to return before they began",
                &self.taken_back,
            ),
            (
                "backups",
                "Backup attempts proposed for slow tasks",
                &self.backups,
            ),
            (
                "workers_expired",
                "Workers that the leader has declared gone",
                &self.workers_expired,
            ),
            (
                "elections",
                "Terms that this master has seen begin",
                &self.elections,
            ),
            (
                "workers_sent_on",
                "Calls of workers that were redirected to the leader",
                &self.workers_sent_on,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
    }
}

impl Snapshot {
    fn register_counts(&self, registry: &mut Registry) {
        for (name, help, count) in [
            (
                "term",
                "Raft term, which rises with each election",
                self.term,
            ),
            (
                "leads",
                "1 while this master is the leader and serves requests",
                self.leads.into(),
            ),
            (
                "applied_index",
                "Last applied log entry",
                self.applied_index,
            ),
            (
                "committed_index",
                "Last log entry known to be committed",
                self.committed_index,
            ),
            (
                "proposals_waiting",
                "Requests that wait for a log entry",
                self.proposals_waiting,
            ),
            (
                "pulls_waiting",
                "Requests of workers that wait for work",
                self.pulls_waiting,
            ),
            (
                "tasks_waiting",
                "Tasks that wait only for a slot, on the leader",
                self.tasks_waiting,
            ),
            (
                "jobs_unstored",
                "Ended jobs that could not be moved to the job history, on the leader",
                self.jobs_unstored,
            ),
            (
                "snapshots_written",
                "Snapshots written by this process",
                self.longest.snapshots,
            ),
        ] {
            registry.register(name, help, ConstGauge::new(count));
        }
    }

    /// Each time has a name in seconds, as Prometheus wants it, and a released one in another unit.
    fn register_latencies(&self, registry: &mut Registry) {
        for (name, help, us) in [
            (
                "leader_silence_longest",
                "Longest time between two messages of one leader in one term",
                self.longest.silence_us,
            ),
            (
                "snapshot_copied_longest",
                "Longest pause while the state was copied for a snapshot",
                self.longest.snapshot_copied_us,
            ),
            (
                "snapshot_written_longest",
                "Longest time to encode a snapshot and write it to disk",
                self.longest.snapshot_written_us,
            ),
        ] {
            let seconds = Duration::from_micros(us).as_secs_f64();
            registry.register(format!("{name}_us"), help, ConstGauge::new(us));
            registry.register(format!("{name}_seconds"), help, ConstGauge::new(seconds));
        }
        let lags = self.stragglers.iter().map(|(seat, it)| {
            let (seat, reason) = (seat.0.to_string(), it.reason.word().to_owned());
            (vec![("seat", seat), ("reason", reason)], it.for_ms)
        });
        let help = "How long a voting master has been `unreachable`, `behind` or `disk-old`";
        registry.register("not_following_ms", help, gauges(lags.clone()));
        let lags = lags.map(|(labels, ms)| (labels, Duration::from_millis(ms).as_secs_f64()));
        registry.register("not_following_seconds", help, gauges(lags));
    }

    fn register_demand(&self, registry: &mut Registry) {
        let labels = |row: &SlotDemand| vec![("needs", row.needs.clone())];
        let rows = self.demand.iter();
        let wanted = rows.clone().map(|row| (labels(row), row.slots_wanted));
        let help = "Slots that tasks with these needs could use now, on the leader";
        registry.register("slots_wanted", help, gauges(wanted));

        let live = rows.map(|row| (labels(row), row.slots_live));
        let help = "Slots that live workers have for tasks with these needs, on the leader";
        registry.register("slots_live", help, gauges(live));
    }

    fn register_schedules(&self, registry: &mut Registry) {
        let counts = self.schedules;
        for (name, help, states) in [
            (
                "schedules",
                "Schedules that are `active` or `paused`, on the leader",
                [("active", counts.active), ("paused", counts.paused)],
            ),
            (
                "schedules_failing",
                "Active schedules whose last run has `failed` or was `refused`, on the leader",
                [("failed", counts.failed), ("refused", counts.refused)],
            ),
            (
                "schedules_stopped",
                "Schedules that the cluster has `paused` or whose run is `blocked`, on the leader",
                [("paused", counts.stopped), ("blocked", counts.blocked)],
            ),
        ] {
            let states = states.map(|(state, count)| (vec![("state", state.to_owned())], count));
            registry.register(name, help, gauges(states));
        }
        let help = "Active schedules that are a minute late or were misled by fast clocks, \
                    on the leader";
        registry.register("schedules_overdue", help, ConstGauge::new(counts.overdue));
        let help = "Due times that lack a success and were not dismissed, on the leader";
        registry.register(
            "schedule_gap_times",
            help,
            ConstGauge::new(counts.gap_times),
        );

        let runs = Counters::default();
        for (state, count) in [
            ("succeeded", counts.runs.succeeded),
            ("failed", counts.runs.failed),
            ("cancelled", counts.runs.cancelled),
            ("refused", counts.runs.refused),
            ("skipped", counts.runs.skipped),
        ] {
            runs.get_or_create(&[("state", state)]).inc_by(count);
        }
        let help = "Runs that `succeeded`, `failed`, or were `cancelled`, `refused` or `skipped`";
        registry.register("schedule_runs", help, runs);
    }

    fn register_labelled(&self, registry: &mut Registry) {
        for (name, help, until) in [
            (
                "certificate_expiry_timestamp_seconds",
                "When this master's certificate expires, in Unix time",
                self.certificate_until,
            ),
            (
                "authority_expiry_timestamp_seconds",
                "When the authority expires, in Unix time",
                self.authority_until,
            ),
        ] {
            let seat = vec![("seat", self.seat.to_string())];
            let until = until.map(|until| (seat, Duration::from_secs(until).as_secs_f64()));
            registry.register(name, help, gauges(until));
        }
        let unhealthy = self.unhealthy.iter().map(|(worker, health)| {
            let labels = vec![
                ("worker", worker.to_string()),
                ("status", health.status.word().to_owned()),
                ("cause", health.cause.word().to_owned()),
            ];
            (labels, 1_u64)
        });
        let help = "1 for each `impaired`, `unhealthy` or `on-trial` worker, on the leader";
        registry.register("workers_unhealthy", help, gauges(unhealthy));
        let help = "Connected workers with hardly any room for datasets, on the leader";
        registry.register("workers_full", help, ConstGauge::new(self.workers_full));
        let cluster = gauges([(vec![("cluster", self.cluster.clone())], 1_u64)]);
        let help = "Always 1; the label has the cluster's id";
        registry.register("cluster_info", help, cluster);
        for (name, help, counts) in [
            ("workers", "Workers by state", &self.workers),
            (
                "jobs",
                "Jobs that are `queued`, `running`, `succeeded`, `failed` or `cancelled`",
                &self.jobs,
            ),
        ] {
            let counts = counts.iter().map(|it| (vec![("state", it.0.into())], it.1));
            registry.register(name, help, gauges(counts));
        }
    }
}

fn gauges<N>(values: impl IntoIterator<Item = (Labels, N)>) -> Family<Labels, Gauge<N, AtomicU64>>
where
    AtomicU64: Atomic<N>,
{
    let family = Family::<Labels, Gauge<N, AtomicU64>>::default();
    for (labels, value) in values {
        family.get_or_create(&labels).set(value);
    }
    family
}

#[cfg(test)]
mod tests {
    use vivat_shared::health::{HealthCause, HealthStatus};
    use vivat_shared::ids::NodeId;

    use super::*;
    use crate::raft::StragglerReason;

    const STRAGGLER: Straggler = Straggler {
        node_id: NodeId(3),
        for_ms: 9_000,
        reason: StragglerReason::Behind,
    };

    #[test]
    fn metrics_have_the_prefix_and_the_levels_of_the_moment() {
        let metrics = Metrics::default();
        metrics.attempts_finished(true).inc();
        let frozen = Health {
            status: HealthStatus::Unhealthy,
            cause: HealthCause::Disk,
            reason: "its disk does not answer".to_owned(),
            since_ms: 0,
        };
        let snapshot = Snapshot {
            term: 7,
            seat: 1,
            certificate_until: Some(1_795_000_000),
            jobs: vec![("running", 2)],
            stragglers: vec![(Seat(2), STRAGGLER)],
            unhealthy: vec![(WorkerId(3), frozen)],
            ..Snapshot::default()
        };
        let body = metrics.render(&snapshot).unwrap();
        assert!(body.contains("vivat_master_term 7"), "{body}");
        let not_following = r#"vivat_master_not_following_ms{seat="2",reason="behind"} 9000"#;
        assert!(body.contains(not_following), "{body}");
        let not_following = r#"vivat_master_not_following_seconds{seat="2",reason="behind"} 9"#;
        assert!(body.contains(not_following), "{body}");
        let expiry = r#"vivat_master_certificate_expiry_timestamp_seconds{seat="1"} 1795000000"#;
        assert!(body.contains(expiry), "{body}");
        let unhealthy = r#"{worker="worker-3",status="unhealthy",cause="disk"} 1"#;
        assert!(
            body.contains(&format!("vivat_master_workers_unhealthy{unhealthy}")),
            "{body}"
        );
        let healthy = metrics.render(&Snapshot::default()).unwrap();
        assert!(!healthy.contains("not_following_ms{"), "{healthy}");
        assert!(
            body.contains(r#"vivat_master_jobs{state="running"} 2"#),
            "{body}"
        );
        assert!(
            body.contains(r#"vivat_master_attempts_finished_total{verdict="accepted"} 1"#),
            "{body}"
        );
    }
}
