//! The expression that tests the rows of a scan for their keys.
//!
//! Each set first tests a sample of a batch. Those that drop little of it are left out. The others
//! run with the strictest first, and test only the remaining rows once these are few.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, BooleanBufferBuilder, RecordBatch, UInt64Array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;

use super::KeyFilter;
use super::set::{GOLDEN_RATIO, KeySet};

type ExprRef = Arc<dyn PhysicalExpr>;

const SAMPLED_ROWS: usize = 64;
/// A set is left out if more than this percentage of the sample passes it.
const PASSING_PERCENT_MAX: usize = 75;
/// Picking out this fraction of a batch is faster than testing all of it.
const FEW_ROWS_DIVISOR: usize = 8;

/// A condition that is false only for rows whose key a set lacks.
#[derive(Debug)]
pub(in crate::stages) struct KeyTest {
    columns: Vec<ExprRef>,
    /// For each column its set.
    sets: Arc<[Arc<KeySet>]>,
}

impl KeyTest {
    /// Returns `None` unless the keys of some filter were collected.
    pub(in crate::stages) fn from_filters(filters: &[KeyFilter]) -> Option<ExprRef> {
        let (columns, sets): (Vec<_>, Vec<_>) = filters
            .iter()
            .filter_map(|filter| {
                let set = filter.set()?.clone();
                Some((Arc::new(filter.column.clone()) as ExprRef, set))
            })
            .unzip();
        let sets = Arc::from(sets);
        (!columns.is_empty()).then(|| Arc::new(Self { columns, sets }) as ExprRef)
    }
}

/// Returns the rows of a batch's sample. Their steps are uneven, because keys may have a period.
fn sample(rows: usize) -> UInt64Array {
    UInt64Array::from_iter_values(
        (0..SAMPLED_ROWS.min(rows) as u64)
            .map(|number| ((number.wrapping_mul(GOLDEN_RATIO) >> 32) * rows as u64) >> 32),
    )
}

/// Returns those of the `passed` rows whose keys the set may have.
fn narrowed(passed: &BooleanBuffer, set: &KeySet, column: &ArrayRef) -> Result<BooleanBuffer> {
    if passed.count_set_bits() > passed.len() / FEW_ROWS_DIVISOR {
        return Ok(passed & &set.test_column(column)?);
    }
    let rows: Vec<usize> = passed.set_indices().collect();
    let indices = UInt64Array::from_iter_values(rows.iter().map(|row| *row as u64));
    let known = set.test_column(&take(column, &indices, None)?)?;

    let mut remaining = BooleanBufferBuilder::new(passed.len());
    remaining.append_n(passed.len(), false);
    for number in known.set_indices() {
        remaining.set_bit(rows[number], true);
    }
    Ok(remaining.finish())
}

impl PartialEq for KeyTest {
    fn eq(&self, other: &Self) -> bool {
        self.columns == other.columns && Arc::ptr_eq(&self.sets, &other.sets)
    }
}

impl Eq for KeyTest {}

impl Hash for KeyTest {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.columns.hash(state);
    }
}

impl fmt::Display for KeyTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("known_keys")
    }
}

impl PhysicalExpr for KeyTest {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(Arc::new(Field::new("known", DataType::Boolean, false)))
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let rows = batch.num_rows();
        let (sample, mut useful) = (sample(rows), Vec::new());
        for (column, set) in self.columns.iter().zip(&*self.sets) {
            let column = column.evaluate(batch)?.into_array(rows)?;
            let known = set.test_column(&take(&column, &sample, None)?)?;
            let passing = known.count_set_bits();
            if passing * 100 <= known.len() * PASSING_PERCENT_MAX {
                useful.push((passing, set, column));
            }
        }
        useful.sort_by_key(|(passing, ..)| *passing);

        let mut passed = BooleanBuffer::new_set(rows);
        for (_, set, column) in useful {
            passed = narrowed(&passed, set, &column)?;
        }
        let passed = BooleanArray::new(passed, None);
        Ok(ColumnarValue::Array(Arc::new(passed)))
    }

    fn children(&self) -> Vec<&ExprRef> {
        self.columns.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, columns: Vec<ExprRef>) -> Result<ExprRef> {
        let sets = self.sets.clone();
        Ok(Arc::new(Self { columns, sets }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{AsArray, Int32Array};
    use datafusion::physical_expr::expressions::Column;

    use super::*;

    /// Returns the rows that pass. Each has its number as its key, but row 0 has a null.
    fn passing(conditions: &[fn(&i64) -> bool], rows: i32) -> Vec<usize> {
        let keys = Int32Array::from_iter((0..rows).map(|row| (row > 0).then_some(row)));
        let batch = RecordBatch::try_from_iter([("key", Arc::new(keys) as ArrayRef)]).unwrap();
        let sets = conditions.iter().map(|condition| {
            let keys: Vec<i64> = (0..900).filter(*condition).collect();
            Arc::new(KeySet::new(&keys, 1 << 20))
        });
        let column: ExprRef = Arc::new(Column::new("key", 0));
        let test = KeyTest {
            columns: vec![column; conditions.len()],
            sets: sets.collect(),
        };
        let passed = test.evaluate(&batch).unwrap();
        let passed = passed.into_array(batch.num_rows()).unwrap();
        passed.as_boolean().values().set_indices().collect()
    }

    #[test]
    fn rows_must_pass_every_set_that_drops_many() {
        assert_eq!(
            passing(&[|key| key % 3 == 0, |key| key % 100 == 0], 2_000),
            [300, 600]
        );
        assert_eq!(
            passing(&[|key| *key < 300, |key| *key > 297], 603),
            [298, 299]
        );
        assert_eq!(passing(&[|key| *key > 600], 603), [601, 602]);
        assert_eq!(passing(&[|key| *key > 20], 603).len(), 603);
        assert!(passing(&[|_| true], 0).is_empty());
    }
}
