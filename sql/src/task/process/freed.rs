//! Lets a query process use its freed memory again, until the worker asks for it.
//!
//! A worker's allocator soon gives freed pages back to the kernel. A query frees and fills large
//! buffers all the time, and the kernel must clear each page that it hands out again. So a query
//! process keeps such pages, and gives them back when a byte arrives on a socket. That socket is
//! its standard output, for which it has no other use.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Instant;

use vivat_shared::threads;

/// The allocator multiplies its delay by this variable. A delay of 0 or -1 keeps its meaning.
const DELAY_FACTOR: (&str, &str) = ("MIMALLOC_ARENA_PURGE_MULT", "1000");

/// The worker's end.
pub(super) struct FreedMemory {
    socket: UnixStream,
    pub(super) asked_at: Instant,
}

impl FreedMemory {
    /// Prepares the command of a query process. Unless it `may_keep` freed memory, it gives that
    /// back after the worker's delay.
    pub(super) fn attach(command: &mut Command, may_keep: bool) -> io::Result<Self> {
        let (socket, other_end) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        command.stdout(OwnedFd::from(other_end));
        if may_keep {
            command.env(DELAY_FACTOR.0, DELAY_FACTOR.1);
        }
        Ok(Self {
            socket,
            asked_at: Instant::now(),
        })
    }

    /// Tells the process to give its freed memory back, and does not wait for that.
    pub(super) fn ask_back(&mut self) {
        let _is_stopped_or_gone = self.socket.write_all(&[0]);
        self.asked_at = Instant::now();
    }
}

/// Starts the process's end: a thread that ends with the worker.
pub(super) fn give_back_when_asked() -> io::Result<()> {
    let mut socket = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    let serve = move || {
        while socket.read_exact(&mut [0]).is_ok() {
            mimalloc::collect(true);
        }
    };
    threads::named("freed").spawn(serve).map(drop)
}
