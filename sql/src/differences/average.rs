//! Watches `avg` of decimals. Only its sums and counts tell whether digits were cut off.
//!
//! A rewrite to `sum(x) / count(x)` would be shorter, but would change the plans of subqueries.

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDF, EmitTo, GroupsAccumulator};

use super::kinds::Difference::DecimalAverage;
use super::values::is_average_cut;
use crate::functions::adapters::Accumulators;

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
        Ok(Box::new(Groups {
            open: original.create_groups_accumulator(call.clone())?,
            finished: original.create_groups_accumulator(call)?,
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

struct Groups {
    open: Box<dyn GroupsAccumulator>,
    /// Reading a state takes it out of `open`, so this one makes the averages of it.
    finished: Box<dyn GroupsAccumulator>,
}

impl GroupsAccumulator for Groups {
    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        if DecimalAverage.is_noted() {
            return self.open.evaluate(groups);
        }
        let state = self.open.state(groups)?;
        DecimalAverage.note_if(|| is_average_cut(&state).unwrap_or(false));

        let groups = Vec::from_iter(0..state[0].len());
        self.finished.merge_batch(&state, &groups, groups.len())?;
        self.finished.evaluate(EmitTo::All)
    }

    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.open.update_batch(values, groups, filter, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.open.merge_batch(states, groups, total)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        self.open.convert_to_state(values, filter)
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        self.open.state(groups)
    }

    fn size(&self) -> usize {
        self.open.size()
    }
}
