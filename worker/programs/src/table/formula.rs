//! Numeric expressions over columns, for `derive` of the regressions and of `group-by`.
//!
//! Some expressions over decimal numbers always have a decimal result: sums, differences, products,
//! powers with a whole exponent, and divisions by a constant like 100. These are computed exactly,
//! all others with doubles.
//!
//! The language of `ask` cannot replace this one: released jobs and stored models would get other
//! results.
//!
//! - Here an expression with an inexact part is computed with doubles as a whole. `ask` still
//!   computes its exact parts exactly. If `a` is 1.005 and `b` is 1, `round(a * 100) / b` is 100
//!   here and 101 there.
//! - Here `abs x` applies `abs` to column `x`, and `is`, `null` and `true` are column names. In
//!   `ask`, `abs x` is a column name, and those three words are keywords.

use std::fmt::Debug;
use std::str::FromStr;

use exmex::{BinOp, DataType, Express, FlatEx, MakeOperators, Operator, ops_factory};

use super::names::{self, quoted_length};
use super::number::Number;

// A missing value is `NaN`, and so is a division by zero. `NaN` makes every result that depends on
// it missing. Infinity would not: 1 / (1 / 0) would be 0. Operators with the same priority are
// applied from left to right.
ops_factory!(
    Arithmetic,
    f64,
    binary("^", 4, |a: f64, b: f64| if b.is_nan() {
        b
    } else {
        a.powf(b)
    }),
    binary("*", 2, |a, b| a * b),
    binary("/", 2, |a, b| if b == 0.0 { f64::NAN } else { a / b }),
    signed("+", |a, b| a + b, |a| a),
    signed("-", |a, b| a - b, |a: f64| -a),
    Operator::make_unary("abs", |a: f64| a.abs()),
    Operator::make_unary("sqrt", |a: f64| a.sqrt()),
    Operator::make_unary("floor", |a: f64| a.floor()),
    Operator::make_unary("ceil", |a: f64| a.ceil()),
    Operator::make_unary("round", |a: f64| a.round())
);

ops_factory!(
    ExactArithmetic,
    Term,
    binary("^", 4, Term::power),
    binary("*", 2, |a, b| a.with(b, Number::times)),
    binary("/", 2, Term::divided),
    signed("+", |a, b| a.with(b, Number::plus), |a| a),
    signed(
        "-",
        |a, b| a.with(b, |a, b| a.plus(b.negative())),
        |a| a.map(Number::negative)
    ),
    Operator::make_unary("abs", |a| a.map(Number::size)),
    Operator::make_unary("sqrt", |_| Term::default()),
    Operator::make_unary("floor", |a| a.map(Number::floor)),
    Operator::make_unary("ceil", |a| a.map(|a| a.negative().floor().negative())),
    Operator::make_unary("round", |a| a.map(Number::round))
);

fn binary<T: DataType>(
    sign: &'static str,
    prio: i64,
    apply: fn(T, T) -> T,
) -> Operator<'static, T> {
    let is_commutative = false;
    Operator::make_bin(
        sign,
        BinOp {
            apply,
            prio,
            is_commutative,
        },
    )
}

fn signed<T: DataType>(
    sign: &'static str,
    apply: fn(T, T) -> T,
    unary: fn(T) -> T,
) -> Operator<'static, T> {
    let (prio, is_commutative) = (0, false);
    Operator::make_bin_unary(
        sign,
        BinOp {
            apply,
            prio,
            is_commutative,
        },
        unary,
    )
}

/// A decimal number within an expression. It has no value if the expression needs doubles.
#[derive(Debug, Clone, Copy, Default)]
struct Term {
    value: Option<Number>,
    /// Whether the value is a constant in the expression. Only constants may decide whether a
    /// result is exact, because that must not depend on the record.
    is_constant: bool,
}

impl Term {
    fn map(self, apply: fn(Number) -> Number) -> Self {
        let value = self.value.map(apply);
        Self { value, ..self }
    }

    fn with(self, other: Self, apply: fn(Number, Number) -> Number) -> Self {
        Self {
            value: self.value.zip(other.value).map(|(a, b)| apply(a, b)),
            is_constant: self.is_constant && other.is_constant,
        }
    }

    fn divided(self, other: Self) -> Self {
        let divisor = other.value.filter(|_| other.is_constant);
        let value = divisor.and_then(Number::inverse);
        self.with(Self { value, ..other }, Number::times)
    }

    fn power(self, other: Self) -> Self {
        let power = other.value.filter(|_| other.is_constant);
        let power = power.and_then(Number::small_power);
        let value = self.value.zip(power);
        Self {
            value: value.map(|(a, power)| (0..power).fold(Number::ONE, |all, _| all.times(a))),
            is_constant: self.is_constant && other.is_constant,
        }
    }
}

impl FromStr for Term {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let value = Number::parse(text.as_bytes());
        let value = value.ok_or_else(|| format!("`{text}` is not a number"))?;
        Ok(Self {
            value: Some(value),
            is_constant: true,
        })
    }
}

/// An expression over columns.
#[derive(Debug, Clone)]
pub(crate) struct Formula {
    doubles: FlatEx<f64, Arithmetic>,
    /// Set if the values of the expression are exact.
    exact: Option<FlatEx<Term, ExactArithmetic>>,
    columns: Vec<String>,
}

impl Formula {
    /// Parses an expression.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let parsed = numbered(text).and_then(Self::of);
        // A text without operators may be a single name, which then needs no quotes.
        let is_name = !text.contains(['+', '-', '*', '/', '^', '(', ')', '{', '}', '"']);
        parsed.or_else(|error| match is_name && !text.trim().is_empty() {
            true => Self::of(("{0}".to_owned(), vec![text.trim().to_owned()])),
            false => Err(error),
        })
    }

    fn of((text, names): (String, Vec<String>)) -> Result<Self, String> {
        let doubles = FlatEx::<f64, Arithmetic>::parse(&text).map_err(|error| error.to_string())?;
        let exact = FlatEx::<Term, ExactArithmetic>::parse(&text);
        let exact = exact.map_err(|error| error.to_string())?;
        let numbers = doubles.var_names().iter();
        let numbers = numbers.filter_map(|number| number.parse::<usize>().ok());
        let columns: Vec<String> = numbers.filter_map(|it| names.get(it).cloned()).collect();
        if columns.len() != doubles.var_names().len() {
            return Err("a name begins with a digit: put it in quotes".to_owned());
        }
        let any = vec![Number::ONE; columns.len()];
        let is_exact = exact_value(&exact, &any).is_some();
        Ok(Self {
            doubles,
            exact: Some(exact).filter(|_| is_exact),
            columns,
        })
    }

    /// Returns the columns that the expression uses, in the order that [`Self::value`] needs.
    pub(crate) fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Returns whether decimal numbers always give a decimal result.
    pub(crate) fn is_exact(&self) -> bool {
        self.exact.is_some()
    }

    /// Returns `None` if a column is missing or there is a division by zero.
    pub(crate) fn value(&self, columns: &[f64]) -> Option<f64> {
        let value = self.doubles.eval(columns).ok();
        value.filter(|value| value.is_finite())
    }

    /// Returns the exact value for decimal numbers, if the expression [is exact](Self::is_exact).
    pub(crate) fn exact_value(&self, columns: &[Number]) -> Option<Number> {
        exact_value(self.exact.as_ref()?, columns)
    }
}

fn exact_value(formula: &FlatEx<Term, ExactArithmetic>, columns: &[Number]) -> Option<Number> {
    let column = |number: &Number| Term {
        value: Some(*number),
        is_constant: false,
    };
    let terms = columns.iter().map(column);
    formula.eval_iter(terms).ok()?.value
}

/// Replaces each name by its index in braces. Returns the new text and the names.
fn numbered(text: &str) -> Result<(String, Vec<String>), String> {
    const FUNCTIONS: [&str; 5] = ["abs", "sqrt", "floor", "ceil", "round"];
    let is_letter = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.');
    let mut names: Vec<String> = Vec::new();
    let mut numbered = String::new();
    let mut rest = text;
    let mut was_value = false;
    while let Some(first) = rest.chars().next() {
        let word = rest.find(|it| !is_letter(it)).unwrap_or(rest.len());
        let length = match quoted_length(rest) {
            Some(length) => length,
            None if is_letter(first) => word,
            None => first.len_utf8(),
        };
        let (item, behind) = rest.split_at(length);
        rest = behind;
        let is_name = first.is_alphabetic() || matches!(first, '_' | '{' | '"');
        let is_function = FUNCTIONS.contains(&item);
        let is_value = !is_function && (is_name || is_letter(first));
        if is_value && was_value {
            return Err(format!("there is no operator before `{item}`"));
        }
        was_value = is_value || (was_value && first.is_whitespace());
        if !is_name || is_function {
            numbered += item;
            continue;
        }
        let name = names::name(item);
        let place = names.iter().position(|known| *known == name);
        let place = place.unwrap_or(names.len());
        if place == names.len() {
            names.push(name);
        }
        numbered += &format!("{{{place}}}");
    }
    Ok((numbered, names))
}

/// Parses `NAME = EXPRESSION`.
pub(crate) fn named(text: &str) -> Result<(String, Formula), String> {
    let (name, formula) = names::definition(text)?;
    let formula = Formula::parse(formula)
        .map_err(|error| format!("`{text}` is not an expression: {error}"))?;
    Ok((name, formula))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &str, columns: &[&str]) -> (Vec<String>, Option<String>) {
        let formula = Formula::parse(text).expect("it is an expression");
        let given = columns.iter().filter_map(|it| Number::parse(it.as_bytes()));
        let value = formula.exact_value(&given.collect::<Vec<_>>());
        (formula.columns().to_vec(), value.map(Number::text))
    }

    #[test]
    fn names_are_read_in_quotes_in_braces_and_bare() {
        let names = |text: &str| Formula::parse(text).expect("it is one").columns().to_vec();
        assert_eq!(names("a+ \"b, c\"*{d-e}"), ["a", "b, c", "d-e"]);
        assert_eq!(names("Größe * round(_x1.y) + 2"), ["Größe", "_x1.y"]);
        assert_eq!(names("Unit price"), ["Unit price"]);
        assert_eq!(names("a * b + a"), ["a", "b"]);
        assert!(Formula::parse("a b + c").is_err() && Formula::parse("").is_err());
    }

    #[test]
    fn what_ends_is_exact_and_all_else_is_left_to_doubles() {
        for (text, columns, expected) in [
            ("a * b", &["0.1", "3"][..], Some("0.3")),
            ("a / 100", &["2507"], Some("25.07")),
            ("-(a - 1.1) ^ 2 / 8", &["1.3"], Some("0.005")),
            (
                "round(a) + floor(b) + ceil(c) + abs(d)",
                &["-2.5", "1.5", "1.5", "-1"],
                Some("1"),
            ),
            ("a / 3", &["3"], None),
            ("a / b", &["1", "1"], None),
            ("sqrt(a)", &["4"], None),
            ("a ^ 0.5", &["4"], None),
            ("a / 0", &["4"], None),
        ] {
            assert_eq!(value(text, columns).1.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn released_meaning_differs_from_that_of_questions() {
        let formula = Formula::parse("round(a * 100) / b").expect("it is one");
        // As a double, 1.005 * 100 is a little less than 100.5.
        assert_eq!(formula.value(&[1.005, 1.0]), Some(100.0));
        let formula = Formula::parse("abs is + null").expect("it is one");
        assert_eq!(formula.columns().to_vec(), ["is", "null"]);
        assert_eq!(formula.value(&[-2.0, 1.0]), Some(3.0));
    }
}
