//! Numbers with a decimal comma, or with separators between groups of digits.

/// Separators between groups of three digits. A comma or point is one too, unless it is the decimal
/// separator.
const BETWEEN: [&str; 6] = [" ", "'", "’", "\u{2009}", "\u{A0}", "\u{202F}"];

/// Symbols that may surround a number, and spaces between them and the number. They are kept.
const AROUND: [char; 7] = ['$', '€', '£', '¥', '%', ' ', '\u{A0}'];

/// Returns the number with a decimal point and without digit groups. For example, `-1.234,5`
/// (decimal comma) and `-1,234.5` (decimal point) both become `-1234.5`. Returns `None` if the text
/// needs no change or is not a number, such as a version or an address.
pub(crate) fn with_point(text: &[u8], decimal: char) -> Option<String> {
    let other = if decimal == ',' { "." } else { "," };
    let text = str::from_utf8(text).ok()?.trim();
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let unsigned = unsigned.trim_start_matches(AROUND);
    let sign = &text[..text.len() - unsigned.len()];
    let unit = &unsigned[unsigned.trim_end_matches(AROUND).len()..];
    let unsigned = &unsigned[..unsigned.len() - unit.len()];
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let (whole, fraction) = match unsigned.split_once(decimal) {
        Some((whole, fraction)) if are_digits(fraction) => (whole, Some(fraction)),
        Some(_) => return None,
        None => (unsigned, None),
    };
    let whole = match std::iter::once(other)
        .chain(BETWEEN)
        .find(|sign| whole.contains(sign))
    {
        None if fraction.is_some() && are_digits(whole) => whole.to_owned(),
        None => return None,
        Some(between) => {
            let groups: Vec<&str> = whole.split(between).collect();
            let (first, others) = groups.split_first()?;
            let fits = are_digits(first)
                && first.len() <= 3
                && !first.starts_with('0')
                && others.iter().all(|it| it.len() == 3 && are_digits(it));
            let is_address = fraction.is_none()
                && between == "."
                && groups.len() == 4
                && groups.iter().all(|it| it.parse::<u8>().is_ok());
            if !fits || is_address {
                return None;
            }
            groups.concat()
        }
    };
    let fraction = fraction.map(|it| format!(".{it}")).unwrap_or_default();
    let unit = unit.replace('\u{A0}', " ");
    Some(format!("{sign}{whole}{fraction}{unit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_with_a_point_and_other_texts_stay() {
        for (text, number) in [
            ("12,5", Some("12.5")),
            (" -1.234.567,80 ", Some("-1234567.80")),
            ("1.234", Some("1234")),
            ("1 234,5", Some("1234.5")),
            ("1\u{202F}234,5", Some("1234.5")),
            ("0,75", Some("0.75")),
            ("1.234,50\u{A0}€", Some("1234.50 €")),
            ("5,5%", Some("5.5%")),
            ("12 €", None),
            ("12", None),
            ("12.5", None),
            ("01.02.2026", None),
            ("192.168.100.200", None),
            ("030 123 456", None),
            ("Portland, Maine", None),
            ("1,2,3", None),
            (",5", None),
            ("", None),
        ] {
            let found = with_point(text.as_bytes(), ',');
            assert_eq!(found.as_deref(), number, "{text}");
        }
        for (text, number) in [
            ("-1,234,567.80", Some("-1234567.80")),
            ("3,769,495", Some("3769495")),
            ("1'234.5", Some("1234.5")),
            ("-$1,234.50", Some("-$1234.50")),
            ("1,5", None),
            ("1,234,5", None),
            ("12", None),
            ("Portland, Maine", None),
        ] {
            let found = with_point(text.as_bytes(), '.');
            assert_eq!(found.as_deref(), number, "{text}");
        }
    }
}
