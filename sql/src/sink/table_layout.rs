//! Matches the columns of a query with those of the table that it writes.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema, SchemaRef};
use datafusion::common::Result;
use percent_encoding::{CONTROLS, utf8_percent_encode};
use vivat_engine::folders;
use vivat_engine::table_files::TableDefinition;
use vivat_shared::details::{Detail, Details, NewColumn, NewTable};
use vivat_shared::shown::shown;
use vivat_shared::table_output::TableOutput;
use xxhash_rust::xxh3::xxh3_64;

use super::exact::{cast_exact, unknown};
use super::new_columns::new_fields;
use super::partitions::PartitionColumns;
use super::{Layout, Unwritable, voids};
use crate::delta::write as delta;
use crate::source::inherit_emptiness;
use crate::types::texts::{query_texts, texts};
use crate::types::{conform, counterpart, is_uuid, map_leaves, sql_name, strict_cast};

/// The usual limit of file systems.
const FOLDER_BYTES_MAX: usize = 255;
/// So many letters and a hash fit into that, even if each takes twelve bytes.
const SHORTENED_LETTERS: usize = 19;
/// A nested type is shortened, so that it leaves room for the other columns of a new table.
const DEFINITION_BYTES_MAX: usize = 128;
/// In the metadata of a Delta column: writers must put this in for a value that they lack.
const DEFAULT: &str = "CURRENT_DEFAULT";

/// How the rows of a query become the files of a table.
#[derive(Debug, Clone)]
pub(crate) struct TableLayout {
    /// The format of the files.
    pub(super) format: String,
    /// The table's columns, with those of its partitions.
    pub(crate) schema: SchemaRef,
    /// For each of them, the query's column, if it has one.
    sources: Vec<Option<usize>>,
    /// See [`Layout::cast_to_zone`].
    cast_to_zone: HashSet<usize>,
    pub(super) partition: PartitionColumns,
    /// `None` unless it is a Delta table.
    pub(super) definition: Option<TableDefinition>,
    /// The query's columns.
    offered: Fields,
    /// The table takes those of them that it lacks.
    adds_columns: bool,
}

/// The place of one partition.
pub(super) struct Partition {
    /// Like `day=2026-01-31/`.
    pub(super) folder: String,
    pub(super) values: BTreeMap<String, Option<String>>,
}

fn refuse<T>(problem: String) -> Result<T> {
    Err(Unwritable(problem).into())
}

impl TableLayout {
    /// `existing` is the Delta table that is there.
    pub(crate) fn new(
        (output, format): (&TableOutput, &str),
        existing: Option<&TableDefinition>,
        layout: &Layout,
        planned: &Schema,
    ) -> Result<Self> {
        let format = if output.is_delta { "parquet" } else { format };
        let mut seen = HashSet::new();
        let mut names = layout.names.iter();
        if let Some(name) = names.find(|name| !seen.insert(name.to_lowercase())) {
            let name = shown(name);
            return refuse(format!(
                "two columns are called `{name}`: rename one with `as`"
            ));
        }
        let named = planned.fields().iter().zip(&layout.names);
        let own: Fields = named
            .map(|(field, name)| Field::clone(field).with_name(name))
            .collect();

        let schema = match existing {
            Some(definition) => delta::columns(definition)?,
            None if output.is_delta => Schema::new(Fields::from_iter(
                own.iter().map(|own| delta::stored_field(own)),
            )),
            None => without_views(&layout.schema(planned, super::without_packing(format).0)),
        };
        let partition = partition_columns(output, existing, &schema)?;
        let definition = match existing {
            None if output.is_delta => Some(delta::definition(&schema, partition.names.clone())?),
            _ => existing.cloned(),
        };
        // Delta's own conversion names the items of lists as Parquet's standard does.
        let schema = definition.as_ref().map_or(Ok(schema), delta::columns)?;
        // A merge checks this itself, because its `--delete-where` may read further columns.
        if !output.adds_columns
            && output.merge.is_none()
            && let Some(extra) = extra_columns(&own, &schema).next()
        {
            return refuse(unknown(extra.name()));
        }
        Ok(Self {
            format: format.to_owned(),
            cast_to_zone: layout.cast_to_zone.clone(),
            sources: sources(&own, &schema, &partition)?,
            offered: own,
            adds_columns: output.adds_columns,
            schema: Arc::new(schema),
            partition,
            definition,
        })
    }

    /// Keeps what the query cannot say of the columns that `--overwrite-schema` replaces.
    pub(crate) fn inherit(&mut self, planned: &Schema, replaced: &TableDefinition) -> Result<()> {
        let Some(definition) = &mut self.definition else {
            return Ok(());
        };
        let own: Fields = planned
            .fields()
            .iter()
            .zip(self.schema.fields())
            .map(|(field, column)| Field::clone(field).with_name(column.name()))
            .collect();
        delta::inherit(definition, &own, replaced)?;
        self.schema = Arc::new(delta::columns(definition)?);
        Ok(())
    }

    /// Returns a layout with more columns, if these rows have the first values for some.
    pub(super) fn widened(&self, batch: &RecordBatch) -> Result<Option<Self>> {
        if !self.adds_columns {
            return Ok(None);
        }
        let Some(definition) = &self.definition else {
            return Ok(None);
        };
        let own = &self.offered;
        let new = new_fields(own, batch.columns(), self.schema.fields());
        if new.is_empty() {
            return Ok(None);
        }

        let mut definition = definition.clone();
        definition.add_columns(&delta::definition(&Schema::new(new), Vec::new())?)?;
        let schema = delta::columns(&definition)?;
        Ok(Some(Self {
            sources: sources(own, &schema, &self.partition)?,
            schema: Arc::new(schema),
            definition: Some(definition),
            ..self.clone()
        }))
    }

    /// Returns the same for rows of one partition that were read from the table. They never wait in
    /// memory, so their texts can stay views instead of being copied.
    pub(crate) fn with_views(mut self) -> Self {
        let mut fields = self.schema.fields().to_vec();
        for position in self.stored_columns() {
            if *fields[position].data_type() == DataType::Utf8 {
                Arc::make_mut(&mut fields[position]).set_data_type(DataType::Utf8View);
            }
        }
        self.schema = Arc::new(Schema::new(fields));
        self
    }

    /// Returns the partition columns, with their positions in the query.
    pub(crate) fn planned_partition(&self) -> PartitionColumns {
        let positions = self.partition.positions.iter();
        PartitionColumns {
            positions: positions.filter_map(|at| self.sources[*at]).collect(),
            names: self.partition.names.clone(),
        }
    }

    /// Returns the positions of the columns that are in the files.
    pub(super) fn stored_columns(&self) -> Vec<usize> {
        let all = 0..self.schema.fields().len();
        let mut stored: Vec<usize> = all
            .filter(|at| !self.partition.positions.contains(at))
            .collect();
        if self.definition.is_some() {
            voids::leave_out(&mut stored, |at| {
                self.schema.field(*at).data_type().is_null()
            });
        }
        stored
    }

    /// Returns the columns of the files.
    pub(super) fn stored_schema(&self) -> Result<SchemaRef> {
        let mut stored = without_views(&self.schema.project(&self.stored_columns())?);
        if self.definition.is_some() {
            stored.fields = voids::stored_fields(stored.fields());
        }
        Ok(Arc::new(stored))
    }

    /// Returns the rows of the query with the table's columns.
    pub(super) fn convert(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns = self
            .schema
            .fields()
            .iter()
            .zip(&self.sources)
            .map(|(field, source)| self.convert_column(batch, field, *source))
            .collect::<Result<_, _>>()
            .map_err(Unwritable)?;
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    /// Does the same for some of the columns of [`Self::with_extra_columns`].
    pub(crate) fn convert_some(&self, batch: &RecordBatch, wanted: &Schema) -> Result<RecordBatch> {
        let mut columns = Vec::new();
        for field in wanted.fields() {
            let source = counterpart(field.name(), self.schema.fields(), &self.offered);
            columns.push(
                self.convert_column(batch, field, source)
                    .map_err(Unwritable)?,
            );
        }
        let rows = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(
            Arc::new(wanted.clone()),
            columns,
            &rows,
        )?)
    }

    fn convert_column(
        &self,
        batch: &RecordBatch,
        field: &Field,
        source: Option<usize>,
    ) -> Result<ArrayRef, String> {
        let Some(source) = source else {
            return Ok(new_null_array(field.data_type(), batch.num_rows()));
        };
        let values = batch.column(source);
        // In release 0.4.0 that cast had no zone, and loads into its tables must go on.
        let values = &match (values.data_type(), field.data_type()) {
            (DataType::Timestamp(unit, Some(zone)), DataType::Timestamp(_, None))
                if &**zone == "+00:00" && self.cast_to_zone.contains(&source) =>
            {
                strict_cast(values, &DataType::Timestamp(*unit, None))
                    .map_err(|error| error.to_string())?
            }
            _ => values.clone(),
        };
        if self.definition.is_some() {
            cast_exact(values, batch.schema_ref().field(source), field)
        } else {
            conform(values, field.data_type(), field.name()).map_err(|error| error.to_string())
        }
    }

    /// Returns the table's columns, and then those that only the query has. All may have nulls.
    pub(crate) fn with_extra_columns(&self) -> Schema {
        let extra = extra_columns(&self.offered, &self.schema)
            .map(|field| inherit_emptiness(delta::stored_field(field), field));
        let fields: Fields = self
            .schema
            .fields()
            .iter()
            .map(|field| Field::clone(field))
            .chain(extra)
            .map(|field| field.with_nullable(true))
            .collect();
        Schema::new(fields)
    }

    /// Returns the query's column for one of [`Self::with_extra_columns`].
    pub(crate) fn offered_column(&self, name: &str) -> Option<&Field> {
        Some(&self.offered[counterpart(name, self.schema.fields(), &self.offered)?])
    }

    /// Returns the table's columns that the query lacks.
    pub(crate) fn absent_columns(&self) -> impl Iterator<Item = &FieldRef> {
        self.schema
            .fields()
            .iter()
            .zip(&self.sources)
            .filter(|(field, source)| source.is_none() && !field.data_type().is_null())
            .map(|(field, _)| field)
    }

    /// Returns the partition of the first of these converted rows.
    pub(super) fn partition_of(&self, batch: &RecordBatch) -> Result<Partition> {
        let (mut folder, mut values) = (String::new(), BTreeMap::new());
        for (position, name) in self.partition.positions.iter().zip(&self.partition.names) {
            let column = batch.column(*position).slice(0, 1);
            let value = self.partition_value(&column, self.schema.field(*position))?;
            let mut own = folders::name_of(name, value.as_deref());
            if self.definition.is_some() {
                own = delta_folder(&own);
            }
            if own.len() > FOLDER_BYTES_MAX {
                return refuse(format!(
                    "column `{}` has a value that is too long for the name of a folder: partition \
                     by a part of it",
                    shown(name)
                ));
            }
            folder.extend([&own, "/"]);
            values.insert(name.clone(), value);
        }
        Ok(Partition { folder, values })
    }

    fn partition_value(&self, column: &ArrayRef, field: &Field) -> Result<Option<String>> {
        if column.logical_null_count() > 0 {
            return Ok(None);
        }
        if self.definition.is_none() {
            let uuid = query_texts(column, field)?.filter(|_| is_uuid(field));
            let text = uuid.map_or_else(|| texts(column, false), Ok)?;
            return Ok(Some(text.value(0).to_owned()));
        }
        let name = shown(field.name());
        match delta::partition_value(column) {
            Ok(None) => refuse(format!(
                "column `{name}` has an empty text, which Delta reads as null in a partition \
                 column: write nullif({name}, '') if that is right"
            )),
            Err(error) => refuse(format!("column `{name}`: {}", error.message())),
            value => value,
        }
    }

    /// Names the first of the columns at these positions, with their types in a new Delta table.
    pub(crate) fn guessed_types(&self, positions: &[usize]) -> Details {
        let mut details = Details::default();
        if self.definition.is_none() {
            return details;
        }
        details.add(&NewTable {
            columns: positions.len() as u64,
        });
        let fields = positions
            .iter()
            .filter_map(|position| self.schema.fields().get(*position));
        for (position, field) in (0..NewColumn::RULE.keys_max.into()).zip(fields) {
            let mut definition = format!("{} {}", field.name(), sql_name(field.data_type()));
            vivat_shared::shown::shorten(&mut definition, DEFINITION_BYTES_MAX);
            details.add(&NewColumn {
                position,
                definition,
            });
        }
        details
    }
}

/// Returns the name of a folder in ASCII, without which Polars does not find it in S3. A long name
/// ends in a hash: readers take the values from the log.
fn delta_folder(name: &str) -> String {
    let escaped = utf8_percent_encode(name, CONTROLS).to_string();
    if escaped.len() <= FOLDER_BYTES_MAX {
        return escaped;
    }
    let start: String = name
        .chars()
        .take(SHORTENED_LETTERS)
        .filter(|sign| *sign != '%')
        .collect();
    let separator = if start.contains('=') { '-' } else { '=' };
    let start = utf8_percent_encode(&start, CONTROLS);
    format!("{start}{separator}{:016x}", xxh3_64(name.as_bytes()))
}

/// Rows wait in memory for their files, and a view would keep the buffers of other rows.
fn without_views(schema: &Schema) -> Schema {
    Schema::new(map_leaves(
        schema.fields(),
        &mut |_, leaf| match leaf.data_type() {
            DataType::Utf8View => leaf.with_data_type(DataType::Utf8),
            DataType::BinaryView => leaf.with_data_type(DataType::Binary),
            _ => leaf,
        },
    ))
}

/// Finds the partition columns among those of the table, and checks that they can name folders.
fn partition_columns(
    output: &TableOutput,
    existing: Option<&TableDefinition>,
    schema: &Schema,
) -> Result<PartitionColumns> {
    let asked = &output.partition_by;
    let wanted = existing.map_or(asked, |table| &table.partition_by);
    let folded = |names: &[String]| names.join(",").to_lowercase();
    if !asked.is_empty() && folded(asked) != folded(wanted) {
        let own = match wanted.as_slice() {
            [] => "has no partitions".to_owned(),
            names => format!("is partitioned by `{}`", shown(&names.join(","))),
        };
        return refuse(format!(
            "the table {own}, which only --overwrite-schema changes: leave --partition-by out"
        ));
    }

    let mut found = PartitionColumns::default();
    for name in wanted {
        let position = counterpart(name, &Fields::empty(), schema.fields());
        let name = shown(name);
        let Some(position) = position else {
            let known: Vec<_> = schema
                .fields()
                .iter()
                .map(|field| field.name().as_str())
                .collect();
            let known = shown(&known.join(", ")).into_owned();
            return refuse(format!(
                "--partition-by: the query has no `{name}`, but {known}"
            ));
        };
        let field = schema.field(position);
        let data_type = field.data_type();
        if found.positions.contains(&position) {
            return refuse(format!("--partition-by names `{name}` twice"));
        }
        if data_type.is_nested() || data_type.is_binary() && !is_uuid(field) {
            let data_type = sql_name(data_type);
            return refuse(format!(
                "column `{name}` is {data_type}, which cannot name a folder"
            ));
        }
        if !output.is_delta && !folders::is_column(field.name()) {
            return refuse(format!(
                "readers would miss folders called `{name}=`: rename the column with `as`, to a \
                 letter followed by letters, digits or `_`"
            ));
        }
        found.positions.push(position);
        found.names.push(field.name().clone());
    }
    if found.positions.len() == schema.fields().len() {
        return refuse("the files need a column that is not in --partition-by".to_owned());
    }
    Ok(found)
}

/// Returns the query's columns that the table lacks.
fn extra_columns<'f>(own: &'f Fields, table: &Schema) -> impl Iterator<Item = &'f FieldRef> {
    own.iter()
        .filter(move |field| counterpart(field.name(), own, table.fields()).is_none())
}

/// Returns for each column of the table the query's column of that name.
fn sources(
    own: &Fields,
    table: &Schema,
    partition: &PartitionColumns,
) -> Result<Vec<Option<usize>>> {
    let fields = table.fields();
    let sources: Vec<_> = fields
        .iter()
        .map(|field| counterpart(field.name(), fields, own))
        .collect();
    for (position, field) in fields.iter().enumerate() {
        let is_needed = !field.is_nullable()
            || field.metadata().contains_key(DEFAULT)
            || partition.positions.contains(&position);
        if is_needed && sources[position].is_none() {
            let name = shown(field.name());
            return refuse(format!(
                "the query lacks `{name}`, which the table needs in each row"
            ));
        }
    }
    Ok(sources)
}
