//! Translates the expressions of programs.
//!
//! An expression is left to DataFusion if it only compares and adds values of one kind. That cannot
//! fail, so the order of evaluation does not matter. Any other goes to the evaluator as a whole.

use datafusion::arrow::compute::kernels::cast_utils::{Parser, string_to_timestamp_nanos};
use datafusion::arrow::datatypes::{DataType, Date32Type, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions::core::expr_fn::nullif;
use datafusion::functions::math::expr_fn::nanvl;
use datafusion::logical_expr::{Expr, Operator, binary_expr, cast, lit, when};
use vivat_programs::tables::question::{Bound, Function, Node, Relation, Sign};

use super::calls::Arguments;
use super::scope::Scope;
use crate::source::Refusal;

/// Holds exact results whose places are not known in advance.
pub(super) const WIDE: DataType = DataType::Decimal256(76, 30);
const WHOLE: DataType = DataType::Decimal128(38, 0);
/// Holds every integer of 64 bits.
const INTEGER: DataType = DataType::Decimal128(20, 0);
/// With more places, a decimal of 128 bits has too few digits before the point.
const PLACES_MAX: i8 = 20;

/// An expression of a plan, with its type.
#[derive(Debug, Clone)]
pub(super) struct Typed {
    pub(super) expr: Expr,
    pub(super) data_type: DataType,
}

impl Typed {
    pub(super) fn new(expr: Expr, data_type: DataType) -> Self {
        Self { expr, data_type }
    }

    pub(super) fn missing() -> Self {
        Self::new(lit(ScalarValue::Utf8(None)), DataType::Utf8)
    }

    fn constant(value: ScalarValue) -> Self {
        let data_type = value.data_type();
        Self::new(lit(value), data_type)
    }

    pub(super) fn cast(self, data_type: DataType) -> Self {
        if self.data_type == data_type {
            self
        } else {
            Self::new(cast(self.expr, data_type.clone()), data_type)
        }
    }

    /// Returns its values in place of their numbers in a dictionary.
    pub(super) fn plain(self) -> Self {
        match self.data_type.clone() {
            DataType::Dictionary(_, values) => self.cast(*values),
            DataType::Null => self.cast(DataType::Utf8),
            _ => self,
        }
    }

    /// Returns the same with null for `NaN`, which is a missing number.
    pub(super) fn present(self) -> Self {
        if !self.data_type.is_floating() {
            return self.plain();
        }
        let none = lit(ScalarValue::Float64(None));
        Self::new(nanvl(self.float().expr, none), DataType::Float64)
    }

    /// A short float is the number that its digits say: 0.1, not 0.10000000149.
    pub(super) fn float(self) -> Self {
        match self.data_type {
            DataType::Float16 | DataType::Float32 | DataType::Decimal256(..) => {
                self.cast(DataType::Utf8).cast(DataType::Float64)
            }
            _ => self.cast(DataType::Float64),
        }
    }

    /// Returns an integer or a short decimal as a decimal of 128 bits, with its digits and places.
    pub(super) fn decimal(self) -> Option<(Expr, u8, i8)> {
        match self.data_type {
            DataType::Decimal128(digits, places) if places >= 0 => {
                Some((self.expr, digits, places))
            }
            DataType::Decimal32(digits, places) | DataType::Decimal64(digits, places) => {
                self.cast(DataType::Decimal128(digits, places)).decimal()
            }
            ref other if other.is_integer() => self.cast(INTEGER).decimal(),
            _ => None,
        }
    }
}

pub(super) struct Translator<'s> {
    columns: Vec<Typed>,
    scope: &'s Scope,
}

impl<'s> Translator<'s> {
    pub(super) fn new(columns: Vec<Typed>, scope: &'s Scope) -> Self {
        Self { columns, scope }
    }

    pub(super) fn value(&self, bound: &Bound) -> Result<Typed> {
        if let Some(place) = bound.column() {
            return Ok(self.columns[place].clone());
        }
        if let Some(native) = self.native(bound, bound.node()) {
            return Ok(native.present());
        }
        if let Node::Call(Function::If, all) = bound.node()
            && let [condition, value] = &all[..]
        {
            let Typed { expr, data_type } = self.value(&bound.part(value))?.plain();
            let chosen = when(self.condition(&bound.part(condition))?, expr).end()?;
            return Ok(Typed::new(chosen, data_type));
        }
        let result = self.result(bound, bound.node());
        let result = if result.is_null() {
            DataType::Utf8
        } else {
            result
        };
        self.evaluated(bound, result)
    }

    fn evaluated(&self, bound: &Bound, result: DataType) -> Result<Typed> {
        if !bound.places().is_empty() {
            let calls = &self.scope.calls;
            return Ok(calls.evaluated(bound.clone(), self.arguments(bound), result));
        }
        let text =
            constant(bound).map_err(|error| Refusal::of_table(&self.scope.display, error))?;
        Ok(Typed::constant(ScalarValue::Utf8(text)).cast(result))
    }

    pub(super) fn arguments(&self, bound: &Bound) -> Arguments {
        let columns = bound
            .places()
            .iter()
            .map(|place| self.columns[*place].clone());
        Arguments {
            columns: columns.map(|column| column.plain().expr).collect(),
            positions: self.scope.positions.clone(),
        }
    }

    /// The parts that DataFusion can test come first, so that it can skip row groups by them.
    pub(super) fn condition(&self, bound: &Bound) -> Result<Expr> {
        let parts = bound.node().conjuncts();
        let mut tests: Vec<Expr> = parts
            .iter()
            .filter_map(|part| self.truth(bound, part))
            .collect();
        if tests.len() < parts.len() {
            tests.push(
                self.evaluated(&bound.as_condition(), DataType::Boolean)?
                    .expr,
            );
        }
        Ok(tests.into_iter().reduce(Expr::and).unwrap_or(lit(true)))
    }

    /// Returns the value as a number. `name` is for messages.
    pub(super) fn number(&self, value: Typed, name: &str) -> Result<Typed> {
        let value = value.present();
        match value.data_type {
            DataType::Boolean => Ok(value.cast(DataType::Int64)),
            ref number if number.is_numeric() => Ok(value),
            _ => Self::new(vec![value], self.scope).evaluated(&Bound::of_number(name), WIDE),
        }
    }

    fn truth(&self, bound: &Bound, node: &Node) -> Option<Expr> {
        let native = self.native(bound, node)?;
        (native.data_type == DataType::Boolean).then_some(native.expr)
    }

    /// Returns `None` if DataFusion would compute something else. Floats may be `NaN`.
    fn native(&self, bound: &Bound, node: &Node) -> Option<Typed> {
        let (value, truth) = (
            |node| self.native(bound, node),
            |node| self.truth(bound, node),
        );
        let condition = match node {
            Node::Column(column) => {
                return Some(self.columns[bound.places()[*column]].clone().plain());
            }
            Node::Number(_) => return Some(literal(&constant(&bound.part(node)).ok()??)),
            Node::Negative(a) if matches!(**a, Node::Number(_)) => {
                return Some(literal(&constant(&bound.part(node)).ok()??));
            }
            Node::Sum(sign, a, b) => return arithmetic(*sign, [value(a)?, value(b)?], node),
            Node::Truth(truth) => lit(*truth),
            Node::Not(a) => !truth(a)?,
            Node::And(a, b) => truth(a)?.and(truth(b)?),
            Node::Or(a, b) => truth(a)?.or(truth(b)?),
            Node::IsMissing(a) => value(a)?.present().expr.is_null(),
            Node::Compare(relation, a, b) => self.compared(bound, *relation, a, b)?,
            Node::In(a, others) => {
                let each = others
                    .iter()
                    .map(|b| self.compared(bound, Relation::Equal, a, b));
                balanced(&each.collect::<Option<Vec<_>>>()?)
            }
            _ => return None,
        };
        Some(Typed::new(condition, DataType::Boolean))
    }

    fn compared(&self, bound: &Bound, relation: Relation, a: &Node, b: &Node) -> Option<Expr> {
        let operator = match relation {
            Relation::Equal => Operator::Eq,
            Relation::Unequal => Operator::NotEq,
            Relation::Less => Operator::Lt,
            Relation::LessOrEqual => Operator::LtEq,
            Relation::Greater => Operator::Gt,
            Relation::GreaterOrEqual => Operator::GtEq,
        };
        let a = self.native(bound, a)?;
        if let Node::Text(text) | Node::Time(text, _) = b {
            let text = str::from_utf8(text).ok()?;
            let is_word = matches!(b, Node::Text(_)) && !text.starts_with(char::is_numeric);
            let b = match (&a.data_type, operator) {
                (own, Operator::Eq | Operator::NotEq) if own.is_string() && is_word => lit(text),
                (own, _) => lit(moment(text, own)?),
            };
            return Some(binary_expr(a.expr, operator, b));
        }
        let b = self.native(bound, b)?;
        let types = [&a.data_type, &b.data_type];
        let [a, b] = match types {
            _ if !types.iter().all(|data_type| data_type.is_numeric()) => {
                let is_plain = types[0].is_temporal() || *types[0] == DataType::Boolean;
                (is_plain && types[0] == types[1]).then_some([a, b])?
            }
            _ if types.iter().any(|data_type| data_type.is_floating()) => {
                [a, b].map(|operand| operand.float().present())
            }
            _ => [a, b],
        };
        Some(binary_expr(a.expr, operator, b.expr))
    }

    /// Returns the type that holds what the evaluator computes.
    fn result(&self, bound: &Bound, node: &Node) -> DataType {
        let of = |node| self.result(bound, node);
        let number = |parts: &[&Node], exact| {
            let has_float = parts
                .iter()
                .any(|part| self.result(bound, part).is_floating());
            if has_float || !node.is_exact() {
                DataType::Float64
            } else {
                exact
            }
        };
        match node {
            Node::Column(_) | Node::Number(_) => {
                match self.native(bound, node).map(|typed| typed.data_type) {
                    Some(own) if own.is_floating() => DataType::Float64,
                    Some(own) if own.is_integer() => WHOLE,
                    Some(own) if own.is_decimal() => WIDE,
                    Some(DataType::Boolean) => DataType::Boolean,
                    Some(_) | None => DataType::Utf8,
                }
            }
            Node::Missing | Node::Zone(_) | Node::Unit(_) => DataType::Null,
            Node::Text(_) | Node::Time(..) | Node::Joined(..) => DataType::Utf8,
            Node::Negative(a) => number(&[a], WIDE),
            Node::Sum(Sign::Rest, a, b) if [of(a), of(b)] == [WHOLE, WHOLE] => WHOLE,
            Node::Sum(_, a, b) => number(&[a, b], WIDE),
            Node::Call(Function::If, all) => all[1..].iter().map(of).fold(DataType::Null, united),
            Node::Call(Function::Coalesce, all) => all.iter().map(of).fold(DataType::Null, united),
            Node::Call(function, all) => match function {
                Function::Floor | Function::Ceil => number(&[&all[0]], WHOLE),
                Function::Round if all.len() == 1 => number(&[&all[0]], WHOLE),
                Function::Round | Function::Abs | Function::Sqrt | Function::Number => {
                    number(&[&all[0]], WIDE)
                }
                Function::Size | Function::Epoch => WIDE,
                other if other.counts() => DataType::Int64,
                other if other.tests() => DataType::Boolean,
                _ => DataType::Utf8,
            },
            Node::Truth(_)
            | Node::Not(_)
            | Node::And(..)
            | Node::Or(..)
            | Node::Compare(..)
            | Node::In(..)
            | Node::IsMissing(_)
            | Node::Matches(..) => DataType::Boolean,
        }
    }
}

/// Returns the type for values of both types.
fn united(one: DataType, other: DataType) -> DataType {
    match (one, other) {
        (DataType::Null, own) | (own, DataType::Null) => own,
        (one, other) if one == other => one,
        (one, other) if !one.is_numeric() || !other.is_numeric() => DataType::Utf8,
        (DataType::Float64, _) | (_, DataType::Float64) => DataType::Float64,
        (_, _) => WIDE,
    }
}

/// Joins conditions by `or`. A long chain would be too deep for the planner.
fn balanced(conditions: &[Expr]) -> Expr {
    match conditions {
        [] => lit(false),
        [only] => only.clone(),
        _ => {
            let (first, rest) = conditions.split_at(conditions.len() / 2);
            balanced(first).or(balanced(rest))
        }
    }
}

/// Returns the text of an expression without columns.
fn constant(bound: &Bound) -> Result<Option<String>, String> {
    let mut text = Vec::new();
    let is_present = bound.write(&[], &mut text)?;
    Ok(is_present.then(|| String::from_utf8_lossy(&text).into_owned()))
}

fn literal(number: &str) -> Typed {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = u8::try_from(number.len())
        .ok()
        .filter(|digits| *digits <= 38);
    let exact = format!("{whole}{fraction}").parse().ok().zip(digits);
    Typed::constant(
        match (number.parse(), exact, i8::try_from(fraction.len())) {
            (Ok(whole), _, _) => ScalarValue::Int64(Some(whole)),
            (_, Some((all, digits)), Ok(places)) => {
                ScalarValue::Decimal128(Some(all), digits, places)
            }
            _ => ScalarValue::Float64(number.parse().ok()),
        },
    )
}

/// Returns a date or a time in ISO form as a value of a column's type.
fn moment(text: &str, of: &DataType) -> Option<ScalarValue> {
    let is_day = text.len() == "2026-11-21".len();
    text.as_bytes().get(4).filter(|sign| **sign == b'-')?;
    match of {
        DataType::Date32 if is_day => Some(ScalarValue::Date32(Some(Date32Type::parse(text)?))),
        DataType::Timestamp(_, zone) => {
            let ns = Some(string_to_timestamp_nanos(text).ok()?);
            let exact = ScalarValue::TimestampNanosecond(ns, zone.clone());
            let own = exact.cast_to(of).ok()?;
            let back = own.cast_to(&DataType::Timestamp(TimeUnit::Nanosecond, zone.clone()));
            (back.ok()? == exact).then_some(own)
        }
        _ => None,
    }
}

fn arithmetic(sign: Sign, operands: [Typed; 2], node: &Node) -> Option<Typed> {
    let operator = match sign {
        Sign::Plus => Operator::Plus,
        Sign::Minus => Operator::Minus,
        Sign::Times => Operator::Multiply,
        Sign::Divided => Operator::Divide,
        Sign::Rest | Sign::Power => return None,
    };
    operands
        .iter()
        .all(|operand| operand.data_type.is_numeric())
        .then_some(())?;
    if operands
        .iter()
        .any(|operand| operand.data_type.is_floating())
        || !node.is_exact()
    {
        let [a, b] = operands.map(|operand| operand.float().expr);
        let b = if sign == Sign::Divided {
            nullif(b, lit(0.0))
        } else {
            b
        };
        return Some(Typed::new(binary_expr(a, operator, b), DataType::Float64));
    }
    let [a, b] = operands.map(Typed::decimal);
    let ((a, a_digits, a_places), (b, b_digits, b_places)) = a.zip(b)?;
    let (digits, places) = match sign {
        Sign::Times => (a_digits + b_digits + 1, a_places + b_places),
        Sign::Plus | Sign::Minus => {
            let whole = |digits: u8, places: i8| digits.saturating_sub(places.unsigned_abs());
            let places = a_places.max(b_places);
            let whole = whole(a_digits, a_places).max(whole(b_digits, b_places));
            (whole + places.unsigned_abs() + 1, places)
        }
        Sign::Divided | Sign::Rest | Sign::Power => return None,
    };
    let data_type = DataType::Decimal128(digits.min(38), places);
    (places <= PLACES_MAX).then(|| Typed::new(binary_expr(a, operator, b), data_type))
}
