//! Finds the files that a load into a Delta table reads: the new ones among its inputs, and those
//! of the table that it rewrites. That table is always the job's output, whatever its inputs are.

use vivat_engine::{NewFiles, Target, WholeFile};
use vivat_files::output::delta::Load;
use vivat_files::output::delta::only_new_inputs;
use vivat_files::source::above_glob;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{FirstLoad, LoadFiles};
use vivat_shared::job::{InputPattern, Visibility, is_url};
use vivat_shared::query::ONLY_NEW;
use vivat_shared::table_output::{Operation, TableOutput};

use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, Fault};
use crate::inputs::delta::list_delta_log;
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

/// Takes the files that earlier loads have read out of the inputs that `--only-new` names.
pub(super) fn keep_new_files(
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

    let inputs = inputs.iter_mut().zip(only_new);
    for (input, _) in inputs.filter(|(_, is_only_new)| *is_only_new) {
        let place = input.pattern.as_ref().map_or("", |pattern| &pattern.path);
        // A folder is empty if its files were loaded and moved away, or if its name is wrong.
        if input.files.is_empty() && !load.files.has_loaded_below(above_glob(place)) {
            let path = input.display.clone();
            return Err(FailureCause::InputNotFound { path }.into());
        }
        let is_one_file = matches!(&input.files[..], [only] if only.file.path == place);
        load.files
            .open_source((name, place), is_one_file, &output.reload);

        for mut planned in std::mem::take(&mut input.files) {
            if attempt.is_stopped() {
                return Err(Fault::Stopped);
            }
            let mut whole = WholeFile {
                file: planned.file.clone(),
                opener: opener.clone(),
                result: None,
            };
            if load.files.is_new(&whole).map_err(failed)? {
                if !is_url(&planned.file.path) {
                    sample_file(attempt, &mut planned.file)?;
                    whole.file.clone_from(&planned.file);
                }
                load.files.add(whole).map_err(failed)?;
                input.files.push(planned);
            }
        }
    }

    attempt.grant.tell_all(&load.files.check_listing()?);
    if let Some(files) = load.target().files {
        attempt.grant.tell(&LoadFiles {
            new: files.new,
            loaded: files.loaded,
        });
    }
    if let Some(stale) = &load.stale_ledger {
        attempt.grant.tell(stale);
    }
    if load.is_first_of_old_table() {
        attempt.grant.tell(&FirstLoad {});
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
