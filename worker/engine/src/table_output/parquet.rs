//! Writes a table as Parquet.

use std::io::{self, Write};
use std::sync::Arc;

use jiff::civil::Date;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DoubleType, FixedLenByteArray, FixedLenByteArrayType,
    Int32Type, Int64Type,
};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::Type;

use super::stored::{Found, Stored, day, microseconds};
use super::{Table, unwritten};
use crate::error::EngineError;

/// How many rows are kept in memory, and become a row group.
const GROUP_ROWS: usize = 128 * 1024;
/// Decimals with more digits do not fit 64 bits.
const LONG_DIGITS: usize = 18;
/// Bytes of a longer decimal.
const WIDE_BYTES: i32 = 16;

type File<'o> = SerializedFileWriter<&'o mut (dyn Write + Send)>;

pub(super) fn write(
    table: &Table,
    columns: Vec<(String, Found)>,
    out: &mut (dyn Write + Send),
) -> Result<(), EngineError> {
    let stored = columns.iter().map(|(_, found)| found.stored());
    let mut columns: Vec<Column> = stored.map(Column::new).collect();
    let fields = table.names.iter().zip(&columns);
    let fields: Result<_, _> = fields
        .map(|(name, column)| field(name, column.stored))
        .collect();
    let schema = fields.and_then(|fields| {
        let schema = Type::group_type_builder("schema").with_fields(fields);
        Ok(Arc::new(schema.build()?))
    });
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
    let created = schema.and_then(|schema| File::new(out, schema, Arc::new(properties.build())));
    let mut file = created.map_err(failed)?;
    let mut rows = 0;
    table.each_row(&mut |row| {
        for (column, value) in columns.iter_mut().zip(row.iter()) {
            column.add(value);
        }
        rows += 1;
        match rows % GROUP_ROWS {
            0 => write_group(&mut file, &mut columns).map_err(failed),
            _ => Ok(()),
        }
    })?;
    if rows % GROUP_ROWS > 0 {
        write_group(&mut file, &mut columns).map_err(failed)?;
    }
    file.close().map(drop).map_err(failed)
}

fn failed(error: ParquetError) -> EngineError {
    unwritten(match error {
        ParquetError::External(source) => match source.downcast::<io::Error>() {
            Ok(source) => *source,
            Err(source) => io::Error::other(source),
        },
        error => io::Error::other(error),
    })
}

fn field(name: &str, stored: Stored) -> Result<Arc<Type>, ParquetError> {
    let (physical, logical) = match stored {
        Stored::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Stored::Boolean => (Physical::BOOLEAN, None),
        Stored::Integer => (Physical::INT64, None),
        Stored::Float => (Physical::DOUBLE, None),
        Stored::Date => (Physical::INT32, Some(LogicalType::Date)),
        Stored::Time { is_utc } => {
            let logical = LogicalType::timestamp(is_utc, TimeUnit::MICROS);
            (Physical::INT64, Some(logical))
        }
        Stored::Decimal { precision, .. } => match precision {
            ..=LONG_DIGITS => (Physical::INT64, None),
            _ => (Physical::FIXED_LEN_BYTE_ARRAY, None),
        },
    };
    let mut field = Type::primitive_type_builder(name, physical)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(logical);
    if let Stored::Decimal { precision, scale } = stored {
        let small = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
        let (precision, scale) = (small(precision), small(scale));
        field = field
            .with_logical_type(Some(LogicalType::decimal(scale, precision)))
            .with_precision(precision)
            .with_scale(scale);
        if physical == Physical::FIXED_LEN_BYTE_ARRAY {
            field = field.with_length(WIDE_BYTES);
        }
    }
    field.build().map(Arc::new)
}

fn write_group(file: &mut File<'_>, columns: &mut [Column]) -> Result<(), ParquetError> {
    let mut group = file.next_row_group()?;
    for column in columns {
        if let Some(mut writer) = group.next_column()? {
            column.write(&mut writer)?;
            writer.close()?;
        }
    }
    group.close().map(drop)
}

/// The values of a column that are still to be written.
struct Column {
    stored: Stored,
    /// 1 for a value, 0 where it is missing.
    defined: Vec<i16>,
    values: Values,
}

enum Values {
    Text(Vec<ByteArray>),
    Boolean(Vec<bool>),
    Long(Vec<i64>),
    Wide(Vec<FixedLenByteArray>),
    Float(Vec<f64>),
    Days(Vec<i32>),
}

impl Column {
    fn new(stored: Stored) -> Self {
        let values = match stored {
            Stored::Text => Values::Text(Vec::new()),
            Stored::Boolean => Values::Boolean(Vec::new()),
            Stored::Decimal { precision, .. } if precision > LONG_DIGITS => {
                Values::Wide(Vec::new())
            }
            Stored::Integer | Stored::Decimal { .. } | Stored::Time { .. } => {
                Values::Long(Vec::new())
            }
            Stored::Float => Values::Float(Vec::new()),
            Stored::Date => Values::Days(Vec::new()),
        };
        Self {
            stored,
            defined: Vec::new(),
            values,
        }
    }

    fn add(&mut self, value: &[u8]) {
        let text = str::from_utf8(value).unwrap_or_default();
        let unscaled = match self.stored {
            Stored::Decimal { scale, .. } => unscaled(text, scale),
            _ => None,
        };
        let is_there = !value.is_empty()
            && match &mut self.values {
                Values::Text(values) => push(values, Some(value.into())),
                Values::Boolean(values) => push(values, text.to_ascii_lowercase().parse().ok()),
                Values::Long(values) => {
                    let number = match self.stored {
                        Stored::Decimal { .. } => unscaled.and_then(|it| it.try_into().ok()),
                        Stored::Time { .. } => microseconds(value).map(|(time, _)| time),
                        _ => text.parse().ok(),
                    };
                    push(values, number)
                }
                Values::Wide(values) => {
                    let bytes = unscaled.map(|it| it.to_be_bytes().to_vec().into());
                    push(values, bytes)
                }
                Values::Float(values) => push(values, text.parse().ok()),
                Values::Days(values) => push(values, days(value)),
            };
        self.defined.push(i16::from(is_there));
    }

    fn write(&mut self, writer: &mut SerializedColumnWriter<'_>) -> Result<(), ParquetError> {
        let defined = Some(self.defined.as_slice());
        match &mut self.values {
            Values::Text(values) => {
                writer
                    .typed::<ByteArrayType>()
                    .write_batch(values, defined, None)?;
                values.clear();
            }
            Values::Boolean(values) => {
                writer
                    .typed::<BoolType>()
                    .write_batch(values, defined, None)?;
                values.clear();
            }
            Values::Long(values) => {
                writer
                    .typed::<Int64Type>()
                    .write_batch(values, defined, None)?;
                values.clear();
            }
            Values::Wide(values) => {
                let writer = writer.typed::<FixedLenByteArrayType>();
                writer.write_batch(values, defined, None)?;
                values.clear();
            }
            Values::Float(values) => {
                writer
                    .typed::<DoubleType>()
                    .write_batch(values, defined, None)?;
                values.clear();
            }
            Values::Days(values) => {
                writer
                    .typed::<Int32Type>()
                    .write_batch(values, defined, None)?;
                values.clear();
            }
        }
        self.defined.clear();
        Ok(())
    }
}

fn push<T>(values: &mut Vec<T>, value: Option<T>) -> bool {
    let is_there = value.is_some();
    values.extend(value);
    is_there
}

/// Returns a decimal number multiplied by 10 to the power of `scale`.
fn unscaled(text: &str, scale: usize) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    format!("{whole}{fraction:0<scale$}").parse().ok()
}

fn days(value: &[u8]) -> Option<i32> {
    let since = day(value)?.since(Date::constant(1970, 1, 1)).ok()?;
    Some(since.get_days())
}
