//! Makes the columns of an input from what its passes have found.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema, SchemaBuilder, SchemaRef};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Statistics};
use vivat_engine::scalar::Values;
use vivat_engine::{EngineError, WholeFile};
use vivat_shared::details::Observations;
use vivat_shared::reading::TableFormat;
use vivat_shared::table_remark::TableRemark;

use super::names::FILENAME;
use super::overrides::Overrides;
use super::settings::Consumer;
use super::tags::without_values;
use super::{Findings, InspectedInput, Selection, lines, stated};
use crate::types::replace_leaf;

/// How many of the columns that some files lack get a remark. Files may differ in hundreds.
const MISSING_MAX: usize = 3;

/// The columns of a table as a query sees them.
#[derive(Debug)]
pub(super) struct Inferred {
    pub(super) schema: SchemaRef,
    /// Of a text: the columns as its values suggest them, and then with the declared types.
    pub(super) guessed: SchemaRef,
    pub(super) declared: SchemaRef,
    pub(super) statistics: Statistics,
    /// The rows that files state, and the remarks on the columns of a text.
    pub(super) observed: Observations,
}

impl Inferred {
    /// Returns a table of about this many rows, by which joins choose their smaller side.
    pub(super) fn new(columns: Vec<Field>, rows: u64, files: &[WholeFile]) -> Self {
        let schema = Arc::new(Schema::new(columns));
        let about = |count: u64| Precision::Inexact(count.try_into().unwrap_or(usize::MAX));
        let statistics = Statistics::new_unknown(&schema)
            .with_num_rows(about(rows))
            .with_total_byte_size(about(files.iter().map(|whole| whole.file.bytes).sum()));
        Self {
            guessed: schema.clone(),
            declared: schema.clone(),
            schema,
            statistics,
            observed: Observations::default(),
        }
    }

    /// Gives the columns of a text the types that a plan has chosen.
    pub(super) fn apply(&mut self, overrides: &Overrides, format: Option<TableFormat>) {
        if format.is_some_and(|format| !format.is_typed()) {
            [self.declared, self.schema] = overrides.apply(&self.guessed, format);
        }
    }

    /// Adds a column that no file has.
    fn add_absent(&mut self, name: &str) {
        for schema in [&mut self.guessed, &mut self.declared, &mut self.schema] {
            let mut columns = SchemaBuilder::from(schema.as_ref());
            columns.push(Field::new(name, DataType::Utf8, true));
            *schema = Arc::new(columns.finish());
        }
        let unknown = ColumnStatistics::new_unknown();
        self.statistics.column_statistics.push(unknown);
    }
}

impl InspectedInput {
    /// Makes its columns of its findings. In a load, a column that `types` names need not be in any
    /// file yet, as `Op` is not in the full load of DMS.
    pub(super) fn find_columns(&mut self) -> Result<(), EngineError> {
        self.found = self.columns_from(&self.findings)?;
        if !self.is_source() {
            return Ok(());
        }
        for name in &self.settings.columns.clone().texts {
            let lower = name.to_lowercase();
            if !self.files().is_empty()
                && !self.has_column(&lower)
                && !self.has_folder(name)
                && lower != FILENAME
            {
                self.found.add_absent(name);
            }
        }
        Ok(())
    }

    /// Returns the columns that a query would see with these findings.
    pub(super) fn columns_from(&self, findings: &Findings) -> Result<Inferred, EngineError> {
        let mut found = match self.format {
            Some(format) if format.is_typed() => self.stated_columns(findings)?,
            Some(_) => self.inferred_columns(findings),
            None => lines::found(self.files()),
        };
        found.apply(&self.overrides, self.format);
        Ok(found)
    }

    fn stated_columns(&self, findings: &Findings) -> Result<Inferred, EngineError> {
        let united = findings.far_times.apply(findings.footers.columns.unite()?);
        let mut found = stated(united, findings.rows, self.files());
        if self.format == Some(TableFormat::Parquet) {
            let rows = found.statistics.num_rows;
            found.statistics = findings.footers.statistics.finish(&found.schema, rows);
        }
        Ok(found)
    }

    /// Tells the planner of a column without values, and of strings that look like values.
    fn with_hints(&self, field: Field, findings: &Findings) -> Field {
        let is_empty = match findings.header.values(field.name()) {
            Some(values) => values.is_undecided(),
            None => !findings.object.has_values(field.name()),
        };
        // A load takes the type of such a column from its table.
        if is_empty && !self.is_source() {
            without_values(field)
        } else {
            findings.spellings.tagged(field)
        }
    }

    /// Takes the type `text` from the columns and keys that have it only for lack of values, if the
    /// query takes fields of them or chooses between them and others.
    fn without_types(&self, fields: Vec<Field>, findings: &Findings) -> Vec<Field> {
        let names = &self.settings.untyped_names;
        if names.is_empty() {
            return fields;
        }
        let mut paths = findings.object.null_keys();
        for (name, values) in findings.header.columns(&Selection::All) {
            if *values == Values::default() {
                paths.push(vec![name.clone()]);
            }
        }

        let mut fields = Fields::from(fields);
        for path in paths {
            if path
                .last()
                .is_some_and(|name| names.contains(&name.to_lowercase()))
            {
                fields = replace_leaf(&fields, &path, &|leaf| {
                    Field::new(leaf.name(), DataType::Null, true)
                });
            }
        }
        fields.iter().map(|field| Field::clone(field)).collect()
    }

    fn inferred_columns(&self, findings: &Findings) -> Inferred {
        let consumer = self.settings.consumer;
        let mut fields = match consumer {
            _ if self.format == Some(TableFormat::JsonLines) => findings.object.fields(),
            Consumer::Sql => findings.header.tagged_fields(),
            Consumer::Batches | Consumer::Program => findings.header.fields(),
        };
        if consumer == Consumer::Program {
            fields = fields.into_iter().map(without_times).collect();
        }
        if self.settings.has_hints {
            fields = fields
                .into_iter()
                .map(|field| self.with_hints(field, findings))
                .collect();
        }
        let fields = self
            .without_types(fields, findings)
            .into_iter()
            .map(|field| self.settings.columns.field(field));

        let mut found = Inferred::new(fields.collect(), findings.rows, self.files());
        let details = &mut found.observed.details;
        details.extend(findings.header.remark());
        if consumer == Consumer::Sql
            && self.format == Some(TableFormat::Csv)
            && !self.settings.expects_new_columns
        {
            let missing = findings.header.missing();
            if missing.len() > MISSING_MAX {
                details.mark_overflow::<TableRemark>();
            }
            details.extend(missing.into_iter().take(MISSING_MAX));
        }
        found
    }
}

/// Makes texts of dates and times, so that they keep their form and their offset.
pub(super) fn without_times(field: Field) -> Field {
    let inner = |field: &Field| without_times(field.clone());
    let data_type = match field.data_type() {
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|field| inner(field)).collect())
        }
        DataType::List(item) => DataType::List(inner(item).into()),
        time if time.is_temporal() => DataType::Utf8,
        other => other.clone(),
    };
    field.with_data_type(data_type)
}
