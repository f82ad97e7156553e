//! Describes the values of a column, from a footer or from a sample.

use std::collections::BTreeMap;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;

/// A sample has rows from a few places of its table. So many steps may be jumps between them.
const JUMPS_MAX: usize = 3;

/// The least and the greatest value, in the unit of [`numbers`].
pub(super) type Range = (f64, f64);

#[derive(Debug, Clone, Copy)]
pub(super) struct Profile {
    pub(super) distinct: f64,
    pub(super) range: Option<Range>,
}

impl Profile {
    pub(super) const UNKNOWN: Self = Self {
        distinct: f64::INFINITY,
        range: None,
    };

    /// Extrapolates a sample to a table of so many rows.
    pub(super) fn from_sample(sample: &ArrayRef, rows: f64) -> Option<Self> {
        let profile = Self {
            distinct: distinct_rows(std::slice::from_ref(sample), rows)?,
            range: range(sample, rows),
        };
        Some(profile.within_range(sample.data_type()))
    }

    /// Limits the distinct values to those that the range has room for.
    pub(super) fn within_range(mut self, data_type: &DataType) -> Self {
        if let Some((min, max)) = self.range
            && is_discrete(data_type)
        {
            self.distinct = self.distinct.min(max - min + 1.0);
        }
        self
    }

    pub(super) fn to_figures(self) -> Vec<f64> {
        match self.range {
            Some((min, max)) => vec![self.distinct, min, max],
            None => vec![self.distinct],
        }
    }

    pub(super) fn from_figures(figures: &[f64]) -> Self {
        match *figures {
            [distinct, min, max] => Self {
                distinct,
                range: Some((min, max)),
            },
            [distinct] => Self {
                distinct,
                range: None,
            },
            _ => Self::UNKNOWN,
        }
    }
}

pub(super) fn is_discrete(data_type: &DataType) -> bool {
    data_type.is_integer() || *data_type == DataType::Date32
}

/// Converts numbers to floats, dates to their days, and times to the ticks of their type.
fn numbers(values: &ArrayRef) -> Option<Float64Array> {
    let plain = match values.data_type() {
        numeric if numeric.is_numeric() => values.clone(),
        DataType::Interval(_) => return None,
        time if time.is_temporal() => cast(values, &DataType::Int64).ok()?,
        _ => return None,
    };
    cast(&plain, &DataType::Float64)
        .ok()?
        .as_primitive_opt()
        .cloned()
}

/// Converts one value like [`numbers`]. Returns `None` unless it is finite.
pub(super) fn number(value: &ScalarValue) -> Option<f64> {
    let first = numbers(&value.to_array().ok()?)?.iter().next()?;
    first.filter(|number| number.is_finite())
}

/// Estimates the distinct combinations of some columns in a table of so many rows.
///
/// A sample has neighbouring rows, so a run of equal ones counts as one draw. Chao's estimator for
/// draws without replacement then tells from the values that were drawn once and twice how many
/// were missed. A sorted key with four rows for each value thus gets a quarter of the rows.
pub(super) fn distinct_rows(sample: &[ArrayRef], rows: f64) -> Option<f64> {
    let fields = sample
        .iter()
        .map(|column| SortField::new(column.data_type().clone()));
    let encoded = RowConverter::new(fields.collect())
        .ok()?
        .convert_columns(sample)
        .ok()?;
    // A null within a run would make two draws of one value.
    let mut runs: Vec<_> = (0..encoded.num_rows())
        .filter(|row| sample.iter().all(|column| column.is_valid(*row)))
        .map(|row| encoded.row(row))
        .collect();
    runs.dedup();
    let mut draws = BTreeMap::new();
    for run in runs {
        *draws.entry(run).or_insert(0_u32) += 1;
    }

    let [once, twice] =
        [1, 2].map(|times| draws.values().filter(|count| **count == times).count() as f64);
    let (seen, sampled) = (draws.len() as f64, encoded.num_rows() as f64);
    if sampled >= rows || once == 0.0 || draws.len() == 1 {
        return Some(seen);
    }
    Some(seen + once * once / (2.0 * twice + once * sampled / (rows - sampled)))
}

/// Returns the range of a sample. A column that only rises is taken to go on at the same rate.
fn range(sample: &ArrayRef, rows: f64) -> Option<Range> {
    let values: Vec<f64> = numbers(sample)?
        .iter()
        .flatten()
        .filter(|value| value.is_finite())
        .collect();
    let min = values.iter().copied().reduce(f64::min)?;
    let max = values.iter().copied().reduce(f64::max)?;
    if !values.is_sorted() {
        return Some((min, max));
    }

    let mut steps: Vec<f64> = values.windows(2).map(|pair| pair[1] - pair[0]).collect();
    steps.sort_by(f64::total_cmp);
    let usual_max = steps.iter().rev().nth(JUMPS_MAX).copied().unwrap_or(0.0);
    let rise: f64 = steps.iter().map(|step| step.min(usual_max)).sum();
    Some((min, max.max(min + rise * rows / sample.len() as f64)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::UInt64Array;
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[track_caller]
    fn assert_distinct(value: fn(u64) -> u64, expected: f64) {
        let sample: ArrayRef = Arc::new(UInt64Array::from_iter_values((0..4_096).map(value)));
        let found = Profile::from_sample(&sample, 1e6).unwrap().distinct;
        assert!((0.7..1.4).contains(&(found / expected)), "{found}");
    }

    #[test]
    fn first_rows_tell_the_distinct_values_of_a_million() {
        assert_distinct(|row| row, 1e6);
        assert_distinct(|row| row / 4 * 32, 250_000.0);
        assert_distinct(|row| row % 25 * 1_000, 25.0);
        assert_distinct(|row| xxh3_64(&row.to_le_bytes()) % 50_000 * 999, 50_000.0);
        assert_distinct(|_| 7, 1.0);
    }
}
