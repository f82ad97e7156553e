//! Copies files of this machine to workers elsewhere, as datasets that exist only for the job.
//!
//! Files are listed in the same way as when a worker plans a job. So a job reads the same files,
//! and its programs print the same names, wherever the workers are.

use std::collections::BTreeSet;
use std::mem;
use std::path::{Path, PathBuf};

use vivat_client::host;
use vivat_files::source::{OwnOutput, delta};
use vivat_shared::attempt::InputFile;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::{BLOCK_BYTES_DEFAULT, REPLICAS_DEFAULT, SCHEME, Shape, is_contained};
use vivat_shared::details::UploadedInputs;
use vivat_shared::job::InputFormat;
use vivat_view::failure::Failure;
use vivat_view::quantity::ByteSize;
use vivat_view::query;

use crate::app::App;
use crate::args::Print;
use crate::args::data::PutArgs;
use crate::datasets::uploads::Uploads;
use crate::datasets::{self, Origin, Source, Sources};
use crate::draft::paths::{Location, LocationKind};
use crate::draft::{Draft, piped};

/// Side files and the tables of queries are read as a whole, so they may be cut anywhere.
const CUT_ANYWHERE: InputFormat = InputFormat::Fixed(1);

/// Which files of this machine are copied to the workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UploadScope<'p> {
    /// All files but these, because no worker can read them all here.
    AllBut(&'p [String]),
    /// The same, but side files that are folders stay too, because a worker can open them here.
    AllButSideFoldersAnd(&'p [String]),
    /// Only piped data, because its copy is removed when this command ends.
    Piped,
}

impl UploadScope<'_> {
    fn has(self, place: &Location) -> bool {
        let path = Path::new(&place.path);
        let is_wanted = match self {
            Self::AllBut(in_place) | Self::AllButSideFoldersAnd(in_place) => {
                !in_place.iter().any(|kept| Path::new(kept) == path)
            }
            Self::Piped => piped::is_piped(path),
        };
        is_wanted && !place.everyone
    }

    /// A side folder may also be an input, which is uploaded all the same.
    fn has_side_file(self, place: &Location) -> bool {
        let stays = matches!(self, Self::AllButSideFoldersAnd(_)) && place.is_local_folder();
        self.has(place) && !stays
    }
}

/// Copies inputs and side files of this machine to the workers, and replaces them in the draft by
/// their datasets.
///
/// # Errors
///
/// Those of `data put`.
pub async fn upload(
    app: &App,
    uploads: &mut Uploads,
    draft: &mut Draft,
    brought: UploadScope<'_>,
) -> Result<(), Failure> {
    let typed = mem::take(&mut draft.inputs);
    if draft.reuses() {
        let uploaded = typed.iter().filter(|place| brought.has(place));
        draft.details.add(&describe_uploads(uploaded).await?);
    }
    // Each input of a query is a table of its own.
    let are_tables = query::reads_input(&draft.steps);
    let format = if query::has_no_maps(&draft.steps) {
        CUT_ANYWHERE
    } else {
        draft.format
    };
    let go_together = |one: &Location, next: &Location| {
        !are_tables
            && brought.has(one) == brought.has(next)
            && !is_delta_table(one)
            && !is_delta_table(next)
    };
    for places in typed.chunk_by(go_together) {
        if !brought.has(&places[0]) {
            draft.inputs.extend_from_slice(places);
            continue;
        }
        let is_each = draft.steps.first().is_some_and(query::is_each);
        let is_typed = draft.steps.first().is_some_and(query::reads_batches);
        let are_tables = are_tables || is_typed || draft.format == InputFormat::Csv;
        let reads_logs = is_typed || !is_each && query::has_no_maps(&draft.steps);
        if let [place] = places
            && reads_logs
            && let Some(load) = Load::delta_table(place).await?
        {
            let place = put(app, uploads, load, CUT_ANYWHERE).await?;
            draft.inputs.push(place);
            continue;
        }
        for load in loads(places, are_tables, is_each, draft.own_output()).await? {
            let place = put(app, uploads, load, format).await?;
            draft.inputs.push(place);
        }
    }
    for (_, place) in &mut draft.side_files {
        if brought.has_side_file(place) {
            let load = Load::side_file(place)?;
            *place = put(app, uploads, load, CUT_ANYWHERE).await?;
        }
    }
    Ok(())
}

/// Tells `--reuse` where this command has looked for files, which an upload does not show.
async fn describe_uploads(
    places: impl Iterator<Item = &Location>,
) -> Result<UploadedInputs, Failure> {
    let host = host::identity();
    let mut patterns: Vec<_> = places.map(|place| place.clone().input(&host)).collect();
    let describe = move || {
        patterns.retain(|pattern| !Path::new(&pattern.path).is_file());
        Ok(UploadedInputs {
            empty_folders: vivat_files::source::empty_folders(&patterns)?,
            patterns: patterns.into_iter().map(|input| input.display).collect(),
        })
    };
    tokio::task::spawn_blocking(describe).await?
}

async fn put(
    app: &App,
    uploads: &mut Uploads,
    load: Load,
    format: InputFormat,
) -> Result<Location, Failure> {
    let name = uploads.next_name(&app.client()?).await?;
    let args = PutArgs {
        name: name.clone(),
        sources: Vec::new(),
        format: Some(format),
        replicas: REPLICAS_DEFAULT,
        block_size: ByteSize(BLOCK_BYTES_DEFAULT),
        overwrite: false,
    };
    let sources = Sources {
        files: load.files,
        shape: load.shape,
        remarks: Vec::new(),
    };
    // Standard output is for the job.
    let aside = App {
        print: Print::Table,
        ..app.clone()
    };
    datasets::put_sources(&aside, args, sources, Some(uploads)).await?;
    Ok(Location {
        kind: LocationKind::Dataset,
        path: format!("{SCHEME}{name}"),
        display: load.display,
        everyone: true,
    })
}

fn is_delta_table(place: &Location) -> bool {
    delta::is_local_table(Path::new(&place.path))
}

/// The content of one dataset: one file, or several whose typed names share a prefix.
#[derive(Debug)]
struct Load {
    /// The prefix that programs print before each file's name, or the whole name of a single file.
    display: String,
    shape: Shape,
    files: Vec<Source>,
}

impl Load {
    fn one(path: PathBuf, display: &str, bytes: Option<u64>) -> Self {
        let name = path.file_name().unwrap_or(path.as_os_str());
        let name = name.to_string_lossy().into_owned();
        Self {
            display: display.to_owned(),
            shape: Shape::File,
            files: vec![Source {
                origin: Origin::Path(path),
                name,
                bytes,
            }],
        }
    }

    /// Returns the log and the data of a Delta table, if the place is one.
    async fn delta_table(place: &Location) -> Result<Option<Self>, Failure> {
        if !is_delta_table(place) {
            return Ok(None);
        }
        let pattern = place.clone().input(&host::identity());
        let listed = tokio::task::spawn_blocking(move || delta::local_copy(&pattern))
            .await
            .map_err(|_| Failure::failed("listing the input panicked"))?
            .map_err(|cause| Failure::from(&cause))?;
        let prefix = place.display.trim_end_matches('/').len() + 1;
        Ok(grouped_at(listed.into_iter().map(|file| (prefix, file)).collect()).pop())
    }

    fn side_file(place: &Location) -> Result<Self, Failure> {
        let path = Path::new(&place.path);
        match path.metadata() {
            Ok(metadata) if metadata.is_dir() => Err(Failure::usage(format!(
                "the side file {} must be uploaded, but it is a folder",
                place.display
            ))
            .hint(
                "write it as file:///PATH if every worker sees it, or name its files, \
                 which the job then finds without the folder's name",
            )),
            Ok(metadata) => {
                let bytes = metadata.is_file().then_some(metadata.len());
                Ok(Self::one(path.to_owned(), &place.display, bytes))
            }
            Err(error) => Err(Failure::file("read", Path::new(&place.display), &error)),
        }
    }
}

/// Lists the files at the places, grouped into few datasets. For `each`, a file's name in its
/// dataset is the one below which its results go.
async fn loads(
    places: &[Location],
    are_tables: bool,
    is_each: bool,
    own: OwnOutput,
) -> Result<Vec<Load>, Failure> {
    let host = host::identity();
    let patterns = places.iter().map(|place| place.clone().input(&host));
    let patterns: Vec<_> = patterns.collect();
    let listing = tokio::task::spawn_blocking(move || {
        let mut named = Vec::new();
        for pattern in &patterns {
            let files = vivat_files::source::list_inputs(std::slice::from_ref(pattern), &own)?;
            // The workers will not see the folders beside these files.
            if are_tables {
                vivat_files::source::history::refuse_local(pattern, &files)?;
            }
            let prefix = |path: &str| {
                path.len() - vivat_files::reuse::relative_name(&pattern.display, path).len()
            };
            named.extend(files.into_iter().map(|file| (prefix(&file.display), file)));
        }
        let loads = if is_each {
            grouped_at(named)
        } else {
            grouped(named.into_iter().map(|(_, file)| file).collect())
        };
        Ok::<_, FailureCause>(loads)
    });
    let listed = listing.await;
    let listed = listed.map_err(|_| Failure::failed("listing the input panicked"))?;
    listed.map_err(|cause| Failure::from(&cause))
}

/// Groups consecutive files with the same prefix. A repeated name starts a new group.
fn grouped(listed: Vec<InputFile>) -> Vec<Load> {
    if let [file] = listed.as_slice() {
        let path = PathBuf::from(&file.path);
        return vec![Load::one(path, &file.display, Some(file.bytes))];
    }
    grouped_at(
        listed
            .into_iter()
            .map(|it| (in_dataset(&it.display).0.len(), it))
            .collect(),
    )
}

/// Like [`grouped`], for files that come with the lengths of their prefixes.
fn grouped_at(listed: Vec<(usize, InputFile)>) -> Vec<Load> {
    let mut loads: Vec<Load> = Vec::new();
    let mut names = BTreeSet::new();
    for (at, file) in listed {
        let (beginning, name) = file.display.split_at(at);
        let goes_on = loads.last().is_some_and(|load| load.display == beginning);
        if !goes_on || names.contains(name) {
            names.clear();
            loads.push(Load {
                display: beginning.to_owned(),
                shape: Shape::Directory,
                files: Vec::new(),
            });
        }
        names.insert(name.to_owned());
        if let Some(load) = loads.last_mut() {
            load.files.push(Source {
                origin: Origin::Path(PathBuf::from(&file.path)),
                name: name.to_owned(),
                bytes: Some(file.bytes),
            });
        }
    }
    loads
}

/// Splits a typed name into a prefix, such as `../`, and the longest suffix that is a valid name in
/// a dataset.
fn in_dataset(typed: &str) -> (&str, &str) {
    let behind_slashes = typed.match_indices('/').map(|(at, _)| at + 1);
    let mut starts = std::iter::once(0).chain(behind_slashes);
    let start = starts.find(|start| is_contained(&typed[*start..]));
    typed.split_at(start.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use vivat_shared::attempt::InputOrigin;

    use super::*;

    fn file(display: &str) -> InputFile {
        InputFile {
            header: Vec::new(),
            path: format!("/x/{display}"),
            display: display.to_owned(),
            bytes: 1,
            origin: InputOrigin::FileSystem { modified_ns: 0 },
            sample: None,
        }
    }

    #[test]
    fn files_go_over_in_few_datasets_and_keep_their_names_as_typed() {
        let typed = [
            "logs/a",
            "logs/b",
            "c",
            "c",
            "../d/e",
            "../d/../f",
            "/var/log/g",
            "./logs//h",
        ];
        let loads = grouped(typed.iter().map(|typed| file(typed)).collect());
        let begin: Vec<&str> = loads.iter().map(|load| load.display.as_str()).collect();
        assert_eq!(begin, ["", "", "../", "../d/../", "/", "./logs//"]);
        let shown = loads.iter().flat_map(|load| {
            let files = load.files.iter();
            files.map(|file| format!("{}{}", load.display, file.name))
        });
        assert_eq!(shown.collect::<Vec<_>>(), typed);
        let alone = grouped(vec![file("../d/e")]);
        assert_eq!(
            (alone[0].shape, alone[0].display.as_str()),
            (Shape::File, "../d/e")
        );
    }
}
