//! Notices where the type of a column hides how its values are written: `3.1` beside `3.10` in CSV,
//! and numbers or dates in strings of JSON.
//!
//! This leads only to remarks. It never changes a type, and loads do not remember it.

use std::collections::BTreeMap;

use datafusion::arrow::datatypes::Field;
use serde::{Deserialize, Serialize};
use vivat_engine::scalar::{TextColumn, Values, means_missing};
use vivat_shared::table_remark::{TableRemark, Topic};

use super::forms::Form;
use super::tags::with_json_remark;
use super::values::arrow_type;

/// A column with more different numbers holds measurements, not versions or codes.
const NUMBERS_MAX: usize = 1_024;
/// Floats keep numbers of this length apart.
const NUMBER_BYTES_MAX: usize = 15;
/// After so many values of a piece, only unusual ones are inspected, so clean tables cost little.
const USUAL_VALUES_MAX: u32 = 200;

/// What a pass has noticed in some pieces of a table.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Spellings {
    /// By the names of columns, in lower case.
    pub(super) numbers: BTreeMap<String, NumberTexts>,
    /// By the keys that lead to a field.
    pub(super) strings: BTreeMap<Vec<String>, JsonTexts>,
}

impl Spellings {
    /// Adds the pieces that follow.
    pub(super) fn merge(&mut self, later: Self) {
        for (name, numbers) in later.numbers {
            self.numbers.entry(name).or_default().merge(numbers);
        }
        for (path, strings) in later.strings {
            self.strings.entry(path).or_default().merge(strings);
        }
    }

    /// Returns a remark if the type of this column makes one value of two texts.
    pub(super) fn merged_texts(&self, field: &Field) -> Option<TableRemark> {
        let [one, other] = self
            .numbers
            .get(&field.name().to_lowercase())?
            .merged
            .as_ref()?;
        let remark = TableRemark::new(Topic::MergedTexts, field.name(), [one, other]);
        field.data_type().is_numeric().then_some(remark)
    }

    /// Returns a column of JSON with the remarks on its strings, and on those of its fields.
    pub(super) fn tagged(&self, mut field: Field) -> Field {
        let name = field.name().clone();
        let own = self
            .strings
            .range(vec![name.clone()]..)
            .take_while(|(path, _)| path[0] == name);
        for (path, strings) in own {
            if let Some(remark) = strings.remark(&path[path.len() - 1]) {
                field = with_json_remark(field, &path[1..], &remark);
            }
        }
        field
    }
}

/// How the numbers of a column are written.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct NumberTexts {
    /// The first text of each number, by the bits of its float.
    texts: BTreeMap<u64, String>,
    /// Two texts of one number.
    merged: Option<[String; 2]>,
    /// It has found such texts, or too many numbers.
    is_done: bool,
    count: u32,
    first_places: Option<usize>,
    has_other_places: bool,
}

impl NumberTexts {
    #[inline]
    pub(super) fn add(&mut self, text: &str) {
        if self.is_done || text.is_empty() || text.len() > NUMBER_BYTES_MAX {
            return;
        }
        let places = text.bytes().rev().position(|byte| !byte.is_ascii_digit());
        if self.count == 0 {
            self.first_places = places;
        }
        self.count = self.count.saturating_add(1);
        self.has_other_places |= places != self.first_places;

        let is_usual = self.count > USUAL_VALUES_MAX && !self.has_other_places;
        // Of whole numbers, only one like 1000 is likely to have a second form, `1e3`.
        if !is_usual && (places.is_some() || text.ends_with('0')) {
            self.insert(text.trim_ascii());
        }
    }

    fn insert(&mut self, text: &str) {
        let number = text.parse::<f64>().ok();
        let Some(number) = number.filter(|number| number.is_finite() && !self.is_done) else {
            return;
        };
        let known = self
            .texts
            .entry(number.to_bits())
            .or_insert_with(|| text.to_owned());
        if known != text && may_differ_in_meaning([known, text]) {
            self.merged = Some([known.clone(), text.to_owned()]);
        }
        if self.merged.is_some() || self.texts.len() > NUMBERS_MAX {
            self.is_done = true;
            self.texts.clear();
        }
    }

    fn merge(&mut self, later: Self) {
        later.texts.values().for_each(|text| self.insert(text));
        self.merged = self.merged.take().or(later.merged);
        self.is_done |= later.is_done;
    }
}

/// Returns false for `10` and `10.0`, which are the same even as versions.
fn may_differ_in_meaning(texts: [&str; 2]) -> bool {
    texts.iter().all(|text| text.contains('.'))
        || texts.iter().any(|text| text.contains(['e', 'E']))
}

/// What the values of a field of JSON would be in CSV, where no quotes mark strings.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct JsonTexts {
    values: Values,
    /// The first string that is only a text.
    example: Option<String>,
    count: u32,
    /// A pass takes it out for its own findings.
    #[serde(skip)]
    pub(super) form: Form,
}

impl JsonTexts {
    /// Adds a number, a boolean or a plain date.
    pub(super) fn add_value(&mut self, text: &str) {
        if self.count < USUAL_VALUES_MAX {
            self.count += 1;
            self.values.add(text);
        }
    }

    /// Adds a string of a field whose type is text.
    pub(super) fn add_string(&mut self, text: &str) {
        self.values.add(text);
        if self.example.as_deref().is_none_or(str::is_empty) {
            self.example = Some(text.to_owned());
        }
    }

    fn merge(&mut self, later: Self) {
        self.values.merge(&later.values);
        self.example = self.example.take().or(later.example);
    }

    fn remark(&self, name: &str) -> Option<TableRemark> {
        let example = self.example.as_deref()?;
        let advice = match self.values.text_column(name) {
            TextColumn::Doubtful(remark) if remark.topic() == Topic::UnclearNumber => "amount",
            TextColumn::Doubtful(remark) => return Some(remark),
            TextColumn::Readable { column_type, .. } if !arrow_type(column_type).is_numeric() => {
                "date"
            }
            TextColumn::Readable { unit, .. } if unit.is_empty() && means_missing(example) => {
                "double"
            }
            TextColumn::Readable { .. } => "amount",
            TextColumn::Ordinary if arrow_type(self.values.column_type()).is_numeric() => "double",
            TextColumn::Ordinary | TextColumn::Undecided => return None,
        };
        Some(TableRemark::new(Topic::JsonString, name, [example, advice]))
    }
}
