//! Lists the logs of Delta tables for the steps that can read them. Other steps refuse such tables.

use std::collections::HashMap;
use std::path::Path;

use vivat_files::datasets::PlannedFile;
use vivat_files::remote::shown;
use vivat_files::source::delta::{
    is_local_table, is_remote_table, local_log, log_in_dataset, remote_log,
};
use vivat_files::source::history::{self, FolderKind, SeenLogs};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputPattern, OutputLocation, StepSpec, is_url};
use vivat_shared::table_output::TableOutput;
use vivat_shared::task_settings::runs_as_query;

use super::{Fault, Runner, output};
use crate::held::Grant;

/// Returns true if a step is a query, or gives typed tables to Python.
pub(super) fn reads_logs(step: &StepSpec) -> bool {
    runs_as_query(step) || vivat_shared::commands::reads_batches(step)
}

/// Returns true if these files are the listing of a Delta table.
pub(super) fn is_log(files: &[PlannedFile]) -> bool {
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
pub(super) fn as_listed(files: Vec<InputFile>, listed: Vec<PlannedFile>) -> Vec<PlannedFile> {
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

impl Runner {
    /// Refuses the files of a table that keeps its history, unless they are its log.
    pub(super) fn refuse_history(
        &self,
        grant: &Grant,
        input: &InputPattern,
        files: &[PlannedFile],
        seen: &SeenLogs,
    ) -> Result<(), Fault> {
        if is_log(files) {
            return Ok(());
        }
        let stores = self.stores(grant);
        let kind_of = |folder: &str| {
            if !is_url(folder) {
                let folder = Path::new(folder);
                let kind = FolderKind::from_path(folder);
                // A job must not learn what a closed directory has.
                let is_closed =
                    kind != FolderKind::Plain && self.rules.file(folder, &input.display).is_err();
                return Ok(if is_closed { FolderKind::Plain } else { kind });
            }
            if let Some(kind) = seen.kind(folder) {
                return Ok(kind);
            }
            match is_remote_table(&stores, folder, &self.waiting(grant)) {
                Ok(true) => Ok(FolderKind::Table),
                Ok(false) => Ok(FolderKind::Plain),
                Err(error) => Err(error.of_input(&shown(&input.display))),
            }
        };
        let files: Vec<_> = files.iter().map(|planned| planned.file.clone()).collect();
        history::refuse(input, &files, &kind_of)
            .map_err(|cause| output::unless_stopped(grant, cause))
    }

    /// Refuses to write a table into a Delta table of a store, whose vacuum would delete it. The
    /// client does that for folders.
    pub(super) fn refuse_nested_table(&self, grant: &Grant) -> Result<(), FailureCause> {
        let table = grant.spec.steps.last().and_then(TableOutput::from_step);
        let (OutputLocation::Objects { url }, Some(_)) = (&grant.spec.output, table) else {
            return Ok(());
        };
        let stores = self.stores(grant);
        let mut folder = url.trim_end_matches('/');
        while let Some((above, _)) = folder.rsplit_once('/').filter(|(above, _)| is_url(above)) {
            let is_table = is_remote_table(&stores, above, &self.waiting(grant));
            if is_table.map_err(|error| error.of_output(&shown(url)))? {
                let reason = format!("it is inside the Delta table {}", shown(above));
                return Err(FailureCause::output_conflict(&shown(url), &reason));
            }
            folder = above;
        }
        Ok(())
    }

    /// Lists the log, if the input is a Delta table outside the cluster and the step can read it.
    pub(super) fn delta_log(
        &self,
        grant: &Grant,
        step: &StepSpec,
        input: &InputPattern,
    ) -> Result<Option<Vec<PlannedFile>>, Fault> {
        if !reads_logs(step) || input.dataset().is_some() {
            return Ok(None);
        }
        let files = if is_url(&input.path) {
            remote_log(&self.stores(grant), input, &self.waiting(grant))
                .map_err(|cause| output::unless_stopped(grant, cause))?
        } else if is_local_table(Path::new(&input.path)) {
            // Checked before listing, so that a job cannot learn what a closed directory has.
            self.rules.file(Path::new(&input.path), &input.display)?;
            local_log(input)?
        } else {
            None
        };
        Ok(files.map(|files| files.into_iter().map(PlannedFile::from_file).collect()))
    }
}
