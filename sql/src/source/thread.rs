//! Runs readers beside the query.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use tokio::sync::oneshot;
use vivat_shared::threads;

/// Runs `read` on a new thread. The runtime's own threads will not do: the worker's sources refuse
/// to wait on any thread that belongs to a runtime.
pub(crate) async fn on_thread<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let read = vivat_engine::cpu::delegated(read);
    let (sender, ended) = oneshot::channel();
    threads::named("table").spawn(move || {
        // Nobody waits if the query has ended.
        let _unheard = sender.send(catch_unwind(AssertUnwindSafe(read)));
    })?;
    let ended = ended.await.map_err(io::Error::other)?;
    Ok(ended.unwrap_or_else(|panic| resume_unwind(panic)))
}
