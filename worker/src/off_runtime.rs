//! Keeps the deletion of an unfinished file away from the threads of the async runtime. A few
//! deletions on a disk that hangs would take all of them, and heartbeats would stop.

use tokio::runtime::Handle;
use vivat_ground::Threads;

/// A value that touches the disk when it is dropped, kept by a future that may be cancelled.
#[derive(Debug)]
pub(crate) struct DropOffRuntime<T: Send + 'static> {
    value: Option<T>,
    threads: Threads,
}

impl<T: Send + 'static> DropOffRuntime<T> {
    pub(crate) fn new(value: T, threads: Threads) -> Self {
        Self {
            value: Some(value),
            threads,
        }
    }

    pub(crate) fn into_inner(mut self) -> T {
        self.value
            .take()
            .expect("only the end of `self` takes the value")
    }
}

impl<T: Send + 'static> Drop for DropOffRuntime<T> {
    fn drop(&mut self) {
        if let Some(value) = self.value.take()
            && let (Threads::Own, Ok(runtime)) = (self.threads, Handle::try_current())
        {
            drop(runtime.spawn_blocking(move || drop(value)));
        }
    }
}
