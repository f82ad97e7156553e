//! Turns typed values into the texts that programs read and write. This is the one adapter from
//! batches to rows of text.

use std::fmt::Write as _;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, LargeStringArray, LargeStringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, Float32Type, Float64Type, Int64Type,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder,
};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use serde_json::Number;
use vivat_engine::written_row;

use crate::types::{UUID_BYTES, infinity, is_uuid};

/// In the metadata of a column: its decimals are written without the zeros at their ends.
pub(crate) const TRIMMED: &str = "vivat:trimmed";
/// In the metadata of a column of texts: they are numbers, which keep all their digits in JSON.
pub(crate) const NUMBERS: &str = "vivat:numbers";
/// What a cast to a date makes of the timestamp `infinity`.
const INFINITE_DAYS: i64 = i64::MAX / 86_400_000_000;
const UTC: &str = "+00:00";

type Result<T> = std::result::Result<T, ArrowError>;

/// Returns the text of each value. Lists, maps and structs are JSON.
pub(crate) fn texts(column: &dyn Array, is_trimmed: bool) -> Result<LargeStringArray> {
    let written =
        |done: std::fmt::Result| done.map_err(|error| ArrowError::ExternalError(error.into()));
    match column.data_type() {
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null => {
            Ok(cast(column, &DataType::LargeUtf8)?.as_string().clone())
        }
        DataType::Dictionary(_, values) => texts(&cast(column, values)?, is_trimmed),
        DataType::Float32 => {
            let numbers = column.as_primitive::<Float32Type>();
            each(column, |row, text| {
                written(write!(text, "{}", numbers.value(row)))
            })
        }
        DataType::Float64 => {
            let numbers = column.as_primitive::<Float64Type>();
            each(column, |row, text| {
                written(write!(text, "{}", numbers.value(row)))
            })
        }
        // Unlike `Z`, the offset sorts before the digits of a fraction.
        DataType::Timestamp(unit, Some(_)) => {
            let numbers = cast(column, &DataType::Int64)?;
            shown(
                &cast(&numbers, &DataType::Timestamp(*unit, None))?,
                true,
                UTC,
            )
        }
        DataType::Timestamp(..) | DataType::Time32(_) | DataType::Time64(_) => {
            shown(column, true, "")
        }
        binary if binary.is_binary() => of_bytes(column),
        nested if nested.is_nested() => as_json(column).or_else(|_| shown(column, false, "")),
        other => shown(column, is_trimmed && other.is_decimal(), ""),
    }
}

/// Returns the texts of a query's column where Arrow's writers would fail or hide the meaning: of
/// times beyond the calendar, and of UUIDs.
pub(crate) fn query_texts(column: &dyn Array, field: &Field) -> Result<Option<LargeStringArray>> {
    if is_uuid(field)
        && let Some(uuids) = column.as_fixed_size_binary_opt()
    {
        let write = |row, text: &mut String| {
            write_hex(uuids.value(row), true, text);
            Ok(())
        };
        return each(column, write).map(Some);
    }
    infinity(column.data_type())
        .map(|_| shown(column, false, ""))
        .transpose()
}

/// Returns Arrow's text of each value, followed by `end`.
fn shown(column: &dyn Array, is_trimmed: bool, end: &str) -> Result<LargeStringArray> {
    let options = FormatOptions::new().with_display_error(false);
    let values = ArrayFormatter::try_new(column, &options)?;
    each(column, |row, text| {
        if let Err(error) = values.value(row).write(text) {
            // The calendar ends with the year 262142.
            let count = cast(&column.slice(row, 1), &DataType::Int64).map_err(|_| error)?;
            let count = count.as_primitive::<Int64Type>().value(0);
            let last = match column.data_type() {
                DataType::Date32 => Some(INFINITE_DAYS),
                other => infinity(other),
            };
            *text = match last {
                Some(last) if count >= last => "infinity".to_owned(),
                Some(last) if count <= -last => "-infinity".to_owned(),
                Some(_) | None => count.to_string(),
            };
            return Ok(());
        }
        if is_trimmed {
            trim(text);
        }
        text.push_str(end);
        Ok(())
    })
}

fn each(
    column: &dyn Array,
    mut write: impl FnMut(usize, &mut String) -> Result<()>,
) -> Result<LargeStringArray> {
    let mut texts = LargeStringBuilder::with_capacity(column.len(), column.len() * 8);
    let (nulls, mut text) = (column.logical_nulls(), String::new());
    for row in 0..column.len() {
        if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            texts.append_null();
            continue;
        }
        text.clear();
        write(row, &mut text)?;
        texts.append_value(&text);
    }
    Ok(texts.finish())
}

/// Removes the zeros at the end of a fraction.
fn trim(text: &mut String) {
    if text.contains('.') {
        text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
    }
}

/// Older writers do not mark text as such. So only bytes that are not UTF-8 become hex digits.
fn of_bytes(column: &dyn Array) -> Result<LargeStringArray> {
    let is_uuid = *column.data_type() == DataType::FixedSizeBinary(UUID_BYTES);
    let values = cast(column, &DataType::LargeBinary)?;
    each(column, |row, text| {
        let bytes = values.as_binary::<i64>().value(row);
        if let Ok(own) = str::from_utf8(bytes)
            && !(is_uuid && own.contains(char::is_control))
        {
            text.push_str(own);
            return Ok(());
        }
        write_hex(bytes, is_uuid, text);
        Ok(())
    })
}

fn write_hex(bytes: &[u8], is_uuid: bool, text: &mut String) {
    for (at, byte) in bytes.iter().enumerate() {
        let has_dash = is_uuid && matches!(at, 4 | 6 | 8 | 10);
        let _infallible = write!(text, "{}{byte:02x}", if has_dash { "-" } else { "" });
    }
}

/// Fails for maps whose keys are not texts.
pub(crate) fn as_json(column: &dyn Array) -> Result<LargeStringArray> {
    let field = Arc::new(Field::new("", column.data_type().clone(), true));
    let options = EncoderOptions::default()
        .with_explicit_nulls(true)
        .with_encoder_factory(Arc::new(JsonOfTexts));
    let (mut encoder, mut json) = (make_encoder(&field, column, &options)?, Vec::new());
    each(column, |row, text| {
        json.clear();
        encoder.encode(row, &mut json);
        text.push_str(&String::from_utf8_lossy(&json));
        Ok(())
    })
}

/// Gives numbers, times and bytes in JSON the texts that they have in CSV.
#[derive(Debug)]
pub(crate) struct JsonOfTexts;

impl EncoderFactory for JsonOfTexts {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>> {
        let (data_type, is_trimmed) = (array.data_type(), field.metadata().contains_key(TRIMMED));
        let has_numbers = field.metadata().contains_key(NUMBERS);
        let is_number = has_numbers || data_type.is_numeric() && is_trimmed;
        if !(is_number || data_type.is_temporal() || data_type.is_binary()) {
            return Ok(None);
        }
        let texts = texts(array, is_trimmed)?;
        let encoder = Box::new(JsonTexts { texts, is_number });
        Ok(Some(NullableEncoder::new(encoder, array.logical_nulls())))
    }
}

/// Gives JSON the [`query_texts`].
#[derive(Debug)]
pub(crate) struct JsonOfQuery;

impl EncoderFactory for JsonOfQuery {
    fn make_default_encoder<'a>(
        &self,
        field: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>> {
        Ok(query_texts(array, field)?.map(|texts| {
            let encoder = Box::new(JsonTexts {
                texts,
                is_number: false,
            });
            NullableEncoder::new(encoder, array.logical_nulls())
        }))
    }
}

struct JsonTexts {
    texts: LargeStringArray,
    is_number: bool,
}

impl Encoder for JsonTexts {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        match (self.texts.value(row), self.is_number) {
            (number, true) if serde_json::from_str::<Number>(number).is_ok() => {
                out.extend_from_slice(number.as_bytes());
            }
            // JSON has no form like `.5`, and no infinity.
            (other, true) => {
                let _infallible = serde_json::to_writer(out, &other.trim().parse::<f64>().ok());
            }
            (text, false) => {
                let _infallible = serde_json::to_writer(out, text);
            }
        }
    }
}

/// Appends a row as CSV, without a line end. A column that is `None` is empty.
pub(crate) fn write_row(columns: &[Option<LargeStringArray>], row: usize, line: &mut Vec<u8>) {
    let fields = columns.iter().map(|column| match column {
        Some(column) if column.is_valid(row) => column.value(row).as_bytes(),
        Some(_) | None => &[],
    });
    written_row::fields(fields, line);
}

/// Appends rows as lines of CSV.
pub(crate) fn write_rows(columns: &[Option<LargeStringArray>], rows: usize, out: &mut Vec<u8>) {
    let mut line = Vec::new();
    for row in 0..rows {
        line.clear();
        write_row(columns, row, &mut line);
        written_row::keep_blank(&mut line);
        out.extend_from_slice(&line);
        out.push(b'\n');
    }
}

/// Returns the columns that programs see of one: itself, or each field of a struct as
/// `outer.inner`. `inner` gets a field out of a value of the struct.
pub(crate) fn flattened<T>(
    (name, data_type, value): (String, &DataType, T),
    inner: &impl Fn(&T, usize, &Field) -> T,
) -> Vec<(String, DataType, T)> {
    let DataType::Struct(fields) = data_type else {
        return vec![(name, data_type.clone(), value)];
    };
    fields
        .iter()
        .enumerate()
        .flat_map(|(number, field)| {
            let name = format!("{name}.{}", field.name());
            flattened(
                (name, field.data_type(), inner(&value, number, field)),
                inner,
            )
        })
        .collect()
}

/// Returns the same of a column with values.
pub(crate) fn flat_columns(column: &ArrayRef) -> Vec<ArrayRef> {
    let inner =
        |outer: &ArrayRef, number: usize, _: &Field| outer.as_struct().flatten().1[number].clone();
    flattened((String::new(), column.data_type(), column.clone()), &inner)
        .into_iter()
        .map(|(_, _, column)| column)
        .collect()
}
