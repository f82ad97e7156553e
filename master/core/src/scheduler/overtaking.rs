//! Chooses unstarted attempts that workers must hand back to make room for a higher-ranked job.
//!
//! Workers prefetch attempts. Without this, a job with a higher priority, or whose owner has fewer
//! granted attempts, would wait until all prefetched attempts have run. Jobs are ordered as in
//! `turns`: priority first, then fewest granted attempts.

use std::collections::BTreeMap;

use vivat_shared::identity::Name;
use vivat_shared::ids::{AttemptId, TaskId, TaskKind, WorkerEpoch};

use super::permission::suits;
use super::turns::{OwnerTurns, early_reduces, jobs_with_early_reduces};
use crate::state::running_limit::GrantBudget;
use crate::state::{Job, Lane, State, Turn, Worker};

/// An owner's first job that is waiting for a slot.
struct Claim<'a> {
    job: &'a Job,
    turn: Turn,
    task: TaskId,
    idle: u32,
}

/// Returns the unstarted attempts that workers should hand back. Each worker's attempts are in the
/// order in which it would start them; the last ones give way first.
#[must_use]
pub fn overtaken(
    state: &State,
    not_started: &[(WorkerEpoch, Vec<AttemptId>)],
) -> Vec<(WorkerEpoch, Vec<AttemptId>)> {
    let early = jobs_with_early_reduces(state);
    let mut claims = claims(state, &early);
    if claims.is_empty() {
        return Vec::new();
    }
    let granted = |owner| OwnerTurns::new(state, owner, Lane::Work, &early).running;
    let mut running: BTreeMap<&Option<Name>, u32> = BTreeMap::new();
    for claim in &claims {
        let owner = &claim.job.owner;
        running.insert(owner, granted(owner));
    }
    let mut orders = Vec::new();
    for (holding, attempts) in not_started {
        let known = state.worker(holding.worker);
        let Some(worker) = known.filter(|known| state.reliance().takes_work(known)) else {
            continue;
        };
        let mut back = Vec::new();
        for attempt in attempts.iter().rev() {
            let Some(holder) = state
                .job(attempt.job())
                .filter(|job| gives_back(job, attempt))
            else {
                continue;
            };
            let own = *running
                .entry(&holder.owner)
                .or_insert_with(|| granted(&holder.owner));
            let first = claims
                .iter_mut()
                .filter(|claim| claim.idle > 0 && claim.may_run_on(state, worker))
                .filter(|claim| claim.precedes(holder, own, running[&claim.job.owner]))
                .min_by_key(|claim| (claim.turn.urgency, running[&claim.job.owner], claim.turn));
            let Some(claim) = first else {
                continue;
            };
            claim.idle -= 1;
            claim.turn.running += 1;
            *running.entry(&claim.job.owner).or_default() += 1;
            if let Some(own) = running.get_mut(&holder.owner) {
                *own = own.saturating_sub(1);
            }
            back.push(*attempt);
        }
        if !back.is_empty() {
            orders.push((*holding, back));
        }
    }
    orders
}

/// Returns the first waiting job of each owner. Empty if there is only one job.
fn claims<'s>(state: &'s State, early: &[&Job]) -> Vec<Claim<'s>> {
    let jobs: u32 = state.owners.parts().map(|part| part.usage.jobs).sum();
    if jobs < 2 {
        return Vec::new();
    }
    let first = |(owner, _)| {
        OwnerTurns::new(state, owner, Lane::Work, early)
            .filter_map(|turn| Claim::new(state, state.job(turn.job)?, turn))
            .find(|claim| claim.idle > 0)
    };
    state.owners.all().filter_map(first).collect()
}

impl<'a> Claim<'a> {
    fn new(state: &State, job: &'a Job, turn: Turn) -> Option<Self> {
        let round = job.active()?.round_to_grant();
        let (kind, table) = if round.maps.counts().idle > 0 {
            (TaskKind::Map, &round.maps)
        } else {
            (TaskKind::Reduce, &round.reduces)
        };
        let task = TaskId {
            round: round.id,
            kind,
            index: 0,
        };
        let allowed = GrantBudget::new(state).tasks_left(job, kind);
        Some(Self {
            job,
            turn,
            task,
            idle: table.counts().idle.min(allowed),
        })
    }

    fn may_run_on(&self, state: &State, worker: &Worker) -> bool {
        suits(state, worker, self.job, self.task)
    }

    /// Returns true if this job would still rank before `holder` after getting one more attempt.
    /// `own` counts the granted attempts of `holder`'s owner, and `running` those of this job's
    /// owner.
    fn precedes(&self, holder: &Job, own: u32, running: u32) -> bool {
        let urgency = std::cmp::Reverse(holder.spec.priority);
        if holder.id == self.job.id || self.turn.urgency != urgency {
            return holder.id != self.job.id && self.turn.urgency < urgency;
        }
        if holder.owner != self.job.owner {
            return running + 1 < own;
        }
        let held = holder.active().map(|active| active.running);
        held.is_some_and(|held| self.turn.running + 1 + early_reduces(holder) < held)
    }
}

/// Returns true if an attempt loses no work when its worker hands it back: a map, or a reduce that
/// only waits for its slot.
///
/// A backup stays. The stalled attempt beside it counts against the job, so it would lose its place
/// again and again.
fn gives_back(job: &Job, attempt: &AttemptId) -> bool {
    let table = job.active().and_then(|active| active.table(attempt.task));
    if table.is_some_and(|table| table.live(attempt.task.index).len() > 1) {
        return false;
    }
    match attempt.task.kind {
        TaskKind::Map => true,
        TaskKind::Reduce => {
            let active = job.active();
            active.is_some_and(|active| active.round().maps.all_completed())
        }
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit | TaskKind::Notify => false,
    }
}
