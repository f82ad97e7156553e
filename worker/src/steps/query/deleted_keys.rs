//! Finds the files in which the table of a merge remembers deleted keys.

use std::path::Path;

use vivat_engine::deleted_keys::{KeyFile, RememberedKeys, file_name};
use vivat_engine::{EngineError, LocalFiles};
use vivat_files::output::delta::Load;
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::delta::IMMUTABLE;
use vivat_shared::job::is_url;

use crate::attempt::{Attempt, Fault};
use crate::outputs::delta::table_place;

/// Returns `None` unless the job is a merge that has versions to compare.
pub(super) fn remembered_keys(
    attempt: &Attempt<'_>,
    load: &Load,
) -> Result<Option<RememberedKeys>, Fault> {
    let seen = load
        .deleted_keys()
        .map_err(|cause| attempt.unless_stopped(cause))?;
    let (Some(seen), Some(table)) = (seen, table_place(attempt.step, &attempt.spec.output)) else {
        return Ok(None);
    };
    let files = seen
        .list
        .files()
        .map(|file| Ok((file.id, locate(table, file)?)))
        .collect::<Result<_, EngineError>>()
        .map_err(|error| attempt.engine_fault(error))?;
    Ok(Some(RememberedKeys { seen, files }))
}

fn locate(table: (&str, &str), file: &KeyFile) -> Result<InputFile, EngineError> {
    let name = file_name(file.id);
    let [path, display] =
        <[&str; 2]>::from(table).map(|folder| format!("{}/{name}", folder.trim_end_matches('/')));
    if !is_url(&path) {
        return LocalFiles::describe(Path::new(&path), &display);
    }
    Ok(InputFile {
        path,
        display,
        bytes: file.bytes,
        origin: InputOrigin::Remote {
            version: IMMUTABLE.to_owned(),
        },
        header: Vec::new(),
        sample: None,
    })
}
