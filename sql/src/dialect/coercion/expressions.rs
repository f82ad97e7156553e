//! Finds the operands of an expression that meet.

use std::iter::once;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::expr_fn::nullif;
use datafusion::logical_expr::binary::binary_numeric_coercion;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, Subquery, cast, lit, when,
};

use super::operands::{Coercion, Scope};
use super::table::{Place, is_null_word};
use super::zones::is_utc;
use super::{quotients, zones};
use crate::dialect::growth::may_copy;
use crate::functions::PIN;
use crate::functions::markers::WHOLE;
use crate::inspect::{columns, date_part};
use crate::trees;

impl Coercion {
    /// Rewrites an expression whose operands are rewritten already.
    pub(super) fn expression(&mut self, expr: &mut Expr, scope: Scope<'_>) -> Result<()> {
        if let Some(meaning) = without_null_word(expr, scope) {
            *expr = meaning;
            self.has_changed = true;
            return Ok(());
        }
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if let Some(place) = place(*op) => {
                self.binary([left, right], scope, place)
            }
            Expr::Between(test) => {
                let operands = [&mut *test.expr, &mut *test.low, &mut *test.high];
                self.all(operands, scope, Place::Comparison)
            }
            Expr::InList(test) => {
                let operands = once(&mut *test.expr).chain(&mut test.list);
                self.all(operands, scope, Place::Comparison)
            }
            Expr::InSubquery(test) => self.with_rows(&mut test.expr, &mut test.subquery, scope),
            Expr::SetComparison(test) => self.with_rows(&mut test.expr, &mut test.subquery, scope),
            Expr::Case(case) => {
                if let Some(tested) = case.expr.as_deref_mut() {
                    let choices = case
                        .when_then_expr
                        .iter_mut()
                        .map(|(choice, _)| &mut **choice);
                    self.all(once(tested).chain(choices), scope, Place::Comparison)?;
                }
                let results = case
                    .when_then_expr
                    .iter_mut()
                    .map(|(_, result)| &mut **result);
                self.all(
                    results.chain(case.else_expr.as_deref_mut()),
                    scope,
                    Place::Branches,
                )
            }
            Expr::ScalarFunction(call) if call.name() == "nullif" => self.nullif(expr, scope),
            Expr::ScalarFunction(call) => self.call(call, scope),
            // A pin follows the type of its expression.
            Expr::TryCast(typed)
                if let Expr::ScalarFunction(call) = &*typed.expr
                    && call.name() == PIN =>
            {
                let data_type = typed.expr.get_type(scope.schema).unwrap_or(DataType::Null);
                typed.field = Arc::new(typed.field.as_ref().clone().with_data_type(data_type));
                Ok(())
            }
            Expr::WindowFunction(call) => self.window(call, scope),
            _ => Ok(()),
        }
    }

    pub(super) fn binary(
        &mut self,
        [left, right]: [&mut Expr; 2],
        scope: Scope<'_>,
        own: Place,
    ) -> Result<()> {
        // `1 < x < 5` must stay an error. With true as 1, it would always hold.
        if matches!(left, Expr::BinaryExpr(inner) if place(inner.op) == Some(Place::Comparison)) {
            return Ok(());
        }
        self.all([left, right], scope, own)
    }

    pub(super) fn all<'e>(
        &mut self,
        operands: impl IntoIterator<Item = &'e mut Expr>,
        scope: Scope<'e>,
        place: Place,
    ) -> Result<()> {
        let mut operands: Vec<_> = operands
            .into_iter()
            .map(|expr| scope.operand(expr))
            .collect();
        self.unite(&mut operands, place)
    }

    pub(super) fn call(&mut self, call: &mut ScalarFunction, scope: Scope<'_>) -> Result<()> {
        match (call.func.name(), call.args.as_mut_slice()) {
            ("coalesce" | "greatest" | "least" | "make_array" | "nullif", arguments) => {
                self.all(arguments, scope, Place::Arguments)
            }
            ("nvl", arguments) => self.all(arguments, scope, Place::IfNull),
            ("nvl2", [_, results @ ..]) => self.all(results, scope, Place::Branches),
            (
                "array_has" | "array_position" | "array_positions" | "array_append",
                [list, item, ..],
            )
            | ("array_prepend", [item, list]) => self.with_items(item, list, scope),
            (WHOLE, [division]) => {
                self.has_changed |= quotients::truncate(division, scope);
                Ok(())
            }
            ("date_part", [part, interval])
                if date_part(part).is_some_and(super::days::depends_on_days)
                    && matches!(scope.data_type(interval), DataType::Interval(_)) =>
            {
                *interval = self.give_days(std::mem::take(interval), scope)?.data;
                Ok(())
            }
            // `at time zone 'UTC'` is how a query itself gives an instant its zone.
            ("timezone", [Expr::Literal(zone, _), time]) if !is_utc(&zone.to_string()) => {
                let own = scope.data_type(time);
                self.has_changed |= zones::give_utc(time, scope.inputs, &own);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// DataFusion's `nullif` compares bits, so it tells 0 from -0, and 24 hours from a day.
    fn nullif(&mut self, expr: &mut Expr, scope: Scope<'_>) -> Result<()> {
        let Expr::ScalarFunction(call) = expr else {
            return Ok(());
        };
        let [value, other] = call.args.as_slice() else {
            return Ok(());
        };
        let mut is_equal = value.clone().eq(other.clone());
        self.call(call, scope)?;
        let (value, other) = (call.args[0].clone(), call.args[1].clone());

        let result = scope.data_type(expr);
        if result.is_floating() && !may_copy(&value) && may_copy(&other) && !other.is_volatile() {
            // A second call drops the zero of the other sign.
            let zero = lit(ScalarValue::new_zero(&result)?);
            let other = cast(other, result);
            let opposite = when(other.clone().eq(zero), -other).end()?;
            *expr = nullif(std::mem::take(expr), opposite);
            self.has_changed = true;
            return Ok(());
        }
        if (result.is_floating() || matches!(result, DataType::Interval(_))) && !value.is_volatile()
        {
            self.expression(&mut is_equal, scope)?;
            let null = lit(ScalarValue::try_from(&result)?);
            *expr = when(is_equal, null).otherwise(cast(value, result))?;
            self.has_changed = true;
        }
        Ok(())
    }

    /// Lets a value meet the items of a list.
    fn with_items(&mut self, value: &mut Expr, list: &mut Expr, scope: Scope<'_>) -> Result<()> {
        let DataType::List(field) = scope.data_type(list) else {
            return Ok(());
        };
        // It stands for any item.
        let mut item = Expr::OuterReferenceColumn(field.clone(), field.name().into());
        self.all([&mut *value, &mut item], scope, Place::Arguments)?;

        let (own, mut items) = (scope.data_type(value), scope.data_type(&item));
        if own != items
            && let Some(wider) = binary_numeric_coercion(&own, &items)
        {
            *value = cast(std::mem::take(value), wider.clone());
            items = wider;
            self.has_changed = true;
        }
        if items != *field.data_type() {
            *list = cast(std::mem::take(list), DataType::new_list(items, true));
        }
        Ok(())
    }

    /// Lets a value, or each of `(a, b)`, meet its column of a subquery.
    fn with_rows(
        &mut self,
        tested: &mut Expr,
        rows: &mut Subquery,
        scope: Scope<'_>,
    ) -> Result<()> {
        let plan = rows.subquery.as_ref();
        let mut columns = columns(plan);
        let values = if columns.len() == 1 {
            std::slice::from_mut(tested)
        } else if let Expr::ScalarFunction(tuple) = tested {
            tuple.args.as_mut_slice()
        } else {
            return Ok(());
        };
        for (value, column) in values.iter_mut().zip(&mut columns) {
            let column = Scope::from_plan(&plan).operand(column);
            self.unite(&mut [scope.operand(value), column], Place::Comparison)?;
        }
        project(&mut rows.subquery, columns)
    }
}

/// Returns what `x <> 'null'` means if `x` is no text, so that the word was read as null.
fn without_null_word(expr: &Expr, scope: Scope<'_>) -> Option<Expr> {
    let tested = |value: &Expr, word: &Expr| {
        let word = word.as_literal()?.try_as_str()??;
        is_null_word(word, &scope.data_type(value)).then(|| value.clone())
    };
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::Eq => tested(left, right)
                .or_else(|| tested(right, left))
                .map(Expr::is_null),
            Operator::NotEq => tested(left, right)
                .or_else(|| tested(right, left))
                .map(Expr::is_not_null),
            _ => None,
        },
        Expr::ScalarFunction(call)
            if let ("nullif", [value, word]) = (call.name(), &call.args[..]) =>
        {
            tested(value, word)
        }
        _ => None,
    }
}

fn place(operator: Operator) -> Option<Place> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match operator {
        Eq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom | Lt | LtEq | NotEq => {
            Some(Place::Comparison)
        }
        other => other.is_numerical_operators().then_some(Place::Arithmetic),
    }
}

/// Replaces the columns of a plan by their converted values, under the same names.
pub(crate) fn project(plan: &mut Arc<LogicalPlan>, values: Vec<Expr>) -> Result<()> {
    if values.iter().all(|value| value.try_as_col().is_some()) {
        return Ok(());
    }
    let named = values
        .into_iter()
        .zip(plan.schema().iter())
        .map(|(value, (table, field))| value.alias_qualified(table.cloned(), field.name()));
    *plan = trees::project(named.collect(), Arc::clone(plan))?;
    Ok(())
}
