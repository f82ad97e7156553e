//! The blocks of datasets on this worker: stores them, passes them on, serves them, fetches them
//! from other workers, and reports them.
//!
//! [`Blocks`] is the handle for all of it; clones share the same store. Other parts of the worker
//! call:
//!
//! - [`Blocks::read`] to read the bytes of a block: from this worker's disk, or else from the other
//!   holders in turn. If a holder fails, the next one continues at the same byte. All bytes are
//!   checked. If no holder can deliver the block, the error names it and says why each holder
//!   failed.
//! - `Blocks::gather` to read ranges of many blocks, with one request for each holder.
//! - [`Blocks::write`] to write a block here and on other workers at the same time. It returns
//!   which workers have stored it durably.
//!
//! All are async. A thread that runs an attempt calls them through [`Blocks::wait`].
//!
//! The leader decides which blocks are kept. The session tells it which blocks are here and which
//! are lost, and passes on its orders to delete. Blocks that the leader does not know stay. This
//! module does not know what datasets are used for.

mod error;
mod fetch;
mod gather;
mod hop;
mod input;
mod output;
mod pipeline;
mod server;
mod upkeep;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use vivat_engine::activity;
use vivat_ground::{Threads, Transport};
use vivat_shared::health::Wait;
use vivat_shared::ids::{ClusterId, WorkerId};
use vivat_store::{Opened, Store, StoreError};

use crate::holders::Holders;
use upkeep::PendingBlockChanges;

pub use error::{BlockReadError, BlockWriteError, FailedHop, FetchError, KeepError, Refusal};
pub(crate) use gather::FailedHolders;
pub use gather::Traffic;
pub use input::BlockInput;
pub use output::{BlockOutput, NextHops, WrittenBlock};
pub(crate) use server::{BlockServer, check_disk, ticket_refused};

/// Default limit for blocks, as a percentage of the disk space that is free at the start or already
/// used by blocks. The rest is for segments, spills and other programs.
const BUDGET_PERCENT: u64 = 80;
/// Maximum message size of the block service: well above
/// [`vivat_shared::limits::STREAM_CHUNK_BYTES`], and small enough that many streams at once do not
/// fill the memory.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The identity under which this worker is registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) worker: WorkerId,
    pub(crate) cluster: ClusterId,
}

/// The handle for the blocks on this worker.
#[derive(Debug, Clone)]
pub struct Blocks {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    store: Store,
    threads: Threads,
    runtime: Handle,
    peers: Holders,
    /// The identity of the last registration, or `None` before the first.
    identity: Mutex<Option<Identity>>,
    /// Whether other workers must show tickets.
    needs_tickets: AtomicBool,
    upkeep: PendingBlockChanges,
}

/// The threads, runtime and network that blocks use.
#[derive(Debug, Clone)]
pub(crate) struct BlockRuntime {
    pub(crate) threads: Threads,
    pub(crate) runtime: Handle,
    pub(crate) transport: Transport,
}

impl Blocks {
    /// Creates the handle for an opened store. Without a budget, the limit is a share of the space
    /// that is free or already used by blocks, so it hardly changes with a restart.
    pub(crate) fn new(
        opened: Opened,
        budget_bytes: Option<u64>,
        block_runtime: BlockRuntime,
    ) -> Result<Self, StoreError> {
        let Opened {
            store,
            damaged,
            strangers,
        } = opened;
        let budget_bytes = match budget_bytes {
            Some(bytes) => bytes,
            None => {
                let all_bytes = store.free_bytes()?.saturating_add(store.usage().used);
                all_bytes / 100 * BUDGET_PERCENT
            }
        };
        store.set_budget(budget_bytes);
        if strangers > 0 {
            tracing::warn!(files = strangers, "unknown files among the blocks");
        }
        Ok(Self {
            inner: Arc::new(Inner {
                upkeep: PendingBlockChanges::new(damaged),
                store,
                threads: block_runtime.threads,
                runtime: block_runtime.runtime,
                peers: Holders::new(block_runtime.transport),
                identity: Mutex::new(None),
                needs_tickets: AtomicBool::new(false),
            }),
        })
    }

    /// Returns the store on this worker's disk, for listing. Its calls block.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.inner.store
    }

    /// Blocks an attempt's thread until `work` is done. Returns `None` if the attempt was stopped
    /// meanwhile.
    ///
    /// # Panics
    ///
    /// Panics on a thread of the runtime.
    pub fn wait<T>(&self, work: impl Future<Output = T>, stopped: &CancellationToken) -> Option<T> {
        // If it is this worker's own disk that hangs, the disk check says so.
        let _waiting = activity::wait(Wait::Worker);
        self.inner.runtime.block_on(async {
            tokio::select! {
                biased;
                () = stopped.cancelled() => None,
                done = work => Some(done),
            }
        })
    }

    /// Sets the identity after a registration. The worker serves blocks under it until the next
    /// one.
    pub(crate) fn identify(&self, worker: WorkerId, cluster: ClusterId) {
        *self.lock_identity() = Some(Identity { worker, cluster });
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        *self.lock_identity()
    }

    /// Requires tickets from other workers if the leader says so. Once required, they stay
    /// required.
    pub(crate) fn learn_needs_tickets(&self, told: bool) {
        self.inner.needs_tickets.fetch_or(told, Ordering::Relaxed);
    }

    /// Returns true if other workers must show tickets to read or write blocks here.
    pub(crate) fn needs_tickets(&self) -> bool {
        self.inner.needs_tickets.load(Ordering::Relaxed)
    }

    fn threads(&self) -> Threads {
        self.inner.threads
    }

    fn runtime(&self) -> &Handle {
        &self.inner.runtime
    }

    fn peers(&self) -> &Holders {
        &self.inner.peers
    }

    fn upkeep(&self) -> &PendingBlockChanges {
        &self.inner.upkeep
    }

    fn lock_identity(&self) -> MutexGuard<'_, Option<Identity>> {
        // A panic cannot leave the identity half written.
        self.inner.identity.lock()
    }
}
