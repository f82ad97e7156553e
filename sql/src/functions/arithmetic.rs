//! `+`, `-` and `*` of integers and decimals, with Arrow's results and Arrow's errors.
//!
//! Arrow tests each row for an overflow, which costs several times as much as the arithmetic. We
//! first test whether all operands of a batch are too small to overflow, and nearly always they
//! are. Any other batch is left to Arrow.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, Datum, Decimal128Array, Int64Array,
    PrimitiveArray,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::{ColumnarValue, Operator, ScalarFunctionArgs};
use datafusion::physical_expr_common::datum::apply;

use super::adapters::Computation;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Arithmetic {
    Plus,
    Minus,
    Times,
}

impl Computation for Arithmetic {
    /// The call must have the type that Arrow gives its result.
    fn compute(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [left, right] = &call.args[..] else {
            return internal_err!("{self:?} takes two operands");
        };
        apply(left, right, |left, right| {
            self.if_small([left, right], call.return_type())
                .map_or_else(|| self.by_arrow([left, right]), Ok)
        })
    }
}

impl Arithmetic {
    pub(crate) fn from_operator(operator: Operator) -> Option<Self> {
        match operator {
            Operator::Plus => Some(Self::Plus),
            Operator::Minus => Some(Self::Minus),
            Operator::Multiply => Some(Self::Times),
            _ => None,
        }
    }

    fn by_arrow(self, [left, right]: [&dyn Datum; 2]) -> Result<ArrayRef, ArrowError> {
        match self {
            Self::Plus => numeric::add(left, right),
            Self::Minus => numeric::sub(left, right),
            Self::Times => numeric::mul(left, right),
        }
    }

    /// Returns `None` unless it is sure that no row overflows.
    fn if_small(self, operands: [&dyn Datum; 2], result: &DataType) -> Option<ArrayRef> {
        match result {
            DataType::Int64 => Some(Arc::new(self.integers(&Operands::new(operands)?)?)),
            DataType::Decimal128(..) => {
                let digits = self.decimals(&Operands::new(operands)?)?;
                Some(Arc::new(digits.with_data_type(result.clone())))
            }
            _ => None,
        }
    }

    fn integers(self, operands: &Operands<'_, Int64Type>) -> Option<Int64Array> {
        let [left, right] = operands.sides.map(magnitude_bits);
        let result_bits = match self {
            Self::Plus | Self::Minus => left.max(right) + 1,
            Self::Times => left + right,
        };
        (result_bits < i64::BITS - 1).then(|| match self {
            Self::Plus => operands.combine(i64::wrapping_add),
            Self::Minus => operands.combine(i64::wrapping_sub),
            Self::Times => operands.combine(i64::wrapping_mul),
        })
    }

    /// 128 bits hold a product of 64-bit numbers, and the sum of two that are scaled by up to 1e18.
    #[expect(clippy::cast_possible_truncation, reason = "the operands fit")]
    fn decimals(self, operands: &Operands<'_, Decimal128Type>) -> Option<Decimal128Array> {
        if !operands.sides.into_iter().all(fits_64_bits) {
            return None;
        }
        let sign = match self {
            Self::Plus => 1,
            Self::Minus => -1,
            Self::Times => {
                return Some(operands.combine(|left, right| product(left as i64, right as i64)));
            }
        };

        let [left_scale, right_scale] = operands.sides.map(Decimal128Array::scale);
        let factor = 10_i64.checked_pow(u32::from(left_scale.abs_diff(right_scale)))?;
        let (left_factor, right_factor) = if left_scale < right_scale {
            (factor, sign)
        } else {
            (1, sign * factor)
        };
        Some(operands.combine(move |left, right| {
            product(left as i64, left_factor) + product(right as i64, right_factor)
        }))
    }
}

fn product(left: i64, right: i64) -> i128 {
    i128::from(left) * i128::from(right)
}

/// Returns the least `n` for which all numbers are in `-2^n..2^n`, also those below nulls.
fn magnitude_bits(numbers: &Int64Array) -> u32 {
    let numbers = numbers.values().iter();
    let used = numbers.fold(0_i64, |used, &number| used | (number ^ (number >> 63)));
    i64::BITS - used.leading_zeros()
}

/// Looks at all numbers, because a loop without branches is faster than one that may end early.
fn fits_64_bits(numbers: &Decimal128Array) -> bool {
    let numbers = numbers.values().iter();
    let used = numbers.fold(0_i128, |used, &number| used | number.wrapping_add(1 << 63));
    (used >> 64) == 0
}

/// Two columns of the same length, or a column and a constant that is not null.
struct Operands<'o, T: ArrowPrimitiveType> {
    sides: [&'o PrimitiveArray<T>; 2],
    is_constant: [bool; 2],
}

impl<'o, T: ArrowPrimitiveType> Operands<'o, T> {
    fn new([left, right]: [&'o dyn Datum; 2]) -> Option<Self> {
        let (left, is_left_constant) = left.get();
        let (right, is_right_constant) = right.get();
        let sides = [
            left.as_primitive_opt::<T>()?,
            right.as_primitive_opt::<T>()?,
        ];
        let is_constant = [is_left_constant, is_right_constant];
        let is_usual = match is_constant {
            [false, false] => left.len() == right.len(),
            [true, false] => left.is_valid(0),
            [false, true] => right.is_valid(0),
            [true, true] => false,
        };
        is_usual.then_some(Self { sides, is_constant })
    }

    fn combine(&self, compute: impl Fn(T::Native, T::Native) -> T::Native) -> PrimitiveArray<T> {
        let [left, right] = self.sides;
        match self.is_constant {
            [true, _] => {
                let constant = left.value(0);
                right.unary(move |number| compute(constant, number))
            }
            [false, true] => {
                let constant = right.value(0);
                left.unary(move |number| compute(number, constant))
            }
            [false, false] => {
                let pairs = left.values().iter().zip(right.values().iter());
                let results: Vec<_> = pairs
                    .map(move |(&one, &other)| compute(one, other))
                    .collect();
                PrimitiveArray::new(
                    results.into(),
                    NullBuffer::union(left.nulls(), right.nulls()),
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::Scalar;

    use super::*;

    /// Returns the numbers around plus and minus each of these powers of 2.
    fn edges(powers: &[u32]) -> impl Iterator<Item = i128> {
        let powers = powers.iter().map(|&power| 1_i128 << power);
        powers.flat_map(|edge| [edge - 1, edge, -edge, -edge - 1])
    }

    /// Takes columns of a number and a null. Returns how many cases were not left to Arrow.
    fn compare_pair(left: &ArrayRef, right: &ArrayRef) -> usize {
        let [first, second] = [left, right].map(|column| Scalar::new(column.slice(0, 1)));
        let null = Scalar::new(right.slice(1, 1));
        let shapes: [[&dyn Datum; 2]; 4] = [
            [left, right],
            [&first, right],
            [left, &second],
            [left, &null],
        ];
        let mut small = 0;
        for operator in [Arithmetic::Plus, Arithmetic::Minus, Arithmetic::Times] {
            for operands in shapes {
                let expected = operator.by_arrow(operands).ok();
                let result = expected.as_ref().unwrap_or(left).data_type().clone();
                if let Some(found) = operator.if_small(operands, &result) {
                    assert_eq!(Some(found), expected, "{left:?} {operator:?} {right:?}");
                    small += 1;
                }
            }
        }
        small
    }

    #[test]
    fn small_operands_get_the_results_of_arrow_and_never_hide_an_overflow() {
        let integers: Vec<ArrayRef> = edges(&[0, 31, 32, 61, 62, 63])
            .map(|edge| {
                Arc::new(Int64Array::from(vec![i64::try_from(edge).ok(), None])) as ArrayRef
            })
            .collect();
        let mut decimals: Vec<ArrayRef> = Vec::new();
        for scale in [0, 1, 19] {
            for edge in edges(&[2, 63, 126]) {
                let column = Decimal128Array::from(vec![Some(edge), None]);
                decimals.push(Arc::new(
                    column.with_data_type(DataType::Decimal128(38, scale)),
                ));
            }
        }
        for columns in [integers, decimals] {
            assert_eq!(compare_pair(&columns[1], &columns[2]), 9);
            for left in &columns {
                for right in &columns {
                    compare_pair(left, right);
                }
            }
        }
    }
}
