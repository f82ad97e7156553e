//! A prefix of an object store as the store of [files with names of their own](crate::results).
//!
//! Such a result cannot be replaced in one step. The commit deletes `_SUCCESS` and the dropped
//! files, puts the manifest, has the store copy the pending files, and puts `_SUCCESS` again.

use std::collections::HashSet;
use std::io::{self, Write};

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStoreExt, WriteMultipart};
use vivat_shared::cause::FailureCause;

use super::{MANIFEST, MANIFEST_BYTES_MAX, ObjectOutput, ObjectPart, SUCCESS, delete};
use crate::remote::{RemoteError, RemoteObject, retry_for, soon};
use crate::results::{
    Journal, Listing, PENDING, PendingFile, ResultFile, ResultStore, Stat, is_allowed,
};

const CALLS_AT_ONCE: usize = 16;
/// Several results for each of the most inputs. A file that is not listed is made again.
const LISTED_MAX: usize = 16_000_000;
/// A store copies this much well within the time of one call. More passes through the worker.
const COPIED_BYTES_MAX: u64 = 256 << 20;
/// A store takes 10,000 pieces of at least 5 MiB.
const PIECES_MAX: u64 = 9_000;
const PIECE_BYTES_MIN: usize = 8 << 20;

impl ObjectOutput {
    /// Returns the object with exactly this key below the prefix.
    fn at(&self, key: &str) -> Result<RemoteObject, RemoteError> {
        let prefix = self.stores.object(&self.location)?;
        let path = Path::parse(format!("{}/{key}", prefix.path));
        let path = path.map_err(|error| RemoteError::Refused {
            detail: error.to_string(),
        })?;
        Ok(RemoteObject { path, ..prefix })
    }

    pub(super) async fn list_below(&self, folder: &str) -> Result<Listing, RemoteError> {
        let (top, prefix) = (self.at(folder)?, self.prefix()?);
        let found = retry_for(|| top.store.list(&top.path, true, LISTED_MAX)).await?;
        let found = found
            .iter()
            .filter(|it| it.location != prefix)
            .filter_map(|it| {
                let key = it.location.as_ref().strip_prefix(prefix.as_ref())?;
                let modified_ns = it.last_modified.timestamp_nanos_opt()?.into();
                Some((
                    key.trim_start_matches('/').to_owned(),
                    Stat {
                        bytes: it.size,
                        modified_ns,
                    },
                ))
            });
        Ok(found.collect())
    }

    async fn bytes_of(&self, key: &str) -> Result<Option<Vec<u8>>, RemoteError> {
        let object = self.at(key)?;
        match retry_for(|| object.read(MANIFEST_BYTES_MAX)).await {
            Err(RemoteError::NotFound) => Ok(None),
            read => read.map(|(bytes, _)| Some(bytes)),
        }
    }

    /// Returns true if an earlier commit attempt has made the output complete.
    pub fn is_done(&self) -> Result<bool, FailureCause> {
        self.done(async {
            let is_ours = self
                .manifest()
                .await?
                .is_some_and(|it| it.0.is_of(self.cluster, self.job));
            Ok(is_ours && self.bytes_of(SUCCESS).await?.is_some())
        })
    }

    /// Marks the old output as incomplete, and deletes its files that the new one does not have.
    pub(super) async fn delete_dropped(&self, new: &Journal) -> Result<(), RemoteError> {
        let old = Journal::decode(&self.bytes_of(MANIFEST).await?.unwrap_or_default());
        let kept: HashSet<&str> = new.files().map(|it| it.name.as_str()).collect();
        delete(&self.at(SUCCESS)?).await?;
        let names = old.files().map(|it| it.name.as_str());
        self.delete_all(names.filter(|it| is_allowed(it) && !kept.contains(it)))
            .await
    }

    async fn delete_all(&self, keys: impl Iterator<Item = &str>) -> Result<(), RemoteError> {
        let delete = |key| async move { delete(&self.at(key)?).await };
        stream::iter(keys)
            .map(Ok)
            .try_for_each_concurrent(CALLS_AT_ONCE, delete)
            .await
    }

    pub(super) async fn copy_files(&self, journal: &Journal) -> Result<(), RemoteError> {
        let pending = stream::iter(journal.files().filter(|file| file.at.is_some()));
        let copy = |file| retry_for(move || self.copy(file));
        pending
            .map(Ok)
            .try_for_each_concurrent(CALLS_AT_ONCE, copy)
            .await
    }

    async fn copy(&self, file: &ResultFile) -> Result<(), RemoteError> {
        let (from, to) = (self.at(file.key())?, self.at(&file.name)?);
        if file.bytes <= COPIED_BYTES_MAX {
            return soon(from.store.objects.copy(&from.path, &to.path)).await;
        }
        let piece_bytes = usize::try_from(file.bytes / PIECES_MAX)
            .unwrap_or(0)
            .max(PIECE_BYTES_MIN);
        let upload = soon(to.store.objects.put_multipart(&to.path)).await?;
        let mut upload = WriteMultipart::new_with_chunk_size(upload, piece_bytes);
        let (_, mut pieces) = from.get(None).await?;
        while let Some(piece) = pieces.try_next().await? {
            soon(upload.wait_for_capacity(1)).await?;
            upload.put(piece);
        }
        soon(upload.finish()).await.map(drop)
    }

    fn done<T>(
        &self,
        work: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, FailureCause> {
        self.wait(work)?.map_err(|error| self.cause(&error))
    }
}

impl ResultStore for ObjectOutput {
    fn list(&self, with_result: bool) -> Result<Listing, FailureCause> {
        self.done(self.list_below(if with_result { "" } else { PENDING }))
    }

    fn read(&self, key: &str) -> Result<Vec<u8>, FailureCause> {
        Ok(self.done(self.bytes_of(key))?.unwrap_or_default())
    }

    fn create(&self, key: &str) -> Result<Box<dyn PendingFile>, FailureCause> {
        let object = self.at(key).map_err(|error| self.cause(&error))?;
        Ok(Box::new(ObjectPart::new(object, self.waiting.clone())))
    }

    fn write_journal(&self, key: &str, json: &[u8], _: &[String]) -> Result<(), FailureCause> {
        let mut object = self.create(key)?;
        let written = object.write_all(json).and_then(|()| object.complete());
        written.map_err(|error| self.write_cause(&error))
    }

    fn clear_pending(&self) -> Result<(), FailureCause> {
        let pending = self.done(self.list_below(PENDING))?;
        self.done(self.delete_all(pending.keys().map(String::as_str)))
    }

    fn write_cause(&self, error: &io::Error) -> FailureCause {
        Self::write_cause(self, error)
    }
}

impl PendingFile for ObjectPart {
    fn complete(mut self: Box<Self>) -> io::Result<()> {
        self.finish().map_err(io::Error::other)
    }
}
