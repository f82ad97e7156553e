//! Writes output below a prefix of an object store.
//!
//! Objects cannot be renamed, and everything that is written is visible at once. So the manifest
//! defines the output: every reduce attempt writes an object of its own, and the manifest lists
//! those that count.
//!
//! ```text
//! PREFIX/part-00000.01234567-job-7.2   what attempt 2 of job 7's partition 0 wrote
//! PREFIX/_manifest.json                whose output it is, and the parts in order:
//!                                      name, key below PREFIX, bytes, records, CRC-32C
//! PREFIX/_SUCCESS                      empty, and last: the output is whole
//! ```
//!
//! The first manifest below a prefix is created by a conditional put, so of two jobs only one
//! succeeds. With `overwrite` a conditional put replaces the manifest that the plan found, so
//! readers see either the old output or the new one. The commit deletes objects that no manifest
//! lists, and the workers do so again when the job has ended. An object that is written even later
//! stays, but no manifest lists it.

mod commit;
mod files;
mod part;
mod read;

use std::io;
use std::sync::Arc;

use futures_util::StreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt};
use vivat_shared::attempt::OutputIdentity;
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{AttemptId, ClusterId, JobId};
use vivat_shared::limits::INPUT_FILES_MAX;
use vivat_shared::stage::is_suffix;

use super::manifest::{MANIFEST, Manifest, ManifestError, SUCCESS};
use crate::remote::{Location, RemoteError, RemoteObject, Stores, Waiting, retry_for, soon};
use crate::results::PENDING;

pub use part::ObjectPart;
pub use read::{ObjectResult, ReadError};

/// Limit of a manifest: enough for the records of the largest number of inputs.
pub const MANIFEST_BYTES_MAX: u64 = 2048 * INPUT_FILES_MAX as u64;
/// Maximum number of objects that are listed directly below a prefix: enough for several attempts
/// of all partitions.
const LISTED_MAX: usize = 1_000_000;

/// The output of one job.
#[derive(Debug, Clone)]
pub struct ObjectOutput {
    stores: Arc<Stores>,
    location: Location,
    display: String,
    cluster: ClusterId,
    job: JobId,
    /// What the names of the parts end with.
    suffix: String,
    waiting: Waiting,
}

/// The job that writes an output.
#[derive(Debug, Clone, Copy)]
pub struct Owner {
    /// The job's cluster.
    pub cluster: ClusterId,
    /// The job.
    pub job: JobId,
}

impl ObjectOutput {
    /// Returns the output at a URL.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is not valid, or if the worker's settings for its store are not.
    pub fn new(
        stores: &Arc<Stores>,
        url: &str,
        owner: Owner,
        waiting: Waiting,
    ) -> Result<Self, FailureCause> {
        let display = crate::remote::shown(url);
        let location = Location::parse(url).map_err(|reason| FailureCause::OutputUnwritable {
            path: display.clone(),
            detail: reason.to_owned(),
        })?;
        let output = Self {
            stores: stores.clone(),
            location,
            display,
            cluster: owner.cluster,
            job: owner.job,
            suffix: String::new(),
            waiting,
        };
        output.prefix().map_err(|error| output.cause(&error))?;
        Ok(output)
    }

    /// Lets the names of the parts end with this.
    pub fn with_suffix(self, suffix: &str) -> Self {
        let suffix = suffix.to_owned();
        Self { suffix, ..self }
    }

    /// Converts this error to the failure of the job.
    pub fn cause(&self, error: &RemoteError) -> FailureCause {
        error.of_output(&self.display)
    }

    /// Checks at plan time that nothing is below the prefix, except an output that may be replaced
    /// because of `overwrite`. Returns the identity of that output.
    pub fn check(
        &self,
        overwrite: bool,
        has_files: bool,
    ) -> Result<Option<OutputIdentity>, FailureCause> {
        self.wait(async {
            let exists = || FailureCause::OutputExists {
                path: self.display.clone(),
            };
            let failed = |error| self.cause(&error);
            if let Some((manifest, _)) = self.manifest().await.map_err(failed)? {
                return match overwrite || manifest.is_of(self.cluster, self.job) {
                    true => Ok(Some(identity(&manifest))),
                    false => Err(exists()),
                };
            }
            // Objects that attempts left behind are not an output.
            // Files with names of their own could replace objects at any depth.
            let found = match has_files {
                true => self
                    .list_below("")
                    .await
                    .map_err(failed)?
                    .into_keys()
                    .collect(),
                false => {
                    let found = self.list().await.map_err(failed)?;
                    let names = found
                        .iter()
                        .map(|it| it.location.filename().unwrap_or_default().to_owned());
                    names.collect::<Vec<_>>()
                }
            };
            match found
                .iter()
                .any(|key| !is_attempt_name(key) && !key.starts_with(PENDING))
            {
                true => Err(exists()),
                false => Ok(None),
            }
        })?
    }

    /// Starts the object of a reduce attempt.
    pub fn part(&self, attempt: AttemptId) -> Result<ObjectPart, FailureCause> {
        let key = self.key(attempt.task.index, attempt.number);
        let object = self.object(&key).map_err(|error| self.cause(&error))?;
        Ok(ObjectPart::new(object, self.waiting.clone()))
    }

    /// Converts an error of an [`ObjectPart`] to the failure of the job.
    pub fn write_cause(&self, error: &io::Error) -> FailureCause {
        let remote = error.get_ref().and_then(|inner| inner.downcast_ref());
        match remote {
            Some(remote) => self.cause(remote),
            None => FailureCause::OutputUnwritable {
                path: self.display.clone(),
                detail: error.to_string(),
            },
        }
    }

    /// Deletes the object of a reduce attempt.
    pub async fn discard(&self, attempt: AttemptId) -> Result<(), RemoteError> {
        delete(&self.object(&self.key(attempt.task.index, attempt.number))?).await
    }

    /// Deletes the objects of this job's attempts that no manifest lists. Called after the job has
    /// ended; errors may be ignored.
    pub async fn forget(&self) -> Result<(), RemoteError> {
        let manifest = self.manifest().await?;
        let ours = manifest.filter(|(manifest, _)| manifest.is_of(self.cluster, self.job));
        let named = ours.map(|(manifest, _)| manifest);
        self.delete_all_but(&self.tag(), named.as_ref()).await
    }

    /// Blocks this thread until the work is done or the attempt is stopped.
    fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, FailureCause> {
        self.waiting.wait(work).map_err(|error| self.cause(&error))
    }

    /// Returns the tag that identifies the cluster and the job in object names. The cluster is
    /// needed because two clusters that write to one store may use the same job number.
    fn tag(&self) -> String {
        let cluster = self.cluster.to_string();
        format!("{}-{}", &cluster[..8], self.job)
    }

    /// Returns the name of an attempt's object.
    fn key(&self, partition: u32, attempt: u16) -> String {
        format!(
            "part-{partition:05}.{}.{attempt}{}",
            self.tag(),
            self.suffix
        )
    }

    fn prefix(&self) -> Result<Path, RemoteError> {
        Ok(self.stores.object(&self.location)?.path)
    }

    /// Returns the object with this name below the prefix.
    fn object(&self, name: &str) -> Result<RemoteObject, RemoteError> {
        Ok(self.stores.object(&self.location)?.below(name))
    }

    /// Reads the manifest with its metadata, or returns `None` if there is none.
    async fn manifest(&self) -> Result<Option<(Manifest, ObjectMeta)>, RemoteError> {
        let object = self.object(MANIFEST)?;
        let read = retry_for(|| object.read(MANIFEST_BYTES_MAX)).await;
        let (json, meta) = match read {
            Ok(read) => read,
            Err(RemoteError::NotFound) => return Ok(None),
            Err(error) => return Err(error),
        };
        match Manifest::decode(&json) {
            Ok(manifest) => Ok(Some((manifest, meta))),
            Err(error) => Err(RemoteError::Refused {
                detail: error.to_string(),
            }),
        }
    }

    /// Lists the objects directly below the prefix.
    async fn list(&self) -> Result<Vec<ObjectMeta>, RemoteError> {
        let prefix = self.stores.object(&self.location)?;
        retry_for(|| async {
            let listed = prefix.store.objects.list_with_delimiter(Some(&prefix.path));
            let mut found = soon(listed).await?.objects;
            found.retain(|object| object.location != prefix.path);
            found.truncate(LISTED_MAX);
            Ok(found)
        })
        .await
    }

    /// Deletes the objects of a job's attempts, except those that the manifest lists.
    async fn delete_all_but(&self, tag: &str, named: Option<&Manifest>) -> Result<(), RemoteError> {
        let keep: Vec<&str> = named
            .iter()
            .flat_map(|manifest| manifest.parts())
            .filter_map(super::manifest::ManifestPart::key)
            .collect();
        let unwanted = |object: &ObjectMeta| {
            let name = object.location.filename().unwrap_or_default();
            attempt_tag(name) == Some(tag) && !keep.contains(&name)
        };
        let found = self.list().await?;
        let prefix = self.stores.object(&self.location)?;
        let deletions = found.into_iter().filter(unwanted).map(|object| {
            let object = RemoteObject {
                path: object.location,
                ..prefix.clone()
            };
            async move { delete(&object).await }
        });
        // Eight at a time, because there may be one for every partition.
        let mut deletions = futures_util::stream::iter(deletions).buffer_unordered(8);
        while let Some(deleted) = deletions.next().await {
            deleted?;
        }
        Ok(())
    }
}

async fn delete(object: &RemoteObject) -> Result<(), RemoteError> {
    let deleted = retry_for(|| soon(object.store.objects.delete(&object.path))).await;
    match deleted {
        Err(RemoteError::NotFound) => Ok(()),
        deleted => deleted,
    }
}

/// Returns the identity of an output, which distinguishes it from any other output at the same
/// place.
fn identity(manifest: &Manifest) -> OutputIdentity {
    let tag = manifest.tag();
    OutputIdentity {
        device: u64::from(crc32c::crc32c(tag.as_bytes())),
        inode: manifest.crc32c(),
    }
}

/// Returns the cluster and the job in the name of an attempt's object, or `None` for any other
/// name.
fn attempt_tag(name: &str) -> Option<&str> {
    let (part, rest) = name.split_once('.')?;
    let (tag, rest) = rest.split_once('.')?;
    let (attempt, suffix) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (cluster, job) = tag.split_once("-job-")?;
    let is_ours = part.strip_prefix("part-").is_some_and(digits)
        && cluster.len() == 8
        && cluster.bytes().all(|byte| byte.is_ascii_hexdigit())
        && digits(job)
        && digits(attempt)
        && (suffix.is_empty() || is_suffix(suffix));
    is_ours.then_some(tag)
}

/// Returns true if this is the name of a reduce attempt's object.
pub fn is_attempt_name(name: &str) -> bool {
    attempt_tag(name).is_some()
}

/// Names of the objects that mark an output.
pub const MARKERS: [&str; 2] = [MANIFEST, SUCCESS];

/// Returns the names below the prefix that a manifest lists, in order.
pub fn named_by(json: &[u8]) -> Result<Vec<String>, ManifestError> {
    let manifest = Manifest::decode(json)?;
    let keys = manifest
        .parts()
        .iter()
        .map(|part| part.key().map(str::to_owned));
    keys.collect::<Option<_>>().ok_or(ManifestError::Foreign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_an_attempt_is_told_from_any_other() {
        let name = "part-00000.01234567-job-7.2";
        assert_eq!(attempt_tag(name), Some("01234567-job-7"));
        for other in [
            "part-00000",
            "part-00000.csv",
            "part-.01234567-job-7.2",
            "part-00000.0123456-job-7.2",
            "part-00000.01234567-job-7.",
            "part-00000.01234567-job-.2",
            "_manifest.json",
        ] {
            assert_eq!(attempt_tag(other), None, "{other}");
        }
    }
}
