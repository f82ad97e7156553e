//! Lists the logs of Delta tables, in the form that [`vivat_shared::delta`] describes. This module
//! reads no log, and so does not know which data files belong to a table.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectMeta;
use vivat_engine::folders::table_folder;
use vivat_engine::{InputError, InputOpener, InputReader, LocalFiles, WholeFile};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::delta::{IMMUTABLE, LOG, log_entry};
use vivat_shared::files::GLOB_CHARACTERS;
use vivat_shared::job::{InputPattern, is_url};

use super::history::{METADATA_NAMES_MAX, is_iceberg_name};
use super::list::{IfNone, is_absent, unreadable};
use super::own_output::OwnOutput;
use super::remote::{RemoteListing, RemoteOpener, list_log};
use super::walk::{ListError, list_all};
use crate::remote::{
    Location, RemoteError, Scheme, Stores, Waiting, block_on_own_runtime, retry_for,
};

/// A URL that ends like this is taken for a file, which saves a request.
const FILE_SUFFIXES: [&str; 10] = [
    ".arrow", ".csv", ".gz", ".json", ".jsonl", ".log", ".parquet", ".tsv", ".txt", ".zst",
];
/// The folders of a table that no reader needs: the ledgers of loads, and the change feed.
const UNREAD_FOLDERS: [&str; 2] = ["_vivat", "_change_data"];
/// How long a client waits for a store that only the workers must reach.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns true if the path of an input is that of a local folder with a log.
#[must_use]
pub fn is_local_table(path: &Path) -> bool {
    path.is_absolute() && path.join(LOG.trim_matches('/')).is_dir()
}

/// Lists the log of a local folder, if it has one.
///
/// # Errors
///
/// The log cannot be listed.
pub fn local_log(pattern: &InputPattern) -> Result<Option<Vec<InputFile>>, FailureCause> {
    if !is_local_table(Path::new(&pattern.path)) {
        return Ok(None);
    }
    let origin = InputOrigin::FileSystem { modified_ns: 0 };
    let entry = log_entry(&pattern.path, &pattern.display, origin);
    let files = files_below(&entry.path, &entry.display)?;
    Ok(Some([entry].into_iter().chain(files).collect()))
}

/// Lists all that a copy of a local table needs, for any of its versions.
///
/// # Errors
///
/// The folder cannot be listed.
pub fn local_copy(pattern: &InputPattern) -> Result<Vec<InputFile>, FailureCause> {
    let [path, display] = [&pattern.path, &pattern.display].map(|text| text.trim_end_matches('/'));
    // The log comes first, so that the copy has the data files of all its commits.
    let mut files = files_below(&format!("{path}{LOG}"), &format!("{display}{LOG}"))?;
    if files.is_empty() {
        return Err(uncommitted(pattern));
    }
    let is_data = |file: &InputFile| {
        let name = Path::new(&file.path[path.len() + 1..]);
        !file.path[path.len()..].starts_with(LOG)
            && !UNREAD_FOLDERS.iter().any(|folder| name.starts_with(folder))
    };
    let all = files_below(&format!("{path}/"), &format!("{display}/"))?;
    files.extend(all.into_iter().filter(is_data));
    Ok(files)
}

/// Says that an input has the files of a table whose first write has not committed.
pub(super) fn uncommitted(pattern: &InputPattern) -> FailureCause {
    FailureCause::InvalidInput {
        path: pattern.display.clone(),
        detail: "it has the files of a Delta table without a commit: wait for the job that writes \
                 it, or run that again if it has failed"
            .to_owned(),
    }
}

/// Lists the files below a folder, whose path and name end with a slash. Writers keep their
/// unfinished files under names with a dot, or rename them meanwhile; those are left out.
fn files_below(folder: &str, display: &str) -> Result<Vec<InputFile>, FailureCause> {
    let listed = list_all(Path::new(folder), Some("**")).map_err(|error| match error {
        ListError::Unreadable(_, error) => unreadable(display.to_owned(), &error),
        ListError::Pattern(detail) => FailureCause::Internal { detail },
    })?;
    let mut paths: Vec<PathBuf> = listed.files;
    paths.sort();

    let mut files = Vec::new();
    for path in paths.iter().filter_map(|path| path.to_str()) {
        let name = path.strip_prefix(folder).unwrap_or(path);
        if name.split('/').any(|part| part.starts_with('.')) {
            continue;
        }
        let display = format!("{display}{name}");
        match fs::metadata(path) {
            Ok(metadata) if metadata.is_file() => {
                files.push(LocalFiles::planned(path, &metadata, display));
            }
            Err(error) if !is_absent(&error) => return Err(unreadable(display, &error)),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(files)
}

/// Returns the URL of the table that an input names, if it can name one.
fn table_url(pattern: &InputPattern) -> Option<String> {
    let in_folder = table_folder(&pattern.path);
    let url = in_folder.as_ref().unwrap_or(&pattern.path);
    let is_in_store = Location::parse(url).is_ok_and(|location| location.scheme != Scheme::Web);
    let is_file = FILE_SUFFIXES.iter().any(|suffix| url.ends_with(suffix));
    (is_in_store && !is_file && !url.contains(GLOB_CHARACTERS))
        .then(|| url.trim_end_matches('/').to_owned())
}

/// Lists the log below a URL, if it has one.
///
/// # Errors
///
/// The store does not answer, or refuses to list what may be a table.
pub fn remote_log(
    stores: &Arc<Stores>,
    pattern: &InputPattern,
    waiting: &Waiting,
) -> Result<Option<Vec<InputFile>>, FailureCause> {
    let Some(url) = table_url(pattern) else {
        return Ok(None);
    };
    let entry = log_entry(
        &url,
        &url,
        InputOrigin::Remote {
            version: IMMUTABLE.to_owned(),
        },
    );
    let log = InputPattern {
        path: entry.path.clone(),
        ..pattern.clone()
    };
    match list_log(stores, &log, waiting) {
        Ok(files) => {
            let files = files.into_iter().map(|planned| planned.file);
            Ok(Some([entry].into_iter().chain(files).collect()))
        }
        Err(FailureCause::InputNotFound { .. }) => Ok(None),
        // Credentials may allow one object or one folder, and no listing below that.
        Err(FailureCause::InputUnreadable { path, detail }) => {
            match RemoteListing::new(
                stores,
                pattern,
                &OwnOutput::default(),
                IfNone::Pass,
                waiting,
            ) {
                Ok(listing) if !listing.logs.has_log(&url) => Ok(None),
                Ok(_) | Err(FailureCause::InputNotFound { .. }) => {
                    let detail = format!("cannot list its `_delta_log`: {detail}");
                    Err(FailureCause::InputUnreadable { path, detail })
                }
                Err(cause) => Err(cause),
            }
        }
        Err(cause) => Err(cause),
    }
}

/// Returns true if a folder around a job's own files has a log. Credentials often end at the job's
/// folder, so one that may not be listed counts as no table.
///
/// # Errors
///
/// The store does not answer.
pub fn is_remote_table(stores: &Stores, url: &str, waiting: &Waiting) -> Result<bool, RemoteError> {
    waiting.wait(retry_for(|| has_log(stores, url)))?
}

/// Returns true if the folder at a URL has the metadata of an Iceberg table.
///
/// # Errors
///
/// The store does not answer.
pub fn is_remote_iceberg_metadata(
    stores: &Stores,
    url: &str,
    waiting: &Waiting,
) -> Result<bool, RemoteError> {
    let objects = waiting.wait(retry_for(|| first_objects(stores, url, METADATA_NAMES_MAX)))??;
    let mut names = objects
        .iter()
        .filter_map(|object| object.location.filename());
    Ok(names.any(is_iceberg_name))
}

/// Returns true if an input is a table in a store, and the client's own credentials show that.
#[must_use]
pub fn client_sees_table(pattern: &InputPattern) -> bool {
    let stores = Stores::for_client();
    let may_ask =
        |url: &String| Location::parse(url).is_ok_and(|place| stores.has_keys_for(place.scheme));
    let Some(url) = table_url(pattern).filter(may_ask) else {
        return false;
    };
    let asking = async move { has_log(&stores, &url).await };
    block_on_own_runtime(CLIENT_TIMEOUT, asking) == Some(Ok(true))
}

async fn has_log(stores: &Stores, url: &str) -> Result<bool, RemoteError> {
    let log = format!("{url}{}", LOG.trim_end_matches('/'));
    Ok(!first_objects(stores, &log, 0).await?.is_empty())
}

/// Lists a folder until it has more than `most` objects. One that may not be listed has none.
async fn first_objects(
    stores: &Stores,
    url: &str,
    most: usize,
) -> Result<Vec<ObjectMeta>, RemoteError> {
    let Ok(location) = Location::parse(url) else {
        return Ok(Vec::new());
    };
    let first_page = async {
        let folder = stores.object(&location)?;
        folder.store.list(&folder.path, true, most).await
    };
    match first_page.await {
        Ok((objects, _)) => Ok(objects),
        Err(RemoteError::NotFound | RemoteError::Denied { .. } | RemoteError::Refused { .. }) => {
            Ok(Vec::new())
        }
        Err(error) => Err(error),
    }
}

/// Returns the entry for the log, if the files of a dataset are the copy of a table.
#[must_use]
pub fn log_in_dataset<'f>(
    pattern: &InputPattern,
    mut files: impl Iterator<Item = &'f InputFile>,
) -> Option<InputFile> {
    let log = format!("{}{LOG}", pattern.path);
    let first = files.find(|file| file.path.starts_with(&log))?;
    Some(log_entry(
        &pattern.path,
        &pattern.display,
        first.origin.clone(),
    ))
}

/// Lists the log of an input for a client, with the credentials of its environment. It must be
/// called outside the runtime's threads.
///
/// # Errors
///
/// Returns the cause with which a job would fail.
pub fn client_log(
    pattern: &InputPattern,
    waiting: Waiting,
) -> Result<Option<Vec<WholeFile>>, FailureCause> {
    let opener = Arc::new(ClientOpener {
        stores: Arc::new(Stores::for_client()),
        waiting,
    });
    let files = if is_url(&pattern.path) {
        remote_log(&opener.stores, pattern, &opener.waiting)?
    } else {
        local_log(pattern)?
    };
    let whole = |file| WholeFile {
        file,
        opener: opener.clone(),
        result: None,
    };
    Ok(files.map(|files| files.into_iter().map(whole).collect()))
}

/// Opens local files and objects with the rights of a client's user.
#[derive(Debug)]
pub(super) struct ClientOpener {
    pub(super) stores: Arc<Stores>,
    pub(super) waiting: Waiting,
}

impl InputOpener for ClientOpener {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        if file.origin.is_local() {
            return LocalFiles.open(file);
        }
        RemoteOpener {
            stores: &self.stores,
            waiting: self.waiting.clone(),
            ahead: None,
        }
        .open(file)
    }
}
