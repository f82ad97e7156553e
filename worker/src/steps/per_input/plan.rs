//! Finds the inputs that must run, and divides them among tasks.

use lz4_flex::block::compress_prepend_size;
use vivat_engine::{FileProgram, TableFacts};
use vivat_failpoint::point;
use vivat_files::output::Prepared;
use vivat_files::results::Recipe;
use vivat_files::reuse::Input;
use vivat_files::source::{Combining, OBJECT_TASKS_PER_SLOT, Sharing};
use vivat_shared::attempt::{InputOrigin, Outcome, PlanChunk, PlanFindings};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::OutputLocation;
use vivat_shared::limits::{BROADCAST_BYTES_MAX, REDUCERS_MAX};
use vivat_shared::stage::{PlanWork, StageSpec, StagedPlan};
use vivat_shared::task_settings::{self, AMEND, KEEP_GOING, names_results};

use super::blame::check_listing;
use super::dataset::copy_stage;
use super::files::file_items;
use super::reuse::{
    Named, check_names, choose_inputs, earlier_results, keeps_others, list_beside_output,
    result_name,
};
use super::{Item, Plan, invalid_item_list};
use crate::attempt::programs::reading_of;
use crate::attempt::side_files::fetch_side_files;
use crate::attempt::{Attempt, Fault};
use crate::inputs::fingerprint::input_fingerprint;
use crate::inputs::listing::{
    LeftOut, Listed, all_files, is_input_fault, list_earlier_output, list_inputs, sample_file,
};
use crate::inputs::splits::write_splits;
use crate::outputs::dataset::store_broadcast;
use crate::outputs::place::prepare_output;
use crate::steps::absences::Absences;
use crate::steps::stages::{plan_basis, plan_identity};

/// A lost worker costs the work on this many files for each slot, unless tasks would be too many.
const FILES_PER_TASK: usize = 64;

fn tasks_wanted(per_slot: u32, slots: u32, items: &[Item]) -> u32 {
    let tasks = |per_slot: u32| per_slot.saturating_mul(slots.max(1));
    let remote = items
        .iter()
        .filter(|item| matches!(item.input.file.origin, InputOrigin::Remote { .. }));
    if remote.count() > tasks(per_slot) as usize {
        tasks(per_slot.min(OBJECT_TASKS_PER_SLOT))
    } else {
        tasks(per_slot)
    }
}

/// Plans the tasks, or a survey if the program must first know the columns of all inputs.
pub(crate) fn run(attempt: &Attempt<'_>, work: &PlanWork) -> Result<Outcome, Fault> {
    let program = attempt.program()?;
    let step = attempt.step;
    let per_file = program.executable.as_per_file();
    let mut absences = Absences::from_output(attempt);
    let (listed, prepared) = list_beside_output(attempt, &absences, || match work.previous {
        None => list_inputs(attempt, step, &work.datasets),
        Some(_) => Ok(Vec::new()),
    });
    let listed = listed?;
    let left_out = LeftOut::sum(&listed);
    check_listing(attempt, &left_out)?;
    absences.add_inputs(&listed);
    absences.report(attempt)?;
    let patterns = listed.iter().filter_map(|input| input.pattern.clone());
    let named = Named {
        patterns: patterns.collect(),
        left_out,
    };
    let (mut items, table) = match per_file {
        Some(_) => file_items(attempt, work, listed)?,
        None => (split_items(attempt, work, listed)?, TableFacts::default()),
    };
    if let Some(survey) = table.survey {
        let prepared = prepared.unwrap_or_else(|| prepare_output(attempt))?;
        let staged = staged_plan(attempt, work, survey.plan, &prepared)?;
        return Ok(Outcome::Staged(Box::new(StagedPlan {
            stages: survey.stages,
            identity: plan_identity(survey.keys, true, plan_basis(attempt, work)),
            ..staged
        })));
    }

    let recipe = make_recipe(attempt, per_file, &items, &table.columns)?;
    let input_bytes = items.iter().map(Item::bytes).sum();
    let last_split = items.iter().flat_map(|item| &item.splits).next_back();
    let splits = last_split.map_or(0, |(number, _)| number + 1);
    let mut prepared = prepared.unwrap_or_else(|| prepare_output(attempt))?;
    let earlier = earlier_results(attempt, work, std::mem::take(&mut prepared.contents))?;
    let reused = choose_inputs(attempt, &mut items, named, earlier, &recipe, per_file)?;
    check_case(attempt, &prepared, per_file, &items)?;
    add_samples(attempt, &mut items, task_settings::has(step, KEEP_GOING))?;
    let wanted = per_file.map_or(REDUCERS_MAX, |program| {
        tasks_wanted(program.tasks_per_slot(), work.slots, &items)
    });
    let tasks = encode_tasks(&divide(&items, wanted as usize, attempt.spec.split_bytes))?;
    let plan = Plan {
        table: &table.plan,
        command: recipe.command,
        side_files: recipe.side_files,
        programs: recipe.programs,
        splits,
        reused: &compress_prepend_size(&reused.encode()),
        tasks: tasks.iter().map(Vec::as_slice).collect(),
    };
    Ok(Outcome::Staged(Box::new(StagedPlan {
        stages: stage_specs(attempt, work, tasks.len())?,
        input_bytes,
        ..staged_plan(attempt, work, encode_plan(&plan)?, &prepared)?
    })))
}

/// Returns what the results of the items will depend on. It is empty if they have no names.
fn make_recipe(
    attempt: &Attempt<'_>,
    program: Option<&dyn FileProgram>,
    items: &[Item],
    columns: &str,
) -> Result<Recipe, Fault> {
    let step = attempt.step;
    let Some(program) = program else {
        return Ok(Recipe::default());
    };
    if !names_results(step) || task_settings::has(step, AMEND) {
        return Ok(Recipe::default());
    }
    // Otherwise the names depend on the earlier result.
    if !keeps_others(step) {
        check_names(program, items, &[])?;
    }
    let mut recipe = Recipe::new(step, program, &*fetch_side_files(attempt)?)?;
    recipe.add_columns(columns);
    recipe.programs = vivat_exec::hash_programs(step);
    Ok(recipe)
}

/// Stores a plan, and returns its report without the stages.
fn staged_plan(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    plan: Vec<u8>,
    prepared: &Prepared,
) -> Result<StagedPlan, Fault> {
    // A job of one step keeps nothing for a retry that its records do not cover.
    let has_steps = attempt.spec.steps.len() > 1;
    let fingerprint = has_steps
        .then(|| input_fingerprint(attempt, &work.datasets, None))
        .flatten();
    point("plan-done").map_err(attempt.disk_fault("a plan"))?;
    Ok(StagedPlan {
        stages: Vec::new(),
        operators: Vec::new(),
        identity: None,
        plan: store_broadcast(attempt, (work.output, 0), plan)?,
        input_bytes: 0,
        counters: Default::default(),
        replaces: prepared.replaces.clone(),
        findings: PlanFindings {
            fingerprint,
            staging_is_new: prepared.staging_is_new,
            ..PlanFindings::default()
        },
    })
}

/// Samples the local files that the listing has not opened.
fn add_samples(
    attempt: &Attempt<'_>,
    items: &mut [Item],
    keeps_going: bool,
) -> Result<(), FailureCause> {
    for Item { input, .. } in items {
        if input.stamp.is_some() && input.file.sample.is_none() {
            match sample_file(attempt, &mut input.file) {
                // Its task will find the same, and leave it out.
                Err(cause) if keeps_going && is_input_fault(&cause) => {}
                sampled => sampled?,
            }
        }
    }
    Ok(())
}

/// Splits the input as the plan of maps does.
fn split_items(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    listed: Vec<Listed>,
) -> Result<Vec<Item>, Fault> {
    let step = attempt.step;
    let files = match work.previous {
        None => all_files(attempt, listed.into_iter().flat_map(|input| input.files)),
        Some(written) => list_earlier_output(attempt, written)?.files,
    };
    let split_bytes = reading_of(step)?
        .table
        .split_bytes(attempt.spec.split_bytes);
    let combining = Combining::for_files(&files, split_bytes, Sharing::Nothing);
    let mut chunks: Vec<PlanChunk> = Vec::new();
    let (_, last) = write_splits(
        attempt,
        files,
        split_bytes,
        combining,
        &mut |_, chunk, _| {
            chunks.push(chunk);
            Ok(())
        },
    )?;
    chunks.extend(last.map(|(_, chunk)| chunk));
    let files: Vec<_> = chunks.iter().flat_map(|chunk| &chunk.files).collect();
    let splits: Vec<_> = (0..)
        .zip(chunks.iter().flat_map(|chunk| chunk.splits.iter().copied()))
        .collect();
    // A file that fails is left out whole, so one task must have all of it.
    let is_whole = task_settings::has(step, KEEP_GOING);
    let groups = splits.chunk_by(|one, next| is_whole && one.1.file == next.1.file);
    let items = groups.map(|splits| {
        let (number, first) = splits[0];
        let input = Input::new(files[first.file as usize].clone(), String::new());
        Item::new(number, input, splits.to_vec())
    });
    Ok(items.collect())
}

fn stage_specs(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    tasks: usize,
) -> Result<Vec<StageSpec>, Fault> {
    let mut stages = vec![StageSpec {
        tasks_max: u32::try_from(tasks).map_err(invalid_item_list)?,
        inputs: Vec::new(),
        merging: None,
    }];
    if names_results(attempt.step) && matches!(attempt.spec.output, OutputLocation::Dataset { .. })
    {
        stages.push(copy_stage(work.slots));
    }
    Ok(stages)
}

fn encode_tasks(tasks: &[&[Item]]) -> Result<Vec<Vec<u8>>, Fault> {
    let encoded = |items| Item::encode_all(items).map_err(invalid_item_list);
    tasks
        .iter()
        .map(|items| Ok(compress_prepend_size(&encoded(items)?)))
        .collect()
}

fn encode_plan(plan: &Plan<'_>) -> Result<Vec<u8>, Fault> {
    let bytes = plan.encode().map_err(invalid_item_list)?;
    if bytes.len() as u64 > BROADCAST_BYTES_MAX {
        let detail = format!("the list of its inputs has more than {BROADCAST_BYTES_MAX} bytes");
        return Err(FailureCause::PlanTooLarge { detail }.into());
    }
    Ok(bytes)
}

/// Refuses results whose names differ only in letter case, where that does not count.
fn check_case(
    attempt: &Attempt<'_>,
    prepared: &Prepared,
    program: Option<&dyn FileProgram>,
    items: &[Item],
) -> Result<(), Fault> {
    if prepared.abilities.case_sensitive || !names_results(attempt.step) {
        return Ok(());
    }
    let names: Vec<String> = items
        .iter()
        .filter_map(|item| result_name(program?, &item.input))
        .collect();
    let Some(reason) = prepared
        .abilities
        .name_clash(names.iter().map(String::as_str))
    else {
        return Ok(());
    };
    let output = attempt.spec.output.display(attempt.id.job());
    Err(FailureCause::output_conflict(&output, &reason).into())
}

/// Divides the items into 1 to [`REDUCERS_MAX`] tasks, and into about `wanted` if they are small.
fn divide(items: &[Item], wanted: usize, split_bytes: u64) -> Vec<&[Item]> {
    let mut items_max = items.len().div_ceil(wanted).clamp(1, FILES_PER_TASK);
    let mut bytes_max = split_bytes;
    loop {
        let mut count = 0;
        let mut bytes = 0;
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
