//! The columns that come from the paths of files: folders like `year=2025`, and the file's name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, RecordBatch, RecordBatchOptions, StringArray, UInt32Array,
};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::row::{RowConverter, SortField};
use vivat_engine::folders;
use vivat_engine::scalar::Values;

use super::column::Column;
use super::values::arrow_type;
use super::{FILE, PlannedTable};
use crate::source::names::FILENAME;

/// The columns that a table has only if a query needs them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extra {
    None,
    /// The name of each row's file.
    Filename,
    /// [`FILE`] and [`ROW`](super::ROW).
    Positions,
}

/// What the values of folders have been, by the names of their columns.
pub(super) type FolderValues = BTreeMap<String, Values>;

pub(super) fn add_values(known: &mut FolderValues, path: &str) {
    for name in folders::names(path) {
        let values = known.entry(name.to_owned()).or_default();
        values.add(&folders::value(path, name));
    }
}

/// Returns the columns, with a row for each file. A column of the files themselves wins. If a log
/// states the `partitions`, the names of folders mean nothing.
pub(super) fn columns(
    table: &PlannedTable,
    partitions: Option<&RecordBatch>,
    own: &Schema,
    extra: Extra,
) -> Result<RecordBatch, ArrowError> {
    let files = &table.files;
    let paths = || files.iter().map(|planned| planned.file.display.as_str());
    let mut columns: Vec<(&str, ArrayRef)> = Vec::new();
    let is_new = |name: &str, columns: &[(&str, ArrayRef)]| {
        let own = own.fields().iter().map(|field| field.name().as_str());
        let mut taken = own.chain(columns.iter().map(|(name, _)| *name));
        !taken.any(|taken| taken.eq_ignore_ascii_case(name))
    };
    if let Some(stated) = partitions {
        let names = stated
            .schema_ref()
            .fields()
            .iter()
            .map(|field| field.name().as_str());
        columns.extend(names.zip(stated.columns().iter().cloned()));
    } else {
        for name in paths().flat_map(folders::names) {
            if is_new(name, &columns) {
                columns.push((name, column(name, paths(), table)?));
            }
        }
    }
    if extra == Extra::Filename && is_new(FILENAME, &columns) {
        columns.push((FILENAME, Arc::new(StringArray::from_iter_values(paths()))));
    }
    if extra == Extra::Positions {
        let numbers = (0..).take(files.len());
        columns.push((FILE, Arc::new(UInt32Array::from_iter_values(numbers))));
    }
    let fields = columns
        .iter()
        .map(|(name, array)| Field::new(*name, array.data_type().clone(), true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let arrays = columns.into_iter().map(|(_, array)| array).collect();
    let rows = RecordBatchOptions::new().with_row_count(Some(files.len()));
    RecordBatch::try_new_with_options(schema, arrays, &rows)
}

fn column<'p>(
    name: &str,
    paths: impl Iterator<Item = &'p str>,
    table: &PlannedTable,
) -> Result<ArrayRef, ArrowError> {
    let texts: Vec<_> = paths.map(|path| folders::value(path, name)).collect();
    if table.rules.text_folders.contains(name) {
        return parse(&texts, DataType::Utf8);
    }
    let mut values = table.earlier_folders.get(name).cloned().unwrap_or_default();
    texts.iter().for_each(|text| values.add(text));
    let typed = parse(&texts, arrow_type(values.column_type()))?;
    if are_labels(&texts, &typed)? {
        return parse(&texts, DataType::Utf8);
    }
    Ok(typed)
}

fn parse(texts: &[Cow<'_, str>], data_type: DataType) -> Result<ArrayRef, ArrowError> {
    let mut column = Column::new(data_type);
    for text in texts {
        column.add_field(text.as_bytes());
    }
    column.finish()
}

/// Returns true if the texts only look like values of this type, as the versions 1.1 and 1.10 do.
fn are_labels(texts: &[Cow<'_, str>], typed: &ArrayRef) -> Result<bool, ArrowError> {
    let values = RowConverter::new(vec![SortField::new(typed.data_type().clone())])?
        .convert_columns(std::slice::from_ref(typed))?;
    let present = (0..texts.len()).filter(|row| typed.is_valid(*row));
    let spellings: HashSet<&str> = present.clone().map(|row| &*texts[row]).collect();
    let distinct: HashSet<_> = present.map(|row| values.row(row)).collect();
    if distinct.len() < spellings.len() {
        return Ok(true);
    }

    // Decimals are written with equally many places, and floats without needless zeros.
    let fractions = spellings
        .iter()
        .filter_map(|text| Some(text.split_once('.')?.1));
    let places: HashSet<usize> = fractions.clone().map(str::len).collect();
    let has_needless_zero = fractions
        .into_iter()
        .any(|digits| digits.len() > 1 && digits.ends_with('0'));
    Ok(typed.data_type().is_decimal() && places.len() > 1 && has_needless_zero)
}
