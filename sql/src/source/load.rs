//! An input as the source of a load: its new files are read as if the loaded ones came before them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::Statistics;
use vivat_engine::scalar::Values;
use vivat_engine::{EngineError, FileSplit, INSPECTED_BYTES, LoadSource, SourceReport, WholeFile};
use vivat_shared::compat::Figures;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::reading::TableFormat;
use vivat_shared::shown::shown;
use xxhash_rust::xxh3::xxh3_64;

use super::forms::FieldPath;
use super::name_sets::Names;
use super::pass::in_parallel;
use super::remembered::Remembered;
use super::{
    Depth, Findings, InspectedInput, Inspection, Piece, PlannedTable, Presence, Selection, Sizes,
    TextTag, json, no_table,
};
use crate::errors::failed;
use crate::types::sql_name;

/// A plan reads so much again to find the file that has changed a type.
const SEARCH_BYTES_MAX: u64 = 64 << 20;
const SEARCH_FILES_MAX: usize = 256;
const SHOWN_NAMES_MAX: usize = 3;
/// How a load leaves behind what is remembered.
pub(crate) const RENAME: &str = "give the input another name in --table, --only-new and the query";

/// A column that is read in another way than in the earlier loads.
pub(crate) struct ChangedColumn {
    pub(crate) before: FieldRef,
    pub(crate) now: FieldRef,
    /// Some of its earlier texts would have other values now.
    pub(crate) changes_notation: bool,
}

impl InspectedInput {
    pub(crate) fn is_source(&self) -> bool {
        self.earlier.is_some()
    }

    /// Begins with what earlier loads have found, if it is their source.
    pub(crate) fn remember(&mut self, source: &LoadSource) -> Result<(), EngineError> {
        if source.name.to_lowercase() != self.name().to_lowercase() {
            return Ok(());
        }
        let earlier = match &source.columns {
            Some(packed) => Remembered::decode(packed).ok_or_else(|| {
                let detail = format!("a newer vivat has recorded its types: use that, or {RENAME}");
                no_table(self.name(), detail)
            })?,
            None => Remembered::default(),
        };
        self.earlier = Some(earlier);
        Ok(())
    }

    /// Refuses a file that has none of the known columns, or cannot be resumed.
    pub(crate) fn check_files(
        &self,
        source: &LoadSource,
        table: &Schema,
    ) -> Result<(), EngineError> {
        let reading = self.settings.reading(None, self.format);
        let can_resume = self.format == Some(TableFormat::JsonLines) && reading.encoding.is_none();
        let mut files = self.files().iter().map(|whole| &whole.file);
        if !can_resume
            && let Some(file) = files.find(|file| source.resumed.contains_key(&file.path))
        {
            let detail = "it has changed since it was loaded: move it out of the input, or name it \
                          with --reload, and all its old rows with --replace-where";
            return Err(no_table(&file.display, detail.to_owned()));
        }

        let sets = &self.findings.name_sets;
        let (mut known, mut others) = (self.earlier_findings().names(), "the loaded files");
        if known.is_empty()
            && let Some((names, file)) = sets.first_like(&names_of(table))
        {
            (known, others) = (names.clone(), file);
        }
        let Some(file) = sets.foreign(known.clone()) else {
            return Ok(());
        };
        let names: Vec<_> = known.into_iter().take(SHOWN_NAMES_MAX).collect();
        let detail = format!(
            "it has none of the columns of {}, like `{}`: correct it, or move it out of the input; \
             to load it as another source, {RENAME}",
            shown(others),
            shown(&names.join("`, `"))
        );
        Err(no_table(file, detail))
    }

    /// Returns a file that lacks a column of other files. JSON has [`Self::find_fields`].
    pub(crate) fn file_without(&self, column: &str) -> Option<&str> {
        let name = column.to_lowercase();
        if self.is_json() || !self.findings.names().contains(&name) {
            return None;
        }
        self.findings.name_sets.without(&name)
    }

    pub(crate) fn is_json(&self) -> bool {
        self.format == Some(TableFormat::JsonLines)
    }

    /// Returns for each file of JSON which of these fields it has.
    pub(crate) fn find_fields(
        &self,
        paths: &[FieldPath],
        inspection: Inspection<'_>,
    ) -> Result<Vec<Vec<Presence>>, EngineError> {
        if let Some(first) = self.files().first() {
            let files = self.files().iter();
            let mut fronts = files.map(|whole| (&whole.file, 0..INSPECTED_BYTES));
            first.opener.announce(&mut fronts);
        }
        let find = |whole: &WholeFile| {
            let split = FileSplit {
                whole: whole.clone(),
                range: 0..whole.file.bytes,
                may_guess: false,
                reading: self.settings.reading(whole.result, self.format),
            };
            json::find_fields(&split, paths, inspection.cancel)
        };
        in_parallel(self.files(), inspection.threads, &find)
            .into_iter()
            .collect()
    }

    /// Returns true if earlier loads have fixed the type of this column, so it can only widen.
    pub(crate) fn has_loaded(&self, column: &str) -> bool {
        let names = self.earlier_findings().names();
        names.contains(&column.to_lowercase())
    }

    fn earlier_findings(&self) -> Findings {
        self.earlier
            .as_ref()
            .map(Remembered::findings)
            .unwrap_or_default()
    }

    /// Adds a column of the table as a key of JSON that has had no value yet. Older ledgers do not
    /// know the keys. Returns false if that is not what the files lack.
    pub(crate) fn expect_key(&mut self, name: &str, table: &Schema) -> Result<bool, EngineError> {
        let (own, name) = (self.findings.names(), name.to_lowercase());
        let is_optional = self.format == Some(TableFormat::JsonLines)
            && !own.contains(&name)
            && !own.is_disjoint(&names_of(table));
        let column = table
            .fields()
            .iter()
            .find(|field| field.name().to_lowercase() == name);
        let Some((column, earlier)) = column.zip(self.earlier.as_mut()).filter(|_| is_optional)
        else {
            return Ok(false);
        };
        earlier.object.add_key(column.name());
        self.findings.object.add_key(column.name());
        self.find_columns()?;
        Ok(true)
    }

    pub(crate) fn changed_columns(&self) -> Result<Vec<ChangedColumn>, EngineError> {
        self.changes(&self.earlier_findings(), &self.findings)
    }

    fn changes(
        &self,
        earlier: &Findings,
        all: &Findings,
    ) -> Result<Vec<ChangedColumn>, EngineError> {
        let (before, now) = (self.columns_from(earlier)?, self.columns_from(all)?);
        let null_keys = earlier.object.null_keys();
        let mut changed = Vec::new();
        // New columns come after the earlier ones.
        for (before, now) in before.schema.fields().iter().zip(now.schema.fields()) {
            let name = before.name();
            let before = &with_first_types(before, now, std::slice::from_ref(name), &null_keys);
            let (had_values, changes_notation) = match earlier.header.values(name) {
                _ if !self.is_text() => (name == now.name(), false),
                Some(values) if self.format != Some(TableFormat::JsonLines) => (
                    values.kind().is_some(),
                    all.header
                        .values(name)
                        .is_some_and(|all| values.changes_notation_in(all)),
                ),
                Some(_) | None => (earlier.object.has_values(name), false),
            };
            if had_values && (changes_notation || value_type(before) != value_type(now)) {
                changed.push(ChangedColumn {
                    before: before.clone(),
                    now: now.clone(),
                    changes_notation,
                });
            }
        }
        Ok(changed)
    }

    /// Returns the file with which a column has changed. It reads the files again, one by one.
    pub(crate) fn changing_file(
        &self,
        column: &ChangedColumn,
        inspection: Inspection<'_>,
    ) -> Result<String, EngineError> {
        let depth = match self.format.filter(|_| self.is_text()) {
            Some(format) => Depth::Values {
                format,
                columns: Selection::from_names([column.now.name()]),
            },
            None => Depth::Sample,
        };
        let pass = self.pass(depth, Vec::new());
        let (earlier, mut all, mut bytes) = (self.earlier_findings(), self.earlier_findings(), 0);
        for (whole, count) in self.files().iter().zip(1..) {
            let display = &whole.file.display;
            bytes += whole.file.bytes;
            if count == self.files().len() {
                return Ok(display.clone());
            }
            if count > SEARCH_FILES_MAX || self.is_text() && bytes > SEARCH_BYTES_MAX {
                return Ok(format!("{display} or a later file"));
            }

            let piece = Piece {
                whole: whole.clone(),
                range: 0..whole.file.bytes,
            };
            all.merge(pass.read(&[piece], inspection)?)?;
            // Stated types that do not unite are a change, too.
            let changes = self.changes(&earlier, &all).ok();
            if changes.is_none_or(|changes| changes.iter().any(|change| change.is_like(column))) {
                return Ok(display.clone());
            }
        }
        Ok(self.name().to_owned())
    }

    /// Returns the table with one column as it was before.
    pub(crate) fn planned_before(
        &self,
        column: &ChangedColumn,
    ) -> Result<PlannedTable, EngineError> {
        let mut fields = self.found.schema.fields().to_vec();
        for field in fields
            .iter_mut()
            .filter(|field| field.name() == column.now.name())
        {
            field.clone_from(&column.before);
        }
        let schema = Arc::new(Schema::new(fields));
        let sizes = Sizes::new(&schema, &Statistics::new_unknown(&schema));
        Ok(PlannedTable {
            sizes: sizes.map_err(|error| no_table(self.name(), error.to_string()))?,
            ..self.planned()?
        })
    }

    /// Returns true if the files themselves have this column.
    pub(crate) fn has_column(&self, name: &str) -> bool {
        names_of(&self.found.schema).contains(name)
    }

    /// Returns what the ledger must keep.
    pub(crate) fn source_report(&self) -> Result<SourceReport, EngineError> {
        let earlier = self.earlier.as_ref();
        let mut folders = earlier
            .map(|earlier| earlier.folders.clone())
            .unwrap_or_default();
        for whole in self.files() {
            super::folders::add_values(&mut folders, &whole.file.display);
        }
        let columns = Remembered::new(&self.findings, folders).encode();

        let types: Vec<_> = self
            .found
            .schema
            .fields()
            .iter()
            .map(|field| {
                let notation = self
                    .findings
                    .header
                    .values(field.name())
                    .and_then(Values::notation);
                format!("{} {} {notation:?}", field.name(), value_type(field))
            })
            .collect();

        let knows_ends = self.is_complete() || self.format != Some(TableFormat::JsonLines);
        let cut_off = Figures(&self.findings.observed.counters).passed_over(PassedOver::CutOff);
        Ok(SourceReport {
            columns: columns.map_err(|error| failed(format!("types cannot be stored: {error}")))?,
            types_hash: xxh3_64(types.join(",").as_bytes()),
            cut_off_files: knows_ends.then_some(cut_off),
            filename_column: None,
        })
    }
}

impl ChangedColumn {
    fn is_like(&self, other: &Self) -> bool {
        self.now.name() == other.now.name()
            && self.changes_notation == other.changes_notation
            && (self.changes_notation || value_type(&self.now) == value_type(&other.now))
    }

    /// Says what it was, and what it is.
    pub(crate) fn describe(&self) -> String {
        if self.changes_notation {
            return "to another notation of numbers or dates".to_owned();
        }
        let [before, now] = [&self.before, &self.now].map(|field| sql_name(&value_type(field)));
        if before == now {
            return format!("within its {now}");
        }
        format!("from {before} to {now}")
    }
}

/// Returns an earlier struct in which the fields that were always null have the types of `now`.
/// Their first values change no row that was loaded.
fn with_first_types(
    before: &FieldRef,
    now: &FieldRef,
    path: &[String],
    null_keys: &[FieldPath],
) -> FieldRef {
    let (DataType::Struct(earlier), DataType::Struct(later)) =
        (before.data_type(), now.data_type())
    else {
        return before.clone();
    };
    let fields = earlier.iter().map(|field| {
        let path = [path, std::slice::from_ref(field.name())].concat();
        match later.find(field.name()) {
            Some((_, later)) if null_keys.contains(&path) => later.clone(),
            Some((_, later)) => with_first_types(field, later, &path, null_keys),
            None => field.clone(),
        }
    });
    Arc::new(Field::clone(before).with_data_type(DataType::Struct(fields.collect())))
}

/// Returns the type with which a query computes. Texts like `$5` have that of their values.
fn value_type(field: &Field) -> DataType {
    let conversion = TextTag::from_field(field).and_then(|tag| tag.conversion());
    conversion.map_or_else(
        || field.data_type().clone(),
        |conversion| conversion.data_type,
    )
}

fn names_of(schema: &Schema) -> Names {
    schema
        .fields()
        .iter()
        .map(|field| field.name().to_lowercase())
        .collect()
}
