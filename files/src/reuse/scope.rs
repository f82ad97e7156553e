//! Decides whether a job names an input that it has not found. Only then is that input gone.
//!
//! A record has its input as the user wrote it, perhaps in another directory, and the hash of its
//! real path. So local inputs are compared by their paths, and others as they were written. When in
//! doubt, an input is not named, and its results stay.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::path::{Component, Path, PathBuf};

use vivat_shared::dataset::SCHEME;
use vivat_shared::job::{InputPattern, is_url};

use super::inputs::hash_path;
use crate::pattern::{Pattern, alternatives, split_at_glob};
use crate::results::Record;

const FILE_SCHEME: &str = "file://";

/// What a job has named, and what it could not see there.
pub struct Listing<'l> {
    /// Its inputs.
    pub patterns: Vec<InputPattern>,
    /// The folders and globs that the client has uploaded, as the user wrote them.
    pub uploaded: Vec<String>,
    /// The empty folders below all these, written in the same way.
    pub empty_folders: Vec<String>,
    /// The files and folders that could not be read.
    pub failed: Vec<String>,
    /// `--keep-others`: no input counts as gone.
    pub keeps_all: bool,
    /// The job's output, as the user wrote it.
    pub output: String,
    /// Returns true if the job may learn whether a local file exists.
    pub may_look: &'l dyn Fn(&Path) -> bool,
}

/// Where written paths lead: `typed` at their beginning stands for `path`. For relative paths,
/// `typed` is empty, and `path` is the user's directory.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Base {
    typed: PathBuf,
    path: PathBuf,
}

impl Base {
    /// Derives it from a written path, and the absolute path that it has led to.
    pub(super) fn new(typed: &str, path: &str) -> Self {
        let mut base = Self {
            typed: without_dots(typed),
            path: PathBuf::from(path),
        };
        while base.typed.file_name().is_some() && base.typed.file_name() == base.path.file_name() {
            base.typed.pop();
            base.path.pop();
        }
        base
    }

    fn resolve(&self, typed: &str) -> Option<PathBuf> {
        let typed = without_dots(typed);
        let rest = typed.strip_prefix(&self.typed).ok()?;
        Some(self.path.join(rest))
    }
}

/// A folder in which a pattern begins.
struct Root {
    typed: PathBuf,
    pattern: Pattern,
}

/// All paths at which a job has looked for inputs.
pub(super) struct Scope<'l> {
    /// The roots by their local paths, with and without links.
    local: HashMap<PathBuf, Vec<Root>>,
    /// The roots in stores, datasets and uploads, as they were written.
    remote: HashMap<PathBuf, Vec<Root>>,
    /// The folders that are empty or unreadable, as they were written.
    unseen: HashSet<PathBuf>,
    /// Those of the job's patterns.
    own_bases: BTreeSet<Base>,
    /// Those of earlier jobs, as far as the inputs that both have tell.
    pub(super) earlier_bases: BTreeSet<Base>,
    /// Known inputs are written as before, but are elsewhere. So no hash of a path holds.
    pub(super) has_moved: bool,
    real_folders: HashMap<PathBuf, PathBuf>,
    may_look: &'l dyn Fn(&Path) -> bool,
}

impl<'l> Scope<'l> {
    pub(super) fn new(listing: &Listing<'l>) -> Self {
        let unseen = listing.empty_folders.iter().chain(&listing.failed);
        let mut scope = Self {
            local: HashMap::new(),
            remote: HashMap::new(),
            unseen: unseen.map(|folder| without_dots(folder)).collect(),
            own_bases: BTreeSet::new(),
            earlier_bases: BTreeSet::from([Base::new("/", "/"), Base::new(FILE_SCHEME, "/")]),
            has_moved: false,
            real_folders: HashMap::new(),
            may_look: listing.may_look,
        };
        for pattern in &listing.patterns {
            if pattern.dataset().is_none() && !is_url(&pattern.path) {
                scope.add_local(pattern);
            } else if !is_local(&pattern.display) {
                scope.add_remote(&pattern.display);
            }
        }
        for typed in &listing.uploaded {
            scope.add_remote(typed);
        }
        scope
    }

    fn add_local(&mut self, input: &InputPattern) {
        let base = Base::new(&input.display, &input.path);
        for (folder, glob) in beginnings(&input.display) {
            let Some(path) = base.resolve(&folder).filter(|path| path.is_dir()) else {
                continue;
            };
            for path in [self.real_folder(&path), path] {
                let roots = self.local.entry(path).or_default();
                roots.extend(Root::new(&folder, &glob));
            }
        }
        self.own_bases.insert(base);
    }

    fn add_remote(&mut self, typed: &str) {
        for (folder, glob) in beginnings(typed) {
            // `.` stays, or it would be above the inputs of all other directories.
            let mut key = without_dots(&folder);
            if key.as_os_str().is_empty() {
                key = PathBuf::from(&folder);
            }
            let roots = self.remote.entry(key).or_default();
            roots.extend(Root::new(&folder, &glob));
        }
    }

    /// Returns true if the job would have found this input.
    pub(super) fn would_find(&mut self, record: &Record) -> bool {
        if let Some(path) = self.locate(record) {
            let real = self.real_path(&path);
            if self.is_below(&self.local, &path) || self.is_below(&self.local, &real) {
                return true;
            }
        }
        self.is_below(&self.remote, Path::new(&record.input))
            || self.is_below(&self.remote, &without_dots(&record.input))
    }

    /// Returns true if this input is known to exist no more.
    pub(super) fn is_gone(&mut self, record: &Record) -> bool {
        self.locate(record).is_some_and(|path| {
            let found = path.symlink_metadata();
            found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
                && (self.may_look)(&path)
        })
    }

    /// Returns the hash of the path that a local input has now.
    pub(super) fn path_hash(&mut self, record: &Record) -> Option<String> {
        let path = self.locate(record)?;
        Some(hash_path(&self.real_path(&path)))
    }

    fn is_below(&self, roots: &HashMap<PathBuf, Vec<Root>>, path: &Path) -> bool {
        path.ancestors().skip(1).any(|folder| {
            let rest = path.strip_prefix(folder).unwrap_or(path);
            roots.get(folder).into_iter().flatten().any(|root| {
                let typed = root.typed.join(rest);
                root.pattern.matches(&rest.to_string_lossy())
                    && !typed.ancestors().any(|above| self.unseen.contains(above))
            })
        })
    }

    /// Returns where a local input was, if that is certain.
    fn locate(&mut self, record: &Record) -> Option<PathBuf> {
        let typed = record.input.as_str();
        if !is_local(typed) {
            return None;
        }
        let mut bases: Vec<&Base> = self.own_bases.iter().collect();
        let is_relative = !typed.starts_with('/') && !typed.starts_with(FILE_SCHEME);
        let hash = record.path_hash.as_ref();
        let needs_hash = is_relative && !self.has_moved && hash.is_some();
        if needs_hash || !is_relative && !self.own_bases.is_empty() {
            bases.extend(&self.earlier_bases);
        }
        // The longest beginning comes first, so a `file://` is not taken for a folder.
        bases.sort_by(|one, other| other.typed.cmp(&one.typed));
        let paths: Vec<PathBuf> = bases
            .into_iter()
            .filter_map(|base| base.resolve(typed))
            .collect();
        paths
            .into_iter()
            .find(|path| !needs_hash || hash == Some(&hash_path(&self.real_path(path))))
    }

    /// Returns a path without links in its folder.
    fn real_path(&mut self, path: &Path) -> PathBuf {
        match (path.parent(), path.file_name()) {
            (Some(folder), Some(name)) => self.real_folder(folder).join(name),
            _ => path.to_owned(),
        }
    }

    /// Resolves links as far as the folders still exist.
    fn real_folder(&mut self, folder: &Path) -> PathBuf {
        if let Some(real) = self.real_folders.get(folder) {
            return real.clone();
        }
        let real = folder
            .canonicalize()
            .unwrap_or_else(|_| self.real_path(folder));
        self.real_folders.insert(folder.to_owned(), real.clone());
        real
    }
}

impl Root {
    fn new(folder: &str, glob: &str) -> Option<Self> {
        let mut pattern = Pattern::parse_one(glob).ok()?;
        // A dataset hides no names.
        pattern.has_dot_names = folder.starts_with(SCHEME);
        Some(Self {
            typed: without_dots(folder),
            pattern,
        })
    }
}

/// Returns each folder in which a written input may begin, with the glob for the files below it.
/// For `{a,b/*.txt}`, these are `a` with `**` and `b/` with `*.txt`, and the names as they stand.
fn beginnings(typed: &str) -> BTreeSet<(String, String)> {
    let mut found = BTreeSet::from([(typed.to_owned(), "**".to_owned())]);
    for alternative in alternatives(typed).unwrap_or_default() {
        let (folder, glob) = split_at_glob(&alternative).unwrap_or((&alternative, "**"));
        found.insert((folder.to_owned(), glob.to_owned()));
    }
    found
}

/// Returns false for what a store, a server or a dataset has.
fn is_local(typed: &str) -> bool {
    typed.starts_with(FILE_SCHEME) || !typed.contains("://")
}

/// Returns a path without `./` and doubled slashes.
pub(super) fn without_dots(path: &str) -> PathBuf {
    Path::new(path)
        .components()
        .filter(|part| *part != Component::CurDir)
        .collect()
}
