//! Finds one version of a Delta table in its log.
//!
//! A plan replays the log once. It stores the data files like those of any table, and
//! [`DeltaFacts`] beside them. Tasks never read the log: DataFusion reads the Parquet files.

mod bounds;
mod columns;
mod deletions;
mod history;
mod storage;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_empty_array};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use delta_kernel::actions::deletion_vector::DeletionVectorDescriptor;
use delta_kernel::engine::to_json_bytes;
use delta_kernel::scan::StatsOptions;
use delta_kernel::{KernelError, KernelResult, Snapshot, SnapshotRef};
use serde::{Deserialize, Serialize};
use vivat_engine::{CancelFlag, EngineError, WholeFile};
use vivat_shared::delta::table_name;
use xxhash_rust::xxh3::xxh3_64;

use self::columns::Column;
use self::storage::{ROOT, Storage};
use super::engine::DeltaEngine;
use super::properties::normalize;
use crate::delta::errors::{kernel_error, without_backtrace};
use crate::errors::no_table;
use crate::types::{conform, ipc};

pub(crate) use self::bounds::Bounds;
pub(crate) use self::columns::Mapping;
pub(crate) use self::deletions::Deletions;
pub(crate) use self::history::{commit_infos, commits, first_maximum, history};

/// The largest object of the common stores. A plan cuts a file by the size that the log states.
const FILE_BYTES_MAX: u64 = 5 << 40;

/// What tasks must know of a Delta table, beside its files and their columns.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DeltaFacts {
    pub(crate) version: u64,
    /// The names of all columns, in the table's order.
    pub(crate) names: Vec<String>,
    /// A batch of the partition columns, with a row for each file.
    pub(crate) partitions: Vec<u8>,
    /// See [`Bounds`].
    pub(crate) bounds: Vec<u8>,
    /// `None` if the files have the table's own names.
    pub(crate) mapping: Option<Mapping>,
    /// By the number of the file.
    pub(crate) deletions: BTreeMap<usize, Deletions>,
    /// One for each file. Only the plan attempt has them.
    #[serde(skip)]
    pub(crate) logged: Vec<LoggedFile>,
}

/// What a job must know of a file that it removes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LoggedFile {
    /// Exactly as the log has it.
    pub(crate) path: String,
    /// Its rows without the deleted ones, if the log says.
    pub(crate) rows: Option<u64>,
}

impl DeltaFacts {
    /// Returns a hash of what changes the rows of a file that stays the same.
    pub(crate) fn fingerprint(&self) -> u64 {
        xxh3_64(format!("{:?}", (&self.mapping, &self.deletions)).as_bytes())
    }
}

/// One version of a table.
pub(crate) struct DeltaTable {
    /// The columns that the files have: all but the partition columns.
    pub(crate) schema: SchemaRef,
    /// In the order in which they were written.
    pub(crate) files: Vec<WholeFile>,
    /// The rows of each file, with the deleted ones, if the log says.
    pub(crate) rows: Vec<Option<u64>>,
    pub(crate) facts: DeltaFacts,
}

/// A data file, as the log describes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Added {
    path: String,
    size: u64,
    modification_time: i64,
    /// JSON.
    stats: Option<String>,
    deletion_vector: Option<DeletionVectorDescriptor>,
    file_constant_values: Constants,
}

impl Added {
    /// `rows` counts the deleted ones, too.
    fn logged(&self, rows: Option<u64>) -> LoggedFile {
        let deleted = self
            .deletion_vector
            .as_ref()
            .map_or(0, |vector| vector.cardinality.unsigned_abs());
        LoggedFile {
            path: self.path.clone(),
            rows: rows.map(|rows| rows.saturating_sub(deleted)),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Constants {
    #[serde(default)]
    partition_values: HashMap<String, Option<String>>,
}

/// Returns the folder of the Delta table whose log is among these files.
pub(crate) fn name_of(files: &[WholeFile]) -> Option<&str> {
    files.iter().find_map(|whole| table_name(&whole.file))
}

impl DeltaTable {
    /// Replays a log up to a version, or to its end. `listed` is the table's
    /// [listing](vivat_shared::delta).
    pub(crate) fn open(
        listed: &[WholeFile],
        version: Option<u64>,
        cancel: &CancelFlag,
    ) -> Result<Self, EngineError> {
        let name = name_of(listed).unwrap_or_default();
        Storage::from_listing(listed, cancel)
            .and_then(|storage| Self::replay(&Arc::new(storage), version))
            .map_err(|error| explained(name, error))
    }

    fn replay(storage: &Arc<Storage>, version: Option<u64>) -> KernelResult<Self> {
        let engine = DeltaEngine::new(storage.clone());
        let snapshot = normalize(snapshot(&engine, version)?)?;
        let added = added_files(&engine, &snapshot)?;
        if let Some(file) = added.iter().find(|file| file.size > FILE_BYTES_MAX) {
            let (path, size) = (&file.path, file.size);
            return Err(KernelError::generic(format!(
                "no file has {size} bytes, as {path} should"
            )));
        }
        let columns = columns::of_table(&snapshot)?;
        let (partition, stored): (Vec<&Column>, Vec<&Column>) =
            columns.iter().partition(|column| column.is_partition);

        let (bounds, rows) = Bounds::from_log(&stored, &added)?;
        let mut deletions = BTreeMap::new();
        for (number, (file, rows)) in added.iter().zip(&rows).enumerate() {
            if let Some(vector) = &file.deletion_vector {
                let rows = rows.ok_or_else(|| {
                    KernelError::generic(format!("{} lacks the number of its rows", file.path))
                })?;
                deletions.insert(number, Deletions::new(vector, rows, storage)?);
            }
        }

        let logged = added
            .iter()
            .zip(&rows)
            .map(|(file, rows)| file.logged(*rows))
            .collect();
        let encode = |batch| ipc::encode(batch).map_err(KernelError::generic);
        let partitions = partition_values(&partition, &added)?;
        let fields: Vec<Field> = stored.iter().map(|column| column.field.clone()).collect();
        let files = added
            .iter()
            .map(|file| storage.locate(&file.path, file.size));
        Ok(Self {
            schema: Arc::new(Schema::new(fields)),
            files: files.collect::<KernelResult<_>>()?,
            rows,
            facts: DeltaFacts {
                version: snapshot.version(),
                names: columns
                    .iter()
                    .map(|column| column.field.name().clone())
                    .collect(),
                partitions: encode(&partitions)?,
                bounds: encode(&bounds.0)?,
                mapping: Mapping::from_snapshot(&snapshot),
                deletions,
                logged,
            },
        })
    }
}

fn snapshot(engine: &DeltaEngine, version: Option<u64>) -> KernelResult<SnapshotRef> {
    let newest = || {
        Snapshot::builder_for(ROOT)
            .build(engine)
            .map_err(kernel_error)
    };
    let Some(version) = version else {
        return newest();
    };
    Snapshot::builder_for(ROOT)
        .at_version(version)
        .build(engine)
        .map_err(|error| {
            let error = without_backtrace(kernel_error(error));
            if matches!(
                error,
                KernelError::MissingVersion(_) | KernelError::EmptyLog
            ) && let Ok(newest) = newest()
            {
                let newest = newest.version();
                let reason = if version < newest {
                    "; a vacuum or another tool has cleaned it away"
                } else {
                    ""
                };
                return refusal(format!(
                    "its log has no version {version}{reason}; the newest is {newest}"
                ));
            }
            error
        })
}

/// Returns the files of a version, in the order in which they were written.
fn added_files(engine: &DeltaEngine, snapshot: &SnapshotRef) -> KernelResult<Vec<Added>> {
    let added = scan_log(engine, snapshot, StatsOptions::json_only())?;
    let has_checkpoint = snapshot.log_segment().checkpoint_version.is_some();
    if !has_checkpoint || added.iter().all(|file| file.stats.is_some()) {
        return Ok(added);
    }
    // A checkpoint may have them only as a struct. Asking for that always would parse all twice.
    scan_log(engine, snapshot, StatsOptions::all())
}

fn scan_log(
    engine: &DeltaEngine,
    snapshot: &SnapshotRef,
    statistics: StatsOptions,
) -> KernelResult<Vec<Added>> {
    let scan = snapshot
        .clone()
        .scan_builder()
        .with_stats(statistics)
        .without_row_transforms()
        .build()
        .map_err(kernel_error)?;
    let mut added: Vec<Added> = Vec::new();
    for batch in scan.scan_metadata(engine).map_err(kernel_error)? {
        // The kernel's visitor hides deletion vectors and statistics, but its rows have them.
        let lines = to_json_bytes(std::iter::once(Ok(batch.map_err(kernel_error)?.scan_files)))?;
        for file in serde_json::Deserializer::from_slice(&lines).into_iter() {
            added.push(file.map_err(KernelError::MalformedJson)?);
        }
    }
    added.sort_by(|one, other| {
        (one.modification_time, &one.path).cmp(&(other.modification_time, &other.path))
    });
    Ok(added)
}

/// Returns the values of the partition columns, with a row for each file.
fn partition_values(columns: &[&Column], added: &[Added]) -> KernelResult<RecordBatch> {
    let values = |column: &&Column| -> KernelResult<ArrayRef> {
        let (name, data_type) = (column.field.name(), column.field.data_type());
        let primitive = column.delta_type.as_primitive_opt();
        let primitive = primitive
            .ok_or_else(|| refusal(format!("it is partitioned by `{name}`, which is nested")))?;
        let parse = |file: &Added| {
            let text = file
                .file_constant_values
                .partition_values
                .get(&column.stored_name);
            // An empty text is null, whatever the type.
            primitive
                .parse_scalar(text.and_then(Option::as_deref).unwrap_or(""))?
                .to_array(1)
        };
        let each = added.iter().map(parse).collect::<KernelResult<Vec<_>>>()?;
        if each.is_empty() {
            return Ok(new_empty_array(data_type));
        }
        let all = concat(&each.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
        conform(&all, data_type, name).map_err(KernelError::generic)
    };
    let fields: Vec<Field> = columns.iter().map(|column| column.field.clone()).collect();
    Ok(RecordBatch::try_new_with_options(
        Arc::new(Schema::new(fields)),
        columns.iter().map(values).collect::<KernelResult<_>>()?,
        &RecordBatchOptions::new().with_row_count(Some(added.len())),
    )?)
}

/// Returns an error whose text [`explained`] passes on as it is.
fn refusal(detail: String) -> KernelError {
    KernelError::generic_err(detail)
}

/// Converts the kernel's error. One that came from a file keeps its type, so that a store that does
/// not answer is tried again.
fn explained(name: &str, error: KernelError) -> EngineError {
    let detail = match without_backtrace(error) {
        KernelError::GenericError { source } => match source.downcast::<EngineError>() {
            Ok(error) => return *error,
            Err(other) => other.to_string(),
        },
        KernelError::EmptyLog => "it is a Delta table without a commit".to_owned(),
        KernelError::Unsupported(what) => {
            format!("it is a Delta table that Vivat cannot read: {what}")
        }
        KernelError::Generic(what) => format!("its Delta log cannot be read: {what}"),
        other => format!("its Delta log cannot be read: {other}"),
    };
    no_table(name, detail.replace(ROOT, ""))
}
