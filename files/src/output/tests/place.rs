//! The inputs and the output of a test, as their user sees and changes them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, UNIX_EPOCH};

use futures_util::TryStreamExt;
use object_store::{ObjectStore, ObjectStoreExt};
use rustix::io::Errno;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::{ClusterId, JobId};
use vivat_shared::job::{InputPattern, Visibility};

use super::bucket::Bucket;
use crate::output::objects::Objects;
use crate::output::{Directory, Durability, Gate, Layout, Manifest, Output, Owner};
use crate::remote::{Location, Stores, Waiting};
use crate::source::list_remote;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .enable_time()
        .build()
        .unwrap()
});

fn waiting() -> Waiting {
    Waiting {
        runtime: RUNTIME.handle().clone(),
        stopped: Default::default(),
        requests: Default::default(),
    }
}

/// Texts by their paths.
pub type Files = BTreeMap<String, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    Directory,
    /// A directory on a file system that is no local disk.
    Lacking(&'static [Lack]),
    Objects,
}

/// What a file system cannot do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    Exchange,
    Links,
    Locks,
    ExclusiveCreate,
    Case,
    FolderRename,
    /// Move the old result, which is in the image below an overlay.
    MovableResult,
}

impl Backend {
    pub fn lacks(self, lack: Lack) -> bool {
        matches!(self, Self::Lacking(lacks) if lacks.contains(&lack))
    }

    /// Returns what the file system answers to a step.
    pub fn answer(self, step: &str) -> io::Result<()> {
        let refusals = [
            (Lack::Exchange, "can-exchange", Errno::INVAL),
            (Lack::MovableResult, "can-exchange", Errno::XDEV),
            (Lack::Links, "can-link", Errno::PERM),
            (Lack::Locks, "can-lock", Errno::NOLCK),
            (
                Lack::ExclusiveCreate,
                "can-create-exclusively",
                Errno::INVAL,
            ),
            (Lack::Case, "can-tell-case", Errno::INVAL),
            (Lack::FolderRename, "can-rename-folder", Errno::NOSYS),
        ];
        refusals
            .into_iter()
            .find(|(lack, refused, _)| *refused == step && self.lacks(*lack))
            .map_or(Ok(()), |(_, _, errno)| Err(errno.into()))
    }
}

pub struct Place {
    pub backend: Backend,
    root: TempDir,
    url: &'static str,
    stores: Arc<Stores>,
    pub bucket: Arc<Bucket>,
    counter: AtomicU64,
}

impl Place {
    pub fn new(backend: Backend) -> Arc<Self> {
        Self::with_url(backend, "s3://lake/out")
    }

    /// The URL's scheme tells the kind of the object store. Its key must be `out`.
    pub fn with_url(backend: Backend, url: &'static str) -> Arc<Self> {
        let bucket = Arc::new(Bucket::default());
        let place = Self {
            backend,
            root: tempfile::tempdir().unwrap(),
            url,
            stores: Arc::new(Stores::with_client(
                &Location::parse(url).unwrap(),
                bucket.clone(),
            )),
            bucket,
            counter: AtomicU64::new(1),
        };
        fs::create_dir(place.path("top")).unwrap();
        place.write_input("first", "1");
        Arc::new(place)
    }

    /// Does some work without what the place lacks.
    pub fn with_lacks<T>(&self, work: impl FnOnce() -> T) -> T {
        let backend = self.backend;
        super::with_hook(move |step| backend.answer(step), work)
    }

    /// The inputs are in `in`, and a directory's result is in `top/out`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns a number that no earlier call has returned.
    pub fn next(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the output of a new job. Like runs without a cluster, all have the same number.
    pub fn output(&self, layout: Layout) -> Output {
        let owner = Owner {
            cluster: ClusterId(u128::from(self.next()) << 96),
            job: JobId(1),
        };
        self.output_of(owner, layout, Gate::default())
    }

    /// Returns the output of a job as one of its attempts has it.
    pub fn output_of(&self, owner: Owner, layout: Layout, gate: Gate) -> Output {
        if self.backend == Backend::Objects {
            let mut objects = Objects::new(&self.stores, self.url, owner, waiting()).unwrap();
            objects.gate = gate;
            return Output::from_objects(objects, layout);
        }
        let mut directory = Directory::new(&self.path("top/out"), "out", owner).unwrap();
        directory.durability = Durability::Temporary;
        directory.gate = gate;
        Output::from_directory(directory, layout)
    }

    pub fn manifest(&self) -> Option<Manifest> {
        self.output(Layout::Files).contents().unwrap().result
    }

    /// Returns how many objects a job would read for a pattern below the output.
    pub fn count_as_input(&self, pattern: &str) -> Result<usize, FailureCause> {
        let url = format!("{}/{pattern}", self.url);
        let pattern = InputPattern {
            path: url.clone(),
            display: url,
            visibility: Visibility::Everyone,
        };
        Ok(list_remote(&self.stores, &pattern, &waiting())?.len())
    }

    /// Writes a file with a time of its own in the past, as `cp -p` does.
    fn write_file(&self, path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        let time = UNIX_EPOCH + Duration::from_secs(self.next());
        File::open(path).unwrap().set_modified(time).unwrap();
    }

    pub fn write_input(&self, name: &str, text: &str) {
        self.write_file(&self.path("in").join(name), text);
    }

    pub fn inputs(&self) -> Files {
        read_tree(&self.path("in"))
    }

    /// Writes a file into the output.
    pub fn write(&self, name: &str, text: &str) {
        if self.backend == Backend::Objects {
            let path = format!("out/{name}").into();
            RUNTIME
                .block_on(self.bucket.put(&path, text.to_owned().into()))
                .unwrap();
        } else {
            self.write_file(&self.path("top/out").join(name), text);
        }
    }

    pub fn remove(&self, name: &str) {
        if self.backend == Backend::Objects {
            RUNTIME
                .block_on(self.bucket.delete(&format!("out/{name}").into()))
                .unwrap();
        } else {
            fs::remove_file(self.path("top/out").join(name)).unwrap();
        }
    }

    /// Returns all files in the output.
    pub fn files(&self) -> Files {
        if self.backend != Backend::Objects {
            return read_tree(&self.path("top/out"));
        }
        RUNTIME.block_on(async {
            let (bucket, mut files) = (&self.bucket, Files::new());
            for object in bucket.list(None).try_collect::<Vec<_>>().await.unwrap() {
                // A staged object may be discarded in the background.
                if let Ok(found) = bucket.get(&object.location).await {
                    let name = object.location.as_ref().strip_prefix("out/").unwrap();
                    let text = String::from_utf8(found.bytes().await.unwrap().into()).unwrap();
                    files.insert(name.to_owned(), text);
                }
            }
            files
        })
    }

    /// Returns the names beside the output.
    pub fn siblings(&self) -> Vec<String> {
        fs::read_dir(self.path("top"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name != "out")
            .collect()
    }
}

pub fn read_tree(root: &Path) -> Files {
    let read = |path: PathBuf| {
        let name = path.strip_prefix(root).unwrap().display().to_string();
        (name, fs::read_to_string(path).unwrap())
    };
    vivat_testkit::files::below(root)
        .into_iter()
        .map(read)
        .collect()
}
