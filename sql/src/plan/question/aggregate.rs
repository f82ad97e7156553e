//! Translates the keys and aggregates of `group-by`.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::functions::core::expr_fn::nullif;
use datafusion::functions_aggregate::expr_fn::{
    count, count_distinct, first_value, max, min, stddev, sum, var_sample,
};
use datafusion::functions_aggregate::string_agg::string_agg;
use datafusion::logical_expr::{Expr, ExprFunctionExt, cast, ident, lit, when};
use vivat_programs::tables::question::{Aggregate, AggregateFunction as Function, Bound, Groups};

use super::calls;
use super::expression::{Translator, Typed, WIDE};
use super::order::{Natural, is_ordered_by_type};
use super::scope::{Column, Origin, Rows, Scope};

/// DataFusion gives a sum this many digits more than its terms, but no more than its type has.
const SUM_DIGITS: u8 = 10;
/// The sum of a mean is made a whole number if it has at most this many places.
const MEAN_PLACES_MAX: i8 = 9;

/// Returns the groups, and the order of their keys.
pub(super) fn grouped(groups: &Groups, mut rows: Rows) -> Result<(Rows, Natural)> {
    let (keys, aggregates) = rows.scope.bind(|header| groups.bound(header))?;
    let named = rows.scope.named();
    let key = |(name, place): (String, usize)| {
        let Column { value, origin, .. } = named[place].clone();
        let value = if value.data_type.is_nested() {
            calls::text(value, false)
        } else {
            value.plain()
        };
        Column {
            name,
            value,
            origin,
        }
    };
    let mut columns: Vec<Column> = keys.into_iter().map(key).collect();
    let natural = columns.len();
    let mut sums = Sums {
        scope: &rows.scope,
        translator: rows.scope.translator(),
        arguments: Vec::new(),
        calls: Vec::new(),
    };
    let results = aggregates
        .iter()
        .map(|aggregate| sums.result(aggregate, &named))
        .collect::<Result<Vec<_>>>()?;
    let Sums {
        mut arguments,
        calls,
        ..
    } = sums;
    arguments.extend(Scope::pin(
        columns.iter_mut().map(|column| &mut column.value.expr),
        "key",
    ));
    let keys = columns.iter().map(|column| column.value.expr.clone());
    let calls = (0..)
        .zip(calls)
        .map(|(number, call)| call.alias(format!("sum{number}")));
    let plan = rows.plan.project(arguments)?.aggregate(keys, calls)?;
    columns.extend(results);
    let scope = Scope {
        whole: columns,
        positions: Vec::new(),
        calls: rows.scope.calls.without_places(),
        is_empty: false,
        others: Vec::new(),
        ..rows.scope
    };
    Ok((Rows { plan, scope }, Natural::Keys(natural)))
}

/// Collects the aggregate functions of a plan. Several results may share one.
struct Sums<'s> {
    scope: &'s Scope,
    translator: Translator<'s>,
    /// What is computed for each row.
    arguments: Vec<Expr>,
    calls: Vec<Expr>,
}

impl Sums<'_> {
    /// Returns the column in which each row has the value of an expression.
    fn argument(&mut self, expr: Expr) -> Expr {
        let known = self
            .arguments
            .iter()
            .position(|known| known.clone().unalias() == expr);
        let number = known.unwrap_or(self.arguments.len());
        let name = format!("argument{number}");
        self.arguments
            .extend(known.is_none().then(|| expr.alias(&name)));
        ident(name)
    }

    /// Returns the column in which each group has the result of a call.
    fn call(&mut self, call: Expr, data_type: DataType) -> Typed {
        let known = self.calls.iter().position(|known| *known == call);
        let number = known.unwrap_or(self.calls.len());
        self.calls.extend(known.is_none().then_some(call));
        Typed::new(ident(format!("sum{number}")), data_type)
    }

    fn aggregate(&mut self, function: fn(Expr) -> Expr, value: Expr, data_type: DataType) -> Typed {
        let argument = self.argument(value);
        self.call(function(argument), data_type)
    }

    fn result(&mut self, aggregate: &Aggregate, named: &[Column]) -> Result<Column> {
        let result = |value, origin| Column {
            name: aggregate.name.clone(),
            value,
            origin,
        };
        let Some(column) = aggregate.column.map(|place| &named[place]) else {
            return Ok(result(
                self.call(count(lit(1)), DataType::Int64),
                Origin::Computed,
            ));
        };
        let number = |column: &Column| self.translator.number(column.value.clone(), &column.name);
        let present = column.value.clone().present();
        let value = match aggregate.function {
            Function::Count => self.aggregate(count, present.expr, DataType::Int64),
            Function::DistinctCount => {
                self.aggregate(count_distinct, present.expr, DataType::Int64)
            }
            Function::Sum => self.sum(number(column)?),
            Function::Mean => self.mean(number(column)?),
            Function::WeightedMean => {
                let weight = aggregate.weight.map_or(column, |place| &named[place]);
                self.weighted_mean(number(column)?, number(weight)?)?
            }
            Function::Variance => {
                self.aggregate(var_sample, number(column)?.float().expr, DataType::Float64)
            }
            Function::Deviation => {
                self.aggregate(stddev, number(column)?.float().expr, DataType::Float64)
            }
            Function::Min => self.extreme(present, &column.name, false)?,
            Function::Max => self.extreme(present, &column.name, true)?,
            Function::First => {
                let first = self.first(present, self.scope.positions.clone())?;
                return Ok(result(first, column.origin));
            }
            Function::DistinctList => {
                let text = calls::text(present, column.origin != Origin::Stated);
                let text = self.argument(text.cast(DataType::LargeUtf8).expr);
                let list = string_agg(text.clone(), lit("|"))
                    .distinct()
                    .order_by(vec![text.sort(true, false)])
                    .build()?;
                self.call(list, DataType::LargeUtf8)
            }
            Function::Quantile(_) => return plan_err!("a quantile runs over rows of text"),
        };
        Ok(result(value, Origin::Computed))
    }

    /// Integers and decimals are added as decimals that cannot overflow.
    fn sum(&mut self, number: Typed) -> Typed {
        let (term, data_type) = match (number.clone().decimal(), &number.data_type) {
            (Some((term, digits, places)), _) if digits + SUM_DIGITS <= 38 => {
                (term, DataType::Decimal128(digits + SUM_DIGITS, places))
            }
            (Some((term, _, places)), _) if places > 0 && places <= MEAN_PLACES_MAX => {
                (term, DataType::Decimal128(38, places))
            }
            (Some((.., places)), _) | (None, &DataType::Decimal256(_, places)) => {
                let wide = DataType::Decimal256(76, places);
                (number.cast(wide.clone()).expr, wide)
            }
            (None, _) => (number.float().expr, DataType::Float64),
        };
        self.aggregate(sum, term, data_type)
    }

    /// The quotient of two whole numbers is rounded once: the mean of 0.1, 0.2 and 0.3 is 0.2.
    fn mean(&mut self, number: Typed) -> Typed {
        let rows = self.aggregate(count, number.expr.clone(), DataType::Int64);
        let (total, rows) = (self.sum(number), rows.float().expr);
        let quotient = match total.data_type {
            DataType::Decimal128(_, places @ 1..=MEAN_PLACES_MAX) => {
                let power = 10_i32.pow(places.unsigned_abs().into());
                let whole = total.expr * lit(ScalarValue::Decimal128(Some(power.into()), 10, 0));
                Typed::new(whole, DataType::Null)
                    .cast(DataType::Decimal128(38, 0))
                    .float()
                    .expr
                    / (rows * lit(f64::from(power)))
            }
            DataType::Decimal128(_, 0) | DataType::Float64 => total.float().expr / rows,
            _ => {
                let rows = cast(rows, DataType::Decimal256(20, 0));
                Typed::new(total.cast(WIDE).expr / rows, WIDE).float().expr
            }
        };
        Typed::new(quotient, DataType::Float64)
    }

    fn weighted_mean(&mut self, number: Typed, weight: Typed) -> Result<Typed> {
        let (number, weight) = (number.float().expr, weight.float().expr);
        let used = when(number.clone().is_not_null(), weight.clone()).end()?;
        let weights = self.aggregate(sum, used, DataType::Float64).expr;
        let total = self.aggregate(sum, number * weight, DataType::Float64).expr;
        Ok(Typed::new(
            total / nullif(weights, lit(0.0)),
            DataType::Float64,
        ))
    }

    fn extreme(&mut self, value: Typed, name: &str, is_max: bool) -> Result<Typed> {
        if is_ordered_by_type(&value.data_type) {
            return Ok(self.aggregate(if is_max { max } else { min }, value.expr, value.data_type));
        }
        let (bound, value) = (Bound::of_column(name), calls::text(value, false));
        let arguments = Translator::new(vec![value.clone()], self.scope).arguments(&bound);
        let key = self.scope.calls.order_key(bound, arguments, is_max);
        self.first(value.clone(), vec![key, value.expr])
    }

    /// Returns the first value that is not missing, in the order of `keys`.
    fn first(&mut self, value: Typed, keys: Vec<Expr>) -> Result<Typed> {
        let argument = self.argument(value.expr);
        let keys = keys
            .into_iter()
            .map(|key| self.argument(key).sort(true, false));
        let first = first_value(argument.clone(), Vec::new())
            .order_by(keys.collect())
            .filter(argument.is_not_null())
            .build()?;
        Ok(self.call(first, value.data_type))
    }
}
