//! Puts attempts into slots, and frees the slots again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use vivat_shared::ids::{AttemptId, TaskKind};

use super::{Entry, Grant, Held, Phase, SlotKind, StartedAttempt};

/// Code that has not stopped this long after the order to stop is considered stuck.
pub(super) const STUCK_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of stuck threads that are replaced, per configured slot. After that the worker
/// continues with the slots that are left.
pub(crate) const GIVEN_UP_PER_SLOT: u32 = 16;
/// A plan that takes longer leaves the control slot, so that other jobs can begin and end.
pub(super) const SLOW_PLAN_TIME: Duration = Duration::from_millis(500);
/// How many plans may run outside the control slot.
pub(super) const SLOW_PLANS_MAX: usize = 3;

impl Held {
    /// Returns the next attempt for a free slot of this kind. The attempt then occupies the slot.
    pub(crate) fn next(&mut self, kind: SlotKind) -> Option<StartedAttempt> {
        // Attempts that were taken away are still in the queues.
        for queue in [&mut self.control_ready, &mut self.ready] {
            let is_gone =
                |attempt: &mut AttemptId| !self.entries.get(attempt).is_some_and(is_ready);
            while queue.pop_front_if(is_gone).is_some() {}
        }
        let attempt = match kind {
            SlotKind::Control if self.in_control.is_some() => return None,
            SlotKind::Control => self.control_ready.pop_front()?,
            SlotKind::Task => self.ready.remove(self.next_place()?)?,
            SlotKind::Spare => {
                let attempt = self.next_short()?;
                self.ready.retain(|other| *other != attempt);
                attempt
            }
        };
        self.spare.withdraw(attempt);

        let entry = self.entries.get_mut(&attempt)?;
        let Phase::Ready(fetched) = &mut entry.phase else {
            return None;
        };
        let (fetched, began) = (fetched.take(), Instant::now());
        self.waits.change(attempt, &mut entry.phase, Phase::Running);
        match kind {
            SlotKind::Control => self.in_control = Some((attempt, began)),
            SlotKind::Task => self.in_slots.push(attempt),
            SlotKind::Spare => self.spare.occupant = Some((attempt, began)),
        }
        let grant = entry.grant.clone();
        if let commands @ 1.. = grant.commands() {
            self.commands.insert(attempt, commands);
        }
        grant
            .began_in_spare
            .store(kind == SlotKind::Spare, Ordering::Relaxed);
        Some(StartedAttempt {
            allocation: self.pool.take(attempt, grant.needs()),
            grant,
            fetched,
            began,
        })
    }

    /// Returns the attempt that a free slot of this kind would take now.
    pub(crate) fn peek(&self, kind: SlotKind) -> Option<AttemptId> {
        match kind {
            SlotKind::Control if self.in_control.is_some() => None,
            SlotKind::Control => self
                .control_ready
                .iter()
                .copied()
                .find(|attempt| self.entries.get(attempt).is_some_and(is_ready)),
            SlotKind::Task => self.ready.get(self.next_place()?).copied(),
            SlotKind::Spare => self.next_short(),
        }
    }

    /// Returns the attempt that a slot which has just begun one will probably run next. Each of the
    /// other slots takes one before it.
    pub(crate) fn upcoming(&self) -> Option<Arc<Grant>> {
        let attempt = self.ready.get(self.slots.saturating_sub(1) as usize)?;
        let entry = self.entries.get(attempt).filter(|entry| is_ready(entry))?;
        Some(entry.grant.clone())
    }

    /// Returns the place in the queue of the attempt that an ordinary slot can start now.
    pub(super) fn next_place(&self) -> Option<usize> {
        let idle = self.idle_slots();
        if idle == 0 {
            return None;
        }
        let waiting = self
            .ready
            .iter()
            .enumerate()
            .filter_map(|(place, attempt)| {
                let entry = self.entries.get(attempt).filter(|entry| is_ready(entry))?;
                Some((place, entry.grant.needs()))
            });
        self.pool.choose(waiting, idle)
    }

    pub(super) fn idle_slots(&self) -> u32 {
        self.slots.saturating_sub(self.busy_slots())
    }

    /// Returns true if an attempt from the spare slot runs on, and no slot has become free since.
    pub(super) fn is_overbooked(&self) -> bool {
        self.busy_slots() > self.slots
    }

    fn busy_slots(&self) -> u32 {
        let attempts = u32::try_from(self.in_slots.len()).unwrap_or(u32::MAX);
        attempts.saturating_add(self.pool.further_cores())
    }

    /// Takes the control slot from a slow plan, which keeps its thread. Returns true if it did.
    pub(crate) fn reclaim_control(&mut self, now: Instant) -> bool {
        let is_plan = |attempt: &AttemptId| attempt.task.kind == TaskKind::Plan;
        let outside = self.replaced.difference(&self.given_up);
        let outside = outside.copied().filter(is_plan).count();
        let slow = self.in_control.take_if(|(attempt, since)| {
            is_plan(attempt)
                && outside < SLOW_PLANS_MAX
                && now.saturating_duration_since(*since) >= SLOW_PLAN_TIME
        });
        slow.is_some_and(|(attempt, _)| self.replaced.insert(attempt))
    }

    /// Abandons slots whose code ignores the order to stop. Returns the kinds of the slots to
    /// replace. Their number is limited, so that programs which never stop cannot fill the process
    /// with threads.
    pub(crate) fn give_up_stuck(&mut self, now: Instant) -> Vec<SlotKind> {
        let most = self.slots.saturating_mul(GIVEN_UP_PER_SLOT) as usize;
        let stuck: Vec<AttemptId> = self
            .stopping
            .iter()
            .filter(|&(_, &since)| now.saturating_duration_since(since) >= STUCK_AFTER)
            .map(|(&attempt, _)| attempt)
            .take(most.saturating_sub(self.given_up.len()))
            .collect();
        let mut kinds = Vec::new();
        for attempt in stuck {
            let kind = self.vacate(attempt);
            self.given_up.insert(attempt);
            if self.replaced.insert(attempt) {
                kinds.push(kind);
            }
        }
        kinds
    }

    /// Returns how many threads go on although their attempts were stopped long ago.
    pub(crate) fn threads_stuck(&self, now: Instant) -> u32 {
        let not_replaced = self
            .stopping
            .values()
            .filter(|since| now.saturating_duration_since(**since) >= STUCK_AFTER);
        u32::try_from(self.given_up.len() + not_replaced.count()).unwrap_or(u32::MAX)
    }

    /// Returns true if the thread that ran this attempt was replaced.
    pub(crate) fn is_replaced(&self, attempt: AttemptId) -> bool {
        self.replaced.contains(&attempt)
    }

    /// Records that the replaced thread of this attempt ends.
    pub(crate) fn forget_replaced(&mut self, attempt: AttemptId) {
        self.replaced.remove(&attempt);
        self.given_up.remove(&attempt);
    }

    pub(super) fn free_slot(&mut self, taken: &StartedAttempt) {
        let attempt = taken.grant.attempt;
        if !self.given_up.contains(&attempt) {
            self.vacate(attempt);
        }
    }

    /// Frees the slot of an attempt, and returns its kind.
    fn vacate(&mut self, attempt: AttemptId) -> SlotKind {
        self.stopping.remove(&attempt);
        self.pool.release(attempt);
        self.commands.remove(&attempt);
        if attempt.task.kind.is_control() {
            self.in_control
                .take_if(|(occupant, _)| *occupant == attempt);
            SlotKind::Control
        } else if self
            .spare
            .occupant
            .take_if(|(occupant, _)| *occupant == attempt)
            .is_some()
        {
            SlotKind::Spare
        } else {
            self.in_slots.retain(|other| *other != attempt);
            SlotKind::Task
        }
    }
}

fn is_ready(entry: &Entry) -> bool {
    matches!(entry.phase, Phase::Ready(_))
}
