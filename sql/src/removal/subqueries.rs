//! The subqueries of a condition. The plan attempt runs each once, and tasks get constants.
//!
//! ```text
//! customer in (select id from 'leavers.csv')   =>   customer in (7, 12)
//! ```

use std::collections::HashSet;

use datafusion::arrow::array::{RecordBatch, new_empty_array};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery, lit};
use futures_util::TryStreamExt;
use vivat_shared::shown::{shown, thousands};

use crate::plan::logical::Logical;
use crate::source::Access;
use crate::trees::{RewritePlan, RewriteTree};
use crate::types::ipc;

/// Every task gets all values, and plans with them.
const VALUES_MAX: usize = 100_000;

/// Runs the subqueries of a plan for one task, and returns a batch of distinct values for each.
pub(crate) async fn answer_subqueries(logical: &Logical, access: &Access) -> Result<Vec<Vec<u8>>> {
    let mut plans = Vec::new();
    replace_each(logical.plan.clone(), |subquery| {
        plans.push(subquery.subquery.clone());
        Ok(Vec::new())
    })?;

    let mut answers = Vec::new();
    for plan in plans {
        let values = distinct_values(logical, &plan, access).await?;
        let column = if values.is_empty() {
            new_empty_array(plan.schema().field(0).data_type())
        } else {
            ScalarValue::iter_to_array(values)?
        };
        answers.push(ipc::encode(&RecordBatch::try_from_iter([(
            "value", column,
        )])?)?);
    }
    Ok(answers)
}

async fn distinct_values(
    logical: &Logical,
    plan: &LogicalPlan,
    access: &Access,
) -> Result<Vec<ScalarValue>> {
    let mut batches = logical.execute(plan, access).await?;
    let mut values = HashSet::new();
    while let Some(batch) = batches.try_next().await? {
        for row in 0..batch.num_rows() {
            values.insert(ScalarValue::try_from_array(batch.column(0), row)?);
        }
        if values.len() > VALUES_MAX {
            return plan_err!(
                "a subquery of the condition has more than {} values: use several statements, \
                 each for a range of the rows",
                thousands(VALUES_MAX as u64)
            );
        }
    }
    Ok(values.into_iter().collect())
}

/// Refuses blanks around the values of lists that are read as texts only for this condition.
///
/// A query shows ` 42` in such a list as 42. As a text it would match nothing, and `not in` would
/// remove the row that it was meant to keep.
pub(crate) fn check_blanks(answers: &[Vec<u8>]) -> Result<()> {
    for answer in answers {
        let batch = ipc::decode(answer.clone())?;
        for row in 0..batch.num_rows() {
            let value = ScalarValue::try_from_array(batch.column(0), row)?;
            if let Some(Some(text)) = value.try_as_str()
                && text.trim_ascii() != text
            {
                return plan_err!(
                    "a subquery gives the text '{}' with blanks around it, so no rows were \
                     removed: select `trim(cast(COLUMN as text))`",
                    shown(text)
                );
            }
        }
    }
    Ok(())
}

/// Puts what [`answer_subqueries`] has returned in the place of the subqueries.
pub(super) fn with_answers(plan: LogicalPlan, answers: &[Vec<u8>]) -> Result<LogicalPlan> {
    let mut answers = answers.iter();
    replace_each(plan, |_| {
        let Some(answer) = answers.next() else {
            return plan_err!("it takes no subquery: write the values into the condition");
        };
        let batch = ipc::decode(answer.clone())?;
        (0..batch.num_rows())
            .map(|row| ScalarValue::try_from_array(batch.column(0), row).map(lit))
            .collect()
    })
}

/// Replaces each subquery by its values, always in the same order.
fn replace_each(
    plan: LogicalPlan,
    mut values: impl FnMut(&Subquery) -> Result<Vec<Expr>>,
) -> Result<LogicalPlan> {
    let replaced = plan.rewrite_up(|operator| {
        operator.rewrite_expressions(|expression| {
            expression.rewrite_up(|part| replace(part, &mut values))
        })
    });
    Ok(replaced?.data)
}

fn replace(
    part: Expr,
    values: &mut impl FnMut(&Subquery) -> Result<Vec<Expr>>,
) -> Result<Transformed<Expr>> {
    Ok(Transformed::yes(match part {
        Expr::InSubquery(test) if is_plain(&test.subquery) => {
            let list = values(&test.subquery)?;
            if list.is_empty() {
                lit(test.negated)
            } else {
                test.expr.in_list(list, test.negated)
            }
        }
        Expr::ScalarSubquery(subquery) if is_plain(&subquery) => match &values(&subquery)?[..] {
            [] => lit(ScalarValue::try_from(
                subquery.subquery.schema().field(0).data_type(),
            )?),
            [value] => value.clone(),
            _ => return plan_err!("a subquery has more than one row: compare with `in`"),
        },
        Expr::InSubquery(_)
        | Expr::ScalarSubquery(_)
        | Expr::Exists(_)
        | Expr::SetComparison(_) => {
            return plan_err!(
                "a subquery here must give one column, and cannot use the outer row: write \
                 `id in (select id from ...)`"
            );
        }
        other => return Ok(Transformed::no(other)),
    }))
}

fn is_plain(subquery: &Subquery) -> bool {
    subquery.outer_ref_columns.is_empty() && subquery.subquery.schema().fields().len() == 1
}
