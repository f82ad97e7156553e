//! Lets the calls of `string_agg` in one `select` have different orders.
//!
//! DataFusion demands one sort of the input that suits them all, although each call sorts its own
//! values too. Where the orders differ, we drop that demand.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, Signature,
};
use datafusion::optimizer::AnalyzerRule;

#[derive(Debug)]
pub(crate) struct MixedOrders;

impl AnalyzerRule for MixedOrders {
    fn name(&self) -> &str {
        "mixed_orders"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|mut plan| {
            let LogicalPlan::Aggregate(aggregate) = &mut plan else {
                return Ok(Transformed::no(plan));
            };
            let calls: Vec<_> = aggregate
                .aggr_expr
                .iter_mut()
                .filter_map(demanding_call)
                .collect();
            let is_mixed = calls
                .windows(2)
                .any(|pair| pair[0].params.order_by != pair[1].params.order_by);
            for call in calls {
                if is_mixed && call.func.name() == "string_agg" {
                    call.func = Arc::new(SelfSorting(call.func.clone()).into());
                }
            }
            Ok(Transformed::new_transformed(plan, is_mixed))
        });
        Ok(rewritten?.data)
    }
}

/// Returns the call, if it demands a sorted input.
fn demanding_call(expr: &mut Expr) -> Option<&mut AggregateFunction> {
    match expr {
        Expr::Alias(alias) => demanding_call(&mut alias.expr),
        Expr::AggregateFunction(call) if !call.params.order_by.is_empty() => {
            matches!(call.func.name(), "string_agg" | "nth_value").then_some(call)
        }
        _ => None,
    }
}

/// Returns true if this rule has taken the sort away from a function.
pub(crate) fn sorts_itself(function: &AggregateUDF) -> bool {
    function.name() == "string_agg"
        && function.order_sensitivity() == AggregateOrderSensitivity::Beneficial
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SelfSorting(Arc<AggregateUDF>);

impl AggregateUDFImpl for SelfSorting {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.0.return_type(given)
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(call)
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(call)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        _: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }
}
