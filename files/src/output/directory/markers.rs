//! Reads and writes the files that say whose result a directory holds.
//!
//! A directory whose parts have a suffix is a table for other tools, too. Polars refuses it if any
//! other file in it has bytes. So it has two empty files instead of a manifest:
//!
//! ```text
//! _job.CLUSTER.JOB       whose result it is
//! _job.csv.gz.3-parts    which files belong to it; release 0.3.0 did not write this one
//! ```
//!
//! A result in partitions has `_job.csv.gz.partitioned` as its second marker. Further markers
//! [list its files](super::partitions).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use vivat_shared::dataset::{is_contained, part_name};
use vivat_shared::ids::{ClusterId, JobId};
use vivat_shared::limits::REDUCERS_MAX;
use vivat_shared::stage::is_suffix;

use super::calls::{create_empty, look_up_again};
use super::partitions::{parse_path_marker, partition_files, path_markers};
use super::{Durability, at, entries, if_present};
use crate::output::manifest::{Manifest, ManifestError, ManifestPart};
use crate::output::tag::is_copy_of_part;
use crate::results::{JOB_MARKER, MANIFEST, Record, ResultFile};

const COUNT_ENDING: &str = "-parts";
const PARTITIONED_ENDING: &str = ".partitioned";
/// How much of a manifest has its cluster and job.
const OWNER_BYTES: u64 = 128;

impl Manifest {
    /// Reads the manifest of a directory. Returns `None` if no job has written the directory.
    ///
    /// # Errors
    ///
    /// The manifest cannot be read, or has a newer format.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let path = directory.join(MANIFEST);
        let json = if_present(fs::read(&path)).map_err(at(&path))?;
        match json.as_deref().map(Self::decode) {
            Some(Ok(manifest)) => {
                let is_inside = manifest.parts.iter().all(|part| is_contained(&part.name));
                Ok(is_inside.then_some(manifest))
            }
            Some(Err(newer @ ManifestError::NewerFormat { .. })) => Err(io::Error::other(newer)),
            Some(Err(ManifestError::Foreign)) | None => from_markers(directory),
        }
    }

    /// Returns true if a directory has the result of the same job as `expected`, or neither exists.
    pub(super) fn is_current(expected: Option<&Self>, directory: &Path) -> io::Result<bool> {
        look_up_again(&directory.join(MANIFEST));
        // A manifest with records may be huge, but it begins with its owner.
        if let Some(Self {
            cluster_id, job_id, ..
        }) = expected.filter(|manifest| !manifest.inputs.is_empty())
            && let Ok(file) = File::open(directory.join(MANIFEST))
        {
            let mut front = Vec::new();
            file.take(OWNER_BYTES).read_to_end(&mut front)?;
            let owner = format!(r#""cluster_id":"{cluster_id}","job_id":"{job_id}""#);
            if String::from_utf8_lossy(&front).contains(&owner) {
                return Ok(true);
            }
        }
        Ok(Self::read(directory)?.as_ref().map(Self::identity) == expected.map(Self::identity))
    }

    /// Returns the names of the files that stand for this manifest. The job's comes first.
    pub(in crate::output) fn markers(&self) -> Vec<String> {
        let Some(format) = self.suffix.strip_prefix('.') else {
            return vec![MANIFEST.to_owned()];
        };
        let ending = match self.files {
            Some(_) => PARTITIONED_ENDING.to_owned(),
            None => format!(".{}{COUNT_ENDING}", self.parts.len()),
        };
        let mut markers = vec![
            format!("{JOB_MARKER}{}.{}", self.cluster_id, self.job_id),
            format!("{JOB_MARKER}{format}{ending}"),
        ];
        markers.extend_from_slice(&self.path_markers);
        markers
    }

    /// Writes those files into a new tree.
    pub(super) fn write(&mut self, tree: &Path, durability: Durability) -> io::Result<()> {
        if self.files.is_some() && !self.suffix.is_empty() {
            self.path_markers = path_markers(self);
        }
        for name in self.markers() {
            if name == MANIFEST {
                let mut file = File::create_new(tree.join(name))?;
                file.write_all(&self.to_json())?;
                durability.sync_file(&file)?;
            } else {
                create_empty(&tree.join(name))?;
            }
        }
        Ok(())
    }
}

fn from_markers(directory: &Path) -> io::Result<Option<Manifest>> {
    let names: Vec<String> = entries(directory)?
        .into_iter()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    let Some((cluster, job)) = names.iter().find_map(|name| parse_job(name)) else {
        return Ok(None);
    };
    let mut manifest = Manifest::default();
    manifest.cluster_id = cluster.to_string();
    manifest.job_id = job.to_string();
    // Release 0.4.0 keeps those of the result that it replaces. They go with this one.
    manifest.path_markers = names
        .iter()
        .filter(|name| parse_path_marker(name).is_some())
        .cloned()
        .collect();

    if let Some(format) = names.iter().find_map(|name| parse_partitioned(name)) {
        manifest.suffix = format!(".{format}");
        let files: Vec<_> = partition_files(directory, &manifest)?
            .into_iter()
            .map(|name| ResultFile {
                name,
                ..ResultFile::default()
            })
            .collect();
        manifest.files = Some(files.len() as u64);
        manifest.inputs = vec![Record {
            files,
            ..Record::default()
        }];
        return Ok(Some(manifest));
    }
    let (suffix, count) = names
        .iter()
        .find_map(|name| parse_count(name))
        .unwrap_or_else(|| guess_count(directory, &names));
    let part = |partition| {
        let name = part_name(partition) + &suffix;
        ManifestPart {
            bytes: fs::metadata(directory.join(&name)).map_or(0, |file| file.len()),
            name,
            ..ManifestPart::default()
        }
    };
    manifest.parts = (0..count).map(part).collect();
    manifest.suffix = suffix;
    Ok(Some(manifest))
}

/// Returns the format of a result in partitions.
fn parse_partitioned(name: &str) -> Option<&str> {
    name.strip_prefix(JOB_MARKER)?
        .strip_suffix(PARTITIONED_ENDING)
}

fn parse_job(name: &str) -> Option<(ClusterId, JobId)> {
    let (cluster, job) = name.strip_prefix(JOB_MARKER)?.split_once('.')?;
    Some((cluster.parse().ok()?, job.parse().ok()?))
}

/// Returns the suffix and the number of the parts.
fn parse_count(name: &str) -> Option<(String, u32)> {
    let inner = name.strip_prefix(JOB_MARKER)?.strip_suffix(COUNT_ENDING)?;
    let (format, count) = inner.rsplit_once('.')?;
    let count = count.parse().ok().filter(|count| *count <= REDUCERS_MAX)?;
    Some((format!(".{format}"), count))
}

/// Finds the parts of release 0.3.0. They were made before the job's marker, and the user's files
/// after it. A copy of the directory has other times, so consecutive numbers count too.
fn guess_count(directory: &Path, names: &[String]) -> (String, u32) {
    let made = |name: &String| {
        let file = fs::metadata(directory.join(name)).ok()?;
        file.created().or_else(|_| file.modified()).ok()
    };
    let marked = names
        .iter()
        .find(|name| parse_job(name).is_some())
        .and_then(made);
    let parse = |name| {
        let (number, suffix) = str::strip_prefix(name, "part-")?.split_at_checked(5)?;
        let number = number
            .parse::<u32>()
            .ok()
            .filter(|number| *number < REDUCERS_MAX)?;
        (is_suffix(suffix) && !is_copy_of_part(name)).then_some((number, suffix))
    };
    let parts: BTreeMap<(u32, &str), _> = names
        .iter()
        .filter_map(|name| Some((parse(name)?, made(name))))
        .collect();

    // Without parts, any suffix says that the directory has markers.
    let oldest = parts.iter().min_by_key(|(_, made)| **made);
    let suffix = oldest.map_or(".none", |((_, suffix), _)| suffix);
    let mut count = 0;
    for (&(number, own_suffix), &made) in &parts {
        if own_suffix == suffix && (number == count || made < marked) {
            count = number + 1;
        }
    }
    (suffix.to_owned(), count)
}
