//! Lets `--reuse` notice changes of the files that a command reads in place.
//!
//! Workers hash the side files themselves. Absolute paths and the packages beside a script are not
//! sent along, so the client describes them in the parameter `version`. Programs in `PATH` are the
//! workers' own, so the plan hashes them.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use vivat_shared::commands::EACH_PROGRAM;
use vivat_shared::job::StepSpec;
use vivat_shared::task_settings::names_results;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{COMMAND, VERSION, is_served};
use crate::attach::imports_of;
use crate::sandbox::find;
use crate::settings::{PATH_DEFAULT, command};
use crate::shell_options::script_position;

/// What may stand before and after a path in an option or in a shell's script.
const SEPARATORS: &str = " \t\n'\"`=:,;&|<>()[]@";
/// These change by themselves.
const VOLATILE: [&str; 3] = ["/dev", "/proc", "/sys"];
/// How much of all files is read. One that exceeds its share counts by its size and times.
const HASHED_BYTES_MAX: u64 = 16 << 20;
/// A larger program counts by its size and time, because a job with nothing to do must stay quick.
const PROGRAM_BYTES_MAX: u64 = 1 << 20;
/// With more files, every input runs again.
const FILES_MAX: usize = 100_000;

/// Adds the state of those files to a step of `each` that writes files. `places` are the job's
/// inputs and its output: a folder above them changes with every run, so it does not count.
pub fn add_file_versions(step: &mut StepSpec, side_files: &[&Path], places: &[&Path]) {
    if step.program != EACH_PROGRAM || !names_results(step) || is_served(step) {
        return;
    }
    let typed = step.parameters.get(COMMAND).map_or("", String::as_str);
    let words = command(typed, false).unwrap_or_default();
    let variables = step
        .parameters
        .iter()
        .filter(|(name, _)| name.starts_with("env."));
    let texts = words.iter().chain(variables.map(|(_, value)| value));

    let mut files = Files::default();
    for path in texts.flat_map(|text| absolute_paths(text)) {
        let is_above = path.is_dir() && places.iter().any(|place| place.starts_with(path));
        let is_volatile = VOLATILE.iter().any(|top| path.starts_with(top));
        if !is_above && !is_volatile && path != std::env::temp_dir() {
            files.add(path);
        }
    }
    side_files
        .iter()
        .filter(|path| path.is_file())
        .for_each(|path| files.add(path));
    files.0.retain(|path| !side_files.contains(&path.as_path()));

    // The program keeps the form of release 0.3.0, so that its results are still reused.
    let program = words.first().and_then(|word| files.0.take(Path::new(word)));
    let program = program.and_then(|path| current_metadata(&path));
    let versions = [
        step.parameters.remove(VERSION),
        program.as_ref().map(size_and_time),
        files.hash(),
    ];
    let version = Vec::from_iter(versions.into_iter().flatten()).join(" ");
    if !version.is_empty() {
        step.parameters.insert(VERSION.to_owned(), version);
    }
}

/// Returns the hash of the programs that a step of `each` finds in this process's `PATH`, with the
/// Python modules beside them. Returns `None` if it finds none.
///
/// Any word may be such a program, as in `timeout 5 label` and `sh -c 'sort | label'`. Their paths
/// and inodes do not count, so that machines with the same packages agree.
#[must_use]
pub fn hash_programs(step: &StepSpec) -> Option<String> {
    // The folders of a job's own `PATH` are among the paths that its variables name.
    if step.program != EACH_PROGRAM || is_served(step) || step.parameters.contains_key("env.PATH") {
        return None;
    }
    let words = command(step.parameters.get(COMMAND)?, false).ok()?;
    let script = script_position(&words).map_or("", |position| &words[position]);
    let names: BTreeSet<&str> = words
        .iter()
        .map(String::as_str)
        .chain(script.split(|letter| SEPARATORS.contains(letter)))
        .filter(|name| !name.is_empty() && !name.contains('/'))
        .collect();

    let search_path = std::env::var("PATH").unwrap_or_else(|_| PATH_DEFAULT.to_owned());
    let mut files = Files::default();
    for name in names {
        // Relative folders of `PATH` are in the command's directory, which has only side files.
        if let Some(program) = find(name, &search_path, Path::new("/dev/null")) {
            files.add(&program);
        }
    }

    let mut states: Vec<Vec<u8>> = files
        .0
        .iter()
        .filter_map(|path| program_state(path))
        .collect();
    states.sort();
    let mut hash = Xxh3::new();
    for state in &states {
        hash.update(state);
    }
    (!states.is_empty()).then(|| format!("{:016x}", hash.digest()))
}

/// Returns the name of a regular file, and bytes that change with it.
fn program_state(path: &Path) -> Option<Vec<u8>> {
    let found = current_metadata(path).filter(Metadata::is_file)?;
    let mut state = path.file_name()?.as_encoded_bytes().to_vec();
    if found.len() <= PROGRAM_BYTES_MAX
        && let Ok(bytes) = fs::read(path)
    {
        state.extend(xxh3_64(&bytes).to_le_bytes());
    } else {
        state.extend(size_and_time(&found).into_bytes());
    }
    Some(state)
}

/// Returns all that may be an absolute path in a word: `/a b`, `--file=/a`, `-f/a`, `sort </a;`.
/// Of `/a/{stem}.txt` and `/a/*.txt`, it returns the folder. It leaves out what follows a `>`.
fn absolute_paths(word: &str) -> impl Iterator<Item = &Path> {
    let is_written = |path: &str| {
        let follows = |(start, _)| {
            word[..start]
                .trim_end_matches([' ', '\'', '"'])
                .ends_with('>')
        };
        word.match_indices(path).all(follows)
    };
    let pieces = word.split(|letter| SEPARATORS.contains(letter));
    let quoted = word.split(['\'', '"']);
    let value = word.split_once('=').map(|(_, value)| value);
    pieces
        .chain(quoted)
        .chain(value)
        .chain([word])
        .filter(move |piece| !is_written(piece))
        .filter_map(|piece| {
            let path = if piece.starts_with('-') {
                piece.get(2..)?
            } else {
                piece
            };
            let path = match path.find(['{', '*', '?', '$']) {
                Some(varying) => &path[..path[..varying].rfind('/')?],
                None => path,
            };
            Some(Path::new(path)).filter(|path| path.is_absolute() && path.parent().is_some())
        })
}

/// Files and folders that exist.
#[derive(Default)]
struct Files(BTreeSet<PathBuf>);

impl Files {
    /// Adds a path, all that is below it, and what its Python scripts import from beside it.
    fn add(&mut self, path: &Path) {
        // Python looks beside the file that a link leads to.
        let real = path
            .is_symlink()
            .then(|| fs::canonicalize(path).ok())
            .flatten();
        let beside = real.as_deref().unwrap_or(path).parent().unwrap_or(path);
        let (is_script, mut waiting) = (path.is_file(), vec![path.to_owned()]);
        while self.0.len() <= FILES_MAX
            && let Some(path) = waiting.pop()
        {
            if path.ends_with("__pycache__") || !path.exists() || !self.0.insert(path.clone()) {
                continue;
            }
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            waiting.extend(entries.map(|entry| entry.path()));
            if !is_script {
                continue;
            }
            for module in imports_of(&path) {
                waiting.push(beside.join(format!("{module}.py")));
                waiting.extend(Some(beside.join(module)).filter(|folder| has_python(folder)));
            }
        }
    }

    fn hash(&self) -> Option<String> {
        let mut hash = Xxh3::new();
        if self.0.len() > FILES_MAX {
            return Some(format!("{:?}", UNIX_EPOCH.elapsed().unwrap_or_default()));
        }
        let bytes_max = HASHED_BYTES_MAX / self.0.len().max(1) as u64;
        for path in &self.0 {
            hash.update(path.as_os_str().as_encoded_bytes());
            hash.update(&state(path, bytes_max).unwrap_or_default());
        }
        (!self.0.is_empty()).then(|| format!("{:016x}", hash.digest()))
    }
}

/// Tells a package from a folder of data that has the name of a module, like `json`.
fn has_python(folder: &Path) -> bool {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| {
            let (path, is_folder) = (
                entry.path(),
                entry.file_type().is_ok_and(|kind| kind.is_dir()),
            );
            path.extension().is_some_and(|ending| ending == "py") || is_folder && has_python(&path)
        })
}

/// Returns bytes that change with a regular file.
fn state(path: &Path, bytes_max: u64) -> Option<Vec<u8>> {
    let found = current_metadata(path).filter(Metadata::is_file)?;
    let mut bytes = Vec::new();
    let read = |mut file: File| file.read_to_end(&mut bytes);
    if found.len() <= bytes_max && File::open(path).and_then(read).is_ok() {
        return Some(bytes);
    }
    let changed = (found.ctime(), found.ctime_nsec());
    Some(format!("{} {changed:?}", size_and_time(&found)).into_bytes())
}

/// Opens a regular file first, because NFS answers a plain `stat` from a cache.
fn current_metadata(path: &Path) -> Option<Metadata> {
    let cached = fs::metadata(path).ok()?;
    if cached.is_file()
        && let Ok(file) = File::open(path)
    {
        return file.metadata().ok();
    }
    Some(cached)
}

fn size_and_time(file: &Metadata) -> String {
    format!("{}@{}.{}", file.len(), file.mtime(), file.mtime_nsec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_in_options_and_scripts() {
        for (word, path) in [
            ("/a b", "/a b"),
            ("--file=/a b", "/a b"),
            ("-f/a", "/a"),
            ("@/a", "/a"),
            ("sort </a; true", "/a"),
            ("cat '/a b' -", "/a b"),
            ("/a/{stem}.txt", "/a"),
        ] {
            assert!(absolute_paths(word).any(|found| found == path), "{word}");
        }
        for word in ["/", "s/a/b/", "{out}/a", "a/b", "true 2>> /log"] {
            assert_eq!(absolute_paths(word).next(), None, "{word}");
        }
    }
}
