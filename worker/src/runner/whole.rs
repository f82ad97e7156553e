//! Gives a program that has no maps the files of its step, wherever they are stored.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use vivat_engine::{
    InputError, InputOpener, InputReader, LocalFiles, ResultKind, WholeFile, WholeInput,
    table_format_of,
};
use vivat_shared::attempt::{InputFile, InputOrigin, Work};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputFormat, InputPattern, StepInput, is_url};
use vivat_shared::reading::Reading;

use super::inputs::Listed;
use super::rounds::format_of;
use super::work::{fault_of, step};
use super::{Fault, Runner};
use crate::blocks::Blocks;
use crate::datasets::{DatasetOpener, FileBlocks};
use crate::held::Grant;
use crate::remote::{Stores, Waiting};
use crate::rules::Rules;
use crate::source::{Parts, RemoteOpener, history, list_remote, part_of};

/// Opens the files of one input. It borrows nothing, so that other threads can use it.
#[derive(Debug)]
struct Opener {
    grant: Arc<Grant>,
    rules: Arc<Rules>,
    blocks: Blocks,
    stores: Arc<Stores>,
    waiting: Waiting,
    /// The blocks of the files that are in a dataset, by path.
    located: HashMap<String, FileBlocks>,
}

impl InputOpener for Opener {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        match file.origin {
            InputOrigin::FileSystem { .. } => {
                // A link may lead elsewhere than it did when the files were listed.
                let allowed = self.rules.file(Path::new(&file.path), &file.display);
                allowed.map_err(|cause| InputError::Io(std::io::Error::other(cause)))?;
                LocalFiles.open(file)
            }
            InputOrigin::Remote { .. } => {
                let (stores, waiting) = (&self.stores, self.waiting.clone());
                RemoteOpener { stores, waiting }.open(file)
            }
            InputOrigin::Dataset { .. } => {
                let blocks = self.located.get(&file.path);
                let opener = DatasetOpener {
                    blocks: &self.blocks,
                    located: blocks.map_or(&[], |blocks| &blocks.located),
                    start: blocks.map_or(0, |blocks| blocks.start),
                    tickets: &self.grant.tickets,
                    stopped: &self.grant.stopped,
                    served: Arc::default(),
                };
                opener.open(file)
            }
        }
    }
}

impl Runner {
    /// Lists the inputs of a reduce's step.
    pub(super) fn whole_inputs(&self, grant: &Arc<Grant>) -> Result<Vec<WholeInput>, Fault> {
        let step = step(grant)?;
        let internal = |detail: &str| {
            let detail = detail.to_owned();
            Err(FailureCause::Internal { detail }.into())
        };
        let (Work::Reduce { reads, .. }, 1) = (&grant.work, step.reducers) else {
            return internal("a step without maps must have one reducer");
        };
        let listed = match (step.input, reads.previous) {
            (StepInput::Job, _) => self.each_input(grant, step, &reads.of_job)?,
            (StepInput::Step(_), Some(written)) => vec![self.earlier_output(grant, written)?],
            (StepInput::Step(_), None) => {
                return internal("the earlier step came without an id: upgrade the masters");
            }
        };
        let inputs = listed.into_iter();
        inputs.map(|input| self.whole_input(grant, input)).collect()
    }

    fn whole_input(&self, grant: &Arc<Grant>, input: Listed) -> Result<WholeInput, Fault> {
        let (mut files, mut located) = (Vec::new(), HashMap::new());
        for planned in input.files {
            if !planned.blocks.located.is_empty() {
                located.insert(planned.file.path.clone(), planned.blocks);
            }
            files.push(planned.file);
        }
        if let Some(pattern) = &input.pattern {
            self.refuse_history(grant, pattern, &files)?;
        }
        let opener = Arc::new(Opener {
            grant: Arc::clone(grant),
            rules: Arc::clone(&self.rules),
            blocks: self.blocks.clone(),
            stores: Arc::clone(&self.stores),
            waiting: self.waiting(grant),
            located,
        });
        let is_table = format_of(&grant.spec, step(grant)?) == InputFormat::Csv;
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
            false => ResultKind::of(parts.iter(), opener).map_err(failed)?,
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

    fn refuse_history(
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
