//! Turns the operands of bounds into keys: integers of one type, whatever the columns have.
//!
//! Two rows are within a bound if the sum of their keys is at most 0. A key that cannot be exact is
//! too small, never too large, so no match is lost.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, TimeUnit};
use datafusion::common::Result;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays;

use super::ExprRef;
use super::bounds::DEPTH_MAX;

pub(super) type Key = i128;

/// The key of a null. It matches only a row that is exempt.
pub(super) const NULL: Key = Key::MAX;
/// The key of a row to which the bound does not apply. It matches even a null.
pub(super) const EXEMPT: Key = -NULL;
/// Arithmetic with larger numbers may overflow a `float`.
const MAGNITUDE_MAX: f64 = 1e30;
/// More than an underflow can lose.
const UNDERFLOW: f64 = 1e-290;

/// One side of a bound.
#[derive(Debug)]
pub(super) struct Operand {
    value: Value,
    /// The bound does not apply to a row that passes one of these conditions.
    pub(super) exemptions: Vec<ExprRef>,
}

#[derive(Debug)]
pub(super) enum Value {
    /// The key is `sign * k + offset`, where `k` has the order of the expression's values.
    Compared {
        expr: ExprRef,
        sign: Key,
        offset: Key,
        is_exact: bool,
    },
    /// The key has the order of this sum, which is rounded down.
    Sum(Vec<Term>),
    /// The key is `sign` times the hash of the columns.
    Hashed { columns: Vec<ExprRef>, sign: Key },
}

#[derive(Debug, Clone)]
pub(super) struct Term {
    pub(super) expr: ExprRef,
    pub(super) factor: f64,
}

impl Operand {
    pub(super) fn new(value: Value) -> Self {
        Self {
            value,
            exemptions: Vec::new(),
        }
    }

    pub(super) fn is_exact(&self) -> bool {
        matches!(self.value, Value::Compared { is_exact: true, .. })
    }

    pub(super) fn keys(&self, rows: &RecordBatch) -> Result<Vec<Key>> {
        let mut keys = match &self.value {
            Value::Compared {
                expr, sign, offset, ..
            } => {
                let values = evaluate(expr, rows)?;
                let mut keys = ordered_keys(&values)?;
                for key in &mut keys {
                    // The slot of a null may hold any bits.
                    *key = key.wrapping_mul(*sign).wrapping_add(*offset);
                }
                mark_nulls(&mut keys, &values);
                keys
            }
            Value::Sum(terms) => keys_of_sum(terms, rows)?,
            Value::Hashed { columns, sign } => hashed_keys(columns, *sign, rows)?,
        };
        for exemption in &self.exemptions {
            let passed = evaluate(exemption, rows)?;
            for (key, passes) in keys.iter_mut().zip(as_boolean_array(&passed)?) {
                if passes == Some(true) {
                    *key = EXEMPT;
                }
            }
        }
        Ok(keys)
    }
}

pub(super) fn evaluate(expr: &ExprRef, rows: &RecordBatch) -> Result<ArrayRef> {
    expr.evaluate(rows)?.into_array(rows.num_rows())
}

/// Returns true if keys of this type are equal only for equal values.
pub(super) fn has_exact_keys(data_type: &DataType) -> bool {
    unit(data_type).is_some()
        || matches!(
            data_type,
            DataType::Date64 | DataType::Time32(_) | DataType::Time64(_)
        )
}

/// Returns what 1 of a type counts in a sum, or `None` if the type cannot be in one. Timestamps and
/// durations are added as seconds, and dates as days.
pub(super) fn unit(data_type: &DataType) -> Option<f64> {
    match data_type {
        DataType::Timestamp(unit, _) | DataType::Duration(unit) => Some(match unit {
            TimeUnit::Second => 1.0,
            TimeUnit::Millisecond => 1e-3,
            TimeUnit::Microsecond => 1e-6,
            TimeUnit::Nanosecond => 1e-9,
        }),
        DataType::Date32 => Some(1.0),
        DataType::Decimal256(..) | DataType::Float16 => None,
        other => other.is_numeric().then_some(1.0),
    }
}

fn mark_nulls(keys: &mut [Key], values: &ArrayRef) {
    if let Some(valid) = values.nulls() {
        for row in (!valid.inner()).set_indices() {
            keys[row] = NULL;
        }
    }
}

pub(super) fn hashed_keys(columns: &[ExprRef], sign: Key, rows: &RecordBatch) -> Result<Vec<Key>> {
    let columns = evaluate_expressions_to_arrays(columns, rows)?;
    let mut hashes = vec![0_u64; rows.num_rows()];
    create_hashes(&columns, &RandomState::default(), &mut hashes)?;
    let mut keys: Vec<Key> = hashes.iter().map(|hash| sign * Key::from(*hash)).collect();
    for values in &columns {
        mark_nulls(&mut keys, values);
    }
    Ok(keys)
}

fn ordered_keys(values: &ArrayRef) -> Result<Vec<Key>> {
    Ok(match values.data_type() {
        DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().values().to_vec(),
        DataType::Decimal32(_, places) | DataType::Decimal64(_, places) => {
            ordered_keys(&cast(values, &DataType::Decimal128(38, *places))?)?
        }
        DataType::UInt64 => ordered_keys(&cast(values, &DataType::Decimal128(38, 0))?)?,
        DataType::Time32(_) => ordered_keys(&cast(values, &DataType::Int32)?)?,
        float if float.is_floating() => {
            let doubles = normalize_floats(&cast(values, &DataType::Float64)?);
            let doubles = doubles.as_primitive::<Float64Type>().values();
            doubles.iter().copied().map(float_key).collect()
        }
        text if text.is_string() => cast(values, &DataType::Utf8View)?
            .as_string_view()
            .iter()
            .map(|text| prefix_key(text.unwrap_or_default()))
            .collect(),
        _ => {
            let integers = cast(values, &DataType::Int64)?;
            let integers = integers.as_primitive::<Int64Type>().values();
            integers.iter().copied().map(Key::from).collect()
        }
    })
}

/// Keeps the order of floats. The key of `-x` is minus the key of `x`.
fn float_key(number: f64) -> Key {
    let magnitude = Key::from(number.abs().to_bits());
    if number.is_sign_negative() {
        -magnitude
    } else {
        magnitude
    }
}

/// Keeps the order of the first 15 bytes of texts.
fn prefix_key(text: &str) -> Key {
    let mut bytes = [0; size_of::<Key>()];
    for (slot, byte) in bytes[1..].iter_mut().zip(text.bytes()) {
        *slot = byte;
    }
    Key::from_be_bytes(bytes)
}

fn keys_of_sum(terms: &[Term], rows: &RecordBatch) -> Result<Vec<Key>> {
    // Both the query's formula and this sum round at each step.
    let roundings = 2.0 * (f64::from(DEPTH_MAX) + terms.len() as f64);
    let mut sums = vec![-UNDERFLOW; rows.num_rows()];
    let mut columns = Vec::new();
    for term in terms {
        let mut values = evaluate(&term.expr, rows)?;
        let epsilon = match values.data_type() {
            DataType::Float32 => f32::EPSILON.into(),
            _ => f64::EPSILON,
        };
        if values.data_type().is_temporal() {
            values = cast(&values, &DataType::Int64)?;
        }
        let values = cast(&values, &DataType::Float64)?;
        for (sum, value) in sums
            .iter_mut()
            .zip(values.as_primitive::<Float64Type>().values())
        {
            let scaled = value * term.factor;
            *sum += if value.abs() < MAGNITUDE_MAX {
                scaled - scaled.abs() * epsilon * roundings
            } else {
                f64::NAN
            };
        }
        columns.push(values);
    }

    let mut keys: Vec<Key> = sums
        .into_iter()
        .map(|sum| if sum.is_nan() { EXEMPT } else { float_key(sum) })
        .collect();
    for values in &columns {
        mark_nulls(&mut keys, values);
    }
    Ok(keys)
}
