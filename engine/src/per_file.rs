//! Programs that take one whole file after another, and make files of it.

use std::io::{self, Write};
use std::path::Path;

use vivat_mapreduce::{Attempt, CounterSet, SideFiles};
use vivat_shared::attempt::InputFile;

use crate::input::of_input;
use crate::{
    EngineError, InputError, InputOpener, PlanReport, PlanTask, StageEnd, StageSetting, StageTask,
    WholeFile,
};

const PIECE_BYTES: u64 = 256 * 1024;

/// A program of a step without a shuffle.
pub trait FileProgram {
    /// Returns how many tasks a slot should get at least. More spread the work better, and fewer
    /// save what the program does at the start of each.
    fn tasks_per_slot(&self) -> u32;

    /// Returns the name of a result of this input, if that is known before it runs.
    fn result_name(&self, name: &str) -> Option<String>;

    /// Returns true if results may depend on this parameter.
    fn depends_on_parameter(&self, name: &str) -> bool;

    /// Returns true if results may depend on this side file in a way that no parameter shows.
    fn depends_on_side_file(&self, name: &str) -> bool;

    /// Returns true if the inputs are read as one table.
    fn reads_table(&self, setting: StageSetting<'_>) -> bool;

    /// Finds the columns of that table. With `keeps_going`, it leaves faulty files to their tasks.
    ///
    /// # Errors
    ///
    /// See [`EngineError`].
    fn plan_table(&self, task: PlanTask<'_>, keeps_going: bool) -> Result<TableFacts, EngineError>;

    /// Runs a task of the survey that [`Self::plan_table`] has asked for.
    ///
    /// # Errors
    ///
    /// See [`EngineError`].
    fn survey_table(
        &self,
        task: StageTask<'_>,
        output: &mut dyn Write,
    ) -> Result<StageEnd, EngineError>;

    /// Runs over one input.
    ///
    /// # Errors
    ///
    /// See [`EngineError`]. What was written of this input must then be dropped.
    fn run(&self, task: &FileTask<'_>, results: &mut dyn Results) -> Result<(), EngineError>;

    /// Frees what was kept for the next input of an attempt.
    fn end_attempt(&self, attempt: Attempt<'_>);
}

/// What a plan has found out about a table.
#[derive(Debug, Default)]
pub struct TableFacts {
    /// Its columns with their types. All results depend on them.
    pub columns: String,
    /// What every task gets.
    pub plan: Vec<u8>,
    /// Its files, if a log names them. They replace the inputs that were listed.
    pub files: Option<Vec<InputFile>>,
    /// A survey that must run before anything else is known.
    pub survey: Option<PlanReport>,
}

/// One input of a task.
#[derive(Debug)]
pub struct FileTask<'t> {
    /// Its surroundings.
    pub setting: StageSetting<'t>,
    /// The input.
    pub file: &'t WholeFile,
    /// See [`TableFacts::plan`].
    pub table: &'t [u8],
    /// The last part of its path.
    pub name: &'t str,
    /// Whether results have names. Otherwise they are appended to the task's part.
    pub has_names: bool,
    /// Files that were submitted with the job.
    pub side_files: &'t SideFiles,
    /// A directory that stays until the job ends. All of its tasks on this worker share it.
    pub job_scratch: &'t Path,
    /// The attempt.
    pub attempt: Attempt<'t>,
    /// The program's counters.
    pub counters: &'t CounterSet,
}

/// Takes the results of one input.
pub trait Results: Write {
    /// Begins a file. Its name is relative to the input's folder.
    ///
    /// # Errors
    ///
    /// The name is refused, or the file cannot be created.
    fn begin(&mut self, name: &str) -> Result<(), EngineError>;

    /// Gives the current file a mode, where results can have one. It precedes the file's bytes.
    fn set_mode(&mut self, _mode: u32) {}
}

/// Takes the next bytes of a file.
pub type TakeBytes<'t> = dyn FnMut(&[u8]) -> Result<(), EngineError> + 't;

/// Reads the bytes of a file as they are stored.
///
/// # Errors
///
/// The file cannot be read or has changed, or `take` fails.
pub fn read_stored(
    file: &InputFile,
    opener: &dyn InputOpener,
    take: &mut TakeBytes<'_>,
) -> Result<(), EngineError> {
    let failed = |error| of_input(&file.display, error);
    let mut reader = opener.open(file).map_err(failed)?;
    reader.check().map_err(failed)?;
    reader.expect(0..file.bytes);
    let (mut piece, mut at) = (Vec::new(), 0);
    while at < file.bytes {
        piece.resize((file.bytes - at).min(PIECE_BYTES) as usize, 0);
        let read = reader.read_at(&mut piece, at).map_err(failed)?;
        if read == 0 {
            return Err(failed(InputError::Io(io::ErrorKind::UnexpectedEof.into())));
        }
        take(&piece[..read])?;
        at += read as u64;
    }
    reader.check().map_err(failed)
}
