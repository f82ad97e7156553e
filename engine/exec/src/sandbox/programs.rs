//! Limits what a job can read by naming a program, if it may not have all of the worker's files.
//!
//! A program normally opens its directory and the libraries beside it. So with `~/deploy.sh` among
//! its arguments, a command could read the home directory of the worker's user. Here each of those
//! paths is checked, and passed on without links: a job can make links, and change them later.

use std::fs;
use std::path::{Path, PathBuf};

use vivat_shared::commands::CommandRules;
use vivat_shared::files::OpenFiles;

use super::runtime::{self, BESIDE_BIN, is_open};
use crate::system::is_system_path;

/// What a job may read anyway.
pub(super) struct Readable {
    /// The real paths of the worker's `PATH` and `--command-reads`. Only its owner writes there.
    offered: Vec<PathBuf>,
    /// The real paths that the job has in other ways, and may have written.
    others: Vec<PathBuf>,
}

impl Readable {
    pub fn new(rules: &CommandRules, open_files: &OpenFiles, given: &[PathBuf]) -> Self {
        let offered = rules.reads.iter().chain(&runtime::search_path().reads);
        // The sandbox itself opens only the job's own part of the worker's directory.
        let others = open_files.paths().iter().chain(given).chain(&rules.closed);
        Self {
            offered: offered.flat_map(fs::canonicalize).collect(),
            others: others.flat_map(fs::canonicalize).collect(),
        }
    }

    /// Returns what the job may read for a program, or `None` if that is too little to run it.
    pub fn for_program(&self, program: &Path) -> Option<Vec<PathBuf>> {
        // An offered program may be a link to its installation.
        let installed: Vec<PathBuf> = self
            .offered_as(program)
            .iter()
            .flat_map(|offered| runtime::of_program(offered))
            .flat_map(fs::canonicalize)
            .filter(|path| path.is_file() || is_installation_directory(path))
            .collect();

        let mut permitted = Vec::new();
        for path in runtime::of_program(program)
            .iter()
            .flat_map(fs::canonicalize)
        {
            if self.has(&path) || installed.contains(&path) || is_public(&path) {
                permitted.push(path);
            } else if path.is_file() {
                return None;
            }
        }
        Some(permitted)
    }

    fn has(&self, path: &Path) -> bool {
        let mut roots = self.offered.iter().chain(&self.others);
        is_system_path(path) || roots.any(|root| path.starts_with(root))
    }

    /// Returns the path at which the worker's owner offers this program. The Python of a virtual
    /// environment counts as the one in `PATH` that it leads to.
    fn offered_as(&self, program: &Path) -> Option<PathBuf> {
        let name = program.file_name()?;
        let place = fs::canonicalize(program.parent()?).ok()?.join(name);
        if self.offered.iter().any(|root| place.starts_with(root)) {
            return Some(place);
        }
        let real = fs::canonicalize(program).ok()?;
        self.offered
            .iter()
            .map(|root| root.join(name))
            .find(|other| fs::canonicalize(other).is_ok_and(|other| other == real))
    }
}

fn is_installation_directory(path: &Path) -> bool {
    path.ends_with("bin") || BESIDE_BIN.iter().any(|name| path.ends_with(name))
}

/// Returns true for a file that every user can read, or such a part of a Python installation. Other
/// directories do not count, because an open one may hold private files.
fn is_public(path: &Path) -> bool {
    is_open(path)
        && (path.is_file()
            || is_installation_directory(path) && path.parent().is_some_and(has_python))
}

/// Returns true for a virtual environment, and for a prefix with Python's standard library.
fn has_python(prefix: &Path) -> bool {
    let mut libraries = fs::read_dir(prefix.join("lib"))
        .into_iter()
        .flatten()
        .flatten();
    prefix.join("pyvenv.cfg").is_file()
        || libraries.any(|entry| entry.path().join("os.py").is_file())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    /// A directory that every user can enter, with these programs.
    fn machine(programs: &[&str]) -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir_in("/tmp").unwrap();
        let root = dir.path().canonicalize().unwrap();
        for program in programs.iter().map(|name| root.join(name)) {
            fs::create_dir_all(program.parent().unwrap()).unwrap();
            fs::write(&program, "").unwrap();
            for open in program
                .ancestors()
                .take_while(|path| path.starts_with(&root))
            {
                fs::set_permissions(open, fs::Permissions::from_mode(0o755)).unwrap();
            }
        }
        (dir, root)
    }

    /// Returns the names of what a job may read for a program.
    fn opened(root: &Path, offered: &str, program: &str) -> Option<Vec<String>> {
        let readable = Readable {
            offered: vec![root.join(offered)],
            others: Vec::new(),
        };
        let paths = readable.for_program(&root.join(program))?;
        let name = |path: &PathBuf| path.strip_prefix(root).unwrap().display().to_string();
        let mut names: Vec<String> = paths.iter().map(name).collect();
        names.sort();
        names.dedup();
        Some(names)
    }

    #[test]
    fn public_program_opens_only_itself_and_a_private_one_nothing() {
        let (_dir, root) = machine(&["home/bin/tool", "home/lib/notes"]);
        assert_eq!(
            opened(&root, "tools", "home/bin/tool").unwrap(),
            ["home/bin/tool"]
        );
        fs::set_permissions(root.join("home"), fs::Permissions::from_mode(0o700)).unwrap();
        assert_eq!(opened(&root, "tools", "home/bin/tool"), None);
    }

    #[test]
    fn links_beside_an_offered_program_open_nothing_else() {
        let (_dir, root) = machine(&["tools/cat", "home/pay", "job/file"]);
        symlink(root.join("tools"), root.join("job/bin")).unwrap();
        symlink(root.join("home"), root.join("job/lib")).unwrap();
        assert_eq!(
            opened(&root, "tools", "job/bin/cat").unwrap(),
            ["tools", "tools/cat"]
        );
    }

    #[test]
    fn offered_link_opens_an_installation_and_no_project() {
        let (_dir, root) = machine(&[
            "tools/cat",
            "home/project/run",
            "home/ruby/bin/ruby",
            "home/ruby/lib/a",
        ]);
        fs::set_permissions(root.join("home"), fs::Permissions::from_mode(0o700)).unwrap();
        symlink(root.join("home/project/run"), root.join("tools/run")).unwrap();
        symlink(root.join("home/ruby/bin/ruby"), root.join("tools/ruby")).unwrap();
        assert_eq!(
            opened(&root, "tools", "tools/run").unwrap(),
            ["home/project/run", "tools"]
        );
        let ruby = [
            "home/ruby/bin",
            "home/ruby/bin/ruby",
            "home/ruby/lib",
            "tools",
        ];
        assert_eq!(opened(&root, "tools", "tools/ruby").unwrap(), ruby);
    }

    #[test]
    fn public_virtual_environment_is_open() {
        let (_dir, root) = machine(&["env/bin/python", "env/lib/a", "env/pyvenv.cfg"]);
        let all = ["env/bin", "env/bin/python", "env/lib", "env/pyvenv.cfg"];
        assert_eq!(opened(&root, "tools", "env/bin/python").unwrap(), all);
    }
}
