//! Computes the functions of expressions.

use std::borrow::Cow;

use jiff::civil::DateTime;
use memchr::memmem;
use vivat_mapreduce::ProgramError;

use super::evaluate::{Fields, Row};
use super::function::Function;
use super::kind::{NO_TIME, infinity};
use super::node::Node;
use super::time::{Moment, of_form, shown, truncated};
use super::value::Value;
use crate::tables::table::number::Number;

type Result<T> = std::result::Result<T, ProgramError>;

fn or_missing<'v, T>(value: Option<T>, of: impl FnOnce(T) -> Value<'v>) -> Value<'v> {
    value.map_or(Value::Missing, of)
}

fn whole<'v>(number: impl Into<i128>) -> Value<'v> {
    Value::Number(Number::whole(number.into()))
}

fn owned<'v>(text: impl Into<Vec<u8>>) -> Value<'v> {
    Value::Text(Cow::Owned(text.into()))
}

impl<'r, F: Fields<'r>> Row<'r, F> {
    /// Returns the value of a function.
    pub(super) fn call(
        &self,
        function: Function,
        all: &'r [Node],
        node: &'r Node,
    ) -> Result<Value<'r>> {
        if function.is_arithmetic() && !node.is_exact() {
            let number = self.double(node)?;
            return Ok(or_missing(
                Some(number).filter(|it| it.is_finite()),
                Value::Double,
            ));
        }
        match function {
            Function::If => match self.truth(&all[0])? {
                Some(true) => self.value(&all[1]),
                Some(false) | None => all.get(2).map_or(Ok(Value::Missing), |it| self.value(it)),
            },
            Function::Coalesce => {
                // The last argument tells whether a text is needed, as `NA` then is.
                let is_word = |text: &[u8]| !text.iter().any(u8::is_ascii_digit);
                let wants_text = !self.missing.is_named()
                    && matches!(all.last(), Some(Node::Text(text)) if is_word(text));
                for argument in all {
                    match self.value(argument)? {
                        Value::Field(text) if wants_text => return Ok(Value::Text(text.into())),
                        value if value.is_missing(self.missing) => {}
                        value => return Ok(value),
                    }
                }
                Ok(Value::Missing)
            }
            Function::Abs | Function::Sqrt | Function::Floor | Function::Ceil | Function::Round => {
                self.arithmetic(function, all)
            }
            Function::Number => {
                let value = self.value(&all[0])?;
                Ok(match value.number(self.missing) {
                    Ok(number) => or_missing(number, Value::Number),
                    Err(()) => or_missing(infinity(&value.text()), Value::Double),
                })
            }
            Function::Size => {
                let value = self.value(&all[0])?;
                match size_of(value.text().trim_ascii()) {
                    Some(size) => Ok(Value::Number(size)),
                    None if matches!(value.number(self.missing), Ok(None)) => Ok(Value::Missing),
                    None => Err(self.refused(&all[0], &value, "is not a size like 1.5K or 2 MiB")),
                }
            }
            _ => self.of_time(function, all),
        }
    }

    fn of_time(&self, function: Function, all: &'r [Node]) -> Result<Value<'r>> {
        match function {
            Function::Year
            | Function::Quarter
            | Function::Month
            | Function::Week
            | Function::Day
            | Function::Weekday
            | Function::Hour
            | Function::Minute
            | Function::Second
            | Function::Date
            | Function::Time => Ok(match self.clock(&all[0], all.get(1))? {
                Some(clock) if clock.year() == 0 && function.needs_year() => Value::Missing,
                Some(clock) => of_clock(function, clock),
                None => Value::Missing,
            }),
            Function::Truncate => {
                let Node::Unit(unit) = &all[0] else {
                    return Ok(Value::Missing);
                };
                let clock = self.clock(&all[1], all.get(2))?;
                Ok(or_missing(
                    clock.and_then(|clock| truncated(clock, *unit)),
                    owned,
                ))
            }
            Function::Epoch => {
                let since = self.moment(&all[0])?.and_then(Moment::since_1970);
                Ok(or_missing(since, |(seconds, part)| {
                    let part = Number::whole(part.into()).shifted(-9);
                    Value::Number(Number::whole(seconds.into()).plus(part))
                }))
            }
            Function::Strptime => self.in_form(&all[0], &all[1]),
            _ => self.of_text(function, all),
        }
    }

    /// Parses a time in the format that the second argument gives.
    fn in_form(&self, node: &'r Node, form: &'r Node) -> Result<Value<'r>> {
        let (value, Node::Text(form)) = (self.value(node)?, form) else {
            return Ok(Value::Missing);
        };
        if value.lacks_number(self.missing) {
            return Ok(Value::Missing);
        }
        let refused = || {
            let what = format!("is not written like '{}'", String::from_utf8_lossy(form));
            self.refused(node, &value, &what)
        };
        let time = of_form(&value.text(), form);
        time.map(owned).ok_or_else(refused)
    }

    fn arithmetic(&self, function: Function, all: &'r [Node]) -> Result<Value<'r>> {
        let Some((number, places)) = self.exact(&all[0])?.zip(self.places(all.get(1))?) else {
            return Ok(Value::Missing);
        };
        Ok(Value::Number(match function {
            Function::Abs => number.size(),
            Function::Floor => number.floor(),
            Function::Ceil => number.negative().floor().negative(),
            _ => number.shifted(places).round().shifted(-places),
        }))
    }

    fn moment(&self, node: &'r Node) -> Result<Option<Moment>> {
        let value = self.value(node)?;
        if value.lacks_number(self.missing) {
            return Ok(None);
        }
        let moment = Moment::read(&value.text()).map(Some);
        moment.ok_or_else(|| self.refused(node, &value, NO_TIME))
    }

    fn clock(&self, node: &'r Node, zone: Option<&'r Node>) -> Result<Option<DateTime>> {
        let zone = match zone {
            Some(Node::Zone(zone)) => Some(zone),
            _ => None,
        };
        Ok(self.moment(node)?.and_then(|moment| moment.clock(zone)))
    }

    fn of_text(&self, function: Function, all: &'r [Node]) -> Result<Value<'r>> {
        if let (Function::Length, [Node::Column(column)]) = (function, all)
            && let Some(items) = self.fields.items(self.places[*column])
        {
            return Ok(whole(items));
        }
        if let (Function::Extract, [Node::Matches(text, pattern)]) = (function, all) {
            let Some(text) = self.value(text)?.into_text() else {
                return Ok(Value::Missing);
            };
            let found = pattern.captures(&text);
            let found = found.and_then(|found| found.get(1).or(found.get(0)));
            return Ok(or_missing(found, |found| owned(found.as_bytes())));
        }
        let Some(text) = self.value(&all[0])?.into_text() else {
            return Ok(Value::Missing);
        };
        let second = match all.get(1) {
            Some(argument) => self.value(argument)?.into_text(),
            None => Some(Cow::Borrowed(&b""[..])),
        };
        let Some(second) = second else {
            return Ok(Value::Missing);
        };
        Ok(match function {
            Function::Lower if text.is_ascii() => owned(text.to_ascii_lowercase()),
            Function::Lower => owned(String::from_utf8_lossy(&text).to_lowercase()),
            Function::Upper => owned(String::from_utf8_lossy(&text).to_uppercase()),
            Function::Trim => owned(text.trim_ascii()),
            Function::Length => whole(String::from_utf8_lossy(&text).chars().count() as u64),
            Function::Contains => Value::Truth(memmem::find(&text, &second).is_some()),
            Function::StartsWith => Value::Truth(text.starts_with(&second)),
            Function::EndsWith => Value::Truth(text.ends_with(&second)),
            Function::Path => {
                let end = memchr::memchr2(b'?', b'#', &text).unwrap_or(text.len());
                match text {
                    Cow::Borrowed(text) => Value::Text(Cow::Borrowed(&text[..end])),
                    Cow::Owned(text) => owned(&text[..end]),
                }
            }
            Function::Substr => {
                let places = self.places(all.get(1))?.zip(self.places(all.get(2))?);
                or_missing(places, |(start, count)| {
                    owned(part_of(&text, start, all.get(2).map(|_| count)))
                })
            }
            Function::SplitPart => or_missing(self.places(all.get(2))?, |number| {
                owned(piece_of(&text, &second, number))
            }),
            _ => match self.value(&all[2])?.into_text() {
                Some(third) => owned(replaced(&text, &second, &third)),
                None => Value::Missing,
            },
        })
    }
}

fn of_clock<'v>(function: Function, clock: DateTime) -> Value<'v> {
    match function {
        Function::Year => whole(clock.year()),
        Function::Quarter => whole((clock.month() + 2) / 3),
        Function::Month => whole(clock.month()),
        Function::Week => whole(clock.date().iso_week_date().week()),
        Function::Day => whole(clock.day()),
        Function::Weekday => whole(clock.weekday().to_sunday_zero_offset()),
        Function::Hour => whole(clock.hour()),
        Function::Minute => whole(clock.minute()),
        Function::Second => whole(clock.second()),
        Function::Date => owned(clock.date().to_string()),
        _ => owned(shown(clock)),
    }
}

/// Returns characters of a text, counted from 1. A negative start counts from the end.
fn part_of(text: &[u8], start: i16, count: Option<i16>) -> String {
    let text = String::from_utf8_lossy(text);
    let all = i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
    let start = match i64::from(start) {
        start if start < 0 => all + start,
        start => start - 1,
    };
    let end = count.map_or(all, |count| start + i64::from(count));
    let skipped = usize::try_from(start).unwrap_or(0);
    let taken = usize::try_from(end - start.max(0)).unwrap_or(0);
    text.chars().skip(skipped).take(taken).collect()
}

/// Returns a piece between separators, counted from 1, or from the end if the number is negative.
fn piece_of(text: &[u8], separator: &[u8], number: i16) -> Vec<u8> {
    let mut pieces = Vec::new();
    let mut start = 0;
    if !separator.is_empty() {
        for found in memmem::find_iter(text, separator) {
            pieces.push(&text[start..found]);
            start = found + separator.len();
        }
    }
    pieces.push(&text[start..]);
    let index = match number {
        1.. => usize::from(number.unsigned_abs()) - 1,
        _ => pieces
            .len()
            .wrapping_sub(usize::from(number.unsigned_abs())),
    };
    pieces.get(index).copied().unwrap_or_default().to_vec()
}

fn replaced(text: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    if from.is_empty() {
        return text.to_vec();
    }
    let (mut result, mut start) = (Vec::with_capacity(text.len()), 0);
    for found in memmem::find_iter(text, from) {
        result.extend_from_slice(&text[start..found]);
        result.extend_from_slice(to);
        start = found + from.len();
    }
    result.extend_from_slice(&text[start..]);
    result
}

/// Reads a size as `ls -h`, `du -h` and people write it. A K is 1024.
fn size_of(text: &[u8]) -> Option<Number> {
    let digits = text
        .iter()
        .position(|it| !matches!(it, b'0'..=b'9' | b'.' | b'-' | b'+'));
    let (number, unit) = text.split_at(digits.unwrap_or(text.len()));
    let unit = unit.trim_ascii().to_ascii_uppercase();
    let letter = unit.strip_suffix(b"IB").or(unit.strip_suffix(b"I"));
    let letter = letter.or(unit.strip_suffix(b"B")).unwrap_or(&unit);
    let power = match letter {
        b"" => 0,
        [letter] => b"KMGTPE".iter().position(|known| known == letter)? + 1,
        _ => return None,
    };
    let number = Number::parse(number)?;
    Some(number.times(Number::whole(1_i128 << (10 * power))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_tools_write_them() {
        for (text, expected) in [
            ("512", "512"),
            ("1.5K", "1536"),
            ("2 MiB", "2097152"),
            ("3kB", "3072"),
            ("1G", "1073741824"),
        ] {
            let size = size_of(text.as_bytes()).map(Number::text);
            assert_eq!(size.as_deref(), Some(expected), "{text}");
        }
        assert!(size_of(b"big").is_none() && size_of(b"5 apples").is_none());
    }

    #[test]
    fn parts_of_texts_are_counted_from_both_ends() {
        assert_eq!(part_of("Größe".as_bytes(), 2, Some(3)), "röß");
        assert_eq!(part_of(b"abc", -2, None), "bc");
        assert_eq!(piece_of(b"a/b/c", b"/", 2), b"b");
        assert_eq!(piece_of(b"a/b/c", b"/", -1), b"c");
        assert_eq!(piece_of(b"a/b/c", b"/", 4), b"");
    }
}
