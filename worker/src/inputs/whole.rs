//! Gives a program with stages the files of its step, wherever they are stored.

use vivat_engine::{InputOpener, ResultKind, WholeFile, WholeInput, table_format_of};
use vivat_files::source::{Parts, part_of};
use vivat_shared::attempt::InputFile;
use vivat_shared::job::InputFormat;
use vivat_shared::reading::Reading;

use super::listing::Listed;
use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, Fault};

/// Returns the files of an input with what is known of their headers.
pub(crate) fn whole_input(attempt: &Attempt<'_>, input: Listed) -> Result<WholeInput, Fault> {
    let is_put_as_csv = input.files.iter().all(|planned| planned.blocks.end_csv);
    let mut files: Vec<_> = input
        .files
        .into_iter()
        .map(|planned| planned.file)
        .collect();
    let opener = Opener::new(attempt);
    let is_table =
        attempt.step.format(attempt.spec.format) == InputFormat::Csv && input.pattern.is_none();
    let mut whole = Vec::new();
    let result_of = |file: &InputFile| part_of(&file.path).map(|(folder, _)| folder.to_owned());
    for files in files.chunk_by_mut(|one, next| result_of(one) == result_of(next)) {
        let result = match result_of(&files[0]) {
            Some(_) => complete_parts(attempt, files, opener.as_ref(), is_table)?,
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
    attempt: &Attempt<'_>,
    parts: &mut [InputFile],
    opener: &dyn InputOpener,
    is_table: bool,
) -> Result<Option<ResultKind>, Fault> {
    let failed = |error| attempt.engine_fault(error);
    let Some(first) = parts.iter().find(|part| part.bytes > 0) else {
        return Ok(None);
    };
    let kind = if is_table {
        ResultKind::Table
    } else if table_format_of(first, opener).map_err(failed)?.is_some() {
        return Ok(None);
    } else {
        ResultKind::detect(parts.iter(), opener).map_err(failed)?
    };
    if kind == ResultKind::Table {
        let mut headers = Parts::within(attempt.rules());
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
