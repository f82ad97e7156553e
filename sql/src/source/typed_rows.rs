//! Gives the engine the rows of a typed file as text, for programs that read nothing else.

use std::io;
use std::ops::Range;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use vivat_engine::typed::TypedFile;
use vivat_engine::{RowGroup, ValueKind};

use crate::types::texts::{flat_columns, flattened, texts, write_rows};
use crate::types::{conform, in_microseconds, map_field};

/// The batches of a file, with the types that it stores.
pub(super) type StoredBatches = Box<dyn Iterator<Item = io::Result<RecordBatch>> + Send>;

/// `read` gets the rows to read of each group, and the indices of the needed columns.
pub(super) fn typed_file(
    fields: Fields,
    groups: Vec<RowGroup>,
    read: impl FnOnce(&[Range<u64>], Vec<usize>) -> io::Result<StoredBatches> + 'static,
) -> TypedFile {
    let flat: Vec<_> = fields
        .iter()
        .map(|field| flattened((field.name().clone(), field.data_type(), ()), &|_, _, _| ()))
        .collect();
    let columns = flat
        .iter()
        .flatten()
        .map(|(name, data_type, ())| (name.clone(), kind_of(data_type)));

    TypedFile {
        columns: columns.collect(),
        groups,
        read: Box::new(move |rows, mut needed| {
            let roots: Vec<Vec<bool>> = flat
                .iter()
                .map(|leaves| {
                    needed
                        .split_off(..leaves.len())
                        .unwrap_or_default()
                        .to_vec()
                })
                .collect();
            let indices = (0..roots.len()).filter(|root| roots[*root].contains(&true));
            let mut batches = read(rows, indices.collect())?;
            Ok(Box::new(move |out| match batches.next() {
                Some(batch) => write(&batch?, &fields, &roots, out).map(|()| true),
                None => Ok(false),
            }))
        }),
    }
}

/// `roots` says for each field which of its columns of text are needed.
fn write(
    batch: &RecordBatch,
    fields: &Fields,
    roots: &[Vec<bool>],
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let (mut stored, mut columns) = (batch.columns().iter(), Vec::new());
    for (field, needed) in fields.iter().zip(roots) {
        let Some(root) = needed.contains(&true).then(|| stored.next()).flatten() else {
            columns.extend(needed.iter().map(|_| None));
            continue;
        };
        for (column, is_needed) in flat_columns(&decode(root, field)?).iter().zip(needed) {
            let column = is_needed.then(|| texts(column, false));
            columns.push(column.transpose().map_err(io::Error::other)?);
        }
    }
    write_rows(&columns, batch.num_rows(), out);
    Ok(())
}

/// A text has no unit, so each batch of 96-bit times may get the one that it needs.
fn decode(stored: &ArrayRef, field: &Field) -> io::Result<ArrayRef> {
    let path = field.name();
    conform(stored, field.data_type(), path)
        .or_else(|_| {
            let coarse = map_field(field, path, &mut |_, leaf| in_microseconds(leaf));
            conform(stored, coarse.data_type(), path)
        })
        .map_err(io::Error::other)
}

fn kind_of(data_type: &DataType) -> ValueKind {
    match data_type {
        DataType::Boolean => ValueKind::Boolean,
        DataType::Date32 | DataType::Date64 => ValueKind::Date,
        DataType::Timestamp(..) | DataType::Time32(_) | DataType::Time64(_) => ValueKind::Time,
        other if other.is_integer() => ValueKind::Integer,
        other if other.is_decimal() => ValueKind::Decimal,
        other if other.is_floating() => ValueKind::Float,
        other if other.is_nested() => ValueKind::Json,
        _ => ValueKind::Text,
    }
}
