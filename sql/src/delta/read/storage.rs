//! Gives the kernel the files of a table's listing, and finds the files that its log names.
//!
//! The kernel sees every table at [`ROOT`], so that it cannot name a file that was not listed. All
//! bytes come through the opener of the listing, which checks the worker's rules.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use delta_kernel::{
    FileMeta, FileSlice, KernelError, KernelResult, KernelResultIterator, StorageHandler,
};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use url::Url;
use vivat_engine::{CancelFlag, EngineError, LocalFiles, WholeFile};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::dataset::is_contained;
use vivat_shared::delta::{IMMUTABLE, LOG, table_name};

use super::refusal;

pub(super) const ROOT: &str = "memory:///";
/// The kernel reads a file of the log up to three times. This much of them is kept for that.
const CACHE_BYTES_MAX: usize = 16 << 20;
/// A writer replaces this hint at any time, and the listing makes it needless.
const HINT: &str = "_delta_log/_last_checkpoint";

/// The files of one table. It cannot write.
#[derive(Clone)]
pub(super) struct Storage {
    /// The table's folder, without a slash at its end.
    folder: WholeFile,
    /// By their paths below the folder.
    listed: Arc<BTreeMap<String, WholeFile>>,
    cache: Arc<Mutex<Cache>>,
    cancel: CancelFlag,
}

#[derive(Default)]
struct Cache {
    files: HashMap<String, Bytes>,
    bytes: usize,
}

impl Storage {
    pub(super) fn from_listing(files: &[WholeFile], cancel: &CancelFlag) -> KernelResult<Self> {
        let mixed = || {
            refusal("a Delta table cannot be one table with other inputs: use `union all`".into())
        };
        let (log, files) = files.split_first().ok_or_else(mixed)?;
        let mut folder = log.clone();
        table_name(&log.file)
            .ok_or_else(mixed)?
            .clone_into(&mut folder.file.display);
        folder.file.path.truncate(log.file.path.len() - LOG.len());

        let (prefix, mut listed) = (format!("{}/", folder.file.path), BTreeMap::new());
        // Only the listing of an upload has more than the log.
        let is_upload = matches!(log.file.origin, InputOrigin::Dataset { .. });
        for whole in files {
            if !is_upload && !whole.file.path.starts_with(&log.file.path) {
                return Err(mixed());
            }
            let name = whole.file.path.strip_prefix(&prefix);
            let name = name
                .filter(|_| table_name(&whole.file).is_none())
                .ok_or_else(mixed)?;
            listed.insert(name.to_owned(), whole.clone());
        }
        listed.remove(HINT);
        Ok(Self {
            folder,
            listed: Arc::new(listed),
            cache: Arc::default(),
            cancel: cancel.clone(),
        })
    }

    /// Returns a storage that has these bytes at a path below [`ROOT`], and nothing else.
    pub(super) fn from_bytes(file: WholeFile, path: &str, bytes: Bytes) -> Self {
        let files = HashMap::from([(path.to_owned(), bytes)]);
        Self {
            folder: file,
            listed: Arc::default(),
            cache: Arc::new(Mutex::new(Cache { files, bytes: 0 })),
            cancel: CancelFlag::default(),
        }
    }

    /// Returns the file that the log names by a URI, relative to the table or absolute. It has at
    /// least `bytes` bytes. A file that is gone fails only the scan that needs it.
    pub(super) fn locate(&self, uri: &str, bytes: u64) -> KernelResult<WholeFile> {
        let InputFile {
            path: folder,
            display,
            origin,
            ..
        } = &self.folder.file;
        let name = decoded(uri);
        if let Some(listed) = self.listed.get(&name) {
            return Ok(listed.clone());
        }
        if matches!(origin, InputOrigin::Dataset { .. }) {
            return Err(refusal(format!(
                "its log names {name}, which is not in its folder and so was not uploaded; a \
                 vacuum deletes the files of earlier versions"
            )));
        }
        let absolute = Url::parse(uri).ok().filter(|_| uri.contains(":/"));
        let (path, display) = match &absolute {
            Some(url) => self.absolute(url).map(|path| (path.clone(), path))?,
            None if name.starts_with('/') && origin.is_local() => (name.clone(), name.clone()),
            None => (format!("{folder}/{name}"), format!("{display}/{name}")),
        };

        let is_local = path.starts_with('/');
        let origin = if is_local {
            InputOrigin::FileSystem { modified_ns: 0 }
        } else {
            InputOrigin::Remote {
                version: IMMUTABLE.to_owned(),
            }
        };
        let file = InputFile {
            path,
            display,
            bytes,
            origin,
            header: Vec::new(),
            sample: None,
        };
        let mut whole = WholeFile {
            file,
            ..self.folder.clone()
        };
        if is_local {
            // The worker must agree first, or a job could learn the sizes of closed files.
            if absolute.is_some() || !is_contained(&name) {
                whole.open().map_err(KernelError::generic_err)?;
            }
            let found = LocalFiles::describe(Path::new(&whole.file.path), &whole.file.display);
            whole.file = found.unwrap_or(whole.file);
        }
        Ok(whole)
    }

    /// Returns an absolute URL as the path of an input.
    fn absolute(&self, url: &Url) -> KernelResult<String> {
        let (bucket, key) = (url.host_str().unwrap_or_default(), decoded(url.path()));
        match url.scheme() {
            // The tasks over a table in a store may run on any machine.
            "file" if self.folder.file.origin.is_local() && bucket.is_empty() => Ok(key),
            "s3" | "s3a" | "s3n" => Ok(format!("s3://{bucket}{key}")),
            scheme @ ("gs" | "az") => Ok(format!("{scheme}://{bucket}{key}")),
            scheme => Err(refusal(format!(
                "its log names a file at `{scheme}:`, which this table cannot reach: {key}"
            ))),
        }
    }

    fn read(&self, name: &str) -> KernelResult<Bytes> {
        if self.cancel.is_cancelled() {
            return Err(KernelError::generic_err(EngineError::Cancelled));
        }
        if let Some(bytes) = self.cache.lock().files.get(name) {
            return Ok(bytes.clone());
        }
        let whole = self
            .listed
            .get(name)
            .ok_or_else(|| KernelError::file_not_found(name))?;
        let bytes = Bytes::from(
            whole
                .bytes(0..whole.file.bytes)
                .map_err(KernelError::generic_err)?,
        );

        let mut cache = self.cache.lock();
        if cache.bytes + bytes.len() <= CACHE_BYTES_MAX {
            cache.bytes += bytes.len();
            cache.files.insert(name.to_owned(), bytes.clone());
        }
        Ok(bytes)
    }
}

fn decoded(uri: &str) -> String {
    percent_decode_str(uri).decode_utf8_lossy().into_owned()
}

/// Returns the path below the table of a file that the kernel asks for.
fn relative(url: &Url) -> String {
    if let Some(below) = url.as_str().strip_prefix(ROOT) {
        return decoded(below);
    }
    // A checkpoint may name its sidecars by absolute paths, but they are always in this folder.
    let name = url.path().rsplit('/').next().unwrap_or_default();
    format!("_delta_log/_sidecars/{}", decoded(name))
}

fn meta(name: &str, whole: &WholeFile) -> KernelResult<FileMeta> {
    let mut url = Url::parse(ROOT)?;
    url.set_path(&format!("/{name}"));
    Ok(FileMeta::new(url, 0, whole.file.bytes))
}

fn read_only<T>() -> KernelResult<T> {
    Err(KernelError::unsupported(
        "a table that is read cannot be written",
    ))
}

impl StorageHandler for Storage {
    fn list_from(
        &self,
        url: &Url,
        end: Option<&Url>,
    ) -> KernelResult<Box<dyn KernelResultIterator<FileMeta>>> {
        let (start, end) = (relative(url), end.map(relative));
        let folder = &start[..start.rfind('/').map_or(0, |slash| slash + 1)];
        let files: Vec<_> = self
            .listed
            .iter()
            .filter(|(name, _)| name.starts_with(folder) && **name > start)
            .filter(|(name, _)| end.as_ref().is_none_or(|end| *name < end))
            .map(|(name, whole)| meta(name, whole))
            .collect();
        Ok(Box::new(files.into_iter()))
    }

    fn read_files(
        &self,
        files: Vec<FileSlice>,
    ) -> KernelResult<Box<dyn KernelResultIterator<Bytes>>> {
        let names: Vec<_> = files.iter().map(|(url, _)| relative(url)).collect();
        let mut reads = names
            .iter()
            .filter(|name| !self.cache.lock().files.contains_key(*name))
            .filter_map(|name| self.listed.get(name))
            .map(|whole| (&whole.file, 0..whole.file.bytes));
        self.folder.opener.announce(&mut reads);

        if files.iter().any(|(_, range)| range.is_some()) {
            return Err(KernelError::unsupported(
                "the files of a log are read whole",
            ));
        }
        let storage = self.clone();
        Ok(Box::new(
            names.into_iter().map(move |name| storage.read(&name)),
        ))
    }

    fn head(&self, url: &Url) -> KernelResult<FileMeta> {
        let name = relative(url);
        meta(
            &name,
            self.listed
                .get(&name)
                .ok_or_else(|| KernelError::file_not_found(&name))?,
        )
    }

    fn copy_atomic(&self, _: &Url, _: &Url) -> KernelResult<()> {
        read_only()
    }

    fn put(&self, _: &Url, _: Bytes, _: bool) -> KernelResult<()> {
        read_only()
    }

    fn delete(&self, _: &Url) -> KernelResult<()> {
        read_only()
    }
}
