//! Gives a program with stages the files of its step, wherever they are stored.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use vivat_engine::{
    InputError, InputOpener, InputReader, LocalFiles, ResultKind, WholeFile, WholeInput,
    table_format_of,
};
use vivat_files::remote::{ReadAhead, Stores, Waiting};
use vivat_files::rules::Rules;
use vivat_files::source::{Parts, RemoteOpener, history, list_remote, part_of};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::runs_commands;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{InputFormat, InputPattern, is_url};
use vivat_shared::reading::Reading;

use super::inputs::Listed;
use super::side::of_reader;
use super::work::{fault_of, step};
use super::{Fault, Runner};
use crate::blocks::Blocks;
use crate::datasets::{BlockList, BlockLists, DatasetOpener};
use crate::held::Grant;

/// The part of a slot's memory for objects that are fetched ahead, and the most that is of use.
const READ_AHEAD_PART: u64 = 8;
const READ_AHEAD_BYTES_MAX: u64 = 96 << 20;

/// Opens the files of one attempt. It borrows nothing, so that other threads can use it.
#[derive(Debug)]
pub(super) struct Opener {
    grant: Arc<Grant>,
    rules: Arc<Rules>,
    blocks: Blocks,
    stores: Arc<Stores>,
    waiting: Waiting,
    ahead: Arc<ReadAhead>,
    lists: Arc<BlockLists>,
    has_opened: AtomicBool,
}

impl Opener {
    fn remote(&self) -> RemoteOpener<'_> {
        RemoteOpener {
            stores: &self.stores,
            waiting: self.waiting.clone(),
            ahead: Some(self.ahead.clone()),
        }
    }

    /// Returns the parts of an earlier stage or step that are not empty.
    pub(super) fn parts(&self, dataset: DatasetId, display: &str) -> Result<Vec<InputFile>, Fault> {
        let list = self.list(dataset, &(0..u64::MAX), display);
        Ok(list
            .map_err(|error| of_reader(display, error))?
            .parts(display))
    }

    /// Returns the blocks of a dataset that the attempt reads. If their holders are away, the
    /// attempt gives up its slot.
    pub(super) fn list(
        &self,
        dataset: DatasetId,
        needed: &Range<u64>,
        display: &str,
    ) -> Result<Arc<BlockList>, InputError> {
        let key = (self.grant.attempt.job(), dataset);
        loop {
            let listing = self.lists.get(key, needed, display);
            let listed = self.blocks.wait(listing, &self.grant.stopped);
            match listed.ok_or(InputError::Stopped)? {
                Ok(Some(list)) => return Ok(list),
                Ok(None) if self.has_run_commands() => {}
                Ok(None) => {
                    self.grant.give_way();
                    return Err(InputError::Stopped);
                }
                Err(FailureCause::InputUnreachable { detail, .. }) => {
                    return Err(InputError::Unreachable { detail });
                }
                Err(other) => return Err(InputError::Io(std::io::Error::other(other))),
            }
        }
    }

    /// Returns true if another attempt might repeat commands that this one has finished.
    fn has_run_commands(&self) -> bool {
        self.has_opened.load(Ordering::Relaxed)
            && !self.grant.attempt.task.kind.is_control()
            && step(&self.grant).is_ok_and(runs_commands)
    }
}

impl InputOpener for Opener {
    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        self.remote().announce(reads);
    }

    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let reader = match file.origin {
            InputOrigin::FileSystem { .. } => {
                // A link may lead elsewhere than it did when the files were listed.
                let allowed = self.rules.file(Path::new(&file.path), &file.display);
                allowed.map_err(|cause| InputError::Io(std::io::Error::other(cause)))?;
                LocalFiles.open(file)
            }
            InputOrigin::Remote { .. } => self.remote().open(file),
            InputOrigin::Dataset { dataset, start } => {
                let range = start..start.saturating_add(file.bytes);
                let list = self.list(dataset, &range, &file.display)?;
                let (located, start) = list.spanning(&range);
                let opener = DatasetOpener {
                    blocks: &self.blocks,
                    located,
                    start,
                    tickets: &self.grant.tickets,
                    stopped: &self.grant.stopped,
                    served: Arc::default(),
                };
                opener.open(file)
            }
        };
        self.has_opened.store(true, Ordering::Relaxed);
        reader
    }
}

impl Runner {
    fn read_ahead(&self, grant: &Grant) -> Arc<ReadAhead> {
        let mut shared = grant.read_ahead.lock();
        shared.upgrade().unwrap_or_else(|| {
            let bytes_max =
                (self.slot_memory_bytes as u64 / READ_AHEAD_PART).min(READ_AHEAD_BYTES_MAX);
            let ahead = Arc::new(ReadAhead::new(self.waiting(grant), bytes_max));
            *shared = Arc::downgrade(&ahead);
            ahead
        })
    }

    pub(super) fn remote_opener(&self, grant: &Grant) -> RemoteOpener<'_> {
        RemoteOpener {
            stores: &self.stores,
            waiting: self.waiting(grant),
            ahead: Some(self.read_ahead(grant)),
        }
    }

    pub(super) fn opener(&self, grant: &Arc<Grant>) -> Arc<Opener> {
        Arc::new(Opener {
            grant: Arc::clone(grant),
            rules: Arc::clone(&self.rules),
            blocks: self.blocks.clone(),
            stores: Arc::clone(&self.stores),
            waiting: self.waiting(grant),
            ahead: self.read_ahead(grant),
            lists: Arc::clone(&self.block_lists),
            has_opened: AtomicBool::new(false),
        })
    }

    /// Returns the files of an input with what is known of their headers.
    pub(super) fn whole_input(
        &self,
        grant: &Arc<Grant>,
        input: Listed,
    ) -> Result<WholeInput, Fault> {
        let is_put_as_csv = input.files.iter().all(|planned| planned.blocks.end_csv);
        let mut files: Vec<_> = input.files.into_iter().map(|it| it.file).collect();
        let opener = self.opener(grant);
        let is_table = step(grant)?.format(grant.spec.format) == InputFormat::Csv;
        let is_table = is_table && input.pattern.is_none();
        let mut whole = Vec::new();
        let result_of = |file: &InputFile| part_of(&file.path).map(|(folder, _)| folder.to_owned());
        for files in files.chunk_by_mut(|one, next| result_of(one) == result_of(next)) {
            let result = match result_of(&files[0]) {
                Some(_) => self.complete_parts(grant, files, opener.as_ref(), is_table)?,
                None => None,
            };
            whole.extend(files.iter().map(|file| WholeFile {
                file: file.clone(),
                opener: opener.clone(),
                result,
            }));
        }
        // A table with one column looks like lines, but its dataset knows better.
        for file in whole
            .iter_mut()
            .filter(|file| is_put_as_csv && file.result.is_none())
        {
            if matches!(file.format(&Reading::default()), Ok(None)) {
                file.result = Some(ResultKind::Table);
            }
        }
        Ok(WholeInput {
            display: input.display,
            files: whole,
        })
    }

    /// Finds the kind of a job's result, and gives the later parts of a table their header.
    fn complete_parts(
        &self,
        grant: &Grant,
        parts: &mut [InputFile],
        opener: &dyn InputOpener,
        is_table: bool,
    ) -> Result<Option<ResultKind>, Fault> {
        let failed = |error| fault_of(grant, error);
        let Some(first) = parts.iter().find(|part| part.bytes > 0) else {
            return Ok(None);
        };
        let kind = match is_table {
            true => ResultKind::Table,
            false if table_format_of(first, opener).map_err(failed)?.is_some() => return Ok(None),
            false => ResultKind::detect(parts.iter(), opener).map_err(failed)?,
        };
        if kind == ResultKind::Table {
            let mut headers = Parts::within(&self.rules);
            let reading = Reading {
                delimiter: ",".parse().ok(),
                ..Reading::default()
            };
            for part in parts.iter_mut().filter(|part| part.bytes > 0) {
                headers.complete(part, opener, &reading)?;
            }
        }
        Ok(Some(kind))
    }

    pub(super) fn refuse_history(
        &self,
        grant: &Grant,
        pattern: &InputPattern,
        files: &[InputFile],
    ) -> Result<(), FailureCause> {
        let exists = |folder: &str| {
            if !is_url(folder) {
                let folder = Path::new(folder);
                return self.rules.file(folder, &pattern.display).is_ok() && folder.is_dir();
            }
            let below = InputPattern {
                path: format!("{folder}/*.json"),
                ..pattern.clone()
            };
            list_remote(&self.stores, &below, &self.waiting(grant)).is_ok()
        };
        history::refuse(pattern, files, &exists)
    }
}
