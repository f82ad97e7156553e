//! Ends idle processes before another task gets their units.
//!
//! The worker counts a unit as free when its task ends. But a process that stays for its step's
//! next task may still have a model in the memory of that GPU.

use std::sync::Weak;

use parking_lot::Mutex;
use vivat_shared::resources::Allocation;

/// The idle processes of a step.
pub(super) trait IdleProcesses: Send + Sync {
    /// Ends those that have a unit of this allocation, and waits for that.
    fn end_holders(&self, allocation: &Allocation);
}

static STEPS: Mutex<Vec<Weak<dyn IdleProcesses>>> = Mutex::new(Vec::new());

/// Adds a step that keeps its processes. It is forgotten when it is dropped.
pub(super) fn register(step: Weak<dyn IdleProcesses>) {
    let mut steps = STEPS.lock();
    steps.retain(|known| known.strong_count() > 0);
    steps.push(step);
}

/// Ends the idle processes of all steps that have a unit of this allocation.
pub(super) fn end_holders(allocation: &Allocation) {
    let steps: Vec<_> = STEPS.lock().iter().filter_map(Weak::upgrade).collect();
    for step in steps {
        step.end_holders(allocation);
    }
}
