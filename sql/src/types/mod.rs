//! The types of columns, between files, tables and results. `unite` finds the type that holds the
//! values of all files, and `conform` gives values a type without changing one of them.

mod conform;
mod guess;
pub(crate) mod ipc;
mod stored;
pub(crate) mod texts;
mod unite;

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, TimeUnit};
use parquet::errors::ParquetError;
use parquet::schema::types::{Type, TypePtr};

pub(crate) use self::conform::{conform, strict_cast};
pub(crate) use self::guess::{guessed_type, with_guess};
pub(crate) use self::stored::{STORED_BYTES, infinity};
pub(crate) use self::unite::{FileColumns, common_decimal, counterpart};

/// The entry in a field's metadata that makes its bytes a UUID.
pub(crate) const UUID: (&str, &str) = ("ARROW:extension:name", "arrow.uuid");
pub(crate) const UUID_BYTES: i32 = 16;

pub(crate) fn is_uuid(field: &Field) -> bool {
    *field.data_type() == DataType::FixedSizeBinary(UUID_BYTES)
        && field.extension_type_name() == Some(UUID.1)
}

/// Copies the texts of a column of views, so that it does not keep those of other rows in memory.
pub(crate) fn with_own_texts(column: ArrayRef) -> ArrayRef {
    match column.data_type() {
        DataType::Utf8View => Arc::new(column.as_string_view().gc()),
        DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
        _ => column,
    }
}

/// Returns a field of nanoseconds as one of microseconds, and any other as it is.
pub(crate) fn in_microseconds(leaf: Field) -> Field {
    let coarse = match leaf.data_type() {
        DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        DataType::Time64(_) => DataType::Time64(TimeUnit::Microsecond),
        _ => return leaf,
    };
    leaf.with_data_type(coarse)
}

/// Returns the items of a list, or the entries of a map.
pub(crate) fn item_of(data_type: &DataType) -> Option<&FieldRef> {
    match data_type {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::ListView(item)
        | DataType::LargeListView(item)
        | DataType::Map(item, _) => Some(item),
        _ => None,
    }
}

/// Returns true if the type, or one inside its structs, lists and maps, passes the test.
pub(crate) fn contains(data_type: &DataType, test: fn(&DataType) -> bool) -> bool {
    let inside = |field: &FieldRef| contains(field.data_type(), test);
    test(data_type)
        || item_of(data_type).is_some_and(inside)
        || matches!(data_type, DataType::Struct(fields) if fields.iter().any(inside))
}

/// Returns a type as a cast spells it, or the kind of a nested one.
pub(crate) fn sql_name(data_type: &DataType) -> String {
    let name = match data_type {
        DataType::Int8 => "tinyint",
        DataType::Int16 => "smallint",
        DataType::Int32 => "int",
        DataType::Int64 => "bigint",
        DataType::Float32 => "real",
        DataType::Float64 => "double",
        DataType::Decimal128(digits, places) => return format!("decimal({digits},{places})"),
        DataType::Date32 => "date",
        DataType::Timestamp(_, None) => "timestamp",
        DataType::Timestamp(_, Some(_)) => "timestamptz",
        DataType::Struct(_) => "struct",
        DataType::Map(..) => "map",
        text if text.is_string() => "text",
        binary if binary.is_binary() => "blob",
        list if item_of(list).is_some() => "list",
        other => return other.to_string().to_lowercase(),
    };
    name.to_owned()
}

/// Returns the name of a field for messages, like `user.name`. The items of a list have its path.
pub(crate) fn path_to(outer: &str, name: &str) -> String {
    if outer.is_empty() {
        name.to_owned()
    } else {
        format!("{outer}.{name}")
    }
}

/// Returns the field that some names lead to, through structs and lists. Of a list, it returns the
/// items.
pub(crate) fn leaf_at<'f>(fields: &'f Fields, path: &[String]) -> Option<&'f Field> {
    let (name, rest) = path.split_first()?;
    leaf_within(&fields[counterpart(name, &Fields::empty(), fields)?], rest)
}

/// Does the same for the names that follow a field's own.
pub(crate) fn leaf_within<'f>(field: &'f Field, path: &[String]) -> Option<&'f Field> {
    match field.data_type() {
        DataType::List(item) => leaf_within(item, path),
        DataType::Struct(fields) if !path.is_empty() => leaf_at(fields, path),
        _ => path.is_empty().then_some(field),
    }
}

/// Returns the paths to all values within a column that are neither structs nor lists.
pub(crate) fn leaf_paths(data_type: &DataType) -> Vec<Vec<String>> {
    match data_type {
        DataType::List(item) => leaf_paths(item.data_type()),
        DataType::Struct(fields) => fields
            .iter()
            .flat_map(|field| {
                let within = leaf_paths(field.data_type()).into_iter();
                within.map(|path| [vec![field.name().clone()], path].concat())
            })
            .collect(),
        _ => vec![Vec::new()],
    }
}

/// Returns the fields, with another one in the place of that which [`leaf_at`] finds.
pub(crate) fn replace_leaf(
    fields: &Fields,
    path: &[String],
    change: &dyn Fn(&Field) -> Field,
) -> Fields {
    fn within(field: &Field, path: &[String], change: &dyn Fn(&Field) -> Field) -> Field {
        let data_type = match field.data_type() {
            DataType::List(item) => DataType::List(within(item, path, change).into()),
            DataType::Struct(fields) => DataType::Struct(replace_leaf(fields, path, change)),
            _ => return change(field).with_name(field.name()),
        };
        field.clone().with_data_type(data_type)
    }

    let mut all = fields.to_vec();
    if let [name, rest @ ..] = path
        && let Some(position) = counterpart(name, &Fields::empty(), fields)
    {
        all[position] = within(&fields[position], rest, change).into();
    }
    all.into()
}

/// Gets the path of a field that holds no others, and replaces the field.
pub(crate) type ChangeLeaf<'c> = dyn FnMut(&str, Field) -> Field + 'c;

/// Changes the leaves of some columns, in the order in which Parquet stores them.
///
/// The result has no dictionaries, runs or views of lists. They only encode values, and the keys
/// of one file's dictionary may be too narrow for a whole table.
pub(crate) fn map_leaves(fields: &Fields, change: &mut ChangeLeaf<'_>) -> Fields {
    fields
        .iter()
        .map(|field| map_field(field, field.name(), change))
        .collect()
}

/// Does what [`map_leaves`] does, to one field.
pub(crate) fn map_field(field: &Field, path: &str, change: &mut ChangeLeaf<'_>) -> Field {
    let with_type = |data_type: DataType| {
        Field::new(field.name(), data_type, field.is_nullable())
            .with_metadata(field.metadata().clone())
    };
    let mut inner = |item: &Field| Arc::new(map_field(item, path, change));

    with_type(match field.data_type() {
        DataType::Dictionary(_, values) => {
            return map_field(&with_type(DataType::clone(values)), path, change);
        }
        DataType::RunEndEncoded(_, values) => {
            return map_field(&with_type(values.data_type().clone()), path, change);
        }
        DataType::List(item) | DataType::ListView(item) => DataType::List(inner(item)),
        DataType::LargeList(item) | DataType::LargeListView(item) => {
            DataType::LargeList(inner(item))
        }
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(inner(item), *size),
        DataType::Map(entries, is_sorted) => DataType::Map(inner(entries), *is_sorted),
        DataType::Struct(fields) if !fields.is_empty() => DataType::Struct(
            fields
                .iter()
                .map(|field| map_field(field, &path_to(path, field.name()), change))
                .collect(),
        ),
        _ => return change(path, field.clone()),
    })
}

/// Returns the columns without the encodings that [`map_leaves`] removes.
pub(crate) fn decoded(fields: &Fields) -> Fields {
    map_leaves(fields, &mut |_, leaf| leaf)
}

/// Changes the leaves of a Parquet schema, in their order.
pub(crate) fn map_parquet_leaves(
    node: &Type,
    change: &mut dyn FnMut(&Type) -> Result<Type, ParquetError>,
) -> Result<TypePtr, ParquetError> {
    let Type::GroupType { basic_info, fields } = node else {
        return change(node).map(Arc::new);
    };
    let fields = fields.iter().map(|field| map_parquet_leaves(field, change));
    Ok(Arc::new(Type::GroupType {
        basic_info: basic_info.clone(),
        fields: fields.collect::<Result<_, _>>()?,
    }))
}
