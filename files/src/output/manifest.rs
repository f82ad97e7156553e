//! `_manifest.json`, which says which job wrote a result and lists its files.
//!
//! Released workers refuse any format but 1, so fields are only added.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vivat_shared::attempt::{OutputIdentity, PartOutput};
use vivat_shared::dataset::part_name;
use vivat_shared::failed_inputs::FailedInput;
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;
use vivat_shared::masking::mask;
use xxhash_rust::xxh3::xxh3_64;

use super::store::Layout;
use super::tag::{Owner, tag};
use crate::results::{Journal, MANIFEST, Record, ResultFile};

const FORMAT_VERSION: u32 = 1;

/// The file's content.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    format_version: u32,
    pub(super) cluster_id: String,
    pub(super) job_id: String,
    pub(super) parts: Vec<ManifestPart>,
    /// For objects: the tag of the result that this one has replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replaced: Option<String>,
    /// How many files with names of their own the result has, instead of parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) files: Option<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    parameters: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    side_files: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failed: Option<Vec<FailedInput>>,
    /// What became of each input. A result of parts has only those that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<Record>,
    /// For objects: the commit has more to do. The records say which files it must copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unfinished: Option<Unfinished>,
    /// For objects: the files of earlier results that could not be deleted, with their stamps.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) undeleted: BTreeMap<String, String>,
    /// What the names of the parts end with. A directory with such parts has empty markers instead
    /// of this file.
    #[serde(skip)]
    pub(super) suffix: String,
    /// The markers that list the files of a directory with partitions.
    #[serde(skip)]
    pub(super) path_markers: Vec<String>,
}

/// What remains to be deleted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Unfinished {
    /// The names that only the replaced result had.
    pub dropped: Vec<String>,
    /// The tags of the jobs whose staged files go.
    pub leftovers: BTreeSet<String>,
}

/// One part of a result.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ManifestPart {
    /// Like `part-00000`, with the suffix.
    pub name: String,
    /// Where it was staged. An object stays there. In a directory, a published part has its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    /// Its size.
    pub bytes: u64,
    pub(super) records: u64,
    /// Checksum of the part, as eight hexadecimal digits.
    pub(super) crc32c: String,
}

impl ManifestPart {
    /// Returns the key below the prefix, or `None` for a part of a directory and for a key that
    /// leads elsewhere.
    pub(super) fn key(&self) -> Option<&str> {
        let key = self.key.as_deref()?;
        (!key.is_empty() && !key.contains('/')).then_some(key)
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
    /// Creates a manifest without parts.
    pub fn new(owner: Owner, layout: &Layout, journal: Journal, spec: Option<&JobSpec>) -> Self {
        let has_files = layout.has_named_files();
        let spec = spec.filter(|_| has_files);
        let step = spec.and_then(|spec| spec.steps.last());
        let mut parameters = step.map(|step| step.parameters.clone()).unwrap_or_default();
        // Variables may hold secrets, and a result has more readers than its job.
        parameters.retain(|name, _| !name.starts_with("env."));
        parameters.values_mut().for_each(mask);
        let side_files = spec.iter().flat_map(|spec| &spec.side_files);
        let failed = journal
            .inputs
            .iter()
            .filter_map(|record| record.failure.clone());
        Self {
            format_version: FORMAT_VERSION,
            cluster_id: owner.cluster.to_string(),
            job_id: owner.job.to_string(),
            files: has_files.then(|| journal.files().count() as u64),
            parameters,
            side_files: side_files.map(|file| file.name.clone()).collect(),
            failed: (has_files || !journal.inputs.is_empty()).then(|| failed.collect()),
            inputs: journal.inputs,
            suffix: layout.suffix().to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn add_part(&mut self, part: PartOutput, key: String) {
        let partition = u32::try_from(self.parts.len()).expect("tasks have 32-bit numbers");
        self.parts.push(ManifestPart {
            name: part_name(partition) + &self.suffix,
            key: Some(key),
            bytes: part.bytes,
            records: part.records,
            crc32c: format!("{:08x}", part.crc32c),
        });
    }

    pub(super) fn tag(&self) -> String {
        tag(&self.cluster_id, &self.job_id)
    }

    /// Tells this result from every other at the same place.
    pub(super) fn identity(&self) -> OutputIdentity {
        let owner = format!("{} {}", self.cluster_id, self.job_id);
        OutputIdentity::from_hash(xxh3_64(owner.as_bytes()))
    }

    /// Returns true if this job wrote the result.
    pub fn is_of(&self, owner: Owner) -> bool {
        self.cluster_id == owner.cluster.to_string() && self.job_id == owner.job.to_string()
    }

    /// Returns true if a job of the same cluster wrote the result, which was submitted earlier.
    pub(super) fn is_of_earlier_job(&self, owner: Owner) -> bool {
        let job = self.job_id.parse::<JobId>();
        self.cluster_id == owner.cluster.to_string() && job.is_ok_and(|job| job < owner.job)
    }

    /// Returns the parts, in order.
    pub fn parts(&self) -> &[ManifestPart] {
        &self.parts
    }

    pub(super) fn named_files(&self) -> impl Iterator<Item = &ResultFile> {
        self.inputs.iter().flat_map(|record| &record.files)
    }

    pub(super) fn named_files_mut(&mut self) -> impl Iterator<Item = &mut ResultFile> {
        self.inputs.iter_mut().flat_map(|record| &mut record.files)
    }

    /// Returns the names that the parts and files have below the output.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let parts = self
            .parts
            .iter()
            .map(|part| part.key().unwrap_or(&part.name));
        parts.chain(self.named_files().map(|file| file.name.as_str()))
    }

    /// Returns the bytes that are stored. Only a manifest without records is indented.
    pub fn to_json(&self) -> Vec<u8> {
        let encoded = if self.inputs.is_empty() {
            serde_json::to_vec_pretty(self)
        } else {
            serde_json::to_vec(self)
        };
        let mut json = encoded.expect("texts, numbers and lists always encode");
        json.push(b'\n');
        json
    }

    /// Parses a manifest and checks its version.
    pub fn decode(json: &[u8]) -> Result<Self, ManifestError> {
        if let Ok(manifest) = serde_json::from_slice::<Self>(json)
            && manifest.format_version == FORMAT_VERSION
        {
            return Ok(manifest);
        }
        match serde_json::from_slice(json) {
            Ok(Versioned { format_version }) if format_version > FORMAT_VERSION => {
                Err(ManifestError::NewerFormat {
                    found: format_version,
                    known: FORMAT_VERSION,
                })
            }
            Ok(_) | Err(_) => Err(ManifestError::Foreign),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// `worker/tests/released/README.md` says how this output was made.
    #[test]
    fn output_of_0_1_0_names_its_job_and_parts() {
        let released =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../worker/tests/released/0.1.0/counts");
        let manifest = Manifest::read(&released).unwrap().unwrap();
        assert_eq!(manifest.tag(), "cae592ff-job-1");
        for part in manifest.parts() {
            let bytes = fs::read(released.join(&part.name)).unwrap();
            assert_eq!(part.bytes, bytes.len() as u64);
            assert_eq!(part.crc32c(), Some(crc32c::crc32c(&bytes)));
        }
        assert_eq!(manifest.parts().len(), 2);
    }

    #[test]
    fn manifest_of_a_newer_format_is_told_from_a_foreign_one_by_its_version_alone() {
        let newer = Manifest::decode(br#"{"format_version": 2, "parts": "elsewhere"}"#);
        let (found, known) = (2, 1);
        assert_eq!(
            newer.err(),
            Some(ManifestError::NewerFormat { found, known })
        );
        let foreign = Manifest::decode(br#"{"format_version": 1, "parts": "elsewhere"}"#);
        assert_eq!(foreign.err(), Some(ManifestError::Foreign));
    }
}
