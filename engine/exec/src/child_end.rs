//! Tells of the end of a child where the kernel has no descriptors for processes.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use vivat_shared::threads;

/// Returns a descriptor that becomes readable when the child exits. Does not reap the child.
pub(crate) fn watch_in_thread(child: Pid) -> io::Result<OwnedFd> {
    let (ended, open) = io::pipe()?;
    threads::named("child-watch").spawn(move || {
        // The child must stay a zombie, so that its pid is not reused.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        while matches!(waitid(WaitId::Pid(child), options), Err(Errno::INTR)) {}
        drop(open);
    })?;
    Ok(ended.into())
}
