//! Decides which job gets the next task. The owner with the most urgent job comes first, then the
//! one with the fewest granted attempts, then the one that has waited longest for a grant, then the
//! one with the oldest job.
//!
//! Reduces that wait for maps do not count as granted, because they take no slot. Otherwise a job
//! would lose every turn to a stream of small jobs, and its reduces would wait for ever.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter::Peekable;

use vivat_shared::identity::Name;
use vivat_shared::ids::JobId;

use super::LastTurns;
use crate::state::{Job, Lane, State, Turn, turn_of};

/// Returns how many reduces of a job are granted while its maps are not done.
pub(super) fn early_reduces(job: &Job) -> u32 {
    match job.active().map(|active| active.round()) {
        Some(round) if !round.maps.all_completed() => round.reduces.counts().running,
        Some(_) | None => 0,
    }
}

/// Returns the jobs that have such reduces, also those without a task to place.
///
/// This runs for each round of grants. So it goes through the queue or through the granted
/// attempts, whichever is shorter.
pub(super) fn jobs_with_early_reduces(state: &State) -> Vec<&Job> {
    let granted: u32 = state.owners.parts().map(|owner| owner.usage.running).sum();
    let with_attempts: BTreeSet<JobId>;
    let candidates = if state.active.len() <= granted as usize + state.workers.len() {
        &state.active
    } else {
        let attempts = state.workers().flat_map(|worker| &worker.running);
        with_attempts = attempts.map(|attempt| attempt.job()).collect();
        &with_attempts
    };
    candidates
        .iter()
        .filter_map(|id| state.job(*id))
        .filter(|job| early_reduces(job) > 0)
        .collect()
}

/// The jobs of one owner that have tasks to place in a lane, in their order.
pub(super) struct OwnerTurns<'a> {
    /// The owner's granted attempts.
    pub(super) running: u32,
    /// The turns that are as the state has them. Most of a long queue is never looked at.
    unchanged: Peekable<Box<dyn Iterator<Item = Turn> + 'a>>,
    /// Those of jobs that have early reduces, or got a task in this run.
    changed: BTreeSet<Turn>,
}

impl<'a> OwnerTurns<'a> {
    /// `early` is the result of [`jobs_with_early_reduces`].
    pub(super) fn new(state: &'a State, owner: &Option<Name>, lane: Lane, early: &[&Job]) -> Self {
        let mut running = state.owners.usage(owner).running;
        let mut changed = BTreeSet::new();
        for job in early.iter().filter(|job| job.owner == *owner) {
            let count = early_reduces(job);
            running = running.saturating_sub(count);
            if let Some(turn) = turn_of(job).filter(|turn| turn.lane == lane) {
                changed.insert(Turn {
                    running: turn.running.saturating_sub(count),
                    ..turn
                });
            }
        }

        let changed_jobs: BTreeSet<JobId> = changed.iter().map(|turn| turn.job).collect();
        let turns = state.owners.turns_in(owner, lane);
        let unchanged: Box<dyn Iterator<Item = Turn>> =
            Box::new(turns.filter(move |turn| !changed_jobs.contains(&turn.job)));
        Self {
            running,
            unchanged: unchanged.peekable(),
            changed,
        }
    }

    fn peek(&mut self) -> Option<Turn> {
        let firsts = [self.unchanged.peek(), self.changed.first()];
        firsts.into_iter().flatten().min().copied()
    }
}

impl Iterator for OwnerTurns<'_> {
    type Item = Turn;

    fn next(&mut self) -> Option<Turn> {
        let turn = self.peek()?;
        if !self.changed.remove(&turn) {
            self.unchanged.next();
        }
        Some(turn)
    }
}

/// One owner in a run. A job leaves its turns when nothing can be placed for it.
struct Waiting<'a> {
    turns: OwnerTurns<'a>,
    last_turn: u64,
}

/// The turns of a lane, in order.
pub(super) struct Turns<'a> {
    owners: Vec<Waiting<'a>>,
    /// The next turn of each owner, with the owner's index in `owners`.
    order: BTreeSet<(Reverse<u8>, u32, u64, Turn, usize)>,
    /// Number of turns so far, including earlier runs.
    count: u64,
}

impl<'a> Turns<'a> {
    pub(super) fn new(state: &'a State, lane: Lane, last_turns: &LastTurns) -> Self {
        let early = jobs_with_early_reduces(state);
        let waiting = state.owners.all().map(|(owner, _)| Waiting {
            turns: OwnerTurns::new(state, owner, lane, &early),
            last_turn: last_turns.get(owner),
        });
        let mut turns = Self {
            owners: waiting.collect(),
            order: BTreeSet::new(),
            count: last_turns.count(),
        };
        (0..turns.owners.len()).for_each(|owner| turns.queue(owner));
        turns
    }

    fn queue(&mut self, owner: usize) {
        if let Some(waiting) = self.owners.get_mut(owner)
            && let Some(turn) = waiting.turns.peek()
        {
            let place = (
                turn.urgency,
                waiting.turns.running,
                waiting.last_turn,
                turn,
                owner,
            );
            self.order.insert(place);
        }
    }

    /// Gives the next job its turn. `place` returns whether a task was placed. Returns false if no
    /// job is left.
    pub(super) fn give(&mut self, place: impl FnOnce(JobId) -> bool) -> bool {
        let Some((.., turn, owner)) = self.order.pop_first() else {
            return false;
        };
        if let Some(waiting) = self.owners.get_mut(owner) {
            waiting.turns.next();
            if place(turn.job) {
                waiting.turns.running += 1;
                self.count += 1;
                waiting.last_turn = self.count;
                let running = turn.running + 1;
                waiting.turns.changed.insert(Turn { running, ..turn });
            }
        }
        self.queue(owner);
        true
    }
}
