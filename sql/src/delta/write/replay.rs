//! Reads a log for its writers: the actions of commits, and the files of a version.

use std::sync::Arc;
use std::{io, iter};

use delta_kernel::actions::deletion_vector::DeletionVectorDescriptor;
use delta_kernel::engine::to_json_bytes;
use delta_kernel::expressions::Predicate;
use delta_kernel::scan::Scan;
use delta_kernel::snapshot::SnapshotRef;
use delta_kernel::{FilteredEngineData, KernelError, KernelResult};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};
use url::Url;
use vivat_engine::delta_log::TableFolder;

use super::storage::{ROOT, commit_name};
use crate::delta::engine::DeltaEngine;
use crate::delta::errors::kernel_error;

/// A line of the log.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Action {
    pub(super) add: Option<FileAction>,
    pub(super) remove: Option<FileAction>,
    pub(super) cdc: Option<FileAction>,
    pub(super) protocol: Option<IgnoredAny>,
    pub(super) txn: Option<TransactionAction>,
    #[serde(default)]
    pub(super) commit_info: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TransactionAction {
    pub(super) app_id: String,
    pub(super) version: i64,
    pub(super) last_updated: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FileAction {
    pub(super) path: String,
    pub(super) deletion_timestamp: Option<i64>,
    deletion_vector: Option<DeletionVectorDescriptor>,
    data_change: Option<bool>,
    stats: Option<IgnoredAny>,
    partition_values: Option<Map<String, Value>>,
}

impl FileAction {
    /// A writer that does not say so may have changed rows.
    pub(super) fn changes_rows(&self) -> bool {
        self.data_change != Some(false)
    }

    /// Returns true if the action has values of the file's rows.
    pub(super) fn shows_values(&self) -> bool {
        self.stats.is_some()
            || self.path.contains('=')
            || self
                .partition_values
                .as_ref()
                .is_some_and(|values| !values.is_empty())
    }

    /// Returns the URI of the file, and that of its deletion vector if that is a file.
    pub(super) fn into_uris(self) -> KernelResult<Vec<String>> {
        let mut uris = vec![self.path];
        if let Some(vector) = self.deletion_vector
            && let Some(url) = vector.absolute_path(&Url::parse(ROOT)?)?
        {
            let url = url.as_str();
            uris.push(url.strip_prefix(ROOT).unwrap_or(url).to_owned());
        }
        Ok(uris)
    }
}

/// Returns a path of the log without escapes, because writers differ in what they escape.
pub(super) fn plain_path(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

/// Returns the actions of each version, or `None` for one that the log lacks.
pub(super) fn read_versions(
    folder: &dyn TableFolder,
    versions: impl Iterator<Item = u64>,
) -> io::Result<Vec<Option<Vec<Action>>>> {
    let names: Vec<String> = versions.map(commit_name).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    iter::zip(&names, folder.get_all(&names)?)
        .map(|(name, lines)| {
            let actions = lines.as_deref().map(decode_lines::<Action>).transpose();
            actions.map_err(|error| damaged(name, &error))
        })
        .collect()
}

pub(super) fn damaged(name: &str, error: &KernelError) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("{name} is damaged: {error}"),
    )
}

/// Returns a scan that only lists the files of a version that may match.
pub(super) fn scan_files(
    snapshot: &SnapshotRef,
    predicate: Option<Predicate>,
) -> KernelResult<Scan> {
    snapshot
        .clone()
        .scan_builder()
        .with_predicate(predicate.map(Arc::new))
        .without_row_transforms()
        .build()
        .map_err(kernel_error)
}

/// Visits the kernel's row of each file that may match.
pub(super) fn for_each_file<T: DeserializeOwned>(
    snapshot: &SnapshotRef,
    engine: &DeltaEngine,
    predicate: Option<Predicate>,
    mut visit: impl FnMut(T) -> KernelResult<()>,
) -> KernelResult<()> {
    for batch in scan_files(snapshot, predicate)?
        .scan_metadata(engine)
        .map_err(kernel_error)?
    {
        for file in decode_rows::<T>(batch.map_err(kernel_error)?.scan_files)? {
            visit(file)?;
        }
    }
    Ok(())
}

fn decode_lines<T: DeserializeOwned>(lines: &[u8]) -> KernelResult<Vec<T>> {
    serde_json::Deserializer::from_slice(lines)
        .into_iter()
        .collect::<Result<_, _>>()
        .map_err(KernelError::MalformedJson)
}

pub(super) fn decode_rows<T: DeserializeOwned>(rows: FilteredEngineData) -> KernelResult<Vec<T>> {
    decode_lines(&to_json_bytes(iter::once(Ok(rows)))?)
}
