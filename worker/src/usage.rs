//! What the system tells about the work of a thread, or of a command.

/// The counters of a thread since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ThreadUsage {
    /// Processor time, in steps of about 10 ms.
    pub(crate) cpu_ms: u64,
    /// How often it has begun to sleep.
    pub(crate) sleeps: u64,
    /// True if it now sleeps in a call for a file or a socket, and not in one that polls.
    pub(crate) is_in_io: bool,
}

/// What a thread has read since its start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ThreadReads {
    /// Bytes that its calls have returned, from the cache or not.
    pub(crate) returned_bytes: u64,
    /// Bytes that the kernel has fetched from storage for it.
    pub(crate) disk_bytes: u64,
}

/// The processes below a supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct CommandUsage {
    /// Their processor time, with that of those that have ended.
    pub(crate) cpu_ms: u64,
    /// How many have not ended.
    pub(crate) live_processes: usize,
}
