//! Queries: SQL, and programs over typed tables. The program's plan decides on the stages.
//!
//! A survey is a plan and a stage like any other here. Only the program tells them apart.

mod deleted_keys;
mod load;
pub(crate) mod plan;
mod plan_progress;
pub(crate) mod stage;

use vivat_engine::StagedProgram;

use crate::attempt::Fault;
use crate::attempt::programs::BuiltProgram;

/// Returns the program as one that plans its own stages.
fn staged_program(program: &BuiltProgram) -> Result<&dyn StagedProgram, Fault> {
    program.executable.as_staged().ok_or_else(|| {
        Fault::internal("a program without stages was built for a step that has them")
    })
}
