//! The part that one task writes: blocks of a dataset, a staged file, or the files of a table.

use std::io::{self, Write};

use vivat_engine::{EngineError, PartReport};
use vivat_failpoint::point;
use vivat_files::output::{Output, StagedFile, TableFiles};
use vivat_shared::attempt::counters::REDUCE_OUTPUT_BYTES;
use vivat_shared::dataset::ReplicatedBlock;
use vivat_shared::details::{GrantTerms, UnguardedOutput, WrittenFiles};
use vivat_shared::ids::DatasetId;
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::names_results;

use super::dataset::{begin_dataset_part, block_fault};
use super::delta::open_delta_table;
use super::place::required_output;
use super::{may_repeat_a_name, part_id};
use crate::attempt::{Attempt, Fault};
use crate::datasets::DatasetPart;

/// The name of a part in the message about one of its blocks.
const OUTPUT: &str = "the output";

/// An open part. It counts only if [`Self::finish`] has succeeded and the attempt is accepted.
pub(crate) struct StagedPart<'a> {
    attempt: &'a Attempt<'a>,
    destination: Destination<'a>,
}

enum Destination<'a> {
    /// The result, or what a later round reads, is a dataset.
    Dataset(Box<DatasetPart<'a>>),
    /// The result is a directory or a prefix. There is no file if the task names its results:
    /// its pending files and its journal are all that it writes.
    Output {
        file: Option<Box<dyn StagedFile>>,
        output: Output,
    },
    /// The result is a [table of its own](vivat_shared::table_output).
    Table {
        files: Box<TableFiles>,
        is_delta: bool,
    },
}

/// A part that is written and durable.
pub(crate) struct FinishedPart {
    pub(crate) report: PartReport,
    /// Empty unless the part is in a dataset.
    pub(crate) blocks: Vec<ReplicatedBlock>,
}

impl<'a> StagedPart<'a> {
    /// Opens the part of a task in the dataset that its grant names, or else in the job's output.
    pub(crate) fn open(
        attempt: &'a Attempt<'a>,
        dataset: Option<DatasetId>,
    ) -> Result<Self, Fault> {
        let destination = if let Some(dataset) = dataset {
            let part = begin_dataset_part(attempt, dataset, attempt.id.task.index);
            Destination::Dataset(Box::new(part))
        } else if TableOutput::from_spec(attempt.spec).is_some() {
            let table = open_delta_table(attempt)?;
            let files = match &table {
                Some(table) => table.table_files(attempt.id),
                None => required_output(attempt)?.table_files(attempt.id),
            };
            Destination::Table {
                files: Box::new(files),
                is_delta: table.is_some(),
            }
        } else {
            let output = required_output(attempt)?;
            let may_repeat_a_name = may_repeat_a_name(attempt.grant);
            // In an outage, each try would otherwise run all its commands, only to fail.
            let terms = attempt.grant.details.get::<GrantTerms>();
            let must_ask = may_repeat_a_name || terms.is_some_and(|terms| terms.is_store_away);
            let is_committed = must_ask
                && output
                    .is_committed()
                    .map_err(|cause| attempt.unless_stopped(cause))?;
            let file: Option<Box<dyn StagedFile>> = if names_results(attempt.step) {
                None
            } else if may_repeat_a_name && is_committed {
                Some(Box::new(io::sink()))
            } else {
                Some(output.create_part(part_id(attempt.grant))?)
            };
            Destination::Output { file, output }
        };
        Ok(Self {
            attempt,
            destination,
        })
    }

    /// Converts an error of the program that has written to the part. Only the part knows what an
    /// error of its own means, such as a full disk or a store that refuses.
    pub(crate) fn fault(&self, error: EngineError) -> Fault {
        let attempt = self.attempt;
        let EngineError::Output { source } = &error else {
            return attempt.engine_fault(error);
        };
        match &self.destination {
            Destination::Dataset(_) => block_fault(attempt, OUTPUT, source),
            Destination::Output { output, .. } => attempt.unless_stopped(output.cause(source)),
            Destination::Table { files, .. } => attempt.unless_stopped(files.cause(source)),
        }
    }

    /// Makes the part durable. `report` is that of the program that has written it.
    pub(crate) fn finish(self, mut report: PartReport) -> Result<FinishedPart, Fault> {
        let attempt = self.attempt;
        let mut blocks = Vec::new();
        match self.destination {
            Destination::Dataset(part) => {
                blocks = part
                    .finish()
                    .map_err(|error| block_fault(attempt, OUTPUT, &error))?;
            }
            Destination::Output { file, output } => {
                if let Some(file) = file {
                    file.finish()
                        .and_then(|_| point("part-done"))
                        .map_err(|error| attempt.unless_stopped(output.cause(&error)))?;
                }
                // Older masters hear no details of commits, or of plans of maps. So the first task
                // tells.
                if attempt.id.task.index == 0 && !output.detects_rivals() {
                    attempt.grant.tell(&UnguardedOutput {});
                }
            }
            // A load without new files sends nothing, and leaves nothing.
            Destination::Table { is_delta: true, .. } if report.output.bytes == 0 => {}
            Destination::Table { files, .. } => {
                let (count, bytes) = files
                    .finish()
                    .map_err(|cause| attempt.unless_stopped(cause))?;
                point("part-done").map_err(attempt.disk_fault("a part"))?;
                report.output.bytes = bytes;
                report
                    .counters
                    .insert(REDUCE_OUTPUT_BYTES.to_owned(), bytes);
                attempt.grant.tell(&WrittenFiles { count });
            }
        }
        Ok(FinishedPart { report, blocks })
    }

    fn writer(&mut self) -> Option<&mut dyn Write> {
        match &mut self.destination {
            Destination::Dataset(part) => Some(part),
            Destination::Output {
                file: Some(file), ..
            } => Some(file),
            Destination::Output { file: None, .. } => None,
            Destination::Table { files, .. } => Some(files),
        }
    }
}

impl Write for StagedPart<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer()
            .map_or(Ok(bytes.len()), |writer| writer.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer().map_or(Ok(()), Write::flush)
    }
}
