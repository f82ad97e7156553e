//! Lets a process end with its parent, whatever ends the parent.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::process::{Signal, getpid, getppid, kill_process};
use tokio::io::Interest;
use tokio::net::unix::pipe;
use vivat_view::failure::Failure;

use super::system;
use crate::args::process::ParentArgs;

/// If this is `1`, a command without a cluster ends with the script that has started it. The Python
/// module sets it. Older binaries would refuse a flag.
const END_WITH_SCRIPT: &str = "VIVAT_END_WITH_SCRIPT";
/// Interval between two checks whether the script has ended.
const SCRIPT_INTERVAL: Duration = Duration::from_millis(200);

/// Sends SIGTERM to this process when its script has ended, if the script has asked for that.
///
/// The command then cancels its job and removes its files. [`bind`] would leave it no time for
/// that, and on Linux it follows only the thread that has started this process.
pub async fn end_with_script(is_embedded: bool) {
    let is_asked = std::env::var_os(END_WITH_SCRIPT).is_some_and(|value| value == "1");
    // A cluster's job goes on, and its command may still have to fetch the result.
    if !is_asked || !is_embedded {
        return;
    }
    // Each sign alone can be missing. A fork of the script may keep the pipe open. The parent may
    // be a wrapper, or may have changed before this function has asked for it.
    tokio::select! {
        () = parent_changed() => {}
        Ok(()) = standard_error_closed() => {}
    }
    if let Err(error) = kill_process(getpid(), Signal::TERM) {
        tracing::warn!(error = %error, "cannot end with the script");
    }
}

async fn parent_changed() {
    let parent = getppid();
    while getppid() == parent {
        tokio::time::sleep(SCRIPT_INTERVAL).await;
    }
}

/// Waits until the pipe of standard error has no reader.
async fn standard_error_closed() -> io::Result<()> {
    // The checked constructor would make all writes to standard error non-blocking.
    let pipe = pipe::Sender::from_owned_fd_unchecked(io::stderr().as_fd().try_clone_to_owned()?)?;
    while !pipe.ready(Interest::ERROR).await?.is_error() {
        tokio::time::sleep(SCRIPT_INTERVAL).await;
    }
    Ok(())
}

/// Lets this process end when its parent ends.
///
/// # Errors
///
/// If the parent has ended, or the system refuses.
pub fn bind(parent: ParentArgs) -> Result<(), Failure> {
    let Some(parent) = parent.parent else {
        return Ok(());
    };
    system::end_with_parent().map_err(|error| {
        Failure::failed(format!(
            "cannot make this process end with its parent: {error}"
        ))
    })?;
    // The parent may have ended before the request.
    let present = getppid().map(|pid| pid.as_raw_nonzero().get());
    if present != i32::try_from(parent).ok() {
        return Err(Failure::failed(format!(
            "the parent, process {parent}, is gone"
        )));
    }
    Ok(())
}
