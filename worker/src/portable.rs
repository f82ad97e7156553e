//! Fallbacks for the functions of the module `linux` on other systems.

/// The assumed memory of the machine.
const MEMORY_BYTES: u64 = 8 * 1024 * 1024 * 1024;

/// Returns a fixed size, because there is no portable way to find out.
pub(crate) fn memory_bytes() -> u64 {
    MEMORY_BYTES
}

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
    memory_bytes()
}

/// Returns false, because only a control group could limit it.
#[must_use]
pub fn is_memory_limited() -> bool {
    false
}
