//! Counts the slots that jobs could use now, for whoever starts and stops workers.
//!
//! Running tasks count, or the demand would read 0 under load. A task that another worker would not
//! help counts nothing. But only a worker can find out that such a wait is over, so one slot is
//! wanted whenever a job could not go on without it (L1).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::iter;

use vivat_shared::identity::Name;
use vivat_shared::job::HostIdentity;
use vivat_shared::resources::{CORES, Resources, SlotDemand};
use vivat_shared::secrets;

use crate::scheduler::{
    InputAvailability, LivenessView, has_resources, holding_up, input_availability,
    retry_availability,
};
use crate::state::{Active, Job, Objection, Phase, Reliance, State, StoreGate, Worker};

/// Maximum number of kinds of needs in a demand. Each becomes a series of a metric.
pub const DEMAND_ROWS_MAX: usize = 256;
/// So many idle maps of a job are checked for a missing input. They stand for the others.
const MAPS_CHECKED_MAX: usize = 1_024;

/// Returns the demand for each kind of needs. The first row is that without needs, and always
/// exists. `awaited` has the needs of commands that wait for a worker before they submit.
/// `departed` are the last workers that have left.
#[must_use]
pub fn slot_demand(
    state: &State,
    liveness: &LivenessView,
    age_ms: u64,
    awaited: &[Resources],
    departed: &[Worker],
) -> Vec<SlotDemand> {
    let age_ms = age_ms.max(state.age_ms);
    let mut rows = Rows {
        live: live_workers(state, liveness),
        departed,
        by_needs: BTreeMap::new(),
    };
    if let Some(plain) = rows.for_needs(Resources::default()) {
        plain.wants_one = must_notify(state, plain, age_ms);
    }

    let mut held_by_owner: BTreeMap<Option<&Name>, u64> = BTreeMap::new();
    for job in state.active.iter().filter_map(|id| state.job(*id)) {
        // Any worker can plan or commit, but one that is started for it should also run the tasks.
        let needs = job.current_step().map(Resources::from_step);
        if let Some(active) = job.active()
            && let Some(row) = rows.for_needs(needs.unwrap_or_default())
        {
            row.add_job(state, job, active, age_ms);
            *held_by_owner.entry(job.owner.as_ref()).or_default() += job.slots_held();
        }
    }
    for needs in awaited {
        if let Some(row) = rows.for_needs(needs.clone()) {
            row.wants_one = true;
        }
    }

    rows.by_needs
        .into_iter()
        .map(|(needs, row)| SlotDemand {
            needs,
            slots_wanted: row.slots_wanted(state, &held_by_owner),
            slots_live: row.live.iter().map(|worker| row.slots_on(worker)).sum(),
        })
        .collect()
}

/// Returns the workers that take new tasks.
fn live_workers<'a>(state: &'a State, liveness: &LivenessView) -> Vec<&'a Worker> {
    let observed = liveness.observed.clone();
    let observed = observed.with(Objection::HoldsUp, holding_up(state, liveness));
    let reliance = Reliance::new(state, &observed);
    state
        .workers()
        .filter(|worker| reliance.is_capacity(worker).is_ok())
        .collect()
}

/// Returns true if a notification is due or under way. It never has the needs of its job, because
/// it may have to tell that no such worker has come.
fn must_notify(state: &State, plain: &Row<'_>, age_ms: u64) -> bool {
    let mut owing = state.owed.iter().filter_map(|id| state.job(*id));
    owing.any(|job| {
        let Some(notice) = &job.notice else {
            return false;
        };
        let can_send =
            |worker: &Worker| worker.may_tell_of(job) && worker.has_secrets_to_notify(job);
        notice.running.is_some()
            || (notice.is_due(age_ms)
                && (plain.live.iter().copied().any(can_send)
                    || plain.is_worth_a_try(job, can_send)))
    })
}

struct Rows<'a> {
    live: Vec<&'a Worker>,
    departed: &'a [Worker],
    by_needs: BTreeMap<String, Row<'a>>,
}

impl<'a> Rows<'a> {
    /// Finds or adds a row. Returns `None` if there are too many.
    fn for_needs(&mut self, needs: Resources) -> Option<&mut Row<'a>> {
        let is_full = self.by_needs.len() >= DEMAND_ROWS_MAX;
        match self.by_needs.entry(needs.to_string()) {
            Entry::Occupied(known) => Some(known.into_mut()),
            Entry::Vacant(_) if is_full => None,
            Entry::Vacant(new) => {
                let mut live = self.live.clone();
                live.retain(|worker| has_resources(worker, &needs));
                let departed = self
                    .departed
                    .iter()
                    .filter(|worker| has_resources(worker, &needs))
                    .collect();
                Some(new.insert(Row {
                    needs,
                    live,
                    departed,
                    ..Row::default()
                }))
            }
        }
    }
}

/// The machine, the owner and the secrets of a job.
type Access<'a> = (Option<&'a HostIdentity>, Option<&'a Name>, Vec<String>);

/// The demand of the jobs with equal needs.
#[derive(Default)]
struct Row<'a> {
    needs: Resources,
    /// The live workers that have these resources.
    live: Vec<&'a Worker>,
    /// The workers that had these resources, and have left.
    departed: Vec<&'a Worker>,
    /// Whether a live one can work for such jobs. Asking each worker for each job would be slow.
    is_served: BTreeMap<Access<'a>, bool>,
    owners: BTreeMap<Option<&'a Name>, OwnerSlots>,
    /// True if at least one slot is wanted, whatever the tasks and the limits are.
    wants_one: bool,
}

#[derive(Default)]
struct OwnerSlots {
    /// Before the owner's limit is applied.
    wanted: u64,
    held: u64,
}

impl<'a> Row<'a> {
    fn slots_per_task(&self) -> u64 {
        self.needs.get(CORES).max(1)
    }

    /// Returns how many slots of a worker such tasks can fill: with one GPU, those of one task.
    fn slots_on(&self, worker: &Worker) -> u64 {
        let resources = Resources::from_labels(&worker.info.labels);
        let by_cores = u64::from(worker.info.slots) / self.slots_per_task();
        let tasks = self
            .needs
            .iter()
            .map(|(name, amount)| resources.get(name) / amount)
            .fold(by_cores, u64::min);
        tasks * self.slots_per_task()
    }

    fn add_job(&mut self, state: &State, job: &'a Job, active: &Active, age_ms: u64) {
        let (running, idle) = current_tasks(active);
        let mut ready = ready_tasks(state, job, active, idle, age_ms);
        if !self.has_access(job) {
            if ready > 0 && self.is_worth_a_try(job, |worker| worker.can_work_for(job)) {
                self.wants_one = true;
            }
            ready = 0;
        }
        let tasks_max = job.running_max().map_or(u64::MAX, |max| max.get().into());
        let tasks = (running + ready).min(tasks_max);
        let wanted = match active.phase {
            Phase::Plan => tasks,
            Phase::Work => tasks * self.slots_per_task(),
            Phase::Close | Phase::Commit => {
                // Finished work gets its result even if the owner's limit has fallen to 0.
                self.wants_one |= tasks > 0;
                tasks
            }
        };

        let slots = self.owners.entry(job.owner.as_ref()).or_default();
        slots.wanted += wanted;
        slots.held += job.slots_held();
    }

    /// Returns true if a new worker may suit a job that no live one suits.
    ///
    /// It probably lacks what the live ones lack. Without any, those that have left stand for it.
    /// Each job gets one new worker, because its secret may have been added just before it.
    fn is_worth_a_try(&self, job: &Job, suits: impl Fn(&Worker) -> bool) -> bool {
        let was_tried = self
            .departed
            .iter()
            .any(|worker| worker.registered_age_ms >= job.submitted_age_ms);
        self.live.is_empty() && (!was_tried || self.departed.iter().copied().any(suits))
    }

    /// Returns false if the job needs secrets or the files of a machine that no live worker has.
    fn has_access(&mut self, job: &'a Job) -> bool {
        let names = secrets::names(&job.spec);
        if job.host.is_none() && names.is_empty() {
            return true;
        }
        *self
            .is_served
            .entry((job.host.as_ref(), job.owner.as_ref(), names))
            .or_insert_with(|| self.live.iter().any(|worker| worker.can_work_for(job)))
    }

    /// Adds up the owners, each within its limit. Other rows use up a limit only with what they
    /// hold, or a job that waits for a GPU would keep its owner's other jobs without workers.
    fn slots_wanted(&self, state: &State, held_by_owner: &BTreeMap<Option<&Name>, u64>) -> u64 {
        let mut sum = 0;
        for (owner, slots) in &self.owners {
            let limit = state.owner_limits().slots_max(*owner).unwrap_or(u64::MAX);
            let held = held_by_owner.get(owner).copied().unwrap_or(0);
            let free = limit.saturating_sub(held);
            let usable = free - free % self.slots_per_task();
            sum += slots.wanted.min(slots.held.saturating_add(usable));
        }
        sum.max(u64::from(self.wants_one))
    }
}

/// Returns the numbers of running and of idle tasks. Reduces need no slot while maps are left.
fn current_tasks(active: &Active) -> (u64, u64) {
    let round = active.round();
    let counts = match active.phase {
        Phase::Plan => round.planning.counts(),
        Phase::Work if round.maps.all_completed() => active.reduce_counts(),
        Phase::Work => round.maps.counts(),
        Phase::Close => round.close.counts(),
        Phase::Commit => active.commit.counts(),
    };
    (counts.running.into(), counts.idle.into())
}

/// Returns how many of the idle tasks wait neither for a store nor for their input.
fn ready_tasks(state: &State, job: &Job, active: &Active, idle: u64, age_ms: u64) -> u64 {
    let wait = active.store_wait.as_ref();
    match wait.map_or(StoreGate::Open, |wait| wait.gate(age_ms)) {
        StoreGate::Closed | StoreGate::Trying => return 0,
        // The try stays due until a worker has come.
        StoreGate::OneTry => return idle.min(1),
        StoreGate::Open => {}
    }
    if active.phase == Phase::Work && !active.round().maps.all_completed() {
        return readable_maps(state, job, active, idle, age_ms);
    }
    match retry_availability(state, job, age_ms) {
        InputAvailability::Here | InputAvailability::Elsewhere => idle,
        InputAvailability::Away => 0,
        // One task must run, to fail the job or have it planned again.
        InputAvailability::Gone => idle.min(1),
    }
}

/// Returns how many of the idle maps have their input. One more is enough to fail the job.
fn readable_maps(state: &State, job: &Job, active: &Active, idle: u64, age_ms: u64) -> u64 {
    let maps = &active.round().maps;
    let indexes = iter::successors(maps.next_idle(0), |index| maps.next_idle(index + 1));
    let mut checked = 0_u64;
    let mut readable = 0_u64;
    let mut is_any_gone = false;
    for index in indexes.take(MAPS_CHECKED_MAX) {
        checked += 1;
        match input_availability(state, job, index, age_ms) {
            InputAvailability::Here | InputAvailability::Elsewhere => readable += 1,
            InputAvailability::Away => {}
            InputAvailability::Gone => is_any_gone = true,
        }
    }
    idle * readable / checked.max(1) + u64::from(is_any_gone)
}
