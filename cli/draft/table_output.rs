//! Checks that a query which writes a [table](vivat_shared::table_output) has a place for it.

use std::path::Path;

use vivat_files::output::delta::only_new_inputs;
use vivat_files::source::delta::is_local_table;
use vivat_shared::job::StepSpec;
use vivat_shared::table_output::{TableOutput, explained_table};
use vivat_view::failure::Failure;

use super::Draft;
use super::paths::LocationKind;

impl Draft {
    /// Returns the table that the job writes, or whose writing it explains.
    pub fn table_output(&self) -> Option<TableOutput> {
        TableOutput::from_step(self.steps.last()?)
    }

    pub(super) fn check_table_output(&self) -> Result<(), Failure> {
        let Some((last, earlier)) = self.steps.split_last() else {
            return Ok(());
        };
        let has_table = |step: &StepSpec| TableOutput::from_step(step).is_some();
        if earlier.iter().any(has_table) {
            return Err(Failure::usage(
                "only the last step can write partitions or a Delta table",
            ));
        }
        let Some(table) = self.table_output() else {
            return Ok(());
        };

        if table.appends && self.overwrites() {
            return Err(
                Failure::usage("--append keeps the rows that --overwrite replaces")
                    .hint("use one of them"),
            );
        }
        if table.only_new.is_some() && !earlier.is_empty() {
            return Err(Failure::usage("--only-new needs a job of one step"));
        }
        if table.only_new.is_some() && !table.appends && !self.overwrites() {
            return Err(Failure::usage("--only-new needs --append")
                .hint("with --overwrite instead, all files are loaded again"));
        }
        let kind = self.output.as_ref().map(|place| place.kind);
        if explained_table(last).is_none() && matches!(kind, None | Some(LocationKind::Dataset)) {
            let what = if table.is_delta {
                "a Delta table"
            } else {
                "--partition-by"
            };
            return Err(
                Failure::usage(format!("{what} needs a folder or an object store"))
                    .hint("add --output FOLDER, or --output s3://BUCKET/PREFIX"),
            );
        }
        let output = Path::new(self.output.as_ref().map_or("", |place| &place.path));
        let mut folders = output
            .ancestors()
            .skip(1)
            .take_while(|above| !above.ends_with(".."));
        match folders.find(|above| is_local_table(above)) {
            // A vacuum of that table would delete the result.
            Some(outer) => Err(Failure::usage(format!(
                "the output is inside the Delta table {}",
                outer.display()
            ))
            .hint("name that table's own folder, or one beside it")),
            None => Ok(()),
        }
    }

    /// Refuses a Delta table that cannot be written if the job's local files are uploaded.
    ///
    /// # Errors
    ///
    /// Exit 2 if the table, or the files of `--only-new`, are on this machine.
    pub fn check_table_is_reachable(&self) -> Result<(), Failure> {
        let Some((table, last)) = self.table_output().zip(self.steps.last()) else {
            return Ok(());
        };
        let output = self.output.as_ref().map(|place| &*place.path);
        let place = explained_table(last).or(output).unwrap_or_default();
        if table.is_delta && !vivat_shared::job::is_url(place) {
            return Err(Failure::usage(format!(
                "the workers cannot reach the Delta table {place}, or another file of this job"
            ))
            .hint(
                "put the table into an object store, or start a worker here that may open them",
            ));
        }
        let mut inputs = self
            .inputs
            .iter()
            .zip(only_new_inputs(last, self.inputs.len()));
        match inputs.find(|(input, is_only_new)| *is_only_new && !input.everyone) {
            Some((input, _)) => Err(Failure::usage(format!(
                "--only-new: no worker can list `{}`",
                input.display
            ))
            .hint("put the files into an object store, or start a worker here that may open them")),
            None => Ok(()),
        }
    }
}
