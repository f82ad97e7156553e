//! Keeps the columns and fields of the type `void` out of the files of a Delta table, as the
//! protocol demands. Readers fill them with nulls.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema};
use datafusion::common::Result;

use super::Unwritable;
use super::exact::cast_exact;

/// Removes the void fields, unless there are no others: Parquet has no group without a field.
pub(super) fn leave_out<T>(fields: &mut Vec<T>, is_void: impl Fn(&T) -> bool) {
    if !fields.iter().all(&is_void) {
        fields.retain(|field| !is_void(field));
    }
}

/// Returns the fields without the void ones, at any depth.
pub(super) fn stored_fields(fields: &Fields) -> Fields {
    let mut stored: Vec<FieldRef> = fields.iter().map(stored_field).collect();
    leave_out(&mut stored, |field| field.data_type().is_null());
    stored.into()
}

fn stored_field(field: &FieldRef) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::Struct(members) => DataType::Struct(stored_fields(members)),
        DataType::List(item) => DataType::List(stored_field(item)),
        DataType::Map(entries, is_sorted) if let DataType::Struct(pair) = entries.data_type() => {
            let pair = DataType::Struct(pair.iter().map(stored_field).collect());
            DataType::Map(
                Field::clone(entries).with_data_type(pair).into(),
                *is_sorted,
            )
        }
        _ => return field.clone(),
    };
    Field::clone(field).with_data_type(data_type).into()
}

/// Takes the void fields out of nested columns. `stored` has a field for each column of the rows.
pub(super) fn stored_rows(mut rows: RecordBatch, stored: &Fields) -> Result<RecordBatch> {
    for (position, field) in stored.iter().enumerate() {
        if field.data_type().is_nested() && field.data_type() != rows.column(position).data_type() {
            let (schema, mut columns, _) = rows.into_parts();
            let mut fields = schema.fields().to_vec();
            columns[position] =
                cast_exact(&columns[position], &fields[position], field).map_err(Unwritable)?;
            fields[position] = field.clone();
            rows = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?;
        }
    }
    Ok(rows)
}
