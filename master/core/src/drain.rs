//! Answers "may this worker go?": for a drain, SIGTERM, a worker that leaves, and `node remove`.
//!
//! A worker may go when it holds nothing that is needed: attempts, blocks, segments, downloads and
//! uploads. Another copy of a block counts only if it lasts, and if its holder has called after
//! the worker had nothing else left. A dead worker stays registered until its lease ends, and spot
//! machines often go together. So the log alone does not prove that a copy exists.
//!
//! The leader asks [`Departures`], which knows that time. `apply` asks [`logged_holdings`], and the
//! command tells it the rest.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::details::DownloadHolder;
use vivat_shared::ids::{AttemptId, JobId, TaskKind, WorkerId};

use crate::level::Level;
use crate::state::{
    Active, Answer, Dataset, Job, Lifetime, Objection, Observed, Occasion, Reliance, State, Worker,
    runs_once,
};

/// The question about a worker counts as a new one after this long without it.
const QUESTION_LIFE_MS: u64 = 15_000;

/// What only one worker has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Holdings {
    /// Attempts granted to it.
    pub attempts: u32,
    /// Needed blocks of which no other copy counts.
    pub blocks: u64,
    /// Map tasks whose segments unfinished reduces need.
    pub segments: u64,
    /// A running job whose plan has downloaded web files there.
    pub download: Option<JobId>,
    /// Open datasets whose blocks it has or is about to get.
    pub uploads: u64,
    /// Such blocks of datasets that only ended jobs keep, like their logs.
    pub dispensable_blocks: u64,
    /// Such blocks of the parts that ended jobs keep for a retry.
    pub kept_blocks: u64,
    /// Another holder of one of its blocks, and why that copy does not count.
    pub other_holder: Option<(WorkerId, Objection)>,
}

impl Holdings {
    /// Returns true if it holds something that a user or a running job needs.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.attempts > 0 || self.has_needed_data() || self.uploads > 0
    }

    pub(crate) fn has_needed_data(&self) -> bool {
        self.blocks > 0 || self.segments > 0 || self.download.is_some()
    }

    /// Returns the number of blocks that only ended jobs keep.
    #[must_use]
    pub fn blocks_of_ended_jobs(&self) -> u64 {
        self.dispensable_blocks + self.kept_blocks
    }

    /// Returns the number of blocks that count as lost if the worker never returns.
    #[must_use]
    pub fn listed_blocks(&self) -> u64 {
        self.blocks + self.dispensable_blocks
    }

    /// Returns true if the worker may go. With `may_drop`, what ended jobs keep may go with it.
    #[must_use]
    pub fn may_go(&self, may_drop: bool) -> bool {
        !self.is_needed() && (may_drop || self.blocks_of_ended_jobs() == 0)
    }

    /// Says what keeps the worker, beside the numbers of its attempts, blocks and segments. Empty
    /// if those say all.
    #[must_use]
    pub fn reason(&self) -> String {
        let mut reasons = Vec::new();
        if let Some((holder, objection)) = self.other_holder {
            reasons.push(format!("a copy on {holder} does not count: {objection}"));
        }
        if let Some(job) = self.download {
            reasons.push(format!("{job} needs the web files that it has downloaded"));
        }
        if self.uploads > 0 {
            reasons.push("it gets blocks of an upload".to_owned());
        }
        reasons.join("; ")
    }
}

/// What the leader knows about its workers when it asks.
#[derive(Clone, Copy)]
pub struct LeaderKnowledge<'a> {
    /// The states that the log lacks.
    pub observed: &'a Observed,
    /// The time on a monotonic clock, in milliseconds.
    pub now_ms: u64,
    /// Returns when a worker last sent something, on that clock.
    pub heard_ms: &'a dyn Fn(WorkerId) -> Option<u64>,
    /// Counts the open datasets whose blocks a worker has or is about to get.
    pub uploads: &'a dyn Fn(WorkerId) -> u64,
}

impl std::fmt::Debug for LeaderKnowledge<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LeaderKnowledge")
    }
}

/// The leader's soft state about the workers that want to go.
#[derive(Debug, Default)]
pub struct Departures(BTreeMap<WorkerId, Question>);

#[derive(Debug, Clone, Copy)]
struct Question {
    /// Since when only the silence of other holders could keep the worker.
    free_since_ms: u64,
    asked_ms: u64,
    /// When the worker itself has last asked.
    requested_ms: Option<u64>,
}

impl Question {
    fn new(now_ms: u64) -> Self {
        Self {
            free_since_ms: now_ms,
            asked_ms: now_ms,
            requested_ms: None,
        }
    }
}

impl Departures {
    /// Returns true if no question is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns what keeps each of these workers. [`Holdings::may_go`] has the answer.
    pub fn ask(
        &mut self,
        state: &State,
        workers: &BTreeSet<WorkerId>,
        known: LeaderKnowledge<'_>,
    ) -> BTreeMap<WorkerId, Holdings> {
        let now_ms = known.now_ms;
        let reliance = Reliance::new(state, known.observed);
        let mut all = count(state, workers, reliance, &|_| true);
        add_downloads(state, &mut all);
        let mut free = BTreeSet::new();
        for (&worker, holdings) in &mut all {
            if state.is_registered(worker) {
                holdings.uploads = (known.uploads)(worker);
            }
            if holdings.is_needed() {
                self.0.remove(&worker);
                continue;
            }
            let question = self.0.entry(worker).or_insert(Question::new(now_ms));
            question.asked_ms = now_ms;
            free.insert(worker);
        }

        let is_heard = |Holders { worker, holder }| {
            let since_ms = self.0.get(&worker).map(|question| question.free_since_ms);
            (known.heard_ms)(holder) > since_ms
        };
        all.extend(count(state, &free, reliance, &is_heard));
        all
    }

    /// Makes a worker wait for new calls of the other holders. It may have been draining for days,
    /// and one of them may have died a moment ago.
    pub fn ask_anew(&mut self, worker: WorkerId) {
        self.0.remove(&worker);
    }

    /// Does the same when a worker begins to ask for itself, but not while it repeats that.
    pub fn note_request(&mut self, worker: WorkerId, now_ms: u64) {
        let question = self.0.entry(worker).or_insert(Question::new(now_ms));
        let is_repeated = |last_ms: u64| now_ms < last_ms + QUESTION_LIFE_MS;
        if !question.requested_ms.is_some_and(is_repeated) {
            question.free_since_ms = now_ms;
        }
        question.requested_ms = Some(now_ms);
    }

    /// Asks about all draining workers, so that the answer is ready when somebody wants it. Forgets
    /// the other questions once they are over. The leader calls it about once a second.
    pub fn tick(&mut self, state: &State, known: LeaderKnowledge<'_>) {
        let draining = draining(state);
        self.0.retain(|worker, question| {
            let is_withdrawn = state.is_registered(*worker) && !draining.contains(worker);
            !is_withdrawn && known.now_ms < question.asked_ms + QUESTION_LIFE_MS
        });
        self.ask(state, &draining, known);
    }
}

/// Returns true if a worker is registered, and gets nothing new.
#[must_use]
pub fn is_draining(state: &State, worker: &Worker) -> bool {
    state.reliance().would_run(worker, Occasion::LastResort) == Err(Objection::Draining)
}

/// Returns the workers that drain.
#[must_use]
pub fn draining(state: &State) -> BTreeSet<WorkerId> {
    let workers = state.workers().filter(|worker| is_draining(state, worker));
    workers.map(|worker| worker.id).collect()
}

/// Counts what only a worker has, as far as the log knows.
#[must_use]
pub fn logged_holdings(state: &State, worker: WorkerId) -> Holdings {
    let mut all = logged_holdings_of(state, &BTreeSet::from([worker]));
    all.remove(&worker).unwrap_or_default()
}

/// Does the same for several workers. That costs little more than for one.
#[must_use]
pub fn logged_holdings_of(
    state: &State,
    workers: &BTreeSet<WorkerId>,
) -> BTreeMap<WorkerId, Holdings> {
    let mut all = count(state, workers, state.reliance(), &|_| true);
    if state.level >= Level::V0_7 {
        add_downloads(state, &mut all);
    }
    all
}

/// Returns true if a worker drains and holds nothing, so that nothing is lost with it.
pub(crate) fn has_drained(state: &State, worker: WorkerId) -> bool {
    let known = state.worker(worker);
    if !known.is_some_and(|known| is_draining(state, known)) {
        return false;
    }
    let holdings = logged_holdings(state, worker);
    !holdings.is_needed() && holdings.listed_blocks() == 0
}

/// Returns true if the deadline of a drain ends an attempt. Only a commit can end its job, and only
/// the worker knows whether a command has begun.
pub(crate) fn is_revocable(state: &State, attempt: AttemptId) -> bool {
    let job = state.job(attempt.job());
    let must_stay =
        state.level >= Level::V0_7 && job.is_some_and(|job| runs_once(job, attempt.task));
    attempt.task.kind != TaskKind::Commit && !must_stay
}

/// Returns true if only ended jobs keep a dataset.
pub(crate) fn is_dispensable(state: &State, dataset: &Dataset) -> bool {
    let goes_with_readers = dataset
        .sealed
        .as_ref()
        .is_some_and(|sealed| !sealed.named || dataset.lifetime == Lifetime::Upload);
    goes_with_readers
        && !dataset.readers.is_empty()
        && dataset
            .readers
            .iter()
            .all(|job| state.job(*job).and_then(Job::active).is_none())
}

/// A worker that wants to go, and another holder of one of its blocks.
#[derive(Clone, Copy)]
struct Holders {
    worker: WorkerId,
    holder: WorkerId,
}

/// Says whether the holder was heard from since the worker has been asking.
type IsHeard<'a> = &'a dyn Fn(Holders) -> bool;

/// Counts the attempts, blocks and segments that only each of these workers has. The cost grows
/// with the map tasks, and with the blocks of every dataset that one of them has a block of.
fn count(
    state: &State,
    workers: &BTreeSet<WorkerId>,
    reliance: Reliance<'_>,
    is_heard: IsHeard<'_>,
) -> BTreeMap<WorkerId, Holdings> {
    let mut all = BTreeMap::new();
    for worker in workers.iter().filter_map(|worker| state.worker(*worker)) {
        let holdings = Holdings {
            attempts: worker.held(),
            ..Holdings::default()
        };
        all.insert(worker.id, holdings);
    }
    if !all.is_empty() {
        let mut counter = BlockCounter {
            reliance,
            is_heard,
            lasts: BTreeMap::new(),
            all: &mut all,
        };
        counter.add_all(state);
        count_segments(state, &mut all);
    }
    all
}

struct BlockCounter<'a> {
    reliance: Reliance<'a>,
    is_heard: IsHeard<'a>,
    /// The answers about the holders so far. There may be millions of blocks, but few holders.
    lasts: BTreeMap<WorkerId, Answer>,
    all: &'a mut BTreeMap<WorkerId, Holdings>,
}

/// Who keeps a block.
#[derive(Clone, Copy)]
enum Keeper {
    UserOrRunningJob,
    EndedJob,
    Retry,
}

impl BlockCounter<'_> {
    fn add_all(&mut self, state: &State) {
        for dataset in state.directory().iter() {
            let mut workers = self.all.keys();
            if !workers.any(|worker| dataset.blocks.is_held_by(*worker)) {
                continue;
            }
            let keeper = if is_dispensable(state, dataset) {
                Keeper::EndedJob
            } else {
                Keeper::UserOrRunningJob
            };
            for row in dataset.blocks.rows() {
                self.add(&row.workers, keeper);
            }
        }
        for job in state.jobs() {
            let running = job.active().into_iter().flat_map(Active::round_outputs);
            let running = running.map(|output| (output, Keeper::UserOrRunningJob));
            let kept = job.kept_tasks().and_then(|kept| kept.output.as_ref());
            for (output, keeper) in running.chain(kept.map(|output| (output, Keeper::Retry))) {
                for block in output.parts.values().flatten() {
                    self.add(&block.workers, keeper);
                }
            }
        }
    }

    /// Counts one block for each of its holders that is asked about, unless another copy counts.
    fn add(&mut self, holders: &[WorkerId], keeper: Keeper) {
        'workers: for (position, &worker) in holders.iter().enumerate() {
            if !self.all.contains_key(&worker) || holders[..position].contains(&worker) {
                continue;
            }
            let mut other_holder = None;
            for &other in holders.iter().filter(|other| **other != worker) {
                match self.copy_counts(worker, other) {
                    Ok(()) => continue 'workers,
                    Err(objection) => other_holder = Some((other, objection)),
                }
            }

            let holdings = self.all.entry(worker).or_default();
            holdings.other_holder = holdings.other_holder.or(other_holder);
            match keeper {
                Keeper::UserOrRunningJob => holdings.blocks += 1,
                Keeper::EndedJob => holdings.dispensable_blocks += 1,
                Keeper::Retry => holdings.kept_blocks += 1,
            }
        }
    }

    fn copy_counts(&mut self, worker: WorkerId, holder: WorkerId) -> Answer {
        let lasts = self.lasts.entry(holder);
        (*lasts.or_insert_with(|| self.reliance.copy_lasts(holder)))?;
        if (self.is_heard)(Holders { worker, holder }) {
            Ok(())
        } else {
            Err(Objection::Silent)
        }
    }
}

fn count_segments(state: &State, all: &mut BTreeMap<WorkerId, Holdings>) {
    let rounds = state.jobs().filter_map(Job::active).map(Active::round);
    for round in rounds.filter(|round| round.needs_segments()) {
        for (holder, maps) in round.maps.count_held(|map| round.has_segments(map)) {
            let is_current = |worker: &Worker| worker.current() == holder;
            if state.worker(holder.worker).is_some_and(is_current)
                && let Some(holdings) = all.get_mut(&holder.worker)
            {
                holdings.segments += maps;
            }
        }
    }
}

/// Notes the jobs that may still read what their plans have downloaded. No other worker can take
/// that over, because the leader does not know the files.
///
/// A worker that leaves by itself stays for that only while another one could read them. If the
/// number of machines is capped, no such worker may come before it has gone.
fn add_downloads(state: &State, all: &mut BTreeMap<WorkerId, Holdings>) {
    for job in state.active.iter().filter_map(|job| state.job(*job)) {
        let has_reader = || state.reliance().has_runner(job, Occasion::Now);
        let stays =
            |worker: &Worker| worker.is_registered() && (!worker.has_own_drain() || has_reader());
        for holder in job.reported.lasting.all::<DownloadHolder>() {
            let worker = WorkerId(holder.worker);
            if holder.retries == job.retries
                && let Some(holdings) = all.get_mut(&worker)
                && state.worker(worker).is_some_and(stays)
            {
                holdings.download = Some(job.id);
            }
        }
    }
}
