//! `quantile_cont` and `median`. DataFusion collects the values, and we interpolate.
//!
//! DataFusion cuts the weight between two values off after six places, so that 2.8 becomes
//! 2.799999. Beside an infinity it can give NaN.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, PrimitiveArray,
};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, i256};
use datafusion::common::{Result, ScalarValue, exec_err};
use datafusion::functions_aggregate::median::median_udaf;
use datafusion::functions_aggregate::percentile_cont::percentile_cont_udaf;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, GroupsAccumulator};

use super::adapters::{Accumulators, with_evaluation};

/// Shares are typed with few places, so most weights are whole millionths.
const MILLION: f64 = 1e6;
/// Between decimals, a weight counts these parts. A float has no more digits.
const WEIGHT_PARTS: i128 = 10_i128.pow(15);

/// Returns the functions that replace DataFusion's of the same names.
pub(crate) fn functions() -> [Arc<AggregateUDF>; 2] {
    [percentile_cont_udaf(), median_udaf()].map(|function| Quantile.wrap(&function))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Quantile;

impl Accumulators for Quantile {
    fn for_one(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let collector = original.accumulator(call.clone())?;
        Ok(match Selector::new(&call) {
            Some(selector) => Box::new(OneGroup {
                collector,
                selector,
                is_distinct: call.is_distinct,
                taken: None,
            }),
            None => collector,
        })
    }

    fn for_groups(
        original: &AggregateUDF,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let collector = original.create_groups_accumulator(call.clone())?;
        Ok(match Selector::new(&call) {
            Some(selector) => with_evaluation(collector, move |collector, groups| {
                Ok(selector.select(collector.state(groups)?)?.quantiles)
            }),
            None => collector,
        })
    }
}

#[derive(Debug)]
struct OneGroup {
    collector: Box<dyn Accumulator>,
    selector: Selector,
    is_distinct: bool,
    /// The values that the collector gave away with its state. Only a window needs them again.
    taken: Option<ArrayRef>,
}

impl OneGroup {
    fn refilled(&mut self) -> Result<&mut Box<dyn Accumulator>> {
        if let Some(values) = self.taken.take() {
            self.collector.update_batch(&[values])?;
        }
        Ok(&mut self.collector)
    }
}

impl Accumulator for OneGroup {
    fn evaluate(&mut self) -> Result<ScalarValue> {
        let state = self.state()?.into_iter().map(|part| match part {
            // `to_array` may copy the values.
            ScalarValue::List(values) => Ok(values as ArrayRef),
            share => share.to_array(),
        });
        let selected = self.selector.select(state.collect::<Result<_>>()?)?;
        // A collector of distinct values keeps them.
        self.taken = (!self.is_distinct).then_some(selected.values);
        ScalarValue::try_from_array(&selected.quantiles, 0)
    }

    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.refilled()?.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.refilled()?.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.refilled()?.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.collector.supports_retract_batch()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.refilled()?.state()
    }

    fn size(&self) -> usize {
        let taken = self.taken.as_ref();
        size_of::<Self>()
            + self.collector.size()
            + taken.map_or(0, |values| values.get_array_memory_size())
    }
}

/// Finds the quantiles in DataFusion's state: a list of values and a share for each group.
#[derive(Debug)]
struct Selector {
    for_type: fn(Vec<ArrayRef>, bool) -> Result<Selected>,
    descends: bool,
}

struct Selected {
    quantiles: ArrayRef,
    /// The values of the state, in another order.
    values: ArrayRef,
}

impl Selector {
    /// Returns `None` for the rare types that are left to DataFusion.
    fn new(call: &AccumulatorArgs<'_>) -> Option<Self> {
        Some(Self {
            for_type: match call.return_type() {
                DataType::Float32 => select::<Float32Type>,
                DataType::Float64 => select::<Float64Type>,
                DataType::Decimal128(..) => select::<Decimal128Type>,
                _ => return None,
            },
            descends: call
                .order_bys
                .first()
                .is_some_and(|key| key.options.descending),
        })
    }

    fn select(&self, state: Vec<ArrayRef>) -> Result<Selected> {
        (self.for_type)(state, self.descends)
    }
}

fn select<T: Interpolate>(state: Vec<ArrayRef>, descends: bool) -> Result<Selected> {
    let lists = state[0].as_list::<i32>();
    let offsets = lists.offsets().clone();
    let (data_type, values, _) = lists.values().as_primitive::<T>().clone().into_parts();
    let shares = state[1].as_primitive::<Float64Type>().clone();
    // The values may fill most of the memory. Their last owner gets them without a copy.
    drop(state);
    let mut values: Vec<T::Native> = values.into();

    let mut quantiles = PrimitiveArray::<T>::builder(shares.len());
    for (ends, share) in offsets.windows(2).zip(&shares) {
        let group = &mut values[ends[0] as usize..ends[1] as usize];
        match share {
            _ if group.is_empty() => quantiles.append_null(),
            Some(share) if descends => quantiles.append_value(quantile::<T>(group, 1.0 - share)),
            Some(share) => quantiles.append_value(quantile::<T>(group, share)),
            None => return exec_err!("the share of `quantile_cont` is null: give one from 0 to 1"),
        }
    }
    Ok(Selected {
        quantiles: Arc::new(quantiles.finish().with_data_type(data_type.clone())),
        values: Arc::new(PrimitiveArray::<T>::new(values.into(), None).with_data_type(data_type)),
    })
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the rank is below the length"
)]
fn quantile<T: Interpolate>(values: &mut [T::Native], share: f64) -> T::Native {
    let last = (values.len() - 1) as f64;
    let rank = share * last;
    // As floats, `0.6 * 3` is just below 1.8, and `0.07 * 100` just above 7.
    let rounded = (rank.fract() * MILLION).round() / MILLION;
    let is_round = (rank.fract() - rounded).abs() <= last * f64::EPSILON;
    let weight = if is_round { rounded } else { rank.fract() };

    let order = |one: &T::Native, other: &T::Native| one.compare(*other);
    let (_, lower, above) = values.select_nth_unstable_by(rank as usize, order);
    match above.iter().copied().min_by(order) {
        Some(upper) if weight >= 1.0 => upper,
        Some(upper) if weight > 0.0 => T::between([*lower, upper], weight),
        Some(_) | None => *lower,
    }
}

trait Interpolate: ArrowPrimitiveType {
    /// The weight is above 0 and below 1.
    fn between(neighbours: [Self::Native; 2], weight: f64) -> Self::Native;
}

impl Interpolate for Float64Type {
    fn between([lower, upper]: [f64; 2], weight: f64) -> f64 {
        let gap = upper - lower;
        if gap.is_finite() {
            lower + gap * weight
        } else {
            lower * (1.0 - weight) + upper * weight
        }
    }
}

impl Interpolate for Float32Type {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "it lies between two such floats"
    )]
    fn between(neighbours: [f32; 2], weight: f64) -> f32 {
        Float64Type::between(neighbours.map(f64::from), weight) as f32
    }
}

impl Interpolate for Decimal128Type {
    #[expect(clippy::cast_possible_truncation, reason = "the weight is below 1")]
    fn between([lower, upper]: [i128; 2], weight: f64) -> i128 {
        let parts = (weight * WEIGHT_PARTS as f64).round() as i128;
        let [lower, upper, parts, whole] = [lower, upper, parts, WEIGHT_PARTS].map(i256::from_i128);
        (lower + (upper - lower) * parts / whole).as_i128()
    }
}
