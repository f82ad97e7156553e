//! Gathers ranges of parts on a few threads, however many streams of a task wait for them.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use vivat_engine::{FileRanges, cpu, of_input};
use vivat_shared::threads;

use super::damaged;
use crate::source::Access;

const THREADS_MAX: usize = 4;
/// The size of one gather: a fraction of the task's memory, within these bounds.
const MEMORY_DIVISOR: usize = 64;
pub(super) const GATHER_BYTES_MIN: usize = 32 << 10;
const GATHER_BYTES_MAX: usize = 2 << 20;

/// Reads the outputs of earlier stages for one task.
#[derive(Debug, Clone)]
pub(crate) struct Fetcher {
    access: Access,
    pub(super) gather_bytes: usize,
    queue: Arc<Mutex<Queue>>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Gather>,
    threads: usize,
}

#[derive(Debug)]
struct Gather {
    reads: Vec<FileRanges>,
    answer: oneshot::Sender<Result<Vec<u8>>>,
}

impl Fetcher {
    pub(crate) fn new(access: Access, memory_bytes: usize) -> Self {
        Self {
            access,
            gather_bytes: (memory_bytes / MEMORY_DIVISOR).clamp(GATHER_BYTES_MIN, GATHER_BYTES_MAX),
            queue: Arc::default(),
        }
    }

    /// Returns the bytes of the ranges, one after the other. It begins before it is awaited.
    pub(super) fn gather(
        &self,
        reads: Vec<FileRanges>,
    ) -> impl Future<Output = Result<Vec<u8>>> + use<> {
        let (answer, answered) = oneshot::channel();
        let started = if reads.is_empty() {
            answer.send(Ok(Vec::new())).map_err(|_| damaged())
        } else {
            self.start(Gather { reads, answer })
        };
        async move {
            started?;
            answered.await.map_err(|_| damaged())?
        }
    }

    fn start(&self, gather: Gather) -> Result<()> {
        let mut queue = self.queue.lock();
        queue.waiting.push_back(gather);
        if queue.threads == THREADS_MAX {
            return Ok(());
        }
        queue.threads += 1;
        drop(queue);

        // The worker's sources refuse to wait on a thread that belongs to a runtime.
        let fetcher = self.clone();
        threads::named("exchange").spawn(cpu::delegated(move || fetcher.serve()))?;
        Ok(())
    }

    fn serve(&self) {
        while let Some(Gather { reads, answer }) = self.next_or_end() {
            // Nobody waits if the query needs no more rows.
            if answer.is_closed() {
                continue;
            }
            let bytes = self.access.opener.gather(&reads).map_err(|error| {
                let error = of_input(&reads[0].file.display, error);
                DataFusionError::Execution(self.access.notes.keep(error))
            });
            let _unheard = answer.send(bytes);
        }
    }

    fn next_or_end(&self) -> Option<Gather> {
        let mut queue = self.queue.lock();
        let next = queue.waiting.pop_front();
        queue.threads -= usize::from(next.is_none());
        next
    }
}
