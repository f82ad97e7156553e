//! The keys of changes and of old rows, in the one form in which both are shuffled.
//!
//! ```text
//! the key's columns | the column of --newest-by, if any | source | row | deletes
//! ```

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, AsArray, BooleanArray, RecordBatch, UInt64Array, new_null_array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, Fields, Float32Type, Float64Type, Schema, SchemaRef, UInt64Type,
};
use datafusion::common::Result;
use datafusion::common::hash_utils::create_hashes;
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use vivat_shared::query::{MERGE_ON, NEWEST_BY};
use vivat_shared::shown::shown;
use vivat_shared::table_output::MergeOptions;

use crate::removal::describe_row;
use crate::sink::Unwritable;
use crate::types::{conform, counterpart, sql_name};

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

/// The columns by which a merge compares rows.
#[derive(Debug)]
pub(crate) struct KeyColumns {
    /// Those of the key, and then that of `--newest-by`.
    compared: Schema,
    key_count: usize,
    /// The columns of [`KeyRows`].
    pub(crate) schema: SchemaRef,
}

impl KeyColumns {
    /// `offered` has the columns of `table`, and the further ones of the query.
    pub(super) fn new(
        options: &MergeOptions,
        table: &Schema,
        offered: &Schema,
    ) -> Result<Self, Unwritable> {
        let keys = options.on.iter().map(|name| (MERGE_ON, name, table));
        let newest = options
            .newest_by
            .iter()
            .map(|name| (NEWEST_BY, name, offered));
        let mut fields = Vec::new();
        for (flag, name, columns) in keys.chain(newest) {
            let field = find_column(flag, name, columns)?;
            if fields.contains(&field) {
                return Err(Unwritable(format!(
                    "--{flag}: `{}` is in the key already: name it once",
                    shown(name)
                )));
            }
            fields.push(field);
        }

        let compared = Schema::new(fields.clone());
        fields.extend([
            Field::new("source", DataType::UInt64, false),
            Field::new("row", DataType::UInt64, false),
            Field::new("deletes", DataType::Boolean, false),
        ]);
        Ok(Self {
            compared,
            key_count: options.on.len(),
            schema: Arc::new(Schema::new(fields)),
        })
    }

    pub(crate) fn compared(&self) -> &Schema {
        &self.compared
    }

    pub(super) fn key(&self) -> &[FieldRef] {
        &self.compared.fields()[..self.key_count]
    }

    pub(super) fn newest_by(&self) -> Option<&FieldRef> {
        self.compared.fields().get(self.key_count)
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.key()
            .iter()
            .map(|field| field.name().as_str())
            .collect()
    }

    /// Fails if a change has no value in one of its `compared` columns, and shows that change.
    pub(super) fn check_nulls(&self, compared: &RecordBatch, changes: &RecordBatch) -> Result<()> {
        for (position, column) in compared.columns().iter().enumerate() {
            let nulls = column.logical_nulls();
            let Some(row) = nulls.and_then(|nulls| nulls.iter().position(|is_valid| !is_valid))
            else {
                continue;
            };
            let flag = if position < self.key_count {
                MERGE_ON
            } else {
                NEWEST_BY
            };
            let name = shown(self.compared.field(position).name());
            let values = describe_row(changes.schema_ref().fields(), changes.columns(), row)?;
            return Err(Unwritable(format!(
                "--{flag}: `{name}` is null in the row with {values}: correct the input, or leave \
                 such rows out with `where {name} is not null`. Nothing was committed"
            ))
            .into());
        }
        Ok(())
    }

    /// Returns the keys of some of the table's rows. A column that these lack is null.
    pub(crate) fn take_keys(&self, rows: &RecordBatch, first: RowId) -> Result<KeyRows> {
        let mut compared = Vec::new();
        for field in self.compared.fields() {
            compared.push(match rows.column_by_name(field.name()) {
                Some(column) => conform(column, field.data_type(), field.name())
                    .map_err(|misfit| Unwritable(misfit.to_string()))?,
                None => new_null_array(field.data_type(), rows.num_rows()),
            });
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

    /// Returns the column of `--newest-by`, or no column.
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
