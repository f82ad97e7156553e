//! The schedules, and an index of the times at which the leader must look at them.
//!
//! Nothing here reads a cron line or knows a zone. Due times enter as numbers.

mod memory;
mod outcomes;
mod time_range;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivat_shared::caller::Caller;
use vivat_shared::identity::{Identity, Name};
use vivat_shared::ids::{DatasetId, JobId};
use vivat_shared::schedule::{
    OVERDUE_AFTER_MS, Run, RunState, ScheduleSpec, SkippedTimes, Trigger,
};

pub(crate) use self::memory::Memory;
pub use self::memory::Syntax;
pub(crate) use self::outcomes::Outcome;
pub(crate) use self::time_range::TimeRange;
use crate::command::{Due, Rejection, not_yours};
use crate::limits::{RUNS_KEPT_MAX, SKIPPED_LISTED_MAX};

/// Ends the reason of a pause that a person has asked for. Release 0.6.0 has stored only that text.
pub const PAUSED_BY_HAND: &str = " has paused it";

/// A success of the schedule that this one follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueuedRun {
    pub(crate) due: Due,
    pub(crate) since_ms: u64,
}

/// The run whose job has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActiveRun {
    pub(crate) job: JobId,
    pub(crate) since_ms: u64,
    /// True once the owner was told that it holds up the next run.
    pub(crate) has_notified: bool,
}

impl ActiveRun {
    pub(crate) fn new(job: JobId, since_ms: u64) -> Self {
        Self {
            job,
            since_ms,
            has_notified: false,
        }
    }
}

/// Which run a job is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobOrigin {
    pub(crate) schedule: String,
    pub(crate) due: Due,
    pub(crate) is_refused: bool,
}

/// One schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub spec: Arc<ScheduleSpec>,
    /// Tells this specification from all others, so that no run is made from a replaced one.
    pub revision: u64,
    /// The last time of a cron line that has run or was skipped. It never goes back.
    pub last_due_ms: u64,
    /// Why it is paused, if it is.
    pub pause_reason: Option<String>,
    /// Whose rights its runs have; `None` in a cluster without certificates.
    pub(crate) identity: Option<Identity>,
    pub(crate) spec_bytes: u64,
    /// The uploads that it keeps for its runs.
    pub(crate) uploads: BTreeSet<DatasetId>,
    /// The first time of its cron line that has neither run nor been skipped.
    pub(crate) next_due_ms: Option<u64>,
    /// The masters' time when that was chosen. If it is in the future, their clocks were ahead.
    pub(crate) chosen_at_ms: u64,
    /// Where the window of the next run starts. `None` before the first run, and after a restore.
    pub(crate) window_start_ms: Option<u64>,
    /// The windows of the last scheduled runs, so that a repetition by hand gets the same one.
    pub(crate) windows: VecDeque<Due>,
    /// The cluster's age when a refused run last got a job. `None` once a run is accepted.
    pub(crate) refused_age_ms: Option<u64>,
    pub(crate) queue: VecDeque<QueuedRun>,
    pub(crate) active: Option<ActiveRun>,
    /// The oldest first.
    pub(crate) runs: VecDeque<Run>,
    #[serde(skip)]
    pub(crate) memory: Memory,
}

impl Schedule {
    pub(crate) fn new(spec: Arc<ScheduleSpec>) -> Self {
        Self {
            spec,
            revision: 0,
            last_due_ms: 0,
            pause_reason: None,
            identity: None,
            spec_bytes: 0,
            uploads: BTreeSet::new(),
            next_due_ms: None,
            chosen_at_ms: 0,
            window_start_ms: None,
            windows: VecDeque::new(),
            refused_age_ms: None,
            queue: VecDeque::new(),
            active: None,
            runs: VecDeque::new(),
            memory: Memory::default(),
        }
    }

    #[must_use]
    pub fn syntax(&self) -> Syntax {
        self.memory.syntax
    }

    /// Returns true if the cluster has paused it, and no person.
    pub(crate) fn is_stopped(&self) -> bool {
        let reason = self.pause_reason.as_ref();
        reason.is_some_and(|reason| !reason.ends_with(PAUSED_BY_HAND))
    }

    /// Returns true from a restore until the end of its pause. Any time may have run meanwhile.
    pub(crate) fn is_restored(&self) -> bool {
        self.pause_reason.is_some()
            && self.window_start_ms.is_none()
            && self.memory.outcomes.forgotten_until_ms > 0
    }

    /// Returns the last run that has ended, if it has failed or was refused.
    pub(crate) fn last_failure(&self) -> Option<&Run> {
        let has_ended = |run: &&Run| !matches!(run.state, RunState::Running | RunState::Skipped);
        let last = self.runs.iter().rfind(has_ended)?;
        matches!(last.state, RunState::Failed | RunState::Refused).then_some(last)
    }

    pub(crate) fn owner(&self) -> Option<&Name> {
        self.identity.as_ref().map(|identity| &identity.name)
    }

    /// Returns the name of the schedule that it follows.
    pub(crate) fn follows(&self) -> Option<&str> {
        match &self.spec.trigger {
            Trigger::Cron(_) => None,
            Trigger::After(name) => Some(name),
        }
    }

    /// Returns the first due time that has neither run nor been skipped. `None` in a pause.
    #[must_use]
    pub fn pending_ms(&self) -> Option<u64> {
        if self.pause_reason.is_some() {
            return None;
        }
        self.next_due_ms
            .or_else(|| Some(self.queue.front()?.due.at_ms))
    }

    /// Returns the times that wait in a follower, the oldest first.
    pub fn queued(&self) -> impl Iterator<Item = Due> {
        self.queue.iter().map(|queued| queued.due)
    }

    /// Returns the time from which the pending run may start.
    pub(crate) fn ready_at_ms(&self) -> Option<u64> {
        let pending_ms = self.pending_ms()?;
        Some(
            self.queue
                .front()
                .map_or(pending_ms, |queued| queued.since_ms),
        )
    }

    /// Returns when the leader must start a run, or tell the owner that one is overdue.
    pub(crate) fn wake_at_ms(&self) -> Option<u64> {
        let ready_at_ms = self.ready_at_ms()?;
        let Some(active) = self.active else {
            // A queued run waits for no clock.
            return Some(self.next_due_ms.unwrap_or(0));
        };
        if active.has_notified || self.spec.job.notify.is_none() {
            return None;
        }
        Some(
            ready_at_ms
                .max(active.since_ms)
                .saturating_add(OVERDUE_AFTER_MS),
        )
    }

    /// Records the window of a scheduled run.
    pub(crate) fn note_window(&mut self, due: Due) {
        self.window_start_ms = self.window_start_ms.max(Some(due.at_ms));
        self.windows.push_back(due);
        if self.windows.len() > RUNS_KEPT_MAX {
            self.windows.pop_front();
        }
    }

    /// Lists a run. Skipped times in a row share an item, so that they don't displace the runs.
    fn list_run(&mut self, run: Run) {
        if let Some(last) = self.runs.back_mut()
            && last.state == RunState::Skipped
            && run.state == RunState::Skipped
            && last.reason == run.reason
        {
            last.due_ms = run.due_ms;
            last.skipped.last_ms = run.due_ms;
            last.skipped.count += run.skipped.count;
            last.skipped.has_more |= run.skipped.has_more;
            last.skipped.first_ms.extend(run.skipped.first_ms);
            last.skipped.first_ms.truncate(SKIPPED_LISTED_MAX);
            return;
        }
        self.runs.push_back(run);
        if self.runs.len() > RUNS_KEPT_MAX {
            self.runs.pop_front();
        }
    }
}

/// How many runs have ended in each way since the cluster began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RunCounts {
    pub succeeded: u64,
    pub failed: u64,
    pub cancelled: u64,
    pub refused: u64,
    pub skipped: u64,
}

/// What some schedules take of a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ScheduleUsage {
    pub(crate) count: usize,
    pub(crate) bytes: u64,
}

impl ScheduleUsage {
    fn include(&mut self, schedule: &Schedule) {
        self.count += 1;
        self.bytes += schedule.spec_bytes;
    }

    pub(crate) fn exclude(&mut self, schedule: &Schedule) {
        self.count -= 1;
        self.bytes -= schedule.spec_bytes;
    }
}

/// All schedules.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Schedules {
    by_name: BTreeMap<Arc<str>, Arc<Schedule>>,
    /// An index by [`Schedule::wake_at_ms`].
    wakes: BTreeSet<(u64, Arc<str>)>,
    /// An index: each followed name with the name of a follower.
    followers: BTreeSet<(Arc<str>, Arc<str>)>,
    /// An index: each kept upload with the name of its schedule.
    uploads: BTreeSet<(DatasetId, Arc<str>)>,
    usage: ScheduleUsage,
    usage_by_owner: BTreeMap<Name, ScheduleUsage>,
    /// The runs whose jobs are not forgotten. Workers can add details to a job, but not this.
    pub(crate) origins: BTreeMap<JobId, JobOrigin>,
    pub(crate) last_revision: u64,
    pub(crate) counts: RunCounts,
}

impl Schedules {
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<Schedule>> {
        self.by_name.get(name)
    }

    /// Returns a schedule to its owner or an admin.
    ///
    /// # Errors
    ///
    /// If there is none, or it belongs to somebody else.
    pub fn get_for(&self, caller: &Caller, name: &str) -> Result<&Arc<Schedule>, Rejection> {
        let schedule = self
            .get(name)
            .ok_or_else(|| Rejection::UnknownSchedule(name.to_owned()))?;
        if !caller.may_have(schedule.owner()) {
            return Err(not_yours(format!("schedule `{name}`")));
        }
        Ok(schedule)
    }

    /// Returns all schedules by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Schedule>> {
        self.by_name.values()
    }

    /// Returns the schedules that a caller may see, from the first name after `after` on.
    pub fn list_for(&self, caller: &Caller, after: &str) -> impl Iterator<Item = &Arc<Schedule>> {
        self.by_name
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded))
            .map(|(_, schedule)| schedule)
            .filter(|schedule| caller.may_have(schedule.owner()))
    }

    /// Returns the first time at which a schedule needs the leader.
    #[must_use]
    pub fn next_wake_ms(&self) -> Option<u64> {
        self.wakes.first().map(|(at_ms, _)| *at_ms)
    }

    /// Returns the schedules that need the leader now. It does not look at the others.
    pub fn awake(&self, now_ms: u64) -> impl Iterator<Item = &Arc<Schedule>> {
        self.wakes
            .iter()
            .take_while(move |(at_ms, _)| *at_ms <= now_ms)
            .filter_map(|(_, name)| self.get(name))
    }

    /// Returns a specification, then the one that it follows, and so on up to a cron line.
    pub fn chain<'s>(&'s self, spec: &'s ScheduleSpec) -> impl Iterator<Item = &'s ScheduleSpec> {
        std::iter::successors(Some(spec), |spec| match &spec.trigger {
            Trigger::Cron(_) => None,
            Trigger::After(name) => Some(self.get(name)?.spec.as_ref()),
        })
    }

    /// Returns a schedule, then the one that it follows, and so on up to a cron line.
    pub(crate) fn with_followed<'s>(
        &'s self,
        last: &'s Schedule,
    ) -> impl Iterator<Item = &'s Schedule> {
        std::iter::successors(Some(last), |schedule| {
            self.get(schedule.follows()?).map(Arc::as_ref)
        })
    }

    /// Returns the zone of a schedule; `None` for UTC.
    #[must_use]
    pub fn zone<'s>(&'s self, spec: &'s ScheduleSpec) -> Option<&'s str> {
        self.chain(spec).find_map(|spec| spec.zone.as_deref())
    }

    pub(crate) fn followers(&self, name: &str) -> Vec<Arc<str>> {
        let first: (Arc<str>, Arc<str>) = (name.into(), "".into());
        self.followers
            .range(first..)
            .take_while(|(followed, _)| **followed == *name)
            .map(|(_, follower)| Arc::clone(follower))
            .collect()
    }

    /// Returns a schedule and all that follow it, however far down.
    pub(crate) fn with_followers<'s>(&'s self, first: &'s Schedule) -> Vec<&'s Schedule> {
        let (mut all, mut waiting) = (Vec::new(), vec![first]);
        while let Some(schedule) = waiting.pop() {
            let names = self.followers(&schedule.spec.name);
            waiting.extend(
                names
                    .iter()
                    .filter_map(|name| self.get(name))
                    .map(Arc::as_ref),
            );
            all.push(schedule);
        }
        all
    }

    pub(crate) fn usage(&self) -> ScheduleUsage {
        self.usage
    }

    pub(crate) fn owner_usage(&self, owner: &Name) -> ScheduleUsage {
        self.usage_by_owner.get(owner).copied().unwrap_or_default()
    }

    /// Returns the schedule that keeps an upload for its runs.
    pub(crate) fn find_by_upload(&self, dataset: DatasetId) -> Option<&Arc<Schedule>> {
        let first: (DatasetId, Arc<str>) = (dataset, "".into());
        let (upload, name) = self.uploads.range(first..).next()?;
        self.get(name).filter(|_| *upload == dataset)
    }

    /// Adds a schedule whose name is free.
    pub(crate) fn insert(&mut self, schedule: Arc<Schedule>) {
        let name: Arc<str> = Arc::from(schedule.spec.name.as_str());
        if let Some(at_ms) = schedule.wake_at_ms() {
            self.wakes.insert((at_ms, Arc::clone(&name)));
        }
        if let Some(followed) = schedule.follows() {
            self.followers.insert((followed.into(), Arc::clone(&name)));
        }
        for upload in &schedule.uploads {
            self.uploads.insert((*upload, Arc::clone(&name)));
        }
        self.usage.include(&schedule);
        if let Some(owner) = schedule.owner() {
            self.usage_by_owner
                .entry(owner.clone())
                .or_default()
                .include(&schedule);
        }
        self.by_name.insert(name, schedule);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Schedule>> {
        let (name, schedule) = self.by_name.remove_entry(name)?;
        self.usage.exclude(&schedule);
        if let Some(owner) = schedule.owner()
            && let Some(usage) = self.usage_by_owner.get_mut(owner)
        {
            usage.exclude(&schedule);
            if usage.count == 0 {
                self.usage_by_owner.remove(owner);
            }
        }
        for upload in &schedule.uploads {
            self.uploads.remove(&(*upload, Arc::clone(&name)));
        }
        if let Some(at_ms) = schedule.wake_at_ms() {
            self.wakes.remove(&(at_ms, Arc::clone(&name)));
        }
        if let Some(followed) = schedule.follows() {
            self.followers.remove(&(followed.into(), name));
        }
        Some(schedule)
    }

    /// Changes a schedule, and the indexes with it.
    pub(crate) fn update<T>(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut Schedule) -> T,
    ) -> Option<T> {
        let mut schedule = self.remove(name)?;
        let result = change(Arc::make_mut(&mut schedule));
        self.insert(schedule);
        Some(result)
    }

    /// Pauses each schedule for which there is a reason, and returns their names. An earlier pause
    /// keeps its own reason.
    pub(crate) fn pause_where(
        &mut self,
        reason: impl Fn(&Schedule) -> Option<String>,
    ) -> Vec<Arc<str>> {
        let (names, reasons): (Vec<Arc<str>>, Vec<String>) = self
            .by_name
            .iter()
            .filter(|(_, schedule)| schedule.pause_reason.is_none())
            .filter_map(|(name, schedule)| Some((Arc::clone(name), reason(schedule)?)))
            .collect();
        for (name, reason) in names.iter().zip(reasons) {
            self.update(name, |schedule| schedule.pause_reason = Some(reason));
        }
        names
    }

    /// Returns true if a store has answered an earlier run of the schedule of this job.
    pub(crate) fn knows_store(&self, job: JobId, store: &str) -> bool {
        self.find_by_job(job)
            .is_some_and(|(schedule, _)| schedule.memory.stores.iter().any(|known| known == store))
    }

    /// Returns which run a job is, and the schedule that has that name now.
    pub(crate) fn find_by_job(&self, job: JobId) -> Option<(&Schedule, &JobOrigin)> {
        let origin = self.origins.get(&job)?;
        Some((self.get(&origin.schedule)?, origin))
    }

    /// Counts and lists a run, or gives a listed one its new state.
    pub(crate) fn record(&mut self, name: &str, run: Run) {
        match run.state {
            RunState::Queued | RunState::Running => {}
            RunState::Succeeded => self.counts.succeeded += 1,
            RunState::Failed => self.counts.failed += 1,
            RunState::Cancelled => self.counts.cancelled += 1,
            RunState::Refused => self.counts.refused += 1,
            RunState::Skipped => self.counts.skipped += run.skipped.count,
        }
        self.update(name, |schedule| {
            let mut listed = schedule.runs.iter_mut();
            match listed.find(|listed| listed.job.is_some() && listed.job == run.job) {
                Some(listed) => {
                    listed.state = run.state;
                    listed.reason = run.reason;
                }
                None => schedule.list_run(run),
            }
        });
    }

    /// Counts and lists due times that get no run, if there are any.
    pub(crate) fn record_skipped(&mut self, name: &str, skipped: SkippedTimes, reason: &str) {
        if skipped.count == 0 {
            return;
        }
        let run = Run {
            due_ms: skipped.last_ms,
            job: None,
            state: RunState::Skipped,
            reason: reason.to_owned(),
            is_manual: false,
            skipped,
        };
        self.record(name, run);
    }

    /// Returns true if the indexes agree with the schedules.
    pub(crate) fn is_indexed(&self) -> bool {
        let mut rebuilt = Self::default();
        for schedule in self.iter() {
            rebuilt.insert(Arc::clone(schedule));
        }
        rebuilt.wakes == self.wakes
            && rebuilt.followers == self.followers
            && rebuilt.uploads == self.uploads
            && rebuilt.usage == self.usage
            && rebuilt.usage_by_owner == self.usage_by_owner
    }
}
