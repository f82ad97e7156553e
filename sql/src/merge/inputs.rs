//! Finds the files of changes that lack a column or a field.
//!
//! A query reads such a column as null if another file has it, also one of an earlier load. The
//! merge would then erase the values of that column in all rows that it replaces.

use std::collections::HashMap;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::is_not_null;
use datafusion::arrow::datatypes::{Fields, Schema};
use datafusion::common::Result;
use datafusion::common::utils::quote_identifier;
use vivat_engine::EngineError;
use vivat_shared::shown::shown;

use super::newest::VersionOrder;
use super::{Merge, RowId};
use crate::as_written::required_sources;
use crate::lineage::passed_on;
use crate::plan::logical::Logical;
use crate::source::{FieldPath, InspectedInput, Inspection, Presence, no_table};
use crate::types::counterpart;

/// The first file that lacks a column, by the names of its input and of that column.
pub(crate) struct LackingFiles(HashMap<(String, String), String>);

/// A column of the query that is null where an input lacks a field.
struct Need {
    column: String,
    /// The column's position in the query, if the table lacks it.
    new_column: Option<usize>,
    path: FieldPath,
}

/// Files that lack the same fields. They do no harm if they have only deletes.
pub(crate) struct Suspects {
    /// Their numbers in their input.
    pub(crate) files: Vec<usize>,
    /// The query's columns for those fields, if the table lacks them. Then only other files of this
    /// job have values to lose, and changes from before the first such value do no harm either.
    pub(crate) new_columns: Vec<usize>,
    /// What is wrong with each file.
    pub(crate) detail: String,
}

impl LackingFiles {
    /// Must be called before more than the samples is read, while the query may have no plan yet.
    pub(crate) fn from_samples(inputs: &[InspectedInput]) -> Self {
        let mut files = HashMap::new();
        for input in inputs {
            for (column, file) in input.lacking_files() {
                let key = (input.name().to_owned(), column.to_lowercase());
                files.insert(key, file.to_owned());
            }
        }
        Self(files)
    }

    /// Refuses a file whose header lacks a column of the table. Returns the other files in doubt.
    pub(crate) fn check(
        &self,
        input: &InspectedInput,
        logical: &Logical,
        table: &Schema,
        merge: &Merge,
        inspection: Inspection<'_>,
    ) -> Result<Vec<Suspects>, EngineError> {
        let mut needs = needs(input, logical, table, merge);
        if input.is_json() {
            // It is usual that only deletes have the field that tells them, and a change without a
            // key or a version gets its own error.
            needs.retain(|need| {
                !input.has_named_type(&need.path[0])
                    && !merge.tests_for_deletes(&need.column)
                    && merge.keys.compared().index_of(&need.column).is_err()
            });
            return suspects_in_json(input, &needs, inspection);
        }

        let plain = passed_on(logical.query(), table);
        let mut suspects = Vec::new();
        for need in &needs {
            let name = &need.path[0];
            let Some(file) = self.0.get(&(input.name().to_owned(), name.to_lowercase())) else {
                continue;
            };
            // A full load has no column that tells deletes. The query shows that it expects that.
            let is_plain = plain.iter().any(|(_, column)| column.name() == name);
            if !is_plain && merge.tests_for_deletes(&need.column) {
                continue;
            }
            let problem = format!("it lacks the column `{}`", shown(name));
            if need.new_column.is_none() {
                return Err(no_table(file, need.detail(&problem)));
            }
            // A column that begins in a later file is simply new.
            let mut files = input.files().iter();
            if let Some(number @ 1..) = files.position(|whole| whole.file.display == *file) {
                need.add_to(&mut suspects, vec![number], &problem);
            }
        }
        Ok(suspects)
    }
}

fn needs(input: &InspectedInput, logical: &Logical, table: &Schema, merge: &Merge) -> Vec<Need> {
    let mut needs = Vec::new();
    for (position, name) in logical.names().iter().enumerate() {
        let stored = counterpart(name, &Fields::empty(), table.fields());
        // Without `--newest-by`, no change replaces another one of the same job.
        if stored.is_none() && merge.keys.newest.is_empty() {
            continue;
        }
        for source in required_sources(logical.query(), position) {
            if source.input == input.name() && input.has_column(&source.path[0].to_lowercase()) {
                needs.push(Need {
                    column: stored.map_or(name, |own| table.field(own).name()).clone(),
                    path: source.path,
                    new_column: stored.is_none().then_some(position),
                });
            }
        }
    }
    needs
}

fn suspects_in_json(
    input: &InspectedInput,
    needs: &[Need],
    inspection: Inspection<'_>,
) -> Result<Vec<Suspects>, EngineError> {
    let is_only_file = input.files().len() < 2;
    if needs
        .iter()
        .all(|need| need.new_column.is_some() && is_only_file)
    {
        return Ok(Vec::new());
    }
    let paths: Vec<_> = needs.iter().map(|need| need.path.clone()).collect();
    let fields_of_files = input.find_fields(&paths, inspection)?;

    let mut suspects = Vec::new();
    for (position, need) in needs.iter().enumerate() {
        let files: Vec<_> = fields_of_files
            .iter()
            .map(|fields| fields[position])
            .enumerate()
            .skip_while(|(_, field)| need.new_column.is_some() && *field != Presence::Present)
            .filter(|(_, field)| *field == Presence::Absent)
            .map(|(file, _)| file)
            .collect();
        if !files.is_empty() {
            let problem = format!("no record has the field `{}`", shown(&need.path.join(".")));
            need.add_to(&mut suspects, files, &problem);
        }
    }
    Ok(suspects)
}

impl Need {
    /// Adds the files that lack its field.
    fn add_to(&self, all: &mut Vec<Suspects>, files: Vec<usize>, problem: &str) {
        let alike = all.iter_mut().find(|known| {
            known.files == files && known.new_columns.is_empty() == self.new_column.is_none()
        });
        match alike {
            Some(known) => known.new_columns.extend(self.new_column),
            None => all.push(Suspects {
                files,
                new_columns: self.new_column.into_iter().collect(),
                detail: self.detail(problem),
            }),
        }
    }

    fn detail(&self, problem: &str) -> String {
        let names: Vec<_> = self
            .path
            .iter()
            .map(|name| quote_identifier(name))
            .collect();
        format!(
            "{problem}, and --merge-on replaces whole rows: correct the file; to erase the old \
             values, select `coalesce({}, null) as {}`, after a `*` within `replace (...)`",
            shown(&names.join(".")),
            shown(&quote_identifier(&self.column))
        )
    }
}

impl Merge {
    /// Lowers `oldest` to the version of each change that has a value in one of these columns.
    pub(crate) fn find_oldest_value(
        &self,
        changes: &RecordBatch,
        columns: &[usize],
        oldest: &mut Option<Vec<u8>>,
    ) -> Result<()> {
        let order = VersionOrder::new(&self.keys.newest)?;
        let keys = self.keys_of_changes(changes, RowId::default())?;
        let versions = order.versions(keys.newest())?;
        let mut version = Vec::new();
        for column in columns {
            for row in is_not_null(changes.column(*column))?.values().set_indices() {
                versions.encode(row, &mut version);
                let known = oldest.get_or_insert_with(|| version.clone());
                if order.compare(known, &version)?.is_gt() {
                    known.clone_from(&version);
                }
            }
        }
        Ok(())
    }

    /// Returns true if some change is no delete, and would replace a row of the version `oldest`.
    /// Without a version, any row counts.
    pub(crate) fn may_replace(&self, changes: &RecordBatch, oldest: Option<&[u8]>) -> Result<bool> {
        let Some(oldest) = oldest else {
            return Ok(self.find_deletes(changes)?.false_count() > 0);
        };
        let order = VersionOrder::new(&self.keys.newest)?;
        let keys = self.keys_of_changes(changes, RowId::default())?;
        let versions = order.versions(keys.newest())?;
        let mut version = Vec::new();
        for row in (!keys.deletes().values()).set_indices() {
            versions.encode(row, &mut version);
            if order.compare(oldest, &version)?.is_le() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
