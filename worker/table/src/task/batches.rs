//! Sends the files of a table to a command, each as a stream of Arrow's IPC format. All have the
//! columns and types that a query would see.

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, mpsc};
use std::thread;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::prelude::SessionConfig;
use futures_util::TryStreamExt;
use vivat_engine::{
    EngineError, FileTask, PlanTask, StageSetting, TableFacts, TakeBytes, WholeFile, WholeInput,
};
use vivat_exec::{BatchReader, ReadBatches};
use vivat_shared::reading::Reading;

use crate::errors::failed;
use crate::source::Refusal;
use crate::source::{
    Access, Extra, InspectedInput, Inspection, PlannedTable, Settings, Table, Versions, no_table,
};
use crate::task::runtime::TaskRuntime;
use crate::types::map_field;

pub(crate) const READER: BatchReader = BatchReader { plan, open };

/// Rows may hold images or whole documents.
const BATCH_ROWS: usize = 4_096;

fn settings(setting: StageSetting<'_>) -> Result<Settings, EngineError> {
    let reading = Reading::take_from(&mut setting.parameters.clone()).map_err(internal)?;
    Ok(Settings::new(setting.format, reading))
}

fn internal(error: impl std::fmt::Display) -> EngineError {
    failed(format!("a table cannot be read as batches: {error}"))
}

/// Reads all of a table of text, because no sample may decide on a type.
pub(super) fn inspect(
    files: Vec<WholeFile>,
    threads: NonZeroUsize,
    runtime: &TaskRuntime<'_>,
) -> Result<InspectedInput, EngineError> {
    let inspection = Inspection {
        runtime: &runtime.tokio,
        threads,
        cancel: runtime.setting.cancel,
    };
    let display = "the input".to_owned();
    let mut inspected = InspectedInput::sample(
        (display.clone(), WholeInput { display, files }),
        settings(runtime.setting)?,
        &mut Versions::default(),
        inspection,
    )?;
    inspected.complete(inspection)?;
    Ok(inspected)
}

fn plan(task: PlanTask<'_>, keeps_going: bool) -> Result<TableFacts, EngineError> {
    let mut files: Vec<WholeFile> = task
        .inputs
        .into_iter()
        .flat_map(|input| input.files)
        .collect();
    // No file of a log can be left out.
    let keeps_going = keeps_going && crate::delta::read::name_of(&files).is_none();
    let work = |runtime: &TaskRuntime<'_>| {
        let mut has_sifted = false;
        // Each turn but the first leaves a file out, or is the last.
        loop {
            let inspected = inspect(files.clone(), task.threads, runtime);
            let (Err(EngineError::BadInput { display, .. }), true) = (&inspected, keeps_going)
            else {
                return inspected;
            };
            if !std::mem::replace(&mut has_sifted, true) {
                files.retain(|file| inspect(vec![file.clone()], task.threads, runtime).is_ok());
            } else if files
                .extract_if(.., |whole| whole.file.display == *display)
                .count()
                == 0
            {
                return inspected;
            }
        }
    };
    let planned =
        thread::scope(|scope| TaskRuntime::start(scope, (task.setting, ""), work)?.join())?
            .planned()?;
    let plan = postcard::to_stdvec(&(&planned, planned.samples())).map_err(internal)?;
    let table = table(&plan, task.setting)?;
    let columns = table
        .columns()
        .iter()
        .map(|field| format!("{} {};", field.name(), field.data_type()));
    Ok(TableFacts {
        columns: columns
            .chain(planned.delta().map(|facts| facts.fingerprint().to_string()))
            .collect(),
        files: planned.delta().map(|_| planned.files().cloned().collect()),
        plan,
    })
}

fn table(plan: &[u8], setting: StageSetting<'_>) -> Result<Table, EngineError> {
    let (mut planned, rest) = postcard::take_from_bytes::<PlannedTable>(plan).map_err(internal)?;
    // A plan of release 0.3.0 has no samples.
    planned.set_samples(postcard::from_bytes(rest).unwrap_or_default());
    Table::new(planned, settings(setting)?, Extra::None, Arc::new(|_| 1)).map_err(internal)
}

fn open(plan: &[u8], setting: StageSetting<'_>) -> Result<ReadBatches, EngineError> {
    let table = table(plan, setting)?;
    let numbers: HashMap<String, usize> = table.files().map(str::to_owned).zip(0..).collect();
    Ok(Arc::new(move |task, take| {
        read(
            &table,
            numbers.get(&task.file.file.display).copied(),
            task,
            take,
        )
    }))
}

fn read(
    table: &Table,
    number: Option<usize>,
    task: &FileTask<'_>,
    take: &mut TakeBytes<'_>,
) -> Result<(), EngineError> {
    let ((sender, pieces), file) = (mpsc::sync_channel(1), task.file);
    let work = move |runtime: &TaskRuntime<'_>| {
        if number.is_none() && file.file.bytes > 0 {
            // The plan has left it out. This finds the reason again.
            inspect(vec![file.clone()], NonZeroUsize::MIN, runtime)?;
            return Err(no_table(
                &file.file.display,
                "it does not fit the other files of the table".to_owned(),
            ));
        }
        let access = Access {
            opener: file.opener.clone(),
            notes: Arc::default(),
        };
        runtime
            .wait(send(table, number, &access, &sender))?
            .map_err(|error| {
                access
                    .notes
                    .behind(&error)
                    .or_else(|| Refusal::behind(&error, None))
                    .unwrap_or_else(|| no_table(&file.file.display, error.to_string()))
            })
    };
    thread::scope(|scope| {
        let running = TaskRuntime::start(scope, (task.setting, ""), work)?;
        // The receiver must be gone before the join, or a reader that still sends would never end.
        let taken = pieces.into_iter().try_for_each(|piece| take(&piece));
        taken.and(running.join())
    })
}

async fn send(
    table: &Table,
    number: Option<usize>,
    access: &Access,
    sender: &mpsc::SyncSender<Vec<u8>>,
) -> Result<()> {
    let schema = Arc::new(Schema::new(
        table
            .columns()
            .iter()
            .map(without_views)
            .collect::<Vec<_>>(),
    ));
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    let send = |bytes: &mut Vec<u8>| {
        sender
            .send(std::mem::take(bytes))
            .map_err(std::io::Error::other)
    };
    if let Some(number) = number {
        let config = SessionConfig::new().with_batch_size(BATCH_ROWS);
        let context = Arc::new(TaskContext::default().with_session_config(config));
        let mut batches = table.scan_file(number, access)?.execute(0, context)?;
        while let Some(batch) = batches.try_next().await? {
            let columns = batch
                .columns()
                .iter()
                .zip(schema.fields())
                .map(|(column, field)| cast(column, field.data_type()));
            writer.write(&RecordBatch::try_new(
                schema.clone(),
                columns.collect::<Result<_, _>>()?,
            )?)?;
            send(writer.get_mut())?;
        }
    }
    writer.finish()?;
    Ok(send(writer.get_mut())?)
}

/// Most functions of pyarrow and pandas do not take views.
fn without_views(field: &FieldRef) -> FieldRef {
    Arc::new(map_field(
        field,
        "",
        &mut |_, leaf| match leaf.data_type() {
            DataType::Utf8View => leaf.with_data_type(DataType::Utf8),
            DataType::BinaryView => leaf.with_data_type(DataType::Binary),
            _ => leaf,
        },
    ))
}
