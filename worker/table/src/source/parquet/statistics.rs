//! Merges the statistics of a table's files one by one, so that no footer need be kept.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Fields, Schema};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, ScalarValue, Statistics};
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use parquet::file::metadata::ParquetMetaData;

/// The statistics of each column, by its name. The table's types are known only after all files.
#[derive(Debug, Default)]
pub(super) struct MergedStatistics(HashMap<String, Statistics>);

impl MergedStatistics {
    pub(super) fn add(&mut self, footer: &ParquetMetaData, columns: &Fields) {
        let schema = Arc::new(Schema::new(columns.clone()));
        let Ok(own) = DFParquetMetadata::statistics_from_parquet_metadata(footer, &schema) else {
            return;
        };
        // A file without rows has no bounds, and would make those of the others unknown.
        if own.num_rows == Precision::Exact(0) {
            return;
        }
        for (field, column) in columns.iter().zip(own.column_statistics) {
            let column = Statistics::default()
                .with_num_rows(own.num_rows)
                .add_column_statistics(column);
            let merged = match self.0.get(field.name()) {
                Some(known) => {
                    Statistics::try_merge_iter([known, &column], &schema).unwrap_or(column)
                }
                None => column,
            };
            self.0.insert(field.name().clone(), merged);
        }
    }

    /// Returns the statistics of a table with these columns and so many rows.
    pub(super) fn finish(mut self, schema: &Schema, rows: Precision<usize>) -> Statistics {
        let mut statistics = Statistics::default().with_num_rows(rows);
        for field in schema.fields() {
            let known = self
                .0
                .remove(field.name())
                .and_then(|mut known| Some((known.column_statistics.pop()?, known.num_rows)));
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
            merged.add(&writer.close().unwrap(), batch.schema().fields());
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
