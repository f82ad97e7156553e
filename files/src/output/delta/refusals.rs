//! Says why a load stops, and how to go on.
//!
//! Advice that removes rows says which, because loaded files may have been deleted long ago.

use vivat_engine::WholeFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::shown::{shown, thousands};

use super::history::Gap;
use super::ledger::{LoadedFile, OVERWRITE};

/// How many further files a message names.
const NAMES_MAX: usize = 4;

/// A file that stops a load.
#[derive(Debug)]
pub(super) struct Refusal {
    /// As the user wrote it.
    pub file: String,
    pub problem: String,
}

/// The loaded files that are no longer in the input.
pub(super) struct GoneFiles {
    pub count: u64,
    pub first: String,
}

impl GoneFiles {
    fn describe(&self) -> String {
        format!(
            "the rows of the loaded files that are gone from the input ({}, like {})",
            thousands(self.count),
            shown(&self.first)
        )
    }
}

/// Writes the messages of one load.
pub(super) struct Advisor<'t> {
    /// The table, as the user wrote it.
    pub table: &'t str,
    pub merges: bool,
}

impl Advisor<'_> {
    /// Says what to do about a loaded file that has changed.
    pub(super) fn changed(&self, whole: &WholeFile, before: &LoadedFile) -> String {
        let change = if before.bytes == whole.file.bytes {
            String::new()
        } else {
            format!(" from {} to {} bytes", before.bytes, whole.file.bytes)
        };
        format!(
            "it has changed{change} since it was loaded into {}: {}",
            self.table,
            self.reload(whole, before)
        )
    }

    /// Says what to do about a file that may be a loaded one with other bytes.
    pub(super) fn namesake(&self, whole: &WholeFile, before: &LoadedFile) -> String {
        format!(
            "it may be another version of {}, whose rows are in {}: {}; if it is another file, add \
             --yes",
            shown(&before.path),
            self.table,
            self.reload(whole, before)
        )
    }

    pub(super) fn equal(&self, before: &LoadedFile) -> String {
        format!(
            "it has the same content as {}, whose rows are in {}: if it is a copy, move it out of \
             the input; if it is another file, add --yes",
            shown(&before.path),
            self.table
        )
    }

    /// Says what to do about a file whose rows the table may have or lack.
    pub(super) fn doubtful(&self, before: &LoadedFile) -> String {
        let table = self.table;
        let problem = if before.is_overwritten {
            format!(
                "it was loaded before {table} was overwritten from other files, which may have \
                 had the same rows"
            )
        } else {
            format!(
                "a job without --only-new has written it into {table}, but its query may have left \
                 rows out"
            )
        };
        format!("{problem}: if the table has its rows, move it out of the input; if not, add --yes")
    }

    fn reload(&self, whole: &WholeFile, before: &LoadedFile) -> String {
        let file = shell_word(&whole.file.display);
        if self.merges {
            return format!(
                "to leave the table as it is, move it out of the input; to merge all its rows \
                 again, add `--reload {file}` once; without --newest-by, they then replace those \
                 of later files"
            );
        }
        let (condition, removed) = match &before.condition {
            Some(condition) => (
                shell_word(&for_both_names(condition, whole)),
                "only this file's old rows",
            ),
            None => (
                "CONDITION".to_owned(),
                "all rows that match, so add --reload for each other file with such rows",
            ),
        };
        format!(
            "to keep its old rows, move it out of the input; to replace them, load once with \
             `--reload {file} --replace-where {condition}` in the place of --append, which removes \
             {removed}"
        )
    }

    /// Returns the failure for a file, and for the others that `--yes` would let in with it.
    pub(super) fn refuse_file(
        &self,
        refusal: &Refusal,
        others: &[Refusal],
        gone: Option<GoneFiles>,
    ) -> FailureCause {
        let mut clauses = vec![refusal.problem.clone()];
        clauses.extend(also_confirmed(others));
        // An overwrite would replace the table with its changes.
        if !self.merges {
            clauses.push(overwrite(gone));
        }
        FailureCause::InvalidInput {
            path: refusal.file.clone(),
            detail: clauses.join("; "),
        }
    }

    pub(super) fn refuse_gap(
        &self,
        gap: Gap,
        doubtful: &[Refusal],
        gone: Option<GoneFiles>,
    ) -> FailureCause {
        let problem = match gap {
            Gap::UnknownRows => "it has rows, but no list of the files that they came from, so \
                this load could double them: move the files whose rows it has out of the input, \
                and add --yes once"
                .to_owned(),
            Gap::Overwritten(version) => format!(
                "another tool has overwritten it in version {version}, so it may lack the rows of \
                 loaded files: to go on without loading those again, add --yes"
            ),
            Gap::Restored(version) => format!(
                "version {version} is a RESTORE of another tool, and which files it has taken back \
                 is unknown: to go on without loading those again, add --yes"
            ),
        };
        let mut clauses = vec![problem];
        clauses.extend(also_confirmed(doubtful));
        clauses.push(if self.merges {
            "to merge files again, name them with --reload".to_owned()
        } else {
            overwrite(gone)
        });
        FailureCause::table_protected(self.table, &clauses.join("; "))
    }

    pub(super) fn refuse_overwrite(&self, gone: &GoneFiles) -> FailureCause {
        let reason = format!(
            "--overwrite would lose {}: put them back, or add --yes to drop those rows",
            gone.describe()
        );
        FailureCause::table_protected(self.table, &reason)
    }
}

/// One `--yes` answers all questions, so a message names the files of the others.
fn also_confirmed(doubtful: &[Refusal]) -> Option<String> {
    if doubtful.is_empty() {
        return None;
    }
    let names = doubtful.iter().take(NAMES_MAX);
    let names: Vec<_> = names.map(|refusal| shown(&refusal.file)).collect();
    Some(format!(
        "--yes also loads other files whose rows the table may have, unless you move them out of \
         the input ({}, like {})",
        thousands(doubtful.len() as u64),
        names.join(", ")
    ))
}

fn overwrite(gone: Option<GoneFiles>) -> String {
    match gone {
        Some(gone) => format!("an overwrite would lose {}", gone.describe()),
        None => OVERWRITE.to_owned(),
    }
}

pub(super) fn name_condition(column: &str, whole: &WholeFile) -> String {
    format!("{column} = '{}'", whole.file.display.replace('\'', "''"))
}

/// Lets the condition for a file's old rows match its new ones, if the input spells it otherwise.
fn for_both_names(old: &str, whole: &WholeFile) -> String {
    let new = old
        .split_once(" = '")
        .map(|(column, _)| name_condition(column, whole));
    match new.filter(|new| new != old) {
        Some(new) => format!("{old} or {new}"),
        None => old.to_owned(),
    }
}

/// Quotes a text for a shell, as a person would.
fn shell_word(text: &str) -> String {
    if text
        .chars()
        .all(|letter| letter.is_alphanumeric() || "/._-:=".contains(letter))
    {
        text.to_owned()
    } else if text.contains(['"', '$', '`', '\\', '!']) {
        format!("'{}'", text.replace('\'', r"'\''"))
    } else {
        format!("\"{text}\"")
    }
}
