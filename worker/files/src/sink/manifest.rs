//! Reads and writes `_manifest.json`, which says which job wrote an output and lists its parts. A
//! directory with this file and `_SUCCESS` is the output of a job.
//!
//! A directory whose parts have a suffix is a table for other tools, too. Polars refuses it if any
//! other file in it has bytes. So it has an empty file `_job.CLUSTER.JOB` instead of a manifest.
//!
//! `format_version` is a field in every version and is read first. A new version must keep the old
//! decoder, in a separate module.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::CommittedPart;
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::{ClusterId, JobId};
use vivat_shared::job::JobSpec;

use crate::results::{Journal, Record};

pub(super) use crate::results::{JOB_MARKER, MANIFEST, SUCCESS};

const FORMAT_VERSION: u32 = 1;

/// The file's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    format_version: u32,
    cluster_id: String,
    job_id: String,
    parts: Vec<ManifestPart>,
    /// For objects: the output that was replaced, see [`super::objects`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaced: Option<String>,
    /// How many files with names of their own the output has, instead of parts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) files: Option<u64>,
}

/// What a manifest says of the inputs of steps without a shuffle. [`Manifest`] does not read it.
#[derive(Debug, Default)]
pub struct Origins {
    /// The job, if its result is files with names of their own.
    pub spec: Option<Arc<JobSpec>>,
    /// For parts, only the inputs that have failed.
    pub journal: Journal,
}

#[derive(Serialize)]
struct WithOrigins<'t> {
    #[serde(flatten)]
    manifest: Manifest,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parameters: BTreeMap<&'t String, &'t String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    side_files: Vec<&'t String>,
    failed: Vec<&'t FailedInput>,
    inputs: Vec<Record>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestPart {
    name: String,
    /// For objects: the part's key below the prefix, including the accepted attempt's number.
    /// `None` in a directory, where the file has its final name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    bytes: u64,
    records: u64,
    /// Checksum of the part, as eight hexadecimal digits.
    crc32c: String,
}

impl ManifestPart {
    /// Returns the key below the prefix, or `None` for a part of a directory and for a key that
    /// leads elsewhere.
    pub(super) fn key(&self) -> Option<&str> {
        let key = self.key.as_deref()?;
        (!key.is_empty() && !key.contains('/')).then_some(key)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn crc32c(&self) -> Option<u32> {
        u32::from_str_radix(&self.crc32c, 16).ok()
    }
}

/// Why a manifest cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// There is no manifest, or another program wrote it.
    #[error("its {MANIFEST} was not written by vivat")]
    Foreign,
    /// A newer program wrote it. The output may be complete, but only that program can tell.
    #[error(
        "its {MANIFEST} has format {found}, and this vivat reads formats up to {known}: \
         use a newer vivat"
    )]
    NewerFormat {
        /// Its version.
        found: u32,
        /// The newest version that this program reads.
        known: u32,
    },
}

/// The fields that every version has.
#[derive(Deserialize)]
struct Versioned {
    format_version: u32,
}

impl Manifest {
    /// Creates the manifest of a job's parts.
    pub fn new(cluster: ClusterId, job: JobId, parts: &[CommittedPart], suffix: &str) -> Self {
        Self {
            format_version: FORMAT_VERSION,
            cluster_id: cluster.to_string(),
            job_id: job.to_string(),
            parts: parts
                .iter()
                .enumerate()
                .map(|(partition, part)| ManifestPart {
                    name: super::part_name(partition) + suffix,
                    key: None,
                    bytes: part.output.bytes,
                    records: part.output.records,
                    crc32c: format!("{:08x}", part.output.crc32c),
                })
                .collect(),
            replaced: None,
            files: None,
        }
    }

    /// Adds the keys of the parts, in order, for an output of objects.
    pub(super) fn of_objects(mut self, keys: Vec<String>, replaced: Option<String>) -> Self {
        for (part, key) in self.parts.iter_mut().zip(keys) {
            part.key = Some(key);
        }
        Self { replaced, ..self }
    }

    /// Returns the tag that identifies the cluster and the job in object names.
    pub(super) fn tag(&self) -> String {
        let short = self.cluster_id.get(..8).unwrap_or(&self.cluster_id);
        format!("{short}-{}", self.job_id)
    }

    /// Returns the checksum of the manifest.
    pub(super) fn crc32c(&self) -> u64 {
        let json = self.to_json().unwrap_or_default();
        u64::from(crc32c::crc32c(&json))
    }

    pub(super) fn replaced(&self) -> Option<&str> {
        self.replaced.as_deref()
    }

    pub(super) fn parts(&self) -> &[ManifestPart] {
        &self.parts
    }

    /// Returns true if this job wrote the result.
    pub fn is_of(&self, cluster: ClusterId, job: JobId) -> bool {
        self.cluster_id == cluster.to_string() && self.job_id == job.to_string()
    }

    /// Returns the bytes that are stored.
    pub fn to_json(&self) -> io::Result<Vec<u8>> {
        let mut json = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        json.push(b'\n');
        Ok(json)
    }

    /// Like [`Self::to_json`], but with what is known of the inputs.
    pub fn to_json_with(&self, Origins { spec, journal }: &Origins) -> io::Result<Vec<u8>> {
        if spec.is_none() && journal.inputs.is_empty() {
            return self.to_json();
        }
        let mut inputs = journal.inputs.clone();
        inputs
            .iter_mut()
            .flat_map(|it| &mut it.files)
            .for_each(|file| file.at = None);
        let parameters = spec
            .iter()
            .flat_map(|it| it.steps.last())
            .flat_map(|it| &it.parameters);
        let side_files = spec.iter().flat_map(|spec| &spec.side_files);
        let files = spec.as_ref().map(|_| journal.files().count() as u64);
        let all = WithOrigins {
            manifest: Self {
                files,
                ..self.clone()
            },
            // Variables may hold secrets, and a result has more readers than its job.
            parameters: parameters.filter(|it| !it.0.starts_with("env.")).collect(),
            side_files: side_files.map(|file| &file.name).collect(),
            failed: journal.inputs.iter().flat_map(|it| &it.failure).collect(),
            inputs,
        };
        serde_json::to_vec(&all).map_err(io::Error::other)
    }

    /// Reads the manifest in a result's directory.
    pub fn read(directory: &Path) -> Result<Self, ManifestError> {
        match fs::read(directory.join(MANIFEST)) {
            Ok(json) => Self::decode(&json),
            Err(_) => Self::of_marker(directory).ok_or(ManifestError::Foreign),
        }
    }

    /// Returns what the name of the empty file says. It lists no parts.
    fn of_marker(directory: &Path) -> Option<Self> {
        fs::read_dir(directory).ok()?.find_map(|entry| {
            let name = entry.ok()?.file_name();
            let (cluster, job) = name.to_str()?.strip_prefix(JOB_MARKER)?.split_once('.')?;
            Some(Self {
                cluster_id: cluster.to_owned(),
                ..Self::new(ClusterId(0), job.parse().ok()?, &[], "")
            })
        })
    }

    /// Parses a manifest and checks its version.
    pub fn decode(json: &[u8]) -> Result<Self, ManifestError> {
        let foreign = |_| ManifestError::Foreign;
        let Versioned { format_version } = serde_json::from_slice(json).map_err(foreign)?;
        match format_version {
            FORMAT_VERSION => serde_json::from_slice(json).map_err(foreign),
            found if found > FORMAT_VERSION => Err(ManifestError::NewerFormat {
                found,
                known: FORMAT_VERSION,
            }),
            _never_written => Err(ManifestError::Foreign),
        }
    }
}

/// Returns true if the directory is a complete output. A link to one does not count.
pub fn is_whole(directory: &Path) -> bool {
    fs::symlink_metadata(directory).is_ok_and(|found| found.is_dir())
        && directory.join(SUCCESS).is_file()
        && Manifest::read(directory).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `worker/tests/released/README.md` says how this output was made.
    #[test]
    fn output_of_0_1_0_is_whole_and_names_its_job_and_parts() {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released/0.1.0/counts");
        assert!(is_whole(&released));
        let manifest = Manifest::read(&released).unwrap();
        assert_eq!(manifest.tag(), "cae592ff-job-1");
        for part in manifest.parts() {
            let bytes = fs::read(released.join(&part.name)).unwrap();
            assert_eq!(part.bytes(), bytes.len() as u64);
            assert_eq!(part.crc32c(), Some(crc32c::crc32c(&bytes)));
        }
        assert_eq!(manifest.parts().len(), 2);
    }

    #[test]
    fn manifest_of_a_newer_format_is_told_from_a_foreign_one_by_its_version_alone() {
        let newer = Manifest::decode(br#"{"format_version": 2, "parts": "elsewhere"}"#);
        let (found, known) = (2, 1);
        assert_eq!(newer, Err(ManifestError::NewerFormat { found, known }));
        let foreign = Manifest::decode(br#"{"format_version": 1, "parts": "elsewhere"}"#);
        assert_eq!(foreign, Err(ManifestError::Foreign));
    }
}
