//! Counters and gauges in the text format of Prometheus.
//!
//! Counters are increased where things happen. Gauges are read from the state and from Raft at each
//! request. Names end in their unit, and counters in `_total`.

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use vivat_shared::ids::Seat;

use crate::raft::{MaxLatencies, Straggler};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VerdictLabel {
    verdict: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StragglerLabel {
    seat: u32,
    reason: &'static str,
}

impl StragglerLabel {
    fn new(seat: Seat, straggler: &Straggler) -> Self {
        Self {
            seat: seat.0,
            reason: straggler.reason.word(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SeatLabel {
    seat: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ClusterLabel {
    cluster: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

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
    /// Ended jobs that could not be stored; 0 if this replica doesn't lead.
    pub(crate) jobs_unstored: u64,
    /// The worst latencies seen.
    pub(crate) longest: MaxLatencies,
    /// Voters that do not follow.
    pub(crate) stragglers: Vec<(Seat, Straggler)>,
    /// Workers by state.
    pub(crate) workers: Vec<(&'static str, u64)>,
    /// Jobs by state.
    pub(crate) jobs: Vec<(&'static str, u64)>,
}

/// A gauge of an unsigned number.
type Level = Gauge<u64, AtomicU64>;
type Seconds = Gauge<f64, AtomicU64>;

/// Every metric of a master process.
pub struct Metrics {
    registry: Registry,
    term: Level,
    leads: Level,
    applied_index: Level,
    committed_index: Level,
    proposals_waiting: Level,
    pulls_waiting: Level,
    tasks_waiting: Level,
    jobs_unstored: Level,
    leader_silence: Level,
    snapshots: Level,
    snapshot_copied: Level,
    snapshot_written: Level,
    not_following: Family<StragglerLabel, Level>,
    in_seconds: InSeconds,
    certificate_expiry: Family<SeatLabel, Seconds>,
    authority_expiry: Family<SeatLabel, Seconds>,
    cluster: Family<ClusterLabel, Level>,
    workers: Family<StateLabel, Level>,
    jobs: Family<StateLabel, Level>,
    finished: Family<VerdictLabel, Counter>,
    calls_refused: Family<ReasonLabel, Counter>,
    joinings: Family<VerdictLabel, Counter>,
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

/// Durations in seconds, as Prometheus wants them. The same values also exist in other units, under
/// the names that were released first.
#[derive(Default)]
struct InSeconds {
    leader_silence: Seconds,
    snapshot_copied: Seconds,
    snapshot_written: Seconds,
    not_following: Family<StragglerLabel, Seconds>,
}

impl InSeconds {
    fn register(&self, registry: &mut Registry) {
        for (name, help, gauge) in [
            (
                "leader_silence_longest_seconds",
                "Longest time between two messages of one leader in one term",
                &self.leader_silence,
            ),
            (
                "snapshot_copied_longest_seconds",
                "Longest time that nothing was applied because the state was copied",
                &self.snapshot_copied,
            ),
            (
                "snapshot_written_longest_seconds",
                "Longest time to encode a snapshot and write it to disk",
                &self.snapshot_written,
            ),
        ] {
            registry.register(name, help, gauge.clone());
        }
        registry.register(
            "not_following_seconds",
            "For how long a master that votes has not followed the leader, and why",
            self.not_following.clone(),
        );
    }

    fn set(&self, snapshot: &Snapshot) {
        let seconds = |us: u64| Duration::from_micros(us).as_secs_f64();
        let longest = snapshot.longest;
        self.leader_silence.set(seconds(longest.silence_us));
        self.snapshot_copied
            .set(seconds(longest.snapshot_copied_us));
        self.snapshot_written
            .set(seconds(longest.snapshot_written_us));
        self.not_following.clear();
        for (seat, straggler) in &snapshot.stragglers {
            let for_seconds = Duration::from_millis(straggler.for_ms).as_secs_f64();
            self.not_following
                .get_or_create(&StragglerLabel::new(*seat, straggler))
                .set(for_seconds);
        }
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let metrics = Self {
            registry: Registry::with_prefix("vivat_master"),
            term: Level::default(),
            leads: Level::default(),
            applied_index: Level::default(),
            committed_index: Level::default(),
            proposals_waiting: Level::default(),
            pulls_waiting: Level::default(),
            tasks_waiting: Level::default(),
            jobs_unstored: Level::default(),
            leader_silence: Level::default(),
            snapshots: Level::default(),
            snapshot_copied: Level::default(),
            snapshot_written: Level::default(),
            not_following: Family::default(),
            in_seconds: InSeconds::default(),
            certificate_expiry: Family::default(),
            authority_expiry: Family::default(),
            cluster: Family::default(),
            workers: Family::default(),
            jobs: Family::default(),
            finished: Family::default(),
            calls_refused: Family::default(),
            joinings: Family::default(),
            commands: Counter::default(),
            attempts_granted: Counter::default(),
            attempts_revoked: Counter::default(),
            grants_refused: Counter::default(),
            taken_back: Counter::default(),
            backups: Counter::default(),
            workers_expired: Counter::default(),
            elections: Counter::default(),
            workers_sent_on: Counter::default(),
        };
        metrics.registered()
    }
}

impl Metrics {
    fn registered(mut self) -> Self {
        let levels = self
            .levels()
            .map(|(name, help, level)| (name, help, level.clone()));
        let counters = self
            .counters()
            .map(|(name, help, counter)| (name, help, counter.clone()));
        let registry = &mut self.registry;
        for (name, help, level) in levels {
            registry.register(name, help, level);
        }
        registry.register(
            "not_following_ms",
            "For how long a master that votes has not followed the leader, and why",
            self.not_following.clone(),
        );
        self.in_seconds.register(registry);
        registry.register(
            "certificate_expiry_timestamp_seconds",
            "When this master's certificate expires, in seconds since 1970",
            self.certificate_expiry.clone(),
        );
        registry.register(
            "authority_expiry_timestamp_seconds",
            "When the authority expires, in seconds since 1970",
            self.authority_expiry.clone(),
        );
        registry.register(
            "cluster_info",
            "Always 1; the label has the cluster's id",
            self.cluster.clone(),
        );
        registry.register("workers", "Workers by state", self.workers.clone());
        registry.register("jobs", "Jobs by state", self.jobs.clone());
        let finished = self.finished.clone();
        registry.register(
            "attempts_finished",
            "Outcomes of attempts, by verdict",
            finished,
        );
        registry.register(
            "calls_refused",
            "Calls refused because of their caller, by reason",
            self.calls_refused.clone(),
        );
        registry.register(
            "joinings",
            "Tries to join, by verdict",
            self.joinings.clone(),
        );
        for (name, help, counter) in counters {
            registry.register(name, help, counter);
        }
        self
    }

    fn counters(&self) -> [(&'static str, &'static str, &Counter); 9] {
        [
            ("commands", "Commands proposed", &self.commands),
            (
                "attempts_granted",
                "Attempts granted",
                &self.attempts_granted,
            ),
            (
                "attempts_revoked",
                "Granted attempts taken away",
                &self.attempts_revoked,
            ),
            ("grants_refused", "Grants refused", &self.grants_refused),
            (
                "attempts_taken_back",
                "Attempts that workers were asked to return",
                &self.taken_back,
            ),
            ("backups", "Backups proposed", &self.backups),
            ("workers_expired", "Workers expired", &self.workers_expired),
            ("elections", "Raft terms that began", &self.elections),
            (
                "workers_sent_on",
                "Worker calls answered with not leader",
                &self.workers_sent_on,
            ),
        ]
    }

    fn levels(&self) -> [(&'static str, &'static str, &Level); 12] {
        [
            ("term", "Raft term", &self.term),
            (
                "leads",
                "1 while this replica's leader services are open",
                &self.leads,
            ),
            (
                "applied_index",
                "Last applied log entry",
                &self.applied_index,
            ),
            (
                "committed_index",
                "Last log entry known to be committed",
                &self.committed_index,
            ),
            (
                "proposals_waiting",
                "Requests that wait for an entry",
                &self.proposals_waiting,
            ),
            (
                "pulls_waiting",
                "Pulls of workers that wait for work",
                &self.pulls_waiting,
            ),
            (
                "tasks_waiting",
                "Maps and reduces that could run now if there were more slots",
                &self.tasks_waiting,
            ),
            (
                "jobs_unstored",
                "Ended jobs that stay because the last try to store them failed",
                &self.jobs_unstored,
            ),
            (
                "leader_silence_longest_us",
                "Longest time between two messages of one leader in one term",
                &self.leader_silence,
            ),
            (
                "snapshots_written",
                "Snapshots written by this process",
                &self.snapshots,
            ),
            (
                "snapshot_copied_longest_us",
                "Longest time that nothing was applied because the state was copied",
                &self.snapshot_copied,
            ),
            (
                "snapshot_written_longest_us",
                "Longest time to encode a snapshot and write it to disk",
                &self.snapshot_written,
            ),
        ]
    }

    /// Returns the counter of accepted or refused outcomes.
    pub(crate) fn attempts_finished(&self, accepted: bool) -> Counter {
        let verdict = if accepted { "accepted" } else { "refused" };
        self.finished
            .get_or_create(&VerdictLabel { verdict })
            .clone()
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
            .get_or_create(&ReasonLabel { reason })
            .inc();
    }

    /// Counts a join request. The label is `joined`, or the reason for the refusal.
    pub(crate) fn count_joining(&self, verdict: &'static str) {
        self.joinings.get_or_create(&VerdictLabel { verdict }).inc();
    }

    /// Renders all metrics as text.
    pub(crate) fn render(&self, snapshot: &Snapshot) -> Result<String, fmt::Error> {
        self.term.set(snapshot.term);
        self.leads.set(u64::from(snapshot.leads));
        self.applied_index.set(snapshot.applied_index);
        self.committed_index.set(snapshot.committed_index);
        self.proposals_waiting.set(snapshot.proposals_waiting);
        self.pulls_waiting.set(snapshot.pulls_waiting);
        self.tasks_waiting.set(snapshot.tasks_waiting);
        self.jobs_unstored.set(snapshot.jobs_unstored);
        let longest = snapshot.longest;
        self.leader_silence.set(longest.silence_us);
        self.snapshots.set(longest.snapshots);
        self.snapshot_copied.set(longest.snapshot_copied_us);
        self.snapshot_written.set(longest.snapshot_written_us);
        self.not_following.clear();
        for (seat, straggler) in &snapshot.stragglers {
            self.not_following
                .get_or_create(&StragglerLabel::new(*seat, straggler))
                .set(straggler.for_ms);
        }
        self.in_seconds.set(snapshot);
        let expiries = [
            (&self.certificate_expiry, snapshot.certificate_until),
            (&self.authority_expiry, snapshot.authority_until),
        ];
        for (gauge, until) in expiries.iter().filter_map(|it| Some((it.0, it.1?))) {
            let (seat, until) = (snapshot.seat, Duration::from_secs(until).as_secs_f64());
            gauge.get_or_create(&SeatLabel { seat }).set(until);
        }
        let cluster = snapshot.cluster.clone();
        self.cluster.get_or_create(&ClusterLabel { cluster }).set(1);
        for (family, levels) in [
            (&self.workers, &snapshot.workers),
            (&self.jobs, &snapshot.jobs),
        ] {
            for &(state, count) in levels {
                family.get_or_create(&StateLabel { state }).set(count);
            }
        }
        let mut body = String::new();
        text::encode(&mut body, &self.registry)?;
        Ok(body)
    }
}

#[cfg(test)]
mod tests {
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
        let snapshot = Snapshot {
            term: 7,
            seat: 1,
            certificate_until: Some(1_795_000_000),
            jobs: vec![("running", 2)],
            stragglers: vec![(Seat(2), STRAGGLER)],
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
