//! Computes expressions with fractions and texts.

use std::cmp::Ordering;
use std::io;

use jiff::civil::DateTime;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{Offset, TimeZone};

use super::super::function::Function;
use super::super::node::{Node, Sign};
use super::super::time::Unit;
use super::Expression;
use crate::oracles::formula::{ExactValue, worth};
use crate::oracles::fraction::Fraction;
use crate::oracles::shown;
use crate::table::Missing;
use crate::table::rows::{Row, Table};

/// The value of an expression.
#[derive(Debug, Clone)]
pub(super) enum Answer {
    Missing,
    Truth(bool),
    Number(ExactValue),
    Text(String),
    /// A field, which is parsed as a number where one is needed.
    Field(String),
}

impl Answer {
    pub(super) fn text(&self) -> String {
        match self {
            Self::Missing => String::new(),
            Self::Truth(truth) => truth.to_string(),
            Self::Number(number) => match &number.exact {
                Some(exact) => exact.shown(),
                None => shown(number.double),
            },
            Self::Text(text) | Self::Field(text) => text.clone(),
        }
    }

    pub(super) fn truth(&self) -> io::Result<Option<bool>> {
        match (self, self.text().trim().to_lowercase().as_str()) {
            (Self::Missing, _) => Ok(None),
            (_, "true" | "1") => Ok(Some(true)),
            (_, "false" | "0") => Ok(Some(false)),
            (_, text) => Err(io::Error::other(format!(
                "`{text}` is neither true nor false"
            ))),
        }
    }

    /// Returns the value as a number, parsing it if it is text.
    pub(super) fn number(&self) -> Option<ExactValue> {
        match self {
            Self::Missing => None,
            Self::Truth(truth) => Some(ExactValue::read(if *truth { "1" } else { "0" })),
            Self::Number(number) => Some(number.clone()),
            Self::Text(text) | Self::Field(text) => {
                let read = ExactValue::read(text.trim());
                read.exact.is_some().then_some(read)
            }
        }
    }

    /// Returns the number that results are sorted by. Texts in an expression stay texts.
    pub(super) fn sorted_number(&self) -> Option<Fraction> {
        match self {
            Self::Missing | Self::Text(_) | Self::Truth(_) => None,
            Self::Number(_) => Fraction::read(&self.text()),
            Self::Field(text) => Fraction::read(text.trim()),
        }
    }

    /// Returns the text that results are sorted by. Times are written in a form that sorts by time.
    pub(super) fn sorted_text(&self) -> String {
        let text = self.text();
        let time = match self {
            Self::Field(_) => utc_text(&text),
            _ => None,
        };
        time.unwrap_or(text)
    }

    pub(super) fn size(&self) -> io::Result<Self> {
        let text = self.text().trim().to_uppercase();
        let digits = text.trim_end_matches(|it: char| it.is_alphabetic() || it == ' ');
        let unit = text[digits.len()..]
            .trim()
            .replace("IB", "")
            .replace('B', "");
        let power = ["", "K", "M", "G", "T", "P", "E"]
            .iter()
            .position(|it| *it == unit);
        let size = power.zip(Fraction::read(digits)).map(|(power, number)| {
            let factor = Fraction::whole(1 << (10 * power));
            ExactValue::read(&number.times(&factor).shown())
        });
        let wrong = || io::Error::other(format!("`{text}` is not a size"));
        size.map(Self::Number).ok_or_else(wrong)
    }
}

/// A row in which expressions are computed.
pub(super) struct Scope<'t> {
    table: &'t Table,
    row: &'t Row,
    missing: &'t Missing,
}

fn wrong<T>(what: &str) -> io::Result<T> {
    Err(io::Error::other(what.to_owned()))
}

impl<'t> Scope<'t> {
    pub(super) fn new(table: &'t Table, row: &'t Row, missing: &'t Missing) -> Self {
        Self {
            table,
            row,
            missing,
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.table.column(name).is_ok()
    }

    pub(super) fn value(&self, expression: &Expression) -> io::Result<Answer> {
        let names: Vec<&str> = expression.columns().collect();
        self.of(&expression.node, &names)
    }

    fn is_missing(&self, value: &Answer) -> bool {
        match value {
            Answer::Missing => true,
            Answer::Field(text) => self.missing.is_missing(text.as_bytes()),
            _ => false,
        }
    }

    fn of(&self, node: &Node, names: &[&str]) -> io::Result<Answer> {
        let of = |node: &Node| self.of(node, names);
        let truth = |truth: Option<bool>| truth.map_or(Answer::Missing, Answer::Truth);
        Ok(match node {
            Node::Column(column) => {
                let place = self.table.column(names[*column])?;
                let field = String::from_utf8_lossy(&self.row.fields[place]).into_owned();
                match field.trim().is_empty() {
                    true => Answer::Missing,
                    false => Answer::Field(field),
                }
            }
            Node::Number(number) => Answer::Number(ExactValue::constant(&number.text())),
            Node::Text(text) | Node::Time(text, _) => {
                Answer::Text(String::from_utf8_lossy(text).into_owned())
            }
            Node::Truth(truth) => Answer::Truth(*truth),
            Node::Missing | Node::Zone(_) | Node::Unit(_) => Answer::Missing,
            Node::Not(a) => truth(of(a)?.truth()?.map(|a| !a)),
            Node::And(a, b) => match (of(a)?.truth()?, of(b)?.truth()?) {
                (Some(false), _) | (_, Some(false)) => Answer::Truth(false),
                (Some(true), Some(true)) => Answer::Truth(true),
                _ => Answer::Missing,
            },
            Node::Or(a, b) => match (of(a)?.truth()?, of(b)?.truth()?) {
                (Some(true), _) | (_, Some(true)) => Answer::Truth(true),
                (Some(false), Some(false)) => Answer::Truth(false),
                _ => Answer::Missing,
            },
            Node::Negative(_) | Node::Sum(..) => self.arithmetic(node, names)?,
            Node::Joined(a, b) => match (of(a)?, of(b)?) {
                (Answer::Missing, _) | (_, Answer::Missing) => Answer::Missing,
                (a, b) => Answer::Text(a.text() + &b.text()),
            },
            Node::Compare(relation, a, b) => {
                let order = self.compare(&of(a)?, &of(b)?, relation.is_of_equality())?;
                truth(order.map(|order| relation.holds(order)))
            }
            Node::In(a, others) => {
                let value = of(a)?;
                let found = others
                    .iter()
                    .map(|other| self.compare(&value, &of(other)?, true));
                let found = found.collect::<io::Result<Vec<_>>>()?;
                match found.contains(&Some(Ordering::Equal)) {
                    true => Answer::Truth(true),
                    false if found.contains(&None) => Answer::Missing,
                    false => Answer::Truth(false),
                }
            }
            Node::IsMissing(a) => Answer::Truth(self.is_missing(&of(a)?)),
            Node::Matches(a, pattern) => match of(a)? {
                Answer::Missing => Answer::Missing,
                value => Answer::Truth(pattern.is_match(value.text().as_bytes())),
            },
            Node::Call(function, all) => self.call(*function, all, names)?,
        })
    }

    fn compare(&self, a: &Answer, b: &Answer, is_equality: bool) -> io::Result<Option<Ordering>> {
        use Answer::{Field, Missing, Number, Text};
        Ok(match (a, b) {
            (Missing, _) | (_, Missing) => None,
            (Field(_) | Text(_), Field(_) | Text(_)) => self.compare_texts(a, b, is_equality)?,
            (Number(_), other) | (other, Number(_)) if self.is_missing(other) => None,
            (a, b) => match (a.number(), b.number()) {
                (Some(a), Some(b)) => match (a.exact, b.exact) {
                    (Some(a), Some(b)) => Some(a.compare(&b)),
                    _ => a.double.partial_cmp(&b.double),
                },
                _ if is_equality => match a.text().eq_ignore_ascii_case(&b.text()) {
                    true => Some(Ordering::Equal),
                    false => Some(Ordering::Less),
                },
                _ => return wrong("a text is not a number"),
            },
        })
    }

    fn compare_texts(
        &self,
        a: &Answer,
        b: &Answer,
        is_equality: bool,
    ) -> io::Result<Option<Ordering>> {
        let (one, other) = (a.text(), b.text());
        let are_fields = matches!((a, b), (Answer::Field(_), Answer::Field(_)));
        let number = |text: &str| Fraction::read(text.trim()).filter(|_| are_fields);
        let numbers = (number(&one), number(&other));
        let times = (written(&one), written(&other));
        if ((numbers.0.is_some() || times.0.is_some()) && self.is_missing(b))
            || ((numbers.1.is_some() || times.1.is_some()) && self.is_missing(a))
        {
            return Ok(None);
        }
        if let (Some(a), Some(b)) = numbers {
            return Ok(Some(a.compare(&b)));
        }
        let is_unclear = |text: &str| begun(&["%m/%d/%Y", "%d/%m/%Y"], text.trim()).is_some();
        match times {
            (Some(a), Some(b)) => Ok(Some(time_order(a, b))),
            (Some(_), None) if !is_equality && is_unclear(&other) => wrong("the month is unclear"),
            (None, Some(_)) if !is_equality && is_unclear(&one) => wrong("the month is unclear"),
            _ => Ok(Some(one.cmp(&other))),
        }
    }

    fn number(&self, node: &Node, names: &[&str]) -> io::Result<Option<ExactValue>> {
        let value = self.of(node, names)?;
        match value.number() {
            _ if self.is_missing(&value) => Ok(None),
            None => wrong("a text is not a number"),
            number => Ok(number),
        }
    }

    fn arithmetic(&self, node: &Node, names: &[&str]) -> io::Result<Answer> {
        let value = match node {
            Node::Sum(sign, a, b) => {
                let Some((a, b)) = self.number(a, names)?.zip(self.number(b, names)?) else {
                    return Ok(Answer::Missing);
                };
                match sign {
                    Sign::Plus => a.add(&b),
                    Sign::Minus => a.add(&b.negative()),
                    Sign::Times => a.multiply(&b),
                    Sign::Divided => a.divide(&b),
                    Sign::Power => a.raise(&b),
                    Sign::Rest => match a.rest(&b) {
                        Some(rest) => rest,
                        None => return Ok(Answer::Missing),
                    },
                }
            }
            Node::Negative(a) => match self.number(a, names)? {
                Some(a) => a.negative(),
                None => return Ok(Answer::Missing),
            },
            _ => return wrong("this is not arithmetic"),
        };
        Ok(match value.double.is_finite() {
            true => Answer::Number(value),
            false => Answer::Missing,
        })
    }

    fn call(&self, function: Function, all: &[Node], names: &[&str]) -> io::Result<Answer> {
        let of = |place: usize| self.of(&all[place], names);
        match function {
            Function::If => match (of(0)?.truth()?, all.len()) {
                (Some(true), _) => of(1),
                (_, 3) => of(2),
                _ => Ok(Answer::Missing),
            },
            Function::Coalesce => {
                for place in 0..all.len() {
                    let value = of(place)?;
                    if !self.is_missing(&value) {
                        return Ok(value);
                    }
                }
                Ok(Answer::Missing)
            }
            Function::Number => {
                let value = of(0)?;
                let number = value.number().filter(|_| !self.is_missing(&value));
                Ok(number.map_or(Answer::Missing, Answer::Number))
            }
            Function::Size => match of(0)? {
                value if self.is_missing(&value) => Ok(Answer::Missing),
                value => value.size(),
            },
            _ => self.of_time(function, all, names),
        }
    }

    fn of_time(&self, function: Function, all: &[Node], names: &[&str]) -> io::Result<Answer> {
        let of = |place: usize| self.of(&all[place], names);
        let zone = |place: usize| match all.get(place) {
            Some(Node::Zone(zone)) => Some(zone),
            _ => None,
        };
        match function {
            Function::Hour | Function::Day | Function::Month | Function::Year | Function::Date => {
                let value = of(0)?;
                if self.is_missing(&value) {
                    return Ok(Answer::Missing);
                }
                let Some(time) = written(&value.text()) else {
                    return wrong("this is not a time");
                };
                let clock = clock_in(time, zone(1));
                let digits = clock.to_string();
                let part = |range: std::ops::Range<usize>| {
                    let number = digits[range].trim_start_matches('0');
                    Answer::Number(ExactValue::read(if number.is_empty() {
                        "0"
                    } else {
                        number
                    }))
                };
                Ok(match function {
                    Function::Year => part(0..4),
                    Function::Month => part(5..7),
                    Function::Day => part(8..10),
                    Function::Hour => part(11..13),
                    _ => Answer::Text(digits[..10].to_owned()),
                })
            }
            Function::Truncate => {
                let Some(time) = written(&of(1)?.text()) else {
                    return Ok(Answer::Missing);
                };
                let clock = clock_in(time, zone(2)).to_string().replace('T', " ");
                match &all[0] {
                    Node::Unit(Unit::Seconds(3600)) => {
                        Ok(Answer::Text(format!("{}:00:00", &clock[..13])))
                    }
                    Node::Unit(Unit::Days) => Ok(Answer::Text(clock[..10].to_owned())),
                    Node::Unit(Unit::Months) => Ok(Answer::Text(format!("{}-01", &clock[..7]))),
                    _ => unsupported(),
                }
            }
            _ => self.of_text(function, all, names),
        }
    }

    fn of_text(&self, function: Function, all: &[Node], names: &[&str]) -> io::Result<Answer> {
        let values = all.iter().map(|node| self.of(node, names));
        let values = values.collect::<io::Result<Vec<_>>>()?;
        if values.iter().any(|value| matches!(value, Answer::Missing)) {
            return Ok(Answer::Missing);
        }
        let texts: Vec<String> = values.iter().map(Answer::text).collect();
        let text = &texts[0];
        Ok(match function {
            Function::Lower => Answer::Text(text.to_lowercase()),
            Function::Upper => Answer::Text(text.to_uppercase()),
            Function::Trim => Answer::Text(text.trim().to_owned()),
            Function::Length => Answer::Number(ExactValue::read(&text.chars().count().to_string())),
            Function::Contains => Answer::Truth(text.contains(&texts[1])),
            Function::StartsWith => Answer::Truth(text.starts_with(&texts[1])),
            Function::EndsWith => Answer::Truth(text.ends_with(&texts[1])),
            Function::Replace => Answer::Text(text.replace(&texts[1], &texts[2])),
            Function::Path => {
                Answer::Text(text.split(['?', '#']).next().unwrap_or_default().to_owned())
            }
            Function::Abs | Function::Floor | Function::Ceil | Function::Round | Function::Sqrt
                if all.len() == 1 =>
            {
                let word = match function {
                    Function::Abs => "abs",
                    Function::Floor => "floor",
                    Function::Ceil => "ceil",
                    Function::Round => "round",
                    _ => "sqrt",
                };
                match self.number(&all[0], names)? {
                    Some(number) => {
                        let value = worth(&format!("{word}(x)"), &|_| number.clone());
                        Answer::Number(value)
                    }
                    None => Answer::Missing,
                }
            }
            Function::Round => {
                let power = format!("1{}", "0".repeat(texts[1].parse().unwrap_or(0)));
                let formula = format!("round(x * {power}) / {power}");
                match self.number(&all[0], names)? {
                    Some(number) => Answer::Number(worth(&formula, &|_| number.clone())),
                    None => Answer::Missing,
                }
            }
            _ => return unsupported(),
        })
    }
}

fn unsupported<T>() -> io::Result<T> {
    let what = "--sequential does not support one of the functions: run without that flag";
    Err(io::Error::new(io::ErrorKind::Unsupported, what))
}

/// A date and time, and its offset from UTC in seconds.
type Written = (DateTime, Option<i32>);

/// Parses a date, an optional time of day, and an optional offset from UTC.
fn written(text: &str) -> Option<Written> {
    const DATES: [&str; 6] = [
        "%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%d/%b/%Y", "%d-%b-%Y", "%d %b %Y",
    ];
    let text = text.trim().trim_start_matches('[').trim_end_matches(']');
    let (date, rest) = begun(&DATES, text)?;
    // Years have four digits.
    let date = date.to_date().ok().filter(|date| date.year() >= 1_000)?;
    if matches!(rest, "" | "Z") {
        return Some((date.at(0, 0, 0, 0), None));
    }
    let rest = rest.strip_prefix(['T', 't', ' ', ':'])?;
    let (clock, rest) = begun(&["%H:%M:%S%.f", "%H:%M"], rest)?;
    let ahead = match rest.trim() {
        "" => None,
        "Z" | "z" | "UTC" | "GMT" => Some(0),
        offset => {
            let forms = ["%z", "%:::z"].iter();
            let mut parts = forms.map(|form| BrokenDownTime::parse(form, offset));
            Some(parts.find_map(Result::ok)?.offset()?.seconds())
        }
    };
    Some((date.to_datetime(clock.to_time().ok()?), ahead))
}

/// Parses a prefix of a text with the first of these formats that matches. Also returns the rest.
fn begun<'t>(forms: &[&str], text: &'t str) -> Option<(BrokenDownTime, &'t str)> {
    let mut read = forms
        .iter()
        .map(|form| BrokenDownTime::parse_prefix(form, text));
    let (parts, end) = read.find_map(Result::ok)?;
    Some((parts, &text[end..]))
}

fn clock_in((clock, ahead): Written, zone: Option<&TimeZone>) -> DateTime {
    let Some(zone) = zone else {
        return clock;
    };
    let offset = Offset::from_seconds(ahead.unwrap_or(0)).unwrap_or(Offset::UTC);
    let time = offset.to_timestamp(clock);
    time.map_or(clock, |time| zone.to_datetime(time))
}

/// Returns a date or a time of day in a form that sorts by time. Without an offset it counts as
/// UTC.
pub(super) fn utc_text(text: &str) -> Option<String> {
    if let Some((clock, ahead)) = written(text) {
        let ahead = jiff::Span::new().seconds(ahead.unwrap_or(0));
        let clock = clock.checked_sub(ahead).ok()?;
        return Some(clock.to_string().replace('T', " "));
    }
    let (clock, rest) = begun(&["%H:%M:%S%.f", "%H:%M"], text.trim())?;
    let clock = clock.to_time().ok().filter(|_| rest.is_empty())?;
    Some(clock.to_string())
}

fn time_order((a, ahead): Written, (b, of_other): Written) -> Ordering {
    match ahead.zip(of_other) {
        Some((ahead, other)) => {
            let utc = |clock: DateTime, ahead: i32| {
                clock
                    .checked_sub(jiff::Span::new().seconds(ahead))
                    .unwrap_or(clock)
            };
            utc(a, ahead).cmp(&utc(b, other))
        }
        None => a.cmp(&b),
    }
}
