//! Shows what a plan would find, before a job is submitted.
//!
//! It lists and splits files with the code of a plan attempt, but on the client's machine and with
//! the credentials of its environment. Nothing is stored.

use tokio::task::spawn_blocking;
use vivat_client::LeaderClient;
use vivat_engine::{CsvStarts, Cuts, InputOptions, LocalFiles, is_on_web};
use vivat_shared::attempt::{InputOrigin, PlanChunk};
use vivat_shared::cause::FailureCause;
use vivat_shared::job::{InputFormat, InputPattern, is_url};

use super::combining::{Combining, Sharing};
use super::list::{IfNone, list_inputs};
use super::own_output::OwnOutput;
use super::parts::Parts;
use super::remote::RemoteListing;
use super::splits::{CutOptions, PlanWriter, divided};
use super::urls;
use crate::datasets::PlannedFile;
use crate::remote::off_runtime;
use crate::remote::{Downloads, Location, Purpose, Scheme, Stores};
use serde::Serialize;
use vivat_shared::reading::{Reading, TableFormat};

/// How to divide a job's input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cutting {
    /// How to find the records.
    pub format: InputFormat,
    /// How tables are written.
    pub table: TableFormat,
    /// Size of a split.
    pub split_bytes: u64,
    /// Fields of CSV may contain line ends.
    pub multiline: bool,
    /// CSV with another dialect, a title or no header may be divided.
    pub splits_dialects: bool,
    /// What several small files may share.
    pub sharing: Sharing,
}

/// What a plan finds for a job's input.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct InputPreview {
    /// The whole input.
    pub sum: Preview,
    /// One for each pattern. A split that covers files of several patterns counts for each.
    pub patterns: Vec<Preview>,
}

/// What a plan finds for one pattern or for all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Preview {
    /// Number of files.
    pub files: u64,
    /// Size of all files.
    pub bytes: u64,
    /// Number of map tasks that read them.
    pub splits: u32,
}

/// Lists and divides the files of a job's patterns like a plan. `leader` is needed for datasets
/// only.
///
/// # Errors
///
/// Returns the cause with which the job would fail.
pub async fn preview(
    patterns: &[InputPattern],
    own: &OwnOutput,
    cutting: Cutting,
    leader: Option<&LeaderClient>,
) -> Result<InputPreview, FailureCause> {
    let mut listed = Vec::with_capacity(patterns.len());
    for pattern in patterns {
        listed.push(files_of(pattern, own, leader).await?);
    }
    let cut = spawn_blocking(move || cut(listed, cutting)).await;
    cut.unwrap_or_else(|_| Err(panicked()))
}

/// Returns true if [`files_of`] tells the sizes of an input's files without much waiting. It does
/// not for a store without the client's keys, or for a web server, which may send the whole file.
#[must_use]
pub fn is_quick_to_list(pattern: &InputPattern) -> bool {
    Location::parse(&pattern.path).map_or(true, |place| {
        place.scheme != Scheme::Web && Stores::for_client().has_keys_for(place.scheme)
    })
}

/// Lists the files of an input, wherever it is.
pub async fn files_of(
    pattern: &InputPattern,
    own: &OwnOutput,
    leader: Option<&LeaderClient>,
) -> Result<Vec<PlannedFile>, FailureCause> {
    match (pattern.dataset(), leader) {
        (Some(name), Some(leader)) => of_dataset(leader, name, &pattern.display).await,
        (Some(_), None) => Err(FailureCause::InputUnreachable {
            path: pattern.display.clone(),
            detail: "it is in a cluster, but no cluster is given".to_owned(),
        }),
        (None, _) => files_outside_the_cluster(pattern.clone(), own.clone()).await,
    }
}

async fn of_dataset(
    leader: &LeaderClient,
    name: &str,
    display: &str,
) -> Result<Vec<PlannedFile>, FailureCause> {
    let found = leader.get_dataset(name).await;
    let (view, _) = found.map_err(|error| crate::datasets::from_client_error(display, &error))?;
    crate::datasets::files(leader, view.id, display).await
}

/// Lists files of this machine and URLs, on another thread, because both block.
async fn files_outside_the_cluster(
    pattern: InputPattern,
    own: OwnOutput,
) -> Result<Vec<PlannedFile>, FailureCause> {
    if !is_url(&pattern.path) {
        let listed = spawn_blocking(move || list_inputs(&[pattern], &own)).await;
        let listed = listed.unwrap_or_else(|_| Err(panicked()))?;
        let planned = listed.into_iter().map(PlannedFile::from_file);
        return Ok(planned.collect());
    }
    let waiting = urls::waiting();
    off_runtime(move || {
        Ok(RemoteListing::new(
            &Stores::for_client().with_downloads(Downloads::for_client(Purpose::Estimate)),
            &pattern,
            &own,
            IfNone::Fail,
            &waiting,
        )?
        .files)
    })
    .await
}

/// Divides all files together, because a split may cover files of several patterns: a shell makes
/// one pattern for each file of a glob.
fn cut(listed: Vec<Vec<PlannedFile>>, cutting: Cutting) -> Result<InputPreview, FailureCause> {
    let Cutting {
        format,
        table,
        split_bytes,
        multiline,
        splits_dialects,
        sharing,
    } = cutting;
    let lengths: Vec<usize> = listed.iter().map(Vec::len).collect();
    let files: Vec<PlannedFile> = listed.into_iter().flatten().collect();
    let split_bytes = table.split_bytes(split_bytes);
    let reading = Reading {
        table,
        ..Reading::default()
    };
    let options = CutOptions {
        input: InputOptions {
            format,
            reading: &reading,
        },
        split_bytes,
        multiline,
        splits_dialects,
        starts: Some(CsvStarts::Confirmed),
    };
    let sizes: Vec<u64> = files.iter().map(|planned| planned.file.bytes).collect();
    // How many splits begin in each file.
    let mut begun = vec![0_u32; files.len()];
    let combining = Combining::for_files(&files, split_bytes, sharing);
    let mut writer = PlanWriter::new(format, split_bytes).combining(combining);
    let mut count = |_: u32, chunk: PlanChunk| -> Result<(), FailureCause> {
        for split in &chunk.splits {
            if let Some(splits) = begun.get_mut(split.file as usize) {
                *splits += 1;
            }
        }
        Ok(())
    };
    for mut file in files {
        let is_here = matches!(file.file.origin, InputOrigin::FileSystem { .. });
        let is_object =
            matches!(file.file.origin, InputOrigin::Remote { .. }) && !is_on_web(&file.file);
        let is_csv = format == InputFormat::Csv && table == TableFormat::Csv;
        if format == InputFormat::Csv && is_here {
            let parts = &mut Parts::default();
            file = divided(file, options, parts, &LocalFiles, &|| false)?;
        } else if is_csv && (is_object || !multiline) {
            file.cuts = Cuts::Anywhere.into_offsets(file.file.bytes, &file.cuts, split_bytes);
        }
        writer.add(file, &mut count)?;
    }
    writer.finish(&mut count)?;
    let files: Vec<(u64, u32)> = sizes.into_iter().zip(begun).collect();
    let mut rest = files.iter().copied();
    let patterns = lengths.into_iter();
    let patterns = patterns.map(|length| added_up(rest.by_ref().take(length)));
    Ok(InputPreview {
        patterns: patterns.collect(),
        sum: added_up(files.iter().copied()),
    })
}

/// Sums consecutive files. Each item is a file's size and the number of splits that begin in it.
fn added_up(files: impl Iterator<Item = (u64, u32)>) -> Preview {
    let mut found = Preview::default();
    for (bytes, begun) in files {
        // The first file may be in a split that begins in an earlier one.
        let is_shared = found.files == 0 && begun == 0;
        found.files += 1;
        found.bytes = found.bytes.saturating_add(bytes);
        found.splits += begun + u32::from(is_shared);
    }
    found
}

fn panicked() -> FailureCause {
    FailureCause::Internal {
        detail: "listing the input panicked".to_owned(),
    }
}
