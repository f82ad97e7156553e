//! Gives the tasks of a round its broadcast: the data that the previous round, or the plan, passed
//! on.
//!
//! A small broadcast is part of the grant. A large one is stored in blocks. The worker fetches it
//! once for each round, checks every block, and writes it to a file in the job's scratch directory,
//! which the tasks of the round read. Tasks that run at the same time share one copy in memory.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use vivat_disk::remove_file;
use vivat_engine::InputError;
use vivat_failpoint::point;
use vivat_mapreduce::SideFiles;
use vivat_shared::attempt::Broadcast;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{BlockId, JobId};
use vivat_shared::limits::STREAM_CHUNK_BYTES;

use super::Attempt;
use super::fault::Fault;
use super::opener::block_reader;
use super::side_files::fetch_side_files;

/// Number of broadcasts cached in a job's scratch directory: the newest, and the previous one,
/// which slow tasks may still read.
const KEPT_PER_JOB: usize = 2;
/// The name of a broadcast in messages.
pub(crate) const BROADCAST: &str = "the broadcast of a round";

/// The broadcast and side files of a round.
#[derive(Debug, Clone)]
pub(crate) struct RoundInputs {
    pub(crate) broadcast: Arc<[u8]>,
    pub(crate) side_files: Arc<SideFiles>,
}

/// The broadcasts in the scratch directories of jobs. Each is identified by its first block.
#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    jobs: Mutex<HashMap<JobId, Vec<Arc<CachedBroadcast>>>>,
}

/// One broadcast. The first task that needs it fetches it while holding the lock.
#[derive(Debug)]
struct CachedBroadcast {
    block: BlockId,
    state: Mutex<CacheState>,
}

#[derive(Debug, Default)]
struct CacheState {
    /// Checksum of the file, or `None` if the broadcast has not been fetched yet.
    crc32c: Option<u32>,
    memory: Option<Weak<[u8]>>,
}

impl Broadcasts {
    /// Returns the entry of a broadcast, and the old broadcasts that were dropped to make room for
    /// it.
    fn place(&self, job: JobId, block: BlockId) -> (Arc<CachedBroadcast>, Vec<BlockId>) {
        let mut jobs = self.jobs.lock();
        let kept = jobs.entry(job).or_default();
        if let Some(found) = kept.iter().find(|kept| kept.block == block) {
            return (found.clone(), Vec::new());
        }
        let surplus = (kept.len() + 1).saturating_sub(KEPT_PER_JOB);
        let gone = kept.drain(..surplus).map(|kept| kept.block).collect();
        let place = Arc::new(CachedBroadcast {
            block,
            state: Mutex::default(),
        });
        kept.push(place.clone());
        (place, gone)
    }

    pub(super) fn forget(&self, jobs: &[JobId]) {
        self.jobs.lock().retain(|job, _| !jobs.contains(job));
    }
}

/// Returns the broadcast and side files for an attempt.
pub(crate) fn round_inputs(
    attempt: &Attempt<'_>,
    granted: &Broadcast,
) -> Result<RoundInputs, Fault> {
    let broadcast = match granted {
        Broadcast::None => Arc::default(),
        Broadcast::Inline(bytes) => bytes.clone(),
        Broadcast::Stored { bytes, blocks } => stored_broadcast(attempt, *bytes, blocks)?,
    };
    Ok(RoundInputs {
        broadcast,
        side_files: fetch_side_files(attempt)?,
    })
}

fn stored_broadcast(
    attempt: &Attempt<'_>,
    bytes: u64,
    blocks: &[LocatedBlock],
) -> Result<Arc<[u8]>, Fault> {
    let Some(first) = blocks.first() else {
        return Err(Fault::internal("a stored broadcast has no blocks"));
    };
    let job = attempt.id.job();
    let scratch = attempt
        .services
        .dir
        .job_scratch(job)
        .map_err(attempt.disk_fault(BROADCAST))?;
    let (place, gone) = attempt.services.broadcasts.place(job, first.summary.id);
    for block in gone {
        remove_file(&scratch.join(file_name(block))).map_err(attempt.disk_fault(BROADCAST))?;
    }
    let mut state = attempt.grant.activity.lock_shared(&place.state);
    if let Some(shared) = state.memory.as_ref().and_then(Weak::upgrade) {
        return Ok(shared);
    }
    let path = scratch.join(file_name(place.block));
    let kept = match state.crc32c {
        Some(crc32c) => read_cached(&path, crc32c),
        None => None,
    };
    let shared: Arc<[u8]> = match kept {
        Some(kept) => kept.into(),
        None => {
            let fetched = fetch_blocks(attempt, bytes, blocks)?;
            point("broadcast-write")
                .and_then(|()| fs::write(&path, &fetched))
                .map_err(attempt.disk_fault(BROADCAST))?;
            state.crc32c = Some(crc32c::crc32c(&fetched));
            fetched.into()
        }
    };
    state.memory = Some(Arc::downgrade(&shared));
    Ok(shared)
}

fn fetch_blocks(
    attempt: &Attempt<'_>,
    bytes: u64,
    blocks: &[LocatedBlock],
) -> Result<Vec<u8>, Fault> {
    let mut reader =
        block_reader(attempt, bytes, blocks).map_err(|error| blocks_fault(BROADCAST, error))?;
    let mut fetched = Vec::with_capacity(usize::try_from(bytes).unwrap_or(0));
    let mut piece = vec![0; STREAM_CHUNK_BYTES];
    while (fetched.len() as u64) < bytes {
        let read = reader.read_at(&mut piece, fetched.len() as u64);
        match read.map_err(|error| blocks_fault(BROADCAST, error))? {
            0 => return Err(Fault::internal("a stored broadcast ends too early")),
            read => fetched.extend_from_slice(&piece[..read]),
        }
    }
    Ok(fetched)
}

/// Returns the name of the file, in a job's scratch directory, that holds a broadcast.
fn file_name(block: BlockId) -> String {
    format!("broadcast-{}-{}", block.dataset, block.index)
}

/// Returns the content of the file if its checksum still matches.
fn read_cached(path: &Path, crc32c: u32) -> Option<Vec<u8>> {
    let kept = fs::read(path).ok()?;
    (crc32c::crc32c(&kept) == crc32c).then_some(kept)
}

/// Converts the error of a reader of blocks that Vivat itself has written.
pub(crate) fn blocks_fault(what: &str, error: InputError) -> Fault {
    let path = what.to_owned();
    let detail = match error {
        InputError::Stopped => return Fault::Stopped,
        InputError::Unreachable { detail } => {
            return FailureCause::InputUnreachable { path, detail }.into();
        }
        InputError::Io(source) => source.to_string(),
        InputError::Problem(problem) => problem.to_string(),
    };
    FailureCause::InputUnreadable { path, detail }.into()
}

#[cfg(test)]
mod tests {
    use vivat_shared::ids::DatasetId;

    use super::*;

    fn block(index: u64) -> BlockId {
        BlockId {
            dataset: DatasetId(7),
            index,
        }
    }

    #[test]
    fn job_keeps_two_broadcasts_and_gives_up_the_oldest_for_a_third() {
        let broadcasts = Broadcasts::default();
        let (first, gone) = broadcasts.place(JobId(1), block(1));
        assert!(gone.is_empty());
        assert!(Arc::ptr_eq(&first, &broadcasts.place(JobId(1), block(1)).0));
        assert!(broadcasts.place(JobId(1), block(2)).1.is_empty());
        assert!(broadcasts.place(JobId(2), block(9)).1.is_empty());
        assert_eq!(broadcasts.place(JobId(1), block(3)).1, [block(1)]);
        broadcasts.forget(&[JobId(1)]);
        assert!(broadcasts.place(JobId(1), block(4)).1.is_empty());
    }

    #[test]
    fn kept_broadcast_that_changed_on_the_disk_is_not_believed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(file_name(block(1)));
        assert_eq!(read_cached(&path, 0), None);
        fs::write(&path, b"cut points").unwrap();
        let crc32c = crc32c::crc32c(b"cut points");
        assert_eq!(read_cached(&path, crc32c).unwrap(), b"cut points");
        fs::write(&path, b"cut pointz").unwrap();
        assert_eq!(read_cached(&path, crc32c), None);
    }
}
