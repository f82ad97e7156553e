//! Runs work that blocks.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{self, BoxFuture};
use futures_util::{FutureExt, TryFutureExt};

/// How often work that hangs looks whether the disk answers again.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Lets a simulation make the disk of one process hang.
#[derive(Debug, Default)]
pub struct DiskSwitch(AtomicBool);

impl DiskSwitch {
    /// Makes all blocking work wait from now on, or lets it go on.
    pub fn set_hanging(&self, hangs: bool) {
        self.0.store(hangs, Ordering::Relaxed);
    }
}

/// Chooses the threads for blocking work.
#[derive(Debug, Clone, Copy, Default)]
pub enum Threads {
    /// Threads for blocking work, so that no async task is held up.
    #[default]
    Own,
    /// The caller's thread, at once. A simulation has only one thread, and its time stands still
    /// during work. With a switch, it can hold the work up.
    Callers(Option<&'static DiskSwitch>),
}

impl Threads {
    /// Runs blocking work.
    ///
    /// # Errors
    ///
    /// Returns an error if the work panicked or the runtime is shutting down.
    // The return type is named, because the compiler can't always prove that an unnamed future is
    // `Send`.
    pub fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        match self {
            Self::Own => tokio::task::spawn_blocking(work)
                .map_err(io::Error::other)
                .boxed(),
            // Like a thread, this task goes on when nobody waits for it.
            Self::Callers(_) if self.is_disk_hanging() => {
                let task = tokio::spawn(self.disk_answers().map(|()| work()));
                task.map_err(io::Error::other).boxed()
            }
            Self::Callers(_) => future::lazy(|_| Ok(work())).boxed(),
        }
    }

    /// Waits for as long as a simulation makes the disk hang.
    pub async fn disk_answers(self) {
        while self.is_disk_hanging() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn is_disk_hanging(self) -> bool {
        matches!(self, Self::Callers(Some(switch)) if switch.0.load(Ordering::Relaxed))
    }
}
