//! Finds the files that a load into a Delta table reads: the new ones among its inputs, and those
//! of the table that it rewrites. That table is always the job's output, whatever its inputs are.

use vivat_engine::{NewFiles, PlanReport, Target, WholeFile};
use vivat_files::output::delta::Load;
use vivat_files::output::delta::only_new_inputs;
use vivat_files::source::{OwnOutput, above_glob};
use vivat_shared::cause::FailureCause;
use vivat_shared::details::LoadFiles;
use vivat_shared::job::{InputPattern, Visibility, is_url};
use vivat_shared::query::{ONLY_NEW, QUERY};
use vivat_shared::table_output::{Operation, TableOutput};

use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, Fault};
use crate::inputs::delta::{is_delta_log, list_delta_log};
use crate::inputs::listing::{LeftOut, Listed, sample_file};
use crate::outputs::delta::{invalid_parameter, table_place};

/// Returns the target of a job without a load. The query of a vacuum or a restore has no files, so
/// it does not run.
pub(super) fn first_target(attempt: &Attempt<'_>) -> Target {
    let operation = TableOutput::from_spec(attempt.spec).and_then(|table| table.operation);
    Target {
        files: matches!(operation, Some(Operation::Vacuum | Operation::Restore))
            .then(NewFiles::default),
        ..Target::default()
    }
}

/// Tells the table's ledger of the inputs. A load takes the loaded files out of them.
pub(super) fn choose_files(
    attempt: &Attempt<'_>,
    load: &mut Load,
    inputs: &mut [Listed],
) -> Result<(), Fault> {
    if load.is_committed {
        return Ok(());
    }
    let output = TableOutput::from_step(attempt.step).unwrap_or_default();
    let query = attempt.step.parameters.get(QUERY);
    load.files.set_query(query.map_or("", String::as_str));
    if output.only_new.is_some() {
        return keep_new_files(attempt, load, inputs);
    }
    // The last of several steps has not listed the job's own inputs.
    if attempt.spec.steps.len() == 1 && output.operation.is_none() {
        record_files(attempt, load, inputs);
    }
    Ok(())
}

/// Notes the files of a write without `--only-new`, so that no later load adds them again.
fn record_files(attempt: &Attempt<'_>, load: &mut Load, inputs: &[Listed]) {
    let Some((table, _)) = table_place(attempt.step, &attempt.spec.output) else {
        return;
    };
    let own = OwnOutput::new(table, false);
    let is_own = |pattern: &InputPattern| own.is_named_by(pattern);
    let (tables, others): (Vec<_>, Vec<_>) =
        inputs.iter().partition(|input| is_delta_log(&input.files));
    let reads_other_table = tables
        .iter()
        .any(|input| !input.pattern.as_ref().is_some_and(is_own));

    let opener = Opener::new(attempt);
    let files = others
        .iter()
        .flat_map(|input| &input.files)
        .map(|planned| WholeFile {
            file: planned.file.clone(),
            opener: opener.clone(),
            result: None,
        });
    load.files.record_written(files, reads_other_table);
}

/// Returns the names of the inputs that are the job's own Delta table.
pub(super) fn own_inputs(attempt: &Attempt<'_>, inputs: &[Listed]) -> Vec<String> {
    let Some((table, _)) = table_place(attempt.step, &attempt.spec.output) else {
        return Vec::new();
    };
    let own = OwnOutput::new(table, false);
    inputs
        .iter()
        .filter(|input| {
            input
                .pattern
                .as_ref()
                .is_some_and(|pattern| own.is_named_by(pattern))
        })
        .map(|input| input.display.clone())
        .collect()
}

/// Tells the table's ledger what the query's plan has found.
pub(super) fn note_plan(
    attempt: &Attempt<'_>,
    load: &mut Load,
    own_inputs: &[String],
    report: &PlanReport,
) -> Result<(), Fault> {
    if let Some(source) = &report.source {
        load.files
            .learn(source)
            .map_err(|error| attempt.engine_fault(error))?;
    }
    if report.is_always_empty {
        load.truncate();
    } else if let Some(version) = rewound_version(own_inputs, report) {
        load.rewind(version)
            .map_err(|cause| attempt.unless_stopped(cause))?;
    }
    Ok(())
}

/// Returns the last version of its own table that a query reads, if it names all of them.
fn rewound_version(own_inputs: &[String], report: &PlanReport) -> Option<u64> {
    let versions: Option<Vec<u64>> = report
        .asked_versions
        .iter()
        .filter(|(input, _)| own_inputs.contains(input))
        .map(|(_, version)| *version)
        .collect();
    versions?.into_iter().max()
}

/// Takes the files that earlier jobs have read out of the inputs that `--only-new` names.
fn keep_new_files(
    attempt: &Attempt<'_>,
    load: &mut Load,
    inputs: &mut [Listed],
) -> Result<(), Fault> {
    let step = attempt.step;
    let only_new = only_new_inputs(step, inputs.len());
    if attempt.spec.steps.len() > 1 && only_new.contains(&true) {
        return Err(invalid_parameter(ONLY_NEW, "it needs a job of one step"));
    }
    let output = TableOutput::from_step(step).unwrap_or_default();
    let name = output.only_new.as_deref().unwrap_or_default();
    let opener = Opener::new(attempt);
    let failed = |error| attempt.engine_fault(error);

    let mut inputs: Vec<&mut Listed> = inputs
        .iter_mut()
        .zip(only_new)
        .filter_map(|(input, is_only_new)| is_only_new.then_some(input))
        .collect();
    let mut candidates = Vec::new();
    for input in &mut inputs {
        let place = input.pattern.as_ref().map_or("", |pattern| &pattern.path);
        // A folder is empty if its files were loaded and moved away, or if its name is wrong.
        if input.files.is_empty() && !load.files.has_loaded_below(above_glob(place)) {
            let path = input.display.clone();
            return Err(FailureCause::InputNotFound { path }.into());
        }
        let is_one_file = matches!(&input.files[..], [only] if only.file.path == place);
        load.files.open_source((name, place), is_one_file);

        for mut planned in std::mem::take(&mut input.files) {
            if attempt.is_stopped() {
                return Err(Fault::Stopped);
            }
            let mut whole = WholeFile {
                file: planned.file.clone(),
                opener: opener.clone(),
                result: None,
            };
            if load.files.is_candidate(&whole).map_err(failed)? {
                if !is_url(&planned.file.path) {
                    sample_file(attempt, &mut planned.file)?;
                    whole.file.clone_from(&planned.file);
                }
                candidates.push(whole);
                input.files.push(planned);
            }
        }
    }

    let mut are_new = load.files.select(candidates).map_err(failed)?.into_iter();
    for input in inputs {
        input.files.retain(|_| are_new.next() == Some(true));
    }

    load.check_listing()
        .map_err(|cause| attempt.unless_stopped(cause))?;
    if let Some(files) = load.target().files {
        attempt.grant.tell(&LoadFiles {
            new: files.new,
            loaded: files.loaded,
        });
    }
    Ok(())
}

/// Returns the table's log, if the job rewrites a table that exists.
pub(super) fn list_rewritten_table(
    attempt: &Attempt<'_>,
    target: &Target,
) -> Result<Option<Listed>, Fault> {
    let step = attempt.step;
    let Some(output) = TableOutput::from_step(step).filter(TableOutput::rewrites) else {
        return Ok(None);
    };
    // `--replace-where` creates its table.
    if target.definition.is_none() && output.operation.is_none() {
        return Ok(None);
    }
    let Some((path, display)) = table_place(step, &attempt.spec.output) else {
        return Ok(None);
    };

    // With a slash, a URL is a folder whatever its name ends with.
    let table = InputPattern {
        path: format!("{}/", path.trim_end_matches('/')),
        display: display.to_owned(),
        visibility: Visibility::Everyone,
    };
    let log = list_delta_log(attempt, step, &table)?;
    let (Some(files), Some(_)) = (log, &target.definition) else {
        return Err(FailureCause::InputNotFound {
            path: table.display,
        }
        .into());
    };
    Ok(Some(Listed {
        pattern: None,
        display: table.display,
        files,
        left_out: LeftOut::default(),
    }))
}
