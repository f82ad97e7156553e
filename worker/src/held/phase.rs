//! The phases of held attempts, and counts of the attempts that have not started.
//!
//! The worker asks after every change whether there is room for more work. It may hold hundreds of
//! tiny attempts, and counting them could take longer than running one. So each phase change
//! updates the counts.

use vivat_shared::attempt::Outcome;
use vivat_shared::ids::AttemptId;

use crate::fetched::Fetched;

/// How far a held attempt has come.
#[derive(Debug)]
pub(super) enum Phase {
    Fetching,
    Ready(Option<Fetched>),
    Running,
    Finished(Outcome),
}

/// The number of held attempts that have not started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Waits {
    /// Tasks that wait for a slot.
    pub(super) ready: u32,
    /// Reduces that are fetching segments.
    pub(super) fetching: u32,
    /// Attempts that wait for the control slot.
    pub(super) control: u32,
}

impl Waits {
    /// Counts a newly held attempt.
    pub(super) fn add(&mut self, attempt: AttemptId, phase: &Phase) {
        if let Some(count) = self.count_of(attempt, phase) {
            *count = count.saturating_add(1);
        }
    }

    /// Stops counting an attempt that is no longer held.
    pub(super) fn remove(&mut self, attempt: AttemptId, phase: &Phase) {
        if let Some(count) = self.count_of(attempt, phase) {
            *count = count.saturating_sub(1);
        }
    }

    /// Changes the phase of a held attempt.
    pub(super) fn change(&mut self, attempt: AttemptId, phase: &mut Phase, next: Phase) {
        self.remove(attempt, phase);
        self.add(attempt, &next);
        *phase = next;
    }

    fn count_of(&mut self, attempt: AttemptId, phase: &Phase) -> Option<&mut u32> {
        match phase {
            Phase::Ready(_) if attempt.task.kind.is_control() => Some(&mut self.control),
            Phase::Ready(_) => Some(&mut self.ready),
            Phase::Fetching => Some(&mut self.fetching),
            Phase::Running | Phase::Finished(_) => None,
        }
    }
}
