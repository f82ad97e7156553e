//! Lets a slot's thread wait for async work.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use vivat_shared::cause::FailureCause;
use vivat_shared::threads;

use super::error::{RemoteError, stopped};
use super::requests::Requests;

/// A runtime, the attempt's order to stop, and the record of its requests.
#[derive(Debug, Clone)]
pub struct Waiting {
    /// The runtime that makes the requests.
    pub runtime: Handle,
    /// Ends the wait when the attempt is stopped.
    pub stopped: CancellationToken,
    /// What stores have done for the attempt.
    pub requests: Arc<Requests>,
}

impl Waiting {
    /// Waits until the work is done, or the attempt is told to stop.
    ///
    /// # Errors
    ///
    /// Returns an error if the attempt was stopped, or if this thread runs async tasks itself and
    /// so cannot wait for one. The latter happens only in a simulation.
    pub fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, RemoteError> {
        if Handle::try_current().is_ok() {
            return Err(RemoteError::Unsupported);
        }
        let _waiting = self.requests.begin_wait();
        let work = self.requests.clone().record(work);
        self.runtime.block_on(async {
            tokio::select! {
                done = work => Ok(done),
                () = self.stopped.cancelled() => Err(stopped()),
            }
        })
    }

    /// Starts work whose result the attempt will need, so that its requests count as the attempt's.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runtime.spawn(self.requests.clone().record(work))
    }
}

/// Runs work that calls [`Waiting::wait`], which needs a thread that is not the runtime's.
///
/// # Errors
///
/// Those of the work, or that it has panicked.
pub async fn off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FailureCause> + Send + 'static,
) -> Result<T, FailureCause> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    threads::named("remote")
        .spawn(move || drop(sender.send(work())))
        .map_err(|error| no_thread(&error))?;
    receiver.await.map_err(|_| panicked())?
}

/// Like [`off_runtime`], but blocks the calling thread.
pub(crate) fn block_off_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FailureCause> + Send + 'static,
) -> Result<T, FailureCause> {
    let thread = threads::named("remote")
        .spawn(work)
        .map_err(|error| no_thread(&error))?;
    thread.join().map_err(|_| panicked())?
}

/// Blocks until the work is done, or returns `None` after a timeout. The caller may be on the only
/// thread of its runtime.
pub(crate) fn block_on_own_runtime<T: Send + 'static>(
    timeout: Duration,
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let thread = threads::named("remote").spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .ok()?;
        let answer = runtime.block_on(async { tokio::time::timeout(timeout, work).await });
        threads::drop_in_background(runtime);
        answer.ok()
    });
    thread.ok()?.join().ok()?
}

fn no_thread(error: &std::io::Error) -> FailureCause {
    let detail = format!("cannot start a thread: {error}");
    FailureCause::Internal { detail }
}

fn panicked() -> FailureCause {
    let detail = "listing or reading files panicked".to_owned();
    FailureCause::Internal { detail }
}
