//! Explains why a job waits. A job never waits without a reason (L6). The reason comes from a
//! closed list, and `explain` shows each constraint with its numbers.

use vivat_shared::ids::{JobId, TaskId, TaskKind, WorkerId};
use vivat_shared::permission::{RULES, is_safe};
use vivat_shared::resources::Resources;
use vivat_shared::secrets;
use vivat_shared::settings::HOURS_LABEL;
use vivat_shared::shown::shown;
use vivat_shared::view::WaitReason;

use super::{faults, owner_limits};
use crate::limits::RETURN_WAIT_MS;
use crate::scheduler::{
    InputAvailability, LivenessView, WorkerLiveness, avoided, awaited_holder, best_witnesses,
    has_resources, holders, input_availability, large_enough, missing_holders, permits_for_job,
    retry_availability, settings_for, trial_tasks_left,
};
use crate::state::running_limit::owner_slots_max;
use crate::state::{
    Active, Job, Objection, Occasion, Phase, Reliance, State, Worker, shortage_of, turn_of,
};

/// Maximum number of off-hours workers that an explanation names.
const RESTING_NAMED_MAX: usize = 5;

/// Returns why the next attempt of a job is not running, or that its last ones have stalled. `None`
/// if the job has ended, if all its tasks run, if its own attempts occupy the slots, or if there is
/// room and the scheduler is about to use it.
#[must_use]
pub fn wait_reason(state: &State, job: JobId, liveness: &LivenessView) -> Option<WaitReason> {
    let job = state.job(job)?;
    let active = job.active()?;
    if faults::waits_for_store(state, active) {
        return Some(WaitReason::StoreAway);
    }
    let Some(next) = next_task(state, job, active) else {
        return faults::has_stalled_task(job, active, liveness).then_some(WaitReason::Stalled);
    };
    let reason = reason_of(state, job, active, next, liveness)?;
    let is_passing = matches!(reason, WaitReason::SlotsBusy | WaitReason::RunningLimit)
        || (reason == WaitReason::OwnerLimit && !owner_limits::never_fits(state, job));
    let is_working = active.running > 0 && is_passing;
    (!is_working).then_some(reason)
}

/// Returns the limit that holds back a job's next task. [`wait_reason`] does not report it while
/// other tasks of the job run.
#[must_use]
pub fn reached_limit(state: &State, job: JobId) -> Option<WaitReason> {
    let job = state.job(job)?;
    limit_on(state, job, next_task(state, job, job.active()?)?)
}

/// Returns one line for each constraint on the next attempt. Empty if the job is unknown.
#[must_use]
pub fn explain(state: &State, job: JobId, liveness: &LivenessView) -> Vec<String> {
    let Some(job) = state.job(job) else {
        return Vec::new();
    };
    let Some(active) = job.active() else {
        return vec![format!("{} has ended and waits for nothing", job.id)];
    };
    let mut lines = faults::explain(state, job, active, liveness);
    if faults::waits_for_store(state, active) {
        lines.push(format!("reason: {}", WaitReason::StoreAway.word()));
    } else if let Some(next) = next_task(state, job, active) {
        lines.extend(explain_next(state, job, active, next, liveness));
    } else {
        lines.push(format!(
            "no task of {} is idle; granted attempts: {}",
            job.id, active.running
        ));
    }
    lines
}

/// Returns one line for each constraint on the task that would be placed next.
fn explain_next(
    state: &State,
    job: &Job,
    active: &Active,
    next: TaskId,
    liveness: &LivenessView,
) -> Vec<String> {
    let funnel = Funnel::new(state, job, active, next, liveness);
    // Control tasks and other tasks have separate slots and separate queues.
    let own = turn_of(job);
    let before = state
        .owners
        .turns(&job.owner)
        .filter(|turn| own.is_some_and(|own| turn.lane == own.lane && **turn < own))
        .count();
    let mut lines = vec![
        format!("next task: {next}"),
        format!("workers registered and alive: {}", funnel.live.len()),
    ];
    if let Some(host) = &job.host {
        let seeing = funnel.seeing.len();
        lines.push(format!(
            "of those on the job's machine ({}): {seeing}",
            host.0
        ));
    }
    lines.push(format!("of those not draining: {}", funnel.not_draining));
    lines.extend(funnel.secrets.clone());
    let needs = Resources::for_task(&job.spec, next);
    if !needs.is_empty() {
        let count = funnel.accepting.len();
        lines.push(format!("of those that have {needs} (--needs): {count}"));
    }
    lines.extend(funnel.settings.clone());
    if !funnel.avoided.is_empty() {
        let avoided: Vec<String> = funnel.avoided.iter().map(WorkerId::to_string).collect();
        lines.push(format!(
            "of those on which it has not failed or crashed: {} (it has on {})",
            funnel.open.len(),
            avoided.join(", ")
        ));
    }
    if let Some((kind, bytes)) = shortage_of(state, job, next) {
        lines.push(format!(
            "it needs a worker with more than {bytes} bytes {kind}"
        ));
    }
    lines.extend(funnel.hours());
    lines.push(format!("of those with room now: {}", funnel.with_room));
    let away = is_away(state, job, next);
    lines.extend(local_input(state, job, next).filter(|_| !away));
    let whose = job.owner.as_ref();
    let whose = whose.map_or_else(String::new, |owner| format!(" of {owner}"));
    lines.push(format!("jobs{whose} that come before it: {before}"));
    lines.extend(needs_after_plan(job, next));
    lines.extend(running_limit(job, active));
    lines.extend(owner_limits::explain(state, job, next));
    lines.extend(higher_priorities(state, job));
    lines.extend(away.then(|| return_wait(state, job, active, next)));
    let awaited = awaited(state, active, next, liveness);
    lines.extend(awaited.map(|it| format!("it ran on {it}, which may return with its output")));
    lines.push(match reason_of(state, job, active, next, liveness) {
        Some(reason) => format!("reason: {}", reason.word()),
        None if active.running > 0 => "a worker has room, in a slot or in its queue".to_owned(),
        None => "a worker has room: the task is about to start".to_owned(),
    });
    lines
}

/// Says what the tasks after a plan need. The plan itself runs on a worker without that.
fn needs_after_plan(job: &Job, next: TaskId) -> Option<String> {
    let needs = Resources::from_step(job.spec.steps.get(usize::from(next.round.step))?);
    (next.kind == TaskKind::Plan && !needs.is_empty())
        .then(|| format!("after the plan, its tasks need a worker that has {needs} (--needs)"))
}

/// Says how much of its own limit a job uses.
fn running_limit(job: &Job, active: &Active) -> Option<String> {
    let (running, limit) = (active.running, job.running_max()?);
    Some(format!(
        "attempts granted: {running} of {limit} (--max-running)"
    ))
}

/// Says how many jobs of other owners come first because of their priority.
fn higher_priorities(state: &State, job: &Job) -> Option<String> {
    let priority = job.spec.priority;
    let active = state.active.iter().filter_map(|id| state.job(*id));
    let count = active
        .filter(|it| it.owner != job.owner && it.spec.priority > priority)
        .count();
    (count > 0)
        .then(|| format!("jobs of other owners with a priority above its {priority}: {count}"))
}

/// Returns why a task is not granted, even if the job's own attempts occupy the slots.
fn reason_of(
    state: &State,
    job: &Job,
    active: &Active,
    next: TaskId,
    liveness: &LivenessView,
) -> Option<WaitReason> {
    if is_away(state, job, next) {
        return Some(WaitReason::InputAway);
    }
    let awaits = || awaited(state, active, next, liveness).map(|_| WaitReason::InputAway);
    limit_on(state, job, next)
        .or_else(|| unmet(state, job, active, next, liveness))
        .or_else(awaits)
}

/// Returns the limit that holds back a task: that of its job, or that of the job's owner.
fn limit_on(state: &State, job: &Job, next: TaskId) -> Option<WaitReason> {
    if job.grants_left(next.kind) == 0 {
        return Some(WaitReason::RunningLimit);
    }
    owner_limits::holds_back(state, job, next).then_some(WaitReason::OwnerLimit)
}

/// Says which workers have the input of a map, if it is in blocks.
fn local_input(state: &State, job: &Job, next: TaskId) -> Option<String> {
    if next.kind != TaskKind::Map {
        return None;
    }
    let holders = holders(state, job, next.index).iter();
    let holders: Vec<String> = holders.map(WorkerId::to_string).collect();
    let holders = holders.join(", ");
    (!holders.is_empty())
        .then(|| format!("its input is on {holders}: it may wait a few seconds for a slot there"))
}

/// Returns true if some input of a task is only on lost workers that may still return.
fn is_away(state: &State, job: &Job, next: TaskId) -> bool {
    let input = if next.kind == TaskKind::Map {
        input_availability(state, job, next.index, state.age_ms)
    } else {
        retry_availability(state, job, state.age_ms)
    };
    input == InputAvailability::Away
}

/// Returns the worker whose return a finished map waits for, before it runs again.
fn awaited(
    state: &State,
    active: &Active,
    next: TaskId,
    liveness: &LivenessView,
) -> Option<WorkerId> {
    let maps = (next.kind == TaskKind::Map).then_some(&active.round().maps)?;
    awaited_holder(state, liveness, maps, next.index, state.age_ms)
}

/// Says which input a task waits for, and which lost workers have it.
fn return_wait(state: &State, job: &Job, active: &Active, next: TaskId) -> String {
    let seconds = RETURN_WAIT_MS / 1_000;
    if next.kind != TaskKind::Map {
        return format!("some input is only on lost workers, which have {seconds} s to return");
    }
    let input = active.round().input_range(next.index);
    let input = input.map_or_else(|| "its input".to_owned(), |input| input.path);
    let workers = missing_holders(state, job, next.index);
    let workers: Vec<String> = workers.iter().map(WorkerId::to_string).collect();
    format!(
        "some of {} is only on lost workers ({}), which have {seconds} s to return",
        shown(&input),
        workers.join(", ")
    )
}

/// Returns the task that the scheduler would place next.
fn next_task(state: &State, job: &Job, active: &Active) -> Option<TaskId> {
    let round = active.round_to_grant();
    let (kind, index) = match active.phase {
        Phase::Plan => (TaskKind::Plan, round.planning.next_idle(0)?),
        Phase::Close => (TaskKind::Close, round.close.next_idle(0)?),
        Phase::Commit => (TaskKind::Commit, active.commit.next_idle(0)?),
        Phase::Work => match round.maps.next_idle(0) {
            Some(index) => (TaskKind::Map, index),
            // Under an owner's limit, reduces start after the last map.
            None if !round.maps.all_completed() && owner_slots_max(state, job).is_some() => {
                return None;
            }
            None if round.may_fetch() => (TaskKind::Reduce, round.reduces.next_idle(0)?),
            None => return None,
        },
    };
    Some(TaskId {
        round: round.id,
        kind,
        index,
    })
}

/// Returns the first constraint that no worker satisfies. Each check stops at the first worker that
/// passes, so this is cheap enough to call for every job in a list.
fn unmet(
    state: &State,
    job: &Job,
    active: &Active,
    next: TaskId,
    liveness: &LivenessView,
) -> Option<WaitReason> {
    let is_live = |worker: &&Worker| liveness.get(worker).is_some();
    let sees = |worker: &&Worker| is_live(worker) && worker.can_read_for(job);
    let reliance = liveness.reliance(state);
    let would_run = |worker: &Worker, occasion| reliance.would_run(worker, occasion).is_ok();
    let works = |worker: &&Worker| sees(worker) && would_run(worker, Occasion::LastResort);
    let needs = Resources::for_task(&job.spec, next);
    let has_secrets = |worker: &&Worker| works(worker) && worker.has_secrets_for(job);
    let fits = |worker: &&Worker| has_secrets(worker) && has_resources(worker, &needs);
    let accepts = |worker: &&Worker| fits(worker) && is_safe(&worker.info.labels, &job.spec, next);
    let accepting = || state.workers().filter(accepts);
    if !state.workers().any(|worker| is_live(&worker)) {
        return Some(WaitReason::NoWorkers);
    }
    if !state.workers().any(|worker| sees(&worker)) {
        return Some(WaitReason::NoWorkerSeesPaths);
    }
    if !state.workers().any(|worker| works(&worker)) {
        return Some(WaitReason::AllDraining);
    }
    if !state.workers().any(|worker| has_secrets(&worker)) {
        return Some(WaitReason::NoSecrets);
    }
    if !state.workers().any(|worker| fits(&worker)) {
        return Some(WaitReason::NoResources);
    }
    if accepting().next().is_none() {
        return Some(WaitReason::WorkersTooOld);
    }
    // If no worker permits the task, one gets it anyway and refuses it.
    let any_permits = accepting().any(|worker| permits_for_job(state, worker, job, next));
    let eligible = |worker: &Worker| !any_permits || permits_for_job(state, worker, job, next);
    let avoided = avoided(active, next);
    let is_avoided = |worker: &Worker| avoided.contains(&worker.id);
    let has_trusted =
        accepting().any(|worker| eligible(worker) && would_run(worker, Occasion::Later));
    let is_trusted =
        |worker: &Worker| eligible(worker) && (!has_trusted || would_run(worker, Occasion::Later));
    let spare = accepting()
        .any(|worker| is_trusted(worker) && !is_avoided(worker) && !rests(reliance, worker));
    let trusted = || accepting().filter(|worker| is_trusted(worker));
    let awaited = large_enough(state, liveness, job, next)
        .or_else(|| best_witnesses(state, liveness, job, next, trusted()));
    let open = |worker: &Worker| match &awaited {
        Some(awaited) => awaited.iter().any(|other| other.id == worker.id),
        None => is_trusted(worker) && !(spare && is_avoided(worker)),
    };
    let has_room = |seen: &WorkerLiveness| {
        if next.kind.is_control() {
            seen.control_free
        } else {
            seen.want > 0
        }
    };
    let with_room = || {
        let seen = liveness.workers.iter();
        let with_room = seen.filter(move |(_, seen)| has_room(seen));
        let workers = with_room.filter_map(move |(worker, _)| state.worker(*worker));
        workers
            .filter(accepts)
            .filter(move |worker| trial_tasks_left(state, reliance, worker) > 0)
    };
    if with_room().any(open) {
        return None;
    }
    if accepting().all(|worker| rests(reliance, worker) || !open(worker)) {
        Some(WaitReason::OutsideHours)
    } else if with_room().any(|worker| would_run(worker, Occasion::Later)) {
        Some(WaitReason::WorkersExcluded)
    } else {
        Some(WaitReason::SlotsBusy)
    }
}

fn rests(reliance: Reliance<'_>, worker: &Worker) -> bool {
    reliance.would_run(worker, Occasion::Now) == Err(Objection::Resting)
}

/// Keeps the workers that have a job's secrets, and says how many are left after each. A secret of
/// other owners counts as missing, so that nobody can probe for names.
fn retain_with_secrets(workers: &mut Vec<(&Worker, WorkerLiveness)>, job: &Job) -> Vec<String> {
    let owner = job.owner.as_ref();
    let whom = owner.map_or("all owners", |owner| owner.as_str());
    let mut lines = Vec::new();
    for name in secrets::names(&job.spec) {
        workers.retain(|(worker, _)| worker.secrets().offers(&name, owner));
        let left = workers.len();
        lines.push(format!(
            "of those that have the secret {name} for {whom} (--secrets): {left}"
        ));
    }
    lines
}

/// The workers that are left after each constraint.
struct Funnel<'a> {
    live: Vec<(&'a Worker, WorkerLiveness)>,
    seeing: Vec<(&'a Worker, WorkerLiveness)>,
    not_draining: usize,
    /// A line for each secret of the job.
    secrets: Vec<String>,
    /// The workers that are not draining, and have the secrets and what the task needs.
    accepting: Vec<(&'a Worker, WorkerLiveness)>,
    /// A line for each rule that leaves out some of the accepting workers.
    settings: Vec<String>,
    /// The permitting workers on which the task has not failed, or all permitting workers if it has
    /// failed on each. If no worker permits the task, they are chosen from `accepting` instead.
    open: Vec<(&'a Worker, WorkerLiveness)>,
    avoided: Vec<WorkerId>,
    /// The `open` workers that take no work at this time of the day.
    resting: Vec<&'a Worker>,
    with_room: usize,
}

impl<'a> Funnel<'a> {
    fn new(
        state: &'a State,
        job: &Job,
        active: &Active,
        next: TaskId,
        liveness: &LivenessView,
    ) -> Self {
        let pass = |workers: &[(&'a Worker, WorkerLiveness)], keep: &dyn Fn(&Worker) -> bool| {
            let kept = workers.iter().filter(|(worker, _)| keep(worker));
            kept.copied().collect::<Vec<_>>()
        };
        let live: Vec<_> = state
            .workers()
            .filter_map(|worker| Some((worker, liveness.get(worker)?)))
            .collect();
        let reliance = liveness.reliance(state);
        let seeing = pass(&live, &|worker| worker.can_read_for(job));
        let not_draining = pass(&seeing, &|worker| reliance.takes_work(worker));
        let needs = Resources::for_task(&job.spec, next);
        let mut with_secrets = not_draining.clone();
        let secrets = retain_with_secrets(&mut with_secrets, job);
        let accepting = pass(&with_secrets, &|worker| has_resources(worker, &needs));
        let avoided = avoided(active, next);
        let (mut permitting, mut settings) = (accepting.clone(), Vec::new());
        for rule in RULES {
            let before = permitting.len();
            permitting.retain(|(worker, _)| {
                (rule.holds)(
                    settings_for(state, worker, job.owner.as_ref()),
                    &job.spec,
                    next,
                )
            });
            if permitting.len() < before {
                let (ability, left) = (rule.ability, permitting.len());
                settings.push(format!("of those that {ability}: {left}"));
            }
        }
        let eligible = if permitting.is_empty() {
            &accepting
        } else {
            &permitting
        };
        let mut open = pass(eligible, &|worker| !avoided.contains(&worker.id));
        if open.iter().all(|(worker, _)| rests(reliance, worker)) {
            open.clone_from(eligible);
        }
        let has_room = |(_, seen): &&(&Worker, WorkerLiveness)| {
            if next.kind.is_control() {
                seen.control_free
            } else {
                seen.want > 0
            }
        };
        let resting = open.iter().map(|(worker, _)| *worker);
        let resting = resting.filter(|worker| rests(reliance, worker));
        let resting = resting.collect();
        let with_room = open.iter().filter(has_room).count();
        Self {
            live,
            seeing,
            not_draining: not_draining.len(),
            secrets,
            settings,
            accepting,
            open,
            avoided,
            resting,
            with_room,
        }
    }

    /// Says which workers take no work at this time of the day, if there are some.
    fn hours(&self) -> Option<String> {
        let hours = |worker: &&Worker| match worker.info.labels.get(HOURS_LABEL) {
            Some(hours) => format!("{} works {hours}", worker.id),
            None => format!("{} rests", worker.id),
        };
        let named = self.resting.iter().take(RESTING_NAMED_MAX).map(hours);
        let mut named: Vec<String> = named.collect();
        if self.resting.len() > named.len() {
            named.push(format!("{} more rest", self.resting.len() - named.len()));
        }
        let awake = self.open.len() - self.resting.len();
        let named = named.join(", ");
        (!self.resting.is_empty())
            .then(|| format!("of those that take work at this hour (--hours): {awake} ({named})"))
    }
}
