//! Decides which job gets the next task. The owner with the most urgent job comes first, then the
//! one with the fewest granted attempts, then the one that has waited longest for a grant, then the
//! one with the oldest job.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter::{Copied, Peekable};

use vivat_shared::ids::JobId;

use super::LastTurns;
use crate::state::{Lane, Owners, Turn};

/// The jobs of one owner that have tasks to place. A job leaves when nothing can be placed for it.
struct Waiting<'a> {
    running: u32,
    last_turn: u64,
    new: Peekable<Copied<std::collections::btree_set::Range<'a, Turn>>>,
    /// Jobs that got a task in this run.
    again: BTreeSet<Turn>,
}

impl Waiting<'_> {
    fn next(&mut self, lane: Lane) -> Option<Turn> {
        let new = self.new.peek().copied().filter(|turn| turn.lane == lane);
        let again = self.again.first().copied();
        match (new, again) {
            (Some(new), Some(again)) => Some(new.min(again)),
            (new, again) => new.or(again),
        }
    }

    fn take(&mut self, turn: Turn) {
        if self.again.remove(&turn) {
            return;
        }
        self.new.next();
    }
}

/// The turns of a lane, in order.
pub(super) struct Turns<'a> {
    lane: Lane,
    owners: Vec<Waiting<'a>>,
    /// The next turn of each owner, with the owner's index in `owners`.
    order: BTreeSet<(Reverse<u8>, u32, u64, Turn, usize)>,
    /// Number of turns so far, including earlier runs.
    count: u64,
}

impl<'a> Turns<'a> {
    pub(super) fn new(owners: &'a Owners, lane: Lane, last_turns: &LastTurns) -> Self {
        let first = Turn {
            lane,
            urgency: Reverse(u8::MAX),
            running: 0,
            job: JobId(0),
        };
        let waiting = owners.all().map(|(owner, part)| Waiting {
            running: part.usage.running,
            last_turn: last_turns.get(owner),
            new: part.turns.range(first..).copied().peekable(),
            again: BTreeSet::new(),
        });
        let mut turns = Self {
            lane,
            owners: waiting.collect(),
            order: BTreeSet::new(),
            count: last_turns.count(),
        };
        (0..turns.owners.len()).for_each(|owner| turns.queue(owner));
        turns
    }

    fn queue(&mut self, owner: usize) {
        if let Some(waiting) = self.owners.get_mut(owner)
            && let Some(turn) = waiting.next(self.lane)
        {
            let place = (
                turn.urgency,
                waiting.running,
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
            waiting.take(turn);
            if place(turn.job) {
                waiting.running += 1;
                self.count += 1;
                waiting.last_turn = self.count;
                let running = turn.running + 1;
                waiting.again.insert(Turn { running, ..turn });
            }
        }
        self.queue(owner);
        true
    }
}
