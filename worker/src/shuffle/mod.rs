//! Moves segments from maps to reduces.
//!
//! Every worker serves the stored bytes of its map outputs. It also fetches the segments of the
//! partitions that it reduces, while maps still run and without occupying a slot. Checksums show
//! whether a segment arrived intact. A segment that cannot be fetched is reported to the leader,
//! which alone decides whether its map runs again.

mod copy;
mod fetch_state;
mod fetcher;
mod holder_stream;
mod locations;
mod order;
mod segment_destination;
mod server;
mod tickets;

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;
use vivat_client::LeaderClient;
use vivat_ground::Transport;

use crate::dir::WorkerDir;
use crate::fetched::{Fetched, Pool};
use crate::held::Grant;
use crate::holders::Holders;
use crate::shared_attempts::SharedAttempts;
use holder_stream::HolderStreams;

pub(crate) use server::SegmentServer;

/// Number of reduces per slot that may fetch segments or hold fetched ones; the others wait. The
/// memory for their segments has one limit for all of them together.
const GATHERING_PER_SLOT: usize = 4;

/// What all fetching reduces of a worker share.
#[derive(Debug)]
pub(crate) struct Shuffle {
    attempts: Arc<SharedAttempts>,
    dir: Arc<WorkerDir>,
    leader: LeaderClient,
    holder_streams: Arc<HolderStreams>,
    memory: Arc<Pool>,
    turns: Arc<Semaphore>,
    tasks: TaskTracker,
    runtime: Handle,
}

impl Shuffle {
    /// Returns true if memory for segments was short since the last call.
    pub(crate) fn take_short_of_memory(&self) -> bool {
        self.memory.take_short()
    }

    pub(crate) fn new(
        attempts: Arc<SharedAttempts>,
        dir: Arc<WorkerDir>,
        leader: LeaderClient,
        runtime: Handle,
        transport: Transport,
        slots: u32,
        memory_bytes: u64,
    ) -> Self {
        Self {
            attempts,
            dir,
            leader,
            holder_streams: HolderStreams::new(Holders::new(transport)),
            memory: Pool::new(memory_bytes),
            turns: Arc::new(Semaphore::new(slots as usize * GATHERING_PER_SLOT)),
            tasks: TaskTracker::new(),
            runtime,
        }
    }

    /// Starts to fetch the segments that a reduce does not have yet. Ends when it has all, or when
    /// the attempt is stopped.
    pub(crate) fn fetch(self: &Arc<Self>, grant: Arc<Grant>, fetched: Option<Fetched>) {
        let shuffle = self.clone();
        let gathering = async move {
            let stopped = grant.stopped.clone();
            tokio::select! {
                () = stopped.cancelled() => {}
                () = shuffle.gather(&grant, fetched) => {}
            }
        };
        self.tasks.spawn_on(gathering, &self.runtime);
    }

    /// Waits until no reduce is fetching any more. Call it after all attempts have been told to
    /// stop.
    pub(crate) async fn ended(&self) {
        self.holder_streams.stop();
        self.tasks.close();
        self.tasks.wait().await;
    }
}
