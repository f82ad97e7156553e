//! Finds the files that a program needs outside the system's directories: an interpreter in a home
//! directory, or a virtual environment with its libraries.
//!
//! Next to a program's directory, only known library directories become readable, because private
//! files may be there too, for example next to `~/bin`.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::system::commands_group;

/// What may be read next to a directory `bin`.
pub(super) const BESIDE_BIN: [&str; 5] = ["lib", "lib64", "libexec", "include", "pyvenv.cfg"];
/// A version manager's directory of shims. Each shim starts a version installed next to it.
const SHIMS: &str = "shims";
/// How much of a script is read to find its first line.
const LINE_BYTES_MAX: u64 = 4096;

/// The directories in the worker's own `PATH`.
#[derive(Debug)]
pub(super) struct SearchPath {
    /// Directories that commands may read.
    pub reads: Vec<PathBuf>,
    /// The first directory that only the worker's user can enter.
    pub closed: Option<PathBuf>,
}

/// Returns the search path. It is read once, because it does not change while the process runs.
pub(super) fn search_path() -> &'static SearchPath {
    static FOUND: OnceLock<SearchPath> = OnceLock::new();
    FOUND.get_or_init(|| {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let there = std::env::split_paths(&path).filter(|directory| directory.is_absolute());
        let there: Vec<PathBuf> = there.filter(|directory| directory.is_dir()).collect();
        SearchPath {
            closed: there.iter().find(|directory| !is_open(directory)).cloned(),
            reads: there
                .iter()
                .flat_map(|directory| around(directory))
                .collect(),
        }
    })
}

/// Returns a directory of programs, and the directories that those programs need.
fn around(directory: &Path) -> Vec<PathBuf> {
    let mut needed = vec![directory.to_owned()];
    let Some(above) = directory.parent() else {
        return needed;
    };
    match directory.file_name().and_then(|name| name.to_str()) {
        Some(SHIMS) => needed.push(above.to_owned()),
        Some("bin") => needed.extend(BESIDE_BIN.map(|name| above.join(name))),
        Some(_) | None => {}
    }
    needed
}

/// Returns a program and what it needs, including its interpreter. Returns nothing for other files,
/// so a command cannot get access to a file by naming it as a program.
pub(super) fn of_program(program: &Path) -> Vec<PathBuf> {
    let mut needed = of_file(program);
    if !needed.is_empty()
        && let Some(interpreter) = interpreter(program)
    {
        needed.extend(of_file(&interpreter));
    }
    needed
}

fn of_file(program: &Path) -> Vec<PathBuf> {
    let is_program = |file: &fs::Metadata| file.is_file() && file.permissions().mode() & 0o111 != 0;
    if !fs::metadata(program).is_ok_and(|file| is_program(&file)) {
        return Vec::new();
    }
    let mut needed = vec![program.to_owned()];
    // In a virtual environment, Python is a link to the original installation.
    let real = fs::canonicalize(program).ok();
    for place in [Some(program), real.as_deref()].into_iter().flatten() {
        needed.extend(place.parent().into_iter().flat_map(around));
    }
    needed
}

/// Returns the interpreter after the `#!` of a script.
pub(super) fn interpreter(script: &Path) -> Option<PathBuf> {
    let mut line = Vec::new();
    let file = File::open(script).ok()?;
    file.take(LINE_BYTES_MAX).read_to_end(&mut line).ok()?;
    let line = line
        .strip_prefix(b"#!")?
        .split(|byte| *byte == b'\n')
        .next()?;
    let word = str::from_utf8(line).ok()?.split_ascii_whitespace().next()?;
    Some(PathBuf::from(word)).filter(|path| path.is_absolute())
}

/// Returns the path of a command's program, with the same search as when it is started.
pub(crate) fn find(program: &str, path: &str, directory: &Path) -> Option<PathBuf> {
    if program.contains('/') {
        return Some(directory.join(program));
    }
    let places = std::env::split_paths(path);
    places
        .map(|place| directory.join(place).join(program))
        .find(|path| path.is_file())
}

/// Returns true if a command with a user of its own can read it.
pub(super) fn is_open(path: &Path) -> bool {
    let Ok(found) = fs::metadata(path) else {
        return false;
    };
    let needed = if found.is_dir() { 0o5 } else { 0o4 };
    found.permissions().mode() & needed == needed && is_reachable(path)
}

/// Returns true if a command with a user of its own can reach the path, through all links on the
/// way. Python in a virtual environment is such a link. Its target may be accessible while the
/// environment is not.
pub(super) fn is_reachable(path: &Path) -> bool {
    let may_enter = |directory: &Path| {
        fs::metadata(directory).is_ok_and(|found| {
            let is_in_group = Some(found.gid()) == commands_group();
            found.mode() & if is_in_group { 0o10 } else { 0o1 } != 0
        })
    };
    let leads_on = |part: &Path| match (fs::read_link(part), part.parent()) {
        (Ok(target), Some(directory)) => is_reachable(&directory.join(target)),
        (Ok(_) | Err(_), _) => true,
    };
    path.ancestors().skip(1).all(may_enter) && path.ancestors().all(leads_on)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn an_environment_brings_the_libraries_of_its_interpreter_and_no_other_files() {
        let home = tempfile::tempdir().unwrap();
        let home = fs::canonicalize(home.path()).unwrap();
        for name in ["versions/3/bin", "work/bin", "bin"] {
            fs::create_dir_all(home.join(name)).unwrap();
        }
        let python = home.join("versions/3/bin/python3");
        for (path, mode) in [(&python, 0o755), (&home.join("key"), 0o600)] {
            fs::write(path, "").unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink(&python, home.join("work/bin/python")).unwrap();
        let tool = home.join("bin/tool");
        let line = format!("#!{}/work/bin/python -u\n", home.display());
        fs::write(&tool, line).unwrap();
        fs::set_permissions(&tool, fs::Permissions::from_mode(0o755)).unwrap();

        let needed = of_program(&tool);
        for name in [
            "bin/tool",
            "lib",
            "work/pyvenv.cfg",
            "work/lib",
            "versions/3/lib",
        ] {
            assert!(needed.contains(&home.join(name)), "{name}: {needed:?}");
        }
        assert!(!needed.contains(&home) && !needed.contains(&home.join("key")));
        assert!(of_program(&home.join("key")).is_empty());
        assert!(of_program(&home.join("bin")).is_empty());
    }

    #[test]
    fn what_lies_in_a_closed_directory_is_open_to_nobody() {
        let closed = tempfile::tempdir().unwrap();
        let file = closed.path().join("file");
        fs::write(&file, "").unwrap();
        for (path, mode) in [(closed.path(), 0o700), (&file, 0o644)] {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        assert!(!is_open(&file));
        let link = closed.path().join("sh");
        symlink("/bin/sh", &link).unwrap();
        assert!(!is_open(&link));
        assert!(is_open(Path::new("/bin/sh")) && is_open(Path::new("/")));
        assert!(!is_open(Path::new("/no/such")));
    }
}
