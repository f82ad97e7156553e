//! A prefix of an object store as an output.
//!
//! Objects cannot be renamed, and everything that is written is visible at once. So the manifest
//! defines the result. Parts stay where their attempts wrote them, and named files are copied.
//!
//! ```text
//! PREFIX/part-00000.TAG.2   what attempt 2 of partition 0 wrote
//! PREFIX/_pending/TAG.*     named files and their journals
//! PREFIX/_manifest.json     whose result it is, its files, and what its commit has left to do
//! PREFIX/_SUCCESS           empty, and absent while a commit changes objects
//! ```

mod copy;
mod part;
mod publish;
mod read;
mod sweep;
mod table;

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use object_store::UpdateVersion;
use object_store::path::Path;
use parking_lot::Mutex;
use vivat_shared::cause::FailureCause;
use vivat_shared::dataset::part_name;
use vivat_shared::details::UndeletedFiles;
use vivat_shared::limits::INPUT_FILES_MAX;

use self::part::ObjectPart;
pub use self::read::{ObjectResult, ReadError};
pub(crate) use self::sweep::skip_undeleted;
use super::Gate;
use super::manifest::{Manifest, ManifestError};
use super::part::Part;
use super::store::{Change, Contents, Layout, Listing, StagedFile, Staging, Stat, Store, Swap};
use super::tag::{Owner, part_tag, pending_tag};
use crate::remote::{Conditions, Location, RemoteError, RemoteObject, Stores, Waiting, retry_for};
use crate::results::{Journal, MANIFEST, PENDING, ResultFile, SUCCESS};

/// Limit of a manifest: enough for the records of the largest number of inputs.
pub const MANIFEST_BYTES_MAX: u64 = 2048 * INPUT_FILES_MAX as u64;
/// Several results for each of the most inputs.
const LISTED_MAX: usize = 16_000_000;
/// The limit of all three kinds of stores.
const KEY_BYTES_MAX: usize = 1024;
const CALLS_AT_ONCE: usize = 48;

/// The prefix of one job's output.
#[derive(Debug, Clone)]
pub struct Objects {
    /// The attempt that writes it.
    pub gate: Gate,
    pub(super) owner: Owner,
    pub(super) display: String,
    prefix: RemoteObject,
    waiting: Waiting,
    /// What the last sweep has left beside the result.
    undeleted: Arc<Mutex<Option<UndeletedFiles>>>,
}

impl Objects {
    /// Returns the prefix at a URL.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL is not valid, or if the settings for its store are not.
    pub fn new(
        stores: &Stores,
        url: &str,
        owner: Owner,
        waiting: Waiting,
    ) -> Result<Self, FailureCause> {
        let display = crate::remote::shown(url);
        let location = Location::parse(url).map_err(|reason| FailureCause::OutputUnwritable {
            path: display.clone(),
            detail: reason.to_owned(),
        })?;
        let prefix = stores
            .object(&location)
            .map_err(|error| error.of_output(&display))?;
        Ok(Self {
            gate: Gate::default(),
            owner,
            display,
            prefix,
            waiting,
            undeleted: Arc::default(),
        })
    }

    /// Deletes the job's parts that the manifest does not list. Call it when the job has ended.
    pub async fn delete_unlisted_parts(&self) -> io::Result<()> {
        let mut parts = self.list_below("", false).await?;
        let tag = self.owner.tag();
        parts.retain(|name, _| part_tag(name) == Some(&tag));
        if let Some((manifest, _)) = self.manifest().await? {
            for name in manifest.names() {
                parts.remove(name);
            }
        }
        self.delete_all(parts.into_keys().collect()).await
    }

    /// Blocks this thread until the work is done or the attempt is stopped.
    fn wait<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        self.waiting.wait(work)?
    }

    /// Returns the object with exactly this key below the prefix.
    fn object(&self, key: &str) -> io::Result<RemoteObject> {
        let path = Path::parse(format!("{}/{key}", self.prefix.path)).map_err(io::Error::other)?;
        Ok(RemoteObject {
            path,
            ..self.prefix.clone()
        })
    }

    async fn get(&self, key: &str) -> io::Result<Option<(Vec<u8>, UpdateVersion)>> {
        let object = self.object(key)?;
        let (bytes, found) = match retry_for(|| object.read(MANIFEST_BYTES_MAX)).await {
            Err(RemoteError::NotFound) => return Ok(None),
            read => read?,
        };
        let (e_tag, version) = (found.e_tag, found.version);
        Ok(Some((bytes, UpdateVersion { e_tag, version })))
    }

    /// Reads several objects at once, and returns them in order.
    fn get_each(
        &self,
        keys: &[impl AsRef<str>],
    ) -> impl Stream<Item = io::Result<Option<Vec<u8>>>> {
        stream::iter(keys)
            .map(|key| self.get(key.as_ref()))
            .buffered(CALLS_AT_ONCE)
            .map_ok(|found| found.map(|(bytes, _)| bytes))
    }

    /// Reads the manifest with its version. Returns `None` if no job has written one.
    async fn manifest(&self) -> io::Result<Option<(Manifest, UpdateVersion)>> {
        let Some((json, version)) = self.get(MANIFEST).await? else {
            return Ok(None);
        };
        match Manifest::decode(&json) {
            Ok(manifest) => Ok(Some((manifest, version))),
            Err(ManifestError::Foreign) => Ok(None),
            Err(newer @ ManifestError::NewerFormat { .. }) => Err(io::Error::other(newer)),
        }
    }

    async fn list_below(&self, folder: &str, is_deep: bool) -> io::Result<Listing> {
        let (top, prefix) = (self.object(folder)?, &self.prefix.path);
        let (found, _not_ours) =
            retry_for(|| top.store.list(&top.path, is_deep, LISTED_MAX)).await?;
        if found.len() > LISTED_MAX {
            return Err(io::Error::other(format!(
                "it has more than {LISTED_MAX} objects"
            )));
        }
        let below = found
            .into_iter()
            .filter(|object| object.location != top.path);
        let entries = below.filter_map(|object| {
            let name = object.location.as_ref().strip_prefix(prefix.as_ref())?;
            let stat = Stat {
                bytes: object.size,
                stamp: stamp(object.e_tag),
                is_regular: true,
            };
            Some((name.trim_start_matches('/').to_owned(), stat))
        });
        Ok(entries.collect())
    }

    /// Lists the output. Parts are at its top, so they need not know the folders beside them.
    async fn list_output(&self, has_named_files: bool) -> io::Result<Listing> {
        if has_named_files {
            return self.list_below("", true).await;
        }
        let (mut top, pending) =
            tokio::try_join!(self.list_below("", false), self.list_below(PENDING, true))?;
        top.extend(pending);
        Ok(top)
    }

    async fn contents(&self, layout: &Layout) -> io::Result<Contents> {
        let result = self.manifest().await?.map(|(manifest, _)| manifest);
        let had_named_files = result
            .as_ref()
            .is_some_and(|result| result.files.is_some() || !result.undeleted.is_empty());
        let files = self
            .list_output(had_named_files || layout.has_named_files())
            .await?;
        let mut contents = Contents::default();
        // Readers would take an object of that name instead of the result.
        let is_bucket = self.prefix.path.as_ref().is_empty();
        if result.is_none()
            && !is_bucket
            && self.prefix.look().await.is_ok_and(|found| found.bytes > 0)
        {
            contents.obstacle = Some("it is an object, and this result is a folder".to_owned());
        }
        for (key, stat) in &files {
            if let Some(tag) = staged_by(key) {
                contents.jobs.insert(tag.to_owned());
                contents.staged.insert(key.clone(), stat.clone());
            }
        }
        let own = self.owner.tag();
        let is_interrupted =
            |result: &Manifest| result.unfinished.is_some() || !files.contains_key(SUCCESS);
        Ok(Contents {
            is_interrupted: result.as_ref().is_some_and(is_interrupted),
            has_staging: files.keys().any(|key| part_tag(key) == Some(&own)),
            result,
            files,
            ..contents
        })
    }

    /// Returns what the store honours. A probe is written into `folder`. It has a tag, so that a
    /// commit sweeps it after a kill, but not this job's, which may not have inspected yet.
    async fn conditions(&self, folder: &str) -> io::Result<Conditions> {
        let scratch = self.object(&format!("{folder}{}.probe", Owner::NOBODY.tag()))?;
        Ok(scratch.conditions().await?)
    }
}

impl Staging for Objects {
    fn allows(&self, name: &str) -> bool {
        self.object(name)
            .is_ok_and(|object| object.path.as_ref().len() <= KEY_BYTES_MAX)
    }

    fn create(&self, key: &str, _: &str) -> io::Result<Box<dyn StagedFile>> {
        Ok(Box::new(ObjectPart::new(
            self.object(key)?,
            self.waiting.clone(),
        )))
    }

    fn write_journal(&self, key: &str, json: &[u8], _: &[String]) -> io::Result<()> {
        let mut object = self.create(key, key)?;
        object.write_all(json)?;
        object.finish().map(drop)
    }

    fn read(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.wait(self.get(key))?.map(|(bytes, _)| bytes))
    }

    fn read_journals(&self, keys: &[String]) -> io::Result<Vec<Journal>> {
        let journals = self
            .get_each(keys)
            .map_ok(|json| Journal::decode(&json.unwrap_or_default()));
        self.wait(journals.try_collect())
    }

    fn discard(&self, key: &str) {
        let (objects, key) = (self.clone(), key.to_owned());
        self.waiting.runtime.spawn(async move {
            if let Err(error) = objects.delete_all(vec![key]).await {
                tracing::warn!(output = objects.display, error = %error, "cannot delete");
            }
        });
    }

    fn cause(&self, error: &io::Error) -> FailureCause {
        match error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<RemoteError>())
        {
            Some(remote) => remote.of_output(&self.display),
            None => FailureCause::OutputUnwritable {
                path: self.display.clone(),
                detail: error.to_string(),
            },
        }
    }
}

impl Store for Objects {
    fn list(&self, layout: &Layout) -> io::Result<Contents> {
        self.wait(self.contents(layout))
    }

    /// Each task may ask, so this lists nothing.
    fn result(&self, _: &Layout) -> io::Result<Option<Manifest>> {
        Ok(self.wait(self.manifest())?.map(|(manifest, _)| manifest))
    }

    fn begin(&self) -> io::Result<()> {
        self.wait(self.conditions(PENDING)).map(drop)
    }

    /// Two commit attempts may put the same key: their bytes are the same, and a put is atomic.
    fn part_key(&self, part: Part, suffix: &str) -> String {
        let (name, tag) = (part_name(part.partition), self.owner.tag());
        format!("{name}.{tag}.{}{suffix}", part.attempt)
    }

    fn checksum(&self, file: &ResultFile) -> io::Result<u32> {
        let object = self.object(file.staged_at().unwrap_or(&file.name))?;
        Ok(self.waiting.wait(retry_for(|| copy::checksum(&object)))??)
    }

    fn detects_rivals(&self) -> bool {
        // An error tells nothing, and the job will meet it again.
        self.wait(self.conditions(PENDING))
            .map_or(true, Conditions::guards_all)
    }

    fn undeleted(&self) -> Option<UndeletedFiles> {
        self.undeleted.lock().clone()
    }

    fn abandon(&self) -> io::Result<()> {
        self.wait(self.delete_unlisted_parts())
    }

    fn publish(&self, change: Change<'_>) -> io::Result<Swap> {
        self.wait(self.swap_and_sweep(change))
    }

    fn finish(&self) -> io::Result<()> {
        self.wait(self.finish_current()).map(drop)
    }
}

/// Returns an entity tag without its quotes, which some stores leave out of their listings.
fn stamp(e_tag: Option<String>) -> Option<String> {
    e_tag.map(|e_tag| e_tag.trim_matches('"').to_owned())
}

/// Returns the tag of the job that has staged an object for this output.
fn staged_by(key: &str) -> Option<&str> {
    part_tag(key).or_else(|| pending_tag(key))
}

/// Returns true if this is the name of a reduce attempt's object.
pub fn is_attempt_name(name: &str) -> bool {
    part_tag(name).is_some()
}

/// Returns the names below the prefix that a manifest lists, in order.
pub fn named_by(json: &[u8]) -> Result<Vec<String>, ManifestError> {
    Ok(Manifest::decode(json)?.names().map(str::to_owned).collect())
}
