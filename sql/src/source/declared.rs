//! Parses texts as the type that a table declares. A text that would not keep its value is refused,
//! where [`Column`](super::column::Column) would find a wider type.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanBuilder, Decimal128Builder, Float64Builder, Int64Builder,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema, TimeUnit};
use datafusion::arrow::error::ArrowError;
use vivat_engine::scalar::{Moment, Numeral, is_missing};
use vivat_shared::shown::shown;

use super::column::{short_number, take_values, timestamp};
use super::tags::TextTag;
use crate::types::sql_name;

/// In the metadata of a column: its type is declared, and not guessed.
const DECLARED: &str = "vivat:declared";
const MICROSECOND_NS: i128 = 1_000;
const DAY_NS: i128 = 86_400_000_000_000;

/// Returns the columns with the types of the `declared` ones, as far as texts can have those.
pub(super) fn with_declared(guessed: &Schema, declared: &[Field]) -> Schema {
    let field = |own: &FieldRef| {
        let named = declared.iter().filter(|field| has_same_name(field, own));
        let mut types = named.map(Field::data_type);
        // A text keeps all that several columns of the table may need.
        let first = types.next()?;
        let data_type = if types.all(|other| other == first) {
            first
        } else {
            &DataType::Utf8
        };
        let field = Field::new(own.name(), data_type.clone(), true);
        if *data_type == DataType::Utf8 {
            // The query may use texts like `$5` by value, as it did when it created the table.
            let keeps_tag = TextTag::from_field(own).is_some_and(|tag| !tag.is_undecided());
            return (!keeps_tag).then_some(field);
        }
        DeclaredColumn::new(field.name(), data_type).map(|_| field.with_metadata([(DECLARED, "")]))
    };
    let fields = guessed.fields().iter();
    let fields = fields.map(|own| field(own).map_or_else(|| own.clone(), Arc::new));
    Schema::new(fields.collect::<Vec<_>>())
}

/// Returns the fields of JSON as texts where the `declared` ones are texts. A string that looks
/// like a time would otherwise reach the table in another form.
pub(super) fn with_declared_texts(guessed: &Fields, declared: &Fields) -> Fields {
    fn as_declared(own: &FieldRef, declared: &DataType) -> FieldRef {
        let data_type = match (own.data_type(), declared) {
            (DataType::Struct(own), DataType::Struct(declared)) => {
                DataType::Struct(with_declared_texts(own, declared))
            }
            (DataType::List(own), DataType::List(declared)) => {
                DataType::List(as_declared(own, declared.data_type()))
            }
            (own, DataType::Utf8) if !own.is_nested() => DataType::Utf8,
            // Otherwise an hour with only whole numbers would divide them as integers.
            (DataType::Int64, &DataType::Decimal128(digits, places @ 1..=6)) => {
                DataType::Decimal128(if digits > 18 { 38 } else { 18 }, places)
            }
            (own, _) => own.clone(),
        };
        Arc::new(own.as_ref().clone().with_data_type(data_type))
    }

    let field = |own: &FieldRef| {
        let named = declared.iter().filter(|field| has_same_name(field, own));
        named.fold(own.clone(), |own, field| {
            as_declared(&own, field.data_type())
        })
    };
    guessed.iter().map(field).collect()
}

fn has_same_name(one: &Field, other: &Field) -> bool {
    one.name().to_lowercase() == other.name().to_lowercase()
}

#[derive(Debug)]
enum Builder {
    /// With the largest value.
    Integers(Int64Builder, i64),
    /// With the number of places, and the smallest number of units that is too large.
    Decimals(Decimal128Builder, usize, i128),
    /// With the nanoseconds of their unit.
    Times(Int64Builder, i128),
    Floats(Float64Builder),
    Booleans(BooleanBuilder),
}

/// Collects the values of a column.
#[derive(Debug)]
pub(crate) struct DeclaredColumn {
    builder: Builder,
    data_type: DataType,
    /// The column's name shows that `01` is a number, and no code.
    is_part_of_time: bool,
}

impl DeclaredColumn {
    /// Returns `None` if texts cannot be parsed as this type, or need no parsing.
    pub(crate) fn new(name: &str, data_type: &DataType) -> Option<Self> {
        let integers = |max: i64| Builder::Integers(Int64Builder::new(), max);
        let builder = match *data_type {
            DataType::Int8 => integers(i8::MAX.into()),
            DataType::Int16 => integers(i16::MAX.into()),
            DataType::Int32 => integers(i32::MAX.into()),
            DataType::Int64 => integers(i64::MAX),
            DataType::Decimal128(digits, places) => Builder::Decimals(
                Decimal128Builder::new().with_data_type(data_type.clone()),
                places.try_into().ok()?,
                10_i128.checked_pow(digits.into())?,
            ),
            DataType::Date32 => Builder::Times(Int64Builder::new(), DAY_NS),
            DataType::Timestamp(TimeUnit::Microsecond, _) => {
                Builder::Times(Int64Builder::new(), MICROSECOND_NS)
            }
            DataType::Float32 | DataType::Float64 => Builder::Floats(Float64Builder::new()),
            DataType::Boolean => Builder::Booleans(BooleanBuilder::new()),
            _ => return None,
        };
        Some(Self {
            builder,
            data_type: data_type.clone(),
            is_part_of_time: is_part_of_time(name),
        })
    }

    /// Returns `None` unless a plan has [declared](with_declared) the column's type.
    pub(super) fn from_field(field: &Field) -> Option<Self> {
        let is_declared = field.metadata().contains_key(DECLARED);
        if !is_declared {
            return None;
        }
        Self::new(field.name(), field.data_type())
    }

    /// Adds a field of a table. An empty one is missing, and so is `NA`. Returns false if it has
    /// another type.
    pub(crate) fn add_field(&mut self, field: &[u8]) -> bool {
        let field = field.trim_ascii();
        let is_null = !field.first().is_some_and(u8::is_ascii_digit)
            && str::from_utf8(field).is_ok_and(is_missing);
        self.add((!is_null).then_some(field))
    }

    /// Adds a value, or a missing one. Returns false if it has another type.
    pub(crate) fn add(&mut self, text: Option<&[u8]>) -> bool {
        /// Appends what `parse` makes of the text, unless that is `None`.
        fn append<T>(
            builder: &mut impl Extend<Option<T>>,
            text: Option<&[u8]>,
            parse: impl FnOnce(&[u8]) -> Option<T>,
        ) -> bool {
            let value = text.map(parse);
            let is_parsed = !matches!(value, Some(None));
            builder.extend([value.flatten()]);
            is_parsed
        }

        let data_type = &self.data_type;
        let is_padded = self.is_part_of_time && matches!(text, Some([b'0', _]));
        if data_type.is_numeric() && text.is_some_and(is_code) && !is_padded {
            return false;
        }
        match &mut self.builder {
            Builder::Integers(builder, max) => append(builder, text, |text| {
                let number = i64::try_from(units(text, 0)?).ok()?;
                (-*max - 1..=*max).contains(&number).then_some(number)
            }),
            Builder::Decimals(builder, places, limit) => append(builder, text, |text| {
                units(text, *places).filter(|units| units.abs() < *limit)
            }),
            Builder::Times(builder, unit_ns) => {
                append(builder, text, |text| time(text, *unit_ns, data_type))
            }
            Builder::Floats(builder) => append(builder, text, |text| float(text, data_type)),
            Builder::Booleans(builder) => append(builder, text, boolean),
        }
    }

    /// Returns the values that were added, and begins anew.
    pub(crate) fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        let values: ArrayRef = match &mut self.builder {
            Builder::Integers(builder, _) | Builder::Times(builder, _) => take_values(builder),
            Builder::Decimals(builder, ..) => take_values(builder),
            Builder::Floats(builder) => take_values(builder),
            Builder::Booleans(builder) => Arc::new(builder.finish()),
        };
        cast(&values, &self.data_type)
    }
}

/// Returns true for a name like `month` or `order_day`. A table that began with `month=12/` must
/// take `month=01/`.
fn is_part_of_time(name: &str) -> bool {
    let word = name.rsplit(['_', '.', ' ']).next().unwrap_or(name);
    "month week day hour minute second mm dd hh"
        .split(' ')
        .any(|part| part.eq_ignore_ascii_case(word))
}

/// Returns true for a text like `01067` or `+49`, which a number would change. Queries read it as a
/// text, too.
fn is_code(text: &[u8]) -> bool {
    match text {
        [b'+', digits @ ..] => digits.iter().all(u8::is_ascii_digit),
        [b'0', b'0'..=b'9', ..] | [b'-', b'0', b'0'..=b'9', ..] => true,
        _ => false,
    }
}

/// Reads a number in units of its last place, unless it has more places than that.
fn units(text: &[u8], places: usize) -> Option<i128> {
    if let Some(units) = short_number(text, places) {
        return Some(units.into());
    }
    let number = Numeral::parse(text)?;
    let own_places = i64::try_from(number.part.len()).ok()?;
    let shift =
        (i64::try_from(places).ok()? - own_places).checked_add(number.exponent.unwrap_or(0))?;
    let factor = 10_i128.checked_pow(shift.unsigned_abs().try_into().ok()?)?;
    let units = number.units()?;
    if shift >= 0 {
        units.checked_mul(factor)
    } else {
        (units % factor == 0).then(|| units / factor)
    }
}

/// Reads a date or a time. One without an offset counts as UTC, but an offset needs a type with a
/// zone.
fn time(text: &[u8], unit_ns: i128, data_type: &DataType) -> Option<i64> {
    if let Some(time) = timestamp(text, data_type) {
        return Some(time);
    }
    let has_zone = matches!(data_type, DataType::Timestamp(_, Some(_)));
    let moment = Moment::iso(text).filter(|moment| has_zone || !moment.has_offset())?;
    let elapsed_ns = moment.elapsed().as_nanos();
    (elapsed_ns % unit_ns == 0).then(|| (elapsed_ns / unit_ns).try_into().ok())?
}

/// Reads a float. Fractions are rounded, as they were when they were printed. A whole number, which
/// may be an id, must stay as it is.
fn float(text: &[u8], data_type: &DataType) -> Option<f64> {
    let written = str::from_utf8(text).ok()?;
    let value = if *data_type == DataType::Float32 {
        written.parse::<f32>().ok()?.into()
    } else {
        written.parse::<f64>().ok()?
    };
    let Some(number) = Numeral::parse(text) else {
        // These are words like `inf`.
        return Some(value);
    };
    let is_zero = |digits: &[u8]| digits.iter().all(|digit| *digit == b'0');
    let is_long_whole = number.whole.len() > 7 && is_zero(number.part) && number.exponent.is_none();
    let is_rounded = is_long_whole && units(format!("{value:.0}").as_bytes(), 0) != units(text, 0);
    let has_vanished = value == 0.0 && !(is_zero(number.whole) && is_zero(number.part));
    (value.is_finite() && !is_rounded && !has_vanished).then_some(value)
}

fn boolean(text: &[u8]) -> Option<bool> {
    let is_one_of = |words: [&[u8]; 2]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    let is_true = is_one_of([b"true", b"1"]);
    (is_true || is_one_of([b"false", b"0"])).then_some(is_true)
}

/// Says that a value does not fit the column of a table.
pub(crate) fn misfit(path: &str, value: &str, to: &DataType) -> String {
    let (path, value) = (shown(path), shown(value));
    format!("column `{path}` has the value `{value}`: {}", advice(to))
}

/// Says what to do about values that do not fit the type of a table.
pub(crate) fn advice(to: &DataType) -> String {
    let to = sql_name(to);
    format!(
        "the table has {to} there; to convert it anyway, use cast or try_cast; to change the \
         table's type and keep all rows, run `vivat sql \"select * \
         replace (cast(COLUMN as TYPE) as COLUMN) from 'TABLE'\" --output TABLE --parts-format \
         delta --overwrite --overwrite-schema`, and add its --partition-by, or it loses its \
         partitions; a key that becomes text needs a new table"
    )
}
