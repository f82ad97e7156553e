//! Makes a dataset of files with names of their own, in a second stage.
//!
//! A part of the first stage holds files, then their journal, then the journal's length. The tasks
//! of the second stage copy the files that count, in order. Its last task writes their list.

use std::io::{self, Write};

use vivat_client::data::encode_result;
use vivat_engine::{EngineError, InputOpener, PartReport, TakeBytes, read_stored};
use vivat_files::output::{Layout, Manifest, PartWriter};
use vivat_files::results::{Journal, Source};
use vivat_shared::attempt::{Counters, InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::DatasetFile;
use vivat_shared::details::Details;
use vivat_shared::ids::DatasetId;
use vivat_shared::stage::{StageInput, StageSpec};

use super::{MAIN_STAGE, invalid_item_list};
use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, Fault};
use crate::outputs::dataset::replaces_dataset_files;
use crate::outputs::output_owner;
use crate::outputs::part::StagedPart;
use crate::steps::stages::{stage_fault, task_fault};

/// Each task reads all journals, so more would not be faster.
const COPY_TASKS_MAX: u32 = 16;
const LENGTH_BYTES: u64 = 8;
const DISPLAY: &str = "results of the first stage";

/// Returns the second stage.
pub(super) fn copy_stage(slots: u32) -> StageSpec {
    StageSpec {
        tasks_max: slots.clamp(1, COPY_TASKS_MAX) + 1,
        inputs: vec![StageInput {
            stage: MAIN_STAGE,
            is_whole: true,
        }],
        merging: None,
    }
}

pub(super) fn append_journal(part: &mut PartWriter<'_>, journal: &Journal) -> io::Result<()> {
    let json = journal.encode();
    part.write_all(&json)?;
    part.write_all(&(json.len() as u64).to_le_bytes())
}

/// Runs one of the `tasks` of the second stage. `results` has the parts of the first.
pub(super) fn assemble_dataset(
    attempt: &Attempt<'_>,
    results: DatasetId,
    tasks: u32,
    part: &mut StagedPart<'_>,
) -> Result<PartReport, Fault> {
    let journal = read_journals(attempt, results)?;
    if journal.has_only_failures() && replaces_dataset_files(attempt)? {
        let place = attempt.spec.output.display(attempt.id.job());
        return Err(FailureCause::all_inputs_failed(&place).into());
    }
    // Only a job without results needs to ask the leader.
    if journal.check_results(Some(attempt.spec), true).is_err() {
        journal.check_results(Some(attempt.spec), replaces_dataset_files(attempt)?)?;
    }

    let task = attempt.id.task.index;
    let copiers = tasks - 1;
    let mut writer = PartWriter::new(part);
    let written = if task < copiers {
        copy_share(
            &mut writer,
            &journal,
            (task, copiers),
            Opener::new(attempt).as_ref(),
        )
    } else {
        write_list(&mut writer, journal, attempt).map_err(|source| EngineError::Output { source })
    };
    let output = writer.sums;
    written.map_err(|error| task_fault(attempt, part, error))?;
    Ok(PartReport {
        output,
        counters: Counters::new(),
        details: Details::default(),
    })
}

fn read_journals(attempt: &Attempt<'_>, dataset: DatasetId) -> Result<Journal, Fault> {
    let opener = Opener::new(attempt);
    let before = |end: u64, bytes: u64| {
        let mut all = Vec::new();
        let run = Run {
            dataset,
            start: end.saturating_sub(bytes),
            bytes,
        };
        let read = run.read(opener.as_ref(), &mut |bytes| {
            all.extend_from_slice(bytes);
            Ok(())
        });
        read.map(|()| all)
            .map_err(|error| stage_fault(attempt, error))
    };
    let mut all = Journal::default();
    let mut start = 0;
    for part in opener.parts(dataset, DISPLAY)? {
        let end = start + part.bytes;
        let length = before(end, LENGTH_BYTES)?
            .as_slice()
            .try_into()
            .map_err(invalid_item_list)?;
        let json = before(end.saturating_sub(LENGTH_BYTES), u64::from_le_bytes(length))?;
        let mut journal: Journal = serde_json::from_slice(&json).map_err(invalid_item_list)?;
        for file in journal
            .inputs
            .iter_mut()
            .flat_map(|record| &mut record.files)
        {
            if let Some(Source::Part(offset)) = file.at {
                file.at = Some(Source::Dataset(dataset, start + offset));
            }
        }
        all.append(journal);
        start = end;
    }
    all.settle()?;
    Ok(all)
}

/// Bytes that follow one another in a dataset.
struct Run {
    dataset: DatasetId,
    start: u64,
    bytes: u64,
}

impl Run {
    fn read(&self, opener: &dyn InputOpener, take: &mut TakeBytes<'_>) -> Result<(), EngineError> {
        let Self {
            dataset,
            start,
            bytes,
        } = *self;
        let origin = InputOrigin::Dataset { dataset, start };
        let file = InputFile {
            path: String::new(),
            display: DISPLAY.to_owned(),
            bytes,
            origin,
            header: Vec::new(),
            sample: None,
        };
        read_stored(&file, opener, take)
    }
}

/// Copies the files that begin in this task's share of all bytes.
fn copy_share(
    part: &mut PartWriter<'_>,
    journal: &Journal,
    (task, tasks): (u32, u32),
    opener: &dyn InputOpener,
) -> Result<(), EngineError> {
    let share = journal.files().map(|file| file.bytes).sum::<u64>() / u64::from(tasks) + 1;
    let mut runs = Vec::<Run>::new();
    let mut before = 0;
    for file in journal.files().filter(|file| file.bytes > 0) {
        if let Some(Source::Dataset(dataset, start)) = file.at
            && before / share == u64::from(task)
        {
            match runs.last_mut() {
                Some(run) if (run.dataset, run.start + run.bytes) == (dataset, start) => {
                    run.bytes += file.bytes
                }
                Some(_) | None => runs.push(Run {
                    dataset,
                    start,
                    bytes: file.bytes,
                }),
            }
        }
        before += file.bytes;
    }
    let mut write = |bytes: &[u8]| {
        part.write_all(bytes)
            .map_err(|source| EngineError::Output { source })
    };
    runs.iter().try_for_each(|run| run.read(opener, &mut write))
}

fn write_list(
    part: &mut PartWriter<'_>,
    mut journal: Journal,
    attempt: &Attempt<'_>,
) -> io::Result<()> {
    let files: Vec<_> = journal
        .files()
        .map(|file| DatasetFile {
            name: file.name.clone(),
            bytes: file.bytes,
            crc32c: file.crc32c,
        })
        .collect();
    journal.files_mut().for_each(|file| file.at = None);
    let manifest = Manifest::new(
        output_owner(attempt.grant),
        &Layout::Files,
        journal,
        Some(attempt.spec),
    );
    part.sums.records = files.len() as u64;
    part.write_all(&encode_result(&files, manifest.to_json()))
}
