//! The forms in which a process can get an input: bytes, records of text, or Arrow batches.

use std::io::Write;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use vivat_engine::{
    EngineError, FileSplit, FileTask, InputOptions, LocalFiles, PlanTask, StageEnd, StageSetting,
    StageTask, TableFacts, TakeBytes, read_stored, write_as_read,
};
use vivat_mapreduce::ProgramError;
use vivat_shared::ids::RoundId;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use super::failed;
use crate::mapper::PIECE_BYTES;

/// Sends one file of a table as a stream of Arrow's IPC format.
pub type ReadBatches =
    Arc<dyn Fn(&FileTask<'_>, &mut TakeBytes<'_>) -> Result<(), EngineError> + Send + Sync>;

/// Reads typed tables. This crate does not know Arrow.
#[derive(Debug, Clone, Copy)]
pub struct BatchReader {
    /// See [`vivat_engine::FileProgram::plan_table`].
    pub plan: fn(PlanTask<'_>, bool) -> Result<TableFacts, EngineError>,
    /// See [`vivat_engine::FileProgram::survey_table`].
    pub survey: fn(&StageTask<'_>, &mut dyn Write) -> Result<StageEnd, EngineError>,
    /// Opens the table that was planned.
    pub open: fn(&[u8], StageSetting<'_>) -> Result<ReadBatches, EngineError>,
}

static BATCH_READER: OnceLock<BatchReader> = OnceLock::new();

impl BatchReader {
    /// Makes it the reader of this process.
    pub fn install(self) {
        BATCH_READER.get_or_init(|| self);
    }

    pub(super) fn installed() -> Result<Self, EngineError> {
        let missing = || failed(ProgramError::refused("this worker reads no typed tables"));
        BATCH_READER.get().copied().ok_or_else(missing)
    }
}

pub(super) enum Source {
    Bytes,
    /// Unpacked and converted as the job's format says. A table begins with its header.
    Records,
    /// With the table that was opened last, and the round of its plan.
    Batches(Mutex<Option<(Option<RoundId>, ReadBatches)>>),
}

impl Source {
    pub fn read(&self, task: &FileTask<'_>, take: &mut TakeBytes<'_>) -> Result<(), EngineError> {
        match self {
            Self::Bytes => read_stored(&task.file.file, task.file.opener.as_ref(), take),
            Self::Records => read_records(task, take),
            Self::Batches(opened) => {
                let round = task.attempt.host.attempt().map(|it| it.task.round);
                // A panic leaves either no table or a whole one.
                let mut opened = opened.lock();
                let read = match opened.take().filter(|it| it.0 == round) {
                    Some((_, read)) => read,
                    None => (BatchReader::installed()?.open)(task.table, task.setting)?,
                };
                *opened = Some((round, read.clone()));
                drop(opened);
                read(task, take)
            }
        }
    }
}

fn read_records(task: &FileTask<'_>, take: &mut TakeBytes<'_>) -> Result<(), EngineError> {
    let (file, opener, format) = (
        &task.file.file,
        task.file.opener.as_ref(),
        task.setting.format,
    );
    let reading = Reading::take_from(&mut task.setting.parameters.clone());
    let reading = reading.map_err(|error| failed(ProgramError::new(error.to_string())))?;
    if file.bytes == 0 {
        return Ok(());
    }
    if format == InputFormat::Text {
        let (whole, range, mut piece) = (task.file.clone(), 0..file.bytes, Vec::new());
        FileSplit {
            whole,
            range,
            reading,
            may_guess: false,
        }
        .lines(&mut |line, _| {
            piece.extend_from_slice(line.bytes);
            piece.push(b'\n');
            if piece.len() >= PIECE_BYTES {
                take(&piece)?;
                piece.clear();
            }
            Ok(())
        })?;
        return take(&piece);
    }
    let copy = tempfile::NamedTempFile::new_in(task.setting.scratch);
    let copy = copy.map_err(|source| EngineError::Output { source })?;
    match write_as_read(
        file,
        opener,
        InputOptions {
            format,
            reading: &reading,
        },
        copy.path(),
    )? {
        true => read_stored(
            &LocalFiles::describe(copy.path(), &file.display)?,
            &LocalFiles,
            take,
        ),
        false => read_stored(file, opener, take),
    }
}
