//! Decides whether a `case` or an `ifnull` with a result in quotes gives values or texts.
//!
//! `ifnull(n, '0')` gives numbers, unless the query uses it as a text, as `like '1%'` does.
//! With `ifnull(n, '3.10')` it is the other way round, because as numbers 1 would become 1.00:
//! it gives texts, unless the query computes with it, compares it or orders it.

use std::collections::BTreeSet;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, Operator, SortExpr};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;

use super::operands::Coercion;

/// For how many choices the other type is tried. Each try analyzes the plan.
const TRIES_MAX: usize = 64;
/// The functions that order their arguments, or put them where another function can.
const ORDERING: [&str; 10] = [
    "array_agg",
    "greatest",
    "least",
    "make_array",
    "max",
    "min",
    "mode",
    "named_struct",
    "quantile_disc",
    "struct",
];

/// Returns the numbers of the choices that give texts. In the `first` pass, none did.
pub(super) fn giving_texts(plan: &LogicalPlan, first: &Coercion) -> BTreeSet<usize> {
    let mut texts = used_as_texts(plan, first.choices);
    for choice in first.widening.iter().take(TRIES_MAX) {
        let mut more = texts.clone();
        if more.insert(*choice) && Trial::new(plan, &more) <= Trial::new(plan, &texts) {
            texts = more;
        }
    }
    texts
}

fn used_as_texts(plan: &LogicalPlan, choices: usize) -> BTreeSet<usize> {
    let mut texts: BTreeSet<usize> = (1..=choices).collect();
    let mut fewest = Trial::new(plan, &texts).conflicts;
    if Trial::new(plan, &BTreeSet::new()).conflicts <= fewest {
        return BTreeSet::new();
    }
    for choice in 1..=choices.min(TRIES_MAX) {
        texts.remove(&choice);
        let found = Trial::new(plan, &texts).conflicts;
        if found > fewest {
            texts.insert(choice);
        }
        fewest = fewest.min(found);
    }
    texts
}

/// What a plan does with texts, if some choices give them. Less is better.
#[derive(PartialEq, PartialOrd)]
struct Trial {
    /// How many must be cast to values. An invalid plan has the greatest count.
    conflicts: usize,
    /// How many are compared or ordered.
    compared: usize,
}

impl Trial {
    fn new(plan: &LogicalPlan, texts: &BTreeSet<usize>) -> Self {
        let mut pass = Coercion::with_texts(texts.clone());
        let compared = pass
            .plan(plan.clone())
            .and_then(|plan| TypeCoercion::new().analyze(plan, &ConfigOptions::new()))
            .and_then(|plan| count_compared_texts(&plan));
        Self {
            conflicts: if compared.is_ok() {
                pass.conflicts
            } else {
                usize::MAX
            },
            compared: compared.unwrap_or(0),
        }
    }
}

fn count_compared_texts(plan: &LogicalPlan) -> Result<usize> {
    let mut count = 0;
    plan.apply_with_subqueries(|operator| {
        let schema = merge_schema(&operator.inputs());
        // A literal in quotes is a text in every trial, also inside the cast that makes it a value.
        let is_text = |expr: &&Expr| {
            expr.as_literal().is_none() && expr.get_type(&schema).is_ok_and(|own| own.is_string())
        };
        let order: &[SortExpr] = match operator {
            LogicalPlan::Sort(sort) => &sort.expr,
            LogicalPlan::Distinct(Distinct::On(on)) => on.sort_expr.as_deref().unwrap_or_default(),
            _ => &[],
        };
        count += order.iter().map(|key| &key.expr).filter(is_text).count();
        operator.apply_expressions(|expr| {
            expr.apply(|part| {
                count += compared_operands(part).into_iter().filter(is_text).count();
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(count)
}

fn compared_operands(expr: &Expr) -> Vec<&Expr> {
    let (name, arguments, order): (_, _, &[SortExpr]) = match expr {
        Expr::BinaryExpr(test) if test.op != Operator::StringConcat => return vec![&*test.left],
        Expr::Between(test) => return vec![&*test.expr],
        Expr::InList(test) => return vec![&*test.expr],
        Expr::Cast(cast) if cast.field.data_type().is_numeric() => return vec![&*cast.expr],
        Expr::ScalarFunction(call) => (call.name(), &call.args, &[]),
        Expr::AggregateFunction(call) => {
            (call.func.name(), &call.params.args, &call.params.order_by)
        }
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args, &call.params.order_by),
        _ => return Vec::new(),
    };
    let ordered = arguments.iter().filter(|_| ORDERING.contains(&name));
    ordered.chain(order.iter().map(|key| &key.expr)).collect()
}
