//! Reads the footers of Parquet files as their writers meant them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Schema, TimeUnit};
use datafusion::datasource::file_format::parquet::Int96Coercer;
use parquet::arrow::parquet_to_arrow_schema;
use parquet::errors::ParquetError;
use parquet::file::metadata::{FileMetaData, ParquetMetaData};

/// Some writers leave the number of the file's rows 0. The library would then read none.
pub(super) fn with_all_rows(footer: ParquetMetaData) -> Arc<ParquetMetaData> {
    let groups = footer.row_groups().iter();
    let rows = groups.fold(0_i64, |sum, group| sum.saturating_add(group.num_rows()));
    let own = footer.file_metadata();
    if own.num_rows() >= rows {
        return Arc::new(footer);
    }
    let corrected = FileMetaData::new(
        own.version(),
        rows,
        own.created_by().map(str::to_owned),
        own.key_value_metadata().cloned(),
        own.schema_descr_ptr(),
        own.column_orders().cloned(),
    );
    Arc::new(ParquetMetaData::new(
        corrected,
        footer.row_groups().to_vec(),
    ))
}

/// Spark writes years such as 9999 into 96-bit times. Nanoseconds cannot hold them, and Spark has
/// none.
pub(super) fn is_written_by_spark(footer: &ParquetMetaData) -> bool {
    let mut keys = footer
        .file_metadata()
        .key_value_metadata()
        .into_iter()
        .flatten();
    keys.any(|entry| entry.key.starts_with("org.apache.spark."))
}

/// Returns the columns of a file.
pub(super) fn schema_of(footer: &ParquetMetaData) -> Result<Schema, ParquetError> {
    let of_file = footer.file_metadata();
    let schema = parquet_to_arrow_schema(of_file.schema_descr(), of_file.key_value_metadata())?;
    let coarse = Int96Coercer::new(of_file.schema_descr(), &schema, &TimeUnit::Microsecond);
    let coarse = is_written_by_spark(footer)
        .then(|| coarse.coerce())
        .flatten();
    Ok(coarse.unwrap_or(schema))
}
