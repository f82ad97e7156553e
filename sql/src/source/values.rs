//! Maps the types that the engine finds for columns of text to Arrow's, and back.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use vivat_engine::scalar::ColumnType;

const UTC: &str = "+00:00";

pub(super) fn arrow_type(column_type: ColumnType) -> DataType {
    let unit = |has_nanos| {
        if has_nanos {
            TimeUnit::Nanosecond
        } else {
            TimeUnit::Microsecond
        }
    };
    match column_type {
        ColumnType::Integer => DataType::Int64,
        ColumnType::Decimal { digits, places } => DataType::Decimal128(digits, places),
        ColumnType::Float => DataType::Float64,
        ColumnType::Date => DataType::Date32,
        ColumnType::Timestamp {
            has_nanos,
            has_zone,
        } => DataType::Timestamp(unit(has_nanos), has_zone.then(|| UTC.into())),
        ColumnType::TimeOfDay { has_nanos } => DataType::Time64(unit(has_nanos)),
        ColumnType::Boolean => DataType::Boolean,
        ColumnType::Text => DataType::Utf8,
    }
}

pub(super) fn column_type(data_type: &DataType) -> ColumnType {
    match *data_type {
        DataType::Int64 => ColumnType::Integer,
        DataType::Decimal128(digits, places) => ColumnType::Decimal { digits, places },
        DataType::Float64 => ColumnType::Float,
        DataType::Date32 => ColumnType::Date,
        DataType::Timestamp(unit, ref zone) => ColumnType::Timestamp {
            has_nanos: unit == TimeUnit::Nanosecond,
            has_zone: zone.is_some(),
        },
        DataType::Time64(unit) => ColumnType::TimeOfDay {
            has_nanos: unit == TimeUnit::Nanosecond,
        },
        DataType::Boolean => ColumnType::Boolean,
        _ => ColumnType::Text,
    }
}
