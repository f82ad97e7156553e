//! The columns of a table and its statistics, in a form that can be stored. Every task must plan
//! with the same estimates, or it would get another plan.

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions, new_null_array};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, Result, ScalarValue, Statistics};
use serde::{Deserialize, Serialize};

use crate::types::ipc::{decode, encode};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Sizes {
    /// A batch with the table's columns, and a row each for their least and greatest values.
    bounds: Vec<u8>,
    rows: Option<usize>,
    bytes: Option<usize>,
    /// The nulls, distinct values and bytes of each column.
    columns: Vec<[Option<usize>; 3]>,
}

impl Sizes {
    pub(super) fn new(schema: &SchemaRef, statistics: &Statistics) -> Result<Self> {
        let columns = &statistics.column_statistics;
        let bounds = schema.fields().iter().zip(columns).map(|(field, column)| {
            let ends = column
                .min_value
                .get_value()
                .zip(column.max_value.get_value())
                .filter(|_| field.data_type().is_primitive())
                .map(|(min, max)| ScalarValue::iter_to_array([min.clone(), max.clone()]))
                .and_then(Result::ok);
            ends.filter(|ends| ends.data_type() == field.data_type())
                .unwrap_or_else(|| new_null_array(field.data_type(), 2))
        });
        let rows = RecordBatchOptions::new().with_row_count(Some(2));
        let bounds = RecordBatch::try_new_with_options(schema.clone(), bounds.collect(), &rows)?;
        let known = |count: Precision<usize>| count.get_value().copied();
        let counts = |column: &ColumnStatistics| {
            [column.null_count, column.distinct_count, column.byte_size]
        };
        Ok(Self {
            bounds: encode(&bounds)?,
            rows: known(statistics.num_rows),
            bytes: known(statistics.total_byte_size),
            columns: columns
                .iter()
                .map(|column| counts(column).map(known))
                .collect(),
        })
    }

    /// Returns the columns and the statistics. These are only estimates, so that no answer comes
    /// from what a file claims about itself.
    pub(super) fn open(&self) -> Result<(SchemaRef, Statistics)> {
        let bounds = decode(self.bounds.clone())?;
        let about = |count: Option<usize>| count.map_or(Precision::Absent, Precision::Inexact);
        let columns =
            bounds
                .columns()
                .iter()
                .zip(&self.columns)
                .map(|(ends, [nulls, distinct, bytes])| {
                    let end = |row| match ScalarValue::try_from_array(ends, row) {
                        Ok(end) if !end.is_null() => Precision::Inexact(end),
                        Ok(_) | Err(_) => Precision::Absent,
                    };
                    ColumnStatistics {
                        null_count: about(*nulls),
                        min_value: end(0),
                        max_value: end(1),
                        sum_value: Precision::Absent,
                        distinct_count: about(*distinct),
                        byte_size: about(*bytes),
                    }
                });
        let statistics = Statistics {
            num_rows: about(self.rows),
            total_byte_size: about(self.bytes),
            column_statistics: columns.collect(),
        };
        Ok((bounds.schema(), statistics))
    }
}
