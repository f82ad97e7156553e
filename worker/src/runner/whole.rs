//! Gives a program with stages the files of its step, wherever they are stored.

use std::sync::Arc;

use vivat_engine::{InputOpener, ResultKind, WholeFile, WholeInput, table_format_of};
use vivat_files::source::{Parts, part_of};
use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use super::inputs::Listed;
use super::work::{fault_of, step};
use super::{Fault, Runner};
use crate::held::Grant;

impl Runner {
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
}
