//! CSV and logs. The engine knows their dialects, and gives rows of text. Files with different
//! columns are united by name.

use std::collections::{BTreeMap, HashMap};

use datafusion::arrow::datatypes::Field;
use serde::{Deserialize, Serialize};
use vivat_engine::scalar::{ColumnType, Notation, TextColumn, Values};
use vivat_engine::{EngineError, FileSplit, Rows};
use vivat_mapreduce::CsvFields;
use vivat_shared::details::Observations;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::table_remark::{TableRemark, Topic};

use super::Selection;
use super::column::Column;
use super::declared::{DeclaredColumn, misfit};
use super::forms::{Form, FormCheck, Forms};
use super::pass::RecordCounter;
use super::spellings::{NumberTexts, Spellings};
use super::tags::{tagged, with_day_order};
use super::text::{Batches, NO_UTF_8};
use super::values::arrow_type;
use crate::source::names::distinct;

fn names_of(header: &[Vec<u8>]) -> Vec<String> {
    let names = header.iter().map(|name| name.trim_ascii());
    distinct(names.map(|name| String::from_utf8_lossy(name).into_owned()))
}

/// The columns of some rows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Header {
    columns: Vec<(String, Values)>,
    /// Positions in `columns`, by names in lower case.
    positions: HashMap<String, usize>,
    /// The name of the first file.
    file: String,
    /// The positions of the columns that some file lacks, each with the first such file.
    missing: BTreeMap<usize, String>,
}

impl Header {
    fn position(&mut self, name: String) -> usize {
        *self
            .positions
            .entry(name.to_lowercase())
            .or_insert_with(|| {
                self.columns.push((name, Values::default()));
                self.columns.len() - 1
            })
    }

    /// Adds the selected values of a split, and tells `seen` of each record. Returns what it has
    /// passed over. It notes the forms of the values only if it gets a place for them.
    pub(super) fn read(
        &mut self,
        split: &FileSplit,
        options: &super::ColumnOptions,
        selection: &Selection,
        seen: &mut RecordCounter<'_>,
        spellings: &mut Spellings,
        mut forms: Option<&mut Forms>,
    ) -> Result<Observations, EngineError> {
        let name = split.whole.file.display.rsplit('/').next();
        name.unwrap_or_default().clone_into(&mut self.file);
        let mut inspector = HeaderInspector {
            header: self,
            selection,
            of_file: Vec::new(),
            notes_forms: forms.is_some(),
            seen,
        };
        let read = options.rows(split, &mut inspector);

        for column in inspector.of_file {
            let (name, values) = &self.columns[column.in_header];
            if arrow_type(values.column_type()).is_numeric() {
                spellings
                    .numbers
                    .insert(name.to_lowercase(), column.numbers);
            }
            if let Some(forms) = &mut forms {
                forms.add(std::slice::from_ref(name), &column.form);
            }
        }
        read
    }

    /// Adds the records that follow.
    pub(super) fn merge(&mut self, later: Self) {
        if self.columns.is_empty() {
            *self = later;
            return;
        }
        if later.columns.is_empty() {
            return;
        }
        for (name, position) in &self.positions {
            if !later.positions.contains_key(name) {
                self.missing
                    .entry(*position)
                    .or_insert_with(|| later.file.clone());
            }
        }

        let known = self.columns.len();
        for (own, (name, values)) in later.columns.into_iter().enumerate() {
            let position = self.position(name);
            self.columns[position].1.merge(&values);
            if let Some(file) = later.missing.get(&own) {
                self.missing.entry(position).or_insert_with(|| file.clone());
            }
        }
        let added = known..self.columns.len();
        self.missing
            .extend(added.map(|position| (position, self.file.clone())));
    }

    /// Adds the records of earlier loads. Their files are not among those that lack a column.
    pub(super) fn prepend(&mut self, earlier: Self) {
        let later = std::mem::replace(self, earlier);
        self.merge(later);
        self.missing.retain(|_, file| !file.is_empty());
    }

    /// Returns what a later load needs. Of a column of plain texts, that is only its type.
    pub(super) fn remembered(&self) -> Self {
        let mut kept = Self::default();
        for (name, values) in &self.columns {
            let is_plain_text = match values.text_column(name) {
                TextColumn::Ordinary => values.stays_text(),
                TextColumn::Doubtful(remark) => remark.topic() == Topic::Blanks,
                TextColumn::Undecided | TextColumn::Readable { .. } => false,
            };
            let position = kept.position(name.clone());
            kept.columns[position].1 = if is_plain_text {
                Values::from_type(ColumnType::Text)
            } else {
                values.clone()
            };
        }
        kept
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Values> {
        self.columns.iter_mut().map(|(_, values)| values)
    }

    pub(super) fn values(&self, name: &str) -> Option<&Values> {
        let position = self.positions.get(&name.to_lowercase())?;
        Some(&self.columns[*position].1)
    }

    /// Takes the values of the columns that were not `read` from a sample.
    pub(super) fn add_unread(&mut self, sample: &Self, read: &Selection) {
        for (name, values) in sample.columns.iter().filter(|(name, _)| !read.has(name)) {
            let position = self.position(name.clone());
            self.columns[position].1.clone_from(values);
        }
    }

    /// Returns the names and the values of some columns.
    pub(super) fn columns(&self, selection: &Selection) -> impl Iterator<Item = &(String, Values)> {
        self.columns.iter().filter(|(name, _)| selection.has(name))
    }

    /// Returns remarks on the columns that only some of the files have.
    pub(super) fn missing(&self) -> Vec<TableRemark> {
        self.missing
            .iter()
            .map(|(position, file)| {
                TableRemark::new(Topic::MissingColumn, &self.columns[*position].0, [file, ""])
            })
            .collect()
    }

    pub(super) fn fields(&self) -> Vec<Field> {
        let columns = self.columns.iter();
        columns
            .map(|(name, values)| Field::new(name, arrow_type(values.column_type()), true))
            .collect()
    }

    /// Returns the fields, with a [`TextTag`](super::TextTag) where texts stand for more.
    pub(super) fn tagged_fields(&self) -> Vec<Field> {
        self.fields()
            .into_iter()
            .zip(&self.columns)
            .map(|(field, (name, values))| {
                let field = tagged(field, values.text_column(name));
                match values.day_order() {
                    Some(notation) => with_day_order(field, notation),
                    None => field,
                }
            })
            .collect()
    }

    /// Returns what the user should know, whatever the query does.
    pub(super) fn remark(&self) -> Option<TableRemark> {
        let (with_points, _) = self
            .columns
            .iter()
            .find(|(_, values)| values.may_have_thousands())?;
        let (with_commas, _) = self.columns.iter().find(|(name, values)| {
            matches!(
                values.text_column(name),
                TextColumn::Readable {
                    notation: Notation::DecimalComma,
                    ..
                }
            )
        })?;
        Some(TableRemark::new(
            Topic::UnclearPoint,
            with_points,
            [with_commas, ""],
        ))
    }
}

struct HeaderInspector<'l, 's> {
    header: &'l mut Header,
    selection: &'l Selection,
    of_file: Vec<InspectedColumn>,
    notes_forms: bool,
    seen: &'l mut RecordCounter<'s>,
}

/// A selected column of one file.
struct InspectedColumn {
    in_file: usize,
    in_header: usize,
    numbers: NumberTexts,
    form: Form,
}

impl Rows for HeaderInspector<'_, '_> {
    fn header(&mut self, header: &[Vec<u8>]) -> Result<(), EngineError> {
        for (own, name) in names_of(header).into_iter().enumerate() {
            let is_selected = self.selection.has(&name);
            let position = self.header.position(name);
            if is_selected {
                self.of_file.push(InspectedColumn {
                    in_file: own,
                    in_header: position,
                    numbers: NumberTexts::default(),
                    form: Form::default(),
                });
            }
        }
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<(), EngineError> {
        for column in &mut self.of_file {
            // Bytes that are not UTF-8 matter only if the query needs their column.
            let text = str::from_utf8(fields.get(column.in_file)).unwrap_or("\u{FFFD}");
            let values = &mut self.header.columns[column.in_header].1;
            values.add(text);
            if !values.stays_text() {
                column.numbers.add(text);
            }
            if self.notes_forms && !text.is_empty() {
                column.form.add(text);
            }
        }
        self.seen.record(offset)
    }

    fn has_enough(&self) -> bool {
        self.seen.has_enough()
    }
}

pub(super) fn read(
    split: &FileSplit,
    batches: &mut Batches<'_>,
) -> Result<Observations, EngineError> {
    read_as(split, batches, false)
}

/// With `is_lossy`, bytes that are not UTF-8 are replaced and counted.
pub(super) fn read_as(
    split: &FileSplit,
    batches: &mut Batches<'_>,
    is_lossy: bool,
) -> Result<Observations, EngineError> {
    let fields = batches.schema.fields().iter();
    let columns = fields.map(|field| (AnyColumn::new(field), None));
    let mut reader = Reader {
        columns: columns.collect(),
        checked: Vec::new(),
        split,
        batches,
        replaced: is_lossy.then_some(0),
    };
    let mut passed_over = reader.batches.options.clone().rows(split, &mut reader)?;
    let replaced = reader.replaced.filter(|count| *count > 0);
    passed_over
        .counters
        .extend(replaced.map(|count| (PassedOver::NoUtf8.counter().to_owned(), count)));
    reader.send().map(|()| passed_over)
}

enum AnyColumn {
    Guessed(Column),
    Declared(DeclaredColumn),
}

impl AnyColumn {
    fn new(field: &Field) -> Self {
        match DeclaredColumn::from_field(field) {
            Some(column) => Self::Declared(column),
            None => Self::Guessed(Column::new(field.data_type().clone())),
        }
    }
}

struct Reader<'r, 'b> {
    /// The needed columns, and where the file has each of them.
    columns: Vec<(AnyColumn, Option<usize>)>,
    /// The checks of the file's columns, each with its position there.
    checked: Vec<(FormCheck, usize)>,
    split: &'r FileSplit,
    batches: &'r mut Batches<'b>,
    /// How many fields were not UTF-8, if that is allowed.
    replaced: Option<u64>,
}

impl Reader<'_, '_> {
    fn send(&mut self) -> Result<(), EngineError> {
        let columns = self.columns.iter_mut().map(|(column, _)| match column {
            AnyColumn::Guessed(column) => column.finish(),
            AnyColumn::Declared(column) => column.finish(),
        });
        self.batches.send(columns.collect())
    }
}

impl Rows for Reader<'_, '_> {
    fn header(&mut self, header: &[Vec<u8>]) -> Result<(), EngineError> {
        let names: HashMap<String, usize> = names_of(header)
            .into_iter()
            .map(|name| name.to_lowercase())
            .zip(0..)
            .collect();
        for ((_, position), field) in self.columns.iter_mut().zip(self.batches.schema.fields()) {
            *position = names.get(&field.name().to_lowercase()).copied();
        }
        let checks = self.batches.checks.iter();
        self.checked = checks
            .filter_map(|check| Some((check.clone(), *names.get(&check.path[0].to_lowercase())?)))
            .collect();
        Ok(())
    }

    fn row(&mut self, fields: CsvFields<'_>, offset: u64) -> Result<(), EngineError> {
        for (check, position) in &self.checked {
            let field = fields.get(*position);
            if !field.is_empty()
                && let Err(error) = check.check(field)
            {
                return Err(self.batches.unexpected(&error));
            }
        }

        let mut bytes = 0;
        for (number, (column, position)) in self.columns.iter_mut().enumerate() {
            let field = position.map_or(&[][..], |position| fields.get(position));
            bytes += field.len();
            let planned = || self.batches.schema.field(number);
            match column {
                AnyColumn::Declared(column) => {
                    if !column.add_field(field) {
                        let (planned, text) = (planned(), String::from_utf8_lossy(field));
                        let detail = misfit(planned.name(), &text, planned.data_type());
                        return Err(self.split.bad_row(offset, detail));
                    }
                }
                AnyColumn::Guessed(column) => {
                    if !column.add_field(field) {
                        let Some(replaced) = &mut self.replaced else {
                            let detail = format!("column `{}` {NO_UTF_8}", planned().name());
                            return Err(self.split.bad_row(offset, detail));
                        };
                        *replaced += 1;
                        column.add_field(String::from_utf8_lossy(field).as_bytes());
                    }
                }
            }
        }
        if self.batches.count(offset, bytes) {
            self.send()
        } else {
            Ok(())
        }
    }
}
