//! Lists the logs of Delta tables for the steps that can read them. Other steps refuse such tables.

use std::collections::HashMap;
use std::path::Path;

use vivat_files::datasets::PlannedFile;
use vivat_files::remote::shown;
use vivat_files::source::delta::{
    is_local_table, is_remote_iceberg_metadata, is_remote_table, local_log, log_in_dataset,
    remote_log,
};
use vivat_files::source::history::{self, FolderKind, SeenLogs};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputPattern, StepKind, StepSpec, is_url};

use crate::attempt::{Attempt, Fault};

/// Returns true if a step is a query, or gives typed tables to Python.
fn reads_logs(step: &StepSpec) -> bool {
    step.kind() == StepKind::Query || vivat_shared::commands::reads_batches(step)
}

/// Returns true if these files are the listing of a Delta table.
pub(crate) fn is_delta_log(files: &[PlannedFile]) -> bool {
    files
        .first()
        .is_some_and(|first| vivat_shared::delta::table_name(&first.file).is_some())
}

/// Marks the files of a dataset as a Delta table, if the client has uploaded one.
pub(super) fn with_log_entry(
    step: &StepSpec,
    input: &InputPattern,
    mut files: Vec<PlannedFile>,
) -> Vec<PlannedFile> {
    if reads_logs(step)
        && let Some(entry) = log_in_dataset(input, files.iter().map(|planned| &planned.file))
    {
        files.insert(0, PlannedFile::from_file(entry));
    }
    files
}

/// Refuses `--only-new` for a Delta table.
pub(super) fn refuse_only_new(input: &InputPattern) -> Fault {
    let detail = "--only-new takes plain files, and a Delta table moves old rows to new files";
    FailureCause::InvalidInput {
        path: input.display.clone(),
        detail: detail.to_owned(),
    }
    .into()
}

/// Returns the data files of a table, with what its listing knows of them.
pub(crate) fn as_listed(files: Vec<InputFile>, listed: Vec<PlannedFile>) -> Vec<PlannedFile> {
    let mut listed: HashMap<_, _> = listed
        .into_iter()
        .map(|planned| (planned.file.path.clone(), planned))
        .collect();
    files
        .into_iter()
        .map(|file| {
            listed
                .remove(&file.path)
                .unwrap_or_else(|| PlannedFile::from_file(file))
        })
        .collect()
}

/// Refuses the files of a table that keeps its history, unless they are its log.
pub(crate) fn refuse_history(
    attempt: &Attempt<'_>,
    input: &InputPattern,
    files: &[PlannedFile],
    seen: &SeenLogs,
) -> Result<(), Fault> {
    if is_delta_log(files) {
        return Ok(());
    }
    let stores = attempt.stores();
    let kind_of = |folder: &str| {
        if !is_url(folder) {
            let folder = Path::new(folder);
            let kind = FolderKind::from_path(folder);
            // A job must not learn what a closed directory has.
            let is_closed =
                kind != FolderKind::Plain && attempt.rules().file(folder, &input.display).is_err();
            return Ok(if is_closed { FolderKind::Plain } else { kind });
        }
        if let Some(kind) = seen.kind(folder) {
            return Ok(kind);
        }
        match is_remote_table(&stores, folder, &attempt.waiting()) {
            Ok(true) => Ok(FolderKind::Table),
            Ok(false) => Ok(FolderKind::Plain),
            Err(error) => Err(error.of_input(&shown(&input.display))),
        }
    };
    let is_iceberg = |folder: &str| {
        if is_url(folder) {
            return is_remote_iceberg_metadata(&stores, folder, &attempt.waiting())
                .map_err(|error| error.of_input(&shown(&input.display)));
        }
        let folder = Path::new(folder);
        Ok(history::is_local_iceberg_metadata(folder)
            && attempt.rules().file(folder, &input.display).is_ok())
    };
    let files: Vec<_> = files.iter().map(|planned| planned.file.clone()).collect();
    history::refuse(input, &files, &kind_of, &is_iceberg)
        .map_err(|cause| attempt.unless_stopped(cause))
}

/// Lists the log, if the input is a Delta table outside the cluster and the step can read it.
pub(crate) fn list_delta_log(
    attempt: &Attempt<'_>,
    step: &StepSpec,
    input: &InputPattern,
) -> Result<Option<Vec<PlannedFile>>, Fault> {
    if !reads_logs(step) || input.dataset().is_some() {
        return Ok(None);
    }
    let files = if is_url(&input.path) {
        remote_log(&attempt.stores(), input, &attempt.waiting())
            .map_err(|cause| attempt.unless_stopped(cause))?
    } else if is_local_table(Path::new(&input.path)) {
        // Checked before listing, so that a job cannot learn what a closed directory has.
        attempt
            .rules()
            .file(Path::new(&input.path), &input.display)?;
        local_log(input)?
    } else {
        None
    };
    Ok(files.map(|files| files.into_iter().map(PlannedFile::from_file).collect()))
}
