//! Starts threads that are always joined.
//!
//! Dropping a thread's handle detaches the thread, also in a scope. `pthread_detach` of glibc 2.36
//! reads the thread's memory after the thread may have freed it, so detaching a thread that is
//! about to end can crash the process.

use std::io;
use std::panic::resume_unwind;
use std::sync::{Mutex, PoisonError};
use std::thread::{self, Builder, JoinHandle, Scope, ScopedJoinHandle};

/// The threads that nobody waits for. Those that have ended are joined when the next one is added.
static UNJOINED: Mutex<Vec<Box<dyn Unjoined>>> = Mutex::new(Vec::new());

/// A handle, whatever its thread returns.
trait Unjoined: Send {
    fn has_ended(&self) -> bool;
    fn reap(self: Box<Self>);
}

impl<T> Unjoined for JoinHandle<T> {
    fn has_ended(&self) -> bool {
        self.is_finished()
    }

    fn reap(self: Box<Self>) {
        let _panic_was_printed = self.join();
    }
}

/// A thread. If this is dropped, the thread goes on, and is joined some time after its end.
#[derive(Debug)]
pub struct Thread<T: 'static>(Option<JoinHandle<T>>);

impl<T> Thread<T> {
    /// Waits for the thread's end.
    ///
    /// # Errors
    ///
    /// Returns its panic.
    pub fn join(mut self) -> thread::Result<T> {
        self.0
            .take()
            .expect("only the end of `self` takes the handle")
            .join()
    }
}

impl<T> Drop for Thread<T> {
    fn drop(&mut self) {
        let Some(handle) = self.0.take() else {
            return;
        };
        let mut unjoined = UNJOINED.lock().unwrap_or_else(PoisonError::into_inner);
        let ended: Vec<_> = unjoined.extract_if(.., |other| other.has_ended()).collect();
        unjoined.push(Box::new(handle));
        // A thread's result may hold another thread.
        drop(unjoined);
        ended.into_iter().for_each(Unjoined::reap);
    }
}

/// A thread of a scope. Dropping it waits for its end.
#[derive(Debug)]
pub struct ScopedThread<'s, T>(Option<ScopedJoinHandle<'s, T>>);

impl<T> ScopedThread<'_, T> {
    /// Waits for the thread's end, and passes its panic on.
    pub fn join(mut self) -> T {
        let handle = self
            .0
            .take()
            .expect("only the end of `self` takes the handle");
        handle.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl<T> Drop for ScopedThread<'_, T> {
    fn drop(&mut self) {
        if let Some(Err(panic)) = self.0.take().map(ScopedJoinHandle::join)
            && !thread::panicking()
        {
            resume_unwind(panic);
        }
    }
}

/// The settings of a thread that has not started.
#[derive(Debug)]
pub struct ThreadBuilder(Builder);

/// Returns the builder of a thread with this name.
#[must_use]
pub fn named(name: &str) -> ThreadBuilder {
    ThreadBuilder(Builder::new().name(name.to_owned()))
}

impl ThreadBuilder {
    /// Sets the size of the stack.
    #[must_use]
    pub fn stack_bytes(self, bytes: usize) -> Self {
        Self(self.0.stack_size(bytes))
    }

    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// Returns an error if the system allows no more threads.
    pub fn spawn<T: Send>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<Thread<T>> {
        Ok(Thread(Some(self.0.spawn(work)?)))
    }

    /// Starts the thread in a scope.
    ///
    /// # Errors
    ///
    /// Returns an error if the system allows no more threads.
    pub fn spawn_scoped<'s, T: Send + 's>(
        self,
        scope: &'s Scope<'s, '_>,
        work: impl FnOnce() -> T + Send + 's,
    ) -> io::Result<ScopedThread<'s, T>> {
        Ok(ScopedThread(Some(self.0.spawn_scoped(scope, work)?)))
    }
}

/// Drops a runtime without waiting for its threads. Its own `shutdown_background` would detach
/// them just as they end.
pub fn drop_in_background(runtime: impl Send + 'static) {
    // If no thread starts, the runtime is leaked, because this thread may not block.
    let runtime = std::mem::ManuallyDrop::new(runtime);
    let _leaked = named("shutdown").spawn(|| drop(std::mem::ManuallyDrop::into_inner(runtime)));
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{TryRecvError, channel};
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn dropped_thread_goes_on_and_is_joined_by_a_later_one() {
        let (release, released) = channel::<()>();
        let (result, result_lives) = channel::<()>();
        drop(named("first").spawn(move || released.recv().map(|()| result)));
        release.send(()).unwrap();

        let deadline = Instant::now() + Duration::from_secs(30);
        while result_lives.try_recv() == Err(TryRecvError::Empty) {
            assert!(Instant::now() < deadline, "its result was never dropped");
            drop(named("later").spawn(|| ()));
        }
    }
}
