//! A prefix that holds a Delta table.

use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectMeta, ObjectStoreExt, PutMode};
use vivat_engine::delta_log::{Entry, TableFolder};

use super::{CALLS_AT_ONCE, LISTED_MAX, Objects};
use crate::output::delta::{Exclusion, PENDING_FOLDER, TableStore, is_foreign};
use crate::output::store::Staging;
use crate::remote::{RemoteError, Scheme, retry_for, soon};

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
        let start = self.object(after)?.path;
        let start = (after > folder).then_some(&start);
        let listing = retry_for(|| top.store.list_after(&top.path, start, LISTED_MAX));
        let objects = self.waiting.wait(listing)??;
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
        let (object, conditions) = (
            self.object(name)?,
            self.wait(self.conditions(PENDING_FOLDER))?,
        );
        let put = object.put_if(bytes.to_vec().into(), PutMode::Create, conditions);
        Ok(self.waiting.wait(put)??.is_some())
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_journal(name, bytes, &[])
    }
}

impl TableStore for Objects {
    fn exclusion(&self) -> io::Result<Exclusion> {
        if self.wait(self.conditions(PENDING_FOLDER))?.guards_creation {
            Ok(Exclusion::All)
        } else {
            Ok(Exclusion::None)
        }
    }

    fn get_uncached(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.read(name)
    }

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

    fn list_all(&self) -> io::Result<Vec<Entry>> {
        let top = &self.prefix;
        let listing = retry_for(|| top.store.list(&top.path, true, LISTED_MAX));
        let (objects, _not_ours) = self.waiting.wait(listing)??;
        if objects.len() > LISTED_MAX {
            let problem = format!("it has more than {LISTED_MAX} objects");
            return Err(io::Error::other(problem));
        }
        Ok(objects.iter().map(|object| self.entry(object)).collect())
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
