//! The keys of changes and of old rows, in the one form in which both are shuffled.
//!
//! ```text
//! the key's columns | those of --newest-by, if any | source | row | deletes
//! ```

use std::slice;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt64Array, new_null_array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::{filter_record_batch, nullif};
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, Fields, Float32Type, Float64Type, Schema, SchemaRef, UInt64Type,
};
use datafusion::arrow::util::display::array_value_to_string;
use datafusion::common::Result;
use datafusion::common::hash_utils::create_hashes;
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use vivat_shared::query::{MERGE_ON, NEWEST_BY};
use vivat_shared::shown::shown;
use vivat_shared::table_output::{MergeOptions, column_names};

use super::newest::{NewestColumn, is_no_version};
use super::snapshots::{Message, are_of_messages, are_snapshots, find_operation};
use crate::sink::{TableLayout, Unwritable};
use crate::source::day_order;
use crate::types::{conform, counterpart, leaf_at, sql_name};

/// The columns `source`, `row` and `deletes`.
const OWN_COLUMNS: usize = 3;

/// Where a row is. Changes compare in the order of the input.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowId {
    /// The number of an old row's file, or of the task that reads a change.
    pub(crate) source: u64,
    /// Its number in that source. The rows of a deletion vector do not count.
    pub(crate) row: u64,
}

/// A change that lacks a part of its key, or a version.
pub(super) struct MissingValue {
    pub(super) flag: &'static str,
    pub(super) name: String,
    pub(super) row: usize,
    /// What stands for the value, like NaN. `None` if it is null.
    pub(super) word: Option<String>,
}

/// The columns by which a merge compares rows.
#[derive(Debug)]
pub(crate) struct KeyColumns {
    /// Those of the key, and then those of `--newest-by`.
    compared: Schema,
    key_count: usize,
    pub(super) newest: Vec<NewestColumn>,
    /// The columns of [`KeyRows`].
    pub(crate) schema: SchemaRef,
}

impl KeyColumns {
    /// `offered` has the columns of the table, and the further ones of the query.
    pub(super) fn new(
        options: &MergeOptions,
        layout: &TableLayout,
        offered: &Schema,
    ) -> Result<Self, Unwritable> {
        let keys = options
            .on
            .iter()
            .map(|name| (MERGE_ON, name, &*layout.schema));
        let newest_names = match &options.newest_by {
            // Release 0.6.0 took one name, which may have a comma.
            Some(name) if leaf_at(offered.fields(), slice::from_ref(name)).is_some() => {
                vec![name.clone()]
            }
            Some(names) => column_names(names),
            None => Vec::new(),
        };
        let newest = newest_names.iter().map(|name| (NEWEST_BY, name, offered));
        let mut fields = Vec::new();
        for (flag, name, columns) in keys.chain(newest) {
            let field = find_column(flag, name, columns)?;
            if fields.contains(&field) {
                return Err(Unwritable(format!(
                    "--{flag}: `{}` is in the key or in --newest-by already: name it once",
                    shown(name)
                )));
            }
            fields.push(field);
        }
        // The operation tells what kind of position a message of Debezium has.
        if let [newest] = &fields[options.on.len()..]
            && let Some(column) = find_operation(newest, layout.schema.fields())
        {
            fields.push(find_column(NEWEST_BY, column.name(), &layout.schema)?);
        }

        let compared = Schema::new(fields.clone());
        let newest = compared.fields()[options.on.len()..]
            .iter()
            .map(|field| NewestColumn {
                day_order: layout.offered_column(field.name()).and_then(day_order),
                field: field.clone(),
            })
            .collect();
        fields.extend([
            Field::new("source", DataType::UInt64, false),
            Field::new("row", DataType::UInt64, false),
            Field::new("deletes", DataType::Boolean, false),
        ]);
        Ok(Self {
            compared,
            key_count: options.on.len(),
            newest,
            schema: Arc::new(Schema::new(fields)),
        })
    }

    pub(crate) fn compared(&self) -> &Schema {
        &self.compared
    }

    pub(super) fn key(&self) -> &[FieldRef] {
        &self.compared.fields()[..self.key_count]
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.key()
            .iter()
            .map(|field| field.name().as_str())
            .collect()
    }

    /// Returns true if the rows are ordered as [Debezium's messages](super::snapshots).
    pub(crate) fn has_messages(&self) -> bool {
        are_of_messages(&self.newest)
    }

    /// Returns the lowest position of a snapshot among some messages, and a row that has it.
    pub(crate) fn first_snapshot(&self, rows: &KeyRows) -> Result<Option<(i64, usize)>> {
        if !self.has_messages() {
            return Ok(None);
        }
        Ok(Message::from_columns(rows.newest())?
            .into_iter()
            .enumerate()
            .filter(|(_, message)| message.is_snapshot)
            .filter_map(|(row, message)| Some((message.lsn?, row)))
            .min())
    }

    /// Returns the first change that has no value in one of its `compared` columns.
    pub(super) fn find_missing(&self, compared: &RecordBatch) -> Result<Option<MissingValue>> {
        let mut columns = compared.columns();
        // The rows of an incremental snapshot have no position.
        let mut snapshots = None;
        if self.has_messages()
            && let Some((operations, others)) = columns.split_last()
        {
            snapshots = Some(are_snapshots(operations)?);
            columns = others;
        }

        for (position, column) in columns.iter().enumerate() {
            let is_key = position < self.key_count;
            let values = if is_key {
                column.clone()
            } else {
                without_nan(column)?
            };
            let Some(nulls) = values.logical_nulls() else {
                continue;
            };
            let mut is_missing = !nulls.inner();
            if !is_key && let Some(snapshots) = &snapshots {
                is_missing = &is_missing & &!snapshots.values();
            }
            let first = is_missing.set_indices().next();
            if let Some(row) = first {
                return Ok(Some(MissingValue {
                    flag: if is_key { MERGE_ON } else { NEWEST_BY },
                    name: self.compared.field(position).name().clone(),
                    row,
                    word: column
                        .is_valid(row)
                        .then(|| array_value_to_string(column, row))
                        .transpose()?,
                }));
            }
        }
        Ok(None)
    }

    /// Returns the keys of some of the table's rows. A column that these lack is null. So is a
    /// version like NaN, which an earlier release or another writer may have stored.
    pub(crate) fn take_keys(&self, rows: &RecordBatch, first: RowId) -> Result<KeyRows> {
        let mut compared = Vec::new();
        for field in self.compared.fields() {
            compared.push(match rows.column_by_name(field.name()) {
                Some(column) => conform(column, field.data_type(), field.name())
                    .map_err(|misfit| Unwritable(misfit.to_string()))?,
                None => new_null_array(field.data_type(), rows.num_rows()),
            });
        }
        for version in &mut compared[self.key_count..] {
            *version = without_nan(version)?;
        }
        self.rows(
            &compared,
            first,
            BooleanBuffer::new_unset(rows.num_rows()).into(),
        )
    }

    pub(super) fn rows(
        &self,
        compared: &[ArrayRef],
        first: RowId,
        deletes: BooleanArray,
    ) -> Result<KeyRows> {
        let count = deletes.len();
        let mut columns: Vec<ArrayRef> = compared.iter().map(normalized).collect();
        columns.push(Arc::new(UInt64Array::from_value(first.source, count)));
        columns.push(Arc::new(UInt64Array::from_iter_values(
            first.row..first.row + count as u64,
        )));
        columns.push(Arc::new(deletes));
        Ok(self.decode(RecordBatch::try_new(self.schema.clone(), columns)?))
    }

    /// Takes a batch that an earlier stage has written.
    pub(crate) fn decode(&self, batch: RecordBatch) -> KeyRows {
        KeyRows {
            batch,
            key_count: self.key_count,
        }
    }
}

fn find_column(flag: &str, name: &str, columns: &Schema) -> Result<Field, Unwritable> {
    let Some(position) = counterpart(name, &Fields::empty(), columns.fields()) else {
        let known: Vec<_> = columns
            .fields()
            .iter()
            .map(|field| field.name().as_str())
            .collect();
        return Err(Unwritable(format!(
            "--{flag}: the table has no column `{}`; its columns are {}",
            shown(name),
            shown(&known.join(", "))
        )));
    };
    let field = columns.field(position);
    if field.data_type().is_nested() || field.data_type().is_null() {
        return Err(Unwritable(format!(
            "--{flag}: column `{}` is {}: name one with numbers, texts, dates or times",
            shown(name),
            sql_name(field.data_type())
        )));
    }
    Ok(Field::new(field.name(), field.data_type().clone(), true))
}

/// Returns versions with null in the place of NaN, and of words like `n/a`.
fn without_nan(versions: &ArrayRef) -> Result<ArrayRef> {
    let is_missing = if let Some(floats) = versions.as_primitive_opt::<Float32Type>() {
        BooleanArray::from_unary(floats, f32::is_nan)
    } else if let Some(floats) = versions.as_primitive_opt::<Float64Type>() {
        BooleanArray::from_unary(floats, f64::is_nan)
    } else if let Some(texts) = versions.as_string_opt::<i32>() {
        BooleanArray::from_unary(texts, is_no_version)
    } else {
        return Ok(versions.clone());
    };
    Ok(nullif(versions, &is_missing)?)
}

/// Gives equal floats equal bits: adding zero makes 0 of -0, and all NaN become one.
fn normalized(column: &ArrayRef) -> ArrayRef {
    if let Some(floats) = column.as_primitive_opt::<Float32Type>() {
        Arc::new(floats.unary::<_, Float32Type>(|float| {
            if float.is_nan() {
                f32::NAN
            } else {
                float + 0.0
            }
        }))
    } else if let Some(floats) = column.as_primitive_opt::<Float64Type>() {
        Arc::new(floats.unary::<_, Float64Type>(|float| {
            if float.is_nan() {
                f64::NAN
            } else {
                float + 0.0
            }
        }))
    } else {
        column.clone()
    }
}

/// The keys of some rows.
pub(crate) struct KeyRows {
    pub(crate) batch: RecordBatch,
    key_count: usize,
}

impl KeyRows {
    pub(super) fn key(&self) -> &[ArrayRef] {
        &self.batch.columns()[..self.key_count]
    }

    /// Returns the columns of `--newest-by`.
    pub(super) fn newest(&self) -> &[ArrayRef] {
        &self.batch.columns()[self.key_count..self.batch.num_columns() - OWN_COLUMNS]
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = RowId> {
        let [sources, rows, _] = self.own_columns();
        let rows = rows.as_primitive::<UInt64Type>().values();
        sources
            .as_primitive::<UInt64Type>()
            .values()
            .iter()
            .zip(rows)
            .map(|(&source, &row)| RowId { source, row })
    }

    /// Returns for each change whether it matches `--delete-where`.
    pub(super) fn deletes(&self) -> &BooleanArray {
        let [_, _, deletes] = self.own_columns();
        deletes.as_boolean()
    }

    fn own_columns(&self) -> &[ArrayRef; OWN_COLUMNS] {
        self.batch
            .columns()
            .last_chunk()
            .expect("the schema ends with these columns")
    }

    /// Returns a hash of each key. All workers compute the same one.
    pub(crate) fn hashes(&self) -> Result<Vec<i64>> {
        let mut hashes = vec![0; self.batch.num_rows()];
        create_hashes(
            self.key(),
            REPARTITION_RANDOM_STATE.random_state(),
            &mut hashes,
        )?;
        Ok(hashes.into_iter().map(u64::cast_signed).collect())
    }

    pub(crate) fn filter(self, keeps: BooleanBuffer) -> Result<Self> {
        Ok(Self {
            batch: filter_record_batch(&self.batch, &keeps.into())?,
            ..self
        })
    }
}
