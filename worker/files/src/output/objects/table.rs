//! A prefix that holds a Delta table.

use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectMeta, ObjectStoreExt, PutMode, PutPayload};
use vivat_engine::delta_log::{Entry, TableFolder};

use super::{CALLS_AT_ONCE, LISTED_MAX, Objects};
use crate::output::delta::{TableStore, is_foreign};
use crate::output::store::Staging;
use crate::remote::{self, RemoteError, Scheme, retry_for, soon};

/// S3 deletes this many objects with one request.
const DELETED_KEYS_MAX: usize = 1_000;

impl Objects {
    fn entry(&self, object: &ObjectMeta) -> Entry {
        let key = object.location.as_ref();
        let name = key.strip_prefix(self.prefix.path.as_ref()).unwrap_or(key);
        Entry {
            name: name.trim_start_matches('/').to_owned(),
            bytes: object.size,
            modified_ms: object.last_modified.timestamp_millis(),
        }
    }

    async fn delete_batch(&self, names: &[String]) -> io::Result<()> {
        if self.prefix.scheme == Scheme::S3 {
            let paths = names
                .iter()
                .map(|name| Ok(self.object(name)?.path))
                .collect::<io::Result<Vec<_>>>()?;
            let deleted = self
                .prefix
                .store
                .objects
                .delete_stream(stream::iter(paths).map(Ok).boxed());
            if soon(deleted.try_collect::<Vec<_>>()).await.is_ok() {
                return Ok(());
            }
        }
        // Single requests are retried, and their errors name the file.
        self.delete_all(names.to_vec()).await
    }

    async fn head(&self, name: &str) -> io::Result<Option<Entry>> {
        let object = self.object(name)?;
        match retry_for(|| soon(object.store.objects.head(&object.path))).await {
            Err(RemoteError::NotFound) => Ok(None),
            found => Ok(Some(self.entry(&found?))),
        }
    }
}

impl TableFolder for Objects {
    fn list(&self, folder: &str, after: &str) -> io::Result<Vec<Entry>> {
        let top = self.object(folder)?;
        let listing = retry_for(|| top.store.list(&top.path, false, LISTED_MAX));
        let (objects, _not_ours) = self.waiting.wait(listing)??;
        let entries = objects.iter().map(|object| self.entry(object));
        Ok(entries
            .filter(|entry| entry.name.starts_with(folder) && entry.name.as_str() > after)
            .collect())
    }

    fn stat(&self, name: &str) -> io::Result<Option<Entry>> {
        self.wait(self.head(name))
    }

    fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.read(name)
    }

    fn get_all(&self, names: &[&str]) -> io::Result<Vec<Option<Vec<u8>>>> {
        self.wait(self.get_each(names).try_collect())
    }

    fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<bool> {
        let (object, payload) = (self.object(name)?, PutPayload::from(bytes.to_vec()));
        let put = || {
            let objects = &object.store.objects;
            let put = objects.put_opts(&object.path, payload.clone(), PutMode::Create.into());
            remote::upload(bytes.len(), put)
        };
        match self.waiting.wait(retry_for(put))? {
            Ok(_) => Ok(true),
            Err(RemoteError::Taken) => Ok(false),
            Err(RemoteError::Unsupported) => Err(io::ErrorKind::Unsupported.into()),
            Err(error) => Err(error.into()),
        }
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_journal(name, bytes, &[])
    }
}

impl TableStore for Objects {
    fn any_name(&self) -> io::Result<Option<String>> {
        let top = &self.prefix;
        // This returns the first page.
        let listing = retry_for(|| top.store.list(&top.path, true, 0));
        let (objects, _not_ours) = self.waiting.wait(listing)??;
        let mut names = objects.iter().map(|object| self.entry(object).name);
        Ok(names.find(|name| is_foreign(name)))
    }

    fn stat_all(&self, names: &[&str]) -> io::Result<Vec<Option<Entry>>> {
        let heads = stream::iter(names).map(|name| self.head(name));
        self.wait(heads.buffered(CALLS_AT_ONCE).try_collect())
    }

    fn sync_log(&self) -> io::Result<()> {
        Ok(())
    }

    fn remove_all(&self, names: Vec<String>) -> io::Result<()> {
        names
            .chunks(DELETED_KEYS_MAX)
            .try_for_each(|batch| self.wait(self.delete_batch(batch)))
    }
}
