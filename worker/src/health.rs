//! What a worker knows about its own health: its disk, and the leader's verdict.
//!
//! Heartbeats and health checks read this. The disk may hang, so other threads measure it, and a
//! reader takes the last result if the new one is late.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::task::TaskTracker;
use vivat_shared::health::Health;
use vivat_store::{Room, Usage};

use crate::blocks::Blocks;
use crate::dir::WorkerDir;

/// How long a reader waits for a new measurement. While one hangs, later readers do not wait.
const MEASURE_WAIT: Duration = Duration::from_millis(100);

/// The health of a running worker. Clones share it, and keep the worker's directory locked.
#[derive(Debug, Clone)]
pub struct WorkerHealth(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    dir: Arc<WorkerDir>,
    blocks: Blocks,
    /// A shutdown waits for a measurement, because that keeps the directory locked.
    tasks: TaskTracker,
    space: Mutex<DiskSpace>,
    is_measuring: AtomicBool,
    verdict: Mutex<Option<Health>>,
}

/// The room on the worker's disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskSpace {
    /// True if there is no room for tasks.
    pub(crate) is_full: bool,
    pub(crate) free_bytes: u64,
    pub(crate) blocks: Usage,
    /// `None` if the disk does not tell.
    pub(crate) room: Option<Room>,
}

impl DiskSpace {
    /// Blocks for as long as the disk does. The store holds the lock of its sums while it asks the
    /// disk, so that holds for them too.
    fn measure(dir: &WorkerDir, blocks: &Blocks) -> Self {
        let is_full = dir.check_full();
        Self {
            is_full,
            free_bytes: if is_full { 0 } else { dir.free_bytes() },
            blocks: blocks.usage(),
            room: blocks.store().room().ok(),
        }
    }
}

impl WorkerHealth {
    pub(crate) fn new(dir: Arc<WorkerDir>, blocks: Blocks, tasks: TaskTracker) -> Self {
        Self(Arc::new(Inner {
            space: Mutex::new(DiskSpace::measure(&dir, &blocks)),
            dir,
            blocks,
            tasks,
            is_measuring: AtomicBool::new(false),
            verdict: Mutex::default(),
        }))
    }

    /// Returns why a small write to the worker's directory does not work: "its disk is read-only".
    #[must_use]
    pub fn disk_problem(&self) -> Option<String> {
        self.0.dir.disk_problem()
    }

    /// Returns true if the worker's disk has no room for tasks.
    pub async fn is_disk_full(&self) -> bool {
        self.disk_space().await.is_full
    }

    /// Returns what the leader last said about this worker, or `None` if it is healthy.
    #[must_use]
    pub fn verdict(&self) -> Option<Health> {
        self.0.verdict.lock().clone()
    }

    /// Measures the disk. Returns the last result if the disk does not answer at once.
    pub(crate) async fn disk_space(&self) -> DiskSpace {
        if !self.0.is_measuring.swap(true, Ordering::SeqCst) {
            let (inner, running) = (self.0.clone(), self.0.tasks.token());
            let measuring = self.0.dir.threads().run(move || {
                let space = DiskSpace::measure(&inner.dir, &inner.blocks);
                *inner.space.lock() = space;
                inner.is_measuring.store(false, Ordering::SeqCst);
                drop(inner);
                drop(running);
            });
            let _goes_on_if_late = tokio::time::timeout(MEASURE_WAIT, measuring).await;
        }
        *self.0.space.lock()
    }

    /// Keeps the leader's verdict, and logs it if its status or its cause is new.
    pub(crate) fn learn_verdict(&self, verdict: Option<Health>) {
        let old = std::mem::replace(&mut *self.0.verdict.lock(), verdict.clone());
        let kind = |health: &Health| (health.status, health.cause);
        if old.as_ref().map(kind) == verdict.as_ref().map(kind) {
            return;
        }
        match verdict {
            Some(health) if health.status.needs_attention() => tracing::warn!(
                status = health.status.word(),
                reason = health.reason,
                hint = health.cause.hint(),
                "the leader finds this worker not healthy"
            ),
            Some(_) => tracing::info!("the leader gives this worker a trial task"),
            None => tracing::info!("the leader finds this worker healthy again"),
        }
    }
}
