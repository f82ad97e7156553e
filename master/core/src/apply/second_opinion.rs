//! Decides whether one worker's view of files, keys and commands is the last word.
//!
//! It is not, if another worker can look. The failure is final when two workers have failed on the
//! same thing. After the plan, one of them must be the planner, because it has seen the files:
//! absence never overrules presence.

use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Absence, Inputs, OverruledWorker, StoreOutage, WrongSetup};
use vivat_shared::features::Feature;
use vivat_shared::ids::{JobId, TaskId, TaskKind, WorkerId};
use vivat_shared::limits::STATUS_BYTES_MAX;
use vivat_shared::run_time::RunReport;
use vivat_shared::shown::{shorten, shown};
use vivat_shared::task_settings::{self, KEEP_GOING};

use super::fail_attempt::Charge;
use crate::level::Level;
use crate::state::{Claim, Job, Opinion, Overruling, State, must_not_repeat, others_to_ask};

/// Records a failure as an opinion, and returns how it counts while another worker is asked.
/// Returns `None` if the failure is the last word, and counts as its cause says.
pub(super) fn doubt_failure(
    state: &mut State,
    task: TaskId,
    worker: WorkerId,
    cause: &FailureCause,
    run: &RunReport,
) -> Option<Charge> {
    let is_wrong_setup = run.details.get::<WrongSetup>().is_some();
    let subject = if is_wrong_setup && let FailureCause::InputUnreachable { path, .. } = cause {
        bounded(path)
    } else {
        bounded(cause.machine_subject()?)
    };
    // A store that is away is away for everybody.
    if state.level < Level::V0_6 || run.details.get::<StoreOutage>().is_some() {
        return None;
    }
    let job = state.job(task.round.job)?;
    if must_not_repeat(job, task, run) || is_last_word(state, job, task, worker, &subject) {
        // Its cause would allow further attempts, but they would meet the same setup.
        return is_wrong_setup.then_some(Charge::Final);
    }

    let is_missing = matches!(
        cause,
        FailureCause::InputNotFound { .. } | FailureCause::CommandNotFound { .. }
    );
    // A plan that has found places absent itself proves nothing against others that have.
    let absent = absences(run);
    let claim = if is_missing || !absent.is_empty() {
        Claim::Missing
    } else {
        Claim::Unusable
    };
    let opinion = Opinion {
        worker,
        subjects: [vec![subject], absent].concat(),
        error: Some(bounded(&cause.to_string())),
        claim,
        age_ms: state.age_ms,
    };
    let is_recorded = state
        .active_mut(task.round.job)?
        .opinions
        .add(task, opinion);
    // Without room for the opinion, the task still goes to another worker.
    Some(if is_recorded {
        Charge::Opinion
    } else {
        Charge::Loss
    })
}

fn is_last_word(state: &State, job: &Job, task: TaskId, worker: WorkerId, subject: &str) -> bool {
    let Some(opinions) = job.active().map(|active| &active.opinions) else {
        return true;
    };
    let others = || others_to_ask(state, job, worker);
    if !opinions.has_room_for(task, worker) {
        return true;
    }
    if others().next().is_none() {
        // The other worker may have gone since the grant. Without that prospect, the next attempt
        // leaves the input out.
        return !job
            .current_step()
            .is_some_and(|step| task_settings::has(step, KEEP_GOING));
    }
    let is_confirmed = opinions
        .about(task)
        .iter()
        .any(|earlier| earlier.subjects.iter().any(|known| known == subject));
    let planner = opinions.unasked_planner(task);
    is_confirmed && !others().any(|other| Some(other.id) == planner)
}

/// Records that one worker gets no answer from a store. Returns false if the job should wait
/// instead, because no other worker can try, or one has failed, too.
pub(super) fn doubt_outage(
    state: &mut State,
    task: TaskId,
    worker: WorkerId,
    outage: &StoreOutage,
) -> bool {
    let Some(job) = state.job(task.round.job) else {
        return false;
    };
    let Some(active) = job.active() else {
        return false;
    };
    let is_confirmed =
        active.store_wait.is_some() || active.opinions.is_unreached_by_other(&outage.store, worker);
    let can_ask = active.opinions.has_room_for(task, worker)
        && others_to_ask(state, job, worker).next().is_some();
    if is_confirmed || !can_ask {
        return false;
    }

    let opinion = Opinion {
        worker,
        subjects: vec![outage.store.clone()],
        error: Some(bounded(&format!("{}: {}", outage.store, outage.answer))),
        claim: Claim::Unreached,
        age_ms: state.age_ms,
    };
    state
        .active_mut(task.round.job)
        .is_some_and(|active| active.opinions.add(task, opinion))
}

/// Records what a plan has found absent, if that is why it was handed back.
pub(super) fn doubt_absences(state: &mut State, task: TaskId, worker: WorkerId, run: &RunReport) {
    let subjects = absences(run);
    if subjects.is_empty() || state.level < Level::V0_6 {
        return;
    }
    let opinion = Opinion {
        worker,
        error: None,
        subjects,
        claim: Claim::Absent,
        age_ms: state.age_ms,
    };
    if let Some(active) = state.active_mut(task.round.job)
        && active.opinions.has_room_for(task, worker)
    {
        active.opinions.add(task, opinion);
    }
}

/// Overrules the workers that have missed something which an accepted attempt has found.
pub(super) fn settle_opinions(state: &mut State, task: TaskId, witness: WorkerId, run: &RunReport) {
    if state.level < Level::V0_6 {
        return;
    }
    if task.kind == TaskKind::Plan {
        forget_misses(state, task.round.job, witness, run);
    }
    let Some(active) = state.active_mut(task.round.job) else {
        return;
    };
    if task.kind == TaskKind::Plan {
        active.opinions.planner = Some(witness);
    }

    for opinion in active.take_opinions(task) {
        // An older worker is silent about absences, also where it agrees.
        let is_heard = opinion.claim != Claim::Absent
            || state
                .worker(witness)
                .is_some_and(|witness| witness.has(Feature::Absences));
        if is_heard
            && opinion.worker != witness
            && let Some(subject) = refuted_subject(&opinion, run)
        {
            overrule(state, task.round.job, &opinion, subject, witness);
        }
    }
}

/// Forgets that a worker has missed the places which its plan has now seen. A file may have arrived
/// between two plans, and that must not fail a later job whose folder is really empty.
fn forget_misses(state: &mut State, job: JobId, planner: WorkerId, run: &RunReport) {
    let Some(spec) = state.job(job).map(|job| &job.spec) else {
        return;
    };
    let absent = absences(run);
    let mut seen = state.health.missed_by(planner, state.age_ms);
    seen.retain(|place| {
        let is_input = spec.inputs.iter().any(|input| input.display == *place);
        (is_input || spec.output.display(job) == *place) && !absent.contains(place)
    });
    for place in seen {
        state.health.note_seen(planner, &place);
    }
}

/// Returns what a worker has missed and an accepted attempt has not; `None` if they agree.
fn refuted_subject<'o>(opinion: &'o Opinion, accepted: &RunReport) -> Option<&'o str> {
    // Under `--keep-going`, the accepted attempt may have failed on the same input.
    if opinion.claim != Claim::Absent && accepted.details.sums::<Inputs>().failed > 0 {
        return None;
    }
    let confirmed = absences(accepted);
    let mut subjects = opinion.subjects.iter();
    let subject = subjects.find(|subject| !confirmed.contains(subject))?;
    Some(subject)
}

/// Makes the job avoid a worker and say why, and leaves the evidence for the leader.
fn overrule(state: &mut State, job: JobId, opinion: &Opinion, subject: &str, witness: WorkerId) {
    let worker = opinion.worker;
    let age_ms = state.age_ms;
    // A worker that cannot get the planner's copy asks the server, whose answer may have changed.
    let is_on_web = subject.starts_with("http://") || subject.starts_with("https://");
    let may_be_at_fault = !is_on_web || opinion.claim == Claim::Unreached;
    // A place may have been filled since, and a store may have come back.
    let is_proven = may_be_at_fault
        && state.is_registered(worker)
        && (matches!(opinion.claim, Claim::Missing | Claim::Unusable)
            || state.health.note_missed(worker, &bounded(subject), age_ms));
    if is_proven {
        let overruling = Overruling {
            job,
            witness,
            age_ms,
        };
        state.health.overruled.insert(worker, overruling);
    } else if opinion.claim == Claim::Unreached {
        // A short outage of the store must not cost a long job one of its workers.
        return;
    }

    if let Some(active) = state.active_mut(job) {
        active.opinions.overruled.insert(worker);
    }
    let saw = match &opinion.error {
        Some(error) => error.clone(),
        None => bounded(&format!("nothing at {}", shown(subject))),
    };
    if let Some(reported) = state.reported_mut(job) {
        reported.lasting.add(&OverruledWorker {
            worker: worker.0,
            saw,
            witness: witness.0,
        });
    }
}

fn absences(run: &RunReport) -> Vec<String> {
    run.details
        .all::<Absence>()
        .map(|absence| absence.place)
        .collect()
}

/// Cuts a worker's text to the length that the state keeps.
pub(super) fn bounded(text: &str) -> String {
    let mut text = text.to_owned();
    shorten(&mut text, STATUS_BYTES_MAX);
    text
}
