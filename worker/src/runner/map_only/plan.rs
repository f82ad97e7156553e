//! Finds the inputs that must run, and divides them among tasks.

use std::sync::Arc;

use lz4_flex::compress_prepend_size;
use vivat_engine::{FileProgram, PlanTask, StageSetting, TableFacts};
use vivat_files::datasets::PlannedFile;
use vivat_files::results::{Journal, Recipe, Record, check_distinct, job_key};
use vivat_files::reuse::{Earlier, Input, Reason, named_inputs};
use vivat_files::source::{Combining, Sharing};
use vivat_shared::attempt::counters::INPUTS_REUSED;
use vivat_shared::attempt::{Outcome, PlanChunk, PlanFindings};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::part_name;
use vivat_shared::failed_inputs::FIRST_INPUTS;
use vivat_shared::job::OutputLocation;
use vivat_shared::limits::{BROADCAST_BYTES_MAX, REDUCERS_MAX};
use vivat_shared::stage::{PlanWork, StageSpec, StagedPlan};
use vivat_shared::task_settings::{self, EARLIER, KEEP_GOING, REUSE, names_results};

use super::{Item, Plan, dataset, keeps_records, unreadable};
use crate::held::Grant;
use crate::runner::inputs::Listed;
use crate::runner::log::SlotContext;
use crate::runner::plan::write_plan;
use crate::runner::programs::reading_of;
use crate::runner::work::step;
use crate::runner::{Fault, Runner};

/// A lost worker costs the work on this many files for each slot, unless tasks would be too many.
const FILES_PER_TASK: usize = 64;

impl Runner {
    pub(in crate::runner) fn plan_map_only(
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
        slot: &SlotContext,
    ) -> Result<Outcome, Fault> {
        let (program, step) = (self.program(grant)?, step(grant)?);
        let per_file = program.executable.as_per_file();
        let (items, table) = match per_file {
            Some(_) => self.file_items(grant, work, slot)?,
            None => (self.split_items(grant, work)?, TableFacts::default()),
        };
        let mut recipe = Recipe::default();
        if let Some(program) = per_file.filter(|_| names_results(step)) {
            check_names(program, &items)?;
            recipe = Recipe::new(step, program, &*self.side_files(grant)?)?;
            recipe.add_columns(&table.columns);
        }
        let input_bytes = items.iter().map(Item::bytes).sum();
        let splits = items
            .iter()
            .flat_map(|it| &it.splits)
            .next_back()
            .map_or(0, |it| it.0 + 1);
        let (replaces, staging_is_new) = self.check_destination(grant)?;
        let (items, reused) = choose(items, self.earlier(grant, work)?, &recipe);
        let wanted = per_file.map_or(REDUCERS_MAX, |it| {
            it.tasks_per_slot().saturating_mul(work.slots.max(1))
        });
        let tasks = divide(&items, wanted as usize, grant.spec.split_bytes).into_iter();
        let tasks = tasks.map(|items| Ok(compress_prepend_size(&postcard::to_stdvec(items)?)));
        let tasks = tasks
            .collect::<postcard::Result<Vec<_>>>()
            .map_err(unreadable)?;
        let plan = Plan {
            table: &table.plan,
            recipe,
            splits,
            reused: &compress_prepend_size(&reused.encode()),
            tasks: tasks.iter().map(Vec::as_slice).collect(),
        };
        let plan = postcard::to_stdvec(&plan).map_err(unreadable)?;
        if plan.len() as u64 > BROADCAST_BYTES_MAX {
            let detail =
                format!("the list of its inputs has more than {BROADCAST_BYTES_MAX} bytes");
            return Err(FailureCause::PlanTooLarge { detail }.into());
        }
        let tasks_max = u32::try_from(tasks.len()).map_err(unreadable)?;
        let mut stages = vec![StageSpec {
            tasks_max,
            inputs: Vec::new(),
            merging: None,
        }];
        if names_results(step) && matches!(grant.spec.output, OutputLocation::Dataset { .. }) {
            stages.push(dataset::stage(work.slots));
        }
        // A job of one step keeps nothing for a retry that its records do not cover.
        let has_steps = grant.spec.steps.len() > 1;
        let fingerprint = has_steps
            .then(|| self.fingerprint(grant, &work.datasets, None))
            .flatten();
        Ok(Outcome::Staged(Box::new(StagedPlan {
            stages,
            plan: self.store_broadcast(grant, (work.output, 0), plan)?,
            input_bytes,
            counters: [(INPUTS_REUSED.to_owned(), reused.inputs.len() as u64)].into(),
            replaces,
            findings: PlanFindings {
                fingerprint,
                staging_is_new,
            },
        })))
    }

    fn file_items(
        &self,
        grant: &Arc<Grant>,
        work: &PlanWork,
        slot: &SlotContext,
    ) -> Result<(Vec<Item>, TableFacts), Fault> {
        let program = self.program(grant)?;
        let scratch = self
            .dir
            .slot_scratch(slot.cell)
            .map_err(self.storage("a plan"))?;
        let setting = self.setting(grant, &program, &scratch)?;
        let reader = program
            .executable
            .as_per_file()
            .filter(|it| it.reads_table(setting));
        let mut inputs = match work.previous {
            None => {
                let listed = self
                    .each_input(grant, step(grant)?, &work.datasets)?
                    .into_iter();
                let listed: Vec<_> = listed
                    .filter_map(|it| Some((it.pattern?, it.files)))
                    .collect();
                for (pattern, files) in listed.iter().filter(|_| reader.is_some()) {
                    let files: Vec<_> = files.iter().map(|it| it.file.clone()).collect();
                    self.refuse_history(grant, pattern, &files)?;
                }
                named_inputs(listed, &grant.spec.output)
            }
            Some(written) => {
                let parts = self
                    .opener(grant)
                    .parts(written, "output of an earlier step")?;
                (0..)
                    .zip(parts)
                    .map(|(number, part)| Input::new(part, part_name(number)))
                    .collect()
            }
        };
        let table = reader.map(|it| self.plan_table(grant, (it, setting), &mut inputs));
        let item = |(number, input)| Item {
            number,
            input,
            splits: Vec::new(),
            is_among_first: false,
        };
        Ok((
            (0..).zip(inputs).map(item).collect(),
            table.transpose()?.unwrap_or_default(),
        ))
    }

    /// Finds the columns of the inputs, and gives the later parts of a job's result their header.
    fn plan_table(
        &self,
        grant: &Arc<Grant>,
        (program, setting): (&dyn FileProgram, StageSetting<'_>),
        inputs: &mut [Input],
    ) -> Result<TableFacts, Fault> {
        let pattern = grant.spec.inputs.first().cloned();
        let display = pattern
            .as_ref()
            .map(|it| it.display.clone())
            .unwrap_or_default();
        let files = inputs
            .iter()
            .map(|it| PlannedFile::from_file(it.file.clone()))
            .collect();
        let table = self.whole_input(
            grant,
            Listed {
                pattern,
                display,
                files,
            },
        )?;
        for (input, whole) in inputs.iter_mut().zip(&table.files) {
            input.file.header.clone_from(&whole.file.header);
        }
        let task = PlanTask {
            setting,
            inputs: vec![table],
            split_bytes: grant.spec.split_bytes,
            slots: 1,
            threads: self.threads_of_plan(),
            reasons: &[],
        };
        let planned = program.plan_table(task, task_settings::has(step(grant)?, KEEP_GOING));
        planned.map_err(|error| self.stage_fault(grant, error))
    }

    /// Splits the input as the plan of maps does.
    fn split_items(&self, grant: &Arc<Grant>, work: &PlanWork) -> Result<Vec<Item>, Fault> {
        let step = step(grant)?;
        let files = match work.previous {
            None => self.inputs(grant, step, &work.datasets)?,
            Some(written) => self.earlier_output(grant, written)?.files,
        };
        let split_bytes = reading_of(step)?.table.split_bytes(grant.spec.split_bytes);
        let combining = Combining::for_files(&files, split_bytes, Sharing::Nothing);
        let mut chunks: Vec<PlanChunk> = Vec::new();
        let (_, last) = write_plan(
            self,
            grant,
            files,
            split_bytes,
            combining,
            &mut |_, chunk, _| {
                chunks.push(chunk);
                Ok(())
            },
        )?;
        chunks.extend(last.map(|(_, chunk)| chunk));
        let files: Vec<_> = chunks.iter().flat_map(|it| &it.files).collect();
        let splits: Vec<_> = (0..)
            .zip(chunks.iter().flat_map(|it| it.splits.iter().copied()))
            .collect();
        // A file that fails is left out whole, so one task must have all of it.
        let is_whole = task_settings::has(step, KEEP_GOING);
        let groups = splits.chunk_by(|one, next| is_whole && one.1.file == next.1.file);
        let items = groups.map(|splits| Item {
            number: splits[0].0,
            input: Input::new(files[splits[0].1.file as usize].clone(), String::new()),
            splits: splits.to_vec(),
            is_among_first: false,
        });
        Ok(items.collect())
    }

    fn earlier(&self, grant: &Arc<Grant>, work: &PlanWork) -> Result<Earlier, Fault> {
        let step = step(grant)?;
        if let Some(&dataset) = work
            .datasets
            .last()
            .filter(|_| task_settings::has(step, EARLIER))
        {
            let reading = vivat_files::datasets::manifest(&self.leader, dataset);
            let manifest = self
                .blocks
                .wait(reading, &grant.stopped)
                .ok_or(Fault::Stopped)??;
            return Ok(Earlier::from_dataset(dataset, &manifest));
        }
        let Some(store) = self.result_store(grant)?.filter(|_| keeps_records(step)) else {
            return Ok(Earlier::default());
        };
        // A retry keeps what its own job has finished.
        let own = job_key(grant.cluster, grant.attempt.job());
        let may_keep = |key: &str| task_settings::has(step, REUSE) || key.starts_with(&own);
        Ok(Earlier::from_store(store.as_ref(), may_keep)?)
    }
}

/// Refuses results that would have the same name, if that is known before they are made.
fn check_names(program: &dyn FileProgram, items: &[Item]) -> Result<(), FailureCause> {
    let named = items.iter().filter_map(|Item { input, .. }| {
        let (folder, name) = input.folder_and_name();
        Some((
            folder.to_owned() + &program.result_name(name)?,
            &input.file.display,
        ))
    });
    let named: Vec<_> = named.collect();
    check_distinct(
        named
            .iter()
            .map(|(name, input)| (name.as_str(), input.as_str())),
    )
}

/// Returns the items that must run, and the records of the others.
fn choose(mut items: Vec<Item>, mut earlier: Earlier, recipe: &Recipe) -> (Vec<Item>, Journal) {
    let (mut reused, mut first) = (Journal::default(), 0..FIRST_INPUTS);
    items.retain_mut(|item| match earlier.take(&item.input, recipe) {
        Ok(record) => {
            reused.inputs.push(Record {
                number: item.number,
                ..record
            });
            false
        }
        Err(reason) => {
            item.is_among_first = reason != Reason::Failed && first.next().is_some();
            true
        }
    });
    (items, reused)
}

/// Divides the items into 1 to [`REDUCERS_MAX`] tasks, and into about `wanted` if they are small.
fn divide(items: &[Item], wanted: usize, split_bytes: u64) -> Vec<&[Item]> {
    let mut items_max = items.len().div_ceil(wanted).clamp(1, FILES_PER_TASK);
    let mut bytes_max = split_bytes;
    loop {
        let (mut count, mut bytes) = (0, 0);
        let is_last = |item: &Item| {
            (count, bytes) = (count + 1, bytes + item.bytes());
            let is_full = count >= items_max || bytes >= bytes_max;
            if is_full {
                (count, bytes) = (0, 0);
            }
            is_full
        };
        let tasks: Vec<&[Item]> = items.split_inclusive(is_last).collect();
        if tasks.len() <= REDUCERS_MAX as usize {
            return if tasks.is_empty() { vec![items] } else { tasks };
        }
        (items_max, bytes_max) = (items_max.saturating_mul(2), bytes_max.saturating_mul(2));
    }
}
