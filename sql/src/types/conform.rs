//! Gives values the type of their table or of a result.
//!
//! Unlike Arrow's casts, this matches the fields of structs by name, never moves a time into a
//! zone, and fails where a value would change. It also gives every NaN the same bits, because
//! DataFusion groups, joins and orders floats by their bits.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Int64Array, IntervalMonthDayNanoArray, MapArray, StructArray,
    make_array, new_null_array,
};
use datafusion::arrow::compute::kernels::cmp::distinct;
use datafusion::arrow::compute::{CastOptions, cast, cast_with_options};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Field, FieldRef, Fields, Float32Type, Float64Type, Int64Type,
    Schema, TimeUnit,
};
use datafusion::arrow::error::ArrowError;

use super::stored::{STORED_BYTES, int96, interval, recount, unit_ns};
use super::unite::digits;
use super::{contains, counterpart, item_of, path_to};
use crate::types::texts::texts;

/// A float gives back every number with at most this many digits.
const FLOAT_DIGITS: i16 = 15;

/// Why values cannot get a type.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Misfit {
    #[error("column `{path}` has the value {value}, which would change as {kind}")]
    Changed {
        path: String,
        value: String,
        kind: &'static str,
    },
    #[error(transparent)]
    Arrow(#[from] ArrowError),
}

impl Misfit {
    fn changed(column: &dyn Array, row: usize, to: &DataType, path: &str) -> Self {
        let kind = match unit_ns(to) {
            None => "a float",
            Some(1) => "a time in nanoseconds",
            Some(_) => "a time in another unit",
        };
        match texts(&column.slice(row, 1), false) {
            Ok(value) => Self::Changed {
                path: path.to_owned(),
                value: value.value(0).to_owned(),
                kind,
            },
            Err(error) => error.into(),
        }
    }

    /// Returns the message, with the file from which the [united](super::FileColumns::unite) table
    /// has the type.
    pub(crate) fn in_table(&self, united: &Schema) -> String {
        if let Self::Changed { path, .. } = self
            && let Some(file) = united.metadata().get(path)
        {
            return format!(
                "{self}, its type in {file}: read them as two tables, and cast one in a \
                 `union all`"
            );
        }
        self.to_string()
    }
}

type Result<T> = std::result::Result<T, Misfit>;

/// Returns the values with the type `to`. `path` names their column in messages.
pub(crate) fn conform(column: &ArrayRef, to: &DataType, path: &str) -> Result<ArrayRef> {
    let from = column.data_type();
    let through = |between: &DataType| conform(&strict_cast(column, between)?, to, path);

    match (from, to) {
        (DataType::Float32, DataType::Float32) => {
            Ok(one_nan::<Float32Type>(column, f32::NAN, f32::is_nan))
        }
        (DataType::Float64, DataType::Float64) => {
            Ok(one_nan::<Float64Type>(column, f64::NAN, f64::is_nan))
        }
        _ if from == to && !(from.is_nested() && contains(from, DataType::is_floating)) => {
            Ok(column.clone())
        }
        (DataType::Null, _) => Ok(new_null_array(to, column.len())),
        (DataType::Dictionary(_, values), _) => through(values),
        (DataType::RunEndEncoded(_, values), _) => through(values.data_type()),
        _ if from.is_nested() && to.is_string() => strict_cast(&texts(column, false)?, to),

        (DataType::Struct(own), DataType::Struct(fields)) => {
            let index_of = |index: usize| counterpart(fields[index].name(), fields, own);
            Ok(Arc::new(conform_struct(
                column.as_struct(),
                fields,
                &index_of,
                path,
            )?))
        }
        (DataType::Map(..), DataType::Map(entries, is_sorted)) => {
            conform_map(column.as_map(), entries, *is_sorted, path)
        }
        (DataType::List(_), DataType::List(item))
        | (DataType::LargeList(_), DataType::LargeList(item))
        | (DataType::FixedSizeList(..), DataType::FixedSizeList(item, _)) => {
            let list = column.to_data();
            let items = conform(
                &make_array(list.child_data()[0].clone()),
                item.data_type(),
                path,
            )?;
            let list = list
                .into_builder()
                .data_type(to.clone())
                .child_data(vec![items.to_data()]);
            Ok(make_array(list.build()?))
        }
        (_, DataType::List(_)) => through(&DataType::List(own_item(from))),
        (_, DataType::LargeList(_)) => through(&DataType::LargeList(own_item(from))),

        (DataType::FixedSizeBinary(STORED_BYTES), DataType::Interval(_)) => {
            let values = column.as_fixed_size_binary().iter();
            let intervals: IntervalMonthDayNanoArray =
                values.map(|bytes| interval(bytes?)).collect();
            strict_cast(&intervals, to)
        }
        (DataType::FixedSizeBinary(STORED_BYTES), DataType::Timestamp(..)) => {
            from_int96(column, to, path)
        }
        _ if unit_ns(from).and(unit_ns(to)).is_some() => conform_time(column, to, path),
        _ if from.is_floating() && to.is_floating() => through(to),
        (_, DataType::Float64) => exact_floats(column, path),
        _ => strict_cast(column, to),
    }
}

/// Casts as Arrow does, but fails instead of making a value null.
pub(crate) fn strict_cast(column: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    let strict = CastOptions {
        safe: false,
        ..CastOptions::default()
    };
    Ok(cast_with_options(column, to, &strict)?)
}

fn own_item(list: &DataType) -> FieldRef {
    let data_type = item_of(list).map_or(list, |item| item.data_type());
    Arc::new(Field::new_list_field(data_type.clone(), true))
}

fn one_nan<T: ArrowPrimitiveType>(
    column: &ArrayRef,
    nan: T::Native,
    is_nan: impl Fn(T::Native) -> bool,
) -> ArrayRef {
    let floats = column.as_primitive::<T>();
    // Unlike `any`, this loop is vectorized.
    if !floats
        .values()
        .iter()
        .fold(false, |found, float| found | is_nan(*float))
    {
        return column.clone();
    }
    Arc::new(floats.unary::<_, T>(|float| if is_nan(float) { nan } else { float }))
}

/// `index_of` says which of the struct's own fields each of `fields` is.
fn conform_struct(
    column: &StructArray,
    fields: &Fields,
    index_of: &dyn Fn(usize) -> Option<usize>,
    path: &str,
) -> Result<StructArray> {
    let members = fields
        .iter()
        .enumerate()
        .map(|(index, field)| match index_of(index) {
            Some(own) => conform(
                column.column(own),
                field.data_type(),
                &path_to(path, field.name()),
            ),
            None => Ok(new_null_array(field.data_type(), column.len())),
        })
        .collect::<Result<_>>()?;
    let nulls = column.nulls().cloned();
    Ok(StructArray::try_new_with_length(
        fields.clone(),
        members,
        nulls,
        column.len(),
    )?)
}

fn conform_map(
    map: &MapArray,
    entries: &FieldRef,
    is_sorted: bool,
    path: &str,
) -> Result<ArrayRef> {
    let DataType::Struct(pair) = entries.data_type() else {
        return Err(ArrowError::SchemaError(format!("the map `{path}` has no keys")).into());
    };
    let pairs = conform_struct(map.entries(), pair, &Some, path)?;
    let (offsets, nulls) = (map.offsets().clone(), map.nulls().cloned());
    Ok(Arc::new(MapArray::try_new(
        entries.clone(),
        offsets,
        pairs,
        nulls,
        is_sorted,
    )?))
}

/// A time without a zone counts as UTC, so only the unit matters.
fn conform_time(column: &ArrayRef, to: &DataType, path: &str) -> Result<ArrayRef> {
    let counts = cast(column, &DataType::Int64)?
        .as_primitive::<Int64Type>()
        .unary_opt::<_, Int64Type>(|count| recount(count, column.data_type(), to));
    match first_lost(column, &counts) {
        Some(row) => Err(Misfit::changed(column, row, to, path)),
        None => strict_cast(&counts, to),
    }
}

fn from_int96(column: &ArrayRef, to: &DataType, path: &str) -> Result<ArrayRef> {
    let (values, unit) = (column.as_fixed_size_binary().iter(), unit_ns(to));
    let counts: Int64Array = values.map(|bytes| int96(bytes?, unit?)).collect();
    let Some(row) = first_lost(column, &counts) else {
        return strict_cast(&counts, to);
    };
    let shown = from_int96(
        column,
        &DataType::Timestamp(TimeUnit::Microsecond, None),
        path,
    )?;
    Err(Misfit::changed(&shown, row, to, path))
}

/// Returns the first row that a conversion has made null.
fn first_lost(before: &dyn Array, after: &dyn Array) -> Option<usize> {
    if before.null_count() == after.null_count() {
        return None;
    }
    (0..before.len()).find(|row| before.is_valid(*row) && after.is_null(*row))
}

/// Converts integers and decimals. A decimal is unchanged if the float is written with its digits.
fn exact_floats(column: &ArrayRef, path: &str) -> Result<ArrayRef> {
    let from = column.data_type();
    if digits(from).is_none_or(|(whole, places)| whole + places <= FLOAT_DIGITS) {
        return strict_cast(column, &DataType::Float64);
    }

    let convert = |values: &dyn Array, to: &DataType| {
        if from.is_decimal() {
            cast(&texts(values, false)?, to)
        } else {
            cast(values, to)
        }
    };
    let floats = convert(column, &DataType::Float64)?;
    let differs = distinct(column, &convert(&floats, from)?)?;
    match differs.values().set_indices().next() {
        Some(row) => Err(Misfit::changed(column, row, &DataType::Float64, path)),
        None => Ok(floats),
    }
}
