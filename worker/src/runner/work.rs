//! Mapping and reducing, each from the grant to the outcome.

use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use vivat_engine::{
    EngineError, InputOpener, MapTask, OVERSHOOT_BYTES, ReduceReport, ReduceTask,
    reads_around_splits,
};
use vivat_failpoint::point;
use vivat_shared::attempt::{
    Broadcast, CombinedFiles, Counters, InputFile, InputOrigin, Outcome, SplitRange, Work, counters,
};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::{LocatedBlock, ReplicatedBlock};
use vivat_shared::ids::DatasetId;
use vivat_shared::job::StepSpec;
use vivat_shared::size_code::SizeCode;
use vivat_shared::stage::ReplanReason;

use super::opener::Opener;
use super::programs::reading_of;
use super::rounds::{RoundInputs, unwritten};
use super::times::Times;
use super::{Fault, Runner, SlotContext};
use crate::datasets::Served;
use crate::fetched::Fetched;
use crate::held::Grant;

/// One request fetches a smaller split as fast as several.
const ANNOUNCED_BYTES_MIN: u64 = 2 << 20;

/// The input of a map.
pub(super) struct Slice<'t> {
    pub(super) file: &'t InputFile,
    pub(super) combined: &'t CombinedFiles,
    pub(super) range: SplitRange,
    /// Number of splits of the round.
    pub(super) splits: u32,
    /// For a file of a dataset: the blocks that contain it.
    pub(super) blocks: &'t [LocatedBlock],
    pub(super) blocks_start: u64,
    /// The round's broadcast and side files.
    pub(super) given: &'t RoundInputs,
}

/// The result of a reduce: its report, and the blocks of its part.
pub(super) type Reduced = (ReduceReport, Vec<ReplicatedBlock>);

impl Runner {
    pub(super) fn map(
        &self,
        grant: &Arc<Grant>,
        slice: &Slice<'_>,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        let opener = self.opener_of_map(grant, slice);
        let input: &dyn InputOpener = match &opener {
            Some(opener) => opener.as_ref(),
            None => &slot.kept.file,
        };
        let attempt = grant.attempt;
        let program = self.program_of_map(grant, &slot.kept)?;
        let segment_path = self
            .dir
            .new_segment_path(attempt)
            .map_err(self.storage("a segment"))?;
        let scratch = self
            .scratch_of_map(grant, slot)
            .map_err(self.storage("a spill"))?;
        let times = Times::start(self.dir.threads());
        let report = program.executable.map(&mut MapTask {
            file: slice.file,
            combined: slice.combined,
            input,
            range: slice.range,
            format: step(grant)?.format(grant.spec.format),
            split: attempt.task.index,
            splits: slice.splits,
            partitions: step(grant)?.reducers,
            segment_path: &segment_path,
            scratch: &scratch,
            memory_bytes: self.memory_bytes(grant),
            compression: self.segment_compression,
            skipped_max: grant.spec.skipped_max,
            parameters: &program.parameters,
            broadcast: &slice.given.broadcast,
            side_files: &slice.given.side_files,
            host: &slot.log,
            progress: &grant.progress,
            cancel: &grant.cancel,
        });
        let step = step(grant)?;
        let mut report =
            report.map_err(|error| fault_of(grant, self.with_line(grant, slice, step, error)))?;
        // Tests make a map slow here, and the scheduler must see that in its elapsed time.
        point("map-done").map_err(self.storage("a segment"))?;
        let (elapsed, cpu) = (counters::MAP_ELAPSED_US, counters::MAP_CPU_US);
        times.count(&mut report.counters, elapsed, cpu);
        if let Some(opener) = &opener {
            count_read(&opener.served, &mut report.counters);
        }
        grant.tell_all(&report.details);
        Ok(Outcome::Mapped {
            log: None,
            segments: report
                .stored_bytes
                .iter()
                .copied()
                .map(SizeCode::of)
                .collect(),
            digest: report.digest,
            counters: report.counters,
            skipped: report.skipped,
        })
    }

    /// Returns an opener that knows what the map will read, or `None` for a local file, which the
    /// slot has checked and keeps open.
    fn opener_of_map(&self, grant: &Arc<Grant>, slice: &Slice<'_>) -> Option<Arc<Opener>> {
        if matches!(slice.file.origin, InputOrigin::FileSystem { .. }) {
            return None;
        }
        let opener = if reads_around_splits(slice.file) {
            self.opener(grant)
        } else {
            Arc::new(self.opener_with_blocks(grant, slice.blocks, slice.blocks_start))
        };
        if !slice.combined.more.is_empty() {
            let files = slice.combined.after(slice.file);
            opener.announce(&mut files.map(|file| (file, 0..file.bytes)));
        } else if let Some(range) = announced_range(grant, slice.range) {
            opener.announce(&mut std::iter::once((slice.file, range)));
        }
        Some(opener)
    }

    pub(super) fn reduce(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        output: Option<DatasetId>,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        let times = Times::start(self.dir.threads());
        let (report, blocks) = match output {
            Some(dataset) => self.reduce_to_dataset(grant, fetched, dataset, slot)?,
            None => self.reduce_to_output(grant, fetched, slot)?,
        };
        grant.tell_all(&report.details);
        let (output, mut sums) = (report.output, report.counters);
        let attempt = grant.attempt;
        if let Err(error) = self.dir.remove_scratch(attempt) {
            tracing::warn!(%attempt, error = %error, "cannot delete fetched segments");
        }
        let (elapsed, cpu) = (counters::REDUCE_ELAPSED_US, counters::REDUCE_CPU_US);
        times.count(&mut sums, elapsed, cpu);
        if let Some(fetched) = fetched {
            sums.insert(counters::SHUFFLE_BYTES.to_owned(), fetched.bytes());
            fetched.sums().count(self.dir.threads(), &mut sums);
        }
        Ok(Outcome::Reduced {
            log: None,
            output,
            blocks,
            counters: sums,
            skipped: Vec::new(),
        })
    }

    fn reduce_to_dataset(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        output: DatasetId,
        slot: &SlotContext,
    ) -> Result<Reduced, Fault> {
        let failed = |error: &io::Error| unwritten(grant, "the output", error);
        let mut part = self.dataset_part(grant, output, grant.attempt.task.index);
        let report = match self.reduce_into(&mut part, grant, fetched, slot)? {
            Err(EngineError::Output { source }) => return Err(failed(&source)),
            report => report.map_err(|error| fault_of(grant, error))?,
        };
        let blocks = part.finish().map_err(|error| failed(&error))?;
        Ok((report, blocks))
    }

    /// Runs the program. The caller decides what an error of the engine means.
    pub(super) fn reduce_into(
        &self,
        output: &mut dyn Write,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        slot: &SlotContext,
    ) -> Result<Result<ReduceReport, EngineError>, Fault> {
        let attempt = grant.attempt;
        let program = self.program(grant)?;
        let given = match &grant.work {
            Work::Reduce { broadcast, .. } => self.given(grant, broadcast)?,
            Work::Stage(work) => return self.stage_into(output, grant, work, slot),
            Work::Plan { .. }
            | Work::PlanStages(_)
            | Work::Map { .. }
            | Work::Close { .. }
            | Work::Commit { .. }
            | Work::Notify { .. } => self.given(grant, &Broadcast::None)?,
        };
        let sources = fetched.map(Fetched::sources).unwrap_or_default();
        let scratch = self
            .dir
            .slot_scratch(slot.cell)
            .map_err(self.storage("a merge"))?;
        let mut task = ReduceTask {
            partition: attempt.task.index,
            partitions: step(grant)?.reducers,
            sources,
            output,
            scratch: &scratch,
            memory_bytes: self.memory_bytes(grant),
            compression: self.segment_compression,
            parameters: &program.parameters,
            broadcast: &given.broadcast,
            side_files: &given.side_files,
            host: &slot.log,
            progress: &grant.progress,
            cancel: &grant.cancel,
        };
        Ok(program.executable.reduce(&mut task))
    }

    /// Converts an error of the worker's own disk to the failure of the attempt.
    pub(super) fn storage(&self, what: &'static str) -> impl Fn(io::Error) -> Fault {
        move |error| self.dir.cause(what, &error).into()
    }
}

/// Returns the bytes to fetch ahead for a split. There are none for a binary table, because a task
/// may need only some of its columns.
pub(super) fn announced_range(grant: &Grant, split: SplitRange) -> Option<Range<u64>> {
    if split.bytes < ANNOUNCED_BYTES_MIN || reading_of(step(grant).ok()?).ok()?.table.is_typed() {
        return None;
    }
    Some(split.offset..split.offset + split.bytes + OVERSHOOT_BYTES)
}

/// Counts the bytes that a map read from datasets, separately for this worker's disk and other
/// workers.
fn count_read(served: &Served, sums: &mut Counters) {
    for (name, bytes) in [
        (counters::MAP_INPUT_LOCAL_BYTES, served.local()),
        (counters::MAP_INPUT_REMOTE_BYTES, served.remote()),
    ] {
        if bytes > 0 {
            sums.insert(name.to_owned(), bytes);
        }
    }
}

pub(super) fn step(grant: &Grant) -> Result<&StepSpec, Fault> {
    let step = usize::from(grant.attempt.task.round.step);
    grant.spec.steps.get(step).ok_or_else(|| {
        FailureCause::Internal {
            detail: format!("{} has no step in its specification", grant.attempt),
        }
        .into()
    })
}

/// Turns an error of the engine into the end of an attempt. An attempt that was told to stop has
/// not failed, whatever error its program returned.
pub(super) fn fault_of(grant: &Grant, error: EngineError) -> Fault {
    match grant.cancel.is_cancelled() {
        true => Fault::Stopped,
        false => fault(error),
    }
}

pub(super) fn fault(error: EngineError) -> Fault {
    match error {
        EngineError::Cancelled => Fault::Stopped,
        EngineError::WrongGuess { .. } => Fault::Outdated(ReplanReason::WrongGuess),
        EngineError::Segment { map, source } => {
            tracing::warn!(map, error = %source, "segment cannot be read");
            Fault::BadSegment { map }
        }
        error => {
            tracing::debug!(error = %error, "engine failed");
            error.cause().into()
        }
    }
}
