//! Merges the statistics of a table's files one by one, so that no footer need be kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields, Schema};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, DataFusionError, ScalarValue, Statistics};
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use parquet::file::metadata::ParquetMetaData;
use serde::{Deserialize, Serialize, Serializer};

use crate::source::Sizes;

/// The statistics of each column, by its name. The table's types are known only after all files.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::source) struct MergedStatistics(BTreeMap<String, OneColumn>);

/// The statistics of a table with one column.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Sizes")]
struct OneColumn(Statistics);

impl Serialize for OneColumn {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bound = self
            .0
            .column_statistics
            .first()
            .and_then(|column| column.min_value.get_value());
        let data_type = bound
            .map(ScalarValue::data_type)
            .filter(DataType::is_primitive);
        let field = Field::new("", data_type.unwrap_or(DataType::Null), true);
        Sizes::new(&Arc::new(Schema::new(vec![field])), &self.0)
            .map_err(serde::ser::Error::custom)?
            .serialize(serializer)
    }
}

impl TryFrom<Sizes> for OneColumn {
    type Error = DataFusionError;

    fn try_from(sizes: Sizes) -> Result<Self, Self::Error> {
        sizes.open().map(|(_, statistics)| Self(statistics))
    }
}

impl MergedStatistics {
    pub(super) fn from_footer(footer: &ParquetMetaData, columns: &Fields) -> Self {
        let schema = Arc::new(Schema::new(columns.clone()));
        let Ok(own) = DFParquetMetadata::statistics_from_parquet_metadata(footer, &schema) else {
            return Self::default();
        };
        // A file without rows has no bounds, and would make those of the others unknown.
        if own.num_rows == Precision::Exact(0) {
            return Self::default();
        }
        let named = columns
            .iter()
            .zip(own.column_statistics)
            .map(|(field, column)| {
                let column = Statistics::default()
                    .with_num_rows(own.num_rows)
                    .add_column_statistics(column);
                (field.name().clone(), OneColumn(column))
            });
        Self(named.collect())
    }

    pub(in crate::source) fn merge(&mut self, other: Self) {
        let schema = Schema::empty();
        for (name, OneColumn(column)) in other.0 {
            let merged = match self.0.get(&name) {
                Some(OneColumn(known)) => {
                    Statistics::try_merge_iter([known, &column], &schema).unwrap_or(column)
                }
                None => column,
            };
            self.0.insert(name, OneColumn(merged));
        }
    }

    /// Returns the statistics of a table with these columns and so many rows.
    pub(in crate::source) fn finish(&self, schema: &Schema, rows: Precision<usize>) -> Statistics {
        let mut statistics = Statistics::default().with_num_rows(rows);
        for field in schema.fields() {
            let known = self.0.get(field.name()).and_then(|OneColumn(known)| {
                Some((known.column_statistics.first()?.clone(), known.num_rows))
            });
            let column = known.map_or_else(ColumnStatistics::new_unknown, |(column, own_rows)| {
                let converted = |bound: &Precision<ScalarValue>| {
                    bound
                        .cast_to(field.data_type())
                        .unwrap_or(Precision::Absent)
                };
                ColumnStatistics {
                    min_value: converted(&column.min_value),
                    max_value: converted(&column.max_value),
                    // The column is null in the files that lack it.
                    null_count: column.null_count.add(&rows.sub(&own_rows)),
                    ..column
                }
            });
            statistics = statistics.add_column_statistics(column);
        }
        statistics
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch};
    use parquet::arrow::ArrowWriter;

    use super::*;

    #[test]
    fn bounds_and_nulls_cover_all_files_also_if_their_columns_differ() {
        let (mut merged, mut last) = (MergedStatistics::default(), Schema::empty());
        for number in 0..100 {
            let mut columns = vec![(
                "a",
                Arc::new(Int32Array::from(vec![number, -number])) as ArrayRef,
            )];
            if number >= 90 {
                columns.push(("b", Arc::new(Int64Array::from(vec![None, Some(5)]))));
            }
            let batch = RecordBatch::try_from_iter(columns).unwrap();
            let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
            writer.write(&batch).unwrap();
            let own =
                MergedStatistics::from_footer(&writer.close().unwrap(), batch.schema().fields());
            merged.merge(vivat_shared::binary::decode(&postcard::to_vec(&own).unwrap()).unwrap());
            last = Schema::clone(&batch.schema());
        }

        let [a, b] = &merged
            .finish(&last, Precision::Exact(200))
            .column_statistics[..]
        else {
            panic!("there are two columns");
        };
        let bounds = [&a.min_value, &a.max_value].map(|bound| bound.get_value().cloned());
        assert_eq!(
            bounds,
            [-99, 99].map(|bound| Some(ScalarValue::from(bound)))
        );
        assert_eq!(b.null_count.get_value(), Some(&190));
    }
}
