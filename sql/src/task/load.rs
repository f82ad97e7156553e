//! The plan of a load: files that come one by one give the rows that they would give together.
//!
//! New files are read with the types of all files so far. The rows in the table cannot follow when
//! a type widens. So the load stops if the query would now make other rows of the earlier files.

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::utils::quote_identifier;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator};
use vivat_engine::{EngineError, SourceReport};
use vivat_shared::details::{Detail, WidenedColumn};
use vivat_shared::shown::{shorten, shown};
use vivat_shared::table_remark::{TableRemark, Topic};

use super::runtime::TaskRuntime;
use crate::lineage::passed_on;
use crate::plan::logical::Logical;
use crate::plan::script::{PlanInputs, Script};
use crate::plan::usage::UsedColumns;
use crate::source::names::FILENAME;
use crate::source::{ChangedColumn, InspectedInput, Inspection, RENAME, no_table};

/// The types of nested columns may be long.
const CHANGE_BYTES_MAX: usize = 200;

/// An operation whose result depends on the type of its operand, and not only on the value.
#[derive(Debug, PartialEq, Eq)]
enum TypedUse {
    /// `900 / 1000` is 0.
    IntegerDivision,
    /// `2.1` may be printed as `2.10`.
    Printing(DataType),
    /// `10` is less than `9`.
    TextOrder,
}

/// A query over the source of a load.
pub(super) struct LoadPlan<'p> {
    pub(super) script: &'p Script,
    pub(super) runtime: &'p TaskRuntime<'p>,
    pub(super) inspection: Inspection<'p>,
    pub(super) source: &'p InspectedInput,
    pub(super) inputs: PlanInputs,
}

/// Returns `None` if the statement has a mistake. The plan of its stages then reports that.
pub(super) fn try_logical(
    script: &Script,
    inputs: &PlanInputs,
    runtime: &TaskRuntime<'_>,
) -> Result<Option<Logical>, EngineError> {
    Ok(runtime.plan(script.logical(inputs))?.ok())
}

impl LoadPlan<'_> {
    /// Returns the used columns that have widened, unless one of them stops the load.
    pub(super) fn widened_columns(&self) -> Result<Vec<WidenedColumn>, EngineError> {
        let changed = self.source.changed_columns()?;
        if changed.is_empty() {
            return Ok(Vec::new());
        }
        let now = try_logical(self.script, &self.inputs, self.runtime)?;
        let now = now.as_ref().map(Logical::query);
        let by_value = self.script.text_values.uses().remarks;
        let used = now.map(UsedColumns::from_plan).unwrap_or_default();
        let used = used.in_table(self.source.name());

        let mut widened = Vec::new();
        for column in changed.iter().filter(|column| used.has(column.now.name())) {
            let name = column.now.name();
            let advice = if column.changes_notation
                && by_value.iter().any(|remark| is_use_of(remark, name))
            {
                Some("correct the file, or name the notation with --decimal comma or strptime")
            } else if self.changes_rows(column, now)? {
                Some(
                    "correct the file, or cast the column to one type before the query divides, \
                      compares or prints it",
                )
            } else {
                None
            };
            let is_told =
                !column.changes_notation && widened.len() < WidenedColumn::RULE.keys_max.into();
            if advice.is_none() && !is_told {
                continue;
            }

            let file = self.source.changing_file(column, self.inspection)?;
            let mut change = column.describe();
            shorten(&mut change, CHANGE_BYTES_MAX);
            if let Some(advice) = advice {
                let detail = format!(
                    "it changes column `{}` {change}, so the loaded files would now give other \
                     rows than the table has: {advice}; to keep those and guess anew, {RENAME}",
                    shown(name)
                );
                return Err(no_table(&file, detail));
            }
            widened.push(WidenedColumn {
                name: name.clone(),
                file,
                change,
                is_within: column.now.data_type().is_nested(),
            });
        }
        Ok(widened)
    }

    /// Returns true if the query does something else with the column's earlier type.
    fn changes_rows(
        &self,
        column: &ChangedColumn,
        now: Option<&LogicalPlan>,
    ) -> Result<bool, EngineError> {
        let mut inputs = self.inputs.clone();
        for table in inputs
            .tables
            .iter_mut()
            .filter(|table| table.name == self.source.name())
        {
            *table = self.source.planned_before(column)?;
        }
        let both = try_logical(self.script, &inputs, self.runtime)?.zip(now);
        Ok(both.is_some_and(|(before, now)| typed_uses(before.query()) != typed_uses(now)))
    }

    /// Returns what the ledger must keep.
    pub(super) fn report(&self) -> Result<SourceReport, EngineError> {
        let logical = try_logical(self.script, &self.inputs, self.runtime)?;
        Ok(SourceReport {
            filename_column: logical.and_then(|logical| self.filename_column(logical.query())),
            ..self.source.source_report()?
        })
    }

    /// Returns the column of the result into which the query passes the names of the files.
    fn filename_column(&self, plan: &LogicalPlan) -> Option<String> {
        if self.source.has_column(FILENAME) {
            return None;
        }
        let column = plan.schema().fields().iter().find(|column| {
            let alone = Schema::new(vec![Field::clone(column)]);
            let origins = passed_on(plan, &alone);
            let [(input, own)] = &origins[..] else {
                return false;
            };
            input == self.source.name() && own.name() == FILENAME
        })?;
        Some(quote_identifier(column.name()).into_owned())
    }
}

/// Returns true if a remark shows that the query needs the values of this column's texts.
fn is_use_of(remark: &TableRemark, name: &str) -> bool {
    // A remark shortens a long name.
    let named = TableRemark::new(Topic::ReadAs, name, ["", ""]);
    remark.column == named.column && !matches!(remark.topic(), Topic::Blanks | Topic::MissingWord)
}

fn typed_uses(plan: &LogicalPlan) -> Vec<TypedUse> {
    let mut uses = Vec::new();
    let _infallible = plan.apply_with_subqueries(|operator| {
        let schema = merge_schema(&operator.inputs());
        operator.apply_expressions(|root| {
            root.apply(|expression| {
                expression.apply_children(|operand| {
                    uses.extend(typed_use(expression, operand, &schema));
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })
    });
    uses
}

fn typed_use(expression: &Expr, operand: &Expr, schema: &DFSchema) -> Option<TypedUse> {
    let result = expression.get_type(schema).ok()?;
    if let Expr::BinaryExpr(binary) = expression {
        match binary.op {
            Operator::Divide => return result.is_integer().then_some(TypedUse::IntegerDivision),
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                let (left, right) = (
                    binary.left.get_type(schema).ok()?,
                    binary.right.get_type(schema).ok()?,
                );
                return (left.is_string() && right.is_string()).then_some(TypedUse::TextOrder);
            }
            _ => {}
        }
    }

    // Integers, dates and booleans are printed as they were written, and so is what has a pattern.
    let printed = match operand.get_type(schema).ok()? {
        DataType::Decimal128(_, places @ 1..) => DataType::Decimal128(0, places),
        float if float.is_floating() => float,
        time @ DataType::Timestamp(..) if !matches!(expression, Expr::ScalarFunction(_)) => time,
        _ => return None,
    };
    result.is_string().then_some(TypedUse::Printing(printed))
}
