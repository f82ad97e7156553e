//! Computes `string_agg` and `array_agg` with an `order by` for many groups at once.
//!
//! DataFusion sorts all input, and then gives each group an accumulator with arrays of its own.
//! Here the input stays unsorted, and a group is one vector of bytes. Calls without groups, with
//! `distinct`, or over structs and lists are left to DataFusion.
//!
//! That sort also orders the other calls: in `list(x order by y), list(y)`, the items of both lists
//! belong together. So it stays unless we can replace all calls that depend on an order.

mod groups;
mod items;

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{
    AggregateOrderSensitivity, format_state_name, grouping_set_to_exprlist,
};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, GroupsAccumulator,
    LogicalPlan, Signature,
};

use self::groups::Groups;
use crate::inspect::depends_on_order;
use crate::trees::{RewritePlan, Rewritten};

/// Rewrites an optimized plan, whose aggregates can no longer lose their keys.
pub(crate) fn replace_calls(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        let mut has_changed = false;
        if let LogicalPlan::Aggregate(aggregate) = &mut plan
            && !grouping_set_to_exprlist(&aggregate.group_expr)?.is_empty()
            && aggregate.aggr_expr.iter().any(depends_on_order)
        {
            let mut calls = aggregate.aggr_expr.clone();
            has_changed = calls
                .iter_mut()
                .filter(|call| depends_on_order(call))
                .all(|call| replace_call(call, aggregate.input.schema()));
            if has_changed {
                aggregate.aggr_expr = calls;
            }
        }
        Ok(Transformed::new_transformed(plan, has_changed))
    })
}

/// Returns true if it has replaced the function.
fn replace_call(call: &mut Expr, input: &DFSchema) -> bool {
    let call = match call {
        Expr::Alias(alias) => return replace_call(&mut alias.expr, input),
        Expr::AggregateFunction(call) => call,
        _ => return false,
    };
    let params = &call.params;
    if params.distinct || params.order_by.is_empty() {
        return false;
    }
    let separator = match (call.func.name(), &params.args[..]) {
        ("array_agg", [_]) => None,
        ("string_agg", [_, Expr::Literal(text, _)]) => {
            Some(text.try_as_str().flatten().unwrap_or_default().to_owned())
        }
        _ => return false,
    };
    let has_plain_keys = params.order_by.iter().all(|key| is_plain(&key.expr, input));
    if !has_plain_keys || !is_plain(&params.args[0], input) {
        return false;
    }
    let original = call.func.clone();
    call.func = Arc::new(AggregateUDF::from(OrderedList {
        original,
        separator,
    }));
    true
}

/// Returns true for a type that Arrow's row format gives back unchanged.
fn is_plain(expr: &Expr, input: &DFSchema) -> bool {
    expr.get_type(input).is_ok_and(|data_type| {
        data_type.is_primitive()
            || data_type.is_string()
            || matches!(data_type, DataType::Boolean | DataType::LargeBinary)
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OrderedList {
    original: Arc<AggregateUDF>,
    /// Only `string_agg` has one.
    separator: Option<String>,
}

impl AggregateUDFImpl for OrderedList {
    fn name(&self) -> &str {
        self.original.name()
    }

    fn signature(&self) -> &Signature {
        self.original.signature()
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.original.return_type(given)
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let name = format_state_name(call.name, "items");
        Ok(vec![Field::new(name, DataType::LargeBinary, true).into()])
    }

    /// With this, DataFusion passes the sort keys and plans no sort.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        _: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        internal_err!("this {} needs groups", self.name())
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(&call, self.separator.clone())?))
    }
}
