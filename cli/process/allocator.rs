//! Settings of the allocator.

use std::ffi::{OsString, c_long};
use std::os::unix::process::CommandExt;
use std::process::Command;

use mimalloc::sys::{
    mi_option_allow_thp, mi_option_arena_purge_immediate_size, mi_option_arena_purge_mult,
    mi_option_t,
};

/// How long freed pages are kept, in milliseconds; read once, before `main`.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";
/// A worker releases free ranges of this size or more at once. They hold all blocks of over 10 KiB.
const LARGE_RANGE_KIB: c_long = 256;
/// In this mode of `allow_thp`, the allocator uses huge pages and may release a part of one.
const SPLIT_HUGE_PAGES: c_long = 1;

/// Lets the allocator release any freed memory once [`PURGE_DELAY`] is over. By default it waits
/// four times as long, and keeps every free range that is smaller than a huge page.
pub fn release_freed_memory_on_time() {
    set_default("MIMALLOC_ARENA_PURGE_MULT", mi_option_arena_purge_mult, 1);
    set_default("MIMALLOC_ALLOW_THP", mi_option_allow_thp, SPLIT_HUGE_PAGES);
}

/// Makes a worker release large free ranges without a delay. The allocator looks for ranges whose
/// delay is over only after thousands of allocations. By then the next task has filled new ones,
/// which takes a quarter more memory in `measure compare word-count`.
pub fn release_large_ranges_at_once() {
    set_default(
        "MIMALLOC_ARENA_PURGE_IMMEDIATE_SIZE",
        mi_option_arena_purge_immediate_size,
        LARGE_RANGE_KIB,
    );
}

/// Sets an option of this process alone, unless its variable has set it.
fn set_default(variable: &str, option: mi_option_t, value: c_long) {
    if std::env::var_os(variable).is_none() {
        mimalloc::option_set(option, value);
    }
}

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
