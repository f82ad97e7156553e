//! Steps without a shuffle. Such a step is one stage, whose tasks run the program over one input
//! after another. Masters know the tasks, and nothing of the inputs.
//!
//! `plan` divides the inputs that must run. `task` runs them and decides what a failure means;
//! `writer` takes their results. `commit` and `dataset` make one result of those.

mod commit;
mod dataset;
mod plan;
mod records;
mod task;
mod writer;

use serde::{Deserialize, Serialize};
use vivat_files::results::{Recipe, ResultStore};
use vivat_files::reuse::Input;
use vivat_shared::attempt::SplitRange;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{OutputLocation, StepSpec};
use vivat_shared::task_settings::{self, KEEP_GOING, names_results};

use super::{Fault, Runner};
use crate::held::Grant;

/// What the plan hands to every task. Each list is compressed apart, so a task unpacks only its
/// own.
#[derive(Serialize, Deserialize)]
struct Plan<'t> {
    recipe: Recipe,
    /// What the program knows of the inputs as one table.
    table: &'t [u8],
    /// How many splits all items have.
    splits: u32,
    /// The journal of the inputs that need not run. The first task continues it.
    reused: &'t [u8],
    /// The items of each task.
    #[serde(borrow)]
    tasks: Vec<&'t [u8]>,
}

/// What succeeds or fails as one: a file, or a split of it.
#[derive(Serialize, Deserialize)]
struct Item {
    number: u32,
    input: Input,
    /// The splits with their numbers, for a program that reads records.
    splits: Vec<(u32, SplitRange)>,
    /// It is among the first inputs that have not failed before.
    is_among_first: bool,
}

impl Item {
    fn bytes(&self) -> u64 {
        match self.splits.as_slice() {
            [(_, only)] => only.bytes,
            _ => self.input.file.bytes,
        }
    }
}

/// Returns true if the manifest says what became of a step's inputs.
pub(super) fn keeps_records(step: &StepSpec) -> bool {
    names_results(step) || task_settings::has(step, KEEP_GOING)
}

/// Says what a task reads, for the timeline.
fn describe(items: &[Item]) -> String {
    match items {
        [] => String::new(),
        [only] => only.input.file.display.clone(),
        [first, others @ ..] => format!("{} and {} more", first.input.file.display, others.len()),
    }
}

fn unreadable(error: impl std::fmt::Display) -> Fault {
    let detail = format!("the list of a task's inputs: {error}");
    FailureCause::Internal { detail }.into()
}

impl Runner {
    /// Returns where the job's pending files are, unless its result is a dataset.
    fn result_store(&self, grant: &Grant) -> Result<Option<Box<dyn ResultStore>>, Fault> {
        Ok(match &grant.spec.output {
            OutputLocation::Directory { .. } => Some(Box::new(self.output(grant)?)),
            OutputLocation::Objects { url } => Some(Box::new(self.objects(grant, url)?)),
            OutputLocation::Dataset { .. } => None,
        })
    }
}
