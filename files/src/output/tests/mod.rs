//! Tests the protocol over a directory and over an object store in memory.

mod bucket;
mod cases;
mod file_systems;
mod job;
mod late;
mod model;
mod modes;
mod mounts;
mod place;
mod stores;

use std::cell::RefCell;
use std::io;

type Hook = Box<dyn FnMut(&str) -> io::Result<()>>;

thread_local! {
    static HOOK: RefCell<Option<Hook>> = RefCell::default();
}

/// Lets this thread's test decide whether the writer takes a step.
pub(super) fn step(name: &str) -> io::Result<()> {
    HOOK.with_borrow_mut(|hook| hook.as_mut().map_or(Ok(()), |hook| hook(name)))
}

/// Calls `hook` before each step that `work` takes.
fn with_hook<T>(hook: impl FnMut(&str) -> io::Result<()> + 'static, work: impl FnOnce() -> T) -> T {
    HOOK.set(Some(Box::new(hook)));
    let done = work();
    HOOK.set(None);
    done
}
