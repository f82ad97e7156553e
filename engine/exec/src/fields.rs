//! Selects the parts of a key that decide its order or its partition. The options are those of
//! `sort`, which Hadoop uses, too: `-k2,2nr -k1,1`.
//!
//! The engine sorts keys by their bytes only. So the parts that decide the order are written in
//! front of the key, encoded as bytes that sort in the same order.

use vivat_engine::scalar::number_key;
use vivat_mapreduce::Component;

/// Parts of a key, the most significant first. If empty, the whole key is compared as bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Fields {
    parts: Vec<KeyOption>,
}

/// One `-k` option.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct KeyOption {
    begin: FieldPosition,
    /// `None` means the end of the key.
    end: Option<FieldPosition>,
    order: FieldOrder,
}

/// A field of a key and a byte of that field, both counted from 1. Byte 0 means the field's last
/// byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FieldPosition {
    field: usize,
    byte: usize,
}

impl Default for FieldPosition {
    fn default() -> Self {
        Self { field: 1, byte: 1 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct FieldOrder {
    pub is_numeric: bool,
    pub is_reverse: bool,
}

impl Fields {
    /// Parses any number of `-kFIELD[.BYTE][nr][,FIELD[.BYTE][nr]]`. `-n` and `-r` apply to each
    /// `-k` that has no letters of its own.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut common = FieldOrder::default();
        let mut words = text.split_whitespace();
        while let Some(word) = words.next() {
            let wrong = || format!("`{word}` is not one of -kFIRST[,LAST][n][r], -n and -r");
            let option = word.strip_prefix('-').ok_or_else(wrong)?;
            match option.strip_prefix('k') {
                // The range may be the next word.
                Some("") => parts.push(words.next().and_then(part).ok_or_else(wrong)?),
                Some(range) => parts.push(part(range).ok_or_else(wrong)?),
                None => common = letters(option, common).ok_or_else(wrong)?,
            }
        }
        if parts.is_empty() && common != FieldOrder::default() {
            parts.push(KeyOption::default());
        }
        for part in parts
            .iter_mut()
            .filter(|part| part.order == FieldOrder::default())
        {
            part.order = common;
        }
        Ok(Self { parts })
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns these parts of a key, each with its order.
    pub fn select<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = (&'k [u8], FieldOrder)> {
        self.parts
            .iter()
            .map(move |part| (part.select(key), part.order))
    }

    /// Appends an encoding of these parts that sorts as they do.
    pub fn encode(&self, key: &[u8], out: &mut Vec<u8>) {
        for (part, order) in self.select(key) {
            let begin = out.len();
            match order.is_numeric {
                true => encode_number(part, out),
                false => <Vec<u8> as Component>::encode_component(part, out),
            }
            if order.is_reverse {
                out[begin..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
    }
}

impl KeyOption {
    fn select(self, key: &[u8]) -> &[u8] {
        let begin = field(key, self.begin.field)
            .map(|(begin, _)| begin.saturating_add(self.begin.byte - 1));
        let end = self.end.and_then(|end| {
            let (begin, last) = field(key, end.field)?;
            Some(match end.byte {
                0 => last,
                byte => begin.saturating_add(byte),
            })
        });
        let end = end.unwrap_or(key.len()).min(key.len());
        begin
            .and_then(|begin| key.get(begin..end))
            .unwrap_or_default()
    }
}

/// Returns start and end of a field, counted from 1, if it exists.
fn field(key: &[u8], number: usize) -> Option<(usize, usize)> {
    let tabs = || memchr::memchr_iter(b'\t', key);
    let begin = match number {
        1 => 0,
        _ => tabs().nth(number - 2)? + 1,
    };
    Some((begin, tabs().nth(number - 1).unwrap_or(key.len())))
}

/// Parses `FIELD[.BYTE][nr][,FIELD[.BYTE][nr]]`.
fn part(range: &str) -> Option<KeyOption> {
    let (begin, end) = match range.split_once(',') {
        Some((begin, end)) => (begin, Some(end)),
        None => (range, None),
    };
    let (begin, order) = place(begin, 1, FieldOrder::default())?;
    let (end, order) = match end {
        Some(end) => {
            let (end, order) = place(end, 0, order)?;
            (Some(end), order)
        }
        None => (None, order),
    };
    (begin.byte > 0).then_some(KeyOption { begin, end, order })
}

fn place(text: &str, byte: usize, order: FieldOrder) -> Option<(FieldPosition, FieldOrder)> {
    let digits = text.trim_end_matches(['n', 'r']);
    let order = letters(&text[digits.len()..], order)?;
    let (field, byte) = match digits.split_once('.') {
        Some((field, byte)) => (field, byte.parse().ok()?),
        None => (digits, byte),
    };
    let field = field.parse().ok().filter(|field| *field > 0)?;
    Some((FieldPosition { field, byte }, order))
}

fn letters(text: &str, mut order: FieldOrder) -> Option<FieldOrder> {
    for letter in text.chars() {
        match letter {
            'n' => order.is_numeric = true,
            'r' => order.is_reverse = true,
            _ => return None,
        }
    }
    Some(order)
}

/// Encodes the number that a text begins with as bytes that sort like numbers. Text that does not
/// begin with a number counts as zero.
fn encode_number(text: &[u8], out: &mut Vec<u8>) {
    let text = text.trim_ascii_start();
    let sign = usize::from(text.starts_with(b"-"));
    let (whole, rest) = digits(&text[sign..]);
    let fraction = rest
        .strip_prefix(b".")
        .map_or(0, |rest| 1 + digits(rest).0.len());
    let number = &text[..sign + whole.len() + fraction];
    let mut encoded = Vec::new();
    if !number_key::encode(number, false, &mut encoded) {
        number_key::encode(b"0", false, &mut encoded);
    }
    <Vec<u8> as Component>::encode_component(&encoded, out);
}

fn digits(text: &[u8]) -> (&[u8], &[u8]) {
    let end = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    text.split_at(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts<'k>(options: &str, key: &'k str) -> Vec<&'k str> {
        let fields = Fields::parse(options).unwrap();
        let parts = fields.select(key.as_bytes());
        parts
            .map(|(part, _)| str::from_utf8(part).unwrap())
            .collect()
    }

    #[test]
    fn options_name_parts_of_a_key_as_sort_does() {
        let key = "one\ttwo\tthree";
        for (options, expected) in [
            ("-k1,1", vec!["one"]),
            ("-k 2,2 -k1,1n", vec!["two", "one"]),
            ("-k2", vec!["two\tthree"]),
            ("-k1,2", vec!["one\ttwo"]),
            ("-k1.2,1.2", vec!["n"]),
            ("-k3.2,3.4nr", vec!["hre"]),
            ("-k2.2,3.1", vec!["wo\tt"]),
            ("-k4,4", vec![""]),
            ("-k3,9", vec!["three"]),
            ("-k3,2", vec![""]),
            ("-k1.9,1", vec![""]),
            ("-nr", vec![key]),
            ("", vec![]),
        ] {
            assert_eq!(parts(options, key), expected, "{options}");
        }
        for wrong in [
            "1", "-k", "-k0", "-k1.0", "-kx", "-k1,", "-k1,1b", "-x", "-k1 2",
        ] {
            assert!(Fields::parse(wrong).is_err(), "{wrong}");
        }
    }

    fn sorted(options: &str, keys: &[&str]) -> Vec<String> {
        let fields = Fields::parse(options).unwrap();
        let mut encoded: Vec<(Vec<u8>, &str)> = Vec::new();
        for key in keys {
            let mut out = Vec::new();
            fields.encode(key.as_bytes(), &mut out);
            encoded.push((out, *key));
        }
        encoded.sort_by(|a, b| a.0.cmp(&b.0));
        encoded.iter().map(|(_, key)| (*key).to_owned()).collect()
    }

    #[test]
    fn numbers_are_sorted_by_what_they_are_and_not_by_their_digits() {
        let numbers = [
            "-100",
            "-20.5",
            "-20.25",
            "-3",
            "x",
            "0.05",
            "0.5",
            "7",
            "07.5",
            "10",
            "10.01",
            "99",
            "100000000000000000000000",
        ];
        let mut mixed = numbers;
        mixed.reverse();
        mixed.swap(2, 7);
        assert_eq!(sorted("-n", &mixed), numbers);
        let mut falling = numbers;
        falling.reverse();
        assert_eq!(sorted("-nr", &mixed), falling);
    }

    #[test]
    fn later_parts_decide_among_keys_that_are_equal_in_the_first_ones() {
        let keys = ["b\t9", "a\t10", "a\t9", "ab\t1", "b\t10"];
        let expected = ["a\t10", "a\t9", "ab\t1", "b\t10", "b\t9"];
        assert_eq!(sorted("-k1,1 -k2,2nr", &keys), expected);
        let expected = ["b\t9", "b\t10", "ab\t1", "a\t9", "a\t10"];
        assert_eq!(sorted("-k1,1r -k2,2n", &keys), expected);
    }
}
