//! Raises the limit of open files. A merge opens up to 256 files in every slot, and the usual limit
//! of 1,024 exists only for the sake of programs that call `select`.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// macOS refuses a soft limit above this, whatever the hard limit. Its default is 256.
const MACOS_MAX: u64 = 10_240;

/// Raises the limit of open files as far as this process may. Children inherit it. If it cannot be
/// raised, it stays as it is.
pub fn raise() {
    let now = getrlimit(Resource::Nofile);
    let raise_to = |current| setrlimit(Resource::Nofile, Rlimit { current, ..now });
    // This fails if the hard limit is above the system-wide limit.
    let is_raised = raise_to(now.maximum).is_ok();
    if !is_raised && now.current.is_some_and(|current| current < MACOS_MAX) {
        let _as_it_was = raise_to(Some(MACOS_MAX));
    }
}
