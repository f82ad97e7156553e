//! Finds the values that a condition and its subqueries compare, and where these come from.
//!
//! It reads a plan before its types are coerced, so each operand still has its own type.

use std::collections::HashSet;
use std::iter::once;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, Subquery};

use crate::lineage::{Origin, origin};
use crate::types::item_of;

/// What an expression does with operands that it gives one type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Equality,
    Order,
    /// One of them becomes the result, as in `coalesce`.
    Choice,
}

/// A column of an operator, by its position.
pub(super) type PlanColumn<'p> = (&'p LogicalPlan, usize);

/// One side of a comparison.
pub(super) struct Operand<'p> {
    pub(super) expression: &'p Expr,
    pub(super) field: FieldRef,
    /// The operators whose columns it can name, from the innermost query outwards.
    pub(super) scope: &'p [&'p LogicalPlan],
}

impl Operand<'_> {
    /// Returns the type of the values that are compared. Lists are compared item by item.
    pub(super) fn data_type(&self) -> &DataType {
        let field = item_of(self.field.data_type()).unwrap_or(&self.field);
        match field.data_type() {
            DataType::Dictionary(_, values) => values,
            plain => plain,
        }
    }

    /// Returns its text, if it is a literal in quotes.
    pub(super) fn quoted(&self) -> Option<&str> {
        self.expression.as_literal()?.try_as_str()?
    }
}

type Visit<'v> = &'v mut dyn FnMut(Usage, &[Operand<'_>]) -> Result<()>;

/// Visits all comparisons of a plan. `outer` is the scope around it, if it is a subquery.
pub(super) fn for_each_comparison(
    plan: &LogicalPlan,
    outer: &[&LogicalPlan],
    visit: Visit<'_>,
) -> Result<()> {
    let inputs = plan.inputs();
    let scope = [&inputs[..], outer].concat();
    for (position, input) in inputs.iter().enumerate() {
        // The right side of a lateral join can name the left one.
        for_each_comparison(input, &[&inputs[..position], outer].concat(), visit)?;
    }

    if let LogicalPlan::Join(join) = plan {
        for (left, right) in &join.on {
            let mut keys = operands(vec![left], &inputs[..1]);
            keys.extend(operands(vec![right], &inputs[1..]));
            visit(Usage::Equality, &keys)?;
        }
    }
    plan.apply_expressions(|whole| {
        whole.apply(|part| {
            if let Some(rows) = subquery(part) {
                for_each_comparison(&rows.subquery, &scope, visit)?;
            }
            visit_expression(part, &scope, visit)?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(())
}

fn visit_expression(part: &Expr, scope: &[&LogicalPlan], visit: Visit<'_>) -> Result<()> {
    let Some((usage, compared)) = compared(part) else {
        return Ok(());
    };
    // In `(a, b) = (1, 2)`, each position is a comparison of its own.
    for position in 0..compared.first().map_or(0, |first| items(first).len()) {
        let values = compared
            .iter()
            .filter_map(|tuple| items(tuple).get(position));
        let rows = subquery(part).map(|rows| rows.subquery.as_ref());
        let column = rows
            .and_then(|rows| rows.schema().iter().nth(position))
            .map(Expr::from);

        let mut all = operands(values.collect(), scope);
        all.extend(operands(column.iter().collect(), rows.as_slice()));
        visit(usage, &all)?;
    }
    Ok(())
}

/// Returns the operands that get one type, apart from the rows of a subquery.
fn compared(expression: &Expr) -> Option<(Usage, Vec<&Expr>)> {
    Some(match expression {
        Expr::BinaryExpr(test) => (usage(test.op)?, vec![&*test.left, &*test.right]),
        Expr::Between(test) => (Usage::Order, vec![&*test.expr, &*test.low, &*test.high]),
        Expr::InList(test) => (
            Usage::Equality,
            once(&*test.expr).chain(&test.list).collect(),
        ),
        Expr::InSubquery(test) => (Usage::Equality, vec![&*test.expr]),
        Expr::SetComparison(test) => (usage(test.op)?, vec![&*test.expr]),
        Expr::Case(case) => {
            let choices = case.when_then_expr.iter().map(|(choice, _)| &**choice);
            (
                Usage::Equality,
                once(case.expr.as_deref()?).chain(choices).collect(),
            )
        }
        Expr::ScalarFunction(call) => match call.name() {
            "coalesce" | "nullif" | "greatest" | "least" | "make_array" => {
                (Usage::Choice, call.args.iter().collect())
            }
            _ => return None,
        },
        _ => return None,
    })
}

fn usage(operator: Operator) -> Option<Usage> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match operator {
        Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom => Some(Usage::Equality),
        Lt | LtEq | Gt | GtEq => Some(Usage::Order),
        _ => None,
    }
}

/// Returns the items of a tuple, or else the expression itself.
fn items(expression: &Expr) -> &[Expr] {
    match expression {
        Expr::ScalarFunction(call) if call.name() == "struct" => &call.args,
        single => std::slice::from_ref(single),
    }
}

fn subquery(expression: &Expr) -> Option<&Subquery> {
    match expression {
        Expr::ScalarSubquery(rows) => Some(rows),
        Expr::InSubquery(test) => Some(&test.subquery),
        Expr::SetComparison(test) => Some(&test.subquery),
        Expr::Exists(test) => Some(&test.subquery),
        _ => None,
    }
}

/// Leaves out faulty expressions, which DataFusion reports later.
fn operands<'p>(expressions: Vec<&'p Expr>, scope: &'p [&'p LogicalPlan]) -> Vec<Operand<'p>> {
    let schema = merge_schema(scope);
    expressions
        .into_iter()
        .filter_map(|expression| {
            let (_, field) = expression.to_field(&schema).ok()?;
            Some(Operand {
                expression,
                field,
                scope,
            })
        })
        .collect()
}

/// Returns the columns of tables from which an operand is computed.
///
/// It looks only into the expressions for which `follows` is true. If it cannot see through an
/// operator, it returns that operator's column.
pub(super) fn sources<'p>(
    operand: &Operand<'p>,
    follows: fn(&Expr) -> bool,
) -> Vec<PlanColumn<'p>> {
    let mut open = named_columns(operand.expression, operand.scope, follows);
    let (mut found, mut seen) = (Vec::new(), HashSet::new());
    while let Some((plan, column)) = open.pop() {
        if !seen.insert((std::ptr::from_ref(plan), column)) {
            continue;
        }
        match (origin(plan, column), plan) {
            (Some(Origin::Expression(expression, input)), _) => {
                open.extend(named_columns(expression, &[input], follows));
            }
            (Some(Origin::Columns(columns)), _) => open.extend(columns),
            (Some(Origin::Literals(_)), _) => {}
            (None, LogicalPlan::Unnest(unnest)) => {
                let list = unnest.dependency_indices.get(column);
                open.extend(list.map(|list| (unnest.input.as_ref(), *list)));
            }
            (Some(Origin::Scan(_)) | None, _) => found.push((plan, column)),
        }
    }
    found
}

fn named_columns<'p>(
    expression: &'p Expr,
    scope: &[&'p LogicalPlan],
    follows: fn(&Expr) -> bool,
) -> Vec<PlanColumn<'p>> {
    let mut found = Vec::new();
    expression
        .apply(|part| {
            match part {
                Expr::Column(name) | Expr::OuterReferenceColumn(_, name) => {
                    found.extend(scope.iter().find_map(|plan| {
                        Some((*plan, plan.schema().maybe_index_of_column(name)?))
                    }));
                }
                Expr::ScalarSubquery(rows) => found.push((rows.subquery.as_ref(), 0)),
                _ if follows(part) => {}
                _ => return Ok(TreeNodeRecursion::Jump),
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .expect("the visitor returns no error");
    found
}
