//! Reads the footers of Parquet files as their writers meant them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Fields, IntervalUnit, Schema, TimeUnit};
use parquet::arrow::{ARROW_SCHEMA_META_KEY, encode_arrow_schema, parquet_to_arrow_schema};
use parquet::basic::{ConvertedType, LogicalType, Type as PhysicalType};
use parquet::errors::Result;
use parquet::file::metadata::{FileMetaData, KeyValue, ParquetMetaData};
use parquet::schema::types::{SchemaDescriptor, Type};

use crate::types::{STORED_BYTES, UUID, map_leaves, map_parquet_leaves};

/// In the metadata of a file's first column: the name of the file. With it the schema never equals
/// the table's, so DataFusion always calls the adapter.
pub(super) const DISPLAY: &str = "vivat:display";

/// Returns the footer from which the library decodes a file without loss.
///
/// - `INT96` and `INTERVAL` are plain bytes, which `conform` decodes.
/// - No column is a dictionary, whose keys may be too narrow for several row groups.
/// - It has the number of rows, which some writers leave 0.
pub(super) fn for_decoder(footer: ParquetMetaData, display: &str) -> Result<Arc<ParquetMetaData>> {
    let own = footer.file_metadata();
    let root = map_parquet_leaves(own.schema(), &mut |leaf| {
        if leaf.get_physical_type() != PhysicalType::INT96 && !is_full_interval(leaf, &footer) {
            return Ok(leaf.clone());
        }
        Type::primitive_type_builder(leaf.name(), PhysicalType::FIXED_LEN_BYTE_ARRAY)
            .with_repetition(leaf.get_basic_info().repetition())
            .with_length(STORED_BYTES)
            .build()
    })?;

    let mut columns = columns_of(&footer)?.to_vec();
    if let Some(first) = columns.first_mut() {
        Arc::make_mut(first).metadata_mut().insert(DISPLAY, display);
    }
    let hint = encode_arrow_schema(&Schema::new(columns));
    let entries = vec![KeyValue::new(ARROW_SCHEMA_META_KEY.to_owned(), hint)];

    // Most files need no other correction. Changing the schema or the number of rows copies all
    // row groups.
    if *root == *own.schema() && own.num_rows() == rows_of(&footer) {
        let hinted = footer.into_builder().set_key_value_metadata(Some(entries));
        return Ok(Arc::new(hinted.set_page_index(None).build()));
    }

    let corrected = FileMetaData::new(
        own.version(),
        rows_of(&footer),
        own.created_by().map(str::to_owned),
        Some(entries),
        Arc::new(SchemaDescriptor::new(root)),
        own.column_orders().cloned(),
    );
    let groups = footer.into_builder().take_row_groups();
    Ok(Arc::new(ParquetMetaData::new(corrected, groups)))
}

pub(super) fn rows_of(footer: &ParquetMetaData) -> i64 {
    let groups = footer.row_groups().iter();
    groups.fold(0, |sum, group| sum.saturating_add(group.num_rows()))
}

fn has_key(footer: &ParquetMetaData, prefix: &str) -> bool {
    let mut entries = footer
        .file_metadata()
        .key_value_metadata()
        .into_iter()
        .flatten();
    entries.any(|entry| entry.key.starts_with(prefix))
}

/// Arrow's writers store either months or days, and their schema says which.
fn is_full_interval(leaf: &Type, footer: &ParquetMetaData) -> bool {
    leaf.get_basic_info().converted_type() == ConvertedType::INTERVAL
        && !has_key(footer, ARROW_SCHEMA_META_KEY)
}

/// Returns the columns of a file.
pub(super) fn columns_of(footer: &ParquetMetaData) -> Result<Fields> {
    let own = footer.file_metadata();
    let schema = parquet_to_arrow_schema(own.schema_descr(), own.key_value_metadata())?;
    let is_of_spark = has_key(footer, "org.apache.spark.");

    let mut stored = own.schema_descr().columns().iter();
    Ok(map_leaves(schema.fields(), &mut |_, mut leaf| {
        match stored.next() {
            // Spark has no nanoseconds.
            Some(column) if is_of_spark && column.physical_type() == PhysicalType::INT96 => {
                leaf.set_data_type(DataType::Timestamp(TimeUnit::Microsecond, None));
            }
            Some(column) if is_full_interval(column.self_type(), footer) => {
                leaf.set_data_type(DataType::Interval(IntervalUnit::MonthDayNano));
            }
            Some(column) if column.logical_type_ref() == Some(&LogicalType::Uuid) => {
                leaf.metadata_mut().insert(UUID.0, UUID.1);
            }
            Some(_) | None => {}
        }
        leaf
    }))
}

#[cfg(test)]
mod tests {
    use parquet::file::metadata::RowGroupMetaData;

    use super::*;

    #[test]
    fn footer_that_needs_no_correction_keeps_its_row_groups_without_a_copy() {
        let root = Type::group_type_builder("root").build().unwrap();
        let schema = Arc::new(SchemaDescriptor::new(Arc::new(root)));
        let group = RowGroupMetaData::builder(schema.clone()).set_num_rows(3);
        let own = FileMetaData::new(1, 3, None, None, schema, None);
        let footer = ParquetMetaData::new(own, vec![group.build().unwrap()]);

        let ready = for_decoder(footer.clone(), "a.parquet").unwrap();
        assert!(has_key(&ready, ARROW_SCHEMA_META_KEY));
        assert_eq!(ready.row_groups().as_ptr(), footer.row_groups().as_ptr());
    }
}
