//! Summarises jobs, and caches the summaries for all callers.
//!
//! The summary of a job with a million tasks takes about a tenth of a second. So a slow summary is
//! cached until the job changes. If the job changes constantly, the summary is reused for a hundred
//! times as long as it took to compute, which costs 1% of a core. Quick summaries are computed for
//! each caller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use vivat_core::command::Rejection;
use vivat_core::view::{self, AttemptReader, JobMark, PartitionSizes, Step};
use vivat_shared::activity::{AttemptTimes, JobSummary};
use vivat_shared::ids::JobId;
use vivat_shared::timeline::AttemptSpan;

use super::Leader;
use super::error::LeaderError;
use crate::raft;

/// A summary that took less time than this is not cached.
const QUICK: Duration = Duration::from_millis(10);
/// While its job changes, a summary is reused for this multiple of its computing time.
const REST: u32 = 100;
/// Maximum age of a cached summary. Elapsed time grows even if the job does not change.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Maximum number of cached summaries. Each takes about 500 bytes per worker.
const KEPT_MAX: usize = 16;
/// How long a caller waits for its turn. That is enough for about a hundred other summaries.
const TURN_WAIT_MAX: Duration = Duration::from_secs(10);

/// The cache key of a summary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SummaryKey {
    pub(crate) job: JobId,
    /// The number of time buckets.
    pub(crate) columns: usize,
    /// How many of its slowest attempts are named.
    pub(crate) slowest: usize,
    /// A moment to describe, in milliseconds since the job's submission.
    pub(crate) at_ms: Option<u32>,
}

/// The cache of recent summaries.
pub(super) struct Summaries {
    made: Mutex<BTreeMap<SummaryKey, CachedSummary>>,
    /// Only one summary is computed at a time, because each needs about 50 MB for a million
    /// attempts.
    turn: Arc<Semaphore>,
}

struct CachedSummary {
    mark: JobMark,
    summary: Arc<JobSummary>,
    at: Instant,
    took: Duration,
}

impl CachedSummary {
    /// Returns true if the summary is fresh enough for a caller that saw the job at `mark`.
    fn is_good_at(&self, mark: &JobMark) -> bool {
        let age = self.at.elapsed();
        if self.mark == *mark {
            return age < AGE_MAX;
        }
        // The summary of a job that has ended must be complete.
        !mark.has_ended() && age < (self.took * REST).min(AGE_MAX)
    }
}

impl Summaries {
    pub(super) fn new() -> Self {
        Self {
            made: Mutex::default(),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    fn find(&self, key: SummaryKey, mark: &JobMark) -> Option<Arc<JobSummary>> {
        let made = self.made.lock();
        let found = made.get(&key).filter(|made| made.is_good_at(mark))?;
        Some(Arc::clone(&found.summary))
    }

    /// Waits until no other summary is being made.
    async fn take_turn(&self) -> Result<OwnedSemaphorePermit, LeaderError> {
        let turn = Arc::clone(&self.turn).acquire_owned();
        match tokio::time::timeout(TURN_WAIT_MAX, turn).await {
            Ok(turn) => turn.map_err(|_closed| LeaderError::Stopped),
            Err(_elapsed) => Err(LeaderError::Overloaded {
                what: "summaries of jobs",
            }),
        }
    }

    fn keep(&self, key: SummaryKey, new: CachedSummary) {
        if new.took < QUICK {
            return;
        }
        let mut made = self.made.lock();
        made.insert(key, new);
        if made.len() > KEPT_MAX {
            // Scrubbing through a job's timeline caches many moments. Evict them first.
            let oldest = made
                .iter()
                .min_by_key(|(key, made)| (key.at_ms.is_none(), made.at));
            let oldest = oldest.map(|(key, _)| *key);
            if let Some(key) = oldest {
                made.remove(&key);
            }
        }
    }
}

impl Leader {
    /// Returns how a job used its workers, for a caller that saw the job at `mark`. For a large
    /// running job, the answer may be a few seconds old.
    ///
    /// # Errors
    ///
    /// Returns `Rejected(UnknownJob)` if the job was forgotten, [`LeaderError::Overloaded`] if too
    /// many callers want summaries, and [`LeaderError::Stopped`] if this process ends.
    pub(crate) async fn summarize(
        &self,
        key: SummaryKey,
        mark: &JobMark,
    ) -> Result<Arc<JobSummary>, LeaderError> {
        let summaries = &self.summaries;
        if let Some(summary) = summaries.find(key, mark) {
            return Ok(summary);
        }
        let turn = summaries.take_turn().await?;
        // Another caller may have computed it meanwhile.
        if let Some(summary) = summaries.find(key, mark) {
            return Ok(summary);
        }
        let (raft, summaries) = (self.raft.clone(), Arc::clone(summaries));
        let age_ms = raft.age_ms(self.term);
        // The result is kept even if this caller gives up.
        let making = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            let made = make(&raft, key, age_ms)?;
            let summary = Arc::clone(&made.summary);
            summaries.keep(key, made);
            Some(summary)
        });
        let made = making.await.map_err(|_ended| LeaderError::Stopped)?;
        made.ok_or(LeaderError::Rejected(Rejection::UnknownJob(key.job)))
    }

    /// Returns up to `limit` attempts of a job that were granted and unfinished at `at_ms`, and
    /// whether there are more.
    ///
    /// # Errors
    ///
    /// Returns [`LeaderError::Stopped`] if this process ends.
    pub(crate) async fn attempts_at(
        &self,
        job: JobId,
        at_ms: u32,
        limit: usize,
    ) -> Result<(Vec<AttemptSpan>, bool), LeaderError> {
        let raft = self.raft.clone();
        // This scans all attempts, so it runs on a blocking thread.
        let reading = tokio::task::spawn_blocking(move || held_at(&raft, job, at_ms, limit));
        reading.await.map_err(|_ended| LeaderError::Stopped)
    }
}

/// Returns up to `limit` attempts of a job that were granted and unfinished at `at_ms`, and whether
/// there are more.
fn held_at(raft: &raft::Handle, job: JobId, at_ms: u32, limit: usize) -> (Vec<AttemptSpan>, bool) {
    let mut held = Vec::new();
    if at_ms == u32::MAX {
        // Every finished attempt ended before this time.
        held = raft.read(|state| view::running(state, job));
    } else {
        let is_held = |span: &AttemptSpan| {
            span.began_ms <= at_ms && span.ended_ms.is_none_or(|ended_ms| ended_ms > at_ms)
        };
        let mut reader = AttemptReader::default();
        loop {
            let add = |span: AttemptSpan| {
                if held.len() <= limit && is_held(&span) {
                    held.push(span);
                }
            };
            match raft.read(|state| reader.read_more(state, job, add)) {
                Step::Again => held.clear(),
                Step::More if held.len() <= limit => {}
                Step::More | Step::Done => break,
            }
        }
    }
    let more = held.len() > limit;
    held.truncate(limit);
    (held, more)
}

/// Makes a summary; `None` if the job is unknown.
fn make(raft: &raft::Handle, key: SummaryKey, age_ms: u64) -> Option<CachedSummary> {
    let at = Instant::now();
    // Take the mark first, so that any later change makes this summary stale.
    let mark = raft.read(|state| JobMark::new(state, key.job))?;
    let mut attempts = AttemptTimes::default();
    let mut reader = AttemptReader::default();
    loop {
        let add = |span: AttemptSpan| attempts.push(&span);
        match raft.read(|state| reader.read_more(state, key.job, add)) {
            Step::More => {}
            Step::Done => break,
            Step::Again => attempts = AttemptTimes::default(),
        }
    }
    let facts = raft.read(|state| view::facts(state, key.job, age_ms))?;
    let mut sizes = PartitionSizes::default();
    while raft.read(|state| sizes.read_more(state, key.job)) {}
    let end_ms = facts.end_ms.unwrap_or_else(|| attempts.last_end_ms());
    let mut summary = JobSummary {
        partition_bytes: sizes.into_bytes(),
        leaders: facts.leaders,
        ..attempts.summary_at(&facts.slots, end_ms, key.columns, key.slowest, key.at_ms)
    };
    summary.inputs =
        raft.read(|state| view::inputs(state, summary.slowest.iter().map(|run| &run.span)));
    Some(CachedSummary {
        mark,
        summary: Arc::new(summary),
        at,
        took: at.elapsed(),
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use vivat_core::State;
    use vivat_core::command::{Command, Proposal};
    use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};

    use super::*;

    const KEY: SummaryKey = SummaryKey {
        job: JobId(1),
        columns: 120,
        slowest: 10,
        at_ms: None,
    };

    fn propose(state: &mut State, command: Command) -> JobMark {
        let index = state.applied_index() + 1;
        let proposal = Proposal {
            proposed_at_ms: index,
            term: 0,
            age_ms: index,
            commands: vec![command],
            callers: BTreeMap::new(),
        };
        vivat_core::apply(state, index, &proposal);
        JobMark::new(state, KEY.job).expect("the first command submits it")
    }

    fn submit() -> Command {
        let inputs = vec![InputPattern {
            path: "/in".to_owned(),
            display: "in".to_owned(),
            visibility: Visibility::Everyone,
        }];
        let steps = vec![StepSpec::once("word-count", 1)];
        let output = OutputLocation::Dataset { name: None };
        Command::SubmitJob {
            key: "key".to_owned(),
            spec: JobSpec::new(inputs, steps, output),
        }
    }

    #[test]
    fn slow_summary_is_made_once_until_the_job_ends() {
        let mut state = State::new();
        let mark = propose(&mut state, submit());
        let summaries = Summaries::new();
        let made = |took| CachedSummary {
            mark: mark.clone(),
            summary: Arc::default(),
            at: Instant::now(),
            took,
        };
        summaries.keep(KEY, made(QUICK / 2));
        assert!(summaries.find(KEY, &mark).is_none(), "a quick one was kept");
        summaries.keep(KEY, made(QUICK * 100));
        assert!(summaries.find(KEY, &mark).is_some());
        let other = SummaryKey { slowest: 1, ..KEY };
        assert!(summaries.find(other, &mark).is_none());
        let ended = propose(&mut state, Command::CancelJob { job: KEY.job });
        assert!(ended.has_ended());
        assert!(summaries.find(KEY, &ended).is_none(), "it lacks the end");
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_too_long_for_the_summaries_of_others_is_refused() {
        let summaries = Summaries::new();
        let first = summaries.take_turn().await.expect("nobody else is there");
        let refused = summaries.take_turn().await;
        assert_matches!(refused, Err(LeaderError::Overloaded { .. }));
        drop(first);
        assert!(summaries.take_turn().await.is_ok());
    }

    #[test]
    fn only_the_newest_summaries_are_kept() {
        let mut state = State::new();
        let mark = propose(&mut state, submit());
        let summaries = Summaries::new();
        for slowest in 0..=KEPT_MAX {
            let made = CachedSummary {
                mark: mark.clone(),
                summary: Arc::default(),
                at: Instant::now() + Duration::from_secs(slowest as u64),
                took: QUICK,
            };
            summaries.keep(SummaryKey { slowest, ..KEY }, made);
        }
        let is_kept = |slowest| {
            summaries
                .find(SummaryKey { slowest, ..KEY }, &mark)
                .is_some()
        };
        assert!(!is_kept(0));
        assert!((1..=KEPT_MAX).all(is_kept));
    }

    #[test]
    fn moments_are_kept_and_go_before_summaries() {
        let mut state = State::new();
        let mark = propose(&mut state, submit());
        let summaries = Summaries::new();
        let keep = |key| {
            let made = CachedSummary {
                mark: mark.clone(),
                summary: Arc::default(),
                at: Instant::now(),
                took: QUICK,
            };
            summaries.keep(key, made);
            summaries.find(key, &mark).is_some()
        };
        let moment = SummaryKey {
            at_ms: Some(7),
            ..KEY
        };
        assert!(keep(moment));
        assert!((0..KEPT_MAX).all(|slowest| keep(SummaryKey { slowest, ..KEY })));
        assert!(summaries.find(moment, &mark).is_none());
        let first = SummaryKey { slowest: 0, ..KEY };
        assert!(summaries.find(first, &mark).is_some());
    }
}
