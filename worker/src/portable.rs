//! Fallbacks for the functions of the module `linux` on other systems.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use crate::usage::{CommandUsage, ThreadReads, ThreadUsage};

/// The assumed memory of the machine.
const MEMORY_BYTES: u64 = 8 * 1024 * 1024 * 1024;

/// Does nothing. Here a priority applies to the whole process, which must answer the leader in
/// time.
pub(crate) fn yield_to_others() {}

/// Returns nothing, because there is no portable way to find out.
pub(crate) fn machine_load() -> Option<vivat_proto::v1::MachineLoad> {
    None
}

/// Returns the assumed memory of the machine, which has no control groups.
#[must_use]
pub fn usable_memory_bytes() -> u64 {
    MEMORY_BYTES
}

/// Returns false, because only a control group could limit it.
#[must_use]
pub fn is_memory_limited() -> bool {
    false
}

/// Returns an error, because a file needs a name here.
pub(crate) fn create_unnamed(_: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Does nothing, because there is no portable way to ask for it.
pub(crate) fn read_ahead(_: &File, _: Range<u64>) {}

/// Returns nothing, because there is no portable way to find out.
pub(crate) fn own_reads() -> Option<ThreadReads> {
    None
}

/// Returns 0, because threads are not measured here.
pub(crate) fn thread_id() -> u32 {
    0
}

/// Returns nothing, because there is no portable way to find out.
pub(crate) fn own_thread(_: u32) -> Option<ThreadUsage> {
    None
}

/// Returns nothing, because there is no portable way to find out.
pub(crate) fn threads_of(_: u32) -> Option<Vec<(u32, ThreadUsage)>> {
    None
}

/// Returns nothing, because there is no portable way to find out.
pub(crate) fn command_usage(_: u32) -> Option<CommandUsage> {
    None
}
