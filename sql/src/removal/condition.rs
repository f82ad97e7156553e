//! The condition of `delete`, `optimize` and `--replace-where`.
//!
//! It depends on nothing but the row that it tests, so all passes and attempts agree on it. A row
//! for which it is null does not match.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, new_null_array,
};
use datafusion::arrow::compute::prep_null_mask_filter;
use datafusion::arrow::datatypes::{Field, FieldRef, Fields, Schema, SchemaRef};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, internal_err, plan_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::optimizer::Optimizer;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use vivat_shared::shown::{shorten, shown};

use super::{strict, subqueries};
use crate::dialect::coercion::coerce;
use crate::plan::logical::Logical;
use crate::sink::Unwritable;
use crate::trees::RewriteTree;
use crate::types::conform;

/// A message shows so much of a row.
const ROW_BYTES_MAX: usize = 200;

#[derive(Debug)]
pub(crate) struct Condition {
    /// Its columns have the table's own names.
    pub(super) expression: Expr,
    physical: Arc<dyn PhysicalExpr>,
    /// The columns that it reads.
    used: SchemaRef,
}

impl Condition {
    /// `logical` is the query of the matching rows in a table with these columns. `answers` are the
    /// results of its subqueries. Fails if the [`strict`] reading refuses the condition.
    pub(super) fn new(logical: &Logical, table: &Schema, answers: &[Vec<u8>]) -> Result<Self> {
        strict::check(&logical.plan)?;
        let plan = subqueries::with_answers(logical.plan.clone(), answers)?;
        // A subquery may have given an empty text, which is now a literal.
        strict::check(&plan)?;
        Self::from_plan(plan, &logical.state, table)
    }

    /// Reads the condition as a query does. It is for `optimize`, which removes no rows.
    pub(super) fn lenient(logical: &Logical, table: &Schema, answers: &[Vec<u8>]) -> Result<Self> {
        let plan = subqueries::with_answers(logical.plan.clone(), answers)?;
        Self::from_plan(plan, &logical.state, table)
    }

    fn from_plan(plan: LogicalPlan, state: &SessionState, table: &Schema) -> Result<Self> {
        if filter(&plan)?.predicate.is_volatile() {
            return plan_err!(
                "the condition must not be random: choose rows by their values, like id % 10 = 0"
            );
        }
        // Other rules would move the condition, or divide it among operators.
        let plan =
            state
                .analyzer()
                .execute_and_check(coerce(plan)?, state.config_options(), |_, _| {})?;
        let plan = Optimizer::with_rules(vec![Arc::new(SimplifyExpressions::new())]).optimize(
            plan,
            state,
            |_, _| {},
        )?;
        let expression = in_own_names(filter(&plan)?, table)?;

        let named = expression.column_refs();
        let used: Fields = table
            .fields()
            .iter()
            .filter(|field| named.iter().any(|column| column.name == *field.name()))
            .map(|field| Field::clone(field).with_nullable(true))
            .collect();
        let used = Arc::new(Schema::new(used));
        let physical = create_physical_expr(
            &expression,
            &DFSchema::try_from(used.clone())?,
            state.execution_props(),
            &PhysicalPlanningContext::default(),
        )?;
        Ok(Self {
            expression,
            physical,
            used,
        })
    }

    /// Returns the positions of those columns that it reads.
    pub(crate) fn positions(&self, columns: &Fields) -> Vec<usize> {
        self.used
            .fields()
            .iter()
            .filter_map(|field| Some(columns.find(field.name())?.0))
            .collect()
    }

    /// Returns true if it reads no other columns than these.
    pub(super) fn reads_only(&self, columns: &Fields) -> bool {
        self.positions(columns).len() == self.used.fields().len()
    }

    /// Returns for each row whether it matches. The result has no nulls.
    pub(crate) fn matches(&self, rows: &RecordBatch) -> Result<BooleanArray> {
        let values = self
            .physical
            .evaluate(&self.operands(rows)?)?
            .into_array(rows.num_rows())?;
        let values = as_boolean_array(&values)?;
        Ok(if values.null_count() > 0 {
            prep_null_mask_filter(values)
        } else {
            values.clone()
        })
    }

    /// Fails if a new row does not match, because the next run would not replace it.
    pub(crate) fn check_new_rows(&self, rows: &RecordBatch) -> Result<()> {
        let Some(row) = self
            .matches(rows)?
            .values()
            .iter()
            .position(|matches| !matches)
        else {
            return Ok(());
        };
        let mut values = describe_row(self.used.fields(), self.operands(rows)?.columns(), row)?;
        if !values.is_empty() {
            values.insert_str(0, ", with ");
        }
        Err(Unwritable(format!(
            "the query has a row outside --replace-where{values}: add the condition to the \
             query's `where`, or widen it. Nothing was committed"
        ))
        .into())
    }

    /// Returns the columns that it reads. One that the job adds to the table is null in old rows.
    fn operands(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let operand = |field: &FieldRef| match rows.column_by_name(field.name()) {
            Some(column) => conform(column, field.data_type(), field.name()),
            None => Ok(new_null_array(field.data_type(), rows.num_rows())),
        };
        let columns = self
            .used
            .fields()
            .iter()
            .map(operand)
            .collect::<Result<_, _>>()
            .map_err(|misfit| Unwritable(misfit.to_string()))?;
        let count = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        Ok(RecordBatch::try_new_with_options(
            self.used.clone(),
            columns,
            &count,
        )?)
    }
}

/// Returns the values of a row for a message, like `day = 2026-01-31, customer = 7`.
pub(crate) fn describe_row(
    fields: &[FieldRef],
    columns: &[ArrayRef],
    row: usize,
) -> Result<String> {
    let options = FormatOptions::new().with_null("null");
    let mut values = Vec::new();
    for (field, column) in fields.iter().zip(columns) {
        let texts = ArrayFormatter::try_new(column, &options)?;
        values.push(format!("{} = {}", field.name(), texts.value(row)));
    }
    let mut text = shown(&values.join(", ")).into_owned();
    shorten(&mut text, ROW_BYTES_MAX);
    Ok(text)
}

fn filter(plan: &LogicalPlan) -> Result<&Filter> {
    match plan {
        LogicalPlan::Projection(projection) => filter(&projection.input),
        LogicalPlan::Filter(filter) => Ok(filter),
        _ => internal_err!("a condition was planned as {}", plan.display()),
    }
}

/// Takes the alias and the query's spelling out of the names of columns.
fn in_own_names(filter: &Filter, table: &Schema) -> Result<Expr> {
    let renamed = filter
        .predicate
        .clone()
        .unalias_nested()
        .data
        .rewrite_up(|part| {
            let Expr::Column(column) = &part else {
                return Ok(Transformed::no(part));
            };
            let field = table.field(filter.input.schema().index_of_column(column)?);
            Ok(Transformed::yes(Expr::Column(Column::from_name(
                field.name(),
            ))))
        });
    Ok(renamed?.data)
}
