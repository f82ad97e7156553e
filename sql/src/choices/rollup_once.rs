//! Groups rows once below `rollup`, `cube` and `grouping sets`. DataFusion groups each row anew for
//! every set.
//!
//! ```text
//! Partial: cube (a, b), avg(x)   =>   Partial: cube (a, b), merges the states of avg(x)
//!                                       Partial: a, b, avg(x)
//! ```
//!
//! Both run in the same task, so nothing more is shuffled. The rule needs no estimate of the
//! groups: a partial aggregate that finds few equal keys passes its rows on.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::compute;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, PhysicalExpr};

use super::{Chooser, Rule};
use crate::inspect::estimated_rows;
use crate::trees::{Plan, RewriteTree, Rewritten};

/// Fewer rows are not worth another operator.
const ROWS_MIN: u64 = 1_000;
/// The aggregates that do not depend on the order of their rows.
const MERGEABLE: [&str; 15] = [
    "avg",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bool_and",
    "bool_or",
    "corr",
    "count",
    "max",
    "min",
    "stddev",
    "stddev_pop",
    "sum",
    "var",
    "var_pop",
];

/// Rewrites a physical plan that is optimized.
pub(crate) fn group_once(plan: Plan, chooser: &Chooser) -> Rewritten<Plan> {
    plan.rewrite_up(|plan| {
        let Some(sets) = plan.downcast_ref::<AggregateExec>() else {
            return Ok(Transformed::no(plan));
        };
        if !can_merge(sets) || plan.output_ordering().is_some() {
            return Ok(Transformed::no(plan));
        }
        let rows = estimated_rows(sets.input());
        if !chooser.accepts(Rule::RollupOnce, rows.is_none_or(|rows| rows >= ROWS_MIN)) {
            return Ok(Transformed::no(plan));
        }
        if let Some(rows) = rows {
            let what = format!(
                "{} sets share one grouping",
                sets.group_expr().groups().len()
            );
            chooser.note(Rule::RollupOnce, &what, rows);
        }
        in_two_steps(sets).map(Transformed::yes)
    })
}

fn can_merge(aggregate: &AggregateExec) -> bool {
    let keys = aggregate.group_expr();
    *aggregate.mode() == AggregateMode::Partial
        && keys.groups().len() > 1
        && !keys.expr().is_empty()
        && aggregate.limit_options().is_none()
        && aggregate.aggr_expr().iter().all(|call| {
            MERGEABLE.contains(&call.fun().name())
                && call.order_bys().is_empty()
                && call.groups_accumulator_supported()
        })
}

fn in_two_steps(sets: &AggregateExec) -> Result<Plan> {
    let keys = sets.group_expr();
    let finest = AggregateExec::try_new(
        AggregateMode::Partial,
        PhysicalGroupBy::new_single(keys.expr().to_vec()),
        sets.aggr_expr().to_vec(),
        sets.filter_expr().to_vec(),
        sets.input().clone(),
        sets.input_schema(),
    )?;

    // Its columns are the keys, and then the state of each call.
    let schema = finest.schema();
    let mut columns = schema.fields().iter().enumerate().map(|(number, field)| {
        Arc::new(Column::new(field.name(), number)) as Arc<dyn PhysicalExpr>
    });
    let grouped_keys = keys
        .expr()
        .iter()
        .zip(columns.by_ref())
        .map(|((_, name), column)| (column, name.clone()))
        .collect();
    let mut calls = Vec::new();
    for call in sets.aggr_expr() {
        let states = columns.by_ref().take(call.state_fields()?.len()).collect();
        let merge = MergeStates {
            call: call.clone(),
            signature: Signature::variadic_any(Volatility::Immutable),
        };
        let merge = AggregateExprBuilder::new(Arc::new(merge.into()), states)
            .schema(schema.clone())
            .alias(call.name());
        calls.push(Arc::new(merge.build()?));
    }

    Ok(Arc::new(AggregateExec::try_new(
        AggregateMode::Partial,
        PhysicalGroupBy::new(
            grouped_keys,
            keys.null_expr().to_vec(),
            keys.groups().to_vec(),
            true,
        ),
        calls,
        vec![None; sets.aggr_expr().len()],
        Arc::new(finest),
        schema.clone(),
    )?))
}

/// An aggregate whose arguments are the states of another. DataFusion's own modes for merging
/// states take no grouping sets.
#[derive(Debug, PartialEq)]
struct MergeStates {
    call: Arc<AggregateFunctionExpr>,
    signature: Signature,
}

impl Eq for MergeStates {}

impl Hash for MergeStates {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.call.name().hash(state);
    }
}

impl AggregateUDFImpl for MergeStates {
    fn name(&self) -> &str {
        "merge_states"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.call.field().data_type().clone())
    }

    fn state_fields(&self, _: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.call.state_fields()
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        internal_err!("{} needs groups", self.name())
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        _: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Merging(self.call.create_groups_accumulator()?)))
    }
}

struct Merging(Box<dyn GroupsAccumulator>);

impl GroupsAccumulator for Merging {
    fn update_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        let Some(filter) = filter else {
            return self.0.merge_batch(states, groups, total);
        };
        // DataFusion makes the total of an empty input from a row that it filters out.
        let states = states
            .iter()
            .map(|state| compute::filter(state, filter))
            .collect::<Result<Vec<_>, _>>()?;
        let groups: Vec<usize> = groups
            .iter()
            .zip(filter)
            .filter_map(|(group, passes)| passes?.then_some(*group))
            .collect();
        self.0.merge_batch(&states, &groups, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.0.merge_batch(states, groups, total)
    }

    fn convert_to_state(
        &self,
        states: &[ArrayRef],
        _: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        Ok(states.to_vec())
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        self.0.state(groups)
    }

    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        self.0.evaluate(groups)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
