//! Watches `avg` of decimals. Only its sums and counts tell whether digits were cut off.
//!
//! A rewrite to `sum(x) / count(x)` would be shorter, but would change the plans of subqueries.

use datafusion::arrow::array::ArrayRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, EmitTo, GroupsAccumulator};

use super::kinds::Difference::DecimalAverage;
use super::values::is_average_cut;
use crate::functions::adapters::{Accumulators, with_evaluation};

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct WatchedAverage;

impl Accumulators for WatchedAverage {
    fn for_one(original: &AggregateUDF, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(OneGroup(original.accumulator(call)?)))
    }

    fn for_groups(
        original: &AggregateUDF,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let open = original.create_groups_accumulator(call.clone())?;
        // Reading a state takes it out of `open`, so this one makes the averages of it.
        let mut finished = original.create_groups_accumulator(call)?;
        Ok(with_evaluation(open, move |open, groups| {
            if DecimalAverage.is_noted() {
                return open.evaluate(groups);
            }
            let state = open.state(groups)?;
            DecimalAverage.note_if(|| is_average_cut(&state).unwrap_or(false));

            let groups = Vec::from_iter(0..state[0].len());
            finished.merge_batch(&state, &groups, groups.len())?;
            finished.evaluate(EmitTo::All)
        }))
    }
}

#[derive(Debug)]
struct OneGroup(Box<dyn Accumulator>);

impl Accumulator for OneGroup {
    fn evaluate(&mut self) -> Result<ScalarValue> {
        let average = self.0.evaluate()?;
        DecimalAverage.note_if(|| {
            self.0
                .state()
                .and_then(|state| state.iter().map(ScalarValue::to_array).collect())
                .and_then(|state: Vec<_>| is_average_cut(&state))
                .unwrap_or(false)
        });
        Ok(average)
    }

    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
