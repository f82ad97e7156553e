//! Finds the columns and nested fields that `--add-columns` adds to a table.
//!
//! The type of a column without values is only a guess, and a table would keep it. So a column is
//! in no file and in no schema before its first value.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, Fields};

use crate::delta::write::stored_field;
use crate::types::counterpart;

/// Returns those of the query's fields that have a value and are not `known`, with their stored
/// types. A known struct is among them if it has such fields.
pub(super) fn new_fields(own: &Fields, columns: &[ArrayRef], known: &Fields) -> Fields {
    own.iter()
        .zip(columns)
        .filter_map(|(field, values)| {
            let position = counterpart(field.name(), own, known);
            new_field(
                field,
                values,
                position.map(|position| known[position].data_type()),
            )
        })
        .collect()
}

fn new_field(field: &Field, values: &ArrayRef, known: Option<&DataType>) -> Option<Field> {
    if values.logical_null_count() == values.len() {
        return None;
    }
    let inside = match (values.data_type(), known) {
        (DataType::Struct(_), None) => new_members(values, &Fields::empty()),
        (DataType::Struct(_), Some(DataType::Struct(known))) => new_members(values, known),
        (DataType::List(item), None) => new_items(item, values, None),
        (DataType::List(item), Some(DataType::List(known))) => {
            new_items(item, values, Some(known.data_type()))
        }
        _ => None,
    };
    match inside {
        Some(data_type) => Some(Field::new(field.name(), data_type, true)),
        None => known.is_none().then(|| stored_field(field)),
    }
}

fn new_members(structs: &ArrayRef, known: &Fields) -> Option<DataType> {
    let structs = structs.as_struct();
    let fields = new_fields(structs.fields(), structs.columns(), known);
    (!fields.is_empty()).then_some(DataType::Struct(fields))
}

fn new_items(item: &Field, lists: &ArrayRef, known: Option<&DataType>) -> Option<DataType> {
    let item = new_field(item, lists.as_list::<i32>().values(), known)?;
    Some(DataType::List(item.into()))
}
