//! Publishes a result in an object store.
//!
//! The commit point is a conditional put of the manifest. That manifest lists what remains to copy
//! and delete, so any process can finish the commit. A second put removes the list.

use std::collections::{BTreeMap, HashSet};
use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::{PutMode, UpdateVersion};
use vivat_shared::shown::shown;

use super::{CALLS_AT_ONCE, Objects};
use crate::output::faults::step;
use crate::output::manifest::{Manifest, Unfinished};
use crate::output::store::{Change, Listing, Swap};
use crate::output::tag::{is_copy_of_part, part_tag, pending_tag};
use crate::remote::RemoteError;
use crate::results::{MANIFEST, PENDING, SUCCESS, is_allowed};

/// How often another process may change the manifest while this one finishes a commit.
const RACES_MAX: u32 = 4;

/// The names of the files that a commit could not copy, each with the reason.
type Uncopied = BTreeMap<String, RemoteError>;

impl Objects {
    pub(super) async fn swap_and_sweep(&self, change: Change<'_>) -> io::Result<Swap> {
        let Change {
            before,
            mut manifest,
            dropped,
            leftovers,
        } = change;
        manifest.replaced = before.result.as_ref().map(Manifest::tag);
        let is_all = manifest.replaced.is_none() && before.staged.len() == manifest.parts.len();
        if !is_all {
            manifest.unfinished = Some(Unfinished { dropped, leftovers });
        }
        let has_files = manifest.files.is_some();
        let mode = match (&manifest.replaced, self.manifest().await?) {
            (None, None) => PutMode::Create,
            (Some(tag), Some((found, version))) if found.tag() == *tag => PutMode::Update(version),
            _ => return Ok(Swap::Lost),
        };
        let conditions = self.conditions(PENDING).await?;
        let is_guarded = if manifest.replaced.is_some() {
            conditions.guards_all()
        } else {
            conditions.guards_creation
        };
        step("manifest-put")?;
        if !is_guarded {
            self.gate.pass()?;
        }
        let Some(version) = self.put(MANIFEST, manifest.to_json(), mode).await? else {
            return Ok(Swap::Lost);
        };
        let uncopied = match self.finish_version(manifest, version).await? {
            Some(uncopied) => uncopied,
            None => self.finish_current().await?,
        };
        let problem = match uncopied.first_key_value() {
            Some((name, error)) => format!("cannot copy `{}` from _pending/: {error}", shown(name)),
            // Another process has finished the commit.
            None if has_files && self.get(SUCCESS).await?.is_none() => {
                "the store did not copy all files from _pending/".to_owned()
            }
            None => return Ok(Swap::Won),
        };
        Err(io::Error::other(format!(
            "{problem}, so old and new files are mixed; allow the workers to copy objects there, \
             and run the job again"
        )))
    }

    pub(super) async fn finish_current(&self) -> io::Result<Uncopied> {
        for _ in 0..RACES_MAX {
            let Some((manifest, version)) = self.manifest().await? else {
                return Ok(Uncopied::new());
            };
            if let Some(uncopied) = self.finish_version(manifest, version).await? {
                return Ok(uncopied);
            }
        }
        Err(io::Error::other("other jobs keep changing it"))
    }

    /// Finishes the commit of a manifest. Returns `None` if another process is faster.
    async fn finish_version(
        &self,
        mut manifest: Manifest,
        version: UpdateVersion,
    ) -> io::Result<Option<Uncopied>> {
        let mut uncopied = Uncopied::new();
        if let Some(unfinished) = manifest.unfinished.take() {
            step("finish-begin")?;
            self.gate.pass()?;
            self.withdraw_success(&manifest).await?;
            uncopied = self.copy_files(&manifest).await?;
            let is_deep = manifest.files.is_some()
                || unfinished.dropped.iter().any(|name| name.contains('/'));
            let listing = self.list_output(is_deep).await?;
            let garbage = stamp_files(&mut manifest, &listing, unfinished, &uncopied);
            // After another process has finished, these names may be those of a later result.
            let current = self.get(MANIFEST).await?;
            if current.is_none_or(|(_, current)| current.e_tag != version.e_tag) {
                return Ok(None);
            }
            self.sweep(&mut manifest, garbage, &listing).await?;
            step("manifest-put")?;
            let mode = PutMode::Update(version);
            if self
                .put(MANIFEST, manifest.to_json(), mode)
                .await?
                .is_none()
            {
                return Ok(None);
            }
        }
        // A file without a stamp may be the replaced one: it could not be copied, or release 0.3.0
        // was interrupted. Such a result stays incomplete until the next commit.
        if manifest.named_files().any(|file| file.stamp.is_none()) {
            return Ok(Some(uncopied));
        }
        step("success-put")?;
        // A later job may have withdrawn the marker.
        self.gate.pass()?;
        self.put(SUCCESS, Vec::new(), PutMode::Create).await?;
        Ok(Some(uncopied))
    }

    /// Gives the pending files their names.
    async fn copy_files(&self, manifest: &Manifest) -> io::Result<Uncopied> {
        stream::iter(manifest.named_files().filter(|file| file.at.is_some()))
            .map(|file| async move {
                Ok(self
                    .copy(file)
                    .await?
                    .map(|error| (file.name.clone(), error)))
            })
            .buffer_unordered(CALLS_AT_ONCE)
            .try_filter_map(|failed| async { io::Result::Ok(failed) })
            .try_collect()
            .await
    }

    /// Writes a small object if the condition holds, and then returns its version.
    async fn put(
        &self,
        key: &str,
        bytes: Vec<u8>,
        mode: PutMode,
    ) -> io::Result<Option<UpdateVersion>> {
        let (object, conditions) = (self.object(key)?, self.conditions(PENDING).await?);
        Ok(object.put_if(bytes.into(), mode, conditions).await?)
    }
}

/// Gives the copied files new stamps. Returns the keys that can go then.
fn stamp_files(
    manifest: &mut Manifest,
    listing: &Listing,
    unfinished: Unfinished,
    uncopied: &Uncopied,
) -> Vec<String> {
    for file in manifest.named_files_mut() {
        if file.at.take().is_some() {
            let stat = listing
                .get(&file.name)
                .filter(|_| !uncopied.contains_key(&file.name));
            file.stamp = stat.map(|stat| stat.stamp.clone().unwrap_or_default());
        }
    }

    // Pending files stay while the result lacks one of them.
    let is_leftover = |key: &&String| {
        let pending = pending_tag(key).filter(|_| uncopied.is_empty());
        let tag = pending.or_else(|| part_tag(key).filter(|_| !is_copy_of_part(key)));
        tag.is_some_and(|tag| unfinished.leftovers.contains(tag))
    };
    let mut garbage: Vec<String> = listing.keys().filter(is_leftover).cloned().collect();
    garbage.extend(
        unfinished
            .dropped
            .into_iter()
            .filter(|name| is_allowed(name)),
    );
    let names: HashSet<&str> = manifest.names().collect();
    garbage.retain(|key| !names.contains(key.as_str()));
    garbage.sort();
    garbage.dedup();
    garbage
}
