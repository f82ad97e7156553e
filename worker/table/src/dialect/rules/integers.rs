//! Makes integers that overflow an error. DataFusion lets them wrap around.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Projection,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, Window, cast,
};
use datafusion::optimizer::AnalyzerRule;

use crate::functions::arithmetic::Arithmetic;
use crate::trees::RewritePlan;

/// Holds the sum of more 64-bit integers than anybody has.
pub(super) const WIDE: DataType = DataType::Decimal128(28, 0);

/// Replaces `+`, `-` and `*` of integers. It runs before types are coerced.
#[derive(Debug)]
pub(crate) struct CheckedArithmetic;

impl FunctionRewrite for CheckedArithmetic {
    fn name(&self) -> &str {
        "checked_arithmetic"
    }

    fn rewrite(
        &self,
        sum: Expr,
        schema: &DFSchema,
        _: &ConfigOptions,
    ) -> Result<Transformed<Expr>> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &sum else {
            return Ok(Transformed::no(sum));
        };
        let Some(operator) = Arithmetic::from_operator(*op) else {
            return Ok(Transformed::no(sum));
        };
        let integer = |operand: &Expr| operand.get_type(schema).ok().filter(DataType::is_integer);
        let Some(result) = integer(left).and(integer(right)).and(integer(&sum)) else {
            return Ok(Transformed::no(sum));
        };
        let operands = [left, right].map(|operand| cast(Expr::clone(operand), result.clone()));
        let checked = ScalarUDF::from(Checked {
            operator,
            signature: Signature::exact(vec![result; 2], Volatility::Immutable),
        });
        Ok(Transformed::yes(checked.call(operands.into())))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked {
    operator: Arithmetic,
    signature: Signature,
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        match self.operator {
            Arithmetic::Plus => "plus",
            Arithmetic::Minus => "minus",
            Arithmetic::Times => "times",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, operands: &[DataType]) -> Result<DataType> {
        Ok(operands.first().cloned().unwrap_or(DataType::Int64))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.operator.invoke(&call)
    }
}

/// Adds integers up as wide decimals, and casts the sum back. It runs after types are coerced.
#[derive(Debug)]
pub(crate) struct CheckedSums;

impl AnalyzerRule for CheckedSums {
    fn name(&self) -> &str {
        "checked_sums"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let checked = plan.rewrite_up_with_subqueries(|plan| {
            let wide = match &plan {
                LogicalPlan::Aggregate(aggregate)
                    if let Some(sums) = widened(&aggregate.aggr_expr, &aggregate.input) =>
                {
                    let groups = aggregate.group_expr.clone();
                    LogicalPlan::Aggregate(Aggregate::try_new(
                        aggregate.input.clone(),
                        groups,
                        sums,
                    )?)
                }
                LogicalPlan::Window(window)
                    if let Some(sums) = widened(&window.window_expr, &window.input) =>
                {
                    LogicalPlan::Window(Window::try_new(sums, window.input.clone())?)
                }
                _ => return Ok(Transformed::no(plan)),
            };
            let columns = plan.schema().iter().zip(wide.schema().iter()).map(
                |((table, before), (wide_table, now))| {
                    let column = Expr::from((wide_table, now));
                    if before == now {
                        column
                    } else {
                        narrowed(column, before.data_type())
                            .alias_qualified(table.cloned(), before.name())
                    }
                },
            );
            let narrow = Projection::try_new(columns.collect(), Arc::new(wide.clone()))?;
            Ok(Transformed::yes(LogicalPlan::Projection(narrow)))
        });
        Ok(checked?.data)
    }
}

/// Returns the calls with wide sums, or `None` if none of them adds integers or durations up.
fn widened(calls: &[Expr], input: &LogicalPlan) -> Option<Vec<Expr>> {
    let (mut calls, mut is_changed) = (calls.to_vec(), false);
    for summed in calls.iter_mut().filter_map(summed) {
        *summed = match summed.get_type(input.schema()) {
            // 64 bits of nanoseconds are only 292 years.
            Ok(DataType::Duration(_)) => cast(cast(summed.clone(), DataType::Int64), WIDE),
            Ok(data_type) if data_type.is_integer() => cast(summed.clone(), WIDE),
            _ => continue,
        };
        is_changed = true;
    }
    is_changed.then_some(calls)
}

fn narrowed(wide: Expr, data_type: &DataType) -> Expr {
    match data_type {
        DataType::Duration(_) => cast(cast(wide, DataType::Int64), data_type.clone()),
        _ => cast(wide, data_type.clone()),
    }
}

/// Returns the argument of a call of `sum` or `avg`. The integers of `avg` are doubles by now.
fn summed(call: &mut Expr) -> Option<&mut Expr> {
    let adds = |name: &str| matches!(name, "sum" | "avg");
    match call {
        Expr::Alias(alias) => summed(&mut alias.expr),
        Expr::AggregateFunction(call) if adds(call.func.name()) => call.params.args.first_mut(),
        Expr::WindowFunction(call) if adds(call.fun.name()) => call.params.args.first_mut(),
        _ => None,
    }
}
