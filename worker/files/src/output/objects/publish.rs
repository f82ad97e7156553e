//! Publishes a result in an object store.
//!
//! The commit point is a conditional put of the manifest. That manifest lists what remains to copy
//! and delete, so any process can finish the commit. A second put removes the list.

use std::collections::HashSet;
use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectStoreExt, PutMode, PutPayload, UpdateVersion, WriteMultipart};

use super::{CALLS_AT_ONCE, Objects};
use crate::output::faults::step;
use crate::output::manifest::{Manifest, Unfinished};
use crate::output::store::{Change, Swap};
use crate::output::tag::{is_copy_of_part, part_tag, pending_tag};
use crate::remote::{self, RemoteError, RemoteObject, Scheme, retry_for, soon};
use crate::results::{MANIFEST, ResultFile, SUCCESS, is_allowed};

/// A store copies this much well within the time of one call. More passes through the worker.
const COPIED_BYTES_MAX: u64 = 256 << 20;
/// A store takes 10,000 pieces of at least 5 MiB.
const PIECES_MAX: u64 = 9_000;
const PIECE_BYTES_MIN: usize = 8 << 20;
/// How often another process may change the manifest while this one finishes a commit.
const RACES_MAX: u32 = 4;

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
        step("manifest-put")?;
        let Some(version) = self.put(MANIFEST, manifest.to_json(), mode).await? else {
            return Ok(Swap::Lost);
        };
        if self.finish_version(manifest, version).await? == Swap::Lost {
            self.finish_current().await?;
        }
        if has_files && self.get(SUCCESS).await?.is_none() {
            return Err(io::Error::other(
                "the store did not copy all files from _pending/, so old and new files are mixed; \
                 allow the workers to copy objects there, and run the job again",
            ));
        }
        Ok(Swap::Won)
    }

    pub(super) async fn finish_current(&self) -> io::Result<()> {
        for _ in 0..RACES_MAX {
            let Some((manifest, version)) = self.manifest().await? else {
                return Ok(());
            };
            if self.finish_version(manifest, version).await? == Swap::Won {
                return Ok(());
            }
        }
        Err(io::Error::other("other jobs keep changing it"))
    }

    /// Finishes the commit of a manifest, unless another process is faster.
    async fn finish_version(
        &self,
        mut manifest: Manifest,
        version: UpdateVersion,
    ) -> io::Result<Swap> {
        if let Some(unfinished) = manifest.unfinished.take() {
            step("finish-begin")?;
            self.delete(SUCCESS).await?;
            let garbage = self.copy_files(&mut manifest, unfinished).await?;
            // After another process has finished, these names may be those of a later result.
            let current = self.get(MANIFEST).await?;
            if current.is_none_or(|(_, current)| current.e_tag != version.e_tag) {
                return Ok(Swap::Lost);
            }
            self.delete_all(garbage).await?;
            step("manifest-put")?;
            let mode = PutMode::Update(version);
            if self
                .put(MANIFEST, manifest.to_json(), mode)
                .await?
                .is_none()
            {
                return Ok(Swap::Lost);
            }
        }
        // A file without a stamp may be the replaced one: it could not be copied, or release 0.3.0
        // was interrupted. Such a result stays incomplete until the next commit.
        if manifest.named_files().any(|file| file.stamp.is_none()) {
            return Ok(Swap::Won);
        }
        step("success-put")?;
        self.put(SUCCESS, Vec::new(), PutMode::Create).await?;
        Ok(Swap::Won)
    }

    /// Gives the pending files their names and new stamps. Returns the keys that can go then.
    async fn copy_files(
        &self,
        manifest: &mut Manifest,
        unfinished: Unfinished,
    ) -> io::Result<Vec<String>> {
        let pending = manifest.named_files().filter(|file| file.at.is_some());
        let missing: HashSet<String> = stream::iter(pending)
            .map(|file| async move { Ok((!self.copy(file).await?).then(|| file.name.clone())) })
            .buffer_unordered(CALLS_AT_ONCE)
            .try_filter_map(|name| async { io::Result::Ok(name) })
            .try_collect()
            .await?;
        let listing = self.list_output(manifest.files.is_some()).await?;
        for file in manifest.named_files_mut() {
            if file.at.take().is_some() {
                let stat = listing
                    .get(&file.name)
                    .filter(|_| !missing.contains(&file.name));
                file.stamp = stat.map(|stat| stat.stamp.clone().unwrap_or_default());
            }
        }

        // Pending files stay while the result lacks one of them.
        let is_leftover = |key: &String| {
            let pending = pending_tag(key).filter(|_| missing.is_empty());
            let tag = pending.or_else(|| part_tag(key).filter(|_| !is_copy_of_part(key)));
            tag.is_some_and(|tag| unfinished.leftovers.contains(tag))
        };
        let mut garbage: Vec<String> = listing.into_keys().filter(is_leftover).collect();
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
        Ok(garbage)
    }

    /// Copies a pending file to its name. Returns true if that name has its bytes afterwards.
    async fn copy(&self, file: &ResultFile) -> io::Result<bool> {
        step("object-copy")?;
        let from = self.object(file.staged_at().unwrap_or(&file.name))?;
        let to = self.object(&file.name)?;
        match retry_for(|| copy(&from, &to, file.bytes)).await {
            Ok(()) => Ok(true),
            // The next job must still be able to replace this result.
            Err(RemoteError::Refused { .. } | RemoteError::Denied { .. }) => Ok(false),
            // An earlier try may have copied and deleted it.
            Err(RemoteError::NotFound) => match retry_for(|| checksum(&to)).await {
                Err(RemoteError::NotFound) => Ok(false),
                found => Ok(found? == file.crc32c),
            },
            Err(error) => Err(error.into()),
        }
    }

    /// Writes a small object if the condition holds, and then returns its version.
    async fn put(
        &self,
        key: &str,
        bytes: Vec<u8>,
        mode: PutMode,
    ) -> io::Result<Option<UpdateVersion>> {
        let (object, payload) = (self.object(key)?, PutPayload::from(bytes));
        let put = |mode: PutMode| {
            remote::upload(
                payload.content_length(),
                object
                    .store
                    .objects
                    .put_opts(&object.path, payload.clone(), mode.into()),
            )
        };
        match retry_for(|| put(mode.clone())).await {
            Err(RemoteError::Taken) => Ok(None),
            Err(RemoteError::Unsupported) => {
                Ok(Some(retry_for(|| put(PutMode::Overwrite)).await?.into()))
            }
            written => Ok(Some(written?.into())),
        }
    }

    /// Returns false if the store refuses or ignores conditions. It tries one that cannot hold.
    pub(super) async fn has_conditional_puts(&self) -> io::Result<bool> {
        let key = self.owner.pending_prefix() + "probe";
        let object = self.object(&key)?;
        let never = PutMode::Update(UpdateVersion {
            e_tag: Some("\"0\"".to_owned()),
            version: Some("1".to_owned()),
        });
        let put = object
            .store
            .objects
            .put_opts(&object.path, PutPayload::new(), never.into());
        match soon(put).await {
            Ok(_) => self.delete(&key).await.map(|()| false),
            Err(error) => Ok(error != RemoteError::Unsupported),
        }
    }
}

pub(super) async fn checksum(object: &RemoteObject) -> Result<u32, RemoteError> {
    let ((_, mut pieces), mut sum) = (object.get(None).await?, 0);
    while let Some(piece) = pieces.try_next().await? {
        sum = crc32c::crc32c_append(sum, &piece);
    }
    Ok(sum)
}

async fn copy(from: &RemoteObject, to: &RemoteObject, bytes: u64) -> Result<(), RemoteError> {
    // Azure may answer before its copy is done, and the library does not ask.
    if bytes <= COPIED_BYTES_MAX && from.scheme != Scheme::Azure {
        return soon(from.store.objects.copy(&from.path, &to.path)).await;
    }
    let piece_bytes = usize::try_from(bytes / PIECES_MAX)
        .unwrap_or(0)
        .max(PIECE_BYTES_MIN);
    let (_, mut pieces) = from.get(None).await?;
    let upload = soon(to.store.objects.put_multipart(&to.path)).await?;
    let mut upload = WriteMultipart::new_with_chunk_size(upload, piece_bytes);
    while let Some(piece) = pieces.try_next().await? {
        remote::upload(piece_bytes, upload.wait_for_capacity(1)).await?;
        upload.put(piece);
    }
    remote::upload(piece_bytes, upload.finish()).await.map(drop)
}
