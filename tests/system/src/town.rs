//! The record of a run, which all hosts and the driver share.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use vivat_master::raft::Handle;
use vivat_testkit::linearize::{CallId, History, JobAnswer, JobOp};

use crate::Violation;
use crate::evidence::{Evidence, Fact};

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Faults are injected, and clients make random calls.
    Faults,
    /// All faults but a partial one have ended, and clients wait for their jobs to end.
    Healed,
    /// All jobs have ended, and one more is submitted.
    Fresh,
}

/// A submitted job.
#[derive(Debug, Clone)]
pub struct Submitted {
    /// The job's key, which is also the name of its output.
    pub key: String,
    /// How often the submission was answered. More than once means that it was
    /// repeated.
    pub answers: u64,
}

struct Record {
    phase: Phase,
    now: Duration,
    /// Time in the history. It increases with every call and every answer, so no two
    /// are equal.
    moment: u64,
    history: History<JobOp, JobAnswer>,
    evidence: Evidence,
    violation: Option<Violation>,
    trace: String,
    /// The running masters.
    masters: BTreeMap<u32, Handle>,
    /// Pairs of hosts between which packets from the first to the second are lost.
    cut: BTreeSet<(String, String)>,
    /// Pairs of hosts between which large writes from the first to the second are lost.
    narrow: BTreeSet<(String, String)>,
    jobs: BTreeMap<u64, Submitted>,
    clocks_ms: BTreeMap<u32, i64>,
    /// A seat and the error of its clock. If it is set, it replaces `clocks_ms`.
    only_wrong_clock: Option<(u32, i64)>,
    waiting_clients: usize,
}

/// The record that the module describes. Clones share one record.
#[derive(Clone)]
pub struct Town {
    record: Arc<Mutex<Record>>,
}

impl Town {
    /// Creates the record of a run that has not started.
    pub fn new() -> Self {
        let record = Record {
            phase: Phase::Faults,
            now: Duration::ZERO,
            moment: 0,
            history: History::new(),
            evidence: Evidence::default(),
            violation: None,
            trace: String::new(),
            masters: BTreeMap::new(),
            cut: BTreeSet::new(),
            narrow: BTreeSet::new(),
            jobs: BTreeMap::new(),
            clocks_ms: BTreeMap::new(),
            only_wrong_clock: None,
            waiting_clients: 0,
        };
        Self {
            record: Arc::new(Mutex::new(record)),
        }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current phase.
    pub fn phase(&self) -> Phase {
        self.record().phase
    }

    /// Starts the next phase.
    pub fn enter(&self, phase: Phase) {
        self.record().phase = phase;
        self.tell(format_args!("phase {phase:?}"));
    }

    /// Sets the virtual time.
    pub fn set_now(&self, now: Duration) {
        self.record().now = now;
    }

    /// Returns the virtual time since the run began.
    pub fn now(&self) -> Duration {
        self.record().now
    }

    /// Counts a fact.
    pub fn note(&self, fact: Fact) {
        self.record().evidence.note(fact, 1);
    }

    /// Adds a line to the trace.
    pub fn tell(&self, what: impl Display) {
        let mut record = self.record();
        let line = format!("{:>9.3} {what}\n", record.now.as_secs_f64());
        tracing::info!("{}", line.trim_end());
        record.trace.push_str(&line);
    }

    /// Records a violation. Only the first one is kept.
    pub fn violate(&self, id: &'static str, detail: impl Display) {
        self.tell(format_args!("VIOLATION {id}: {detail}"));
        let violation = Violation {
            id: id.to_owned(),
            detail: detail.to_string(),
        };
        self.record().violation.get_or_insert(violation);
    }

    /// Returns the violation, if there is one.
    pub fn violation(&self) -> Option<Violation> {
        self.record().violation.clone()
    }

    /// Returns the counts and the trace.
    pub fn results(&self) -> (Evidence, String) {
        let record = self.record();
        (record.evidence.clone(), record.trace.clone())
    }

    /// Returns the history of the clients' calls.
    pub fn history(&self) -> History<JobOp, JobAnswer> {
        self.record().history.clone()
    }

    /// Records a client's call.
    pub fn invoke(&self, client: u64, op: JobOp) -> CallId {
        let mut record = self.record();
        record.moment += 1;
        let moment = record.moment;
        record.history.invoke(client, op, moment)
    }

    /// Records the answer to a call.
    pub fn complete(&self, call: CallId, answer: JobAnswer) {
        let mut record = self.record();
        record.moment += 1;
        let moment = record.moment;
        record.history.complete(call, answer, moment);
    }

    /// Records whether packets from one host to the other are lost.
    pub fn set_cut(&self, from: &str, to: &str, cut: bool) {
        let pair = (from.to_owned(), to.to_owned());
        let mut record = self.record();
        if cut {
            record.cut.insert(pair);
        } else {
            record.cut.remove(&pair);
        }
    }

    /// Returns true if packets between two hosts are lost, in either direction.
    pub fn is_cut(&self, a: &str, b: &str) -> bool {
        let record = self.record();
        let cut = |from: &str, to: &str| record.cut.contains(&(from.to_owned(), to.to_owned()));
        cut(a, b) || cut(b, a)
    }

    /// Sets the links that lose large writes, each from its first host to its second.
    pub fn set_narrow(&self, links: BTreeSet<(String, String)>) {
        self.record().narrow = links;
    }

    /// Returns true if large writes from one host to the other are lost.
    pub fn is_narrow(&self, from: &str, to: &str) -> bool {
        let link = (from.to_owned(), to.to_owned());
        self.record().narrow.contains(&link)
    }

    /// Records that a master is running.
    pub fn started(&self, seat: u32, raft: Handle) {
        self.record().masters.insert(seat, raft);
    }

    /// Records that a master has ended.
    pub fn ended(&self, seat: u32) {
        self.record().masters.remove(&seat);
    }

    /// Returns the running masters.
    pub fn masters(&self) -> Vec<(u32, Handle)> {
        let record = self.record();
        let masters = record.masters.iter();
        masters.map(|(seat, raft)| (*seat, raft.clone())).collect()
    }

    /// Records the answer to a submission.
    pub fn submitted(&self, id: u64, key: &str) {
        let mut record = self.record();
        let job = record.jobs.entry(id).or_insert_with(|| Submitted {
            key: key.to_owned(),
            answers: 0,
        });
        job.answers += 1;
    }

    /// Returns the jobs that were acknowledged.
    pub fn jobs(&self) -> BTreeMap<u64, Submitted> {
        self.record().jobs.clone()
    }

    /// Returns what a master's wall clock shows.
    pub fn wall_clock_ms(&self, seat: u32) -> u64 {
        let true_ms = self.true_time_ms();
        let record = self.record();
        let shifted = match record.only_wrong_clock {
            Some((wrong, by_ms)) if wrong == seat => by_ms,
            Some(_) => 0,
            None => record.clocks_ms.get(&seat).copied().unwrap_or(0),
        };
        true_ms.saturating_add_signed(shifted)
    }

    /// Returns what a right wall clock shows.
    pub fn true_time_ms(&self) -> u64 {
        EPOCH_MS + u64::try_from(self.now().as_millis()).unwrap_or(0)
    }

    /// Makes one master's clock wrong, and all others right. [`Self::jump`] has no more effect.
    pub fn set_only_wrong_clock(&self, seat: u32, by_ms: i64) {
        self.record().only_wrong_clock = Some((seat, by_ms));
        self.tell(format_args!(
            "only the clock of m{seat} is off, by {by_ms} ms"
        ));
    }

    /// Changes a master's wall clock.
    pub fn jump(&self, seat: u32, by_ms: i64) {
        *self.record().clocks_ms.entry(seat).or_default() += by_ms;
    }

    /// Records that all jobs of a client have ended.
    pub fn client_waits(&self) {
        self.record().waiting_clients += 1;
    }

    /// Returns how many clients have reported this.
    pub fn waiting_clients(&self) -> usize {
        self.record().waiting_clients
    }
}

/// When every run begins, in milliseconds since 1970.
const EPOCH_MS: u64 = 1_700_000_000_000;
