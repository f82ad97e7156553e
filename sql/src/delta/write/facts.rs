//! Says of a data file what Delta's log wants to know: its partition, and its statistics.
//!
//! Readers skip files by their bounds, so a bound is left out unless it certainly holds.

use std::collections::{BTreeMap, HashSet};

use chrono::{DateTime, Datelike};
use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{Result, ScalarValue, exec_datafusion_err};
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::Accumulator;
use delta_kernel::engine::arrow_conversion::TryFromKernel;
use delta_kernel::engine::arrow_conversion::scalar::extract_primitive_scalar;
use delta_kernel::partition::serialization::serialize_partition_value;
use delta_kernel::{Engine, Snapshot};
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::file::metadata::ParquetMetaData;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::types::texts::texts;

/// Delta's default: so many columns have statistics. As many fields of structs have them, too.
const COLUMNS_MAX: usize = 32;
const DAY_MS: i64 = 86_400_000;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Statistics<'s> {
    num_records: i64,
    min_values: ByColumn<'s, Box<RawValue>>,
    max_values: ByColumn<'s, Box<RawValue>>,
    null_count: ByColumn<'s, u64>,
}

type ByColumn<'s, T> = BTreeMap<&'s str, Statistic<'s, T>>;

#[derive(Serialize)]
#[serde(untagged)]
enum Statistic<'s, T> {
    Value(T),
    Struct(ByColumn<'s, T>),
}

fn insert<'s, T>(values: &mut ByColumn<'s, T>, path: &[&'s str], value: T) {
    match path {
        [] => {}
        [name] => drop(values.insert(name, Statistic::Value(value))),
        [name, rest @ ..] => {
            let empty = Statistic::Struct(BTreeMap::new());
            if let Statistic::Struct(fields) = values.entry(name).or_insert(empty) {
                insert(fields, rest, value);
            }
        }
    }
}

/// Returns a column for which a clustered table demands statistics, and our files have none.
pub(super) fn unindexed_clustering_column(
    snapshot: &Snapshot,
    engine: &dyn Engine,
) -> Option<String> {
    let clustering = snapshot
        .reader()
        .get_physical_clustering_columns(engine)
        .ok()??;
    let schema = Schema::try_from_kernel(snapshot.schema().as_ref()).ok()?;
    let indexed = indexed_fields(&schema);
    clustering
        .iter()
        .find(|column| {
            !indexed
                .iter()
                .any(|(path, _)| column.path() == path.as_slice())
        })
        .map(|column| column.path().join("."))
}

/// Returns the columns and the fields of structs that get statistics, each with its path.
fn indexed_fields(schema: &Schema) -> Vec<(Vec<&str>, &Field)> {
    let mut all = Vec::new();
    for column in schema.fields().iter().take(COLUMNS_MAX) {
        add_leaves(column, &[], &mut all);
    }
    let (mut indexed, nested): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(path, _)| path.len() == 1);
    indexed.extend(nested.into_iter().take(COLUMNS_MAX));
    indexed
}

fn add_leaves<'s>(
    field: &'s Field,
    above: &[&'s str],
    leaves: &mut Vec<(Vec<&'s str>, &'s Field)>,
) {
    let path = [above, &[field.name().as_str()]].concat();
    if let DataType::Struct(members) = field.data_type() {
        for member in members {
            add_leaves(member, &path, leaves);
        }
    } else if !field.data_type().is_nested() {
        leaves.push((path, field));
    }
}

/// Returns the first value of a partition column, as the log has it.
pub(crate) fn partition_value(column: &dyn Array) -> Result<Option<String>> {
    extract_primitive_scalar(column, 0)
        .and_then(|value| serialize_partition_value(&value))
        .map_err(|error| exec_datafusion_err!("{error}"))
}

/// Returns the statistics of a file. `with_nan` are the columns that have a NaN, which Parquet's
/// bounds ignore, while queries take it for the largest number.
pub(crate) fn statistics(
    schema: &Schema,
    footer: &ParquetMetaData,
    with_nan: &HashSet<usize>,
) -> Result<String> {
    let mut found = Statistics {
        num_records: footer.file_metadata().num_rows(),
        ..Statistics::default()
    };
    let (groups, stored) = (footer.row_groups(), footer.file_metadata().schema_descr());
    for (path, field) in indexed_fields(schema) {
        let mut leaves = stored.columns().iter();
        let Some(leaf) = leaves.position(|leaf| leaf.path().parts() == path.as_slice()) else {
            continue;
        };
        let data_type = field.data_type();
        let column = StatisticsConverter::from_column_index(leaf, field, stored)?;
        let nulls = column.row_group_null_counts(groups)?;
        insert(&mut found.null_count, &path, nulls.iter().flatten().sum());
        if data_type.is_floating() && with_nan.contains(&stored.get_column_root_idx(leaf)) {
            continue;
        }

        let min = extreme(
            MinAccumulator::try_new(data_type)?,
            column.row_group_mins(groups)?,
        )?;
        let max = extreme(
            MaxAccumulator::try_new(data_type)?,
            column.row_group_maxes(groups)?,
        )?;
        if let Some((min, max)) = bound(&min, false).zip(bound(&max, true)) {
            insert(&mut found.min_values, &path, min);
            insert(&mut found.max_values, &path, max);
        }
    }
    serde_json::to_string(&found).map_err(|error| exec_datafusion_err!("{error}"))
}

fn extreme(mut accumulator: impl Accumulator, bounds: ArrayRef) -> Result<ScalarValue> {
    accumulator.update_batch(&[bounds])?;
    accumulator.evaluate()
}

/// Returns a bound as JSON, or `None` if it has no form that all readers take.
fn bound(value: &ScalarValue, is_max: bool) -> Option<Box<RawValue>> {
    let time = |ms: i64| {
        DateTime::from_timestamp_millis(ms).filter(|time| (1..=9_999).contains(&time.year()))
    };
    let text = match value {
        ScalarValue::Utf8(Some(text)) => text.clone(),
        ScalarValue::Date32(Some(days)) => {
            time(i64::from(*days) * DAY_MS)?.format("%F").to_string()
        }
        // The log has milliseconds.
        ScalarValue::TimestampMicrosecond(Some(us), zone) => {
            let ms = us.div_euclid(1_000) + i64::from(is_max && us % 1_000 != 0);
            let end = if zone.is_some() { "Z" } else { "" };
            format!("{}{end}", time(ms)?.format("%FT%T%.3f"))
        }
        number if number.data_type().is_numeric() && !number.is_null() => {
            // `inf` is no JSON, so that fails here.
            let digits = texts(&number.to_array().ok()?, false).ok()?;
            return RawValue::from_string(digits.value(0).to_owned()).ok();
        }
        _ => return None,
    };
    to_raw_value(&text).ok()
}
