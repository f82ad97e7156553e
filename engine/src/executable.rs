//! A program, as the worker runs it.

use vivat_mapreduce::{CsvHeader, ProgramError};

use crate::error::EngineError;
use crate::per_file::FileProgram;
use crate::staged::StagedProgram;
use crate::task::{CloseReport, CloseTask, MapReport, MapTask, PartReport, ReduceTask};

/// A program that the worker can run without knowing its types: one dynamic
/// call per task.
pub trait Executable: Send + Sync {
    /// Runs one map task: reads the split, writes the segment file.
    ///
    /// # Errors
    ///
    /// See [`EngineError`]. No segment file is left behind after an error.
    fn map(&self, task: &mut MapTask<'_>) -> Result<MapReport, EngineError>;

    /// Runs one reduce task: merges the sources, writes the output.
    ///
    /// # Errors
    ///
    /// See [`EngineError`]. The output cannot be used after an error.
    fn reduce(&self, task: &mut ReduceTask<'_>) -> Result<PartReport, EngineError>;

    /// Ends a round: passes the output of all reduces to the program.
    ///
    /// # Errors
    ///
    /// See [`EngineError`]. Also fails if the program has no `close`.
    fn close(&self, task: &mut CloseTask<'_>) -> Result<CloseReport, EngineError>;

    /// Returns true if the program has a `close`, which runs after each round.
    fn closes(&self) -> bool;

    /// Checks before anything runs that a table has the columns that the step's expressions use.
    ///
    /// # Errors
    ///
    /// Returns an error that names the column.
    fn check_columns(&self, file: &CsvHeader) -> Result<(), ProgramError> {
        let _ = file;
        Ok(())
    }

    /// Returns the parameter for which [`Executable::check_columns`] fails.
    fn refused_parameter(&self, _file: &CsvHeader) -> Option<&'static str> {
        None
    }

    /// Returns the number of the table that a file belongs to, if the program reads several files
    /// as one table.
    fn table_of(&self, display: &str) -> Option<u32> {
        let _ = display;
        None
    }

    /// Returns true if the program uses only columns that its parameters name.
    fn names_its_columns(&self) -> bool {
        false
    }

    /// Returns true if one task may map several small files.
    fn combines_files(&self) -> bool {
        false
    }

    /// Returns true if one mapper may map several small files of lines.
    fn joins_files(&self) -> bool {
        false
    }

    /// Returns the program if its plan appends stages. It then has no maps and no shuffle.
    fn as_staged(&self) -> Option<&dyn StagedProgram> {
        None
    }

    /// Returns the program if it takes whole files. It then has no maps and no shuffle.
    fn as_per_file(&self) -> Option<&dyn FileProgram> {
        None
    }
}
