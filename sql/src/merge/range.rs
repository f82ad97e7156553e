//! The least and the greatest value of each key column among the changes.
//!
//! A merge reads only the files that may have rows in this range, and loses only to rivals that
//! have added such files.

use std::slice;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::{Accumulator, Expr, ident, lit};

use super::{KeyColumns, KeyRows, RowId};

pub(crate) struct KeyRange<'k> {
    keys: &'k KeyColumns,
    columns: Vec<ColumnRange>,
}

struct ColumnRange {
    field: FieldRef,
    min: MinAccumulator,
    max: MaxAccumulator,
}

impl<'k> KeyRange<'k> {
    pub(crate) fn new(keys: &'k KeyColumns) -> Result<Self> {
        let mut columns = Vec::new();
        for field in keys.key() {
            columns.push(ColumnRange {
                field: field.clone(),
                min: MinAccumulator::try_new(field.data_type())?,
                max: MaxAccumulator::try_new(field.data_type())?,
            });
        }
        Ok(Self { keys, columns })
    }

    pub(crate) fn add(&mut self, rows: &KeyRows) -> Result<()> {
        for (range, values) in self.columns.iter_mut().zip(rows.key()) {
            range.min.update_batch(slice::from_ref(values))?;
            range.max.update_batch(slice::from_ref(values))?;
        }
        Ok(())
    }

    /// Returns two rows that have the same range. They are null if there was no change.
    pub(crate) fn into_rows(self) -> Result<KeyRows> {
        let mut columns = Vec::new();
        for mut range in self.columns {
            let ends = [range.min.evaluate()?, range.max.evaluate()?];
            columns.push((
                range.field.name().clone(),
                ScalarValue::iter_to_array(ends)?,
            ));
        }
        self.keys
            .take_keys(&RecordBatch::try_from_iter(columns)?, RowId::default())
    }

    /// Returns conditions that hold for each row with a changed key, or `None` without changes.
    pub(crate) fn into_conditions(self) -> Result<Option<Vec<Expr>>> {
        let mut conditions = Vec::new();
        for mut range in self.columns {
            let min = range.min.evaluate()?;
            if min.is_null() {
                return Ok(None);
            }
            // The statistics of floats leave NaN out, and tell -0 from 0.
            if !range.field.data_type().is_floating() {
                let column = ident(range.field.name());
                conditions.push(column.clone().gt_eq(lit(min)));
                conditions.push(column.lt_eq(lit(range.max.evaluate()?)));
            }
        }
        Ok(Some(conditions))
    }
}
