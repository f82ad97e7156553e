//! The spare slot, in which a short job runs while other jobs have all ordinary slots.
//!
//! No attempt keeps it for much longer than [`SPARE_TIME`]. After that the attempt takes an idle
//! slot, or is stopped. One that must not be repeated runs on, and takes the next slot that becomes
//! free. Until then the worker is overbooked, and starts no commands here.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use vivat_shared::attempt::Outcome;
use vivat_shared::ids::AttemptId;
use vivat_shared::timeline::KillReason;

use super::{Grant, Held, ShortWork};

/// How long an attempt may run in the spare slot.
pub(super) const SPARE_TIME: Duration = Duration::from_secs(3);
/// Owners give a worker the memory for this many commands in each slot.
const COMMANDS_PER_SLOT: u32 = 2;

/// The state of the spare slot.
#[derive(Debug, Default)]
pub(crate) struct Spare {
    pub(crate) is_enabled: bool,
    /// The attempt that runs in it, and since when.
    pub(super) occupant: Option<(AttemptId, Instant)>,
    /// The ready attempts of short jobs, with their numbers of commands. They are also in the queue
    /// of the ordinary slots.
    ready: VecDeque<(AttemptId, u32)>,
}

impl Spare {
    /// Notes an attempt that has become ready, if it may run here.
    pub(super) fn offer(&mut self, grant: &Grant) {
        if self.is_enabled && grant.short.is_some() {
            self.ready.push_back((grant.attempt, grant.commands()));
        }
    }

    /// Forgets an attempt that has started, or was taken away.
    pub(super) fn withdraw(&mut self, attempt: AttemptId) {
        self.ready.retain(|(other, _)| *other != attempt);
    }
}

impl Held {
    /// Returns the attempt that the spare slot can start now. A job that has an ordinary slot here
    /// gets no further one.
    pub(super) fn next_short(&self) -> Option<AttemptId> {
        let Spare {
            occupant, ready, ..
        } = &self.spare;
        if ready.is_empty() || occupant.is_some() || self.next_place().is_some() {
            return None;
        }
        let room = self.room_for_commands();
        ready
            .iter()
            .filter(|(_, commands)| *commands <= room)
            .map(|(attempt, _)| *attempt)
            .find(|attempt| {
                self.in_slots
                    .iter()
                    .all(|other| other.job() != attempt.job())
            })
    }

    pub(super) fn is_spare_free(&self) -> bool {
        self.spare.is_enabled && self.spare.occupant.is_none() && self.next_short().is_none()
    }

    /// Returns true if there is room for a command, and no short job waits for more of that room.
    pub(super) fn spare_takes_commands(&self) -> bool {
        let room = self.room_for_commands();
        room > 0
            && self
                .spare
                .ready
                .iter()
                .all(|(_, commands)| *commands <= room)
    }

    fn room_for_commands(&self) -> u32 {
        if !self.spare.is_enabled || self.is_overbooked() {
            return 0;
        }
        (self.slots * COMMANDS_PER_SLOT).saturating_sub(self.commands.values().sum())
    }

    /// Takes the spare slot from an attempt whose time is over. Returns true if the attempt keeps
    /// its thread, so that the spare slot needs a new one.
    pub(crate) fn reclaim_spare(&mut self, now: Instant) -> bool {
        let Some((attempt, since)) = self.spare.occupant else {
            return false;
        };
        let is_over = now.saturating_duration_since(since) >= SPARE_TIME;
        let Some(entry) = self.entries.get(&attempt).filter(|_| is_over) else {
            return false;
        };
        self.spare
            .ready
            .retain(|(other, _)| other.job() != attempt.job());

        if entry.grant.short == Some(ShortWork::Repeatable) && self.idle_slots() == 0 {
            // The report does not wait for the code to stop.
            self.drop_entry(attempt);
            self.refuse(attempt, Outcome::Killed, Some(KillReason::SpareTime));
            return false;
        }
        self.spare.occupant = None;
        self.in_slots.push(attempt);
        self.replaced.insert(attempt);
        true
    }
}
