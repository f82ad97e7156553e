//! The columns of a Delta table: their types in Arrow, and their names in its files.
//!
//! A table with column mapping stores each field under another name, or under an id, so that it can
//! be renamed or dropped. [`Mapping`] puts the table's names into the footer of each file. All that
//! reads the footer then works as for any Parquet file, also the skipping of row groups.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields};
use delta_kernel::engine::arrow_conversion::TryFromKernel;
use delta_kernel::schema::{DataType as DeltaType, StructField, StructType};
use delta_kernel::table_features::ColumnMappingMode;
use delta_kernel::{KernelError, KernelResult, Snapshot};
use parquet::arrow::ARROW_SCHEMA_META_KEY;
use parquet::basic::ConvertedType;
use parquet::errors::Result;
use parquet::file::metadata::{FileMetaData, ParquetMetaData};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use serde::{Deserialize, Serialize};

/// A column of a table.
pub(super) struct Column {
    pub(super) field: Field,
    pub(super) delta_type: DeltaType,
    /// Its name in the statistics and partition values of the log.
    pub(super) stored_name: String,
    pub(super) is_partition: bool,
}

pub(super) fn of_table(snapshot: &Snapshot) -> KernelResult<Vec<Column>> {
    let table = snapshot.table_configuration();
    let column = |field: &StructField| {
        // Tables of plain Parquet have views in the same places.
        let data_type = match arrow_type(&field.data_type, &field.name)? {
            DataType::Utf8 => DataType::Utf8View,
            DataType::Binary => DataType::BinaryView,
            other => other,
        };
        Ok(Column {
            field: Field::new(&field.name, data_type, true),
            delta_type: field.data_type.clone(),
            stored_name: field.physical_name(table.column_mapping_mode()).to_owned(),
            is_partition: table.logical_partition_columns().contains(&field.name),
        })
    };
    snapshot.schema().fields().map(column).collect()
}

/// Returns a type whose fields may all be null, because older files may lack them.
fn arrow_type(delta_type: &DeltaType, column: &str) -> KernelResult<DataType> {
    let field = |name: &str, inner: &DeltaType| -> KernelResult<Field> {
        Ok(Field::new(name, arrow_type(inner, column)?, true))
    };
    Ok(match delta_type {
        DeltaType::Primitive(_) => DataType::try_from_kernel(delta_type)?,
        DeltaType::Array(list) => DataType::List(field("element", &list.element_type)?.into()),
        DeltaType::Struct(inner) => {
            let fields = inner
                .fields()
                .map(|inner| field(&inner.name, &inner.data_type));
            DataType::Struct(fields.collect::<KernelResult<Fields>>()?)
        }
        DeltaType::Map(map) => {
            let key = field("key", &map.key_type)?.with_nullable(false);
            let pair = DataType::Struct(vec![key, field("value", &map.value_type)?].into());
            DataType::Map(Field::new("key_value", pair, false).into(), false)
        }
        DeltaType::Variant(_) => {
            return Err(KernelError::unsupported(format!(
                "column `{column}` has the type variant"
            )));
        }
        DeltaType::File(_) => {
            return Err(KernelError::unsupported(format!(
                "column `{column}` has the type file"
            )));
        }
    })
}

/// How the files of a table name the fields of a type.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Mapping {
    Leaf,
    Struct(Vec<MappedField>),
    List(Box<Self>),
    /// Its keys and its values.
    Map(Vec<Self>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct MappedField {
    name: String,
    stored_name: String,
    /// `None` if the table maps by name.
    id: Option<i64>,
    inner: Mapping,
}

impl MappedField {
    fn is_stored_as(&self, node: &Type) -> bool {
        let info = node.get_basic_info();
        match self.id {
            Some(id) if info.has_id() => id == i64::from(info.id()),
            Some(_) | None => self.stored_name.eq_ignore_ascii_case(node.name()),
        }
    }
}

impl Mapping {
    pub(super) fn from_snapshot(snapshot: &Snapshot) -> Option<Self> {
        let mode = snapshot.table_configuration().column_mapping_mode();
        (mode != ColumnMappingMode::None).then(|| Self::from_struct(&snapshot.schema(), mode))
    }

    fn from_struct(fields: &StructType, mode: ColumnMappingMode) -> Self {
        let mapped = |field: &StructField| MappedField {
            name: field.name.clone(),
            stored_name: field.physical_name(mode).to_owned(),
            id: field
                .column_mapping_id()
                .filter(|_| mode == ColumnMappingMode::Id),
            inner: Self::from_type(&field.data_type, mode),
        };
        Self::Struct(fields.fields().map(mapped).collect())
    }

    fn from_type(delta_type: &DeltaType, mode: ColumnMappingMode) -> Self {
        let inner = |delta_type| Self::from_type(delta_type, mode);
        match delta_type {
            DeltaType::Primitive(_) | DeltaType::Variant(_) | DeltaType::File(_) => Self::Leaf,
            DeltaType::Struct(fields) => Self::from_struct(fields, mode),
            DeltaType::Array(list) => Self::List(Box::new(inner(&list.element_type))),
            DeltaType::Map(map) => Self::Map(vec![inner(&map.key_type), inner(&map.value_type)]),
        }
    }

    /// Returns the footer of a file with the table's names.
    pub(crate) fn rename(&self, footer: ParquetMetaData) -> Result<ParquetMetaData> {
        let own = footer.file_metadata();
        let root = self.apply(&own.schema_descr().root_schema_ptr())?;
        // The schema that Arrow's writers add has the stored names.
        let entries = own.key_value_metadata().map(|entries| {
            let others = entries
                .iter()
                .filter(|entry| entry.key != ARROW_SCHEMA_META_KEY);
            others.cloned().collect()
        });
        let renamed = FileMetaData::new(
            own.version(),
            own.num_rows(),
            own.created_by().map(str::to_owned),
            entries,
            Arc::new(SchemaDescriptor::new(root)),
            own.column_orders().cloned(),
        );
        Ok(ParquetMetaData::new(
            renamed,
            footer.into_builder().take_row_groups(),
        ))
    }

    /// Renames the fields inside a node of a Parquet schema.
    fn apply(&self, node: &TypePtr) -> Result<TypePtr> {
        match self {
            Self::Leaf => Ok(node.clone()),
            Self::Struct(fields) => map_children(node, |index, child| {
                match fields.iter().find(|field| field.is_stored_as(child)) {
                    Some(field) => with_name(&*field.inner.apply(child)?, &field.name),
                    // A later column may have the name of this dropped one.
                    None => with_name(child, &format!("vivat:dropped:{index}")),
                }
            }),
            Self::List(item) if node.get_basic_info().converted_type() != ConvertedType::LIST => {
                item.apply(node)
            }
            Self::List(item) => map_children(node, |_, repeated| {
                // Old writers repeat the item itself, without a level for its nulls.
                let is_item = repeated.is_primitive()
                    || repeated.get_fields().len() > 1
                    || repeated.name() == "array"
                    || repeated.name() == format!("{}_tuple", node.name());
                if is_item {
                    item.apply(repeated)
                } else {
                    map_children(repeated, |_, child| item.apply(child))
                }
            }),
            Self::Map(pair) => map_children(node, |_, entries| {
                map_children(entries, |index, child| {
                    pair.get(index).unwrap_or(&Self::Leaf).apply(child)
                })
            }),
        }
    }
}

fn map_children(
    node: &TypePtr,
    change: impl Fn(usize, &TypePtr) -> Result<TypePtr>,
) -> Result<TypePtr> {
    let Type::GroupType { basic_info, fields } = node.as_ref() else {
        return Ok(node.clone());
    };
    let fields = fields
        .iter()
        .enumerate()
        .map(|(index, child)| change(index, child));
    Ok(Arc::new(Type::GroupType {
        basic_info: basic_info.clone(),
        fields: fields.collect::<Result<_>>()?,
    }))
}

fn with_name(node: &Type, name: &str) -> Result<TypePtr> {
    let info = node.get_basic_info();
    let logical_type = info.logical_type_ref().cloned();
    let renamed = match node {
        Type::GroupType { fields, .. } => Type::group_type_builder(name)
            .with_repetition(info.repetition())
            .with_converted_type(info.converted_type())
            .with_logical_type(logical_type)
            .with_fields(fields.clone())
            .build(),
        Type::PrimitiveType {
            physical_type,
            type_length,
            scale,
            precision,
            ..
        } => Type::primitive_type_builder(name, *physical_type)
            .with_repetition(info.repetition())
            .with_converted_type(info.converted_type())
            .with_logical_type(logical_type)
            .with_length(*type_length)
            .with_precision(*precision)
            .with_scale(*scale)
            .build(),
    };
    renamed.map(Arc::new)
}
