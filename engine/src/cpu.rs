//! Counts the CPU time of a thread, with that of the threads and processes that work for it.
//!
//! Several attempts share a worker's process, so the kernel has no such sum for one of them.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::activity::{Actor, Context};

thread_local! {
    /// The microseconds that others have used for this thread, or for the one that it works for.
    static DELEGATED_US: RefCell<Arc<AtomicU64>> = RefCell::default();
}

/// Returns the time of this thread, and of all finished work that was done for it.
#[must_use]
pub fn used() -> Duration {
    let delegated_us = DELEGATED_US.with_borrow(|sum| sum.load(Ordering::Relaxed));
    read(ClockId::ThreadCPUTime) + Duration::from_micros(delegated_us)
}

/// Returns the time of all threads of this process.
#[must_use]
pub fn used_by_process() -> Duration {
    read(ClockId::ProcessCPUTime)
}

/// Adds time that another process has used for this thread.
pub fn add(time: Duration) {
    let micros = u64::try_from(time.as_micros()).unwrap_or(0);
    let _thread_has_ended =
        DELEGATED_US.try_with(|sum| sum.borrow().fetch_add(micros, Ordering::Relaxed));
}

/// Wraps the work of a new thread, so that its time and its activity count for the calling thread.
pub fn delegated<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let sum = DELEGATED_US.with_borrow(Arc::clone);
    let context = Context::current();
    move || {
        DELEGATED_US.set(sum);
        let _entered = context.map(|context| context.enter(Actor::Helper));
        let result = work();
        add(read(ClockId::ThreadCPUTime));
        result
    }
}

fn read(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().unwrap_or_default()
}
