//! The order of a result: several columns or expressions, each in its direction.
//!
//! Without a keyword after it, a column is sorted by its values: numbers come first, as numbers,
//! then texts by their bytes, and dates and times by time. Missing values come last in both
//! directions, as in databases.

use vivat_engine::scalar::number_key;
use vivat_mapreduce::{Component, CsvHeader, ProgramError};

use super::evaluate::Fields;
use super::function::Function;
use super::kind::{Kind, infinity};
use super::token::Mistake;
use super::{Expression, Node, Value};
use crate::tables::table::Missing;
use crate::tables::table::names::items;

/// How the values of a key are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manner {
    Usual,
    Numeric,
    /// Sizes such as `1.5K`.
    Human,
    IgnoreCase,
}

impl Manner {
    /// Returns the function whose results are compared.
    fn function(self) -> Option<Function> {
        match self {
            Self::Usual => None,
            Self::Numeric => Some(Function::Number),
            Self::Human => Some(Function::Size),
            Self::IgnoreCase => Some(Function::Lower),
        }
    }
}

/// One of the keys that a result is ordered by.
#[derive(Debug, Clone)]
pub(crate) struct OrderKey {
    pub(crate) expression: Expression,
    pub(crate) manner: Manner,
    pub(crate) is_descending: bool,
}

/// Parses a list of expressions. Keywords after each one say how it is sorted.
pub(crate) fn parse(list: &str) -> Result<Vec<OrderKey>, String> {
    items(list).into_iter().map(OrderKey::parse).collect()
}

impl OrderKey {
    fn parse(item: &str) -> Result<Self, String> {
        let (mut rest, mut manner, mut is_descending) = (item, Manner::Usual, false);
        while let Some((before, word)) = rest.rsplit_once(char::is_whitespace) {
            match word.to_ascii_lowercase().as_str() {
                "desc" => is_descending = true,
                "asc" => {}
                "numeric" => manner = Manner::Numeric,
                "human" => manner = Manner::Human,
                "ignore-case" => manner = Manner::IgnoreCase,
                _ => break,
            }
            rest = before.trim_end();
        }
        Ok(Self {
            expression: Expression::parse(rest)?,
            manner,
            is_descending,
        })
    }

    /// Returns the places of the columns that the key needs. If the text of the whole expression is
    /// the name of a column, that column is used.
    pub(crate) fn found(&self, header: &CsvHeader) -> Result<FoundKey, ProgramError> {
        let mut expression = match header.column(&self.expression.text) {
            Ok(_) => Expression::of_column(&self.expression.text),
            Err(_) if self.expression.names.is_empty() => {
                let text = &self.expression.text;
                let what = format!("`{text}` is the same in all rows: order by names of columns");
                return Err(ProgramError::at(0, Mistake::new(0, what).shown(text)));
            }
            Err(_) => self.expression.clone(),
        };
        if let Some(function) = self.manner.function() {
            expression.node = Node::Call(function, vec![expression.node]);
        }
        Ok(FoundKey {
            places: expression.places(header)?,
            expression,
            is_descending: self.is_descending,
        })
    }
}

/// A key with the places of its columns in a file.
#[derive(Debug)]
pub(crate) struct FoundKey {
    pub(super) expression: Expression,
    pub(super) places: Vec<usize>,
    pub(super) is_descending: bool,
}

/// The first byte of an encoded value. It is never 0, which would be escaped.
const NUMBER: u8 = 1;
const TEXT: u8 = 2;
/// Sorts after all others, even if their bytes are inverted.
const MISSING: u8 = 0xFF;

/// Appends bytes that sort as the value does in ascending order, and returns its kind. This is the
/// order of `order-by`, `min` and `max`. `buffer` is scratch space.
#[inline]
pub(crate) fn encode_value(
    value: &Value<'_>,
    missing: &Missing,
    buffer: &mut Vec<u8>,
    out: &mut Vec<u8>,
) -> Kind {
    let text = value.text();
    if value.is_missing(missing) {
        // `NA` may also be the name of a group, so it differs from an empty field.
        out.push(MISSING);
        Vec::<u8>::encode_component(&text, out);
        return match text.is_empty() {
            true => Kind::Missing,
            false => Kind::Word,
        };
    }
    let number: &[u8] = match infinity(&text) {
        // No finite number begins with these bytes.
        Some(f64::INFINITY) => &[0xFF, 0xFF],
        Some(_) => &[0x01, 0x00],
        None if number_key::encode(&text, false, buffer) => buffer,
        None => {
            let (kind, sorted) = Kind::of_text(&text);
            out.push(TEXT);
            Vec::<u8>::encode_component(&sorted, out);
            return kind;
        }
    };
    out.push(NUMBER);
    Vec::<u8>::encode_component(number, out);
    Kind::Number
}

impl FoundKey {
    /// Appends bytes that sort as the value does, and returns its kind.
    #[inline]
    pub(crate) fn encode<'r, F: Fields<'r>>(
        &'r self,
        missing: &'r Missing,
        fields: F,
        buffer: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Result<Kind, ProgramError> {
        let value = self.expression.value(&self.places, missing, fields)?;
        let start = out.len();
        let kind = encode_value(&value, missing, buffer, out);
        if self.is_descending && !matches!(kind, Kind::Word | Kind::Missing) {
            for byte in &mut out[start..] {
                *byte = !*byte;
            }
        }
        Ok(kind)
    }
}

/// Returns how many bytes the first `values` values of an encoded key take. None may be `desc`.
pub(crate) fn encoded_bytes(key: &[u8], values: usize) -> usize {
    let mut rest = key;
    for _ in 0..values {
        if Vec::<u8>::decode_component(&mut rest).is_err() {
            return key.len();
        }
    }
    key.len() - rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(order: &str, fields: &[&str]) -> Vec<String> {
        let header = CsvHeader::parse(b"size\n", true).expect("it is one");
        let header = header.expect("it is whole");
        let keys = parse(order).expect("it is an order");
        let found = keys[0].found(&header).expect("the column is there");
        let missing = Missing::from_list("NA");
        let mut all: Vec<(Vec<u8>, String)> = Vec::new();
        for field in fields {
            let row = [std::borrow::Cow::Borrowed(field.as_bytes())];
            let mut key = Vec::new();
            let row: &[_] = &row;
            let encoded = found.encode(&missing, row, &mut Vec::new(), &mut key);
            encoded.expect("it is sorted");
            all.push((key, (*field).to_owned()));
        }
        all.sort();
        all.into_iter().map(|(_, field)| field).collect()
    }

    #[test]
    fn numbers_come_first_and_missing_values_last_in_both_directions() {
        let fields = ["b", "10", "", "9", "a", "-1.5"];
        assert_eq!(sorted("size", &fields), ["-1.5", "9", "10", "a", "b", ""]);
        assert_eq!(
            sorted("size desc", &fields),
            ["b", "a", "10", "9", "-1.5", ""]
        );
        assert_eq!(
            sorted("size numeric desc", &["x", "2", "10"]),
            ["10", "2", "x"]
        );
    }

    #[test]
    fn dates_that_begin_with_the_day_are_sorted_by_time() {
        let fields = [
            "2.1.2026",
            "NA",
            "01.02.2026",
            "",
            "2025-12-31",
            "03.01.2026 8:00",
        ];
        let expected = ["2025-12-31", "2.1.2026", "03.01.2026 8:00", "01.02.2026"];
        assert_eq!(sorted("size", &fields)[..4], expected);
        assert_eq!(sorted("size desc", &fields)[3..], ["2025-12-31", "", "NA"]);
    }

    #[test]
    fn days_and_hours_of_one_digit_are_sorted_by_time() {
        let expected = [
            "2026-12-2",
            "2026-12-2 9:05",
            "2026-12-02 10:00",
            "2026-12-10",
        ];
        let mut fields = expected;
        fields.reverse();
        assert_eq!(sorted("size", &fields), expected);
    }

    #[test]
    fn times_with_offsets_are_sorted_by_their_instants() {
        let expected = [
            "2026-11-21 14:00",
            "2026-11-21T16:00:00+01:00",
            "2026-11-21T15:30:00+00:00",
            "21/Nov/2026:15:45:00 +0000",
        ];
        let mut fields = expected;
        fields.reverse();
        assert_eq!(sorted("size", &fields), expected);
    }

    #[test]
    fn order_that_is_the_same_in_all_rows_is_refused() {
        let header = CsvHeader::parse(b"size,2\n", true).expect("it is one");
        let header = header.expect("it is whole");
        let found = |order| parse(order).expect("it is an order")[0].found(&header);
        let error = found("1 desc").expect_err("it is refused").detail;
        assert!(error.contains("`1` is the same in all rows"), "{error}");
        assert!(found("2 desc").is_ok(), "it is the name of a column");
    }

    #[test]
    fn words_behind_a_column_say_how_it_is_sorted() {
        assert_eq!(
            sorted("size human", &["2M", "900K", "1G"]),
            ["900K", "2M", "1G"]
        );
        assert_eq!(
            sorted("size ignore-case", &["b", "C", "A"]),
            ["A", "b", "C"]
        );
        assert_eq!(
            sorted("length(size) desc", &["a", "ccc", "bb"]),
            ["ccc", "bb", "a"]
        );
    }
}
