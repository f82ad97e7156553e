//! Compares the inputs of a plan with what earlier runs have left.

use std::path::Path;
use std::thread;

use vivat_engine::FileProgram;
use vivat_engine::cpu;
use vivat_files::output::{Contents, Prepared};
use vivat_files::results::{Journal, Recipe, Record, check_beside};
use vivat_files::reuse::{Earlier, Input, Listing, Others, Reason};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::saves_records;
use vivat_shared::details::{Details, Inputs, OtherResults, OutdatedResults, UploadedInputs};
use vivat_shared::failed_inputs::FIRST_INPUTS;
use vivat_shared::job::{InputPattern, StepSpec};
use vivat_shared::stage::PlanWork;
use vivat_shared::task_settings::{self, AMEND, EARLIER, KEEP_OTHERS, KNOWN_BY, REUSE};
use vivat_shared::threads;

use super::amend::{check_converted, choose_amended};
use super::{Item, keeps_records};
use crate::attempt::{Attempt, Fault};
use crate::inputs::listing::LeftOut;
use crate::outputs::dataset::replaces_dataset_files;
use crate::outputs::output_owner;
use crate::outputs::place::{open_output, prepare_output};
use crate::steps::absences::Absences;

/// What a job has named.
pub(super) struct Named {
    pub patterns: Vec<InputPattern>,
    pub left_out: LeftOut,
}

/// Returns true if results may stay whose inputs a step does not have. Inputs that are known by
/// their names, like Python's items, are all that there are.
pub(super) fn keeps_others(step: &StepSpec) -> bool {
    let has = |setting| task_settings::has(step, setting);
    has(KEEP_OTHERS) || has(REUSE) && !has(AMEND) && !has(KNOWN_BY)
}

/// Lists the inputs. With `--reuse`, the output has as many files, so another thread prepares
/// it meanwhile, unless it may be below an empty mount point.
pub(super) fn list_beside_output<T>(
    attempt: &Attempt<'_>,
    absences: &Absences,
    list: impl FnOnce() -> T,
) -> (T, Option<Result<Prepared, Fault>>) {
    let reuses = task_settings::has(attempt.step, REUSE);
    if !reuses || !absences.is_empty() || attempt.plan_threads().get() == 1 {
        return (list(), None);
    }
    thread::scope(|scope| {
        let prepare = cpu::delegated(|| prepare_output(attempt));
        let other = threads::named("output").spawn_scoped(scope, prepare);
        (list(), other.ok().map(threads::ScopedThread::join))
    })
}

/// Returns what earlier runs have left, unless the job could only destroy it.
pub(super) fn earlier_results(
    attempt: &Attempt<'_>,
    work: &PlanWork,
    contents: Contents,
) -> Result<Earlier, Fault> {
    let step = attempt.step;
    let place = attempt.spec.output.display(attempt.id.job());
    if let Err(cause) = vivat_exec::check_leaves_results(step, &place)
        && (contents.has_result_files() || replaces_dataset_files(attempt)?)
    {
        return Err(cause.into());
    }
    if task_settings::has(step, EARLIER)
        && let Some(&dataset) = work.datasets.last()
    {
        let reading = vivat_files::datasets::manifest(&attempt.services.leader, dataset);
        let manifest = attempt.wait(reading)??;
        return Ok(Earlier::from_dataset(dataset, &manifest));
    }
    let Some(output) = open_output(attempt)? else {
        return Ok(Earlier::default());
    };
    if !keeps_records(step) {
        return Ok(Earlier::default());
    }
    // A retry keeps what its own job has finished.
    let own = output_owner(attempt.grant).pending_prefix();
    let may_keep = |key: &str| task_settings::has(step, REUSE) || key.starts_with(&own);
    Ok(Earlier::from_output(&output, contents, may_keep)?)
}

/// Returns the name of a result of an input, if that is known before it runs.
pub(super) fn result_name(program: &dyn FileProgram, input: &Input) -> Option<String> {
    let (folder, name) = input.folder_and_name();
    Some(folder.to_owned() + &program.result_name(name)?)
}

/// Refuses results that would have the same name, if that is known before they are made.
pub(super) fn check_names(
    program: &dyn FileProgram,
    items: &[Item],
    others: &[Record],
) -> Result<(), FailureCause> {
    let named: Vec<_> = items
        .iter()
        .filter_map(|Item { input, .. }| Some((result_name(program, input)?, &input.file.display)))
        .collect();
    let named = named
        .iter()
        .map(|(name, input)| (name.as_str(), input.as_str()));
    check_beside(others, named)
}

/// Keeps the items that must run, and tells of the rest. Returns the records that no task makes.
pub(super) fn choose_inputs(
    attempt: &Attempt<'_>,
    items: &mut Vec<Item>,
    named: Named,
    mut earlier: Earlier,
    recipe: &Recipe,
    program: Option<&dyn FileProgram>,
) -> Result<Journal, Fault> {
    let step = attempt.step;
    let Named { patterns, left_out } = named;
    let mut others = Others::default();
    if let Some(program) = program
        && keeps_others(step)
    {
        others = take_others(attempt, items, patterns, &left_out, &mut earlier)?;
        check_names(program, items, &others.records)?;
        tell_others(attempt, &others.records, recipe);
    }
    let has_other_inputs = others.may_be_named || task_settings::has(step, KEEP_OTHERS);
    let mut others = others.records;

    let (mut kept, mut details) = match step.parameters.get(AMEND) {
        Some(schema) => choose_amended(items, earlier, schema),
        None => keep_up_to_date(items, &mut others, left_out, earlier, recipe, program),
    };
    if attempt.id.task.round.step == 0 {
        let total = Some((items.len() + kept.inputs.len()) as u64);
        details.add(&Inputs {
            total,
            ..Inputs::default()
        });
    }
    details.extend(others.iter().filter_map(Record::schemas));
    attempt.grant.tell_all(&details);
    kept.inputs.extend(others);
    kept.has_other_inputs = has_other_inputs;
    Ok(kept)
}

/// Fits the items into the earlier result, and returns the records of its other inputs.
fn take_others(
    attempt: &Attempt<'_>,
    items: &mut [Item],
    patterns: Vec<InputPattern>,
    left_out: &LeftOut,
    earlier: &mut Earlier,
) -> Result<Others, FailureCause> {
    let uploaded: UploadedInputs = attempt.grant.details.get().unwrap_or_default();
    let failed = left_out.failed.iter().map(|failed| failed.input.clone());
    let listing = Listing {
        patterns,
        uploaded: uploaded.patterns,
        empty_folders: [uploaded.empty_folders, left_out.empty_folders.clone()].concat(),
        failed: failed.collect(),
        keeps_all: task_settings::has(attempt.step, KEEP_OTHERS),
        output: attempt.spec.output.display(attempt.id.job()),
        may_look: &|path: &Path| attempt.rules().file(path, "").is_ok(),
    };
    let mut inputs: Vec<&mut Input> = items.iter_mut().map(|item| &mut item.input).collect();
    let others = earlier.take_others(&mut inputs, &listing)?;
    if saves_records(attempt.step) {
        inputs.into_iter().for_each(Input::unhide_name);
    }
    for (item, number) in items.iter_mut().zip(&others.numbers) {
        item.number = *number;
    }
    Ok(others)
}

/// Tells how many results of other inputs stay, and how many of them another command has made.
fn tell_others(attempt: &Attempt<'_>, others: &[Record], recipe: &Recipe) {
    let files = |record: &Record| record.files.len() as u64;
    let count = others.iter().map(files).sum();
    if count > 0 {
        attempt.grant.tell(&OtherResults { count });
    }
    let outdated = others
        .iter()
        .filter(|record| !record.made_with.is_like(recipe));
    let count = outdated.map(files).sum();
    if count > 0 {
        attempt.grant.tell(&OutdatedResults { count });
    }
}

/// Takes out the items that are up to date. Returns their records with those of the inputs that
/// cannot run, and the plan's details.
fn keep_up_to_date(
    items: &mut Vec<Item>,
    others: &mut [Record],
    left_out: LeftOut,
    mut earlier: Earlier,
    recipe: &Recipe,
    program: Option<&dyn FileProgram>,
) -> (Journal, Details) {
    let numbers_after = items.last().map_or(0, |last| last.number + 1)..;
    let last_schemas = items
        .iter()
        .filter_map(|item| earlier.own_schema(&item.input))
        .collect();
    let mut found: Vec<_> = items
        .iter()
        .map(|item| earlier.take(&item.input, recipe))
        .collect();
    let unconfirmed = check_converted(&mut found, others, last_schemas);

    let mut reused = Journal::default();
    let mut first = 0..FIRST_INPUTS;
    for (mut item, candidate) in std::mem::take(items).into_iter().zip(found) {
        match candidate {
            Ok(record) => reused.inputs.push(Record {
                number: item.number,
                ..record
            }),
            Err(reason) => {
                item.is_among_first = reason != Reason::Failed && first.next().is_some();
                items.push(item);
            }
        }
    }
    for item in items {
        let expected = program.and_then(|program| result_name(program, &item.input));
        item.earlier_results = earlier.claim(&item.input, expected);
    }

    reused.drops_results = earlier.dropped() > 0;
    let mut details: Details = reused.inputs.iter().filter_map(Record::schemas).collect();
    details.extend(unconfirmed);
    details.add(&Inputs {
        reused: Some(reused.inputs.len() as u64),
        failed: left_out.failed.len() as u64,
        results_dropped: earlier.dropped(),
        ..Inputs::default()
    });
    for (number, failure) in numbers_after.zip(left_out.failed) {
        reused.inputs.push(Record::from_failure(number, failure));
    }
    (reused, details)
}
