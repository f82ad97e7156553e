//! The columns that come from the paths of files: folders like `year=2025`, and the file's name.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, RecordBatch, RecordBatchOptions, StringArray, UInt32Array,
};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::arrow::error::ArrowError;
use vivat_engine::folders;
use vivat_engine::scalar::Values;

use super::column::Column;
use super::values::arrow_type;
use super::{FILE, PlannedFile};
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

/// Returns the columns, with a row for each file. A column of the files themselves wins. If a log
/// states the `partitions`, the names of folders mean nothing.
pub(super) fn columns(
    files: &[PlannedFile],
    partitions: Option<&RecordBatch>,
    own: &Schema,
    extra: Extra,
) -> Result<RecordBatch, ArrowError> {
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
                columns.push((name, column(name, paths())?));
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

fn column<'p>(name: &str, paths: impl Iterator<Item = &'p str>) -> Result<ArrayRef, ArrowError> {
    let texts: Vec<_> = paths.map(|path| folders::value(path, name)).collect();
    let mut values = Values::default();
    texts.iter().for_each(|text| values.add(text));
    let mut column = Column::new(arrow_type(values.column_type()));
    for text in &texts {
        column.add_field(text.as_bytes());
    }
    column.finish()
}
