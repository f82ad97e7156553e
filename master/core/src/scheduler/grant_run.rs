//! One run of the scheduler: what room the workers have left, and what was granted in this run.

use std::collections::{BTreeMap, BTreeSet};

use vivat_shared::compat::Figures;
use vivat_shared::ids::{JobId, TaskId, TaskKind};

use super::LivenessView;
use super::candidates::{Candidates, by_policy};
use super::capacity::{Capacities, TaskRequest};
use super::input_availability::{InputAvailability, input_availability, retry_availability};
use super::large_tasks::awaits_several_slots;
use super::locality::{PassedOver, has_waited, holders};
use super::permission::suits;
use super::restoring::awaited_holder;
use super::second_opinion::avoided;
use super::turns::Turns;
use crate::command::Grant;
use crate::state::running_limit::{GrantBudget, owner_slots_max};
use crate::state::{Active, Job, Lane, Phase, State, StoreGate, TaskTable};

/// How many idle tasks a job's turn may skip because they must wait or have failed somewhere.
const STEPS_OVER_MAX: u32 = 64;
/// How many idle maps a job's turn may skip because their input is only on lost workers. One worker
/// may have been the only holder of thousands of blocks.
const AWAY_MAX: u32 = 4_096;

/// How much of a job's work a worker may prefetch, estimated from the median task duration. This
/// covers an election and the poll that follows it.
const AHEAD_MS: u64 = 2_000;

/// This run's cursors and limits for one job.
#[derive(Default)]
struct Progress {
    next_map: u32,
    passed_over: PassedOver,
    /// `None` before the first reduce is placed.
    next_reduce: Option<TaskId>,
    /// Maximum number of maps and reduces of the round that one pull may get.
    maps_share: u32,
    reduces_share: u32,
    /// Maximum number of maps and reduces of the round that a worker may hold for each of its
    /// slots.
    maps_per_slot: u32,
    reduces_per_slot: u32,
}

pub(super) struct GrantRun<'a> {
    state: &'a State,
    liveness: &'a LivenessView,
    capacities: Capacities<'a>,
    candidates: BTreeMap<(JobId, TaskKind), Candidates>,
    progress: BTreeMap<JobId, Progress>,
    grants: Vec<Grant>,
    budget: GrantBudget<'a>,
    /// Jobs whose control task was placed.
    controlled: BTreeSet<JobId>,
    age_ms: u64,
    limit: usize,
}

impl<'a> GrantRun<'a> {
    pub(super) fn open(
        state: &'a State,
        liveness: &'a LivenessView,
        age_ms: u64,
        limit: usize,
    ) -> Self {
        Self {
            state,
            liveness,
            capacities: Capacities::open(state, liveness),
            candidates: BTreeMap::new(),
            progress: BTreeMap::new(),
            grants: Vec::new(),
            budget: GrantBudget::new(state),
            controlled: BTreeSet::new(),
            age_ms: age_ms.max(state.age_ms),
            limit,
        }
    }

    pub(super) fn into_grants(self) -> Vec<Grant> {
        self.grants
    }

    /// Lets the jobs of a lane take turns until nothing more can be placed.
    pub(super) fn fill(&mut self, lane: Lane) {
        let mut turns = Turns::new(self.state, lane, &self.liveness.last_turns);
        let mut inputs = BTreeMap::new();
        while self.has_room(lane) {
            let had_turn =
                turns.give(
                    |job| match inputs.entry(job).or_insert_with(|| self.input_of(job)) {
                        InputAvailability::Here | InputAvailability::Elsewhere => {
                            self.place_one(job)
                        }
                        InputAvailability::Away | InputAvailability::Gone => false,
                    },
                );
            if !had_turn {
                break;
            }
        }

        // These tasks will probably be handed back or fail, so they get only the room that is left.
        for (job, input) in inputs {
            if input == InputAvailability::Gone && self.has_room(lane) {
                self.place_one(job);
            }
        }
    }

    fn has_room(&self, lane: Lane) -> bool {
        self.grants.len() < self.limit && self.capacities.have_room(lane)
    }

    fn input_of(&self, job: JobId) -> InputAvailability {
        self.state
            .job(job)
            .map_or(InputAvailability::Elsewhere, |job| {
                retry_availability(self.state, job, self.age_ms)
            })
    }

    /// Places notifications about jobs' ends on free control slots. Running jobs get these slots
    /// first.
    pub(super) fn place_notifications(&mut self) {
        for id in &self.state.owed {
            let due = self.state.job(*id).and_then(|job| {
                let notice = job.notice.as_ref()?;
                notice.is_due(self.age_ms).then_some((job, notice))
            });
            let Some((job, notice)) = due else {
                continue;
            };
            if self.grants.len() >= self.limit || !self.capacities.have_room(Lane::Control) {
                return;
            }
            self.place(&TaskRequest {
                job,
                task: notice.task(*id),
                avoided: Vec::new(),
                preferred: None,
                share: None,
                per_slot: 1,
                early: false,
            });
        }
    }

    /// Places the next task of a job. Returns false if there is none that can be placed.
    fn place_one(&mut self, id: JobId) -> bool {
        let Some((job, active)) = self
            .state
            .job(id)
            .and_then(|job| Some((job, job.active()?)))
        else {
            return false;
        };
        let gate = active.store_wait.as_ref();
        match gate.map_or(StoreGate::Open, |wait| wait.gate(self.age_ms)) {
            StoreGate::Open => {}
            StoreGate::OneTry if active.phase == Phase::Work => return self.place_try(job, active),
            StoreGate::OneTry => {}
            StoreGate::Closed | StoreGate::Trying => return false,
        }
        let task = |kind| TaskId::control(active.round().id, kind);
        match active.phase {
            Phase::Plan => self.place_control(job, active, task(TaskKind::Plan)),
            Phase::Close => self.place_control(job, active, task(TaskKind::Close)),
            Phase::Commit => self.place_control(job, active, task(TaskKind::Commit)),
            Phase::Work if awaits_several_slots(self.state, &self.budget, job) => {
                self.budget.reserve(job);
                false
            }
            Phase::Work => {
                if self.is_below_limit(job, TaskKind::Map) && self.place_map(job, active) {
                    return true;
                }
                self.is_below_limit(job, TaskKind::Reduce)
                    && self.may_fetch(job, active)
                    && self.place_reduce(job, active)
            }
        }
    }

    /// Places the one task that tries a store. A reduce that waits for maps would try nothing.
    fn place_try(&mut self, job: &'a Job, active: &'a Active) -> bool {
        if active.round().maps.all_completed() {
            self.budget.chosen(job, TaskKind::Reduce) == 0
                && self.is_below_limit(job, TaskKind::Reduce)
                && self.place_reduce(job, active)
        } else {
            self.budget.chosen(job, TaskKind::Map) == 0
                && self.is_below_limit(job, TaskKind::Map)
                && self.place_map(job, active)
        }
    }

    /// Returns true if the limits allow another task, after what this run has placed.
    fn is_below_limit(&self, job: &Job, kind: TaskKind) -> bool {
        self.budget.tasks_left(job, kind) > 0
    }

    pub(super) fn place_control(&mut self, job: &'a Job, active: &'a Active, task: TaskId) -> bool {
        // A job has one control task at a time. In the job's second turn it is already placed.
        if self.controlled.contains(&job.id) {
            return false;
        }
        let placed = self.place(&TaskRequest {
            job,
            task,
            avoided: avoided(active, task),
            preferred: None,
            share: None,
            per_slot: 1,
            early: false,
        });
        if placed {
            self.controlled.insert(job.id);
        }
        placed
    }

    /// Places a map on a worker that has its block. Failing that, places a map that has waited long
    /// enough for a holder, or that has no holder to wait for.
    fn place_map(&mut self, job: &'a Job, active: &'a Active) -> bool {
        let mut progress = self.take_progress(job, active);
        let placed = self.place_next_map(job, active, &mut progress)
            || self.place_passed_over(job, active, &mut progress);
        self.progress.insert(job.id, progress);
        placed
    }

    fn place_next_map(
        &mut self,
        job: &'a Job,
        active: &'a Active,
        progress: &mut Progress,
    ) -> bool {
        let maps = &active.round().maps;
        let (mut steps, mut away) = (0, 0);
        while steps < STEPS_OVER_MAX && away < AWAY_MAX && !progress.passed_over.is_full() {
            let Some(index) = maps.next_idle(progress.next_map) else {
                break;
            };
            if awaited_holder(self.state, self.liveness, maps, index, self.age_ms).is_some() {
                steps += 1;
                progress.next_map = index + 1;
                continue;
            }
            if self.is_away(job, index) {
                away += 1;
                progress.next_map = index + 1;
                continue;
            }
            let want = want_map(job, active, index, progress);
            let holders = self.live_holders(&want);
            if !holders.is_empty() {
                progress.next_map = index + 1;
                if self.place_among(&want, &holders) {
                    return true;
                }
                progress.passed_over.push(index);
                continue;
            }
            let placed = self.place(&want);
            // If a task that has not failed anywhere finds no room, no other task will.
            if !placed && want.avoided.is_empty() {
                break;
            }
            steps += 1;
            progress.next_map = index + 1;
            if placed {
                return true;
            }
        }
        false
    }

    /// If the job has waited long enough, lets any worker take the first map that was passed over.
    fn place_passed_over(
        &mut self,
        job: &'a Job,
        active: &'a Active,
        progress: &mut Progress,
    ) -> bool {
        let Some(first) = progress.passed_over.first() else {
            return false;
        };
        let want = want_map(job, active, first, progress);
        let placed = has_waited(active, self.age_ms) && self.place(&want);
        if placed {
            progress.passed_over.pop();
        }
        placed
    }

    /// Returns true if some input of a map is only on lost workers that may still return.
    fn is_away(&self, job: &Job, index: u32) -> bool {
        let any_lost = !self.state.lost.is_empty();
        any_lost
            && input_availability(self.state, job, index, self.age_ms) == InputAvailability::Away
    }

    /// Returns the indexes of the workers that have a map's block and could run it, including busy
    /// ones.
    fn live_holders(&self, want: &TaskRequest<'_>) -> Vec<usize> {
        let is_overruled = |holder| {
            let active = want.job.active();
            active.is_some_and(|active| active.opinions.overruled.contains(holder))
        };
        holders(self.state, want.job, want.task.index)
            .iter()
            .filter(|holder| !want.avoided.contains(holder) && !is_overruled(*holder))
            .filter_map(|holder| self.capacities.position(*holder))
            .filter(|&at| !self.capacities.is_last_resort(at))
            .filter(|&at| {
                suits(
                    self.capacities.state,
                    self.capacities.worker(at),
                    want.job,
                    want.task,
                )
            })
            .collect()
    }

    /// Returns true if the round's reduces may be granted, after what this run has placed.
    fn may_fetch(&self, job: &Job, active: &Active) -> bool {
        let placed = self.budget.chosen(job, TaskKind::Map);
        active.round().may_fetch_after(placed)
    }

    fn place_reduce(&mut self, job: &'a Job, active: &'a Active) -> bool {
        let mut progress = self.take_progress(job, active);
        let first = TaskId {
            round: active.round().id,
            kind: TaskKind::Reduce,
            index: 0,
        };
        let mut placed = false;
        for _ in 0..STEPS_OVER_MAX {
            let from = progress.next_reduce.unwrap_or(first);
            let Some((round, task)) = active.next_idle_reduce(from) else {
                break;
            };
            let want = TaskRequest {
                job,
                task,
                avoided: avoided(active, task),
                preferred: round.preferred.get(&task.index).copied(),
                share: Some(progress.reduces_share),
                per_slot: progress.reduces_per_slot,
                early: !round.maps.all_completed(),
            };
            placed = self.place(&want);
            // If a task that has not failed anywhere finds no room, no other task will.
            if !placed && want.avoided.is_empty() {
                break;
            }
            progress.next_reduce = Some(TaskId {
                index: task.index + 1,
                ..task
            });
            if placed {
                break;
            }
        }
        self.progress.insert(job.id, progress);
        placed
    }

    /// Takes a job's entry out of `self.progress`. The caller must put it back.
    fn take_progress(&mut self, job: &Job, active: &Active) -> Progress {
        if let Some(progress) = self.progress.remove(&job.id) {
            return progress;
        }
        let map = TaskId {
            round: active.round().id,
            kind: TaskKind::Map,
            index: 0,
        };
        let maps = active.round().maps.counts();
        let reduces = active.reduce_counts();
        // Spread the idle tasks over two pulls per worker. Stop counting workers once each pull
        // would get only one task, because more workers would not change the share.
        let enough = maps.idle.max(reduces.idle);
        let mut permits = self.capacities.permits(job, map);
        let workers = (0..self.capacities.len())
            .filter(|&at| self.capacities.worker(at).can_work_for(job) && permits(at))
            .take(enough.div_ceil(2) as usize)
            .count();
        let pulls = u32::try_from(workers).unwrap_or(u32::MAX).max(1) * 2;
        let share = |idle: u32| idle.div_ceil(pulls).max(1);
        let round = active.round_to_grant();
        Progress {
            maps_share: share(maps.idle),
            reduces_share: share(reduces.idle),
            maps_per_slot: per_slot(self.state, job, &round.maps, TaskKind::Map),
            reduces_per_slot: per_slot(self.state, job, &round.reduces, TaskKind::Reduce),
            ..Progress::default()
        }
    }

    /// Places a task on the worker that suits it best.
    fn place(&mut self, want: &TaskRequest<'a>) -> bool {
        let candidates = self
            .candidates
            .entry((want.job.id, want.task.kind))
            .or_insert_with(|| Candidates::find(&self.capacities, want));
        let chosen = candidates.choose(&self.capacities, want);
        self.grant(want, chosen)
    }

    /// Places a task on one of these workers, as the job's policy decides.
    fn place_among(&mut self, want: &TaskRequest<'a>, workers: &[usize]) -> bool {
        let fits = |at: &usize| self.capacities.has_place(*at, want);
        let fitting: Vec<usize> = workers.iter().copied().filter(fits).collect();
        let chosen = by_policy(&self.capacities, want, &fitting);
        self.grant(want, chosen)
    }

    /// Grants a task to the worker that was chosen. Returns false if there is none.
    fn grant(&mut self, want: &TaskRequest<'a>, chosen: Option<usize>) -> bool {
        let Some(at) = chosen else {
            return false;
        };
        self.capacities.take_place(at, want);
        self.budget.spend(want.job, want.task.kind);
        self.grants.push(Grant {
            task: want.task,
            worker: self.capacities.worker(at).current(),
            backup: false,
        });
        true
    }
}

fn want_map<'a>(job: &'a Job, active: &Active, index: u32, progress: &Progress) -> TaskRequest<'a> {
    let task = TaskId {
        round: active.round().id,
        kind: TaskKind::Map,
        index,
    };
    TaskRequest {
        job,
        task,
        avoided: avoided(active, task),
        preferred: None,
        share: Some(progress.maps_share),
        per_slot: progress.maps_per_slot,
        early: false,
    }
}

/// Returns how many tasks a worker may hold for each slot: one running, and the rest prefetched.
/// Until a task of the round is done, their duration is unknown and only one is prefetched.
///
/// Both estimates of the duration are too high, so the lower one is used. The table's times include
/// queueing on the worker. The job's elapsed time has only run time, but includes earlier rounds.
fn per_slot(state: &State, job: &Job, table: &TaskTable, kind: TaskKind) -> u32 {
    // An attempt in a queue would use up a limit, and do nothing.
    if job.running_max().is_some() || owner_slots_max(state, job).is_some() {
        return 1;
    }

    let ahead = match table.median_ms() {
        None => 1,
        Some(held_ms) => {
            let ran_us = Figures(&job.counters).elapsed_us(kind).unwrap_or(u64::MAX);
            let ran_ms = ran_us / 1_000 / u64::from(table.counts().completed.max(1));
            AHEAD_MS / held_ms.min(ran_ms).max(1)
        }
    };
    u32::try_from(1 + ahead.max(1)).unwrap_or(u32::MAX)
}
