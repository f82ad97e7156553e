//! The statistics of a log, by which a plan skips files.
//!
//! Writers are not exact, so each bound is widened until it holds for all of them:
//!
//! | Type | What writers do | Here |
//! |---|---|---|
//! | float | leave NaN out, which is greater than all numbers | no upper bound |
//! | text | cut it off | the upper bound is after all texts that begin like it |
//! | time | keep only milliseconds | a millisecond more on each side |
//! | decimal | write it as a float | a last digit more on each side; none above 15 digits |
//!
//! A value that is missing or cannot be parsed is no bound, and skips nothing.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, StringArray, StringBuilder, UInt64Array,
    new_null_array,
};
use datafusion::arrow::compute::{cast, sum};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Float64Type, Int64Type, Schema, UInt64Type,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::stats::Precision;
use datafusion::common::{Column as ColumnName, ColumnStatistics, Result, ScalarValue};
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::Accumulator;
use serde::Deserialize;
use serde_json::Value;

use super::Added;
use super::columns::Column;
use crate::types::ipc;

/// The plan travels to every worker. With more files times columns, the last columns get no bounds.
const BOUNDS_MAX: usize = 1 << 20;
/// A float gives back every number with at most this many digits.
const FLOAT_DIGITS: u8 = 15;
/// A column that was widened from 32 bits has bounds with that precision.
const FLOAT_ERROR: f64 = 1e-6;
const MILLISECOND_US: i64 = 1_000;
const ROWS: &str = "rows";

/// A batch with a row for each file: its rows, and the `min`, `max` and `nulls` of some columns.
#[derive(Debug, Clone)]
pub(crate) struct Bounds(pub(super) RecordBatch);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FileStatistics {
    num_records: Option<u64>,
    min_values: Option<HashMap<String, Value>>,
    max_values: Option<HashMap<String, Value>>,
    null_count: Option<HashMap<String, Value>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Lower,
    Upper,
}

impl Bounds {
    /// Also returns the rows of each file.
    pub(super) fn from_log(
        columns: &[&Column],
        files: &[Added],
    ) -> Result<(Self, Vec<Option<u64>>), ArrowError> {
        let mut texts: Vec<(&Column, [StringBuilder; 3])> = columns
            .iter()
            .filter(|column| has_bounds(column.field.data_type()))
            .take(BOUNDS_MAX / files.len().max(1))
            .map(|column| (*column, Default::default()))
            .collect();
        let mut rows = Vec::new();
        for file in files {
            let json = file.stats.as_deref().unwrap_or_default();
            let stated: FileStatistics = serde_json::from_str(json).unwrap_or_default();
            rows.push(stated.num_records);
            let kinds = [&stated.min_values, &stated.max_values, &stated.null_count];
            for (column, builders) in &mut texts {
                for (builder, values) in builders.iter_mut().zip(kinds) {
                    match values
                        .as_ref()
                        .and_then(|values| values.get(&column.stored_name))
                    {
                        Some(Value::String(text)) => builder.append_value(text),
                        Some(Value::Number(number)) => builder.append_value(number.to_string()),
                        Some(_) | None => builder.append_null(),
                    }
                }
            }
        }

        let mut arrays = vec![(
            ROWS.to_owned(),
            Arc::new(UInt64Array::from(rows.clone())) as _,
        )];
        for (column, builders) in texts {
            let (name, data_type) = (column.field.name(), column.field.data_type());
            let [min, max, nulls] = builders.map(|mut builder| builder.finish());
            arrays.push((
                format!("min {name}"),
                widened(&min, data_type, Side::Lower)?,
            ));
            arrays.push((
                format!("max {name}"),
                widened(&max, data_type, Side::Upper)?,
            ));
            arrays.push((format!("nulls {name}"), cast(&nulls, &DataType::UInt64)?));
        }
        Ok((Self(RecordBatch::try_from_iter(arrays)?), rows))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        ipc::decode(bytes.to_vec()).map(Self)
    }

    /// Returns true if files can be skipped by this column.
    pub(crate) fn has(&self, column: &str) -> bool {
        self.get("min", column).is_some()
    }

    /// Returns the rows of a file, with the deleted ones, if the log says.
    pub(crate) fn stated_rows(&self, file: usize) -> Option<u64> {
        let rows = self.0.column_by_name(ROWS)?.as_primitive::<UInt64Type>();
        rows.is_valid(file).then(|| rows.value(file))
    }

    /// Returns estimates for the columns of the whole table.
    pub(crate) fn statistics(&self, schema: &Schema) -> Vec<ColumnStatistics> {
        let of_column = |name: &str| {
            let (min, max) = (self.get("min", name)?, self.get("max", name)?);
            let nulls = sum(self.get("nulls", name)?.as_primitive::<UInt64Type>())?;
            let end = |mut end: Box<dyn Accumulator>, values| {
                end.update_batch(&[values]).ok()?;
                end.evaluate().ok().map(Precision::Inexact)
            };
            Some(ColumnStatistics {
                null_count: Precision::Inexact(nulls.try_into().ok()?),
                min_value: end(
                    Box::new(MinAccumulator::try_new(min.data_type()).ok()?),
                    min,
                )?,
                max_value: end(
                    Box::new(MaxAccumulator::try_new(max.data_type()).ok()?),
                    max,
                )?,
                ..ColumnStatistics::new_unknown()
            })
        };
        let fields = schema.fields().iter();
        fields
            .map(|field| of_column(field.name()).unwrap_or_default())
            .collect()
    }

    fn get(&self, kind: &str, column: &str) -> Option<ArrayRef> {
        self.0.column_by_name(&format!("{kind} {column}")).cloned()
    }
}

impl PruningStatistics for Bounds {
    fn min_values(&self, column: &ColumnName) -> Option<ArrayRef> {
        self.get("min", &column.name)
    }

    fn max_values(&self, column: &ColumnName) -> Option<ArrayRef> {
        self.get("max", &column.name)
    }

    fn null_counts(&self, column: &ColumnName) -> Option<ArrayRef> {
        self.get("nulls", &column.name)
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        self.0.column_by_name(ROWS).cloned()
    }

    fn num_containers(&self) -> usize {
        self.0.num_rows()
    }

    fn contained(&self, _: &ColumnName, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

fn has_bounds(data_type: &DataType) -> bool {
    match data_type {
        DataType::Decimal128(digits, _) => *digits <= FLOAT_DIGITS,
        DataType::Date32 | DataType::Timestamp(..) | DataType::Utf8View => true,
        other => other.is_integer() || other.is_floating(),
    }
}

/// Parses the bounds of one side, and widens them as the table above says.
fn widened(texts: &StringArray, to: &DataType, side: Side) -> Result<ArrayRef, ArrowError> {
    let sign: i64 = if side == Side::Upper { 1 } else { -1 };
    let wide: ArrayRef = match to {
        DataType::Utf8View if side == Side::Upper => {
            // Spark ends a text that it has cut with U+FFFD, although emoji come after that.
            let after = |text: &str| format!("{}{}", text.trim_end_matches('\u{FFFD}'), char::MAX);
            Arc::new(
                texts
                    .iter()
                    .map(|text| text.map(after))
                    .collect::<StringArray>(),
            )
        }
        DataType::Float32 | DataType::Float64 if side == Side::Upper => {
            new_null_array(to, texts.len())
        }
        DataType::Float32 | DataType::Float64 => {
            // The last term puts the bound below both zeros.
            let below = |min: f64| min - min.abs() * FLOAT_ERROR - f64::from(f32::MIN_POSITIVE);
            let floats = cast(texts, &DataType::Float64)?;
            let floats = floats.as_primitive::<Float64Type>();
            Arc::new(floats.unary_opt::<_, Float64Type>(|min| min.is_finite().then(|| below(min))))
        }
        DataType::Timestamp(..) => {
            let times = cast(&cast(texts, to)?, &DataType::Int64)?;
            let beyond = |time: i64| time.checked_add(sign * MILLISECOND_US);
            Arc::new(
                times
                    .as_primitive::<Int64Type>()
                    .unary_opt::<_, Int64Type>(beyond),
            )
        }
        DataType::Decimal128(..) => {
            let decimals = cast(texts, to)?;
            let decimals = decimals.as_primitive::<Decimal128Type>();
            let beyond = decimals.unary::<_, Decimal128Type>(|digits| digits + i128::from(sign));
            Arc::new(beyond.with_data_type(to.clone()))
        }
        _ => Arc::new(texts.clone()),
    };
    cast(&wide, to)
}
