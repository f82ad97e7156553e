//! Runs the inputs of one task. An input that fails is tried again at once, so that the others of
//! its task run only once.

use std::path::PathBuf;
use std::sync::Arc;

use lz4_flex::block::decompress_size_prepended;
use vivat_engine::{EngineError, FileTask, InputOpener, PartReport, StageSetting, WholeFile, disk};
use vivat_exec::{STDOUT, is_served};
use vivat_failpoint::point;
use vivat_files::output::{PartWriter, PendingFiles};
use vivat_files::results::{Journal, Record};
use vivat_mapreduce::{CounterSet, Host, SideFiles};
use vivat_shared::attempt::counters::{MAP_INPUT_BYTES, REDUCE_OUTPUT_RECORDS};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Inputs, LeftFile, Observations, UnprintedWork};
use vivat_shared::failed_inputs::{FailedInput, FailedInputs};
use vivat_shared::limits::OUTPUT_TAIL_BYTES_MAX;
use vivat_shared::task_settings::{self, KEEP_GOING, names_results};

use super::blame::{cause_of_attempt, check_inputs};
use super::dataset::append_journal;
use super::writer::Writer;
use super::{Item, Plan, describe, invalid_item_list, keeps_records};
use crate::attempt::broadcast::RoundInputs;
use crate::attempt::opener::Opener;
use crate::attempt::programs::BuiltProgram;
use crate::attempt::{Attempt, CAUSE_BYTES_MAX, Fault, clip};
use crate::inputs::listing::is_input_fault;
use crate::inputs::splits::announced_range;
use crate::outputs::part::StagedPart;
use crate::outputs::place::open_output;
use crate::steps::stages::{stage_setting, task_fault};

pub(super) struct Task<'t> {
    pub attempt: &'t Attempt<'t>,
    pub program: &'t BuiltProgram,
    pub plan: Plan<'t>,
    pub setting: StageSetting<'t>,
    pub side_files: &'t SideFiles,

    pub opener: Arc<Opener>,
    job_scratch: PathBuf,
    keeps_going: bool,
}

/// Why a task ends before its last input.
enum Stop {
    Engine(EngineError),
    Cause(FailureCause),
}

/// Runs the program over the inputs that the plan has given to this task.
pub(super) fn run_inputs(
    attempt: &Attempt<'_>,
    program: &BuiltProgram,
    given: &RoundInputs,
    part: &mut StagedPart<'_>,
) -> Result<PartReport, Fault> {
    const FILES: &str = "a task's files";
    let step = attempt.step;
    let scratch = attempt.scratch(FILES)?;
    let task = Task {
        attempt,
        program,
        plan: Plan::decode(&given.broadcast).map_err(invalid_item_list)?,
        setting: stage_setting(attempt, program, &scratch),
        side_files: &given.side_files,
        opener: Opener::new(attempt),
        job_scratch: attempt
            .services
            .dir
            .job_scratch(attempt.id.job())
            .map_err(attempt.disk_fault(FILES))?,
        keeps_going: task_settings::has(step, KEEP_GOING),
    };

    let pending = match open_output(attempt)? {
        Some(output) if keeps_records(step) => Some(PendingFiles::new(output, attempt.id)),
        Some(_) | None => None,
    };
    let mut writer = Writer::new(PartWriter::new(part), pending, names_results(step));
    if !writer.has_names && task.judges_inputs() {
        writer
            .spool_in(&scratch)
            .map_err(attempt.disk_fault(FILES))?;
    }

    let unpack = |bytes| decompress_size_prepended(bytes).map_err(invalid_item_list);
    let number = attempt.id.task.index as usize;
    if number == 0 {
        writer.journal =
            serde_json::from_slice(&unpack(task.plan.reused)?).map_err(invalid_item_list)?;
    }
    let items = unpack(task.plan.tasks.get(number).copied().unwrap_or_default())?;
    let items = Item::decode_all(&items).map_err(invalid_item_list)?;
    attempt.grant.input.set(&describe(&items));
    check_inputs(attempt, &task.opener, &items)?;

    match task.run(&items, writer) {
        Ok(report) => {
            point("stage-done").map_err(attempt.disk_fault(FILES))?;
            Ok(report)
        }
        Err(_) if attempt.is_stopped() => Err(Fault::Stopped),
        Err(Stop::Cause(cause)) => Err(cause.into()),
        Err(Stop::Engine(error)) => Err(task_fault(attempt, part, error)),
    }
}

impl Task<'_> {
    /// Returns false if any failure is the attempt's, which masters then repeat.
    fn judges_inputs(&self) -> bool {
        self.keeps_going || self.program.executable.as_per_file().is_some()
    }

    /// Returns the attempt as its program sees it.
    fn program_context(&self) -> vivat_mapreduce::Attempt<'_> {
        vivat_mapreduce::Attempt {
            scratch: self.setting.scratch,
            stop: self.setting.cancel,
            host: self.attempt.log,
        }
    }

    fn run(&self, items: &[Item], mut writer: Writer<'_>) -> Result<PartReport, Stop> {
        let mut sums = Observations::default();
        let mut reads = items.iter().filter_map(|item| {
            let file = &item.input.file;
            match item.splits[..] {
                [(_, split)] if split.bytes < file.bytes => {
                    Some((file, announced_range(self.attempt.step, split)?))
                }
                _ => Some((file, 0..file.bytes)),
            }
        });
        self.opener.announce(&mut reads);
        let ran = items.iter().try_for_each(|item| {
            if writer.is_journal_due() {
                writer.write_journal().map_err(unwritten)?;
            }
            self.run_item(item, &mut writer, &mut sums)
        });
        if let Some(program) = self.program.executable.as_per_file() {
            program.end_attempt(self.program_context());
        }
        // On a full disk, this makes room for the journal.
        writer.discard_files();
        let counts: Inputs = sums.details.sums();
        self.attempt.grant.report.lock().first_inputs_failed = counts.failed_first;
        writer.journal.has_no_success = counts.succeeded == 0;
        // A later run can use the files of an attempt that did not end.
        let has_files = writer.has_names && !writer.journal.inputs.is_empty();
        let written = (ran.is_ok() || has_files).then(|| writer.write_journal());
        ran?;
        written.transpose().map_err(unwritten)?;
        writer.part.sums.records = if writer.has_names {
            writer.journal.inputs.len() as u64
        } else {
            sums.counters
                .get(REDUCE_OUTPUT_RECORDS)
                .copied()
                .unwrap_or(0)
        };
        if writer.has_names && writer.pending.is_none() {
            append_journal(&mut writer.part, &writer.journal).map_err(unwritten)?;
        }
        self.list_failures(&writer.journal);
        Ok(PartReport {
            output: writer.part.sums,
            counters: sums.counters,
            details: sums.details,
        })
    }

    fn run_item(
        &self,
        item: &Item,
        writer: &mut Writer<'_>,
        sums: &mut Observations,
    ) -> Result<(), Stop> {
        let input = &item.input;
        let new = || input.record(item.number, &self.plan.recipe());
        let mut record = item.amended.clone().unwrap_or_else(new);
        let printed_before = writer.part.sums.bytes;
        self.attempt.log.status(&input.file.display);
        let mut counts = Inputs::default();
        match self.try_item(item, writer)? {
            Ok(observed) => {
                record.set_schemas(observed.details.get());
                sums.merge(&observed);
                record.files = writer.end_input().map_err(unwritten)?;
                let has_none = if writer.has_names {
                    if item.amended.is_none() {
                        record.xxh3 = input.hash_as_read();
                    }
                    record.files.is_empty()
                } else {
                    item.splits.is_empty() && writer.part.sums.bytes == printed_before
                };
                if let Some(LeftFile { path, .. }) = observed.details.get() {
                    self.note_left_file(path, has_none, &mut record, sums);
                }
                // The parts of an earlier step are not inputs to the user.
                counts.succeeded = u64::from(self.attempt.id.task.round.step == 0);
                counts.without_result = u64::from(has_none);
            }
            Err(failure) => {
                record.failure = Some(failure);
                counts.failed = 1;
                counts.failed_first = u64::from(item.is_among_first);
            }
        }
        counts.results_dropped = item.dropped(&record.files);
        writer.journal.drops_results |= counts.results_dropped > 0;
        sums.details.add(&counts);

        self.attempt
            .grant
            .progress
            .end_input(record.failure.is_some());
        if writer.has_names || record.failure.is_some() {
            writer.journal.inputs.push(record);
        }
        Ok(())
    }

    /// Notes a file that an input's command has written, if it has given no result beside it. The
    /// job fails if no other input gives one.
    fn note_left_file(
        &self,
        path: String,
        lacks_result: bool,
        record: &mut Record,
        sums: &mut Observations,
    ) {
        let step = self.attempt.step;
        if names_results(step) {
            // An empty file in `{out}` is a result, but an empty standard output is none.
            let has_printed_nothing = step.parameters.contains_key(STDOUT)
                && matches!(&record.files[..], [file] if file.bytes == 0);
            if lacks_result || has_printed_nothing {
                record.left_file = Some(path);
            }
        } else if lacks_result && self.attempt.spec.steps.len() == 1 && !is_served(step) {
            sums.details.add(&UnprintedWork { path });
        }
    }

    /// Returns the observations of the try that has succeeded, or the failure of the last one.
    fn try_item(
        &self,
        item: &Item,
        writer: &mut Writer<'_>,
    ) -> Result<Result<Observations, FailedInput>, Stop> {
        let mut tries = 0;
        loop {
            tries += 1;
            let logged = self.attempt.log.bytes();
            writer
                .begin_input(item.input.folder_and_name().0)
                .map_err(unwritten)?;
            let error = match self.run_program(item, writer) {
                Ok(observed) => return Ok(Ok(observed)),
                Err(error) => error,
            };
            self.attempt
                .services
                .give_way_if_secret_is_gone(self.attempt.grant);
            let is_judged = self.judges_inputs() && !self.attempt.is_stopped();
            let logged = usize::try_from(self.attempt.log.bytes() - logged).unwrap_or(usize::MAX);
            // With the line end before it, the first line counts as whole.
            let log = self
                .attempt
                .grant
                .log_end
                .get(logged.min(OUTPUT_TAIL_BYTES_MAX) + 1);
            let cause = self.attempt.log.secrets.mask_cause(error.cause());
            if is_judged
                && let Some(cause) = cause_of_attempt(self.attempt, &item.input.file, &cause)
            {
                return Err(Stop::Cause(cause));
            }
            let mut cause = match cause {
                FailureCause::Program { .. } if is_judged && tells_of_a_full_disk(&log) => {
                    let place = disk::describe(self.setting.scratch);
                    let what = format!("the files of a command in {place}");
                    return Err(Stop::Cause(FailureCause::DiskFull { what }));
                }
                FailureCause::Program { .. }
                    if is_judged && tries < self.attempt.spec.attempts_max =>
                {
                    continue;
                }
                FailureCause::Program { detail } if is_judged => detail,
                cause if is_judged && self.keeps_going && is_input_fault(&cause) => {
                    cause.to_string()
                }
                // Any other cause is not the input's.
                _ => return Err(Stop::Engine(error)),
            };
            clip(&mut cause, CAUSE_BYTES_MAX);
            let input = item.input.file.display.clone();
            if !self.keeps_going {
                // The job's error should show this try alone.
                self.attempt.grant.log_end.clear();
                self.attempt.grant.log_end.push(&log);
                return Err(Stop::Cause(FailureCause::InvalidInput {
                    path: input,
                    detail: cause,
                }));
            }
            let log = String::from_utf8_lossy(log.trim_ascii()).into_owned();
            return Ok(Err(FailedInput { input, cause, log }));
        }
    }

    fn run_program(
        &self,
        item: &Item,
        writer: &mut Writer<'_>,
    ) -> Result<Observations, EngineError> {
        let Some(program) = self.program.executable.as_per_file() else {
            return self.run_records(item, writer);
        };
        let task = FileTask {
            setting: self.setting,
            file: &WholeFile {
                file: item.input.file.clone(),
                opener: self.opener.clone(),
                result: None,
            },
            name: item.input.folder_and_name().1,
            has_names: writer.has_names,
            table: self.plan.table,
            side_files: self.side_files,
            job_scratch: &self.job_scratch,
            attempt: self.program_context(),
            counters: &CounterSet::default(),
        };
        program.run(&task, writer)?;
        self.attempt.grant.progress.add(item.bytes(), 1);
        let mut sums = task.counters.observations();
        sums.counters
            .insert(MAP_INPUT_BYTES.to_owned(), item.bytes());
        Ok(sums)
    }

    fn list_failures(&self, journal: &Journal) {
        let inputs = journal.named().filter_map(|record| record.failure.clone());
        let failed = FailedInputs {
            retries: self.attempt.grant.retries,
            inputs: inputs.collect(),
        };
        if !failed.inputs.is_empty() {
            self.attempt.log.list_failed_inputs(failed);
        }
    }
}

/// Returns true if a command's log ends with the system's words for a full disk. Many commands
/// delete their unfinished file, so that the disk itself no longer tells.
fn tells_of_a_full_disk(log: &[u8]) -> bool {
    const LAST_LINES: usize = 5;
    let log = String::from_utf8_lossy(log).to_lowercase();
    let mut last_lines = log.trim_end().lines().rev().take(LAST_LINES);
    last_lines.any(|line| {
        line.contains("no space left on device") || line.contains("disk quota exceeded")
    })
}

fn unwritten(source: std::io::Error) -> Stop {
    Stop::Engine(EngineError::Output { source })
}
