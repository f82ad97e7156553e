//! Keeps the lists of blocks that the tasks of a stage read, so that a worker asks the leader once
//! for each dataset, and not once for each task.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use vivat_client::LeaderClient;
use vivat_files::datasets::{from_client_error, located};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{DatasetId, JobId};

/// How long a task waits for a leader, or for a worker that has the only copy of a block. Masters
/// let a map wait about as long.
const WAIT_MAX: Duration = Duration::from_secs(45);
const ASK_INTERVAL: Duration = Duration::from_millis(500);

/// The blocks of a dataset, in order.
#[derive(Debug)]
pub(crate) struct BlockList {
    dataset: DatasetId,
    blocks: Vec<LocatedBlock>,
    /// Where each of them begins in the dataset's bytes.
    starts: Vec<u64>,
}

impl BlockList {
    fn new(dataset: DatasetId, blocks: Vec<LocatedBlock>) -> Self {
        let starts = blocks.iter().scan(0, |end: &mut u64, block| {
            Some(std::mem::replace(end, *end + block.summary.bytes))
        });
        Self {
            dataset,
            starts: starts.collect(),
            blocks,
        }
    }

    /// Returns the blocks that contain a range, and where the first of them begins.
    pub(crate) fn spanning(&self, range: &Range<u64>) -> (&[LocatedBlock], u64) {
        let behind = self.starts.partition_point(|start| *start < range.end);
        let first = self.starts.partition_point(|start| *start <= range.start);
        let first = first.saturating_sub(1).min(behind);
        let start = self.starts.get(first).copied().unwrap_or(0);
        (&self.blocks[first..behind], start)
    }

    /// Returns the blocks that contain a range, each with its own part of it.
    pub(crate) fn pieces(
        &self,
        range: Range<u64>,
    ) -> impl Iterator<Item = (&LocatedBlock, Range<u64>)> {
        let (blocks, mut end) = self.spanning(&range);
        blocks.iter().map(move |block| {
            let start = end;
            end += block.summary.bytes;
            (
                block,
                range.start.max(start) - start..range.end.min(end) - start,
            )
        })
    }

    /// Returns what each task wrote, if the dataset is the output of a stage.
    pub(crate) fn parts(&self, display: &str) -> Vec<InputFile> {
        let part_of = |block: &LocatedBlock| block.summary.id.index >> u32::BITS;
        let parts = self
            .blocks
            .chunk_by(|one, next| part_of(one) == part_of(next));
        let (dataset, mut end) = (self.dataset, 0);
        let file = |blocks: &[LocatedBlock]| {
            let bytes = blocks.iter().map(|block| block.summary.bytes).sum();
            let start = end;
            end += bytes;
            InputFile {
                path: String::new(),
                display: display.to_owned(),
                bytes,
                origin: InputOrigin::Dataset { dataset, start },
                header: Vec::new(),
                sample: None,
            }
        };
        parts.map(file).collect()
    }
}

type Lists = HashMap<(JobId, DatasetId), Arc<BlockList>>;

/// The lists of running jobs.
#[derive(Debug)]
pub(crate) struct BlockLists {
    leader: LeaderClient,
    lists: Mutex<Lists>,
    /// When a task first missed a block of each dataset.
    missed_at: Mutex<HashMap<(JobId, DatasetId), Instant>>,
}

impl BlockLists {
    pub(crate) fn new(leader: LeaderClient) -> Self {
        Self {
            leader,
            lists: Mutex::default(),
            missed_at: Mutex::default(),
        }
    }

    /// Returns the blocks of a dataset. Returns `None` if some of `needed` have no holder, and
    /// one may still return.
    pub(crate) async fn get(
        &self,
        key: (JobId, DatasetId),
        needed: &Range<u64>,
        display: &str,
    ) -> Result<Option<Arc<BlockList>>, FailureCause> {
        let is_held = |list: &BlockList| {
            let mut blocks = list.spanning(needed).0.iter();
            blocks.all(|block| !block.holders.is_empty())
        };
        if let Some(list) = self.lists.lock().get(&key).filter(|list| is_held(list)) {
            return Ok(Some(list.clone()));
        }
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let listed = self.leader.list_all_blocks(key.1).await;
            let listed = listed.map(|it| BlockList::new(key.1, it.iter().map(located).collect()));
            let is_late = Instant::now() >= deadline;
            match listed.map_err(|error| from_client_error(display, &error)) {
                Ok(list) if is_held(&list) || !self.may_return(key) => {
                    if list.blocks.iter().all(|block| !block.holders.is_empty()) {
                        self.missed_at.lock().remove(&key);
                    }
                    let list = Arc::new(list);
                    self.lists.lock().insert(key, list.clone());
                    return Ok(Some(list));
                }
                Ok(_) => {
                    // A task that is handed back may be granted again at once.
                    sleep(ASK_INTERVAL).await;
                    return Ok(None);
                }
                Err(FailureCause::InputUnreachable { .. }) if !is_late => sleep(ASK_INTERVAL).await,
                Err(cause) => return Err(cause),
            }
        }
    }

    /// Notes that a job misses a block of a dataset. Returns false once it has waited long enough.
    pub(crate) fn may_return(&self, key: (JobId, DatasetId)) -> bool {
        let mut missed_at = self.missed_at.lock();
        missed_at.entry(key).or_insert_with(Instant::now).elapsed() < WAIT_MAX
    }

    /// Drops everything about jobs that have ended.
    pub(crate) fn forget_ended(&self, jobs: &[JobId]) {
        self.forget(jobs);
        self.missed_at
            .lock()
            .retain(|(job, _), _| !jobs.contains(job));
    }

    /// Drops the lists of jobs whose blocks may have moved.
    pub(crate) fn forget(&self, jobs: &[JobId]) {
        self.lists.lock().retain(|(job, _), _| !jobs.contains(job));
    }
}
