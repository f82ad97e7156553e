//! Chooses enough files of a table for a client to find its columns.

use std::sync::Arc;

use vivat_client::LeaderClient;
use vivat_client::data::DatasetView;
use vivat_engine::{InputOpener, WholeFile};
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::SCHEME;
use vivat_shared::job::{InputPattern, is_url};

use super::dataset::DatasetOpener;
use super::delta::{ClientOpener, client_log};
use super::list::list;
use super::{list_remote, part_of, waiting};
use crate::datasets::{self, PlannedFile};
use crate::remote::{Downloads, Purpose, Stores, off_runtime};

const FILES_MAX: usize = 8;

/// Returns the log of a Delta table, or else the first files at a path or URL.
///
/// # Errors
///
/// Returns the cause with which a job would fail.
pub async fn sample_files(pattern: InputPattern) -> Result<Vec<WholeFile>, FailureCause> {
    let waiting = waiting();
    off_runtime(move || {
        if let Some(log) = client_log(&pattern, waiting.clone())? {
            return Ok(log);
        }
        let downloads = Downloads::for_client(Purpose::Sample);
        let stores = Arc::new(Stores::for_client().with_downloads(downloads));
        let files = if is_url(&pattern.path) {
            list_remote(&stores, &pattern, &waiting)?
        } else {
            let found = list(&[pattern])?;
            found.into_iter().map(PlannedFile::from_file).collect()
        };
        Ok(first(files, Arc::new(ClientOpener { stores, waiting })))
    })
    .await
}

/// Returns the first files of a dataset.
///
/// # Errors
///
/// Returns the cause with which a job would fail.
pub async fn sample_dataset(
    client: &LeaderClient,
    view: &DatasetView,
) -> Result<Vec<WholeFile>, FailureCause> {
    let display = format!("{SCHEME}{}", view.name);
    let files = datasets::files(client, view.id, &display).await?;
    let opener = DatasetOpener::new(client, view)
        .await
        .map_err(|error| datasets::of_data(&display, &error))?;
    Ok(first(files, Arc::new(opener)))
}

fn first(mut files: Vec<PlannedFile>, opener: Arc<dyn InputOpener + Send>) -> Vec<WholeFile> {
    files.retain(|planned| planned.file.bytes > 0);
    // The later parts of a job's result may have no header.
    let is_result = files
        .iter()
        .all(|planned| part_of(&planned.file.path).is_some());
    files
        .into_iter()
        .take(if is_result { 1 } else { FILES_MAX })
        .map(|planned| WholeFile {
            file: planned.file,
            opener: opener.clone(),
            result: None,
        })
        .collect()
}
