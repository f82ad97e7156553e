//! Records which threads and processes work for an attempt, and what they wait for.
//!
//! The worker reads this to tell an attempt that hangs from one that is only quiet. A slot's thread
//! [enters](Context::enter) its attempt, and [`crate::cpu::delegated`] passes that on to helper
//! threads. So code that is far from the slot needs no handle. Outside a worker, the functions of
//! this module do nothing.

use std::cell::RefCell;
use std::sync::Arc;

use parking_lot::Mutex;
use vivat_shared::health::Wait;

use crate::control::Progress;

thread_local! {
    static CURRENT: RefCell<Option<Context>> = const { RefCell::new(None) };
}

/// A thread or a process that works for an attempt. The numbers are those of the system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Actor {
    /// The thread of its slot.
    Slot(u32),
    /// Another thread of the worker.
    Helper(u32),
    /// A query process.
    QueryProcess(u32),
    /// The processes below a supervisor.
    Command {
        supervisor: u32,
        /// True if the first of them is our launcher, which starts the user's commands.
        has_launcher: bool,
    },
}

/// The activity of an attempt at one moment.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    pub actors: Vec<Actor>,
    /// The waits of its threads.
    pub waits: Vec<Wait>,
    /// True while another attempt of its job fetches what both need.
    pub waits_for_sibling: bool,
    /// Counts the progress that is neither a byte nor a record, like the end of a wait.
    pub events: u64,
}

/// The activity of one attempt.
#[derive(Debug, Default)]
pub struct Activity(Mutex<Snapshot>);

impl Activity {
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        self.0.lock().clone()
    }

    /// Records a wait, until the result is dropped.
    pub fn wait(self: &Arc<Self>, wait: Wait) -> Recorded {
        self.record(Entry::Wait(wait))
    }

    /// Takes a lock under which another attempt of the job may be fetching what both need.
    pub fn lock_shared<'m, T>(
        self: &Arc<Self>,
        mutex: &'m Mutex<T>,
    ) -> parking_lot::MutexGuard<'m, T> {
        mutex.try_lock().unwrap_or_else(|| {
            let _waiting = self.record(Entry::SiblingWait);
            mutex.lock()
        })
    }

    fn record(self: &Arc<Self>, entry: Entry) -> Recorded {
        let mut state = self.0.lock();
        match entry {
            Entry::Actor(actor) => state.actors.push(actor),
            Entry::Wait(wait) => state.waits.push(wait),
            Entry::SiblingWait => state.waits_for_sibling = true,
        }
        Recorded(Arc::clone(self), entry)
    }
}

#[derive(Debug, Clone, Copy)]
enum Entry {
    Actor(Actor),
    Wait(Wait),
    SiblingWait,
}

/// Keeps an actor or a wait in an attempt's activity until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Recorded(Arc<Activity>, Entry);

impl Drop for Recorded {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        match self.1 {
            Entry::Actor(actor) => remove_one(&mut state.actors, &actor),
            Entry::Wait(wait) => remove_one(&mut state.waits, &wait),
            Entry::SiblingWait => state.waits_for_sibling = false,
        }
        // A command is polled, so that wait ends many times a second without any progress.
        if !matches!(self.1, Entry::Wait(Wait::Command)) {
            state.events += 1;
        }
    }
}

fn remove_one<T: PartialEq>(list: &mut Vec<T>, item: &T) {
    if let Some(position) = list.iter().position(|other| other == item) {
        list.swap_remove(position);
    }
}

/// What a thread knows about the attempt that it works for.
#[derive(Debug, Clone)]
pub struct Context {
    pub activity: Arc<Activity>,
    pub progress: Arc<Progress>,
    /// True if its commands must not run twice.
    pub has_side_effects: bool,
    /// Returns the system's number of the calling thread.
    pub thread_id: fn() -> u32,
}

impl Context {
    /// Lets the calling thread work for the attempt, until the result is dropped. `actor` is
    /// [`Actor::Slot`] or [`Actor::Helper`].
    pub fn enter(self, actor: fn(u32) -> Actor) -> Entered {
        let thread = Entry::Actor(actor((self.thread_id)()));
        Entered {
            _thread: self.activity.record(thread),
            outer: CURRENT.replace(Some(self)),
        }
    }

    /// Returns the context of the calling thread.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }
}

/// Ends a thread's work for an attempt when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Entered {
    _thread: Recorded,
    outer: Option<Context>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.outer.take());
    }
}

fn with_current<T>(read: impl FnOnce(&Context) -> T) -> Option<T> {
    CURRENT.with_borrow(|context| context.as_ref().map(read))
}

/// Records that a process works for this thread's attempt, until the result is dropped.
#[must_use]
pub fn watch(actor: Actor) -> Option<Recorded> {
    with_current(|context| context.activity.record(Entry::Actor(actor)))
}

/// Records that this thread waits, until the result is dropped.
#[must_use]
pub fn wait(wait: Wait) -> Option<Recorded> {
    with_current(|context| context.activity.wait(wait))
}

/// Records that this thread's attempt has made progress.
pub fn advance() {
    with_current(|context| context.activity.0.lock().events += 1);
}

/// Returns true if this thread's attempt may run a command. If commands have side effects, the
/// attempt is [past recall](Progress::pass_recall) from then on.
#[must_use]
pub fn may_run_command() -> bool {
    with_current(|context| !context.has_side_effects || context.progress.pass_recall())
        .unwrap_or(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(has_side_effects: bool) -> Context {
        Context {
            activity: Arc::default(),
            progress: Arc::default(),
            has_side_effects,
            thread_id: || 7,
        }
    }

    #[test]
    fn helper_thread_works_for_the_attempt_of_the_thread_that_starts_it() {
        let context = context(false);
        let entered = context.clone().enter(Actor::Slot);
        let activity = context.activity.clone();
        let work = crate::cpu::delegated(move || activity.snapshot().actors);
        let helper = vivat_shared::threads::named("helper").spawn(work).unwrap();
        assert_eq!(helper.join().unwrap(), [Actor::Slot(7), Actor::Helper(7)]);

        drop(entered);
        assert_eq!(context.activity.snapshot().actors, []);
        assert!(wait(Wait::Leader).is_none());
    }

    #[test]
    fn end_of_a_wait_is_progress_unless_it_polls_a_command() {
        let activity = Arc::<Activity>::default();
        drop(activity.wait(Wait::Command));
        let waiting = activity.wait(Wait::Worker);
        let during = activity.snapshot();
        assert_eq!((during.waits, during.events), (vec![Wait::Worker], 0));
        drop(waiting);
        let after = activity.snapshot();
        assert_eq!((after.waits, after.events), (vec![], 1));
    }

    #[test]
    fn only_a_command_with_side_effects_takes_an_attempt_past_recall() {
        for has_side_effects in [false, true] {
            let context = context(has_side_effects);
            let _entered = context.clone().enter(Actor::Slot);
            assert!(may_run_command());
            assert_eq!(context.progress.is_past_recall(), has_side_effects);
        }
    }
}
