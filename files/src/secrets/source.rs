//! Finds the files of secrets, and reads them again when they change.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{env, fs, io};

use parking_lot::Mutex;
use vivat_shared::secrets::check_name;

use super::{Secret, SecretError, format};

const SUFFIX: &str = ".toml";
/// Linux starts no command that has a variable of twice this size.
const FILE_BYTES_MAX: u64 = 64 << 10;
/// A broken file may be half written, so its last version counts for this long. It does not stay,
/// because the edit may have been meant to remove an owner.
pub(super) const BROKEN_GRACE: Duration = Duration::from_secs(5);
/// Two writes within this time may leave a file with the same times.
const TIME_RESOLUTION: Duration = Duration::from_secs(2);
/// How long a thread that needs the newest secrets waits for the scan of another.
const SCAN_WAIT_MAX: Duration = Duration::from_millis(250);

pub(super) type Snapshot = Arc<BTreeMap<String, Arc<Secret>>>;

pub(super) static NO_SECRETS: LazyLock<Snapshot> = LazyLock::new(Snapshot::default);

/// Returns the name of the secret that an argument of `--secret` stands for.
#[must_use]
pub fn caller_name(argument: &str) -> &str {
    let file = argument.rsplit('/').next().unwrap_or(argument);
    file.strip_suffix(SUFFIX).unwrap_or(file)
}

#[derive(Debug)]
pub(super) struct Source {
    /// `None` for the caller's secrets, whose list never changes.
    folder: Option<PathBuf>,
    /// The secrets that are variables of the caller.
    variables: BTreeMap<String, Arc<Secret>>,
    /// Locked during a scan.
    files: Mutex<BTreeMap<String, SecretFile>>,
    /// When the last scan began, and what it found.
    latest: Mutex<(Instant, Snapshot)>,
}

impl Source {
    pub(super) fn from_folder(folder: &Path) -> Result<Self, SecretError> {
        // Links stay in the path, because some tools rotate keys by redirecting the folder.
        let path = std::path::absolute(folder).map_err(|error| invalid(folder, &error))?;
        let mut files = BTreeMap::new();
        list(&path, &mut files).map_err(|error| invalid(folder, &error))?;
        if files.is_empty() {
            tracing::warn!(folder = %folder.display(), "the folder of secrets has no NAME.toml");
        }
        Self::new(Some(path), BTreeMap::new(), files)
    }

    pub(super) fn from_caller(arguments: &[String]) -> Result<Self, SecretError> {
        let (mut variables, mut files) = (BTreeMap::new(), BTreeMap::new());
        let mut seen = BTreeMap::new();
        for argument in arguments {
            let name = caller_name(argument);
            if let Some(other) = seen.insert(name, argument)
                && other != argument
            {
                let detail = format!("{other} is also called `{name}`: rename one of them");
                return Err(invalid(argument.as_ref(), &detail));
            }

            if name == argument
                && let Some(value) = env::var_os(name)
            {
                let secret = format::from_value(name, value.as_encoded_bytes())
                    .map_err(|detail| invalid(format!("${name}").as_ref(), &detail))?;
                variables.insert(name.to_owned(), Arc::new(secret));
            } else {
                files.insert(name.to_owned(), SecretFile::new(caller_file(argument)?));
            }
        }
        Self::new(None, variables, files)
    }

    fn new(
        folder: Option<PathBuf>,
        variables: BTreeMap<String, Arc<Secret>>,
        mut files: BTreeMap<String, SecretFile>,
    ) -> Result<Self, SecretError> {
        for (name, file) in &mut files {
            file.read(name, folder.as_deref(), Instant::now())
                .map_err(|detail| invalid(&file.path, &detail))?;
        }
        let source = Self {
            folder,
            variables,
            files: Mutex::new(files),
            latest: Mutex::new((Instant::now(), Snapshot::default())),
        };
        source.scan(&mut source.files.lock(), Instant::now());
        Ok(source)
    }

    pub(super) fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }

    /// Returns the paths of the caller's files that have keys for stores.
    pub(super) fn callers_key_files(&self) -> Vec<PathBuf> {
        if self.folder.is_some() {
            return Vec::new();
        }
        let files = self.files.lock();
        files
            .values()
            .filter(|file| {
                file.secret
                    .as_ref()
                    .is_some_and(|secret| !secret.urls.is_empty())
            })
            .map(|file| file.path.clone())
            .collect()
    }

    /// Returns the secrets. Looks at the files first, if the last look is as old as `age_max`.
    pub(super) fn snapshot(&self, now: Instant, age_max: Duration) -> Snapshot {
        let is_stale = || now >= self.latest.lock().0 + age_max;
        // A slow disk holds up only the thread that scans. Others take what is known.
        let patience = if age_max.is_zero() {
            SCAN_WAIT_MAX
        } else {
            Duration::ZERO
        };
        if is_stale()
            && let Some(mut files) = self.files.try_lock_for(patience)
            && is_stale()
        {
            self.scan(&mut files, now);
        }
        self.latest.lock().1.clone()
    }

    fn scan(&self, files: &mut BTreeMap<String, SecretFile>, now: Instant) {
        if let Some(folder) = &self.folder {
            // Without a list, each known file still reports its own trouble.
            let _unlisted = list(folder, files);
        }
        let mut secrets = self.variables.clone();
        for (name, file) in files {
            file.refresh(name, self.folder(), now);
            if let Some(secret) = &file.secret {
                secrets.insert(name.clone(), secret.clone());
            }
        }

        let (scanned, snapshot) = &mut *self.latest.lock();
        *scanned = now;
        if **snapshot != secrets {
            *snapshot = Arc::new(secrets);
        }
    }
}

fn invalid(path: &Path, detail: &impl ToString) -> SecretError {
    SecretError::Invalid {
        path: path.display().to_string(),
        detail: detail.to_string(),
    }
}

fn caller_file(argument: &str) -> Result<PathBuf, SecretError> {
    if caller_name(argument) != argument {
        return Ok(argument.into());
    }
    [format!("{argument}{SUFFIX}"), argument.to_owned()]
        .into_iter()
        .map(PathBuf::from)
        .find(|path| path.is_file())
        .ok_or_else(|| SecretError::NotFound {
            name: argument.to_owned(),
        })
}

/// Adds the new files of a folder, and drops those that are gone. Editors and Kubernetes keep their
/// own files under names with a dot.
fn list(folder: &Path, files: &mut BTreeMap<String, SecretFile>) -> io::Result<()> {
    let entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let mut known = std::mem::take(files);
    for entry in entries {
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(SUFFIX)
            && !name.starts_with('.')
        {
            let file = known
                .remove(name)
                .unwrap_or_else(|| SecretFile::new(entry.path()));
            files.insert(name.to_owned(), file);
        }
    }
    Ok(())
}

/// What differs after a file was written or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

#[derive(Debug, Default)]
struct SecretFile {
    path: PathBuf,
    secret: Option<Arc<Secret>>,
    /// The stamp of the last good read, and when it was first seen.
    stamp: Option<(Stamp, Instant)>,
    /// Any write after that read changes the stamp.
    is_settled: bool,
    broken_since: Option<Instant>,
    /// The problem that was logged last.
    problem: String,
}

impl SecretFile {
    fn new(path: PathBuf) -> Self {
        Self {
            path,
            ..Self::default()
        }
    }

    fn refresh(&mut self, name: &str, folder: Option<&Path>, now: Instant) {
        let Err(problem) = self.read(name, folder, now) else {
            self.broken_since = None;
            self.problem.clear();
            return;
        };
        self.stamp = None;
        if now >= *self.broken_since.get_or_insert(now) + BROKEN_GRACE {
            self.secret = None;
        }
        if self.problem != problem {
            tracing::warn!(file = %self.path.display(), problem, "cannot read a secret");
            self.problem = problem;
        }
    }

    fn read(&mut self, name: &str, folder: Option<&Path>, now: Instant) -> Result<(), String> {
        let metadata = fs::metadata(&self.path).map_err(|error| error.to_string())?;
        let stamp = Stamp {
            inode: metadata.ino(),
            bytes: metadata.len(),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        };
        let since = match self.stamp.filter(|(known, _)| *known == stamp) {
            Some(_) if self.is_settled => return Ok(()),
            Some((_, since)) => since,
            None => now,
        };
        if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
            return Err(format!(
                "expected a regular file of at most {FILE_BYTES_MAX} bytes"
            ));
        }

        let secret = self.parse(name, folder)?;
        if self.secret.as_deref() != Some(&secret) {
            self.secret = Some(Arc::new(secret));
        }
        self.stamp = Some((stamp, since));
        self.is_settled = now >= since + TIME_RESOLUTION;
        Ok(())
    }

    fn parse(&self, name: &str, folder: Option<&Path>) -> Result<Secret, String> {
        check_name(name).map_err(|error| format!("rename the file: {error}"))?;
        let real = fs::canonicalize(&self.path).map_err(|error| error.to_string())?;
        if let Some(folder) = folder
            && !fs::canonicalize(folder).is_ok_and(|folder| real.starts_with(folder))
        {
            return Err(
                "it links to a file outside the folder, which jobs might read: move that file here"
                    .to_owned(),
            );
        }

        let bytes = fs::read(real).map_err(|error| error.to_string())?;
        if self.path.to_string_lossy().ends_with(SUFFIX) {
            format::from_toml(name, &bytes, folder.is_some())
        } else {
            let line = bytes.strip_suffix(b"\n").unwrap_or(&bytes);
            format::from_value(name, line.strip_suffix(b"\r").unwrap_or(line))
        }
    }
}
