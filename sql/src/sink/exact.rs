//! Casts the columns of a query to those of a table. A value that would change is an error.

use std::fmt::Display;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, new_null_array,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Float64Type, TimeUnit};
use datafusion::arrow::error::ArrowError;
use vivat_shared::shown::shown;

use crate::source::{DeclaredColumn, advice, misfit};
use crate::types::texts::{query_texts, texts};
use crate::types::{
    conform, counterpart, guessed_type, is_uuid, item_of, path_to, sql_name, strict_cast,
};

type Result<T> = std::result::Result<T, String>;

/// Returns the values of the query's column `from` as those of the table's column `to`.
pub(super) fn cast_exact(column: &ArrayRef, from: &Field, to: &Field) -> Result<ArrayRef> {
    let values = cast_field(column, from, to.data_type(), to.name())?;
    if !to.is_nullable() && values.null_count() > 0 {
        return Err(format!(
            "column `{}` has a null, which the table does not allow: leave such rows out, or use \
             coalesce",
            shown(to.name())
        ));
    }
    Ok(values)
}

fn cast_field(column: &ArrayRef, from: &Field, to: &DataType, path: &str) -> Result<ArrayRef> {
    let cast = Cast { path, to };
    if column.logical_null_count() == column.len() {
        return Ok(new_null_array(to, column.len()));
    }
    if is_uuid(from) && to.is_string() {
        let uuids = query_texts(column, from).map_err(|error| cast.failed(&error))?;
        return cast.values(&uuids.map_or_else(|| column.clone(), |uuids| Arc::new(uuids)));
    }
    if guessed_type(from).is_some() && !to.is_string() {
        return cast.parsed(column, |values, text| {
            values.add_field(text.unwrap_or_default())
        });
    }
    cast.values(column)
}

/// The cast of one column or field.
struct Cast<'c> {
    path: &'c str,
    to: &'c DataType,
}

impl Cast<'_> {
    fn values(&self, column: &ArrayRef) -> Result<ArrayRef> {
        use DataType::{Date32, Date64, Decimal128, Float32, Float64, Timestamp};
        let (from, to) = (column.data_type(), self.to);
        let arrow = |to| strict_cast(column, to).map_err(|error| self.failed(&error));

        match (from, to) {
            _ if from == to => Ok(column.clone()),
            (DataType::Dictionary(_, values), _) => self.values(&arrow(values)?),
            (DataType::RunEndEncoded(_, values), _) => self.values(&arrow(values.data_type())?),
            _ if (from.is_string() || from.is_binary()) && (to.is_string() || to.is_binary()) => {
                arrow(to)
            }
            (_, DataType::Utf8) => {
                let texts = texts(column, false).map_err(|error| self.failed(&error))?;
                self.values(&(Arc::new(texts) as ArrayRef))
            }
            (DataType::Struct(_), DataType::Struct(fields)) => {
                Ok(Arc::new(self.structs(column.as_struct(), fields, true)?))
            }
            (DataType::Map(..), DataType::Map(entries, _)) => self.maps(column.as_map(), entries),
            (DataType::Map(..), _) => Err(self.other_type(from)),
            (_, DataType::List(item)) if let Some(own) = item_of(from) => {
                self.lists(arrow(&DataType::List(own.clone()))?.as_list(), own, item)
            }

            // The clock's time would change with the zone.
            (Timestamp(_, Some(_)), Timestamp(_, None) | Date32) => Err(self.other_type(from)),
            (Timestamp(TimeUnit::Nanosecond, _), Timestamp(..)) => conform(column, to, self.path)
                .map_err(|misfit| {
                    let to = sql_name(to);
                    format!("{misfit}: Delta has microseconds; to drop the rest, cast to {to}(6)")
                }),
            (Date32 | Date64 | Timestamp(..), Date32 | Timestamp(..)) => self.conformed(column),
            (_, Float64) if from.is_numeric() => self.conformed(column),
            (_, Float32) if from.is_numeric() => self.singles(column),
            (_, Decimal128(..)) if from.is_integer() => {
                arrow(to).or_else(|_| self.parsed(column, DeclaredColumn::add))
            }
            (Decimal128(_, own), Decimal128(_, places)) if own <= places => {
                arrow(to).or_else(|_| self.parsed(column, DeclaredColumn::add))
            }
            _ if from.is_integer() && to.is_integer() => {
                arrow(to).or_else(|_| self.parsed(column, DeclaredColumn::add))
            }
            _ if from.is_string() || from.is_numeric() && to.is_numeric() => {
                self.parsed(column, DeclaredColumn::add)
            }
            _ => Err(self.other_type(from)),
        }
    }

    /// Converts values through their texts, which shows the first that does not fit.
    fn parsed(
        &self,
        column: &ArrayRef,
        add: fn(&mut DeclaredColumn, Option<&[u8]>) -> bool,
    ) -> Result<ArrayRef> {
        let parsed = DeclaredColumn::new(self.path, self.to);
        let mut parsed = parsed.ok_or_else(|| self.other_type(column.data_type()))?;
        for text in &texts(column, false).map_err(|error| self.failed(&error))? {
            if !add(&mut parsed, text.map(str::as_bytes)) {
                return Err(misfit(self.path, text.unwrap_or_default(), self.to));
            }
        }
        parsed.finish().map_err(|error| self.failed(&error))
    }

    fn conformed(&self, column: &ArrayRef) -> Result<ArrayRef> {
        conform(column, self.to, self.path)
            .map_err(|misfit| format!("{misfit}: {}", advice(self.to)))
    }

    /// Takes a number if the nearest `float` is equal to it, or is written with the same digits.
    fn singles(&self, column: &ArrayRef) -> Result<ArrayRef> {
        let failed = |error: ArrowError| self.failed(&error);
        let to_doubles = Cast {
            path: self.path,
            to: &DataType::Float64,
        };
        let doubles = to_doubles.conformed(column)?;
        let singles = cast(&doubles, self.to).map_err(failed)?;
        let widened = cast(&singles, &DataType::Float64).map_err(failed)?;
        let digits = texts(&singles, false).map_err(failed)?;

        let pairs = doubles.as_primitive::<Float64Type>().iter();
        let pairs = pairs.zip(widened.as_primitive::<Float64Type>().values());
        for (row, (double, widened)) in pairs.enumerate() {
            if let Some(double) = double.filter(|double| double.total_cmp(widened).is_ne())
                && double.to_string() != digits.value(row)
            {
                return Err(misfit(self.path, &double.to_string(), self.to));
            }
        }
        Ok(singles)
    }

    /// Matches fields by their names, or for the entries of a map by their positions.
    fn structs(&self, own: &StructArray, fields: &Fields, by_name: bool) -> Result<StructArray> {
        let positions: Vec<Option<usize>> = (0..fields.len())
            .map(|index| {
                if by_name {
                    counterpart(fields[index].name(), fields, own.fields())
                } else {
                    Some(index)
                }
            })
            .collect();
        for (index, values) in own.columns().iter().enumerate() {
            if !positions.contains(&Some(index)) && values.logical_null_count() < values.len() {
                return Err(unknown(&path_to(self.path, own.fields()[index].name())));
            }
        }

        let member = |(field, position): (&FieldRef, &Option<usize>)| match *position {
            Some(index) => {
                let path = path_to(self.path, field.name());
                cast_field(
                    own.column(index),
                    &own.fields()[index],
                    field.data_type(),
                    &path,
                )
            }
            None => Ok(new_null_array(field.data_type(), own.len())),
        };
        let members = fields.iter().zip(&positions).map(member);
        let members = members.collect::<Result<_>>()?;
        StructArray::try_new_with_length(fields.clone(), members, own.nulls().cloned(), own.len())
            .map_err(|error| self.failed(&error))
    }

    fn lists(&self, own: &ListArray, from: &Field, item: &FieldRef) -> Result<ArrayRef> {
        let items = cast_field(own.values(), from, item.data_type(), self.path)?;
        let (offsets, nulls) = (own.offsets().clone(), own.nulls().cloned());
        let lists = ListArray::try_new(item.clone(), offsets, items, nulls);
        Ok(Arc::new(lists.map_err(|error| self.failed(&error))?))
    }

    fn maps(&self, own: &MapArray, entries: &FieldRef) -> Result<ArrayRef> {
        let DataType::Struct(pair) = entries.data_type() else {
            return Err(self.other_type(own.data_type()));
        };
        let pairs = self.structs(own.entries(), pair, false)?;
        let (offsets, nulls) = (own.offsets().clone(), own.nulls().cloned());
        let maps = MapArray::try_new(entries.clone(), offsets, pairs, nulls, false);
        Ok(Arc::new(maps.map_err(|error| self.failed(&error))?))
    }

    fn other_type(&self, from: &DataType) -> String {
        let (path, from) = (shown(self.path), sql_name(from));
        format!("column `{path}` is {from}: {}", advice(self.to))
    }

    fn failed(&self, error: &dyn Display) -> String {
        let (path, to) = (shown(self.path), sql_name(self.to));
        format!("column `{path}` does not fit the table's {to}: {error}")
    }
}

/// Says that a table lacks a column of the query.
pub(crate) fn unknown(path: &str) -> String {
    format!(
        "the table has no column `{}`: leave it out, rename it, or add --add-columns (to an \
         overwrite, --overwrite-schema)",
        shown(path)
    )
}
