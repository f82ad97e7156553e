//! Rewrites the uses of tagged columns that only the whole plan shows.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions::string::expr_fn::replace;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, SortExpr, cast, lit};

use super::expressions::Usage;
use super::{Scope, TextUses};
use crate::source::TextTag;
use crate::trees::{RewritePlan, project};

pub(super) fn rewrite(plan: LogicalPlan, uses: &mut TextUses) -> Result<LogicalPlan> {
    let plan = plan.rewrite_up_with_subqueries(|plan| keys(plan, uses).map(Transformed::yes))?;
    // Only now is it known which columns are used by value.
    Ok(plan
        .data
        .rewrite_up_with_subqueries(|plan| null_tests(one_notation(plan, uses)?, uses))?
        .data)
}

/// Handles the columns by which an operator orders, groups or matches rows.
fn keys(mut plan: LogicalPlan, uses: &mut TextUses) -> Result<LogicalPlan> {
    let schema = &merge_schema(&plan.inputs());
    let mut scope = Scope { schema, uses };
    match &mut plan {
        LogicalPlan::Sort(sort) => scope.order(&mut sort.expr),
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            distinct.on_expr.iter().for_each(|key| scope.by_text(key));
            if let Some(keys) = &mut distinct.sort_expr {
                let mut later = keys.split_off(distinct.on_expr.len());
                later
                    .iter_mut()
                    .for_each(|key| scope.by_value(&mut key.expr));
                // The first keys must stay those of `on`. A text has one value, so grouping by
                // both gives the same groups.
                scope.order(keys);
                distinct.on_expr = keys.iter().map(|key| key.expr.clone()).collect();
                keys.append(&mut later);
            }
        }
        LogicalPlan::Distinct(Distinct::All(_)) => schema
            .iter()
            .for_each(|column| scope.by_text(&column.into())),
        LogicalPlan::Aggregate(aggregate) => aggregate
            .group_expr
            .iter()
            .for_each(|key| scope.by_text(key)),
        LogicalPlan::Join(join) => {
            for (left, right) in &mut join.on {
                scope.compare(vec![left, right], Usage::Equality);
            }
        }
        _ => {}
    }
    Ok(plan)
}

impl Scope<'_> {
    /// Orders by values. Texts break the ties, so that those without a value have an order too.
    fn order(&mut self, keys: &mut Vec<SortExpr>) {
        for position in 0..keys.len() {
            let by_text = keys[position].clone();
            if self.convert(&mut keys[position].expr, true) {
                keys.push(by_text);
            }
        }
    }
}

/// Returns the plan with the values of its columns.
pub(super) fn with_values(plan: Arc<LogicalPlan>, uses: &mut TextUses) -> Result<Arc<LogicalPlan>> {
    let schema = plan.schema();
    let mut scope = Scope { schema, uses };
    let columns = schema
        .iter()
        .map(|(table, field)| {
            let mut column = Expr::from((table, field));
            scope.by_value(&mut column);
            column.alias_qualified(table.cloned(), field.name())
        })
        .collect();
    project(columns, plan)
}

/// A union makes texts of the numbers beside texts. If these are then read with a decimal comma,
/// the numbers must be written with one.
fn one_notation(mut plan: LogicalPlan, uses: &TextUses) -> Result<LogicalPlan> {
    let LogicalPlan::Union(union) = &mut plan else {
        return Ok(plan);
    };
    let needs_comma = |tag: TextTag| {
        tag.conversion()
            .is_some_and(|conversion| conversion.has_decimal_comma())
            && tag
                .remark()
                .is_some_and(|remark| uses.remarks.contains(&remark))
    };
    let commas: Vec<_> = union
        .schema
        .fields()
        .iter()
        .map(|field| TextTag::from_field(field).is_some_and(needs_comma))
        .collect();
    if !commas.contains(&true) {
        return Ok(plan);
    }

    for input in &mut union.inputs {
        let columns = input
            .schema()
            .iter()
            .zip(&commas)
            .map(|((table, field), has_comma)| {
                let column = Expr::from((table, field));
                if *has_comma && field.data_type().is_numeric() {
                    replace(cast(column, DataType::Utf8), lit("."), lit(","))
                        .alias_qualified(table.cloned(), field.name())
                } else {
                    column
                }
            })
            .collect();
        *input = project(columns, Arc::clone(input))?;
    }
    Ok(plan)
}

/// Lets `count` and `is null` take `n/a` for null, if the query uses that column by value.
fn null_tests(plan: LogicalPlan, uses: &mut TextUses) -> Result<Transformed<LogicalPlan>> {
    let schema = &merge_schema(&plan.inputs());
    let mut scope = Scope { schema, uses };
    plan.rewrite_parts(|mut expression| {
        let mut is_changed = false;
        if let Some(tested) = tested_for_null(&mut expression)
            && let Some(word) = scope.tag(tested).and_then(|tag| tag.missing_word())
        {
            if scope.uses.null_words.contains(&word) {
                is_changed = scope.convert(tested, false);
            } else {
                scope.uses.remarks.insert(word);
            }
        }
        Ok(Transformed::new_transformed(expression, is_changed))
    })
}

fn tested_for_null(expression: &mut Expr) -> Option<&mut Expr> {
    match expression {
        Expr::IsNull(tested) | Expr::IsNotNull(tested) => Some(tested),
        Expr::AggregateFunction(call) if call.func.name() == "count" => {
            call.params.args.first_mut()
        }
        Expr::WindowFunction(call) if call.fun.name() == "count" => call.params.args.first_mut(),
        _ => None,
    }
}
