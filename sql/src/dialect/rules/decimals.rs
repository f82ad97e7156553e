//! Computes `+`, `-` and `*` of decimals with our kernels, in projections and in aggregates.
//!
//! ```text
//! sum(price * (1 - discount))   =>   sum(decimal_times(price, decimal_minus(1, discount)))
//! ```
//!
//! Conditions and keys keep their operators, because scans and joins derive ranges from them.

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::functions::adapters::Computation;
use crate::functions::arithmetic::Arithmetic;
use crate::trees::{RewritePlan, RewriteTree, Rewritten};

/// Rewrites an optimized plan. No name and no type changes.
pub(crate) fn replace_operators(plan: LogicalPlan) -> Rewritten<LogicalPlan> {
    plan.rewrite_up_with_subqueries(|mut plan| {
        let (exprs, input) = match &mut plan {
            LogicalPlan::Projection(projection) => (&mut projection.expr, &projection.input),
            LogicalPlan::Aggregate(aggregate) => (&mut aggregate.aggr_expr, &aggregate.input),
            _ => return Ok(Transformed::no(plan)),
        };
        let schema: &DFSchema = input.schema();
        let mut has_changed = false;
        for expr in exprs {
            if expr.exists(|part| Ok(DecimalOperator::from_expr(part, schema).is_some()))? {
                let name = NamePreserver::new_for_projection().save(expr);
                let calls = std::mem::take(expr).rewrite_up(|part| Ok(as_call(part, schema)))?;
                *expr = name.restore(calls.data);
                has_changed = true;
            }
        }
        Ok(Transformed::new_transformed(plan, has_changed))
    })
}

/// Returns true for a function that this rule has put in the place of an operator.
pub(crate) fn is_decimal_operator(function: &ScalarUDF) -> bool {
    function.inner().downcast_ref::<DecimalOperator>().is_some()
}

fn as_call(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match (DecimalOperator::from_expr(&expr, schema), expr) {
        (Some(function), Expr::BinaryExpr(binary)) => {
            Transformed::yes(ScalarUDF::from(function).call(vec![*binary.left, *binary.right]))
        }
        (_, other) => Transformed::no(other),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DecimalOperator {
    operator: Arithmetic,
    result: DataType,
    signature: Signature,
}

impl DecimalOperator {
    fn from_expr(expr: &Expr, schema: &DFSchema) -> Option<Self> {
        let Expr::BinaryExpr(binary) = expr else {
            return None;
        };
        let operator = Arithmetic::from_operator(binary.op)?;
        for operand in [&binary.right, &binary.left] {
            if !matches!(operand.get_type(schema), Ok(DataType::Decimal128(..))) {
                return None;
            }
        }
        Some(Self {
            operator,
            result: expr.get_type(schema).ok()?,
            signature: Signature::any(2, Volatility::Immutable),
        })
    }
}

impl ScalarUDFImpl for DecimalOperator {
    fn name(&self) -> &str {
        match self.operator {
            Arithmetic::Plus => "decimal_plus",
            Arithmetic::Minus => "decimal_minus",
            Arithmetic::Times => "decimal_times",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let is_nullable = call.arg_fields.iter().any(|operand| operand.is_nullable());
        Ok(Field::new(self.name(), self.result.clone(), is_nullable).into())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.operator.compute(call)
    }
}
