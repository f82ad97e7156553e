//! The fast path for JSON lines that differ only in their values.
//!
//! Most files are written by one program, so the bytes between the values are the same in every
//! line: braces, keys, colons and spaces. A template holds these bytes, and compares them sixteen
//! at a time instead of parsing them. A line that does not match is left to the scanner.

use super::columns::Columns;
use super::scan::{Value, scan_all, value_at};

/// Every byte of a word set to one.
const ONES: u64 = 0x0101_0101_0101_0101;
/// The high bit of every byte of a word.
const HIGHS: u64 = 0x80 * ONES;
/// How many bytes of a literal are compared at once.
const FRONT_BYTES: usize = size_of::<u128>();

/// A line without its values.
#[derive(Debug)]
pub(super) struct Template {
    /// The bytes before each value, and the value's column if the program needs it.
    fields: Vec<(Literal, Option<usize>)>,
    /// The bytes after the last value.
    end: Vec<u8>,
}

#[derive(Debug)]
struct Literal {
    bytes: Vec<u8>,
    /// The first bytes as a number, and the mask that selects them.
    front: u128,
    mask: u128,
}

impl Template {
    /// Makes the template of a line. Returns `None` if the line is not an object, or if its fields
    /// are not in the order of their columns.
    pub fn of(line: &[u8], columns: &mut Columns) -> Option<Self> {
        let (mut fields, mut at) = (Vec::new(), 0);
        scan_all(line, columns, &mut |column, _, range| {
            fields.push((Literal::new(&line[at..range.start]), column));
            at = range.end;
        })?;
        let needed = fields.iter().filter_map(|(_, column)| *column);
        needed.is_sorted_by(|a, b| a < b).then(|| Self {
            fields,
            end: line[at..].to_vec(),
        })
    }

    /// Calls `field` as [`scan`](super::scan::scan) does, with ascending columns. Returns `None` if
    /// the line does not match. `field` may have been called by then.
    #[inline]
    pub fn read<'l>(&self, line: &'l [u8], field: &mut impl FnMut(usize, Value<'l>)) -> Option<()> {
        let mut at = 0;
        for (literal, column) in &self.fields {
            if !literal.begins(line.get(at..)?) {
                return None;
            }
            at += literal.bytes.len();
            let (value, end) = short_value(line, at).or_else(|| value_at(line, at))?;
            at = end;
            if let Some(column) = column {
                field(*column, value);
            }
        }
        (line.get(at..)? == self.end).then_some(())
    }
}

impl Literal {
    fn new(bytes: &[u8]) -> Self {
        let (mut front, mut mask) = ([0; FRONT_BYTES], [0; FRONT_BYTES]);
        let length = bytes.len().min(FRONT_BYTES);
        front[..length].copy_from_slice(&bytes[..length]);
        mask[..length].fill(u8::MAX);
        Self {
            bytes: bytes.to_vec(),
            front: u128::from_le_bytes(front),
            mask: u128::from_le_bytes(mask),
        }
    }

    /// Returns true if `text` begins with this literal.
    #[inline]
    fn begins(&self, text: &[u8]) -> bool {
        match text.first_chunk() {
            Some(front) if self.bytes.len() <= FRONT_BYTES => {
                u128::from_le_bytes(*front) & self.mask == self.front
            }
            Some(_) | None => text.starts_with(&self.bytes),
        }
    }
}

/// Returns the value at `start` and its end, if it is a number without an exponent or a text
/// without escapes. Reads eight bytes at a time, so it returns `None` near the end of the line.
#[inline]
fn short_value(line: &[u8], start: usize) -> Option<(Value<'_>, usize)> {
    let first = *line.get(start)?;
    if first == b'"' {
        let end = find(line, start + 1, |word| {
            first_equal(word, b'"') | first_equal(word, b'\\')
        })?;
        return (line[end] == b'"').then(|| (Value::Text(&line[start + 1..end]), end + 1));
    }
    let digits = start + usize::from(first == b'-');
    let mut end = find(line, digits, other_than_digits)?;
    // `&` instead of `&&`: the number of digits is random, so a branch on it would be mispredicted.
    let has_leading_zero = (end - digits > 1) & (line[digits] == b'0');
    if end == digits || has_leading_zero {
        return None;
    }
    if line[end] == b'.' {
        let fraction = end + 1;
        end = find(line, fraction, other_than_digits).filter(|end| *end > fraction)?;
    }
    matches!(line[end], b',' | b'}').then(|| (Value::Plain(&line[start..end]), end))
}

/// Returns the offset of the first marked byte at or after `at`. `marks` marks the bytes of a word
/// by setting their high bits.
#[inline]
fn find(line: &[u8], mut at: usize, marks: impl Fn(u64) -> u64) -> Option<usize> {
    loop {
        let marked = marks(u64::from_le_bytes(*line.get(at..)?.first_chunk()?));
        if marked != 0 {
            return Some(at + marked.trailing_zeros() as usize / 8);
        }
        at += size_of::<u64>();
    }
}

/// Marks the first byte that equals `byte`. Later bytes may be marked wrongly.
#[inline]
fn first_equal(word: u64, byte: u8) -> u64 {
    let other = word ^ (u64::from(byte) * ONES);
    other.wrapping_sub(ONES) & !other & HIGHS
}

/// Marks the first byte that is not a digit. Later bytes may be marked wrongly.
#[inline]
fn other_than_digits(word: u64) -> u64 {
    let values = word ^ (u64::from(b'0') * ONES);
    (values.wrapping_add((0x80 - 10) * ONES) | values) & HIGHS
}

#[cfg(test)]
mod tests {
    use super::super::scan::scan;
    use super::*;

    const LINES: [&str; 4] = [
        r#"{"a":12,"a key that is longer than most":-0.25,"t":"some text","n":null,"z":7}"#,
        r#"{"a": 0, "by": {"id": 1234567890123, "e": {}}, "t": "\"é\\", "l": [1, {"x": 2}]}"#,
        r#"{"t":"","a":1e5,"b":true,"c":10.5,"a long key at the end":"x"}"#,
        "{}",
    ];

    type Fields<'l> = Vec<(usize, Value<'l>)>;

    fn matched<'l>(template: &Template, line: &'l [u8]) -> Option<Fields<'l>> {
        let mut fields = Vec::new();
        template.read(line, &mut |column, value| fields.push((column, value)))?;
        Some(fields)
    }

    fn scanned<'l>(columns: &mut Columns, line: &'l [u8]) -> Option<Fields<'l>> {
        let mut fields = Vec::new();
        scan(line, columns, &mut |column, value| {
            fields.push((column, value));
        })?;
        Some(fields)
    }

    #[test]
    fn line_that_matches_has_the_fields_that_the_scanner_finds_whichever_byte_was_changed() {
        let mut matches = 0;
        for line in LINES.map(str::as_bytes) {
            let mut columns = Columns::of_all_records();
            let template = Template::of(line, &mut columns).unwrap();
            assert!(matched(&template, line).is_some());
            for at in 0..line.len() {
                let single = (0..=u8::MAX).map(|byte| vec![byte]);
                for new in single.chain([Vec::new(), b" {}".to_vec(), b"0.".to_vec()]) {
                    for rest in [&line[at..], &line[at + 1..]] {
                        let changed = [&line[..at], &new, rest].concat();
                        if let Some(fields) = matched(&template, &changed) {
                            let shown = String::from_utf8_lossy(&changed);
                            assert_eq!(Some(fields), scanned(&mut columns, &changed), "{shown}");
                            matches += 1;
                        }
                    }
                }
            }
        }
        assert!(matches > 5_000, "{matches}");
    }

    #[test]
    fn value_may_change_its_type_but_not_become_an_object() {
        let mut columns = Columns::of_all_records();
        let template = Template::of(br#"{"a":1,"b":"x"}"#, &mut columns).unwrap();
        let fields = matched(&template, br#"{"a":"one","b":null}"#);
        let expected = vec![(0, Value::Text(b"one")), (1, Value::Missing)];
        assert_eq!(fields, Some(expected));
        assert_eq!(matched(&template, br#"{"a":{"c":1},"b":"x"}"#), None);
    }

    #[test]
    fn line_with_a_repeated_key_or_another_order_has_no_template() {
        let mut columns = Columns::named(vec!["a".to_owned(), "b".to_owned()], |_| true);
        for line in [r#"{"a":1,"a":2}"#, r#"{"b":1,"a":2}"#, r#"{"a":1"#] {
            assert!(Template::of(line.as_bytes(), &mut columns).is_none());
        }
    }
}
