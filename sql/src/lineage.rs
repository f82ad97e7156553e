//! Follows the columns of a logical plan to where their values come from.

use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::Column;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, TableScan};

use crate::source::Table;
use crate::types::counterpart;

/// What one operator makes a column of.
pub(crate) enum Origin<'p> {
    Scan(&'p TableScan),
    /// An expression over the columns of an input.
    Expression(&'p Expr, &'p LogicalPlan),
    /// The rows of `values`.
    Literals(Vec<&'p Expr>),
    /// A column of one input, or of each input of a union.
    Columns(Vec<(&'p LogicalPlan, usize)>),
}

/// Returns `None` for an operator that is not known here.
pub(crate) fn origin(plan: &LogicalPlan, column: usize) -> Option<Origin<'_>> {
    Some(match plan {
        LogicalPlan::TableScan(scan) => Origin::Scan(scan),
        LogicalPlan::Projection(projection) => {
            Origin::Expression(&projection.expr[column], &projection.input)
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            Origin::Expression(&distinct.select_expr[column], &distinct.input)
        }
        LogicalPlan::Aggregate(aggregate)
            if !matches!(aggregate.group_expr[..], [Expr::GroupingSet(_)]) =>
        {
            let mut all = aggregate.group_expr.iter().chain(&aggregate.aggr_expr);
            Origin::Expression(all.nth(column)?, &aggregate.input)
        }
        LogicalPlan::Window(window) => {
            match column.checked_sub(window.input.schema().fields().len()) {
                Some(added) => Origin::Expression(&window.window_expr[added], &window.input),
                None => Origin::Columns(vec![(&window.input, column)]),
            }
        }
        LogicalPlan::Values(values) => {
            let rows = values.values.iter().map(|row| row.get(column));
            Origin::Literals(rows.collect::<Option<_>>()?)
        }
        LogicalPlan::Join(_) => {
            let column = Column::from(plan.schema().qualified_field(column));
            let mut sides = plan.inputs().into_iter();
            let side =
                sides.find_map(|side| Some((side, side.schema().maybe_index_of_column(&column)?)));
            Origin::Columns(vec![side?])
        }
        LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::Union(_) => {
            let inputs = plan.inputs().into_iter();
            Origin::Columns(inputs.map(|input| (input, column)).collect())
        }
        _ => return None,
    })
}

/// Returns the columns of inputs that a query passes on unchanged into a table. Each has its own
/// name and the table's type, and comes with the name of its input.
pub(crate) fn passed_on(plan: &LogicalPlan, table: &Schema) -> Vec<(String, Field)> {
    let mut found = Vec::new();
    for field in table.fields() {
        let column = counterpart(field.name(), table.fields(), plan.schema().fields());
        let mut open = Vec::from_iter(column.map(|column| (plan, column)));
        while let Some((plan, column)) = open.pop() {
            match origin(plan, column) {
                Some(Origin::Scan(scan)) => found.extend(input_name(scan).map(|input| {
                    let name = plan.schema().field(column).name();
                    (input, Field::new(name, field.data_type().clone(), true))
                })),
                Some(Origin::Expression(expression, input)) => {
                    let plain = expression.clone().unalias_nested().data;
                    let index = plain
                        .try_as_col()
                        .and_then(|column| input.schema().maybe_index_of_column(column));
                    open.extend(index.map(|index| (input, index)));
                }
                Some(Origin::Columns(columns)) => open.extend(columns),
                Some(Origin::Literals(_)) | None => {}
            }
        }
    }
    found
}

/// Returns the name of the input that a scan reads, if it reads one.
pub(crate) fn input_name(scan: &TableScan) -> Option<String> {
    let provider = source_as_provider(&scan.source).ok()?;
    Some(provider.downcast_ref::<Table>()?.name().to_owned())
}
