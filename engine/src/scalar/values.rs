//! Finds the type of a column from its values, and what its texts may stand for.
//!
//! A column has a type other than text only if all its values are plain. Values like `$5` make it
//! text, but are tried in every [`Notation`]. If one notation reads them all, a query can use their
//! values. A column of ordinary texts is given up after a few of them, so it costs nothing.

use serde::{Deserialize, Serialize};
use vivat_shared::table_remark::{TableRemark, Topic};

use super::notation::{Amount, date_pattern};
use super::plain::PlainValues;
use super::{ColumnType, Notation, ValueKind, is_missing, means_missing, stand_ins};

/// A column is ordinary text once it has this many more texts than numbers or dates.
const STRAYS_AHEAD_MAX: u64 = 8;
/// Amounts in these currencies have a decimal point, unless a value shows otherwise.
const WITH_POINT: [&str; 6] = ["$", "£", "¥", "₹", "₩", "US$"];

/// What a column of texts stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TextColumn {
    /// Nothing but itself.
    Ordinary,
    /// It has had only words for missing values.
    Undecided,
    /// Numbers, dates or times.
    Readable {
        /// The notation that reads them all.
        notation: Notation,
        /// The type of their values.
        column_type: ColumnType,
        /// Their currency or unit, or nothing.
        unit: String,
        /// Says how they are read.
        remark: TableRemark,
        /// The first word for a missing value.
        missing_word: Option<String>,
    },
    /// It may not compare as the user expects, for this reason.
    Doubtful(TableRemark),
}

/// What the values of a column have been so far.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Values {
    plain: PlainValues,
    /// How many values look like numbers or dates.
    count: u64,
    others: Option<Box<OtherValues>>,
    /// The first number with blanks around it, or else the first such value.
    padded: Option<String>,
    /// The first word for a missing value.
    missing_word: Option<String>,
}

/// The values that are not plain. Each text is the first of its kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct OtherValues {
    /// One for each of [`Notation::ALL`].
    readings: [Reading; 4],
    readable: Option<String>,
    /// A value that two notations read differently. One with a comma is preferred.
    ambiguous: Option<String>,
    /// A date that no notation reads, like `3/4/24`.
    unclear_date: Option<String>,
    /// At most two.
    units: Vec<String>,
    stray: Option<String>,
    strays: u64,
}

/// What one notation makes of the values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Reading {
    values: PlainValues,
    /// A value that only other notations read.
    misfit: Option<String>,
}

fn keep_first(first: &mut Option<String>, text: Option<&str>) {
    if first.is_none() {
        *first = text.map(str::to_owned);
    }
}

/// Does the same for an example, but a real value takes the place of its own stand-in.
fn keep_example(first: &mut Option<String>, later: Option<&str>, stand_in: fn(&str) -> String) {
    first.take_if(|first| later.is_some_and(|later| *first == stand_in(later)));
    keep_first(first, later);
}

/// Replaces an example with its stand-in. Returns true if that is another text.
fn forget(example: &mut Option<String>, stand_in: fn(&str) -> String) -> bool {
    let made_up = example.as_deref().map(stand_in);
    std::mem::replace(example, made_up) != *example
}

/// Returns true for a number, and for a code like `0042`.
pub(super) fn is_like_number(field: &str) -> bool {
    let text = field.trim_ascii();
    text.ends_with(|last: char| last.is_ascii_digit())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_digit() || b"+-.".contains(&byte))
}

impl Values {
    /// Returns values that have this type, and keep it as long as only such values are added.
    #[must_use]
    pub fn from_type(column_type: ColumnType) -> Self {
        Self {
            plain: PlainValues::from_type(column_type),
            ..Self::default()
        }
    }

    /// Adds a value whose type only its text tells.
    #[inline]
    pub fn add(&mut self, field: &str) {
        let text = field.trim_ascii();
        if text.len() < field.len() && !text.is_empty() {
            self.add_padded(field);
        }
        if self.plain.is_text() || text.is_empty() {
            return;
        }
        if is_missing(text) {
            keep_first(&mut self.missing_word, Some(text));
        } else if self.plain.add(text) {
            self.count += 1;
        } else {
            self.add_other(text);
        }
    }

    fn add_padded(&mut self, field: &str) {
        self.padded
            .take_if(|known| !is_like_number(known) && is_like_number(field));
        keep_first(&mut self.padded, Some(field));
    }

    #[cold]
    fn add_other(&mut self, text: &str) {
        let others = self.others.get_or_insert_default();
        if means_missing(text) {
            keep_first(&mut self.missing_word, Some(text));
        } else if others.add(text) {
            self.count += 1;
        } else {
            keep_first(&mut others.stray, Some(text));
            others.strays += 1;
            let is_code = text.bytes().all(|byte| byte.is_ascii_digit());
            if is_code || others.strays > self.count + STRAYS_AHEAD_MAX {
                self.plain = PlainValues::from_type(ColumnType::Text);
            }
        }
    }

    /// Adds a value that is stored as a text. It may be a date or a time, but not a number.
    #[inline]
    pub fn add_text(&mut self, text: &str) {
        self.plain.add_text(text);
    }

    /// Adds the values of a later part of the column.
    pub fn merge(&mut self, later: &Self) {
        self.plain.merge(later.plain);
        self.count += later.count;
        keep_first(&mut self.missing_word, later.missing_word.as_deref());
        keep_example(
            &mut self.padded,
            later.padded.as_deref(),
            stand_ins::for_padded,
        );
        if let Some(field) = &later.padded {
            self.add_padded(field);
        }
        if let Some(others) = &later.others {
            self.others.get_or_insert_default().merge(others);
        }
    }

    /// Replaces each example with a made-up value in the same notation, which may be stored.
    /// Returns true if there was a real one.
    pub fn forget_examples(&mut self) -> bool {
        let mut had_any = forget(&mut self.padded, stand_ins::for_padded);
        if let Some(others) = &mut self.others {
            had_any |= forget(&mut others.stray, stand_ins::for_stray);
            let misfits = others
                .readings
                .iter_mut()
                .map(|reading| &mut reading.misfit);
            let examples = [
                &mut others.readable,
                &mut others.ambiguous,
                &mut others.unclear_date,
            ];
            for example in misfits.chain(examples) {
                had_any |= forget(example, stand_ins::for_value);
            }
        }
        had_any
    }

    /// Returns true if the column is text only for lack of values that tell another type.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        !self.plain.is_text() && self.others.is_none() && self.column_type() == ColumnType::Text
    }

    /// Returns true if the column is text, whatever values follow.
    #[must_use]
    pub fn stays_text(&self) -> bool {
        self.plain.is_text() || self.others.is_some()
    }

    /// Returns a value with blanks around it, unless they may be a part of an ordinary text.
    #[must_use]
    pub fn padded(&self) -> Option<&str> {
        self.padded
            .as_deref()
            .filter(|field| !self.stays_text() || is_like_number(field))
    }

    /// Returns true if the column was given up as text before it had a number, a date or a code.
    #[must_use]
    pub fn has_only_words(&self) -> bool {
        self.count == 0
            && self.others.as_ref().is_some_and(|others| {
                others.strays > STRAYS_AHEAD_MAX
                    && !others.stray.as_deref().is_some_and(is_like_number)
            })
    }

    /// Returns the type that holds all values as they are.
    #[must_use]
    pub fn column_type(&self) -> ColumnType {
        if self.others.is_some() {
            ColumnType::Text
        } else {
            self.plain.column_type()
        }
    }

    /// Returns the kind of that type, or `None` if all values are missing.
    #[must_use]
    pub fn kind(&self) -> Option<ValueKind> {
        (!self.plain.is_empty() || self.others.is_some()).then(|| self.column_type().kind())
    }

    /// Returns true if these are plain numbers whose points could all separate thousands.
    #[must_use]
    pub fn may_have_thousands(&self) -> bool {
        let has_three_places = matches!(self.column_type(), ColumnType::Decimal { places: 3, .. });
        has_three_places && self.plain.with_decimal_comma().is_some()
    }

    /// Returns the notation in which a query reads these texts, if there is one.
    #[must_use]
    pub fn notation(&self) -> Option<Notation> {
        match self.text_column("") {
            TextColumn::Readable { notation, .. } => Some(notation),
            TextColumn::Ordinary | TextColumn::Undecided | TextColumn::Doubtful(_) => None,
        }
    }

    /// Returns the notation of these dates, if one of them shows the order of day and month.
    #[must_use]
    pub fn day_order(&self) -> Option<Notation> {
        match self.others.as_ref()?.fitting(self.plain)[..] {
            [(notation, _)] if !notation.is_of_numbers() => Some(notation),
            _ => None,
        }
    }

    /// Returns true if some of these texts have another value, or none, once they are a part of
    /// `all`. So it is with `1.200` before `1.234,50`.
    #[must_use]
    pub fn changes_notation_in(&self, all: &Self) -> bool {
        let others = self.others.as_deref();
        match (self.notation(), all.notation()) {
            (own, of_all) if own == of_all => false,
            (_, None) => others.is_some_and(|others| others.readable.is_some()),
            (_, Some(notation)) => {
                let has_points = self.plain.with_decimal_comma() != Some(self.plain);
                has_points && notation == Notation::DecimalComma
                    || others.is_some_and(|others| others.ambiguous.is_some())
            }
        }
    }

    /// Returns what the texts of the column with this name stand for.
    #[must_use]
    pub fn text_column(&self, name: &str) -> TextColumn {
        let has_values = !self.plain.is_text() && self.plain.column_type() != ColumnType::Boolean;
        match (&self.others, &self.padded) {
            (Some(others), _) if has_values && others.strays <= self.count => {
                others.text_column(name, self.plain, self.missing_word.clone())
            }
            (Some(_), Some(padded)) => {
                TextColumn::Doubtful(TableRemark::new(Topic::Blanks, name, [padded, ""]))
            }
            (_, _) => TextColumn::Ordinary,
        }
    }
}

impl OtherValues {
    /// Adds a value and returns true, if it looks like a number or a date.
    fn add(&mut self, text: &str) -> bool {
        let forms = Notation::ALL.map(|notation| notation.plain(text));
        let Some(first) = forms.iter().flatten().next() else {
            let is_date = date_pattern(text).is_some();
            keep_first(&mut self.unclear_date, is_date.then_some(text));
            return is_date;
        };

        keep_first(&mut self.readable, Some(text));
        if forms.iter().flatten().any(|form| form != first) {
            self.add_ambiguous(text);
        }
        if let Some(amount) = Amount::parse(text) {
            self.add_unit(amount.unit);
        }
        for (reading, form) in self.readings.iter_mut().zip(&forms) {
            if !form.as_ref().is_some_and(|form| reading.values.add(form)) {
                keep_first(&mut reading.misfit, Some(text));
            }
        }
        true
    }

    fn add_ambiguous(&mut self, text: &str) {
        self.ambiguous
            .take_if(|known| text.contains(',') && !known.contains(','));
        keep_first(&mut self.ambiguous, Some(text));
    }

    fn add_unit(&mut self, unit: &str) {
        if !unit.is_empty() && self.units.len() < 2 && self.units.iter().all(|known| known != unit)
        {
            self.units.push(unit.to_owned());
        }
    }

    fn merge(&mut self, later: &Self) {
        for (reading, later) in self.readings.iter_mut().zip(&later.readings) {
            reading.values.merge(later.values);
            keep_example(
                &mut reading.misfit,
                later.misfit.as_deref(),
                stand_ins::for_value,
            );
        }
        for (first, later) in [
            (&mut self.readable, &later.readable),
            (&mut self.unclear_date, &later.unclear_date),
            (&mut self.ambiguous, &later.ambiguous),
        ] {
            keep_example(first, later.as_deref(), stand_ins::for_value);
        }
        keep_example(
            &mut self.stray,
            later.stray.as_deref(),
            stand_ins::for_stray,
        );
        later
            .ambiguous
            .iter()
            .for_each(|text| self.add_ambiguous(text));
        later.units.iter().for_each(|unit| self.add_unit(unit));
        self.strays += later.strays;
    }

    /// Returns the notations that read these values and the plain ones, each with their type.
    fn fitting(&self, plain: PlainValues) -> Vec<(Notation, ColumnType)> {
        Notation::ALL
            .into_iter()
            .zip(&self.readings)
            .filter(|(_, reading)| reading.misfit.is_none())
            .filter_map(|(notation, reading)| {
                let mut values = if notation == Notation::DecimalComma {
                    plain.with_decimal_comma()?
                } else {
                    plain
                };
                values.merge(reading.values);
                let found = values.column_type();
                let fits =
                    found != ColumnType::Text && found.is_number() == notation.is_of_numbers();
                fits.then_some((notation, found))
            })
            .collect()
    }

    /// Returns a value that does not go with `example`, if no notation reads all.
    fn misfit_of(&self, example: &str, plain: PlainValues) -> &str {
        let misfit = self
            .readings
            .iter()
            .filter_map(|reading| reading.misfit.as_deref())
            .find(|misfit| *misfit != example);
        misfit.unwrap_or(if plain.column_type().is_number() {
            "1234.5"
        } else {
            "2026-11-21"
        })
    }

    fn text_column(
        &self,
        name: &str,
        plain: PlainValues,
        missing_word: Option<String>,
    ) -> TextColumn {
        let doubt =
            |topic, texts: [&str; 2]| TextColumn::Doubtful(TableRemark::new(topic, name, texts));
        let unclear = |text: &str| match date_pattern(text) {
            Some(pattern) => doubt(Topic::UnclearDate, [text, &pattern]),
            None => doubt(Topic::UnclearNumber, [text, ""]),
        };
        let fitting = self.fitting(plain);

        if let Some(date) = &self.unclear_date {
            return unclear(date);
        }
        if let Some(stray) = &self.stray {
            let are_times = fitting.iter().any(|(_, found)| !found.is_number());
            return doubt(
                Topic::StrayText,
                [stray, if are_times { "timestamp" } else { "double" }],
            );
        }
        if let [one, other] = &self.units[..] {
            return doubt(Topic::MixedForms, [one, other]);
        }
        let Some(&(notation, column_type)) = fitting.first() else {
            return self
                .readable
                .as_ref()
                .map_or(TextColumn::Undecided, |example| {
                    doubt(Topic::MixedForms, [example, self.misfit_of(example, plain)])
                });
        };

        let unit = self.units.first().cloned().unwrap_or_default();
        // Beside `5%`, the number 0.07 may be 7%.
        if unit == "%" && plain.with_decimal_comma().is_none() {
            return doubt(Topic::MixedForms, ["5%", "0.05"]);
        }
        if let Some(text) = self.ambiguous.as_ref().filter(|_| fitting.len() > 1) {
            // `(1.234)` has a decimal point, as the plain `1.234` has.
            let is_like_plain = matches!(&*unit, "" | "%") && !text.contains(',');
            if !column_type.is_number() || !(is_like_plain || WITH_POINT.contains(&&*unit)) {
                return unclear(text);
            }
        }

        let examples = [&self.ambiguous, &self.readable, &missing_word];
        let example = examples
            .into_iter()
            .flatten()
            .next()
            .map_or("", String::as_str);
        let value = notation.plain(example);
        // `5%` is read as 5, but may be meant as 0.05.
        let has_other_reading = unit == "%" || self.ambiguous.is_some() && fitting.len() > 1;
        TextColumn::Readable {
            notation,
            column_type,
            unit,
            remark: TableRemark::new(
                Topic::ReadAs,
                name,
                [example, value.as_deref().unwrap_or("null")],
            )
            .with_other_reading(has_other_reading),
            missing_word,
        }
    }
}
