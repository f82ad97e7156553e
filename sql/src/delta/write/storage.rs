//! Gives the kernel the folder of an output. It knows that folder only as [`ROOT`].

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use delta_kernel::{
    FileMeta, FileSlice, KernelError, KernelResult, KernelResultIterator, StorageHandler,
};
use parking_lot::Mutex;
use url::Url;
use vivat_engine::delta_log::{Entry, TableFolder};
pub(super) use vivat_shared::delta::commit_name;

pub(super) const ROOT: &str = "memory:///table/";
/// The one file of a log that is replaced.
pub(super) const LAST_CHECKPOINT: &str = "_delta_log/_last_checkpoint";
/// A larger file of a log, which is a checkpoint, is not kept in memory.
const KNOWN_BYTES_MAX: usize = 4 << 20;

pub(super) struct FolderStorage {
    folder: Arc<dyn TableFolder>,
    /// The kernel replays the log for each question, and a commit asks several.
    known: Mutex<HashMap<String, Bytes>>,
}

impl FolderStorage {
    pub(super) fn new(folder: Arc<dyn TableFolder>) -> Self {
        Self {
            folder,
            known: Mutex::default(),
        }
    }

    /// Returns those of the files that exist. It fetches the unknown ones together.
    fn get_all<'n>(&self, names: &[&'n str]) -> KernelResult<HashMap<&'n str, Bytes>> {
        let (mut found, mut unknown) = (HashMap::new(), Vec::new());
        for name in names {
            if let Some(bytes) = self.known.lock().get(*name) {
                found.insert(*name, bytes.clone());
            } else {
                unknown.push(*name);
            }
        }

        let fetched = self
            .folder
            .get_all(&unknown)
            .map_err(KernelError::IOError)?;
        for (name, bytes) in unknown.into_iter().zip(fetched) {
            let Some(bytes) = bytes.map(Bytes::from) else {
                continue;
            };
            if name != LAST_CHECKPOINT && bytes.len() <= KNOWN_BYTES_MAX {
                self.known.lock().insert(name.to_owned(), bytes.clone());
            }
            found.insert(name, bytes);
        }
        Ok(found)
    }
}

fn name_of(url: &Url) -> KernelResult<&str> {
    let outside = || KernelError::unsupported(format!("its log names {url}, outside the table"));
    url.as_str().strip_prefix(ROOT).ok_or_else(outside)
}

fn file_meta(entry: &Entry) -> KernelResult<FileMeta> {
    let url = Url::parse(&format!("{ROOT}{}", entry.name))?;
    Ok(FileMeta::new(url, entry.modified_ms, entry.bytes))
}

impl StorageHandler for FolderStorage {
    fn list_from(
        &self,
        url: &Url,
        end: Option<&Url>,
    ) -> KernelResult<Box<dyn KernelResultIterator<FileMeta>>> {
        let after = name_of(url)?;
        let folder = &after[..after.rfind('/').map_or(0, |slash| slash + 1)];
        let entries = self.folder.list(folder, after);
        let mut entries = entries.map_err(KernelError::IOError)?;
        if let Some(end) = end.map(name_of).transpose()? {
            entries.retain(|entry| entry.name.as_str() < end);
        }
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Box::new(entries.into_iter().map(|entry| file_meta(&entry))))
    }

    fn read_files(
        &self,
        files: Vec<FileSlice>,
    ) -> KernelResult<Box<dyn KernelResultIterator<Bytes>>> {
        let names = files
            .iter()
            .map(|(url, _)| name_of(url))
            .collect::<KernelResult<Vec<_>>>()?;
        let found = self.get_all(&names)?;
        let read = |((_, range), name): (&FileSlice, &str)| {
            let bytes = found
                .get(name)
                .ok_or_else(|| KernelError::file_not_found(name))?;
            let within =
                |at: u64| usize::try_from(at).map_or(bytes.len(), |at| at.min(bytes.len()));
            Ok(match range {
                Some(range) => bytes.slice(within(range.start)..within(range.end)),
                None => bytes.clone(),
            })
        };
        let contents: Vec<_> = files.iter().zip(names).map(read).collect();
        Ok(Box::new(contents.into_iter()))
    }

    fn put(&self, url: &Url, bytes: Bytes, overwrite: bool) -> KernelResult<()> {
        let name = name_of(url)?;
        let is_written = if overwrite {
            self.folder.put(name, &bytes).map(|()| true)
        } else {
            self.folder.put_new(name, &bytes)
        };
        if is_written.map_err(KernelError::IOError)? {
            Ok(())
        } else {
            Err(KernelError::FileAlreadyExists(name.to_owned()))
        }
    }

    fn head(&self, url: &Url) -> KernelResult<FileMeta> {
        let name = name_of(url)?;
        let entry = self.folder.stat(name).map_err(KernelError::IOError)?;
        file_meta(&entry.ok_or_else(|| KernelError::file_not_found(name))?)
    }

    fn copy_atomic(&self, _: &Url, _: &Url) -> KernelResult<()> {
        Err(KernelError::unsupported("only catalogues copy commits"))
    }

    fn delete(&self, _: &Url) -> KernelResult<()> {
        Err(KernelError::unsupported("only a vacuum cleans a log"))
    }
}
