//! Says in the metadata of a text column what its texts stand for, and converts them.
//!
//! DataFusion carries metadata through subqueries, views and joins. A union has the entries of all
//! its parts. So each fact is a key, with its value, and counts only if no other contradicts it.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, Fields, Metadata};
use datafusion::common::{Result, ScalarValue, exec_datafusion_err};
use serde_json::json;
use vivat_engine::scalar::{ColumnType, Notation, TextColumn, Values, means_missing};
use vivat_shared::shown::shown;
use vivat_shared::table_remark::{TableRemark, Topic};

use super::column::Column;
use super::forms::Form;
use super::values::{arrow_type, column_type};

/// The texts are, or may be, numbers or dates.
const VALUES: &str = "vivat:values";
/// There has been no value yet.
const UNDECIDED: &str = "vivat:undecided";
/// Their notation, their unit, and a type that holds all such values.
const NOTATION: &str = "vivat:notation";
/// The narrowest type that holds them.
const TYPE: &str = "vivat:type";
const REMARK: &str = "vivat:remark";
/// The remark about a word like `n/a`.
const MISSING: &str = "vivat:missing";
/// The column is text only because all its values are missing.
const EMPTY: &str = "vivat:empty";
/// The remark on strings of JSON, after the keys that lead to them. It is in the metadata of the
/// column, because that of an inner field would be a part of the column's type.
const STRINGS: &str = "vivat:strings";
/// The notation of dates like `3/4/2026`, if another date of the column has settled it.
const DAY_ORDER: &str = "vivat:day-order";
/// The values are plain, and the column is text only because it is read as written.
const WRITTEN: &str = "vivat:written";

/// Returns the field with what is known about its texts.
pub(super) fn tagged(field: Field, texts: TextColumn) -> Field {
    let of_values = Metadata::new().with(VALUES, "");
    let metadata = match texts {
        TextColumn::Ordinary => return field,
        TextColumn::Undecided => of_values.with(UNDECIDED, ""),
        TextColumn::Doubtful(remark) if remark.topic() == Topic::Blanks => {
            Metadata::new().with(fact(REMARK, &json!(remark).to_string()), "")
        }
        TextColumn::Doubtful(remark) => of_values
            .with(fact(NOTATION, "unclear"), "")
            .with(fact(REMARK, &json!(remark).to_string()), ""),
        TextColumn::Readable {
            notation,
            column_type,
            unit,
            remark,
            missing_word,
        } => {
            let is_exact = matches!(
                column_type,
                ColumnType::Integer | ColumnType::Decimal { .. }
            );
            let widest = if is_exact {
                ColumnType::Decimal {
                    digits: 38,
                    places: 6,
                }
            } else {
                column_type
            };
            let mut metadata = of_values
                .with(
                    fact(NOTATION, &json!((notation, unit, widest)).to_string()),
                    "",
                )
                .with(fact(TYPE, &json!(column_type).to_string()), "")
                .with(fact(REMARK, &json!(remark).to_string()), "");
            if let Some(word) = missing_word {
                let remark = TableRemark::new(Topic::MissingWord, field.name(), [&word, ""]);
                metadata.insert(fact(MISSING, &json!(remark).to_string()), "");
            }
            metadata
        }
    };
    field.with_metadata(metadata)
}

/// Returns a text in the place of a guessed field. A query can still compute with its values.
pub(super) fn as_written(guess: &Field, form: &Form) -> Field {
    let text = Field::new(guess.name(), DataType::Utf8, true);
    let notation = match guess.data_type() {
        number if number.is_numeric() => Notation::DecimalPoint,
        time if time.is_temporal() => Notation::DayFirst,
        _ => return text,
    };
    let value = notation.plain(&form.example).unwrap_or_default();
    let texts = TextColumn::Readable {
        notation,
        column_type: column_type(guess.data_type()),
        unit: String::new(),
        remark: TableRemark::new(Topic::ReadAs, guess.name(), [&form.example, &value]),
        missing_word: form.missing_word.clone(),
    };
    with_fact(tagged(text, texts), WRITTEN.to_owned())
}

pub(super) fn with_day_order(field: Field, notation: Notation) -> Field {
    with_fact(field, fact(DAY_ORDER, &json!(notation).to_string()))
}

/// Returns whether the dates of a text begin with the day or the month, if one of them shows it.
pub(crate) fn day_order(field: &Field) -> Option<Notation> {
    let tag = TextTag::from_field(field)?;
    tag.conversion()?;
    serde_json::from_str(tag.get(DAY_ORDER)?).ok()
}

fn fact(topic: &str, value: &str) -> String {
    format!("{topic}{value}")
}

pub(crate) fn has_tags(fields: &Fields) -> bool {
    fields.iter().any(|field| {
        has_tag_within(field)
            || has_no_values(field)
            || field.metadata().keys().any(|key| key.starts_with(STRINGS))
    })
}

/// Returns true if a column has a [`TextTag`], or one of its fields has.
pub(super) fn has_tag_within(field: &Field) -> bool {
    match field.data_type() {
        DataType::Struct(fields) => fields.iter().any(|field| has_tag_within(field)),
        DataType::List(item) => has_tag_within(item),
        _ => TextTag::from_field(field).is_some(),
    }
}

fn with_fact(field: Field, fact: String) -> Field {
    let metadata = field.metadata().clone().with(fact, "");
    field.with_metadata(metadata)
}

pub(super) fn without_values(field: Field) -> Field {
    with_fact(field, EMPTY.to_owned())
}

/// Marks the copy of a column as having no values, if the original has none. Its type is then only
/// a placeholder, so a removal may compare it with a number.
pub(crate) fn inherit_emptiness(copy: Field, original: &Field) -> Field {
    if has_no_values(original) {
        without_values(copy)
    } else {
        copy
    }
}

pub(crate) fn has_no_values(field: &Field) -> bool {
    let is_marked = [EMPTY, UNDECIDED]
        .iter()
        .any(|key| field.metadata().contains_key(key));
    is_marked && *field.data_type() == DataType::Utf8
}

pub(super) fn with_json_remark(field: Field, path: &[String], remark: &TableRemark) -> Field {
    with_fact(field, format!("{STRINGS}{}{}", json!(path), json!(remark)))
}

/// Returns the remark on the strings of a column of JSON, or of the field at `path` in it.
pub(crate) fn json_remark(field: &Field, path: &[&str]) -> Option<TableRemark> {
    let topic = fact(STRINGS, &json!(path).to_string());
    let remarks = field
        .metadata()
        .keys()
        .filter_map(|key| key.strip_prefix(&topic));
    serde_json::from_str(remarks.min()?).ok()
}

/// What is known about the texts of a column.
#[derive(Debug, Clone)]
pub(crate) struct TextTag(Field);

impl TextTag {
    pub(crate) fn from_field(field: &Field) -> Option<Self> {
        // A cast keeps the metadata, but has another type. A cast to text gives a string view.
        let is_tagged = [VALUES, REMARK]
            .iter()
            .any(|topic| field.metadata().keys().any(|key| key.starts_with(topic)));
        (is_tagged && *field.data_type() == DataType::Utf8).then(|| Self(field.clone()))
    }

    /// Returns the tag of a list's items. It is in the metadata of the list.
    pub(crate) fn from_list(field: &Field) -> Option<Self> {
        let DataType::List(item) = field.data_type() else {
            return None;
        };
        let is_text = item.data_type().is_string();
        Self::from_field(&field.clone().with_data_type(DataType::Utf8)).filter(|_| is_text)
    }

    fn all(&self, topic: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .metadata()
            .keys()
            .filter_map(move |key| key.strip_prefix(topic))
    }

    fn get(&self, topic: &'static str) -> Option<&str> {
        let mut values = self.all(topic);
        values.next().filter(|_| values.next().is_none())
    }

    /// Returns false if the texts merely have blanks around them.
    pub(crate) fn has_values(&self) -> bool {
        self.get(VALUES).is_some()
    }

    /// Returns true if the column would have its values' type in a query that writes no table.
    pub(crate) fn is_written(&self) -> bool {
        self.get(WRITTEN).is_some()
    }

    /// Returns true if the column has had no value yet.
    pub(super) fn is_undecided(&self) -> bool {
        self.get(UNDECIDED).is_some()
    }

    /// Returns how the texts become values, if there is exactly one way.
    pub(crate) fn conversion(&self) -> Option<Conversion> {
        let (notation, _unit, widest): (_, String, _) =
            serde_json::from_str(self.get(NOTATION)?).ok()?;
        let narrowest = self
            .get(TYPE)
            .and_then(|json| serde_json::from_str(json).ok());
        Some(Conversion {
            notation,
            data_type: arrow_type(narrowest.unwrap_or(widest)),
        })
    }

    /// Returns the currency or unit of the amounts, if they have one.
    pub(crate) fn unit(&self) -> Option<String> {
        let (_, unit, _): (Notation, String, ColumnType) =
            serde_json::from_str(self.get(NOTATION)?).ok()?;
        Some(unit).filter(|unit| !unit.is_empty())
    }

    /// Returns what the user must know if a query needs the values.
    pub(crate) fn remark(&self) -> Option<TableRemark> {
        let topic = match (self.get(REMARK), self.conversion()) {
            _ if self.all(NOTATION).count() > 1 => Topic::MixedForms,
            (Some(json), _) => return serde_json::from_str(json).ok(),
            (None, _) if self.is_undecided() => return None,
            (None, Some(_)) => Topic::ReadAs,
            (None, None) => Topic::MixedForms,
        };
        Some(TableRemark::new(topic, self.0.name(), ["", ""]))
    }

    /// Returns the remark about the column's word for a missing value, if it has one.
    pub(crate) fn missing_word(&self) -> Option<TableRemark> {
        serde_json::from_str(self.all(MISSING).min()?).ok()
    }

    /// Returns the tag of a choice between the texts of both, as in `coalesce`. That is how
    /// a query deals with words like `n/a` itself, so they are forgotten.
    pub(crate) fn or(self, other: &Self) -> Self {
        let mut metadata = self.0.metadata().clone();
        let is_alike = self.get(NOTATION) == other.get(NOTATION);
        metadata.retain(|key, _| {
            !key.starts_with(MISSING)
                && (other.metadata().contains_key(key) || key.starts_with(REMARK) && is_alike)
        });
        Self(self.0.with_metadata(metadata))
    }

    pub(crate) fn metadata(&self) -> &Metadata {
        self.0.metadata()
    }
}

/// How the texts of a column become values.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Conversion {
    notation: Notation,
    pub(crate) data_type: DataType,
}

impl Conversion {
    /// What a column without values may stand for, the more likely first.
    pub(crate) const OF_EMPTY_COLUMNS: [Self; 2] = [
        Self {
            notation: Notation::DecimalPoint,
            data_type: DataType::Int64,
        },
        Self {
            notation: Notation::DayFirst,
            data_type: DataType::Date32,
        },
    ];

    pub(crate) fn has_decimal_comma(&self) -> bool {
        self.notation == Notation::DecimalComma
    }

    /// Returns true if its values can be compared with, or cast to, this type.
    pub(crate) fn goes_with(&self, other: &DataType) -> bool {
        if self.notation.is_of_numbers() {
            other.is_numeric()
        } else {
            other.is_temporal()
        }
    }

    /// Converts texts. A union may add some of another kind; with `is_lenient` they are null.
    pub(crate) fn apply<'t>(
        &self,
        texts: impl IntoIterator<Item = Option<&'t str>>,
        is_lenient: bool,
    ) -> Result<ArrayRef> {
        let misfit = |what: &str| {
            exec_datafusion_err!(
                "{what} is not written like the others of its column: cast the column in each \
                 part of the union"
            )
        };
        let mut column = Column::new(self.data_type.clone());
        for text in texts {
            let text = text.unwrap_or_default();
            let plain = match self.notation.plain(text) {
                Some(plain) => plain,
                None if is_lenient || means_missing(text) => String::new(),
                None => return Err(misfit(&format!("`{}`", shown(text)))),
            };
            column.add_field(plain.as_bytes());
        }
        column.finish().map_err(|_| misfit("a value"))
    }

    /// Reads a literal that is written like the column, or plainly. It keeps all its digits.
    pub(crate) fn literal(&self, text: &str) -> Option<ScalarValue> {
        let plain = self.notation.plain(text).unwrap_or_else(|| text.to_owned());
        let mut values = Values::default();
        values.add(&plain);
        let data_type =
            Some(arrow_type(values.column_type())).filter(|found| self.goes_with(found))?;

        let mut column = Column::new(data_type);
        column.add_field(plain.as_bytes());
        ScalarValue::try_from_array(&column.finish().ok()?, 0).ok()
    }
}
