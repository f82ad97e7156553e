//! Rewrites numbers and dates as people save them into their plain form.

use serde::{Deserialize, Serialize};

use super::{MONTHS, Moment, ValueKind, shown, time_key, time_of_day, with_point};

/// The currencies and units that may stand before or after a number.
pub const UNITS: [&str; 38] = [
    "$", "€", "£", "¥", "₹", "₩", "₽", "₺", "R$", "US$", "zł", "Kč", "kr", "%", "‰", "°", "°C",
    "°F", "EUR", "USD", "GBP", "CHF", "JPY", "CAD", "AUD", "ms", "kg", "km", "cm", "mm", "kB",
    "KB", "MB", "GB", "TB", "KiB", "MiB", "GiB",
];

/// What people, databases and spreadsheets write where a number or a date is missing.
const MISSING: [&str; 25] = [
    "na", "nan", "nat", "null", "n/a", "n.a.", "<na>", "none", "nil", "\\n", "-", "--", "–", "—",
    "?", ".", "..", "#n/a", "#div/0!", "#value!", "#ref!", "#name?", "#num!", "#null!", "#error!",
];

/// Returns true if a text among numbers or dates stands for a missing one.
#[must_use]
pub fn means_missing(text: &str) -> bool {
    let text = text.trim();
    text.is_empty() || MISSING.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// One way to read the values of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Notation {
    /// Numbers like `$1,234.50`.
    DecimalPoint,
    /// Numbers like `1.234,50 €`.
    DecimalComma,
    /// Dates like `31/01/2024`, and all dates and times that have only one reading.
    DayFirst,
    /// The same with dates like `1/31/2024`.
    MonthFirst,
}

impl Notation {
    /// All notations, the more common of each pair first.
    pub const ALL: [Self; 4] = [
        Self::DecimalPoint,
        Self::DecimalComma,
        Self::DayFirst,
        Self::MonthFirst,
    ];

    /// Returns true if it reads numbers.
    #[must_use]
    pub fn is_of_numbers(self) -> bool {
        matches!(self, Self::DecimalPoint | Self::DecimalComma)
    }

    /// Returns the plain form of a value, or `None` if it is not written in this notation.
    #[must_use]
    pub fn plain(self, text: &str) -> Option<String> {
        let text = text.trim();
        match self {
            Self::DecimalPoint => number(text, '.'),
            Self::DecimalComma => number(text, ','),
            Self::DayFirst | Self::MonthFirst => self.time(text),
        }
    }

    fn time(self, text: &str) -> Option<String> {
        let moment = match date_parts(text) {
            Some(([first, second, year], '/' | '-', clock))
                if year.len() == 4 && second.len() < 3 =>
            {
                let (day, month) = if self == Self::DayFirst {
                    (first, second)
                } else {
                    (second, first)
                };
                Moment::written(format!("{year}-{month}-{day}{clock}").as_bytes())
            }
            Some(_) | None => Moment::written(text.as_bytes()),
        };
        match moment {
            Some(moment) if moment.has_offset() => Some(shown(moment.utc()) + "Z"),
            Some(moment) if moment.has_clock() => Some(shown(moment.utc())),
            Some(moment) => Some(moment.utc().date().to_string()),
            None => time_key(text.as_bytes())
                .filter(|clock| time_of_day(clock.as_bytes()).is_some())
                .map(|clock| clock.trim_end_matches(".000000000").to_owned()),
        }
    }
}

/// Splits a text like `3/4/24 16:48` or `3-Apr-24` into its three parts, their separator, and the
/// time of day.
fn date_parts(text: &str) -> Option<([&str; 3], char, &str)> {
    let (date, clock) = text.split_at(text.find([' ', ',']).unwrap_or(text.len()));
    let sign = date.chars().find(|sign| "/-.".contains(*sign))?;
    let (first, rest) = date.split_once(sign)?;
    let (second, year) = rest.split_once(sign)?;

    let has_digits = |part: &str, counts: [usize; 2]| {
        counts.contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit())
    };
    let is_month = || {
        MONTHS
            .iter()
            .any(|month| month[..3].eq_ignore_ascii_case(second))
    };
    let fits = has_digits(first, [1, 2])
        && has_digits(year, [2, 4])
        && (has_digits(second, [1, 2]) || is_month());
    fits.then_some(([first, second, year], sign, clock))
}

/// Returns a pattern for `strptime` that fits a date like `3/4/24`.
#[must_use]
pub fn date_pattern(text: &str) -> Option<String> {
    let ([_, second, year], sign, clock) = date_parts(text)?;
    let (first, second) = match second.parse::<u8>() {
        Ok(13..) => ("%m", "%d"),
        Ok(_) => ("%d", "%m"),
        Err(_) => ("%d", "%b"),
    };
    let year = if year.len() == 2 { "%y" } else { "%Y" };
    let clock = match (clock.matches(':').count(), clock.ends_with(['m', 'M'])) {
        (0, _) => "",
        (1, false) => " %H:%M",
        (1, true) => " %I:%M %p",
        (_, false) => " %H:%M:%S",
        (_, true) => " %I:%M:%S %p",
    };
    Some(format!("{first}{sign}{second}{sign}{year}{clock}"))
}

/// A number, apart from what is written around it.
pub(super) struct Amount<'t> {
    is_negative: bool,
    digits: &'t str,
    /// Empty if it has none.
    pub(super) unit: &'t str,
}

impl<'t> Amount<'t> {
    pub(super) fn parse(text: &'t str) -> Option<Self> {
        let start = text.find(|sign: char| sign.is_ascii_digit() || sign == '.')?;
        let end = text.rfind(|sign: char| sign.is_ascii_digit())? + 1;
        let (before, digits, after) = (&text[..start], text.get(start..end)?, &text[end..]);

        let is_sign = |sign: char| "+-−–()".contains(sign);
        let bare =
            |side: &'t str| side.trim_matches(|sign: char| is_sign(sign) || sign.is_whitespace());
        let unit = match (bare(before), bare(after)) {
            ("", "") => "",
            // `GB-12` and `KB5` are codes.
            (_, "")
                if before.contains(char::is_alphabetic)
                    && !before.contains([' ', '\u{A0}', '$']) =>
            {
                return None;
            }
            (unit, "") | ("", unit) if UNITS.contains(&unit) => unit,
            (_, _) => return None,
        };

        let signs = |side: &str| side.matches(is_sign).collect::<String>();
        let is_negative = match (signs(before).as_str(), signs(after).as_str()) {
            ("", "") => false,
            // Alone, `+49` is a code.
            ("+", "") if !unit.is_empty() || digits.contains(['.', ',']) => false,
            ("-" | "−" | "–", "") | ("", "-") | ("(", ")") => true,
            (_, _) => return None,
        };
        Some(Self {
            is_negative,
            digits,
            unit,
        })
    }
}

fn number(text: &str, decimal: char) -> Option<String> {
    let is_plain = |text: &str| {
        let kind = ValueKind::infer(text.as_bytes());
        matches!(
            kind,
            ValueKind::Integer | ValueKind::Decimal | ValueKind::Float
        )
    };
    if (decimal == '.' || !text.contains('.')) && is_plain(text) {
        return Some(text.to_owned());
    }

    let Amount {
        is_negative,
        digits,
        ..
    } = Amount::parse(text)?;
    let size = with_point(digits.as_bytes(), decimal).or_else(|| {
        (decimal == '.' || !digits.contains('.')).then(|| digits.replace(decimal, "."))
    })?;
    is_plain(&size).then(|| {
        if is_negative {
            format!("-{size}")
        } else {
            size
        }
    })
}

#[cfg(test)]
mod tests {
    use super::Notation::{DayFirst, DecimalComma, DecimalPoint, MonthFirst};
    use super::*;

    #[test]
    fn saved_values_have_a_plain_form() {
        for (notation, texts, plain) in [
            (
                DecimalPoint,
                "-$1,234.5|$-1234.5|($1,234.5)|1'234.5-|−1234.5 kg",
                "-1234.5",
            ),
            (
                DecimalComma,
                "1.234,5 €|1 234,5|EUR 1234,5|+1234,5%",
                "1234.5",
            ),
            (
                DayFirst,
                "31/1/2024|31-01-2024|31.01.2024|31-Jan-2024",
                "2024-01-31",
            ),
            (
                MonthFirst,
                "1/31/2024 4:05 PM|2024/01/31 16:05",
                "2024-01-31 16:05:00",
            ),
        ] {
            for text in texts.split('|') {
                assert_eq!(notation.plain(text).as_deref(), Some(plain), "{text}");
            }
        }
    }

    #[test]
    fn codes_have_no_reading() {
        for text in "007|+49|GB-12|KB5|1.10.12|192.168.100.200|(030) 1234|1-2|(5|1,2,3|$".split('|')
        {
            assert!(
                Notation::ALL
                    .iter()
                    .all(|notation| notation.plain(text).is_none()),
                "{text}"
            );
        }
    }
}
