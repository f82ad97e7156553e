//! Finds the columns of a query whose types depend on a guess.
//!
//! ```text
//! select price, price * 2, cast(price as double), count(*) from 'sales.csv' group by all
//!        guessed  guessed   named                  fixed
//! ```

use std::collections::HashSet;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::lineage::{Origin, input_name, origin};
use crate::source::InspectedInput;

/// Returns the positions of those columns.
pub(super) fn guessed_columns(query: &LogicalPlan, inputs: &[InspectedInput]) -> Vec<usize> {
    (0..query.schema().fields().len())
        .filter(|column| is_guessed(query, *column, inputs))
        .collect()
}

fn is_guessed(query: &LogicalPlan, column: usize, inputs: &[InspectedInput]) -> bool {
    let mut open = vec![(query, column)];
    let mut seen = HashSet::new();
    while let Some((plan, column)) = open.pop() {
        if !seen.insert((std::ptr::from_ref(plan), column)) {
            continue;
        }
        match origin(plan, column) {
            Some(Origin::Scan(scan)) => {
                let name = plan.schema().field(column).name();
                let table = input_name(scan).unwrap_or_default();
                if inputs
                    .iter()
                    .any(|input| input.name() == table && input.has_guessed_type(name))
                {
                    return true;
                }
            }
            Some(Origin::Expression(expression, input)) => {
                let operands = uncast_columns(expression, input);
                open.extend(operands.into_iter().map(|operand| (input, operand)));
            }
            Some(Origin::Columns(columns)) => open.extend(columns),
            Some(Origin::Literals(_)) => {}
            None => return true,
        }
    }
    false
}

/// Returns the columns of `input` that an expression uses outside of casts.
fn uncast_columns(expression: &Expr, input: &LogicalPlan) -> Vec<usize> {
    let mut columns = Vec::new();
    let _infallible = expression.apply(|part| {
        if matches!(part, Expr::Cast(_) | Expr::TryCast(_)) {
            return Ok(TreeNodeRecursion::Jump);
        }
        if let Some(column) = part.try_as_col() {
            columns.extend(input.schema().maybe_index_of_column(column));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    columns
}
