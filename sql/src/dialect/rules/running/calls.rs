//! The window functions that need only one value from the rows before.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Int64Array, PrimitiveArray, RecordBatch, UInt64Array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{
    ArrowNativeTypeOp, ArrowPrimitiveType, DataType, Decimal128Type, Float64Type, Schema,
};
use datafusion::common::Result;
use datafusion::logical_expr::{WindowFrameBound, WindowFrameUnits};
use datafusion::physical_plan::windows::{
    PlainAggregateWindowExpr, StandardWindowExpr, WindowUDFExpr,
};
use datafusion::physical_plan::{PhysicalExpr, WindowExpr};

type ExprRef = Arc<dyn PhysicalExpr>;

/// The rows of a batch with which something begins.
#[derive(Debug)]
pub(super) struct Starts {
    pub(super) partitions: BooleanBuffer,
    /// Peers are the rows of a partition that its order does not tell apart.
    pub(super) peers: BooleanBuffer,
}

#[derive(Debug, Clone)]
pub(super) struct Call {
    function: Function,
    /// Each row gets the value of its last peer, as in a `range` frame.
    pub(super) includes_peers: bool,
}

/// A function, with its state after the last row.
#[derive(Debug, Clone)]
enum Function {
    RowNumber(u64),
    Rank {
        row: u64,
        rank: u64,
    },
    DenseRank(u64),
    Count(ExprRef, i64),
    /// Sums of integers are sums of decimals by now.
    DecimalSum(ExprRef, Option<i128>),
    FloatSum(ExprRef, Option<f64>),
}

impl Call {
    pub(super) fn from_window(window: &dyn WindowExpr, schema: &Schema) -> Option<Self> {
        if let Some(standard) = window.as_any().downcast_ref::<StandardWindowExpr>() {
            let call = standard.get_standard_func_expr().as_any();
            let function = match call.downcast_ref::<WindowUDFExpr>()?.fun().name() {
                "row_number" => Function::RowNumber(0),
                "rank" => Function::Rank { row: 0, rank: 0 },
                "dense_rank" => Function::DenseRank(0),
                _ => return None,
            };
            return Some(Self {
                function,
                includes_peers: false,
            });
        }

        let plain = window.as_any().downcast_ref::<PlainAggregateWindowExpr>()?;
        let (aggregate, frame) = (plain.get_aggregate_expr(), window.get_window_frame());
        let [argument] = <[ExprRef; 1]>::try_from(window.expressions()).ok()?;
        let is_running = frame.start_bound.is_unbounded()
            && frame.end_bound == WindowFrameBound::CurrentRow
            && !aggregate.is_distinct();
        let function = match (aggregate.fun().name(), argument.data_type(schema).ok()?) {
            ("count", _) => Function::Count(argument, 0),
            ("sum", DataType::Decimal128(..)) => Function::DecimalSum(argument, None),
            ("sum", DataType::Float64) => Function::FloatSum(argument, None),
            _ => return None,
        };
        is_running.then_some(Self {
            function,
            includes_peers: frame.units != WindowFrameUnits::Rows,
        })
    }

    /// Returns its value for each row of the next batch, from the rows up to that one.
    pub(super) fn advance(
        &mut self,
        batch: &RecordBatch,
        starts: &Starts,
        data_type: &DataType,
    ) -> Result<ArrayRef> {
        let values = |argument: &ExprRef| argument.evaluate(batch)?.into_array(batch.num_rows());
        let rows = starts.partitions.iter().zip(&starts.peers);
        let numbers = |next: &mut dyn FnMut((bool, bool)) -> u64| {
            Arc::new(UInt64Array::from_iter_values(rows.map(next)))
        };
        Ok(match &mut self.function {
            Function::RowNumber(row) => numbers(&mut |(is_first, _)| {
                *row = if is_first { 1 } else { *row + 1 };
                *row
            }),
            Function::Rank { row, rank } => numbers(&mut |(is_first, is_new)| {
                *row = if is_first { 1 } else { *row + 1 };
                *rank = if is_new { *row } else { *rank };
                *rank
            }),
            Function::DenseRank(rank) => numbers(&mut |(is_first, is_new)| {
                *rank = if is_first {
                    1
                } else {
                    *rank + u64::from(is_new)
                };
                *rank
            }),
            Function::Count(argument, count) => {
                let nulls = values(argument)?.logical_nulls();
                let counts = starts.partitions.iter().enumerate().map(|(row, is_first)| {
                    let is_counted = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
                    *count = if is_first { 0 } else { *count } + i64::from(is_counted);
                    *count
                });
                Arc::new(Int64Array::from_iter_values(counts))
            }
            Function::DecimalSum(argument, sum) => {
                let sums = sums::<Decimal128Type>(&values(argument)?, starts, sum)?;
                Arc::new(sums.with_data_type(data_type.clone()))
            }
            Function::FloatSum(argument, sum) => {
                Arc::new(sums::<Float64Type>(&values(argument)?, starts, sum)?)
            }
        })
    }
}

/// A sum is null until its partition has had a value.
fn sums<T: ArrowPrimitiveType>(
    values: &ArrayRef,
    starts: &Starts,
    sum: &mut Option<T::Native>,
) -> Result<PrimitiveArray<T>> {
    let rows = values.as_primitive::<T>().iter().zip(&starts.partitions);
    let mut sums = PrimitiveArray::<T>::builder(values.len());
    for (value, is_first) in rows {
        *sum = match (sum.filter(|_| !is_first), value) {
            (Some(before), Some(value)) => Some(before.add_checked(value)?),
            (before, value) => before.or(value),
        };
        sums.append_option(*sum);
    }
    Ok(sums.finish())
}
