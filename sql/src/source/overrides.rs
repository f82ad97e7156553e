//! The types that a plan puts in the place of the guessed ones.
//!
//! A column that the query passes on has the type that the written table *declares*. A column whose
//! guess would change a key or a text is read *as written*; `crate::as_written` chooses those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use serde::{Deserialize, Serialize};
use vivat_engine::{EngineError, FileSplit, folders};
use vivat_shared::details::RetypedColumn;
use vivat_shared::reading::TableFormat;

use super::declared::{with_declared, with_declared_texts};
use super::forms::{FieldPath, Form, FormCheck};
use super::tags::as_written;
use super::text::Batches;
use super::{InspectedInput, csv, json};
use crate::types::{leaf_at, replace_leaf, sql_name, with_guess};

/// Why a column is read as written. The later reason wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TextReason {
    /// The query makes a text of it. Where it also passes the column on, that keeps its type.
    Printed,
    /// The table stores it as text.
    Stored,
}

/// What a plan has decided about the columns of one input.
#[derive(Debug, Default)]
pub(super) struct Overrides {
    declared: Vec<Field>,
    /// The declared columns that are texts, but look like numbers.
    pub(super) retyped: Vec<RetypedColumn>,
    written: BTreeMap<FieldPath, (TextReason, Form)>,
    pub(super) for_scans: ScanRules,
}

/// What the scans of a table must know beside its columns.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ScanRules {
    pub(super) checks: Vec<FormCheck>,
    /// The columns from the names of folders that are read as written.
    pub(super) text_folders: BTreeSet<String>,
}

/// What a text says of one of its columns or fields.
#[derive(Debug)]
pub(crate) struct Guess {
    /// Its type, unless it is read as written.
    pub(crate) data_type: DataType,
    /// It includes the earlier loads.
    pub(crate) form: Form,
    /// That of the earlier loads alone.
    pub(crate) earlier: Option<Form>,
    pub(crate) is_written: bool,
}

impl Overrides {
    pub(super) fn declared_names(&self) -> impl Iterator<Item = &String> {
        self.declared.iter().map(Field::name)
    }

    fn with_declared(&self, guessed: &SchemaRef, format: Option<TableFormat>) -> SchemaRef {
        match format {
            _ if self.declared.is_empty() => guessed.clone(),
            Some(TableFormat::Csv | TableFormat::Log) => {
                Arc::new(with_declared(guessed, &self.declared))
            }
            Some(TableFormat::JsonLines) => {
                let declared = self.declared.clone().into();
                Arc::new(Schema::new(with_declared_texts(
                    guessed.fields(),
                    &declared,
                )))
            }
            Some(TableFormat::Parquet | TableFormat::Arrow) | None => guessed.clone(),
        }
    }

    /// Returns the columns with the declared types, and then those that a query sees.
    pub(super) fn apply(&self, guessed: &SchemaRef, format: Option<TableFormat>) -> [SchemaRef; 2] {
        let declared = self.with_declared(guessed, format);
        if self.written.is_empty() {
            return [declared.clone(), declared];
        }
        let mut fields = declared.fields().clone();
        for (path, (reason, form)) in &self.written {
            let Some(guess) = leaf_at(guessed.fields(), path) else {
                continue;
            };
            fields = replace_leaf(&fields, path, &|leaf| {
                if leaf.data_type().is_string() {
                    return leaf.clone();
                }
                let text = as_written(guess, form);
                match reason {
                    TextReason::Printed => with_guess(text, guess.data_type()),
                    TextReason::Stored => text,
                }
            });
        }
        [declared, Arc::new(Schema::new(fields))]
    }
}

impl InspectedInput {
    /// Lets these columns of a text be parsed as their types, whatever their values suggest.
    pub(crate) fn declare(&mut self, columns: Vec<Field>) {
        self.overrides.declared = columns;
        self.apply_overrides();

        let declared = self.found.declared.fields();
        let pairs = self.found.guessed.fields().iter().zip(declared);
        self.overrides.retyped = pairs
            .filter(|(guess, now)| guess.data_type().is_numeric() && now.data_type().is_string())
            .map(|(guess, _)| RetypedColumn {
                name: guess.name().clone(),
            })
            .collect();
    }

    /// Declares a column as text. Returns true if that changes its type.
    pub(crate) fn declare_text(&mut self, column: &str) -> bool {
        let before = self.found.schema.clone();
        let is_parsed = before
            .field_with_name(column)
            .is_ok_and(|field| !field.data_type().is_string());
        if is_parsed {
            let text = Field::new(column, DataType::Utf8, true);
            self.overrides.declared.push(text);
            self.apply_overrides();
        }
        self.found.schema != before
    }

    fn apply_overrides(&mut self) {
        self.found.apply(&self.overrides, self.format);
    }

    /// Returns true if neither the files nor the query's `types` state the type of a column.
    pub(crate) fn has_guessed_type(&self, name: &str) -> bool {
        let is_guessed = if self.found.schema.field_with_name(name).is_ok() {
            self.is_text()
        } else {
            self.has_folder(name)
        };
        let mut declared = self.overrides.declared_names();
        is_guessed && !declared.any(|declared| declared.eq_ignore_ascii_case(name))
    }

    /// Returns `None` if the files state the type. `planned` is the type in the query's plan.
    pub(crate) fn guess(&self, path: &[String], planned: &DataType) -> Option<Guess> {
        if let Some(form) = self.form_of_folders(path) {
            return Some(Guess {
                data_type: planned.clone(),
                form,
                earlier: None,
                is_written: self.overrides.for_scans.text_folders.contains(&path[0]),
            });
        }
        if !self.is_text() {
            return None;
        }
        let earlier = self
            .earlier
            .as_ref()
            .and_then(|earlier| earlier.forms.get(path));
        Some(Guess {
            data_type: leaf_at(self.found.declared.fields(), path)?
                .data_type()
                .clone(),
            form: self.findings.forms.get(path).cloned().unwrap_or_default(),
            earlier: earlier.cloned(),
            is_written: self.overrides.written.contains_key(path),
        })
    }

    /// Returns `None` unless the column comes from folders like `version=1.10`.
    fn form_of_folders(&self, path: &[String]) -> Option<Form> {
        let mut form = Form::default();
        self.for_each_folder(path, &mut |text| form.add(text))
            .then_some(form)
    }

    /// Returns false unless the column comes from folders.
    fn for_each_folder(&self, path: &[String], take: &mut dyn FnMut(&str)) -> bool {
        let [name] = path else {
            return false;
        };
        if self.found.schema.field_with_name(name).is_ok() || !self.has_folder(name) {
            return false;
        }
        for whole in self.files() {
            let value = folders::value(&whole.file.display, name);
            if !value.is_empty() {
                take(&value);
            }
        }
        true
    }

    pub(super) fn has_folder(&self, name: &str) -> bool {
        let paths = self.files().iter().map(|whole| &*whole.file.display);
        !self.is_delta()
            && paths
                .flat_map(folders::names)
                .any(|own| own.eq_ignore_ascii_case(name))
    }

    /// Lets a column or field keep the texts that its files have. Returns true if that is new.
    pub(crate) fn read_as_written(&mut self, path: &[String], reason: TextReason) -> bool {
        if self.form_of_folders(path).is_some() {
            return self
                .overrides
                .for_scans
                .text_folders
                .insert(path[0].clone());
        }
        let written = &mut self.overrides.written;
        if written.get(path).is_some_and(|(known, _)| *known >= reason) {
            return false;
        }
        let form = self.findings.forms.get(path).cloned().unwrap_or_default();
        written.insert(path.to_vec(), (reason, form));
        self.apply_overrides();
        true
    }

    /// Returns the names of the columns that are read as written, with their guessed types in SQL.
    pub(crate) fn written_columns(&self) -> impl Iterator<Item = (String, String)> {
        self.overrides.written.keys().filter_map(|path| {
            let guess = leaf_at(self.found.declared.fields(), path)?.data_type();
            (!guess.is_string()).then(|| (path.join("."), sql_name(guess)))
        })
    }

    /// Replaces what the scans check. Those of a complete table have nothing to check.
    pub(crate) fn check_forms(&mut self, mut checks: Vec<FormCheck>) {
        if self.is_complete() {
            checks.clear();
        }
        self.overrides.for_scans.checks = checks;
    }

    /// Reads all texts of a column or field, on this thread.
    pub(crate) fn for_each_text(
        &self,
        path: &[String],
        take: &mut dyn FnMut(&str),
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), EngineError> {
        if self.for_each_folder(path, take) {
            return Ok(());
        }
        let known = &self.found.schema;
        let column: Fields = known
            .fields()
            .find(&path[0])
            .map(|(_, column)| column.clone())
            .into_iter()
            .collect();
        let as_text = |leaf: &Field| Field::new(leaf.name(), DataType::Utf8, true);
        let needed = Arc::new(Schema::new(replace_leaf(&column, path, &as_text)));
        let mut take_batch = |batch: RecordBatch| {
            for column in batch.columns() {
                for_each_leaf(column, &path[1..], take);
            }
            if is_cancelled() {
                return Err(EngineError::Cancelled);
            }
            Ok(())
        };

        for whole in self.files() {
            let split = FileSplit {
                whole: whole.clone(),
                range: 0..whole.file.bytes,
                may_guess: false,
                reading: self.settings.reading(whole.result, self.format),
            };
            let mut batches = Batches::new(needed.clone(), known.clone(), &split, &mut take_batch);
            batches.options = self.settings.columns.clone();
            if self.format == Some(TableFormat::JsonLines) {
                json::read(&split, &mut batches)?;
            } else {
                csv::read(&split, &mut batches)?;
            }
        }
        Ok(())
    }
}

fn for_each_leaf(values: &ArrayRef, path: &[String], take: &mut dyn FnMut(&str)) {
    if let Some(texts) = values.as_string_opt::<i32>() {
        texts.iter().flatten().for_each(take);
    } else if let Some(lists) = values.as_list_opt::<i32>() {
        for_each_leaf(lists.values(), path, take);
    } else if let [name, rest @ ..] = path
        && let Some(member) = values
            .as_struct_opt()
            .and_then(|all| all.column_by_name(name))
    {
        for_each_leaf(member, rest, take);
    }
}
