//! Datasets and their blocks.
//!
//! A dataset's files are stored one after another, and their bytes are cut into blocks at the ends
//! of records. Small files share a block, a large file has many. A long list of files is stored in
//! blocks of its own, after the data.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::{BlockId, DatasetId, WorkerId};
use crate::job::{InputFormat, SpecError};
use crate::limits;

/// Prefix of a dataset's location.
pub const SCHEME: &str = "vivat://";
/// Default number of replicas of a block.
pub const REPLICAS_DEFAULT: u8 = 2;
/// Default size of a block in bytes: 64 MiB.
pub const BLOCK_BYTES_DEFAULT: u64 = 64 * 1024 * 1024;

/// Id, size and checksum of a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlockSummary {
    /// The block's id.
    pub id: BlockId,
    /// Size of its data.
    pub bytes: u64,
    /// CRC-32C of its data.
    pub crc32c: u32,
}

/// A block and the workers that acknowledged it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicatedBlock {
    /// The block.
    pub summary: BlockSummary,
    /// The workers that have it, without duplicates.
    pub workers: Vec<WorkerId>,
}

/// A worker that has a replica of a block.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The worker.
    pub worker: WorkerId,
    /// `HOST:PORT`.
    pub address: String,
}

/// A block, and the workers from which it can be read now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocatedBlock {
    /// The block.
    pub summary: BlockSummary,
    /// The holders that are registered now.
    pub holders: Vec<Holder>,
}

/// One file of a dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetFile {
    /// Relative path, with `/` as the separator.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// CRC-32C of its bytes.
    pub crc32c: u32,
}

/// What `get` creates from a dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display(rename_all = "lowercase")]
pub enum Shape {
    /// One file, because the dataset came from one source.
    File,
    /// A directory with named files.
    Directory,
}

/// What a new dataset should be like.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatasetSpec {
    /// Its name, see [`check_name`].
    pub name: String,
    /// The format of its records. Blocks are cut only between records.
    pub format: InputFormat,
    /// What `get` creates from it.
    pub shape: Shape,
    /// Number of replicas of each block, 1 to [`limits::REPLICAS_MAX`].
    pub replicas: u8,
}

impl DatasetSpec {
    /// Checks every bound.
    ///
    /// # Errors
    ///
    /// Returns an error that names the first field that is out of its bounds.
    pub fn validate(&self) -> Result<(), SpecError> {
        check_name("name", &self.name)?;
        if self.replicas == 0 || self.replicas > limits::REPLICAS_MAX {
            return Err(SpecError {
                field: "replicas".to_owned(),
                problem: format!("1 to {}", limits::REPLICAS_MAX),
            });
        }
        Ok(())
    }
}

/// Checks the name of a dataset or a value. Names are never used as paths, and must not look like
/// one.
///
/// # Errors
///
/// Returns an error that says which names are allowed.
pub fn check_name(field: &str, name: &str) -> Result<(), SpecError> {
    let fits = (1..=limits::DATASET_NAME_BYTES_MAX).contains(&name.len());
    let plain = !name.contains(['/', '\\']) && !name.chars().any(char::is_control);
    if fits && plain && name != "." && name != ".." {
        return Ok(());
    }
    Err(SpecError {
        field: field.to_owned(),
        problem: format!(
            "1 to {} bytes without slashes and control characters, and not `.` or `..`; not `{}`",
            limits::DATASET_NAME_BYTES_MAX,
            name.escape_debug().take(80).collect::<String>()
        ),
    })
}

/// Returns true if a file's name in a dataset can't lead out of the directory that it is written
/// to: no part of it is empty, `.` or `..`.
#[must_use]
pub fn is_contained(name: &str) -> bool {
    (1..=limits::PATH_BYTES_MAX).contains(&name.len())
        && !name.contains('\0')
        && name
            .split('/')
            .all(|part| !part.is_empty() && part != "." && part != "..")
}

/// Returns the id of a block that a reduce attempt writes. Each attempt has ids of its own, so that
/// a late attempt never overwrites blocks of the accepted one.
#[must_use]
pub fn output_block(output: DatasetId, partition: u32, attempt: u16, number: u16) -> BlockId {
    BlockId {
        dataset: output,
        index: (u64::from(partition) << 32) | (u64::from(attempt) << 16) | u64::from(number),
    }
}

/// Returns the name of a partition's file in an output.
#[must_use]
pub fn part_name(partition: u32) -> String {
    format!("part-{partition:05}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_dataset_is_never_a_path() {
        for name in ["", ".", "..", "../x", "/x", "a/b", "a\\b", "a\nb", "\0"] {
            assert!(check_name("name", name).is_err(), "{name:?}");
        }
        let long = "x".repeat(limits::DATASET_NAME_BYTES_MAX + 1);
        assert!(check_name("name", &long).is_err());
        for name in ["a", "Spiele 2016", "größe", "...", "a.b"] {
            assert_eq!(check_name("name", name), Ok(()), "{name:?}");
        }
    }

    #[test]
    fn file_of_a_dataset_stays_below_its_directory() {
        for name in [
            "",
            "/etc/passwd",
            "../x",
            "a/../../x",
            "a//b",
            "a/",
            ".",
            "a\0",
        ] {
            assert!(!is_contained(name), "{name:?}");
        }
        for name in ["a", "a/b", "..a/b..", "a b/ü"] {
            assert!(is_contained(name), "{name:?}");
        }
    }

    #[test]
    fn attempts_of_all_partitions_write_under_different_ids() {
        let ids =
            [(0, 1, 0), (0, 1, 1), (0, 2, 0), (1, 1, 0)].map(|(partition, attempt, number)| {
                output_block(DatasetId(7), partition, attempt, number).index
            });
        assert!(ids.is_sorted_by(|a, b| a < b), "{ids:?}");
    }
}
