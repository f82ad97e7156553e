//! Wraps a program as an [`Executable`], which hides the program's types from callers.

use std::sync::Arc;

use vivat_mapreduce::{CsvHeader, Program, ProgramError};

use crate::error::EngineError;
use crate::executable::Executable;
use crate::task::{CloseReport, CloseTask, MapReport, MapTask, PartReport, ReduceTask};
use crate::view::TableView;
use crate::{close, map, reduce};

/// A program that the worker can run: the generic engine, compiled for this program.
#[derive(Debug, Clone)]
pub struct Runner<P> {
    program: P,
    view: Option<Arc<dyn TableView>>,
}

impl<P: Program> Runner<P> {
    /// Wraps a program.
    pub const fn new(program: P) -> Self {
        Self {
            program,
            view: None,
        }
    }

    /// Sets what the program sees of the tables that it reads.
    #[must_use]
    pub fn seeing(self, view: Option<Arc<dyn TableView>>) -> Self {
        Self { view, ..self }
    }
}

impl<P: Program> Executable for Runner<P> {
    fn map(&self, task: &mut MapTask<'_>) -> Result<MapReport, EngineError> {
        map::run(&self.program, self.view.as_deref(), task)
    }

    fn reduce(&self, task: &mut ReduceTask<'_>) -> Result<PartReport, EngineError> {
        map::free_spare_memory();
        reduce::run(&self.program, task)
    }

    fn close(&self, task: &mut CloseTask<'_>) -> Result<CloseReport, EngineError> {
        map::free_spare_memory();
        close::run(&self.program, task)
    }

    fn closes(&self) -> bool {
        P::CLOSES
    }

    fn check_columns(&self, file: &CsvHeader) -> Result<(), ProgramError> {
        match &self.view {
            Some(view) => view.header(file).map(drop).map_err(|it| it.error),
            None => Ok(()),
        }
    }

    fn refused_parameter(&self, file: &CsvHeader) -> Option<&'static str> {
        Some(self.view.as_ref()?.header(file).err()?.parameter)
    }

    fn table_of(&self, display: &str) -> Option<u32> {
        self.program.table_of(display)
    }

    fn names_its_columns(&self) -> bool {
        P::NAMES_ITS_COLUMNS
    }

    fn combines_files(&self) -> bool {
        P::COMBINES_FILES
    }

    fn joins_files(&self) -> bool {
        self.program.joins_files()
    }
}
