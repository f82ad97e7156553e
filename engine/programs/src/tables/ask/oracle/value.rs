//! Computes expressions with fractions and texts.

use std::cmp::Ordering;
use std::io;

use jiff::civil::DateTime;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{Offset, TimeZone};

use super::super::function::Function;
use super::super::node::{Node, Sign};
use super::super::time::{Moment, Unit, time_key};
use super::Expression;
use super::compare::compare;
use crate::oracles::exact_value::ExactValue;
use crate::oracles::fraction::Fraction;
use crate::oracles::shown;
use crate::tables::table::Missing;
use crate::tables::table::rows::{Row, Table};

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
                let text = text.trim().to_lowercase();
                let read = ExactValue::read(match text.as_str() {
                    "true" => "1",
                    "false" => "0",
                    text => text,
                });
                (!read.double.is_nan()).then_some(read)
            }
        }
    }

    /// Returns the number that results are sorted by.
    pub(super) fn sorted_number(&self) -> Option<ExactValue> {
        Some(ExactValue::read(self.text().trim())).filter(|it| !it.double.is_nan())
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

fn has_digits(text: &[u8]) -> bool {
    text.iter().any(u8::is_ascii_digit)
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
        self.evaluate_node(&expression.node, &names)
    }

    fn is_missing(&self, value: &Answer) -> bool {
        match value {
            Answer::Missing => true,
            Answer::Field(text) => self.missing.is_missing(text.as_bytes()),
            _ => false,
        }
    }

    fn evaluate_node(&self, node: &Node, names: &[&str]) -> io::Result<Answer> {
        let of = |node: &Node| self.evaluate_node(node, names);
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
            Node::And(a, b) | Node::Or(a, b) => {
                // This value of one side decides. The second side is then not computed.
                let decides = matches!(node, Node::Or(..));
                truth(match of(a)?.truth()? {
                    Some(a) if a == decides => Some(a),
                    a => of(b)?.truth()?.filter(|b| *b == decides || a.is_some()),
                })
            }
            Node::Negative(_) | Node::Sum(..) => self.arithmetic(node, names)?,
            Node::Joined(a, b) => match (of(a)?, of(b)?) {
                (Answer::Missing, _) | (_, Answer::Missing) => Answer::Missing,
                (a, b) => Answer::Text(a.text() + &b.text()),
            },
            Node::Compare(relation, a, b) => {
                let order = self.compare([a, b], names, relation.is_of_equality())?;
                truth(order.map(|order| relation.holds(order)))
            }
            Node::In(a, others) => {
                let found = others.iter().map(|b| self.compare([a, b], names, true));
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
            Node::Call(function, _) if function.is_arithmetic() => self.arithmetic(node, names)?,
            Node::Call(function, all) => self.call(*function, all, names)?,
        })
    }

    fn compare(
        &self,
        nodes: [&Node; 2],
        names: &[&str],
        is_equality: bool,
    ) -> io::Result<Option<Ordering>> {
        let sides = [
            self.evaluate_node(nodes[0], names)?,
            self.evaluate_node(nodes[1], names)?,
        ];
        let is_literal = nodes.map(|node| matches!(node, Node::Text(_)));
        compare(&sides, is_literal, self.missing, is_equality)
    }

    fn number(&self, node: &Node, names: &[&str]) -> io::Result<Option<ExactValue>> {
        let value = self.evaluate_node(node, names)?;
        match value.number() {
            _ if self.missing.is_missing(value.text().as_bytes()) => Ok(None),
            None => wrong("a text is not a number"),
            number => Ok(number),
        }
    }

    fn arithmetic(&self, node: &Node, names: &[&str]) -> io::Result<Answer> {
        let mut parts = Vec::new();
        for part in node.clone().parts_mut() {
            match self.number(part, names)? {
                Some(number) => parts.push(number),
                None => return Ok(Answer::Missing),
            }
        }
        let value = Some(computed(node, &parts)).filter(|it| it.double.is_finite());
        Ok(value.map_or(Answer::Missing, Answer::Number))
    }

    fn call(&self, function: Function, all: &[Node], names: &[&str]) -> io::Result<Answer> {
        let of = |place: usize| self.evaluate_node(&all[place], names);
        match function {
            Function::If => match (of(0)?.truth()?, all.len()) {
                (Some(true), _) => of(1),
                (_, 3) => of(2),
                _ => Ok(Answer::Missing),
            },
            Function::Coalesce => {
                let wants_text = !self.missing.is_named()
                    && matches!(all.last(), Some(Node::Text(it)) if !has_digits(it));
                for place in 0..all.len() {
                    let value = of(place)?;
                    if wants_text && let Answer::Field(text) = value {
                        return Ok(Answer::Text(text));
                    }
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
        let of = |place: usize| self.evaluate_node(&all[place], names);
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
                let Some(time) = argument(&value.text()) else {
                    return wrong("this is not a time");
                };
                if time.0.year() == 0 && (function.needs_year() || zone(1).is_some()) {
                    return Ok(Answer::Missing);
                }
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
                let Some(time) = argument(&of(1)?.text()) else {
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
        let values = all.iter().map(|node| self.evaluate_node(node, names));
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
            _ => return unsupported(),
        })
    }
}

/// Computes an operator or a function of numbers from the values of its parts.
pub(super) fn computed(node: &Node, parts: &[ExactValue]) -> ExactValue {
    let none = || ExactValue::rounded(f64::NAN);
    let a = parts.first().cloned().unwrap_or_else(none);
    match (node, parts.get(1)) {
        (Node::Number(number), _) => ExactValue::constant(&number.text()),
        (Node::Negative(_), _) => a.negative(),
        (Node::Sum(Sign::Plus, ..), Some(b)) => a.add(b),
        (Node::Sum(Sign::Minus, ..), Some(b)) => a.add(&b.clone().negative()),
        (Node::Sum(Sign::Times, ..), Some(b)) => a.multiply(b),
        (Node::Sum(Sign::Divided, ..), Some(b)) => a.divide(b),
        (Node::Sum(Sign::Power, ..), Some(b)) => a.raise(b),
        (Node::Sum(Sign::Rest, ..), Some(b)) => a.rest(b).unwrap_or_else(none),
        (Node::Call(Function::Abs, _), _) => a.abs(),
        (Node::Call(Function::Sqrt, _), _) => ExactValue::rounded(a.double.sqrt()),
        (Node::Call(Function::Floor, _), _) => a.floor(),
        (Node::Call(Function::Ceil, _), _) => a.negative().floor().negative(),
        (Node::Call(Function::Round, _), None) => a.round(),
        (Node::Call(Function::Round, _), Some(places)) => {
            let power = ExactValue::constant(&format!("1e{}", places.double));
            a.multiply(&power).round().divide(&power)
        }
        _ => none(),
    }
}

fn unsupported<T>() -> io::Result<T> {
    let what = "--sequential does not support one of the functions: run without that flag";
    Err(io::Error::new(io::ErrorKind::Unsupported, what))
}

/// A date and time, and its offset from UTC in seconds.
pub(super) type Written = (DateTime, Option<i32>);

/// Parses a date, an optional time of day, and an optional offset from UTC.
fn written(text: &str) -> Option<Written> {
    // Formats cannot describe the many ways to write names and AM or PM.
    of_formats(text).or_else(|| of_moment(Moment::written(text.as_bytes())?))
}

fn of_moment(moment: Moment) -> Option<Written> {
    let clock = moment.clock(None)?;
    let ahead = clock.duration_since(moment.utc()).as_secs().try_into().ok();
    Some((clock, ahead.filter(|_| moment.has_offset())))
}

/// Parses the argument of a function, which may also be a number.
pub(super) fn argument(text: &str) -> Option<Written> {
    written(text).or_else(|| of_moment(Moment::read(text.as_bytes())?))
}

fn of_formats(text: &str) -> Option<Written> {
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
    time_key(text.as_bytes())
}
