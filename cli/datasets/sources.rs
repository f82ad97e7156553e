//! Finds the files for `data put`, with their order, their names and their format.
//!
//! A file of a directory is named by its path below the directory, any other file by its file name.
//! Sources keep the order of the command line. Within a directory or a glob, files are sorted by
//! the bytes of their names, so the same command always makes the same dataset.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, FileType};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use vivat_files::remote::Downloads;
use vivat_files::source::{ListError, UrlFile, alternatives, list_all};
use vivat_shared::dataset::{Shape, is_contained};
use vivat_shared::files::{GLOB_CHARACTERS, before_glob};
use vivat_shared::job::{InputFormat, is_url};
use vivat_shared::limits::PATH_BYTES_MAX;
use vivat_shared::shown::shown;
use vivat_view::failure::Failure;

use crate::draft::paths::{Location, canonical_url};

/// Name of the file that comes from standard input.
const STDIN_NAME: &str = "stdin";

/// Where a file's bytes are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// Standard input.
    Stdin,
    /// A file or a named pipe.
    Path(PathBuf),
    /// An object, or a file on a web server.
    Url(UrlFile),
}

/// A file to put into the dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// Where its bytes are.
    pub origin: Origin,
    /// Its name in the dataset.
    pub name: String,
    /// Its size, if it is known before the file is read.
    pub bytes: Option<u64>,
}

/// Everything to put into the dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sources {
    /// The files, in order.
    pub files: Vec<Source>,
    /// Whether `get` creates a file or a directory.
    pub shape: Shape,
    /// Remarks to print for the user.
    pub remarks: Vec<String>,
}

impl Sources {
    /// Returns the size of all files, if it is known.
    pub fn bytes(&self) -> Option<u64> {
        self.files.iter().map(|file| file.bytes).sum()
    }

    /// Returns the size of all files but pipes.
    pub fn known_bytes(&self) -> u64 {
        self.files.iter().filter_map(|file| file.bytes).sum()
    }

    /// Returns the requested format, or else the one that the file extensions imply.
    ///
    /// # Errors
    ///
    /// Exit 2 when some end in `.csv` and others do not.
    pub fn format(&self, asked: Option<InputFormat>) -> Result<InputFormat, Failure> {
        if let Some(format) = asked {
            return Ok(format);
        }
        let is_csv = |file: &&Source| {
            let ending = Path::new(&file.name).extension();
            ending.is_some_and(|ending| ending.eq_ignore_ascii_case("csv"))
        };
        let csv = self.files.iter().filter(is_csv).count();
        if csv == 0 {
            return Ok(InputFormat::Text);
        }
        if csv == self.files.len() {
            return Ok(InputFormat::Csv);
        }
        let others = self.files.len() - csv;
        Err(Failure::usage(format!(
            "{csv} of the files end in .csv, and {others} do not"
        ))
        .hint("say which format they have: --format text|csv|whole-file|fixed:N"))
    }
}

/// Finds the files.
///
/// # Errors
///
/// Exit 3 if a source does not exist, 6 if it cannot be read, 2 if it is not a valid source.
pub fn find(typed: &[OsString]) -> Result<Sources, Failure> {
    let mut found = SourceFinder {
        files: Vec::new(),
        remarks: Vec::new(),
        is_alone: typed.len() == 1,
        downloads: Downloads::default(),
    };
    let mut shape = Shape::Directory;
    for typed in typed {
        let kind = found.add(typed)?;
        if found.is_alone && kind == Kind::Single {
            shape = Shape::File;
        }
    }
    check_names(&found.files)?;
    Ok(Sources {
        files: found.files,
        shape,
        remarks: found.remarks,
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Single,
    Several,
}

struct SourceFinder {
    files: Vec<Source>,
    remarks: Vec<String>,
    /// True if only one source was typed. Then names need no prefix that tells sources apart.
    is_alone: bool,
    downloads: Downloads,
}

impl SourceFinder {
    fn add(&mut self, typed: &OsStr) -> Result<Kind, Failure> {
        if typed.is_empty() {
            return Err(Failure::usage("a source is empty"));
        }
        if typed == "-" {
            if io::stdin().is_terminal() {
                self.remarks.push(
                    "reading what you type here, because nothing is piped in; Ctrl-D ends it"
                        .to_owned(),
                );
            }
            self.files.push(Source {
                origin: Origin::Stdin,
                name: STDIN_NAME.to_owned(),
                bytes: None,
            });
            return Ok(Kind::Single);
        }
        let of_url = match typed.to_str() {
            Some(text) if text.starts_with("file://") || text.starts_with("~/") => {
                Some(Location::parse(text, "source", Path::new("/"))?.path)
            }
            Some(_) | None => None,
        };
        let path = of_url.as_ref().map_or(Path::new(typed), Path::new);
        match fs::metadata(path) {
            Ok(metadata) if metadata.is_dir() => {
                self.add_directory(path)?;
                Ok(Kind::Several)
            }
            Ok(metadata) => {
                let name = name_of(path.file_name().unwrap_or(typed), path)?;
                self.files.push(Source {
                    origin: Origin::Path(path.to_owned()),
                    name,
                    bytes: metadata.is_file().then_some(metadata.len()),
                });
                Ok(Kind::Single)
            }
            // Only a path that does not exist is read as a pattern.
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.add_glob(path, &error),
            Err(error) => Err(Failure::file("read", path, &error)),
        }
    }

    fn add_glob(&mut self, path: &Path, missing: &io::Error) -> Result<Kind, Failure> {
        let Some(pattern) = path.to_str() else {
            return Err(Failure::file("read", path, missing));
        };
        let url = canonical_url(pattern);
        if is_url(&url) {
            return self.add_url(&url);
        }
        if let Some((scheme, _)) = pattern.split_once("://") {
            return Err(Failure::usage(format!(
                "source `{}`: `{scheme}://` is not supported",
                shown(pattern)
            ))
            .hint("files, directories, `-`, http(s)://, s3://, gs:// and az:// can be put"));
        }
        if !pattern.contains(GLOB_CHARACTERS) {
            return Err(Failure::file("read", path, missing));
        }
        let root = fixed_part(pattern);
        let mut files = BTreeMap::new();
        for found in matches_of(pattern).map_err(|error| unlisted(path, error))? {
            let metadata =
                fs::metadata(&found).map_err(|error| Failure::file("read", &found, &error))?;
            // Like `cat *` in a shell, this takes only files.
            if metadata.is_dir() {
                self.remarks.push(format!(
                    "{} is a directory, and is left out: a pattern takes only files",
                    shown(&found.to_string_lossy())
                ));
                continue;
            }
            let name = below(&found, &root)?;
            files.insert(name, (found, metadata.is_file().then_some(metadata.len())));
        }
        if files.is_empty() {
            return Err(Failure::not_found(format!(
                "no file matches `{}`",
                shown(pattern)
            )));
        }
        self.files
            .extend(files.into_iter().map(|(name, (path, bytes))| Source {
                origin: Origin::Path(path),
                name,
                bytes,
            }));
        Ok(Kind::Several)
    }

    /// Adds the files at a URL. Several files are named by their paths below the folder they share.
    fn add_url(&mut self, url: &str) -> Result<Kind, Failure> {
        let listed = UrlFile::list(url, &self.downloads)?;
        let root = match listed.as_slice() {
            [_] => None,
            several => common_folder(several.iter().map(UrlFile::display)),
        };
        let kind = if root.is_none() {
            Kind::Single
        } else {
            Kind::Several
        };
        for file in listed {
            let display = file.display();
            let name = match &root {
                Some(root) => display.strip_prefix(root.as_str()).unwrap_or(display),
                None => display.rsplit('/').next().unwrap_or(display),
            };
            let name = name.to_owned();
            if !is_contained(&name) {
                return Err(Failure::usage(format!(
                    "source `{display}`: it does not end with a file name"
                ))
                .hint("put it through a pipe: ... | vivat data put NAME -"));
            }
            let bytes = Some(file.bytes());
            self.files.push(Source {
                origin: Origin::Url(file),
                name,
                bytes,
            });
        }
        Ok(kind)
    }

    fn add_directory(&mut self, root: &Path) -> Result<(), Failure> {
        let found = list_all(root, None).map_err(|error| unlisted(root, error))?;
        for link in found.directories.iter().filter(|path| path.is_symlink()) {
            self.remarks.push(format!(
                "{} links to a directory, and is left out",
                shown(&link.to_string_lossy())
            ));
        }

        let mut files = BTreeMap::new();
        for path in found.files {
            let metadata =
                fs::metadata(&path).map_err(|error| Failure::file("read", &path, &error))?;
            if !metadata.is_file() {
                return Err(no_file(&path, metadata.file_type()));
            }
            files.insert(below(&path, root)?, (path, metadata.len()));
        }
        if files.is_empty() {
            return Err(Failure::not_found(format!(
                "there is no file in directory {}",
                shown(&root.to_string_lossy())
            )));
        }
        let prefix = if self.is_alone {
            String::new()
        } else {
            // This way, `.` and `..` have names too.
            let whole = root
                .canonicalize()
                .map_err(|error| Failure::file("read", root, &error))?;
            let name = whole.file_name().unwrap_or(OsStr::new("root"));
            format!("{}/", name_of(name, root)?)
        };
        self.files
            .extend(files.into_iter().map(|(name, (path, bytes))| Source {
                origin: Origin::Path(path),
                name: format!("{prefix}{name}"),
                bytes: Some(bytes),
            }));
        Ok(())
    }
}

/// Returns the files and directories that match, in order, and without `./` before them.
fn matches_of(pattern: &str) -> Result<Vec<PathBuf>, ListError> {
    let mut paths = Vec::new();
    for glob in alternatives(pattern).map_err(ListError::Pattern)? {
        let fixed = before_glob(&glob);
        let (directory, rest) = glob.split_at(fixed.rfind('/').map_or(0, |slash| slash + 1));
        let found = list_all(&Path::new(".").join(directory), Some(rest))?;
        for path in found.files.iter().chain(&found.directories) {
            paths.push(path.strip_prefix(".").unwrap_or(path).to_owned());
        }
    }
    paths.sort();
    Ok(paths)
}

fn unlisted(source: &Path, error: ListError) -> Failure {
    match error {
        ListError::Pattern(detail) => Failure::usage(format!(
            "source `{}`: {detail}",
            shown(&source.to_string_lossy())
        )),
        ListError::Unreadable(path, error) => Failure::file("read", &path, &error),
    }
}

/// Returns the error for a pipe, a socket or a device in a directory: reading it may never end.
fn no_file(path: &Path, kind: FileType) -> Failure {
    use std::os::unix::fs::FileTypeExt;
    let what = if kind.is_fifo() {
        "a pipe"
    } else if kind.is_socket() {
        "a socket"
    } else {
        "a device"
    };
    Failure::usage(format!(
        "{} is {what}: only regular files can be put from a directory",
        shown(&path.to_string_lossy())
    ))
    .hint("move it away, or name the files one by one")
}

/// Returns a path relative to `root`, with `/` between its parts.
fn below(path: &Path, root: &Path) -> Result<String, Failure> {
    let relative = path.strip_prefix(root).unwrap_or(path);
    let parts: Result<Vec<String>, Failure> = relative
        .components()
        .map(|component| name_of(component.as_os_str(), path))
        .collect();
    Ok(parts?.join("/"))
}

/// Returns a part of a name as text, because names in datasets are UTF-8.
fn name_of(name: &OsStr, path: &Path) -> Result<String, Failure> {
    match name.to_str() {
        Some(name) => Ok(name.to_owned()),
        None => Err(Failure::new(
            "name-not-text",
            vivat_view::failure::exit::USAGE,
            format!(
                "the name of {} is not UTF-8, but names in a dataset must be",
                shown(&path.to_string_lossy())
            ),
        )
        .hint("rename it, or put it alone through a pipe: vivat data put NAME - < FILE")),
    }
}

/// Returns the directories of a pattern before the first one with a wildcard.
fn fixed_part(pattern: &str) -> PathBuf {
    let mut fixed = PathBuf::new();
    let path = Path::new(pattern);
    let directories = path.parent().into_iter().flat_map(Path::components);
    for component in directories {
        let has_wildcard = component
            .as_os_str()
            .to_string_lossy()
            .contains(GLOB_CHARACTERS);
        if has_wildcard {
            break;
        }
        fixed.push(component);
    }
    fixed
}

/// Checks that the names are unique, and stay below the directory that `get` creates.
fn check_names(files: &[Source]) -> Result<(), Failure> {
    let mut seen: BTreeMap<&str, &Source> = BTreeMap::new();
    for file in files {
        if !is_contained(&file.name) {
            return Err(Failure::usage(format!(
                "`{}` is not a valid name for a file of a dataset: 1 to {PATH_BYTES_MAX} bytes, \
                 below its directory",
                shown(&file.name)
            )));
        }
        if seen.insert(&file.name, file).is_some() {
            return Err(Failure::usage(format!(
                "two sources have the name `{}`",
                shown(&file.name)
            ))
            .hint("name their parent directory or use a glob, so that they keep their paths"));
        }
    }
    Ok(())
}

/// Returns the common prefix of the names, up to its last `/`.
fn common_folder<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let shared = names.map(str::to_owned).reduce(|shared, name| {
        let same = shared.chars().zip(name.chars());
        same.take_while(|(one, other)| one == other)
            .map(|(one, _)| one)
            .collect()
    })?;
    let end = shared.rfind('/').map_or(0, |slash| slash + 1);
    Some(shared[..end].to_owned())
}

#[cfg(test)]
#[path = "sources_tests.rs"]
mod tests;
