//! Steps per input, like `each`. Such a step is one stage, whose tasks run the program over one
//! input after another. Masters know the tasks, and nothing of the inputs.
//!
//! `reuse` finds the inputs that must run, and `plan` divides them. `stage` begins a task, and
//! `task` runs its inputs and decides with `blame` what a failure means; `writer` takes their
//! results. The job's commit, or `dataset`, makes one result of those.
//!
//! # The life of such a step
//!
//! 1. Its plan compares the inputs with the earlier manifest and journals, and divides those that
//!    must run among tasks. Masters see only the tasks.
//! 2. A task runs one input after another, and repeats one that fails. For `each`, a confined
//!    process serves the inputs through pipes.
//! 3. It writes a part, or pending files and a journal. It lists failed inputs in a block beside
//!    its log, where `job failures` reads them.
//! 4. The commit links the files of accepted attempts into the result. For a dataset, a second
//!    stage copies them and writes their list.

mod amend;
mod blame;
mod dataset;
mod files;
pub(crate) mod plan;
mod records;
mod reuse;
pub(crate) mod stage;
mod task;
mod writer;

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use vivat_files::results::{Journal, Recipe, Record, ResultFile};
use vivat_files::reuse::Input;
use vivat_shared::attempt::SplitRange;
use vivat_shared::binary;
use vivat_shared::job::StepSpec;
use vivat_shared::task_settings::{self, KEEP_GOING, names_results};

use crate::attempt::Fault;

/// The number of the stage that runs the program.
const MAIN_STAGE: u32 = 0;

/// What the plan hands to every task. Each list is compressed apart, so a task unpacks only its
/// own.
#[derive(Serialize, Deserialize)]
struct Plan<'t> {
    /// The hashes of the [`Recipe`].
    command: String,
    side_files: String,
    #[serde(skip)]
    programs: Option<String>,
    /// What the program knows of the inputs as one table.
    table: &'t [u8],
    /// How many splits all items have.
    splits: u32,
    /// The journal of the inputs that need not run, or cannot. The first task continues it.
    reused: &'t [u8],
    /// The items of each task.
    #[serde(borrow)]
    tasks: Vec<&'t [u8]>,
}

impl<'t> Plan<'t> {
    /// Encodes it. What it gained after release 0.7.0 follows it, where older workers ignore it.
    fn encode(&self) -> Result<Vec<u8>, binary::EncodeError> {
        postcard::to_vec(&(self, &self.programs))
    }

    fn decode(bytes: &'t [u8]) -> Result<Self, binary::DecodeError> {
        let (mut plan, rest) = binary::decode_prefix::<Self>(bytes)?;
        if !rest.is_empty() {
            plan.programs = binary::decode(rest)?;
        }
        Ok(plan)
    }

    fn recipe(&self) -> Recipe {
        Recipe {
            command: self.command.clone(),
            side_files: self.side_files.clone(),
            programs: self.programs.clone(),
        }
    }
}

/// What succeeds or fails as one: a file, or a split of it.
#[derive(Serialize, Deserialize)]
struct Item {
    number: u32,
    input: Input,
    /// The splits with their numbers, for a program that reads records.
    splits: Vec<(u32, SplitRange)>,
    /// True if the item is among the first inputs that have not failed before.
    is_among_first: bool,
    /// The files of the earlier result that are dropped, unless it makes them again.
    #[serde(skip)]
    earlier_results: Vec<String>,
    /// The record that its result takes over, if it is itself a file of the output.
    #[serde(skip)]
    amended: Option<Record>,
}

impl Item {
    fn new(number: u32, input: Input, splits: Vec<(u32, SplitRange)>) -> Self {
        Self {
            number,
            input,
            splits,
            is_among_first: false,
            earlier_results: Vec::new(),
            amended: None,
        }
    }

    /// Encodes a task's items. What they gained after release 0.3.0 follows them, where older
    /// workers ignore it.
    fn encode_all(items: &[Self]) -> Result<Vec<u8>, binary::EncodeError> {
        let added = items
            .iter()
            .map(|item| (item.input.file.sample, &item.earlier_results));
        // Either all items have such a record or none.
        let amended = Journal {
            inputs: items
                .iter()
                .filter_map(|item| item.amended.clone())
                .collect(),
            ..Journal::default()
        };
        postcard::to_vec(&(items, Vec::from_iter(added), amended.encode()))
    }

    fn decode_all(bytes: &[u8]) -> Result<Vec<Self>, binary::DecodeError> {
        let (mut items, rest) = binary::decode_prefix::<Vec<Self>>(bytes)?;
        if rest.is_empty() {
            return Ok(items);
        }
        let (added, rest) = binary::decode_prefix::<Vec<_>>(rest)?;
        let amended = Journal::decode(binary::decode(rest).unwrap_or_default());
        let mut amended = amended.inputs.into_iter();
        for (item, added) in items.iter_mut().zip(added) {
            (item.input.file.sample, item.earlier_results) = added;
            item.amended = amended.next();
        }
        Ok(items)
    }

    /// Returns how many of its earlier results are not among these.
    fn dropped(&self, made: &[ResultFile]) -> u64 {
        let made: HashSet<&String> = made.iter().map(|file| &file.name).collect();
        self.earlier_results
            .iter()
            .filter(|name| !made.contains(name))
            .count() as u64
    }

    fn bytes(&self) -> u64 {
        match self.splits.as_slice() {
            [(_, only)] => only.bytes,
            _ => self.input.file.bytes,
        }
    }
}

/// Returns true if the manifest says what became of a step's inputs.
fn keeps_records(step: &StepSpec) -> bool {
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

fn invalid_item_list(error: impl std::fmt::Display) -> Fault {
    Fault::internal(format!("the list of a task's inputs: {error}"))
}
