//! A `sum` of 128-bit decimals that fails where DataFusion's wraps around.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Decimal128Array};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, i256};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::NullState;

use super::adapters::Accumulators;

/// With up to this many digits, an overflow takes more than 17 billion of the greatest values.
pub(crate) const UNCHECKED_DIGITS_MAX: u8 = 28;

/// Wraps DataFusion's `sum`, in a call without `distinct`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct DecimalSum;

impl Accumulators for DecimalSum {
    fn for_one(_: &AggregateUDF, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Total {
            sum: i256::ZERO,
            count: 0,
            data_type: call.return_type().clone(),
        }))
    }

    fn supports_groups(_: &AggregateUDF, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn for_groups(
        original: &AggregateUDF,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(GroupTotals {
            sums: Vec::new(),
            nulls: NullState::new(),
            data_type: call.return_type().clone(),
            unchecked: original.create_groups_accumulator(call)?,
        }))
    }
}

fn overflow() -> DataFusionError {
    ArrowError::ArithmeticOverflow("Overflow happened on: a sum of decimals".to_owned()).into()
}

#[derive(Debug)]
struct Total {
    /// Wider than the result, because a moving frame gains rows before it loses others.
    sum: i256,
    count: u64,
    data_type: DataType,
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Decimal128Type>().iter().flatten() {
            self.sum = self.sum.wrapping_add(i256::from_i128(value));
            self.count += 1;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Decimal128Type>().iter().flatten() {
            self.sum = self.sum.wrapping_sub(i256::from_i128(value));
            self.count -= 1;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let sum = self.sum.to_i128().ok_or_else(overflow)?;
        ScalarValue::new_primitive::<Decimal128Type>(
            (self.count > 0).then_some(sum),
            &self.data_type,
        )
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}

struct GroupTotals {
    sums: Vec<i128>,
    nulls: NullState,
    data_type: DataType,
    /// Only makes states of single rows, which cannot overflow.
    unchecked: Box<dyn GroupsAccumulator>,
}

impl GroupsAccumulator for GroupTotals {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.sums.resize(group_count, 0);
        let sums = self.sums.as_mut_slice();
        let values = values[0].as_primitive::<Decimal128Type>();
        let mut has_overflowed = false;
        let add = |group: usize, value: i128| match sums[group].checked_add(value) {
            Some(sum) => sums[group] = sum,
            None => has_overflowed = true,
        };
        self.nulls
            .accumulate(groups, values, filter, group_count, add);
        if has_overflowed {
            return Err(overflow());
        }
        Ok(())
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.update_batch(states, groups, None, group_count)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = emit_to.take_needed(&mut self.sums);
        let sums = Decimal128Array::new(sums.into(), self.nulls.build(emit_to));
        Ok(Arc::new(sums.with_data_type(self.data_type.clone())))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        self.unchecked.convert_to_state(values, filter)
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<i128>() + self.nulls.size()
    }
}
