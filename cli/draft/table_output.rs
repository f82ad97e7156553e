//! Checks that a query which writes a [table](vivat_shared::table_output) has a place for it.

use std::path::Path;

use vivat_files::output::delta::only_new_inputs;
use vivat_files::source::delta::is_local_table;
use vivat_shared::job::StepSpec;
use vivat_shared::query::{DELETE_WHERE, MERGE_ON, NEWEST_BY};
use vivat_shared::table_output::{TableOutput, explained_table};
use vivat_view::failure::Failure;

use super::Draft;
use super::paths::LocationKind;

/// Checks the flags that say what becomes of the rows and columns that a table has.
fn check_mode(table: &TableOutput, overwrites: bool) -> Result<(), Failure> {
    let keeps_rows = table.appends || table.rewrites();
    if keeps_rows && overwrites {
        let flag = if table.appends {
            "--append"
        } else if table.merge.is_some() {
            "--merge-on"
        } else {
            "--replace-where"
        };
        return Err(
            Failure::usage(format!("{flag} keeps the rows that --overwrite replaces"))
                .hint("use one of them"),
        );
    }
    if table.only_new.is_some() && !keeps_rows && !overwrites {
        return Err(
            Failure::usage("--only-new needs --append or --merge-on").hint(
                "--overwrite instead removes all rows, and loads only the files that are there now",
            ),
        );
    }
    if table.adds_columns && !keeps_rows {
        return Err(
            Failure::usage("--add-columns needs --append, --replace-where or --merge-on")
                .hint("an overwrite changes columns with --overwrite-schema"),
        );
    }
    if table.overwrites_schema && !overwrites {
        return Err(
            Failure::usage("--overwrite-schema needs --overwrite, which removes all rows")
                .hint("--add-columns keeps the rows, and adds columns"),
        );
    }
    Ok(())
}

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

        for name in [MERGE_ON, NEWEST_BY, DELETE_WHERE] {
            if last
                .parameters
                .get(name)
                .is_some_and(|value| value.trim().is_empty())
            {
                return Err(Failure::usage(format!("the parameter `{name}` is empty"))
                    .hint("give it a value, or leave it out"));
            }
        }
        check_mode(&table, self.overwrites())?;
        if table.only_new.is_some() && !earlier.is_empty() {
            return Err(Failure::usage("--only-new needs a job of one step"));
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

    /// Returns the paths of this machine for which no upload can stand in: the Delta table that is
    /// written, and the files of `--only-new`. Each has its failure, in case no worker can open it.
    pub fn paths_needed_in_place(&self) -> Vec<(String, Failure)> {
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
                 or start a worker here that has it in --files",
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
                    "put the files into an object store, or start a worker here that has them in \
                     --files",
                );
                needed.push((input.path.clone(), failure));
            }
        }
        needed
    }
}
