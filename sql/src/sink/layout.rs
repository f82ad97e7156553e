//! The one mapping from the types of a plan to the types of its result.

use std::collections::HashSet;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, TryCast};
use parquet::arrow::ArrowSchemaConverter;
use parquet::basic::LogicalType;
use parquet::schema::types::{SchemaDescriptor, Type};

use super::precision::fits_microseconds;
use crate::lineage::{Origin, origin};
use crate::types::texts::{NUMBERS, TRIMMED};
use crate::types::{
    UUID, UUID_BYTES, common_decimal, in_microseconds, is_uuid, map_field, map_leaves,
    map_parquet_leaves,
};

/// How the columns of a result are written.
#[derive(Debug, Clone, Default)]
pub(crate) struct Layout {
    /// These replace the planned names.
    pub(crate) names: Vec<String>,
    /// `None` for SQL. A program writes its [`texts`](crate::types::texts::texts), and says for
    /// each column whether its decimals have as few places as they need, and not as many as their
    /// type.
    pub(crate) trimmed: Option<Vec<bool>>,
    /// The columns whose times lose nothing in microseconds.
    coarse: HashSet<usize>,
    /// The columns that the query itself casts to `timestamptz`.
    pub(super) cast_to_zone: HashSet<usize>,
}

impl Layout {
    pub(crate) fn new(names: Vec<String>, trimmed: Option<Vec<bool>>) -> Self {
        Self {
            names,
            trimmed,
            ..Self::default()
        }
    }

    pub(crate) fn of_query(names: Vec<String>, plan: &LogicalPlan) -> Self {
        let columns = 0..plan.schema().fields().len();
        let coarse = columns
            .clone()
            .filter(|column| fits_microseconds(plan, *column))
            .collect();
        Self {
            names,
            trimmed: None,
            coarse,
            cast_to_zone: columns
                .filter(|column| is_cast_to_zone(plan, *column))
                .collect(),
        }
    }

    /// Returns the columns as they are written.
    pub(super) fn schema(&self, planned: &Schema, format: &str) -> Schema {
        let fields = planned
            .fields()
            .iter()
            .zip(distinct_names(&self.names))
            .enumerate()
            .map(|(number, (field, name))| self.field(number, field, format).with_name(name));
        Schema::new(fields.collect::<Vec<_>>())
    }

    fn field(&self, number: usize, planned: &Field, format: &str) -> Field {
        let is_trimmed = self.trimmed.as_ref().is_some_and(|all| all[number]);
        let mapped = map_field(planned, "", &mut |_, mut leaf| {
            if format == "parquet" && self.coarse.contains(&number) {
                leaf = in_microseconds(leaf);
            }
            let written = leaf_type(leaf.data_type(), format);
            leaf.with_data_type(written)
        });
        let data_type = match (planned.data_type(), format) {
            (nested, "csv") if nested.is_nested() => DataType::LargeUtf8,
            // These were only a means to compute exactly.
            (DataType::Decimal128(_, 0) | DataType::Decimal256(_, 0), "parquet") if is_trimmed => {
                DataType::Int64
            }
            (DataType::Decimal256(..), "parquet") if is_trimmed => DataType::Float64,
            (_, "jsonl") => with_text_keys(&mapped).data_type().clone(),
            _ => mapped.data_type().clone(),
        };

        let field = Field::new("", data_type, true);
        match format {
            _ if is_uuid(planned) => field.with_metadata([UUID]),
            "parquet" => field,
            _ if is_trimmed => field.with_metadata([(TRIMMED, "")]),
            _ if planned.metadata().contains_key(NUMBERS) => field.with_metadata([(NUMBERS, "")]),
            _ => field,
        }
    }
}

fn is_cast_to_zone(plan: &LogicalPlan, column: usize) -> bool {
    let DataType::Timestamp(_, Some(_)) = plan.schema().field(column).data_type() else {
        return false;
    };
    match origin(plan, column) {
        Some(Origin::Expression(expr, input)) => expr
            .exists(|part| {
                Ok(match part {
                    Expr::Cast(Cast { field, .. }) | Expr::TryCast(TryCast { field, .. }) => {
                        matches!(field.data_type(), DataType::Timestamp(_, Some(_)))
                    }
                    Expr::Column(name) => input
                        .schema()
                        .maybe_index_of_column(name)
                        .is_some_and(|index| is_cast_to_zone(input, index)),
                    _ => false,
                })
            })
            .unwrap_or(false),
        Some(Origin::Columns(columns)) => columns
            .into_iter()
            .all(|(input, column)| is_cast_to_zone(input, column)),
        Some(Origin::Literals(_)) => true,
        Some(Origin::Scan(_)) | None => false,
    }
}

fn leaf_type(planned: &DataType, format: &str) -> DataType {
    match planned {
        // No format has a type for all intervals, or for unions.
        DataType::Interval(_) | DataType::Union(..) => DataType::Utf8,
        _ if format != "parquet" => planned.clone(),
        // Readers take the form that a text had in memory for its type. This struct has no fields.
        DataType::LargeUtf8 | DataType::Utf8View | DataType::Struct(_) => DataType::Utf8,
        DataType::LargeBinary | DataType::BinaryView => DataType::Binary,
        // Parquet would store these as bare numbers.
        DataType::Timestamp(TimeUnit::Second, zone) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        DataType::Time32(TimeUnit::Second) => DataType::Time64(TimeUnit::Microsecond),
        DataType::Date64 => DataType::Date32,
        DataType::Float16 => DataType::Float32,
        decimal if decimal.is_decimal() => common_decimal(decimal).unwrap_or(DataType::Utf8),
        other => other.clone(),
    }
}

/// The keys of a JSON object are texts.
fn with_text_keys(field: &Field) -> Field {
    let inner = |field: &FieldRef| FieldRef::new(with_text_keys(field));
    field.clone().with_data_type(match field.data_type() {
        DataType::Map(entries, _) => match entries.data_type() {
            DataType::Struct(pair) => {
                let key = Field::new(pair[0].name(), DataType::Utf8, false);
                let pair = vec![key, with_text_keys(&pair[1])];
                DataType::Map(Field::new_struct(entries.name(), pair, false).into(), false)
            }
            _ => return field.clone(),
        },
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::List(item) => DataType::List(inner(item)),
        DataType::LargeList(item) => DataType::LargeList(inner(item)),
        other => other.clone(),
    })
}

/// Numbers the names that repeat, because readers of JSON and Parquet would keep only one of them.
fn distinct_names(names: &[String]) -> Vec<String> {
    let (given, mut taken) = (names.iter().collect::<HashSet<_>>(), HashSet::new());
    let distinct = |name: &String| {
        let (mut free, mut number) = (name.clone(), 1);
        while (number > 1 && given.contains(&free)) || !taken.insert(free.clone()) {
            number += 1;
            free = format!("{name}_{number}");
        }
        free
    };
    names.iter().map(distinct).collect()
}

/// Returns Parquet's own schema for these columns. The library would not mark UUIDs in it.
pub(super) fn parquet_schema(written: &Schema) -> parquet::errors::Result<SchemaDescriptor> {
    let mut uuids = Vec::new();
    map_leaves(written.fields(), &mut |_, leaf| {
        uuids.push(is_uuid(&leaf));
        leaf
    });

    let (plain, mut uuids) = (
        ArrowSchemaConverter::new().convert(written)?,
        uuids.into_iter(),
    );
    let root = map_parquet_leaves(plain.root_schema(), &mut |leaf| {
        if uuids.next() != Some(true) {
            return Ok(leaf.clone());
        }
        Type::primitive_type_builder(leaf.name(), leaf.get_physical_type())
            .with_repetition(leaf.get_basic_info().repetition())
            .with_length(UUID_BYTES)
            .with_logical_type(Some(LogicalType::Uuid))
            .build()
    })?;
    Ok(SchemaDescriptor::new(root))
}
