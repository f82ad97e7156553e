//! Finds the paths of this machine that a worker must open itself, because no upload can replace
//! them.

use std::path::Path;

use vivat_files::output::delta::only_new_inputs;
use vivat_shared::table_output::explained_table;
use vivat_view::failure::Failure;

use super::Draft;
use super::paths::Location;

/// Returns the failure for a side file that needs an upload, but is a folder.
pub fn side_folder_failure(folder: &Location) -> Failure {
    Failure::usage(format!(
        "the side file {} must be uploaded, but it is a folder",
        folder.display
    ))
    .hint("name a file in it, or write the folder as file:///PATH if every worker sees it")
}

impl Draft {
    /// Returns the paths that a worker must open itself. Each has its failure, in case none can.
    pub fn paths_needed_in_place(&self) -> Vec<(String, Failure)> {
        let mut needed = self.paths_of_delta_load();
        for (_, place) in &self.side_files {
            if !place.everyone && Path::new(&place.path).is_dir() {
                needed.push((place.path.clone(), side_folder_failure(place)));
            }
        }
        needed
    }

    /// Returns the Delta table that is written, and the files of `--only-new`.
    fn paths_of_delta_load(&self) -> Vec<(String, Failure)> {
        let last = self.steps.last();
        let Some(last) = last.filter(|_| self.table_output().is_some_and(|table| table.is_delta))
        else {
            return Vec::new();
        };
        let output = self.output.as_ref().map(|place| &*place.path);
        let table = explained_table(last).or(output).unwrap_or_default();
        let is_local = match explained_table(last) {
            Some(place) => !vivat_shared::job::is_url(place),
            // The query may read the table, too.
            None => self
                .files_of_this_host()
                .any(|path| path == Path::new(table)),
        };

        let mut needed = Vec::new();
        if is_local {
            let failure =
                Failure::usage(format!("the workers cannot reach the Delta table {table}")).hint(
                    "name it as file:///PATH if every worker sees it, put it into an object store, \
                 or start a worker here that may open it",
                );
            needed.push((table.to_owned(), failure));
        }
        for (input, is_only_new) in self
            .inputs
            .iter()
            .zip(only_new_inputs(last, self.inputs.len()))
        {
            if is_only_new && !input.everyone {
                let message = format!("--only-new: no worker can list `{}`", input.display);
                let failure = Failure::usage(message).hint(
                    "put the files into an object store, or start a worker here that may open them",
                );
                needed.push((input.path.clone(), failure));
            }
        }
        needed
    }
}
