//! Settings of the allocator, which it reads when a process starts.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// How long freed pages are kept, in milliseconds; read once, before `main`.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// Re-executes this process with an allocator that releases freed memory soon, so that a worker
/// stays within its `--memory`. By default, freed memory is kept for a second, which can double
/// what a busy worker uses. Without any delay, each batch of a query would get new pages.
///
/// Returns only if [`PURGE_DELAY`] is already set, or if `exec` fails. The worker then keeps its
/// current setting.
pub fn restart_with_short_purge_delay(arguments: &[OsString]) {
    if std::env::var_os(PURGE_DELAY).is_some() {
        return;
    }
    let Some((name, rest)) = arguments.split_first() else {
        return;
    };
    let Ok(binary) = std::env::current_exe() else {
        return;
    };
    let mut again = Command::new(binary);
    again.arg0(name).args(rest).env(PURGE_DELAY, "10");
    // `exec` returns only with an error, for example if the binary was replaced.
    let _not_again = again.exec();
}
