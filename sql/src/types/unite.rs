//! The rule that unites the columns of several files: a type is widened without loss, or the table
//! is refused with the names of two files that disagree. It holds at every depth.
//!
//! Some wider types hold only most values of the narrower: floats hold integers up to 2^53, and
//! nanoseconds end in 2262. [`conform`](super::conform()) checks those values when they are read.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, Fields,
    IntervalUnit, Schema,
};
use datafusion::datasource::file_format::parquet::transform_schema_to_view;
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use serde::{Deserialize, Serialize};
use vivat_engine::EngineError;

use super::ipc::StoredFields;
use super::{item_of, path_to};
use crate::errors::no_table;

/// The columns of the files of a table.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct FileColumns {
    seen: HashSet<StoredFields>,
    /// Each different list of columns, with the first file that has it.
    distinct: Vec<(StoredFields, String)>,
}

impl FileColumns {
    /// Returns the columns of one file, which must be [`decoded`](super::decoded).
    pub(crate) fn new(columns: Fields, file: &str) -> Self {
        let columns = StoredFields(columns);
        Self {
            seen: HashSet::from([columns.clone()]),
            distinct: vec![(columns, file.to_owned())],
        }
    }

    /// Returns the names of the columns. They may repeat.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        let fields = self.distinct.iter().flat_map(|(columns, _)| &columns.0);
        fields.map(|field| field.name())
    }

    /// Adds the columns of later files.
    pub(crate) fn merge(&mut self, later: Self) {
        for (columns, file) in later.distinct {
            if self.seen.insert(columns.clone()) {
                self.distinct.push((columns, file));
            }
        }
    }

    /// Returns the table's columns. For the path of each field whose types differ, the schema's
    /// metadata names the file that has decided on its type.
    pub(crate) fn unite(&self) -> Result<Schema, EngineError> {
        let mut uniter = Uniter::default();
        let files: Vec<_> = self
            .distinct
            .iter()
            .map(|(columns, file)| (columns.0.clone(), file.as_str()))
            .collect();
        let schema = Schema::new(uniter.fields(&files, "")?);
        Ok(transform_schema_to_view(&schema).with_metadata(uniter.deciding_files))
    }
}

/// Returns the index of the field of a file that is the table's field `name`. Letter case counts
/// only where the table has both spellings.
pub(crate) fn counterpart(name: &str, of_table: &Fields, of_file: &Fields) -> Option<usize> {
    let exact = of_file.find(name).map(|(index, _)| index);
    exact.or_else(|| {
        of_file.iter().position(|field| {
            is_same_name(field.name(), name) && of_table.find(field.name()).is_none()
        })
    })
}

fn is_same_name(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|name| name.chars().flat_map(char::to_lowercase));
    one.eq(other)
}

/// Returns the first field of each name. Two spellings are two fields if one file has both.
fn named_fields(files: &[(Fields, &str)]) -> Fields {
    let (mut named, mut exact, mut folded) = (Vec::new(), HashSet::new(), HashSet::new());
    let mut ambiguous = HashSet::new();
    for (fields, _) in files {
        let mut own = HashSet::new();
        let names = fields.iter().map(|field| field.name().to_lowercase());
        ambiguous.extend(names.filter(|name| !own.insert(name.clone())));
    }

    for field in files.iter().flat_map(|(fields, _)| fields.iter()) {
        let name = field.name().to_lowercase();
        if exact.insert(field.name()) && (ambiguous.contains(&name) || folded.insert(name)) {
            named.push(field.clone());
        }
    }
    named.into()
}

/// A field, and the file that has it.
type Variant<'f> = (&'f FieldRef, &'f str);

#[derive(Default)]
struct Uniter {
    deciding_files: BTreeMap<String, String>,
}

impl Uniter {
    fn fields(&mut self, files: &[(Fields, &str)], outer: &str) -> Result<Fields, EngineError> {
        let named = named_fields(files);
        let unite = |first: &FieldRef| {
            let variants: Vec<Variant<'_>> = files
                .iter()
                .filter_map(|(own, file)| {
                    Some((&own[counterpart(first.name(), &named, own)?], *file))
                })
                .collect();
            self.field(&variants, &path_to(outer, first.name()))
        };
        named.iter().map(unite).collect()
    }

    /// `variants` is not empty. A field without a type, which has only nulls, fits every other.
    fn field(&mut self, variants: &[Variant<'_>], path: &str) -> Result<Field, EngineError> {
        let mut typed = variants.to_vec();
        typed.retain(|(field, _)| !field.data_type().is_null());
        let first = *typed.first().unwrap_or(&variants[0]);
        let own = first.0.data_type();
        if let Some(other) = typed
            .iter()
            .find(|other| shape(other.0.data_type()) != shape(own))
        {
            return Err(conflict(path, first, *other));
        }

        let data_type = if typed.iter().all(|(field, _)| field.data_type() == own) {
            own.clone()
        } else if shape(own).is_some() {
            self.nested(&typed, path)?
        } else {
            self.leaf(&typed, path)?
        };

        // The name of an extension describes only the type that it came with.
        let keeps_type = data_type == *own;
        let mut united = Field::new(variants[0].0.name(), data_type, true);
        if keeps_type {
            united.set_metadata(first.0.metadata().clone());
        }
        Ok(united)
    }

    /// All variants have the same [`shape`].
    fn nested(&mut self, variants: &[Variant<'_>], path: &str) -> Result<DataType, EngineError> {
        let items: Vec<Variant<'_>> = variants
            .iter()
            .filter_map(|(field, file)| Some((item_of(field.data_type())?, *file)))
            .collect();

        Ok(match variants[0].0.data_type() {
            DataType::Struct(_) => DataType::Struct(self.fields(&members(variants), path)?),
            DataType::Map(entries, _) => {
                // Writers have different names for keys and values.
                let pairs = members(&items);
                let mut side = |index: usize| {
                    let sides: Vec<_> = pairs
                        .iter()
                        .map(|(pair, file)| (&pair[index], *file))
                        .collect();
                    self.field(&sides, &path_to(path, sides[0].0.name()))
                };
                let pair = vec![side(0)?.with_nullable(false), side(1)?];
                DataType::Map(
                    Arc::new(Field::new_struct(entries.name(), pair, false)),
                    false,
                )
            }
            DataType::LargeList(_) => DataType::LargeList(self.field(&items, path)?.into()),
            _ => DataType::List(self.field(&items, path)?.into()),
        })
    }

    fn leaf(&mut self, variants: &[Variant<'_>], path: &str) -> Result<DataType, EngineError> {
        let mut deciding = variants[0];
        let mut united = deciding.0.data_type().clone();
        for variant in variants {
            let own = variant.0.data_type();
            let wider = widened(&united, own).ok_or_else(|| conflict(path, deciding, *variant))?;
            if wider != united && (own.is_floating() || !united.is_floating()) {
                deciding = *variant;
            }
            united = wider;
        }
        self.deciding_files
            .insert(path.to_owned(), deciding.1.to_owned());
        Ok(united)
    }
}

fn members<'f>(structs: &[Variant<'f>]) -> Vec<(Fields, &'f str)> {
    structs
        .iter()
        .filter_map(|(field, file)| match field.data_type() {
            DataType::Struct(fields) => Some((fields.clone(), *file)),
            _ => None,
        })
        .collect()
}

/// Says what a type is, if it holds other fields.
fn shape(data_type: &DataType) -> Option<&'static str> {
    match data_type {
        DataType::Struct(_) => Some("a struct"),
        DataType::Map(..) => Some("a map"),
        other => item_of(other).map(|_| "a list"),
    }
}

fn conflict(path: &str, earlier: Variant<'_>, later: Variant<'_>) -> EngineError {
    let [before, found] = [earlier, later].map(|(field, _)| match field.data_type() {
        text if text.is_string() => "text".to_owned(),
        DataType::Timestamp(..) => "a timestamp".to_owned(),
        other => shape(other).map_or_else(|| other.to_string(), str::to_owned),
    });
    let detail = format!(
        "column `{path}` is {found}, but in {} it is {before}: read them as two tables, and cast \
         one in a `union all`",
        earlier.1
    );
    no_table(later.1, detail)
}

/// Returns the type that holds the values of both, if they are of one kind.
fn widened(one: &DataType, other: &DataType) -> Option<DataType> {
    use DataType::{Date32, Date64, Duration, Interval, Time32, Time64, Timestamp};

    let both = |test: fn(&DataType) -> bool| test(one) && test(other);
    Some(match (one, other) {
        _ if one == other => one.clone(),
        _ if both(DataType::is_integer) => comparison_coercion(one, other)?,
        _ if both(DataType::is_numeric) && (one.is_floating() || other.is_floating()) => {
            DataType::Float64
        }
        _ if both(DataType::is_numeric) => decimal_for(digits(one)?, digits(other)?)?,
        _ if both(DataType::is_string) => DataType::LargeUtf8,
        // Older writers do not mark their texts.
        _ if both(|own| own.is_string() || own.is_binary()) => DataType::LargeBinary,
        (Timestamp(unit, zone), Timestamp(other_unit, other_zone)) => {
            let zone = if zone == other_zone {
                zone.clone()
            } else {
                Some("UTC".into())
            };
            Timestamp(*unit.max(other_unit), zone)
        }
        (Timestamp(unit, zone), Date32 | Date64) | (Date32 | Date64, Timestamp(unit, zone)) => {
            Timestamp(*unit, zone.as_ref().map(|_| "UTC".into()))
        }
        (Date32 | Date64, Date32 | Date64) => Date64,
        (Time32(unit), Time32(other_unit)) => Time32(*unit.max(other_unit)),
        (Time32(unit) | Time64(unit), Time32(other_unit) | Time64(other_unit)) => {
            Time64(*unit.max(other_unit))
        }
        (Duration(unit), Duration(other_unit)) => Duration(*unit.max(other_unit)),
        (Interval(_), Interval(_)) => Interval(IntervalUnit::MonthDayNano),
        _ => return None,
    })
}

/// Returns how many digits an exact number has before its point, and after it.
pub(super) fn digits(number: &DataType) -> Option<(i16, i16)> {
    Some(match *number {
        DataType::Int8 | DataType::UInt8 => (3, 0),
        DataType::Int16 | DataType::UInt16 => (5, 0),
        DataType::Int32 | DataType::UInt32 => (10, 0),
        DataType::Int64 | DataType::UInt64 => (20, 0),
        DataType::Decimal32(all, places)
        | DataType::Decimal64(all, places)
        | DataType::Decimal128(all, places)
        | DataType::Decimal256(all, places) => {
            (i16::from(all) - i16::from(places), places.max(0).into())
        }
        _ => return None,
    })
}

fn decimal_for(one: (i16, i16), other: (i16, i16)) -> Option<DataType> {
    let places = one.1.max(other.1);
    let all = u8::try_from(one.0.max(other.0) + places).ok()?;
    let places = i8::try_from(places).ok()?;
    if all <= DECIMAL128_MAX_PRECISION {
        Some(DataType::Decimal128(all, places))
    } else {
        (all <= DECIMAL256_MAX_PRECISION).then_some(DataType::Decimal256(all, places))
    }
}

/// Returns the form of a decimal type that most readers know.
pub(crate) fn common_decimal(decimal: &DataType) -> Option<DataType> {
    decimal_for(digits(decimal)?, (0, 0))
}
