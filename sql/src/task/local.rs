//! Reads tables in a client's own process, as the plan of a query would, but without a job.

use std::collections::BTreeMap;
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::catalog::TableProvider;
use futures_util::TryStreamExt;
use vivat_engine::{
    CancelFlag, EngineError, LocalFiles, StageSetting, Target, WholeFile, WholeInput,
};
use vivat_shared::job::{InputFormat, SPLIT_BYTES_DEFAULT};
use vivat_shared::reading::{Reading, TableFormat};

use super::runtime::TaskRuntime;
use super::{batches, planning};
use crate::dialect::syntax::SqlError;
use crate::plan::script::{Request, Script};
use crate::sink::convert::{query_sink, unwritten};
use crate::source::{Access, Extra, InspectedInput, Settings, Table, Versions};
use crate::tuning::{PlanContext, Tuning};

/// A column of a query, or a field of a struct.
#[derive(Debug, Clone)]
pub struct ColumnName {
    /// Its name.
    pub name: String,
    /// Its fields, if it is a struct.
    pub fields: Vec<Self>,
}

impl ColumnName {
    fn new(name: &str, data_type: &DataType) -> Self {
        let fields = match data_type {
            DataType::Struct(fields) => &fields[..],
            _ => &[],
        };
        Self {
            name: name.to_owned(),
            fields: fields
                .iter()
                .map(|field| Self::new(field.name(), field.data_type()))
                .collect(),
        }
    }
}

/// Returns the columns of a query's result. It reads only the first records of each file.
///
/// # Errors
///
/// A table cannot be read, or the query is wrong.
pub fn column_names(
    query: &str,
    tables: BTreeMap<String, Vec<WholeFile>>,
    format: InputFormat,
    reading: &Reading,
) -> Result<Vec<ColumnName>, EngineError> {
    with_runtime(format, reading, |runtime| {
        let script = Script::new(&Request::Sql(query.to_owned()), runtime.setting)?;
        let inspection = runtime.inspection(NonZeroUsize::MIN);
        let (mut sampled, mut versions) = (Vec::new(), Versions::default());
        for (name, files) in tables {
            let settings = script
                .settings(&name)
                .map_err(|problem| SqlError::new(&problem))?;
            let display = name.clone();
            let table = (name, WholeInput { display, files });
            let mut table = InspectedInput::new(table, settings, &mut versions, inspection)?;
            table.read(table.first_pass(), inspection)?;
            sampled.push(table);
        }

        let tuning = Tuning::new(PlanContext {
            input_bytes: 0,
            split_bytes: SPLIT_BYTES_DEFAULT,
            memory_bytes: 0,
            slots: 1,
            partitions: None,
            reasons: &[],
        });
        let inputs = planning::plan_inputs(&sampled, tuning, &Target::default(), 0)?;
        let logical = runtime
            .wait(script.logical(&inputs))?
            .map_err(|error| runtime.error(&error))?;
        let columns = logical
            .layout
            .names
            .iter()
            .zip(logical.plan.schema().fields());
        Ok(columns
            .map(|(name, field)| ColumnName::new(name, field.data_type()))
            .collect())
    })
}

/// Converts the JSON lines that a query has written to `csv` or `parquet`.
///
/// # Errors
///
/// The parts cannot be read, or the output cannot be written.
pub fn convert_json(
    parts: &[PathBuf],
    format: &str,
    out: impl Write + Send + 'static,
) -> Result<(), EngineError> {
    let mut files = Vec::new();
    for part in parts {
        let display = part.file_name().unwrap_or_default().to_string_lossy();
        files.push(WholeFile {
            file: LocalFiles::describe(part, &display)?,
            opener: Arc::new(LocalFiles),
            result: None,
        });
    }
    let reading = Reading {
        table: TableFormat::JsonLines,
        ..Reading::default()
    };
    with_runtime(InputFormat::Csv, &reading, |runtime| {
        let planned = batches::inspect(files, NonZeroUsize::MIN, runtime)?.planned()?;
        let access = Access {
            opener: Arc::new(LocalFiles),
            notes: Arc::default(),
        };
        let written = async {
            let table = Table::new(planned, Settings::default(), Extra::None, Arc::new(|_| 1))?;
            // Without a row, JSON has no columns. A table would have the column `line`.
            let schema = match table.files().next() {
                Some(_) => table.schema(),
                None => Arc::new(Schema::empty()),
            };
            let mut sink = query_sink(format, &schema, out)?;
            for number in 0..table.files().count() {
                let mut batches = table
                    .scan_file(number, &access)?
                    .execute(0, Arc::default())?;
                while let Some(batch) = batches.try_next().await? {
                    sink.write(&batch)?;
                }
            }
            sink.finish().map(drop)
        };
        runtime.wait(written)?.map_err(|error| {
            access
                .notes
                .behind(&error)
                .unwrap_or_else(|| unwritten(&error))
        })
    })
}

/// Runs `work` as an attempt of a job with these reading flags. It must not spill.
fn with_runtime<T: Send>(
    format: InputFormat,
    reading: &Reading,
    work: impl FnOnce(&TaskRuntime<'_>) -> Result<T, EngineError> + Send,
) -> Result<T, EngineError> {
    let (mut parameters, cancel) = (BTreeMap::new(), CancelFlag::default());
    reading.add_to(&mut parameters);
    let setting = StageSetting {
        format,
        parameters: &parameters,
        scratch: Path::new(""),
        memory_bytes: 0,
        skipped_max: 0,
        cancel: &cancel,
    };
    thread::scope(|scope| TaskRuntime::start(scope, (setting, ""), work)?.join())
}
