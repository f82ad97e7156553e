//! Makes a dataset of files with names of their own, in a second stage.
//!
//! A part of the first stage holds files, then their journal, then the journal's length. The tasks
//! of the second stage copy the files that count, in order. Its last task writes their list.

use std::io::{self, Write};
use std::sync::Arc;

use vivat_client::data::encode_result;
use vivat_engine::{EngineError, InputOpener, ReduceReport, TakeBytes, read_stored};
use vivat_files::output::{Layout, Manifest, PartWriter};
use vivat_files::results::{Journal, Source};
use vivat_shared::attempt::{Counters, InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::DatasetFile;
use vivat_shared::details::Details;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::OutputLocation;
use vivat_shared::stage::{StageInput, StageSpec};

use super::unreadable;
use crate::held::Grant;
use crate::runner::output::owner;
use crate::runner::{Fault, Runner};

/// Each task reads all journals, so more would not be faster.
const COPY_TASKS_MAX: u32 = 16;
const LENGTH_BYTES: u64 = 8;
const DISPLAY: &str = "results of the first stage";

pub(super) fn stage(slots: u32) -> StageSpec {
    StageSpec {
        tasks_max: slots.clamp(1, COPY_TASKS_MAX) + 1,
        inputs: vec![StageInput {
            stage: 0,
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

impl Runner {
    pub(super) fn assemble_dataset(
        &self,
        mut part: PartWriter<'_>,
        grant: &Arc<Grant>,
        parts: DatasetId,
        tasks: u32,
    ) -> Result<Result<ReduceReport, EngineError>, Fault> {
        let journal = self.read_journals(grant, parts)?;
        if journal.has_only_failures() && self.replaces_dataset_files(grant)? {
            let place = grant.spec.output.display(grant.attempt.job());
            return Err(FailureCause::all_inputs_failed(&place).into());
        }
        let (task, copiers) = (grant.attempt.task.index, tasks - 1);
        let written = match task < copiers {
            true => copy_share(
                &mut part,
                &journal,
                (task, copiers),
                self.opener(grant).as_ref(),
            ),
            false => write_list(&mut part, journal, grant)
                .map_err(|source| EngineError::Output { source }),
        };
        match written {
            Ok(()) => Ok(Ok(ReduceReport {
                output: part.sums,
                counters: Counters::new(),
                details: Details::default(),
            })),
            Err(error @ EngineError::Output { .. }) => Ok(Err(error)),
            Err(error) => Err(self.stage_fault(grant, error)),
        }
    }

    /// Returns true if the job's result would replace a dataset that has files.
    pub(super) fn replaces_dataset_files(&self, grant: &Grant) -> Result<bool, Fault> {
        let OutputLocation::Dataset { name: Some(name) } = &grant.spec.output else {
            return Ok(false);
        };
        let asking = vivat_files::datasets::has_files(&self.leader, name);
        Ok(self
            .blocks
            .wait(asking, &grant.stopped)
            .ok_or(Fault::Stopped)??)
    }

    fn read_journals(&self, grant: &Arc<Grant>, dataset: DatasetId) -> Result<Journal, Fault> {
        let opener = self.opener(grant);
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
                .map_err(|error| self.stage_fault(grant, error))
        };
        let (mut all, mut start) = (Journal::default(), 0);
        for part in opener.parts(dataset, DISPLAY)? {
            let end = start + part.bytes;
            let length = before(end, LENGTH_BYTES)?
                .as_slice()
                .try_into()
                .map_err(unreadable)?;
            let json = before(end.saturating_sub(LENGTH_BYTES), u64::from_le_bytes(length))?;
            let mut journal: Journal = serde_json::from_slice(&json).map_err(unreadable)?;
            for file in journal.inputs.iter_mut().flat_map(|it| &mut it.files) {
                if let Some(Source::Part(offset)) = file.at {
                    file.at = Some(Source::Dataset(dataset, start + offset));
                }
            }
            all.inputs.extend(journal.inputs);
            start = end;
        }
        all.settle()?;
        Ok(all)
    }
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
    let share = journal.files().map(|it| it.bytes).sum::<u64>() / u64::from(tasks) + 1;
    let (mut runs, mut before) = (Vec::<Run>::new(), 0);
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

fn write_list(part: &mut PartWriter<'_>, mut journal: Journal, grant: &Grant) -> io::Result<()> {
    let files = journal.files().map(|it| DatasetFile {
        name: it.name.clone(),
        bytes: it.bytes,
        crc32c: it.crc32c,
    });
    let files: Vec<_> = files.collect();
    journal.files_mut().for_each(|file| file.at = None);
    let manifest = Manifest::new(owner(grant), &Layout::Files, journal, Some(&grant.spec));
    part.sums.records = files.len() as u64;
    part.write_all(&encode_result(&files, manifest.to_json()))
}
