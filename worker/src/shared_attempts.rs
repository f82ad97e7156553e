//! The set of granted attempts, shared between the threads that run attempts and the tasks that
//! talk to the leader.
//!
//! One lock protects the set. It is held while a decision is made and never across a wait. A change
//! wakes only the threads and tasks that it concerns: slots are threads and wait on condition
//! variables, loops are tasks and wait on notifications. Waking everybody would be too slow: a
//! worker may run thousands of tiny attempts a second, and waking a thread costs as much as one
//! such attempt.

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use crate::held::{Held, Room, SlotKind, StartedAttempt};

/// The shared set.
#[derive(Debug)]
pub(crate) struct SharedAttempts {
    slots: u32,
    held: Mutex<State>,
    task_ready: Condvar,
    control_ready: Condvar,
    spare_ready: Condvar,
    changed: Notify,
    outgrown: Notify,
    gathered: Notify,
    reports_ready: Notify,
}

#[derive(Debug)]
struct State {
    held: Held,
    /// The worker ends, so the slots' threads must return.
    ended: bool,
    /// Number of slots that wait for an attempt.
    tasks_idle: usize,
    control_idle: usize,
    spare_idle: usize,
    /// What the waiting pull has asked for.
    asked: Option<Room>,
    /// Finished reports are being held back, to send more of them in one call.
    gathering: bool,
}

/// The waiters that a change must wake.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Wake {
    tasks: bool,
    control: bool,
    spare: bool,
    outgrown: bool,
    gathered: bool,
}

impl State {
    /// Returns which waiters the current state must wake. A waiting pull and held-back reports are
    /// each woken once.
    fn wake(&mut self, slots: u32) -> Wake {
        let held = &self.held;
        let asked = self.asked;
        let outgrown = asked.is_some_and(|asked| asked.is_outgrown_by(held.room(), slots));
        let gathered = self.gathering && !held.gathers();
        let wake = Wake {
            tasks: self.tasks_idle > 0 && held.has_ready(SlotKind::Task),
            control: self.control_idle > 0 && held.has_ready(SlotKind::Control),
            spare: self.spare_idle > 0 && held.has_ready(SlotKind::Spare),
            outgrown,
            gathered,
        };
        self.gathering &= !gathered;
        self.asked = asked.filter(|_| !outgrown);
        wake
    }

    fn idle(&mut self, kind: SlotKind) -> &mut usize {
        match kind {
            SlotKind::Control => &mut self.control_idle,
            SlotKind::Task => &mut self.tasks_idle,
            SlotKind::Spare => &mut self.spare_idle,
        }
    }
}

impl SharedAttempts {
    pub(crate) fn new(slots: u32) -> Self {
        Self {
            slots,
            held: Mutex::new(State {
                held: Held::new(slots),
                ended: false,
                tasks_idle: 0,
                control_idle: 0,
                spare_idle: 0,
                asked: None,
                gathering: false,
            }),
            task_ready: Condvar::new(),
            control_ready: Condvar::new(),
            spare_ready: Condvar::new(),
            changed: Notify::new(),
            outgrown: Notify::new(),
            gathered: Notify::new(),
            reports_ready: Notify::new(),
        }
    }

    /// Reads the set.
    pub(crate) fn read<T>(&self, look: impl FnOnce(&Held) -> T) -> T {
        look(&self.held.lock().held)
    }

    /// Changes the set and wakes every thread and task that the change concerns.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Held) -> T) -> T {
        let mut state = self.held.lock();
        let result = change(&mut state.held);
        let wake = state.wake(self.slots);
        drop(state);
        self.wake(wake);
        self.reports_ready.notify_one();
        result
    }

    fn wake(&self, wake: Wake) {
        if wake.tasks {
            self.task_ready.notify_all();
        }
        if wake.control {
            self.control_ready.notify_all();
        }
        if wake.spare {
            self.spare_ready.notify_all();
        }
        if wake.outgrown {
            self.outgrown.notify_waiters();
        }
        if wake.gathered {
            self.gathered.notify_waiters();
        }
        self.changed.notify_waiters();
    }

    /// Blocks a slot's thread until there is an attempt for it. Returns `None` when the worker
    /// ends. `before_wait` runs once, if there is no attempt yet.
    pub(crate) fn next(
        &self,
        kind: SlotKind,
        before_wait: impl FnOnce(),
    ) -> Option<StartedAttempt> {
        let mut before_wait = Some(before_wait);
        let mut state = self.held.lock();
        loop {
            if state.ended {
                return None;
            }
            if let Some(taken) = state.held.next(kind) {
                let wake = state.wake(self.slots);
                drop(state);
                self.wake(wake);
                return Some(taken);
            }
            if let Some(before_wait) = before_wait.take() {
                drop(state);
                before_wait();
                state = self.held.lock();
                continue;
            }
            let ready = match kind {
                SlotKind::Control => &self.control_ready,
                SlotKind::Task => &self.task_ready,
                SlotKind::Spare => &self.spare_ready,
            };
            *state.idle(kind) += 1;
            ready.wait(&mut state);
            *state.idle(kind) -= 1;
        }
    }

    /// Like [`Self::next`], for a slot that runs as an async task instead of a thread. Returns
    /// `None` when the worker ends.
    pub(crate) async fn taken(&self, kind: SlotKind) -> Option<StartedAttempt> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Registered before looking, so that no change in between is missed.
            changed.as_mut().enable();
            if let Some(over) = self.try_next(kind) {
                return over;
            }
            changed.await;
        }
    }

    /// Returns `None` if there is no attempt yet, and `Some(None)` if the worker ends.
    fn try_next(&self, kind: SlotKind) -> Option<Option<StartedAttempt>> {
        let mut state = self.held.lock();
        if state.ended {
            return Some(None);
        }
        let taken = state.held.next(kind)?;
        let wake = state.wake(self.slots);
        drop(state);
        self.wake(wake);
        Some(Some(taken))
    }

    /// Waits until the worker has room for clearly more work than the waiting pull has `asked` for.
    pub(crate) async fn outgrown(&self, asked: Room) {
        loop {
            let outgrown = self.outgrown.notified();
            tokio::pin!(outgrown);
            // Registered before looking, so that no change in between is missed.
            outgrown.as_mut().enable();
            let is_outgrown = {
                let mut state = self.held.lock();
                state.asked = Some(asked);
                asked.is_outgrown_by(state.held.room(), self.slots)
            };
            if is_outgrown {
                return;
            }
            outgrown.await;
        }
    }

    /// Waits as long as reports should be held back to send more of them at once.
    pub(crate) async fn gathered(&self) {
        loop {
            let gathered = self.gathered.notified();
            tokio::pin!(gathered);
            gathered.as_mut().enable();
            let gathers = {
                let mut state = self.held.lock();
                state.gathering = state.held.gathers();
                state.gathering
            };
            if !gathers {
                return;
            }
            gathered.await;
        }
    }

    /// Waits until `reached` is true for the set.
    pub(crate) async fn until(&self, reached: impl Fn(&Held) -> bool) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Registered before looking, so that no change in between is missed.
            changed.as_mut().enable();
            if self.read(&reached) {
                return;
            }
            changed.await;
        }
    }

    /// Waits until an attempt has finished. May return earlier.
    pub(crate) async fn report_added(&self) {
        self.reports_ready.notified().await;
    }

    /// Tells the slots to return once they have finished what they run.
    pub(crate) fn end(&self) {
        self.held.lock().ended = true;
        self.spare_ready.notify_all();
        self.task_ready.notify_all();
        self.control_ready.notify_all();
        self.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(slots: u32) -> State {
        State {
            held: Held::new(slots),
            ended: false,
            tasks_idle: 1,
            control_idle: 1,
            spare_idle: 1,
            asked: None,
            gathering: false,
        }
    }

    #[test]
    fn change_wakes_nobody_for_whom_there_is_nothing() {
        assert_eq!(state(1).wake(1), Wake::default());
    }

    #[test]
    fn pull_that_was_outgrown_is_told_once() {
        let mut state = state(1);
        state.asked = Some(Room {
            control_free: true,
            ..Room::default()
        });
        assert!(state.wake(1).outgrown);
        assert!(!state.wake(1).outgrown);
    }

    #[test]
    fn reports_that_wait_for_others_are_sent_when_there_is_nothing_more_to_run() {
        let mut state = state(1);
        state.gathering = true;
        assert!(state.wake(1).gathered);
        assert!(!state.wake(1).gathered);
    }

    #[tokio::test]
    async fn pull_is_given_up_when_room_grows_while_it_waits() {
        let attempts = SharedAttempts::new(1);
        let asked = attempts.read(Held::room);
        let wait = attempts.outgrown(asked);
        tokio::pin!(wait);
        assert!(futures_util::poll!(wait.as_mut()).is_pending());
        attempts.change(|held| held.measure(std::time::Duration::from_micros(100)));
        wait.await;
    }
}
