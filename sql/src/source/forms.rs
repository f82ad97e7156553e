//! Knows how the values of a column are written, in a few bytes.
//!
//! A type hides that: `1.1` and `1.10` are one decimal, and `10:00:00Z` is printed with `+00:00`.
//! A [`Form`] proves for most columns that no value has two spellings, without keeping the values.
//! Ledgers store forms, so a change to their fields needs a new format there.

use std::collections::BTreeMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::error::ArrowError;
use serde::{Deserialize, Serialize};
use vivat_engine::scalar::{Numeral, is_missing};
use vivat_shared::shown::shorten;
use xxhash_rust::xxh3::xxh3_64;

use super::column::misfit;

/// A float keeps numbers with this many digits apart.
const FLOAT_DIGITS_MAX: usize = 15;
/// Longer texts are neither dates nor times.
const TIME_BYTES_MAX: usize = 48;
/// An offset from UTC begins after the date.
const DATE_BYTES: usize = "2026-01-31".len();
const EXAMPLE_BYTES_MAX: usize = 60;
/// The pattern of the texts that a query prints: `-7.5`, `2026-01-31` and `true`.
const PLAIN: u64 = 0;

/// The name of a column, and then those of the fields that lead to a value within it. The items of
/// a list have the path of that list.
pub(crate) type FieldPath = Vec<String>;

/// How one text is written.
struct Spelling {
    /// A hash of all but its value and its fraction, such as blanks, separators and the offset.
    pattern: u64,
    /// The digits of its fraction.
    places: usize,
    /// How many of those are zeros at the end.
    zeros: usize,
    /// A float may not tell it from another number.
    is_long: bool,
}

impl Spelling {
    /// Returns `None` if other texts of its pattern may have the same value, as for `1e3`.
    #[inline]
    fn parse(text: &[u8]) -> Option<Self> {
        let Some(number) = Numeral::parse(text) else {
            return Self::parse_other(text);
        };
        let is_zero = || {
            number
                .whole
                .iter()
                .chain(number.part)
                .all(|digit| *digit == b'0')
        };
        if number.exponent.is_some()
            || number.whole.is_empty()
            || number.has_point && number.part.is_empty()
            || number.is_negative && is_zero()
            || text[0] == b'+'
        {
            return None;
        }
        let has_leading_zero = matches!(number.whole, [b'0', _, ..]);
        Self::new(
            if has_leading_zero {
                number.whole.len() as u64
            } else {
                PLAIN
            },
            number.part,
            number.whole.len() + number.part.len() > FLOAT_DIGITS_MAX,
        )
    }

    fn new(pattern: u64, fraction: &[u8], is_long: bool) -> Option<Self> {
        let zeros = fraction.iter().rev().take_while(|digit| **digit == b'0');
        (fraction.len() < u64::BITS as usize).then(|| Self {
            pattern,
            places: fraction.len(),
            zeros: zeros.count(),
            is_long,
        })
    }

    fn parse_other(text: &[u8]) -> Option<Self> {
        let trimmed = text.trim_ascii();
        if trimmed.len() < text.len() {
            let mut spelling = Self::parse(trimmed)?;
            let blanks = [text.trim_ascii_start(), text.trim_ascii_end()]
                .map(|rest| (text.len() - rest.len()).to_le_bytes());
            spelling.pattern ^= xxh3_64(blanks.as_flattened());
            return Some(spelling);
        }
        match text {
            b"true" | b"false" => Self::new(PLAIN, &[], false),
            b"True" | b"False" => Self::new(xxh3_64(b"True"), &[], false),
            b"TRUE" | b"FALSE" => Self::new(xxh3_64(b"TRUE"), &[], false),
            [_, _, _, _, b'-', _, _, b'-', _, _] => Self::new(PLAIN, &[], false),
            [_, _, b':', ..] | [_, _, _, _, b'-', ..] if text.len() <= TIME_BYTES_MAX => {
                Self::parse_time(text)
            }
            _ => None,
        }
    }

    /// The pattern of `2026-01-31T10:00:00.25+01:00` is `--T::+01:00`.
    fn parse_time(text: &[u8]) -> Option<Self> {
        let (mut pattern, mut length) = ([0; TIME_BYTES_MAX], 0);
        let (mut fraction, mut is_in_offset) = (&text[..0], false);
        for (position, byte) in text.iter().enumerate() {
            is_in_offset |= position > DATE_BYTES && b"+-".contains(byte);
            if b".,".contains(byte) {
                let rest = &text[position + 1..];
                fraction = &rest[..rest.iter().take_while(|byte| byte.is_ascii_digit()).count()];
            }
            if is_in_offset || !byte.is_ascii_digit() && *byte != b'.' {
                pattern[length] = *byte;
                length += 1;
            }
        }
        Self::new(xxh3_64(&pattern[..length]), fraction, false)
    }

    /// Returns a bit for each smaller number of places with which its value can be written.
    fn shorter_places(&self) -> u64 {
        (1 << self.places) - (1 << (self.places - self.zeros))
    }
}

/// How the values of a column have been written so far.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Form {
    /// That of the first value.
    pattern: Option<u64>,
    /// The values have several patterns, or one has none.
    is_irregular: bool,
    /// A bit for each number of places that a value has.
    places: u64,
    /// A bit for each smaller number of places that a value could have: `1.50` could have one.
    shorter_places: u64,
    has_long_number: bool,
    /// A word like `NA`, which a guessed type makes null.
    pub(super) missing_word: Option<String>,
    /// The first value, or a later one that is more unusual. A ledger does not keep it.
    pub(crate) example: String,
}

impl Form {
    /// Returns the form of a column whose type is all that an older ledger knows.
    pub(super) fn from_loaded_type(data_type: &DataType) -> Self {
        Self {
            is_irregular: data_type.is_string(),
            ..Self::default()
        }
    }

    /// Adds a value. An empty field of CSV is none.
    #[inline]
    pub(crate) fn add(&mut self, text: &str) {
        if self.is_irregular && !self.example.is_empty() {
            return;
        }
        let before = self.rank();
        match Spelling::parse(text.as_bytes()) {
            Some(spelling) => {
                self.add_pattern(spelling.pattern);
                self.places |= 1 << spelling.places;
                self.shorter_places |= spelling.shorter_places();
                self.has_long_number |= spelling.is_long;
            }
            None if is_missing(text.trim_ascii()) => {
                self.missing_word.get_or_insert_with(|| text.to_owned());
                return;
            }
            None => {
                self.is_irregular = true;
                if Numeral::parse(text.trim_ascii().as_bytes()).is_some() {
                    self.add_pattern(PLAIN);
                }
            }
        }
        if self.rank() > before || self.example.is_empty() {
            text.clone_into(&mut self.example);
            shorten(&mut self.example, EXAMPLE_BYTES_MAX);
        }
    }

    fn add_pattern(&mut self, pattern: u64) {
        self.is_irregular |= *self.pattern.get_or_insert(pattern) != pattern;
    }

    /// Returns how unusual its values are, to choose the example.
    fn rank(&self) -> (bool, bool) {
        (self.is_irregular, self.shorter_places != 0)
    }

    /// Adds the values of another part of the column, or of another column.
    pub(crate) fn merge(&mut self, other: &Self) {
        let before = self.rank();
        if let Some(pattern) = other.pattern {
            self.add_pattern(pattern);
        }
        self.is_irregular |= other.is_irregular;
        self.places |= other.places;
        self.shorter_places |= other.shorter_places;
        self.has_long_number |= other.has_long_number;
        if self.missing_word.is_none() {
            self.missing_word.clone_from(&other.missing_word);
        }
        if !other.example.is_empty() && (self.rank() > before || self.example.is_empty()) {
            self.example.clone_from(&other.example);
        }
    }

    pub(crate) fn has_values(&self) -> bool {
        self.pattern.is_some() || self.is_irregular
    }

    /// Returns true if some values have looked like numbers, times or booleans.
    pub(crate) fn has_pattern(&self) -> bool {
        self.pattern.is_some()
    }

    /// Returns true if a float may lose digits of a value.
    pub(crate) fn may_lose_digits(&self) -> bool {
        self.has_long_number || self.is_irregular
    }

    /// Returns false if different texts are surely different values of this type.
    pub(crate) fn may_join_in(&self, data_type: &DataType) -> bool {
        self.is_irregular
            || self.places & self.shorter_places != 0
            || self.has_long_number && data_type.is_floating()
    }

    /// Does the same for numbers whose spellings may be different codes, like `1.1` and `1.10`, or
    /// `1200` and `12E2`. Programs write `7.0` for `7`, and `1e+05` for `100000`.
    pub(crate) fn may_join_codes_in(&self, data_type: &DataType) -> bool {
        if data_type.is_integer() {
            let example = Numeral::parse(self.example.as_bytes());
            let is_power = example.is_some_and(|number| number.exponent.is_some());
            return is_power && !self.example.contains(['.', '+']);
        }
        let fractions = Self {
            shorter_places: self.shorter_places & !1,
            ..self.clone()
        };
        fractions.may_join_in(data_type)
    }

    /// Returns true if this type prints each value as it is written.
    pub(crate) fn is_printed_by(&self, data_type: &DataType) -> bool {
        self.is_plain()
            && self.missing_word.is_none()
            && printed_places(data_type).is_some_and(|places| self.places & !places == 0)
    }

    /// Returns true if some numbers have zeros or signs that no writer of this type would add, as
    /// `007` and `7.0` have for a `bigint`.
    pub(crate) fn is_unusual_for(&self, data_type: &DataType) -> bool {
        // Most languages print a whole float as `7.0`.
        let has_needless_zeros = match printed_places(data_type) {
            Some(places) => self.shorter_places != 0 && self.places != places,
            None => self.shorter_places > 1,
        };
        data_type.is_numeric() && (has_needless_zeros || !self.is_plain())
    }

    fn is_plain(&self) -> bool {
        !self.is_irregular && self.pattern.is_none_or(|pattern| pattern == PLAIN)
    }
}

/// Returns the bit for the places that a type prints, unless it has no one way to print.
fn printed_places(data_type: &DataType) -> Option<u64> {
    match data_type {
        DataType::Decimal128(_, places) => Some(1 << places.unsigned_abs()),
        DataType::Date32 | DataType::Boolean => Some(1),
        other => other.is_integer().then_some(1),
    }
}

/// The forms of a table's columns and fields, by their paths in lower case.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Forms(BTreeMap<FieldPath, Form>);

impl Forms {
    pub(super) fn get(&self, path: &[String]) -> Option<&Form> {
        self.0.get(&in_lower_case(path))
    }

    pub(super) fn add(&mut self, path: &[String], form: &Form) {
        if *form != Form::default() {
            self.0.entry(in_lower_case(path)).or_default().merge(form);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (path, form) in &other.0 {
            self.add(path, form);
        }
    }

    /// Returns what a later load needs. The examples are left out, because they may name people.
    pub(super) fn remembered(&self) -> Self {
        let mut kept = self.clone();
        for form in kept.0.values_mut() {
            form.example.clear();
        }
        kept
    }
}

fn in_lower_case(path: &[String]) -> FieldPath {
    path.iter().map(|name| name.to_lowercase()).collect()
}

/// What a plan has concluded from the form of a sample. Scans check it for all other values, as
/// they check the sample's types.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FormCheck {
    pub(super) path: FieldPath,
    pattern: u64,
    /// A bit for each number of places that a value may have.
    places: u64,
    /// With false, the values must only stay apart.
    is_printed: bool,
    is_float: bool,
}

impl FormCheck {
    /// Returns the check that [`Form::is_printed_by`] stays true.
    pub(crate) fn printed(path: FieldPath, data_type: &DataType) -> Self {
        Self {
            path,
            pattern: PLAIN,
            places: printed_places(data_type).unwrap_or(0),
            is_printed: true,
            is_float: false,
        }
    }

    /// Returns the check that [`Form::may_join_in`] stays false.
    pub(crate) fn apart(path: FieldPath, form: &Form, data_type: &DataType) -> Self {
        // Values without zeros at their end may have any places, and a zero may drop its fraction.
        let places = if form.shorter_places == 0 {
            u64::MAX
        } else {
            form.places | (1 & !form.shorter_places)
        };
        Self {
            path,
            pattern: form.pattern.unwrap_or(PLAIN),
            places,
            is_printed: false,
            is_float: data_type.is_floating(),
        }
    }

    /// Fails with the error that has the query planned again, if a value has another form.
    #[inline]
    pub(super) fn check(&self, text: &[u8]) -> Result<(), ArrowError> {
        let passes = match Spelling::parse(text) {
            Some(spelling) => {
                spelling.pattern == self.pattern
                    && self.places & (1 << spelling.places) != 0
                    && self.places & spelling.shorter_places() == 0
                    && !(spelling.is_long && self.is_float)
            }
            None => !self.is_printed && str::from_utf8(text.trim_ascii()).is_ok_and(is_missing),
        };
        if passes {
            return Ok(());
        }
        let name = self.path.join(".");
        Err(misfit(&format!("`{name}` has another spelling")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECIMAL: DataType = DataType::Decimal128(18, 2);

    fn form_of(texts: &[&str]) -> Form {
        let mut form = Form::default();
        texts.iter().for_each(|text| form.add(text));
        form
    }

    #[test]
    fn two_spellings_of_one_value_are_never_proven_apart() {
        for spellings in [
            "7|7.0|7.00|07|+7|7.| 7|7 |7e0|70e-1",
            "0|-0|0.0|-0.0",
            "0.5|.5|0.50",
            "true|True|TRUE",
            "2026-01-31|2026-01-31 00:00|2026-01-31 00:00:00|2026-01-31T00:00:00",
            "2026-01-31T10:00:00Z|2026-01-31T10:00:00.000Z|2026-01-31T11:00:00+01:00|\
             2026-01-31T12:00:00+02:00|2026-01-31T10:00:00+00:00",
            "16:48:00.5|16:48:00.50|16:48:00,5",
        ] {
            for one in spellings.split('|') {
                for other in spellings.split('|').filter(|other| *other != one) {
                    assert!(
                        form_of(&[one, other]).may_join_in(&DECIMAL),
                        "{one} {other}"
                    );
                    let sample = form_of(&[one]);
                    let check = FormCheck::apart(Vec::new(), &sample, &DECIMAL);
                    assert!(
                        sample.may_join_in(&DECIMAL) || check.check(other.as_bytes()).is_err(),
                        "{one} {other}"
                    );
                }
            }
        }
    }

    #[test]
    fn what_one_program_writes_is_proven_apart() {
        for texts in [
            &["7", "-12", "100", "NA"][..],
            &["1.1", "1.25", "3"],
            &["1.10", "1.25", "3.00"],
            &["10.0", "10.5", "10.25"],
            &["2026-01-31T10:00:00", "2026-01-31T10:00:00.120000"],
            &["2026-01-31 10:00:00.12+01:00", "2026-01-31 10:00:01+01:00"],
        ] {
            let form = form_of(texts);
            assert!(!form.may_join_in(&DECIMAL), "{texts:?}");
            let check = FormCheck::apart(Vec::new(), &form, &DECIMAL);
            assert!(
                texts
                    .iter()
                    .all(|text| check.check(text.as_bytes()).is_ok())
            );
        }
    }

    #[test]
    fn only_the_text_that_a_type_prints_counts_as_printed() {
        for (text, data_type, is_printed) in [
            ("-12", DataType::Int64, true),
            ("1.50", DECIMAL, true),
            ("2026-01-31", DataType::Date32, true),
            ("1.5", DECIMAL, false),
            ("007", DataType::Int64, false),
            ("NA", DataType::Int64, false),
            ("True", DataType::Boolean, false),
            ("1.5", DataType::Float64, false),
        ] {
            assert_eq!(
                form_of(&[text]).is_printed_by(&data_type),
                is_printed,
                "{text}"
            );
            let check = FormCheck::printed(Vec::new(), &data_type);
            assert_eq!(check.check(text.as_bytes()).is_ok(), is_printed, "{text}");
        }
    }
}
