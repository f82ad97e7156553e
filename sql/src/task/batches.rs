//! Sends the files of a table to a command, each as a stream of Arrow's IPC format. All have the
//! columns and types that a query would see.

use std::collections::HashMap;
use std::io::Write;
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
    EngineError, FileTask, PlanTask, StageEnd, StageSetting, StageTask, TableFacts, TakeBytes,
    WholeFile, WholeInput,
};
use vivat_exec::{BatchReader, ReadBatches};
use vivat_shared::binary;
use vivat_shared::reading::Reading;

use crate::errors::failed;
use crate::source::Refusal;
use crate::source::{
    Access, Extra, InspectedInput, PlannedTable, Selection, Settings, Table, Versions, no_table,
};
use crate::task::runtime::TaskRuntime;
use crate::task::survey::{Surveyor, Unplanned};
use crate::types::map_field;

pub(crate) const READER: BatchReader = BatchReader { plan, survey, open };

/// Rows may hold images or whole documents.
const BATCH_ROWS: usize = 4_096;

fn settings(setting: StageSetting<'_>) -> Result<Settings, EngineError> {
    let reading = Reading::take_from(&mut setting.parameters.clone()).map_err(internal)?;
    Ok(Settings::new(setting.format, reading))
}

fn internal(error: impl std::fmt::Display) -> EngineError {
    failed(format!("a table cannot be read as batches: {error}"))
}

fn listed(files: Vec<WholeFile>, runtime: &TaskRuntime<'_>) -> Result<InspectedInput, EngineError> {
    let display = "the input".to_owned();
    InspectedInput::new(
        (display.clone(), WholeInput { display, files }),
        settings(runtime.setting)?,
        &mut Versions::default(),
        runtime.inspection(NonZeroUsize::MIN),
    )
}

/// Reads all of a table of text in this process, because no sample may decide on a type.
pub(super) fn inspect(
    files: Vec<WholeFile>,
    threads: NonZeroUsize,
    runtime: &TaskRuntime<'_>,
) -> Result<InspectedInput, EngineError> {
    let (mut table, inspection) = (listed(files, runtime)?, runtime.inspection(threads));
    table.read(table.first_pass(), inspection)?;
    let values = table.pass_over_values(&Selection::All, u64::MAX, inspection.cancel)?;
    table.read(values, inspection)?;
    Ok(table)
}

/// Does the same on all workers.
fn inspect_by_surveys(
    files: Vec<WholeFile>,
    task: &PlanTask<'_>,
    runtime: &TaskRuntime<'_>,
) -> Result<InspectedInput, Unplanned> {
    let (mut table, mut surveyor) = (listed(files, runtime)?, Surveyor::new(task, runtime)?);
    surveyor.sample(std::slice::from_mut(&mut table))?;
    surveyor.read_values(vec![(&mut table, Selection::All)])?;
    Ok(table)
}

/// Does the same without the faulty files. A survey would fail at the first of them.
fn inspect_sound_files(
    mut files: Vec<WholeFile>,
    threads: NonZeroUsize,
    runtime: &TaskRuntime<'_>,
) -> Result<InspectedInput, EngineError> {
    let mut has_sifted = false;
    // Each turn but the first leaves a file out, or is the last.
    loop {
        let inspected = inspect(files.clone(), threads, runtime);
        let Err(EngineError::BadInput { display, .. }) = &inspected else {
            return inspected;
        };
        if !std::mem::replace(&mut has_sifted, true) {
            files.retain(|file| inspect(vec![file.clone()], threads, runtime).is_ok());
        } else if files
            .extract_if(.., |whole| whole.file.display == *display)
            .count()
            == 0
        {
            return inspected;
        }
    }
}

fn survey(given: &StageTask<'_>, output: &mut dyn Write) -> Result<StageEnd, EngineError> {
    super::survey::run(given, |_| settings(given.setting), output)
}

fn plan(mut task: PlanTask<'_>, keeps_going: bool) -> Result<TableFacts, EngineError> {
    let files: Vec<WholeFile> = task
        .inputs
        .drain(..)
        .flat_map(|input| input.files)
        .collect();
    // No file of a log can be left out.
    let keeps_going = keeps_going && crate::delta::read::name_of(&files).is_none();
    let work = |runtime: &TaskRuntime<'_>| {
        if keeps_going {
            return facts(
                &inspect_sound_files(files, task.threads, runtime)?,
                task.setting,
            );
        }
        match inspect_by_surveys(files, &task, runtime) {
            Ok(table) => facts(&table, task.setting),
            Err(unplanned) => Ok(TableFacts {
                survey: Some(unplanned.into_survey()?),
                ..TableFacts::default()
            }),
        }
    };
    thread::scope(|scope| TaskRuntime::start(scope, (task.setting, ""), work)?.join())
}

fn facts(inspected: &InspectedInput, setting: StageSetting<'_>) -> Result<TableFacts, EngineError> {
    let planned = inspected.planned()?;
    let plan = postcard::to_vec(&(&planned, planned.samples())).map_err(internal)?;
    let table = table(&plan, setting)?;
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
        survey: None,
    })
}

fn table(plan: &[u8], setting: StageSetting<'_>) -> Result<Table, EngineError> {
    let (mut planned, rest) = binary::decode_prefix::<PlannedTable>(plan).map_err(internal)?;
    // A plan of release 0.3.0 has no samples.
    planned.set_samples(binary::decode(rest).unwrap_or_default());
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
