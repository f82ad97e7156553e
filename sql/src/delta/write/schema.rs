//! Maps the types of a query to those of Delta, and a table's definition to Arrow's columns.

use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema, TimeUnit};
use datafusion::arrow::error::ArrowError;
use delta_kernel::engine::arrow_conversion::{TryFromArrow, TryFromKernel};
use delta_kernel::schema::StructType;
use delta_kernel::snapshot::Snapshot;
use serde_json::Value;
use vivat_engine::table_files::TableDefinition;

use crate::types::{common_decimal, decoded, guessed_type, is_uuid, item_of};

/// The metadata of a column that describes its type, and so is wrong for another one.
const TYPE_METADATA: [&str; 3] = [
    "delta.typeChanges",
    "__CHAR_VARCHAR_TYPE_STRING",
    "__COLLATIONS",
];

/// Returns a column with the nearest type that Delta has. What it has no type for becomes text.
pub(crate) fn stored_field(field: &Field) -> Field {
    let field = &decoded(&Fields::from(vec![field.clone()]))[0];
    let guessed = guessed_type(field);
    let data_type = match guessed.as_ref().unwrap_or(field.data_type()) {
        _ if is_uuid(field) => DataType::Utf8,
        DataType::Struct(fields) if !fields.is_empty() => {
            DataType::Struct(fields.iter().map(|field| stored_field(field)).collect())
        }
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            DataType::List(stored_field(item).into())
        }
        DataType::Map(entries, _) => {
            let entries = stored_field(entries).with_nullable(false);
            DataType::Map(entries.into(), false)
        }
        DataType::UInt8 => DataType::Int16,
        DataType::UInt16 => DataType::Int32,
        // Counts and row numbers have this type, so it does not become a decimal.
        DataType::UInt32 | DataType::UInt64 => DataType::Int64,
        DataType::Float16 => DataType::Float32,
        DataType::Date64 => DataType::Date32,
        DataType::Timestamp(_, zone) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.as_ref().map(|_| "UTC".into()))
        }
        decimal if decimal.is_decimal() => common_decimal(decimal)
            .filter(|common| matches!(common, DataType::Decimal128(..)))
            .unwrap_or(DataType::Utf8),
        binary if binary.is_binary() => DataType::Binary,
        kept @ (DataType::Boolean | DataType::Date32) => kept.clone(),
        number if number.is_numeric() => number.clone(),
        _ => DataType::Utf8,
    };
    Field::new(field.name(), data_type, true)
}

/// Returns the definition of a new table. Its columns have [stored types](stored_field).
pub(crate) fn definition(
    columns: &Schema,
    partition_by: Vec<String>,
) -> Result<TableDefinition, ArrowError> {
    Ok(from_kernel(
        &StructType::try_from_arrow(columns)?,
        partition_by,
    ))
}

/// Gives a new definition what a query cannot say, from the definition that it replaces.
///
/// A column or nested field with the same name keeps its `not null`, its comment and its other
/// metadata. A `void` column stays one if the query, whose columns are `own`, gives it no type.
pub(crate) fn inherit(
    new: &mut TableDefinition,
    own: &Fields,
    replaced: &TableDefinition,
) -> Result<(), ArrowError> {
    let parse = |text| {
        serde_json::from_str::<Value>(text)
            .map_err(|error| ArrowError::SchemaError(error.to_string()))
    };
    let mut schema = parse(&new.schema)?;
    inherit_type(
        &mut schema,
        &DataType::Struct(own.clone()),
        &parse(&replaced.schema)?,
    );
    new.schema = schema.to_string();
    Ok(())
}

fn inherit_type(new: &mut Value, own: &DataType, old: &Value) {
    if own.is_null() && old == "void" {
        new.clone_from(old);
    }
    if !new.is_object() || new["type"] != old["type"] {
        return;
    }

    if let DataType::Struct(own) = own {
        let fields = new["fields"].as_array_mut().into_iter().flatten();
        for (field, own) in fields.zip(own) {
            inherit_field(field, own, &old["fields"]);
        }
    } else if let DataType::Map(entries, _) = own
        && let DataType::Struct(pair) = entries.data_type()
    {
        new["valueContainsNull"].clone_from(&old["valueContainsNull"]);
        for (part, own) in ["keyType", "valueType"].into_iter().zip(pair) {
            inherit_type(&mut new[part], own.data_type(), &old[part]);
        }
    } else if let Some(item) = item_of(own) {
        new["containsNull"].clone_from(&old["containsNull"]);
        inherit_type(
            &mut new["elementType"],
            item.data_type(),
            &old["elementType"],
        );
    }
}

fn inherit_field(new: &mut Value, own: &Field, old_fields: &Value) {
    let name = Some(own.name().to_lowercase());
    let mut old_fields = old_fields.as_array().into_iter().flatten();
    let Some(old) = old_fields.find(|old| old["name"].as_str().map(str::to_lowercase) == name)
    else {
        return;
    };

    inherit_type(&mut new["type"], own.data_type(), &old["type"]);
    new["nullable"].clone_from(&old["nullable"]);
    new["metadata"].clone_from(&old["metadata"]);
    if new["type"] != old["type"]
        && let Some(metadata) = new["metadata"].as_object_mut()
    {
        metadata.retain(|key, _| !TYPE_METADATA.contains(&key.as_str()));
    }
}

pub(super) fn from_snapshot(snapshot: &Snapshot) -> TableDefinition {
    let partition_by = snapshot.table_configuration().logical_partition_columns();
    from_kernel(&snapshot.schema(), partition_by.to_vec())
}

fn from_kernel(schema: &StructType, partition_by: Vec<String>) -> TableDefinition {
    let mut json = serde_json::to_value(schema).expect("a schema has only texts as keys");
    // Definitions are compared as texts.
    json.sort_all_objects();
    TableDefinition {
        schema: json.to_string(),
        partition_by,
    }
}

/// Returns the columns of a table, with those of its partitions.
pub(crate) fn columns(definition: &TableDefinition) -> Result<Schema, ArrowError> {
    let schema: StructType = serde_json::from_str(&definition.schema)
        .map_err(|error| ArrowError::SchemaError(error.to_string()))?;
    Schema::try_from_kernel(&schema)
}
