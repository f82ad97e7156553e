//! Lists files at URLs for a plan, and opens them for maps.
//!
//! An object store URL names one object, all objects that match a glob, or, if it ends with `/`,
//! all objects below it. If a job wrote these objects, only the parts in its manifest are read, and
//! an output without its `_SUCCESS` marker is refused. The markers of results and tables are
//! skipped unless the pattern asks for them.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use object_store::ObjectMeta;
use object_store::path::Path;
use vivat_engine::{InputError, InputOpener, InputReader};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::files::{GLOB_CHARACTERS, before_glob};
use vivat_shared::job::InputPattern;
use vivat_shared::limits::{INPUT_FILES_MAX, PATH_BYTES_MAX};

use super::hidden::is_bookkeeping;
use super::history::SeenLogs;
use super::list::IfNone;
use super::own_output::{OwnOutput, has_only_output};
use crate::datasets::PlannedFile;
use crate::output::objects;
use crate::pattern::{Pattern, above_glob};
use crate::remote::{
    Announced, Found, Location, ObjectStat, ReadAhead, RemoteError, RemoteFile, RemoteObject,
    Scheme, Stores, Waiting, retry_for, shown,
};
use crate::results::{MANIFEST, PENDING, SUCCESS, folders_of};

const INCOMPLETE: &str = "this job's output is not complete";

/// Opens the files that [`list_remote`] found.
#[derive(Debug)]
pub struct RemoteOpener<'w> {
    /// The clients of the stores.
    pub stores: &'w Stores,
    /// How requests are awaited.
    pub waiting: Waiting,
    /// Takes the announcements.
    pub ahead: Option<Arc<ReadAhead>>,
}

impl RemoteOpener<'_> {
    fn locate(&self, file: &InputFile) -> Result<(RemoteObject, ObjectStat), InputError> {
        let InputOrigin::Remote { version } = &file.origin else {
            return Err(InputError::Io(std::io::ErrorKind::Unsupported.into()));
        };
        let location = Location::parse(&file.path).map_err(|reason| {
            let detail = reason.to_owned();
            InputError::from(RemoteError::Refused { detail })
        })?;
        let planned = ObjectStat {
            bytes: file.bytes,
            version: version.clone(),
        };
        Ok((self.stores.object(&location)?, planned))
    }
}

impl InputOpener for RemoteOpener<'_> {
    fn open(&self, file: &InputFile) -> Result<Box<dyn InputReader>, InputError> {
        let (object, planned) = self.locate(file)?;
        let downloads = &self.stores.downloads;
        if let Some(copy) = downloads.open(&object, &planned, file.sample, &self.waiting) {
            return Ok(Box::new(copy));
        }
        let reader = RemoteFile::new(object, planned, self.waiting.clone());
        Ok(Box::new(match &self.ahead {
            Some(ahead) => reader.with_read_ahead(ahead.clone(), &file.path),
            None => reader,
        }))
    }

    fn announce(&self, reads: &mut dyn Iterator<Item = (&InputFile, Range<u64>)>) {
        let remote = reads.filter_map(|(file, range)| {
            let (object, planned) = self.locate(file).ok()?;
            Some(Announced {
                url: file.path.clone(),
                object,
                planned,
                range,
            })
        });
        if let Some(ahead) = &self.ahead {
            ahead.announce(remote);
        }
    }
}

/// Lists the files of a pattern that is a URL.
pub fn list_remote(
    stores: &Arc<Stores>,
    pattern: &InputPattern,
    waiting: &Waiting,
) -> Result<Vec<PlannedFile>, FailureCause> {
    Ok(RemoteListing::new(
        stores,
        pattern,
        &OwnOutput::default(),
        IfNone::Fail,
        waiting,
    )?
    .files)
}

/// The files at a URL, and what the listing has seen beside them.
#[derive(Debug)]
pub struct RemoteListing {
    /// What [`list_remote`] returns.
    pub files: Vec<PlannedFile>,
    /// Which folders are Delta tables.
    pub logs: SeenLogs,
}

impl RemoteListing {
    /// Lists the files of a pattern that is a URL.
    pub fn new(
        stores: &Stores,
        pattern: &InputPattern,
        own: &OwnOutput,
        if_none: IfNone,
        waiting: &Waiting,
    ) -> Result<Self, FailureCause> {
        let listing = Listing::new(stores, pattern, own, if_none)?;
        own.list_objects(above_glob(&pattern.path), stores, waiting)?;
        let files = listing.wait(listing.run(), waiting)?;
        own.end_input()?;
        Ok(Self {
            files,
            logs: listing.logs.into_inner().unwrap_or_default(),
        })
    }
}

/// Lists the objects at any depth in the folder of a log, without hints and unfinished files.
pub(super) fn list_log(
    stores: &Stores,
    folder: &InputPattern,
    waiting: &Waiting,
) -> Result<Vec<PlannedFile>, FailureCause> {
    let own = OwnOutput::default();
    let listing = Listing::new(stores, folder, &own, IfNone::Fail)?;
    listing.wait(listing.log(), waiting)
}

/// A URL whose files are being listed.
struct Listing<'l> {
    stores: &'l Stores,
    location: Location,
    pattern: &'l InputPattern,
    own: &'l OwnOutput,
    /// The URL as the user typed it, without credentials and queries.
    display: String,
    if_none: IfNone,
    logs: OnceCell<SeenLogs>,
}

impl<'l> Listing<'l> {
    fn new(
        stores: &'l Stores,
        pattern: &'l InputPattern,
        own: &'l OwnOutput,
        if_none: IfNone,
    ) -> Result<Self, FailureCause> {
        let display = shown(&pattern.display);
        let location =
            Location::parse(&pattern.path).map_err(|reason| FailureCause::InputUnreadable {
                path: display.clone(),
                detail: reason.to_owned(),
            })?;
        Ok(Self {
            stores,
            location,
            pattern,
            own,
            display,
            if_none,
            logs: OnceCell::new(),
        })
    }

    /// Waits for the files, and checks that a plan can hold their names.
    fn wait(
        &self,
        files: impl Future<Output = Result<Vec<PlannedFile>, FailureCause>>,
        waiting: &Waiting,
    ) -> Result<Vec<PlannedFile>, FailureCause> {
        let files = waiting
            .wait(files)
            .map_err(|error| error.of_input(&self.display))??;
        for planned in &files {
            if planned.file.path.len().max(planned.file.display.len()) > PATH_BYTES_MAX {
                return Err(FailureCause::InvalidInput {
                    path: self.display.clone(),
                    detail: format!("a URL below it is longer than {PATH_BYTES_MAX} bytes"),
                });
            }
        }
        Ok(files)
    }

    async fn run(&self) -> Result<Vec<PlannedFile>, FailureCause> {
        let key = &self.location.key;
        let is_glob = self.location.scheme != Scheme::Web && key.contains(GLOB_CHARACTERS);
        if self.location.scheme == Scheme::Web || !(key.is_empty() || key.ends_with('/')) {
            match self.one().await {
                Ok(found) if self.is_folder(&found).await? => return self.below().await,
                Ok(found) => return Ok(Vec::from_iter((!self.skips(&found)).then_some(found))),
                Err(RemoteError::NotFound) if is_glob => {}
                // The URL may name a folder, without the `/` at its end.
                Err(RemoteError::NotFound) if self.location.scheme != Scheme::Web => {
                    return self.below().await.map_err(|cause| match cause {
                        // The credentials may allow reading objects but not listing them.
                        FailureCause::InputUnreadable { path, .. } => {
                            FailureCause::InputNotFound { path }
                        }
                        cause => cause,
                    });
                }
                Err(RemoteError::Denied { .. })
                    if self.folder(key).is_ok_and(|top| top.must_be_folder()) => {}
                // A glob need not be a valid name.
                Err(RemoteError::Refused { .. }) if is_glob => {}
                Err(error) => return Err(error.of_input(&self.display)),
            }
        }
        if is_glob {
            self.matches().await
        } else {
            self.below().await
        }
    }

    /// Returns true for an empty object that has others below its name. Not all tools mark the
    /// objects that they keep for folders.
    async fn is_folder(&self, found: &PlannedFile) -> Result<bool, FailureCause> {
        if found.file.bytes > 0 || self.location.scheme == Scheme::Web {
            return Ok(false);
        }
        match self.has_objects(&self.location.key).await {
            // The credentials may allow reading objects but not listing them.
            Err(RemoteError::Denied { .. } | RemoteError::NotFound) => Ok(false),
            listed => listed.map_err(|error| error.of_input(&self.display)),
        }
    }

    fn skips(&self, planned: &PlannedFile) -> bool {
        self.own.skips(self.pattern, planned.file.path.as_ref())
    }

    async fn one(&self) -> Result<PlannedFile, RemoteError> {
        let object = self.stores.object(&self.location)?;
        let found = if object.scheme == Scheme::Web {
            // The answers of web servers would make the future of every listing large.
            retry_for(|| Box::pin(self.stores.downloads.find(&object))).await?
        } else {
            Found::from_stat(retry_for(|| object.look_at_input()).await?)
        };
        Ok(PlannedFile {
            is_whole: !found.has_ranges,
            ..PlannedFile::from_file(InputFile {
                header: Vec::new(),
                path: self.pattern.path.clone(),
                display: self.display.clone(),
                bytes: found.stat.bytes,
                origin: InputOrigin::Remote {
                    version: found.stat.version,
                },
                sample: found.crc32c,
            })
        })
    }

    async fn matches(&self) -> Result<Vec<PlannedFile>, FailureCause> {
        let key = &self.location.key;
        let directory = &key[..before_glob(key).rfind('/').map_or(0, |slash| slash + 1)];
        let patterns = Pattern::parse(key).map_err(|detail| FailureCause::InvalidInput {
            path: self.display.clone(),
            detail,
        })?;
        let rest = &key[directory.len()..];
        let is_deep = rest.contains('/') || rest.contains("**");
        let is_wanted = |key: &str| {
            let is_marker = is_bookkeeping(key.rsplit('/').next().unwrap_or_default());
            patterns
                .iter()
                .any(|pattern| pattern.matches(key) && (pattern.has_markers || !is_marker))
        };
        self.wanted(directory, is_deep, is_wanted).await
    }

    async fn below(&self) -> Result<Vec<PlannedFile>, FailureCause> {
        let directory = self.location.key.trim_end_matches('/');
        let depth = Path::from(directory).parts().count();
        let is_data = |key: &str| {
            let mut names = key.split('/').skip(depth);
            !names.any(|name| name.starts_with('.') || is_bookkeeping(name))
        };
        self.wanted(directory, true, is_data).await
    }

    /// Returns the objects with wanted keys. Fails if such a key cannot be read, like `logs//a`.
    async fn wanted(
        &self,
        directory: &str,
        is_deep: bool,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<PlannedFile>, FailureCause> {
        let failed = |error: RemoteError| error.of_input(&self.display);
        let (mut found, all, mut odd_keys) = self.list(directory, is_deep).await.map_err(failed)?;
        // `logs//a` is meant to be in `logs`, but the store has shown only a folder without a name.
        if !is_deep && odd_keys.iter().any(|key| key.ends_with('/')) {
            (_, _, odd_keys) = self.list(directory, true).await.map_err(failed)?;
        }
        let is_lost = |key: &&String| !key.ends_with('/') && is_wanted(&without_odd_names(key));
        if let Some(key) = odd_keys.iter().find(is_lost) {
            return Err(FailureCause::InvalidInput {
                path: self.display.clone(),
                detail: format!(
                    "the object `{}` cannot be read, because its name has `//`, `/./`, `/../` or a \
                     control character: rename it, or use a pattern that leaves it out",
                    key.escape_debug()
                ),
            });
        }

        found.retain(|object| is_wanted(object.location.as_ref()));
        self.parts_only(found, &all).await
    }

    async fn log(&self) -> Result<Vec<PlannedFile>, FailureCause> {
        let directory = self.location.key.trim_end_matches('/');
        let listed = self.list(directory, true).await;
        let (mut found, all, _) = listed.map_err(|error| error.of_input(&self.display))?;
        let depth = Path::from(directory).parts().count();
        found.retain(|ObjectMeta { location, .. }| {
            let is_hint = location.filename().unwrap_or_default().starts_with('_');
            let mut parts = location.parts().skip(depth);
            !is_hint && !parts.any(|part| part.as_ref().starts_with('.'))
        });
        self.parts_only(found, &all).await
    }

    /// Lists the objects below a directory. The list omits empty objects that stand for
    /// directories. Also returns the keys and sizes of all objects, including the omitted ones,
    /// and the keys that cannot be read.
    async fn list(
        &self,
        directory: &str,
        is_deep: bool,
    ) -> Result<(Vec<ObjectMeta>, Keys, Vec<String>), RemoteError> {
        let RemoteObject { store, path, .. } = self.folder(directory)?;
        let (mut found, odd_keys) =
            retry_for(|| store.list(&path, is_deep, INPUT_FILES_MAX as usize)).await?;
        let keys: Keys = found
            .iter()
            .map(|object| (object.location.to_string(), object.size))
            .collect();
        if is_deep {
            self.logs
                .get_or_init(|| SeenLogs::new(directory, keys.keys()));
        }
        let is_directory = |object: &ObjectMeta| {
            let start = format!("{}/", object.location);
            let next = keys.range(start.clone()..).next();
            object.size == 0 && next.is_some_and(|(key, _)| key.starts_with(&start))
        };
        found.retain(|object| object.location != path && !is_directory(object));
        Ok((found, keys, odd_keys))
    }

    /// Removes objects that a job wrote but its manifest does not list, and the job's own result.
    async fn parts_only(
        &self,
        mut found: Vec<ObjectMeta>,
        all: &Keys,
    ) -> Result<Vec<PlannedFile>, FailureCause> {
        // This comes first, because an unfinished result must not stop the job that replaces it.
        let matches = found.len();
        found.retain(|object| !self.skips(&self.planned(object)));
        if found.is_empty() && matches > 0 {
            return self.if_none.answer(has_only_output(&self.display));
        }

        self.check_commits(&found, all).await?;
        self.skip_undeleted(&mut found, all)
            .await
            .map_err(|error| error.of_input(&self.display))?;
        let mut results: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut planned = Vec::new();
        for object in found {
            let key = object.location.as_ref();
            let name = object.location.filename().unwrap_or_default();
            if objects::is_attempt_name(name) {
                let directory = key[..key.len() - name.len()].to_owned();
                if !results.contains_key(&directory) {
                    let named = self.named(&directory, all).await?;
                    results.insert(directory.clone(), named);
                }
                if !results[&directory].iter().any(|named| named == name) {
                    continue;
                }
            }
            planned.push(self.planned(&object));
            if planned.len() > INPUT_FILES_MAX as usize {
                return Err(FailureCause::PlanTooLarge {
                    detail: format!("more than {INPUT_FILES_MAX} input files"),
                });
            }
        }
        if planned.is_empty() {
            return self.if_none.answer(self.display.clone());
        }
        planned.sort_by(|a, b| a.file.path.cmp(&b.file.path));
        Ok(planned)
    }

    /// Removes the named files that a commit has replaced, but could not delete.
    async fn skip_undeleted(
        &self,
        found: &mut Vec<ObjectMeta>,
        all: &Keys,
    ) -> Result<(), RemoteError> {
        // Only the manifests above named files matter, and each costs a request.
        let above: BTreeSet<&str> = found
            .iter()
            .map(|object| &object.location)
            .filter(|key| !objects::is_attempt_name(key.filename().unwrap_or_default()))
            .flat_map(|key| folders_of(key.as_ref()).chain([""]))
            .collect();
        let folders = all
            .keys()
            .filter_map(|key| key.strip_suffix(MANIFEST))
            .filter(|directory| above.contains(directory.trim_end_matches('/')))
            .filter(|directory| all.contains_key(&format!("{directory}{SUCCESS}")))
            .map(|directory| self.folder(directory))
            .collect::<Result<_, _>>()?;
        objects::skip_undeleted(found, folders).await
    }

    /// Refuses the files of a result whose commit has replaced only some of them.
    async fn check_commits(&self, found: &[ObjectMeta], all: &Keys) -> Result<(), FailureCause> {
        for directory in all.keys().filter_map(|key| key.strip_suffix(MANIFEST)) {
            let is_below = |object: &ObjectMeta| object.location.as_ref().starts_with(directory);
            if all.contains_key(&format!("{directory}{SUCCESS}")) || !found.iter().any(is_below) {
                continue;
            }
            // The listing for a glob like `out/*.csv` has not entered this folder.
            let has_pending = self.has_objects(&format!("{directory}{PENDING}")).await;
            if has_pending.map_err(|error| error.of_input(&self.display))? {
                return Err(self.invalid_result(directory, INCOMPLETE));
            }
        }
        Ok(())
    }

    async fn has_objects(&self, directory: &str) -> Result<bool, RemoteError> {
        let RemoteObject { store, path, .. } = self.folder(directory)?;
        let (found, _) = retry_for(|| store.list(&path, true, 0)).await?;
        Ok(!found.is_empty())
    }

    fn folder(&self, directory: &str) -> Result<RemoteObject, RemoteError> {
        self.stores.object(&Location {
            key: directory.trim_end_matches('/').to_owned(),
            ..self.location.clone()
        })
    }

    fn invalid_result(&self, directory: &str, detail: &str) -> FailureCause {
        FailureCause::InvalidInput {
            path: self.display.clone(),
            detail: format!("{directory}: {detail}"),
        }
    }

    /// Returns the names that the manifest of a directory lists.
    async fn named(&self, directory: &str, all: &Keys) -> Result<Vec<String>, FailureCause> {
        let [manifest, success] = [MANIFEST, SUCCESS].map(|name| format!("{directory}{name}"));
        if !all.contains_key(&success) {
            return Err(self.invalid_result(directory, INCOMPLETE));
        }
        let location = Location {
            key: manifest,
            ..self.location.clone()
        };
        let read = match self.stores.object(&location) {
            Ok(object) => retry_for(|| object.read(objects::MANIFEST_BYTES_MAX)).await,
            Err(error) => Err(error),
        };
        let (json, _) = read.map_err(|error| error.of_input(&self.display))?;
        objects::named_by(&json).map_err(|error| self.invalid_result(directory, &error.to_string()))
    }

    fn planned(&self, object: &ObjectMeta) -> PlannedFile {
        let (scheme, _) = self.pattern.path.split_once("://").unwrap_or_default();
        let url = format!("{scheme}://{}/{}", self.location.bucket, object.location);
        let found = ObjectStat::from(object);
        PlannedFile::from_file(InputFile {
            header: Vec::new(),
            path: url.clone(),
            display: url,
            bytes: found.bytes,
            origin: InputOrigin::Remote {
                version: found.version,
            },
            sample: None,
        })
    }
}

/// Returns a key as its writer has probably meant it: `logs//./a` is `logs/a`.
fn without_odd_names(key: &str) -> String {
    let names = key
        .split('/')
        .filter(|name| !["", ".", ".."].contains(name));
    names.collect::<Vec<_>>().join("/")
}

/// Keys with their sizes.
type Keys = BTreeMap<String, u64>;
