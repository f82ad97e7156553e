//! Closes rounds, and gives the tasks of a round its broadcast: the data that the previous round
//! passed on.
//!
//! A small broadcast is part of the grant. A large one is stored in blocks. The worker fetches it
//! once for each round, checks every block, and writes it to a file in the job's scratch directory,
//! which the tasks of the round read. Tasks that run at the same time share one copy in memory.

use std::collections::HashMap;
use std::fs::{self};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use vivat_disk::remove_file;
use vivat_engine::{ClosePart, CloseTask, InputError, InputOpener, InputReader};
use vivat_failpoint::point;
use vivat_mapreduce::SideFiles;
use vivat_shared::attempt::{
    Broadcast, ClosedBroadcast, Counters, InputFile, InputOrigin, Metric, Metrics, Outcome,
    PartOutput,
};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::LocatedBlock;
use vivat_shared::ids::{BlockId, DatasetId, JobId};
use vivat_shared::limits::{BROADCAST_INLINE_BYTES_MAX, METRICS_MAX, STREAM_CHUNK_BYTES};

use super::work::fault;
use super::{Fault, Runner};
use crate::datasets::{DatasetPart, PartOrder, Replicator};
use crate::held::Grant;

/// Number of broadcasts cached in a job's scratch directory: the newest, and the previous one,
/// which slow tasks may still read.
const KEPT_PER_JOB: usize = 2;

/// The broadcast and side files of a round.
#[derive(Debug, Clone)]
pub(super) struct RoundInputs {
    pub(super) broadcast: Arc<[u8]>,
    pub(super) side_files: Arc<SideFiles>,
}

/// A close attempt's work, as it was granted.
#[derive(Debug)]
pub(super) struct RoundEnd<'t> {
    pub(super) parts: &'t [Vec<LocatedBlock>],
    pub(super) outputs: &'t [PartOutput],
    pub(super) round: u32,
    pub(super) rounds_max: u32,
    pub(super) broadcast: &'t Broadcast,
    pub(super) output: DatasetId,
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
    state: Mutex<KeptState>,
}

#[derive(Debug, Default)]
struct KeptState {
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

impl Runner {
    /// Begins a part that the attempt writes into a dataset.
    pub(super) fn dataset_part<'p>(
        &'p self,
        grant: &'p Grant,
        output: DatasetId,
        partition: u32,
    ) -> DatasetPart<'p> {
        DatasetPart::new(PartOrder {
            replicator: self.replicator(grant),
            stopped: &grant.stopped,
            output,
            partition,
            attempt: grant.attempt.number,
        })
    }

    pub(super) fn replicator<'r>(&'r self, grant: &'r Grant) -> Replicator<'r> {
        Replicator {
            blocks: &self.blocks,
            leader: &self.leader,
            stalls: &grant.stalls,
            worker: grant.worker.worker,
        }
    }

    /// Returns the broadcast and side files for an attempt.
    pub(super) fn given(
        &self,
        grant: &Arc<Grant>,
        given: &Broadcast,
    ) -> Result<RoundInputs, Fault> {
        let broadcast = match given {
            Broadcast::None => Arc::default(),
            Broadcast::Inline(bytes) => bytes.clone(),
            Broadcast::Stored { bytes, blocks } => self.stored(grant, *bytes, blocks)?,
        };
        Ok(RoundInputs {
            broadcast,
            side_files: self.side_files(grant)?,
        })
    }

    fn stored(
        &self,
        grant: &Arc<Grant>,
        bytes: u64,
        blocks: &[LocatedBlock],
    ) -> Result<Arc<[u8]>, Fault> {
        let Some(first) = blocks.first() else {
            return Err(internal("a stored broadcast has no blocks"));
        };
        let job = grant.attempt.job();
        let scratch = self.dir.job_scratch(job).map_err(self.storage(BROADCAST))?;
        let (place, gone) = self.broadcasts.place(job, first.summary.id);
        for block in gone {
            remove_file(&scratch.join(file_name(block))).map_err(self.storage(BROADCAST))?;
        }
        let mut state = place.state.lock();
        if let Some(shared) = state.memory.as_ref().and_then(Weak::upgrade) {
            return Ok(shared);
        }
        let path = scratch.join(file_name(place.block));
        let kept = match state.crc32c {
            Some(crc32c) => read_kept(&path, crc32c),
            None => None,
        };
        let shared: Arc<[u8]> = match kept {
            Some(kept) => kept.into(),
            None => {
                let fetched = self.fetch_blocks(grant, bytes, blocks)?;
                point("broadcast-write")
                    .and_then(|()| fs::write(&path, &fetched))
                    .map_err(self.storage(BROADCAST))?;
                state.crc32c = Some(crc32c::crc32c(&fetched));
                fetched.into()
            }
        };
        state.memory = Some(Arc::downgrade(&shared));
        Ok(shared)
    }

    fn fetch_blocks(
        &self,
        grant: &Arc<Grant>,
        bytes: u64,
        blocks: &[LocatedBlock],
    ) -> Result<Vec<u8>, Fault> {
        let mut reader = self
            .block_reader(grant, bytes, blocks)
            .map_err(|error| unreadable(BROADCAST, error))?;
        let mut fetched = Vec::with_capacity(usize::try_from(bytes).unwrap_or(0));
        let mut piece = vec![0; STREAM_CHUNK_BYTES];
        while (fetched.len() as u64) < bytes {
            let read = reader.read_at(&mut piece, fetched.len() as u64);
            match read.map_err(|error| unreadable(BROADCAST, error))? {
                0 => return Err(internal("a stored broadcast ends too early")),
                read => fetched.extend_from_slice(&piece[..read]),
            }
        }
        Ok(fetched)
    }

    /// Returns a reader of these blocks, one after the other.
    fn block_reader(
        &self,
        grant: &Arc<Grant>,
        bytes: u64,
        blocks: &[LocatedBlock],
    ) -> Result<Box<dyn InputReader>, InputError> {
        let opener = self.opener_with_blocks(grant, blocks, 0);
        opener.open(&InputFile {
            header: Vec::new(),
            path: String::new(),
            display: String::new(),
            bytes,
            origin: InputOrigin::Dataset {
                dataset: DatasetId(0),
                start: 0,
            },
            sample: None,
        })
    }

    /// Closes a round: runs the program's close function over the parts, and stores its broadcast
    /// if that is large.
    pub(super) fn close(&self, grant: &Arc<Grant>, end: &RoundEnd<'_>) -> Result<Outcome, Fault> {
        if end.parts.len() != end.outputs.len() {
            return Err(internal("a round ends with parts that are not described"));
        }
        let program = self.program(grant)?;
        let given = self.given(grant, end.broadcast)?;
        let described = end.parts.iter().zip(end.outputs);
        let parts = described.map(|(blocks, output)| ClosePart {
            output: *output,
            open: Box::new(|| self.block_reader(grant, output.bytes, blocks)),
        });
        let report = program.executable.close(&mut CloseTask {
            round: end.round,
            rounds_max: end.rounds_max,
            parts: parts.collect(),
            parameters: &program.parameters,
            broadcast: &given.broadcast,
            side_files: &given.side_files,
            progress: &grant.progress,
            cancel: &grant.cancel,
        });
        let report = report.map_err(fault)?;
        point("close-done").map_err(self.storage("the end of a round"))?;
        let closed = report.closed;
        let partition = u32::try_from(end.parts.len()).unwrap_or(u32::MAX);
        let broadcast = self.store_broadcast(grant, (end.output, partition), closed.broadcast)?;
        Ok(Outcome::Closed {
            broadcast,
            metrics: metrics(&closed.metrics, report.counters),
            again: closed.again,
        })
    }

    /// Prepares a broadcast for the report. A large one becomes blocks of a partition of `output`,
    /// on this worker and on those that the leader names.
    pub(super) fn store_broadcast(
        &self,
        grant: &Arc<Grant>,
        (output, partition): (DatasetId, u32),
        bytes: Vec<u8>,
    ) -> Result<ClosedBroadcast, Fault> {
        if bytes.len() <= BROADCAST_INLINE_BYTES_MAX {
            return Ok(ClosedBroadcast::Inline(bytes));
        }
        let failed = |error| unwritten(grant, BROADCAST, &error);
        let mut part = self.dataset_part(grant, output, partition);
        part.write_all(&bytes).map_err(failed)?;
        Ok(ClosedBroadcast::Stored(part.finish().map_err(failed)?))
    }

    /// Copies a part of a round from its blocks to the job's output.
    pub(super) fn copy_part(
        &self,
        grant: &Arc<Grant>,
        part: PartOutput,
        blocks: &[LocatedBlock],
        out: &mut dyn Write,
        failed: &dyn Fn(&io::Error) -> FailureCause,
    ) -> Result<(), Fault> {
        const WHAT: &str = "a part of the last round";
        let mut reader = self
            .block_reader(grant, part.bytes, blocks)
            .map_err(|error| unreadable(WHAT, error))?;
        let (mut at, mut crc32c) = (0, 0);
        let mut piece = vec![0; STREAM_CHUNK_BYTES];
        while at < part.bytes {
            let read = reader.read_at(&mut piece, at);
            let read = read.map_err(|error| unreadable(WHAT, error))?;
            if read == 0 {
                break;
            }
            at += read as u64;
            crc32c = crc32c::crc32c_append(crc32c, &piece[..read]);
            out.write_all(&piece[..read])
                .map_err(|error| failed(&error))?;
        }
        if (at, crc32c) != (part.bytes, part.crc32c) {
            return Err(FailureCause::Storage {
                detail: format!("{WHAT} is not what its reduce wrote"),
            }
            .into());
        }
        Ok(())
    }
}

const BROADCAST: &str = "the broadcast of a round";

/// Returns the name of the file, in a job's scratch directory, that holds a broadcast.
fn file_name(block: BlockId) -> String {
    format!("broadcast-{}-{}", block.dataset, block.index)
}

/// Returns the content of the file if its checksum still matches.
fn read_kept(path: &Path, crc32c: u32) -> Option<Vec<u8>> {
    let kept = fs::read(path).ok()?;
    (crc32c::crc32c(&kept) == crc32c).then_some(kept)
}

/// Returns the metrics that the program reported for the round. Its counters are added as long as
/// there is room.
fn metrics(told: &std::collections::BTreeMap<String, f64>, counters: Counters) -> Metrics {
    let told = told.iter().map(|(name, value)| (name.clone(), *value));
    let mut metrics: Metrics = told
        .map(|(name, value)| (name, Metric::from(value)))
        .collect();
    for (name, sum) in counters {
        if metrics.len() >= METRICS_MAX {
            break;
        }
        metrics.entry(name).or_insert_with(|| Metric::from(sum));
    }
    metrics
}

fn unreadable(what: &str, error: InputError) -> Fault {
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

fn internal(detail: &str) -> Fault {
    FailureCause::Internal {
        detail: detail.to_owned(),
    }
    .into()
}

/// Returns the fault for a block that could not be written.
pub(super) fn unwritten(grant: &Grant, what: &str, error: &io::Error) -> Fault {
    let detail = format!("a block of {what}: {error}");
    super::output::unless_stopped(grant, FailureCause::Storage { detail })
}

#[cfg(test)]
mod tests {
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
        assert_eq!(read_kept(&path, 0), None);
        fs::write(&path, b"cut points").unwrap();
        let crc32c = crc32c::crc32c(b"cut points");
        assert_eq!(read_kept(&path, crc32c).unwrap(), b"cut points");
        fs::write(&path, b"cut pointz").unwrap();
        assert_eq!(read_kept(&path, crc32c), None);
    }

    #[test]
    fn counters_of_a_close_are_told_as_metrics_where_there_is_room() {
        let told = std::collections::BTreeMap::from([("error".to_owned(), 0.5)]);
        let counters = [("error", 3), ("rows", 2)].map(|(name, sum)| (name.to_owned(), sum));
        let metrics = metrics(&told, counters.into());
        assert_eq!(metrics["error"].value().to_bits(), 0.5_f64.to_bits());
        assert_eq!(metrics["rows"].value().to_bits(), 2.0_f64.to_bits());
    }
}
