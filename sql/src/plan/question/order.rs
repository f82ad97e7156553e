//! Translates `order-by`, `limit` and `limit-by`, and breaks ties as the text programs do.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{Expr, ExprFunctionExt, LogicalPlanBuilder, SortExpr, ident, lit};
use vivat_programs::tables::question::Order;

use super::scope::{Column, Origin, Rows, Scope};
use super::{ProgramQuery, calls, shown};

/// The order of rows for which none is asked.
#[derive(Debug, Clone, Copy)]
pub(super) enum Natural {
    /// They are rows of the input, which `sort` orders as texts.
    Input,
    /// They begin with a key of this many columns.
    Keys(usize),
}

/// Returns true if DataFusion orders such values as `order-by` does.
pub(super) fn is_ordered_by_type(data_type: &DataType) -> bool {
    data_type.is_numeric() || data_type.is_temporal() || *data_type == DataType::Boolean
}

/// Returns the plan of the result, and its columns.
pub(super) fn ordered(
    asked: &ProgramQuery,
    Rows { plan, mut scope }: Rows,
    natural: Natural,
    is_ordered: bool,
) -> Result<(LogicalPlanBuilder, Vec<Column>)> {
    let order = scope.bind(|header| asked.question.order(header))?;
    let mut keys = keys(&order, &scope, natural, is_ordered)?;
    let mut columns = shown(asked, &scope);
    let mut computed = Scope::pin(
        columns.iter_mut().map(|column| &mut column.value.expr),
        "column",
    );
    computed.extend(Scope::pin(
        keys.iter_mut().map(|key| &mut key.expr),
        "order",
    ));
    let mut plan = plan.project(computed)?;
    if order.groups > 0 {
        let (groups, within) = keys.split_at(order.groups);
        let groups = groups.iter().map(|group| group.expr.clone()).collect();
        let rank = row_number().partition_by(groups).order_by(within.to_vec());
        plan = plan.window([rank.build()?.alias("rank")])?;
        plan = plan.filter(ident("rank").lt_eq(lit(order.limit as u64)))?;
    }
    if !keys.is_empty() {
        plan = plan.sort(keys)?;
    }
    if order.limit > 0 && order.groups == 0 {
        plan = plan.limit(0, Some(order.limit))?;
    }
    let result = columns.iter().map(|column| column.value.expr.clone());
    Ok((plan.project(result)?, columns))
}

fn keys(order: &Order, scope: &Scope, natural: Natural, is_ordered: bool) -> Result<Vec<SortExpr>> {
    let (translator, flat) = (scope.translator(), scope.flat());
    let is_trimmed = |column: &Column| column.origin != Origin::Stated;
    let text = |column: &Column| calls::text(column.value.clone(), is_trimmed(column)).expr;
    let record = || {
        let columns = flat
            .iter()
            .map(|column| (column.value.expr.clone(), is_trimmed(column)));
        (!flat.is_empty()).then(|| calls::record(columns.collect()))
    };
    // By bytes, an empty field comes first.
    let by_bytes = |expr: Expr| expr.sort(!order.is_reversed, !order.is_reversed);
    let mut keys = Vec::new();
    for (bound, descends) in &order.keys {
        let value = translator.value(bound)?.present();
        keys.push(if is_ordered_by_type(&value.data_type) {
            value.expr.sort(!descends, false)
        } else {
            let arguments = translator.arguments(bound);
            scope
                .calls
                .order_key(bound.clone(), arguments, *descends)
                .sort(true, false)
        });
    }
    match (natural, order.column) {
        (_, Some(place)) => keys.push(by_bytes(text(&scope.named()[place]))),
        (Natural::Keys(count), _) if keys.is_empty() && order.limit == 0 => {
            if !is_ordered {
                return Ok(keys);
            }
            keys.extend(
                scope.whole[..count]
                    .iter()
                    .map(|column| by_bytes(text(column))),
            );
        }
        (_, None) if keys.is_empty() => keys.extend(record().map(by_bytes)),
        (_, None) => {}
    }
    if order.ties_by_record {
        keys.extend(record().map(|field| field.sort(true, true)));
    }
    keys.extend(
        scope
            .positions
            .iter()
            .map(|position| position.clone().sort(true, false)),
    );
    Ok(keys)
}
