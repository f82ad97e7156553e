//! Planning, mapping and reducing, each from the grant to the outcome.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use tonic::Request;
use vivat_client::{ClientError, Refusal, worker_service};
use vivat_engine::{EngineError, InputOpener, InputOptions, MapTask, ReduceReport, ReduceTask};
use vivat_failpoint::point;
use vivat_proto::convert::{attempt::chunk_to_wire, outcome::report_to_wire};
use vivat_proto::v1::{self, error_detail::Kind};
use vivat_shared::attempt::{
    Broadcast, CombinedFiles, Counters, InputFile, InputOrigin, Outcome, OutputIdentity,
    PartOutput, PlanChunk, PlanFindings, SplitRange, Work, counters,
};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::{LocatedBlock, ReplicatedBlock};
use vivat_shared::ids::{AttemptId, DatasetId};
use vivat_shared::job::{OutputLocation, StepSpec};
use vivat_shared::size_code::SizeCode;
use vivat_shared::task_settings::{self, KEEP_GOING, names_results, writes_files};

use super::part::PartFile;
use super::rounds::{RoundInputs, format_of};
use super::{
    Fault, Runner, SendChunk, SlotContext, programs::reading_of, remote_files, times::Times,
};
use crate::datasets::{DatasetOpener, DatasetPart, PartOrder, PlannedFile, Served};
use crate::fetched::Fetched;
use crate::held::Grant;
use crate::leader::is_stale;
use crate::sink::{OutputPaths, check_output};
use crate::source::{Combining, CutOptions, Parts, PlanSums, PlanWriter, RemoteOpener, Sharing};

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

/// The result of a reduce: its part, the blocks of the part, and counters.
pub(super) type Reduced = (PartOutput, Vec<ReplicatedBlock>, Counters);

const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
const SEARCH_BUDGET: Duration = Duration::from_secs(30);

impl Runner {
    /// Checks the program, its parameters, the inputs and the output, in the order in which errors
    /// help the user most, and sends the splits. `slots` is the number of slots that can run the
    /// maps, or `None` if a split may not cover several files.
    pub(super) fn plan(
        &self,
        grant: &Arc<Grant>,
        datasets: &[DatasetId],
        previous: Option<DatasetId>,
        slots: Option<u32>,
        send: &mut SendChunk<'_>,
    ) -> Result<Outcome, Fault> {
        let spec = &grant.spec;
        let program = self.programs.get(grant)?;
        let format = format_of(spec, step(grant)?);
        let sharing = match slots {
            // Skipping bad records works only with one file per split.
            Some(slots) if spec.skipped_max == 0 => {
                Sharing::for_program(program.executable.as_ref(), format, slots)
            }
            Some(_) | None => Sharing::Nothing,
        };
        let files = match previous {
            None => self.inputs(grant, step(grant)?, datasets)?,
            Some(written) => self.earlier_output(grant, written)?.files,
        };
        let listed = previous.is_none().then_some(files.as_slice());
        let fingerprint = self.fingerprint(grant, datasets, listed);
        let (replaces, staging_is_new) = self.check_destination(grant)?;
        let table = reading_of(step(grant)?)?.table;
        let split_bytes = table.split_bytes(spec.split_bytes);
        let combining = Combining::for_files(&files, split_bytes, sharing);
        let (sums, last) = write_plan(self, grant, files, split_bytes, combining, send)?;
        point("plan-done").map_err(self.storage("a plan"))?;
        if grant.cancel.is_cancelled() {
            return Err(Fault::Stopped);
        }
        let planned = Outcome::Planned {
            chunks: sums.chunks,
            files: sums.files,
            splits: sums.splits,
            crc32c: sums.crc32c,
            replaces,
            findings: PlanFindings {
                fingerprint,
                staging_is_new,
            },
        };
        if let Some((number, chunk)) = last {
            send(number, chunk, Some(&planned))?;
        }
        Ok(planned)
    }

    /// Checks that the job may write its output. Returns the output that it will replace, and
    /// whether its staging directory is new.
    pub(super) fn check_destination(
        &self,
        grant: &Grant,
    ) -> Result<(Option<OutputIdentity>, bool), Fault> {
        let overwrite = grant.spec.overwrite;
        match &grant.spec.output {
            OutputLocation::Directory { .. } => {
                let paths = self.output(grant)?;
                let staging_is_new = !paths.staging.is_dir();
                Ok((check_output(&paths, overwrite)?, staging_is_new))
            }
            // The log decides whether the name is taken.
            OutputLocation::Dataset { .. } => Ok((None, false)),
            OutputLocation::Objects { url } => {
                let checked = self
                    .objects(grant, url)?
                    .check(overwrite, writes_files(&grant.spec));
                let checked = checked.map_err(|cause| remote_files::unless_stopped(grant, cause));
                Ok((checked?, false))
            }
        }
    }

    pub(super) fn map(
        &self,
        grant: &Arc<Grant>,
        slice: &Slice<'_>,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        let served = Arc::new(Served::default());
        let dataset = DatasetOpener {
            blocks: &self.blocks,
            located: slice.blocks,
            start: slice.blocks_start,
            tickets: &grant.tickets,
            stopped: &grant.stopped,
            served: Arc::clone(&served),
        };
        let remote = RemoteOpener {
            stores: &self.stores,
            waiting: self.waiting(grant),
        };
        let input: &dyn InputOpener = match slice.file.origin {
            InputOrigin::FileSystem { .. } => &slot.kept.file,
            InputOrigin::Remote { .. } => &remote,
            InputOrigin::Dataset { .. } => &dataset,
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
            format: format_of(&grant.spec, step(grant)?),
            split: attempt.task.index,
            splits: slice.splits,
            partitions: step(grant)?.reducers,
            segment_path: &segment_path,
            scratch: &scratch,
            memory_bytes: self.slot_memory_bytes,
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
        count_read(&served, &mut report.counters);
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

    pub(super) fn reduce(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        output: Option<DatasetId>,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        let times = Times::start(self.dir.threads());
        let (output, blocks, mut sums) = match (output, &grant.spec.output) {
            (Some(output), _) => self.reduce_to_dataset(grant, fetched, output, slot)?,
            // Its files and its journal are all that such a task writes.
            (None, _) if names_results(step(grant)?) => {
                let report = self.reduce_into(&mut io::sink(), grant, fetched, slot)?;
                let report = report.map_err(|error| fault_of(grant, error))?;
                (report.output, Vec::new(), report.counters)
            }
            (None, OutputLocation::Objects { url }) => {
                self.reduce_to_objects(grant, fetched, url, slot)?
            }
            (None, OutputLocation::Directory { .. } | OutputLocation::Dataset { .. }) => {
                self.reduce_to_file(grant, fetched, slot)?
            }
        };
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

    fn reduce_to_file(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        slot: &SlotContext,
    ) -> Result<Reduced, Fault> {
        let paths = self.output(grant)?;
        paths.create_staging()?;
        let file = paths.attempt_file(grant.attempt);
        let part = PartFile::create(&file, &paths, self.dir.threads());
        let mut part = part.map_err(|e| paths.cause(&e))?;
        let report = match self.reduce_into(&mut part, grant, fetched, slot)? {
            Err(EngineError::Output { source }) => return Err(paths.cause(&source).into()),
            report => report.map_err(|error| fault_of(grant, error))?,
        };
        part.sync(&paths)
            .and_then(|()| paths.sync_staging())
            .and_then(|()| point("part-done"))
            .map_err(|error| paths.cause(&error))?;
        Ok((report.output, Vec::new(), report.counters))
    }

    fn reduce_to_dataset(
        &self,
        grant: &Arc<Grant>,
        fetched: Option<&Fetched>,
        output: DatasetId,
        slot: &SlotContext,
    ) -> Result<Reduced, Fault> {
        let failed = |error: &io::Error| {
            if grant.cancel.is_cancelled() {
                return Fault::Stopped;
            }
            let detail = format!("a block of the output: {error}");
            FailureCause::Storage { detail }.into()
        };
        let mut part = DatasetPart::new(PartOrder {
            blocks: &self.blocks,
            leader: &self.leader,
            stopped: &grant.stopped,
            output,
            partition: grant.attempt.task.index,
            attempt: grant.attempt.number,
            worker: grant.worker.worker,
        });
        let report = match self.reduce_into(&mut part, grant, fetched, slot)? {
            Err(EngineError::Output { source }) => return Err(failed(&source)),
            report => report.map_err(|error| fault_of(grant, error))?,
        };
        let blocks = part.finish().map_err(|error| failed(&error))?;
        Ok((report.output, blocks, report.counters))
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
            memory_bytes: self.slot_memory_bytes,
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

    /// Returns the paths of the output, after recording that this worker writes there.
    pub(super) fn output(&self, grant: &Grant) -> Result<OutputPaths, Fault> {
        let job = grant.attempt.job();
        let mut paths = OutputPaths::new(&grant.spec.output, grant.cluster, job)?;
        paths.is_temporary = self.dir.is_temporary(&paths.target);
        self.rules.output(&paths.target, &paths.display)?;
        self.dir
            .remember_staging(job, &paths.staging)
            .map_err(self.storage("a note of the output"))?;
        Ok(paths)
    }

    /// Converts an error of the worker's own disk to the failure of the attempt.
    pub(super) fn storage(&self, what: &'static str) -> impl Fn(io::Error) -> Fault {
        move |error| self.dir.cause(what, &error).into()
    }

    /// Sends one chunk and blocks until a leader has accepted it.
    pub(super) fn append(
        &self,
        grant: &Grant,
        chunk: u32,
        content: PlanChunk,
        seal: Option<&Outcome>,
    ) -> Result<(), Fault> {
        self.runtime
            .block_on(self.send(grant, chunk, content, seal))
    }

    /// Sends one chunk and waits until a leader has accepted it.
    pub(super) async fn send(
        &self,
        grant: &Grant,
        chunk: u32,
        content: PlanChunk,
        seal: Option<&Outcome>,
    ) -> Result<(), Fault> {
        let (files, splits) = chunk_to_wire(content);
        let request = v1::AppendPlanRequest {
            worker: Some(grant.worker.into()),
            attempt: Some(grant.attempt.into()),
            chunk,
            files,
            splits,
            seal: seal.map(|outcome| report_to_wire(grant.attempt, outcome.clone())),
        };
        point("plan-send").map_err(self.storage("a plan"))?;
        let send = async {
            loop {
                let call = |channel| {
                    let mut request = Request::new(request.clone());
                    request.set_timeout(CHUNK_TIMEOUT);
                    async move { worker_service(channel).append_plan(request).await }
                };
                let answer = self.leader.call(SEARCH_BUDGET, CHUNK_TIMEOUT, call).await;
                match answer {
                    Ok(_accepted) => return Ok(()),
                    Err(error) if is_stale(&error) => return Err(Fault::Stopped),
                    // There was no leader, or it was busy for the whole budget: try again.
                    Err(error) if is_temporary(&error) => {}
                    Err(error) => return Err(refused_chunk(grant.attempt, &error)),
                }
            }
        };
        tokio::select! {
            sent = send => sent,
            () = grant.stopped.cancelled() => Err(Fault::Stopped),
        }
    }
}

/// A chunk of a plan with its number.
type Piece = (u32, PlanChunk);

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

/// Sends all chunks of the plan but the last. The caller sends that one together with the outcome,
/// so that both are in one log entry.
pub(super) fn write_plan(
    runner: &Runner,
    grant: &Arc<Grant>,
    mut files: Vec<PlannedFile>,
    split_bytes: u64,
    combining: Combining,
    send: &mut SendChunk<'_>,
) -> Result<(PlanSums, Option<Piece>), Fault> {
    let spec = &grant.spec;
    let format = format_of(spec, step(grant)?);
    let multiline = step(grant)?.parameters.get("multiline");
    let multiline = multiline.is_none_or(|value| value != "false");
    let mut last: Option<Piece> = None;
    let mut hold = |number, chunk| match last.replace((number, chunk)) {
        Some((number, chunk)) => send(number, chunk, None),
        None => Ok(()),
    };
    let mut reading = reading_of(step(grant)?)?;
    reading.skips_bad = spec.skipped_max > 0;
    let mut writer = PlanWriter::new(format, split_bytes).combining(combining);
    let options = CutOptions {
        input: InputOptions {
            format,
            reading: &reading,
        },
        split_bytes,
        multiline,
        threads: runner.threads_of_plan(),
    };
    runner.find_json_columns(grant, &mut files, options)?;
    let tables = runner.united(grant, &files, options.input)?;
    let mut parts = Parts::within(&runner.rules);
    let keeps_going = task_settings::has(step(grant)?, KEEP_GOING);
    for (number, file) in files.into_iter().enumerate() {
        let undivided = keeps_going.then(|| PlannedFile {
            is_whole: true,
            ..PlannedFile::from_file(file.file.clone())
        });
        let file = match (
            runner.divided(grant, file, options, &mut parts, number, &tables),
            undivided,
        ) {
            // Its task will meet the same fault, and leave the file out.
            (Err(Fault::Cause(FailureCause::InvalidInput { .. })), Some(file)) => file,
            (divided, _) => divided?,
        };
        writer.add(file, &mut hold)?;
    }
    let sums = writer.finish(&mut hold)?;
    Ok((sums, last))
}

fn is_temporary(error: &ClientError) -> bool {
    let limit = matches!(error.detail(), Some(Kind::Limit(_)));
    !limit && error.refusal() == Refusal::Temporary
}

fn refused_chunk(attempt: AttemptId, error: &ClientError) -> Fault {
    tracing::warn!(%attempt, error = %error, "a piece of the plan was refused");
    FailureCause::Internal {
        detail: format!("a piece of the plan was refused: {error}"),
    }
    .into()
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
