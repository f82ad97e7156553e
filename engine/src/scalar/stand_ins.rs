//! Makes up values that stand for the examples of a column, where no real value may be stored.
//!
//! A stand-in has the notation of its value, and nothing else of it: `5.432,10 €` and `7,5` both
//! become `9.999,99`. It also keeps what [`Values`](super::Values) asks of its examples, so the
//! column is read as before. A stand-in is its own stand-in.

use super::values::is_like_number;
use super::{Notation, date_pattern};

/// What the fields of a date's pattern become, apart from the day.
const FIELDS: [(&str, &str); 9] = [
    ("%m", "12"),
    ("%b", "Dec"),
    ("%Y", "9999"),
    ("%y", "99"),
    ("%H", "23"),
    ("%I", "11"),
    ("%M", "59"),
    ("%S", "59"),
    ("%p", "PM"),
];

/// Returns the stand-in for a number, a date or a time.
pub(super) fn for_value(text: &str) -> String {
    let [point, comma, day_first, month_first] = Notation::ALL.map(|notation| notation.plain(text));
    if let Some(pattern) = date_pattern(text) {
        let has_two_readings = day_first
            .zip(month_first)
            .is_some_and(|(one, other)| one != other);
        let date = pattern.replace("%d", if has_two_readings { "11" } else { "28" });
        return FIELDS
            .iter()
            .fold(date, |date, (field, value)| date.replace(field, value));
    }
    let stand_in = match (point, comma) {
        (Some(one), Some(other)) if one == other => "9 999",
        (Some(_), Some(_)) if text.contains(',') => "9,999",
        (Some(_), Some(_)) => "9.999",
        (Some(_), None) => "9,999.99",
        (None, Some(_)) => "9.999,99",
        (None, None) => "28 Dec 9999",
    };
    stand_in.to_owned()
}

/// Returns the stand-in for a text among numbers or dates.
pub(super) fn for_stray(text: &str) -> String {
    let stand_in = if is_like_number(text) {
        "0999"
    } else {
        "(text)"
    };
    stand_in.to_owned()
}

/// Returns the stand-in for a value with blanks around it.
pub(super) fn for_padded(text: &str) -> String {
    format!(" {}", for_stray(text))
}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;

    use super::super::{TextColumn, Values};

    const TEXTS: [&str; 22] = [
        "5.432,10 €",
        "$5,432.10",
        "5,432",
        "(5.432)",
        "5.432",
        "7,5",
        "5 432",
        "54%",
        "54",
        " 54",
        "054",
        "17.03.1984",
        "17/03/1984",
        "03/17/1984",
        "4/3/1984 10:17",
        "4/3/84",
        "17-Mar-1984",
        "March 17, 1984",
        "1984-03-17",
        "Ingrid",
        " Ingrid",
        "n/a",
    ];

    fn values(texts: &[&str]) -> Values {
        let mut values = Values::default();
        texts.iter().for_each(|text| values.add(text));
        values
    }

    /// Returns all that decides how a column is read.
    fn reading(values: &Values) -> impl PartialEq + std::fmt::Debug + use<> {
        let column = values.text_column("a");
        let details = match &column {
            TextColumn::Readable {
                column_type, unit, ..
            } => format!("{column_type:?} {unit}"),
            TextColumn::Doubtful(remark) => format!("{:?}", remark.topic()),
            TextColumn::Ordinary | TextColumn::Undecided => String::new(),
        };
        (
            (discriminant(&column), details, values.column_type()),
            (values.notation(), values.day_order()),
            (values.padded().is_some(), values.has_only_words()),
        )
    }

    #[test]
    fn column_with_stand_ins_has_no_value_and_is_read_as_before() {
        for pair in TEXTS
            .iter()
            .flat_map(|one| TEXTS.map(|other| [*one, other]))
        {
            let real = values(&pair);
            let mut kept = real.clone();
            kept.forget_examples();
            let stored = format!("{kept:?}");
            for part in ["432", "54", "7,5", "17", "84", "Mar", "Ingrid"] {
                assert!(!stored.contains(part), "{pair:?}: {stored}");
            }
            assert!(!kept.clone().forget_examples(), "{pair:?}");

            for later in TEXTS {
                let [with_real, with_kept] = [&real, &kept].map(|earlier| {
                    let mut all = earlier.clone();
                    all.merge(&values(&[later]));
                    (reading(&all), earlier.changes_notation_in(&all))
                });
                assert_eq!(with_real, with_kept, "{pair:?} {later}");
            }
        }
    }

    #[test]
    fn messages_show_a_later_value_in_the_place_of_a_stand_in() {
        let mut all = values(&["5.432,10"]);
        all.forget_examples();
        all.merge(&values(&["3.077,20"]));
        assert!(format!("{:?}", all.text_column("a")).contains("3.077,20"));
    }
}
