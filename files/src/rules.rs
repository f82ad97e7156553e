//! Which programs a worker runs, which files jobs may use, and what their commands may do. A
//! refusal is a typed cause, because another worker may have other rules.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use vivat_shared::cause::FailureCause;
use vivat_shared::commands::CommandRules;
use vivat_shared::files::{CLOSED_TO_JOBS, OpenFiles};

use crate::links::followed;
use crate::secrets::SecretPaths;

/// It shows the variables, the memory and the open files of the worker and of commands.
const PROCESSES: &str = "/proc";

/// The rules of one worker.
#[derive(Debug)]
pub struct Rules {
    /// Rules for the commands of jobs.
    pub commands: CommandRules,
    /// Where their environments are kept, if any may be built.
    pub environments: Option<PathBuf>,
    /// The credentials that it keeps from jobs.
    pub secret_paths: SecretPaths,
    /// The caller's files with keys for stores. Only commands are kept from them.
    pub key_files: Vec<PathBuf>,
    /// The programs that it runs. If empty, all that it has.
    programs: Vec<String>,
    /// Files that jobs may read and write by path.
    files: OpenFiles,
}

/// Why a path is closed to jobs.
enum Closed {
    /// The worker's owner opens other paths. Another worker may open this one.
    ByOwner(String),
    /// No job may use it.
    Always(String),
}

impl Closed {
    fn because(reason: &str) -> Self {
        Self::Always(closed_because(reason))
    }
}

fn closed_because(reason: &str) -> String {
    format!("{CLOSED_TO_JOBS}, because {reason}")
}

impl Rules {
    /// Creates the rules, and fills in the closed directory and the default memory limit of
    /// commands.
    pub fn new(
        mut commands: CommandRules,
        programs: Vec<String>,
        files: OpenFiles,
        dir: &Path,
        memory_bytes: u64,
    ) -> Self {
        commands.closed = Some(dir.to_owned());
        commands.memory_bytes.get_or_insert(memory_bytes);
        Self {
            commands,
            environments: None,
            secret_paths: SecretPaths::default(),
            key_files: Vec::new(),
            programs,
            files,
        }
    }

    /// Returns an error if the worker does not run this program.
    pub fn program(&self, name: &str) -> Result<(), FailureCause> {
        if self.programs.is_empty() || self.programs.iter().any(|known| known == name) {
            return Ok(());
        }
        Err(FailureCause::Refused {
            detail: format!("it runs only {}, not {name}", self.programs.join(", ")),
        })
    }

    /// Returns an error if a job may not read this file: if it belongs to the worker, is not open
    /// to jobs, or contains a private key. A machine may hold private keys of a master or of its
    /// owner.
    pub fn file(&self, path: &Path, display: &str) -> Result<(), FailureCause> {
        self.checked_file(path, display).map(drop)
    }

    /// Like [`Self::file`], but also returns the open file if it is regular and can be opened.
    /// Reading from that handle is safe even if the path is redirected after the check.
    pub fn checked_file(&self, path: &Path, display: &str) -> Result<Option<File>, FailureCause> {
        let unreadable = |detail| FailureCause::InputUnreadable {
            path: display.to_owned(),
            detail,
        };
        let real = self.opened(path).map_err(|closed| match closed {
            Closed::ByOwner(detail) => FailureCause::Refused {
                detail: format!("{display}: {detail}"),
            },
            Closed::Always(detail) => unreadable(detail),
        })?;
        let file = open_regular(&real);
        if file.as_ref().is_some_and(has_private_key) {
            return Err(unreadable(closed_because("it contains a private key")));
        }
        Ok(file)
    }

    /// Like [`Self::file`], for a side file. That may be a directory, of which commands get all.
    pub fn side_file(&self, path: &Path, display: &str) -> Result<(), FailureCause> {
        self.file(path, display)?;
        self.check_tree(path)
            .map_err(|detail| FailureCause::InputUnreadable {
                path: display.to_owned(),
                detail,
            })
    }

    /// Returns an error if a job may not write its output to this directory.
    pub fn output(&self, path: &Path, display: &str) -> Result<(), FailureCause> {
        // A commit moves and links the other files of its directory.
        let checked = self
            .opened(path)
            .and_then(|real| self.check_tree(&real).map_err(Closed::Always));
        checked.map_err(|closed| {
            let (Closed::ByOwner(detail) | Closed::Always(detail)) = closed;
            FailureCause::OutputUnwritable {
                path: display.to_owned(),
                detail,
            }
        })
    }

    /// Returns the real paths of all credentials that commands must not read.
    #[must_use]
    pub fn closed_to_commands(&self) -> Vec<PathBuf> {
        let mut closed = self.secret_paths.current();
        closed.extend(self.key_files.iter().filter_map(|file| followed(file)));
        closed
    }

    /// Refuses a directory with credentials below it. Commands may write theirs to their working
    /// directories, so the worker's directory counts, too.
    fn check_tree(&self, path: &Path) -> Result<(), String> {
        if self.secret_paths.is_empty() {
            return Ok(());
        }
        let mut closed = self.secret_paths.current();
        closed.extend(self.commands.closed.as_deref().and_then(followed));
        if followed(path).is_some_and(|real| closed.iter().any(|path| path.starts_with(&real))) {
            return Err(closed_because("the worker keeps secrets below it"));
        }
        Ok(())
    }

    /// Refuses a path that leads to credentials, or that a command could redirect to them after
    /// this check. Commands make links only in `own`, the worker's directory.
    fn check_secrets(&self, path: &Path, real: &Path, own: Option<&Path>) -> Result<(), Closed> {
        if self.secret_paths.is_empty() {
            return Ok(());
        }
        if self
            .secret_paths
            .current()
            .iter()
            .any(|secret| real.starts_with(secret))
        {
            return Err(Closed::because("the worker keeps secrets there"));
        }

        let mut way = vec![real.to_owned()];
        if path != real {
            way.extend(path.ancestors().flat_map(fs::canonicalize));
        }
        if way
            .iter()
            .any(|step| step.starts_with(PROCESSES) || own.is_some_and(|own| step.starts_with(own)))
        {
            return Err(Closed::because(
                "the worker keeps secrets, and the path leads through /proc or its own directory",
            ));
        }
        Ok(())
    }

    /// Returns the real path, without links, if it is open to jobs. The file need not exist: an
    /// error for missing files would tell jobs which closed files exist.
    fn opened(&self, path: &Path) -> Result<PathBuf, Closed> {
        let real = followed(path).ok_or_else(|| {
            Closed::Always("it leads through directories that do not exist".to_owned())
        })?;
        let closed = self.commands.closed.as_deref().and_then(followed);
        if closed
            .as_ref()
            .is_some_and(|closed| real.starts_with(closed))
        {
            return Err(Closed::because("it belongs to the worker"));
        }
        self.check_secrets(path, &real, closed.as_deref())?;
        let mut open = self.files.paths().iter().filter_map(|path| followed(path));
        if self.files.are_all() || open.any(|open| real.starts_with(open)) {
            return Ok(real);
        }
        Err(Closed::ByOwner(match self.files.paths() {
            [] => {
                "this worker opens no files to jobs by their paths: give the data to the cluster \
                   (`vivat data put`), or start the worker with --files"
                    .to_owned()
            }
            _ => format!(
                "this worker opens only these paths to jobs: {} (--files)",
                self.files
            ),
        }))
    }
}

/// Opens a file. Only regular files are opened, because opening a pipe would block.
fn open_regular(path: &Path) -> Option<File> {
    let found = fs::metadata(path).ok()?;
    if found.is_file() {
        File::open(path).ok()
    } else {
        None
    }
}

/// Returns true if the file begins like a private key in PEM form.
fn has_private_key(file: &File) -> bool {
    const BEGIN: &[u8] = b"-----BEGIN ";
    const KEY: &[u8] = b"PRIVATE KEY-----";
    const LINE_BYTES_MAX: usize = 64;
    // With room for the whole line, one read is enough.
    let mut line = Vec::with_capacity(LINE_BYTES_MAX);
    let read = file.take(LINE_BYTES_MAX as u64).read_to_end(&mut line);
    read.is_ok() && line.starts_with(BEGIN) && line.windows(KEY.len()).any(|part| part == KEY)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(programs: &[&str]) -> Rules {
        let programs = programs.iter().map(ToString::to_string).collect();
        let dir = Path::new("/no/such");
        Rules::new(CommandRules::default(), programs, OpenFiles::all(), dir, 2)
    }

    #[test]
    fn only_programs_that_are_named_run_when_some_are() {
        let some = rules(&["grep"]);
        assert_eq!(some.program("grep"), Ok(()));
        let refused = some.program("exec").unwrap_err().to_string();
        assert!(refused.contains("only grep, not exec"), "{refused}");
        assert_eq!(rules(&[]).program("exec"), Ok(()));
    }

    #[test]
    fn files_of_the_worker_and_private_keys_are_no_input() {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("identity.pem");
        fs::write(&own, "secret").unwrap();
        let outside = tempfile::tempdir().unwrap();
        let link = outside.path().join("innocent");
        std::os::unix::fs::symlink(&own, &link).unwrap();
        let all = OpenFiles::all();
        let rules = Rules::new(CommandRules::default(), Vec::new(), all, dir.path(), 1);
        assert!(rules.file(&own, "x").is_err() && rules.file(&link, "x").is_err());
        let masters = outside.path().join("authority.pem");
        for (text, is_input) in [
            ("-----BEGIN PRIVATE KEY-----\nMIG", false),
            ("-----BEGIN OPENSSH PRIVATE KEY-----\nb3B", false),
            ("-----BEGIN CERTIFICATE-----\nMIIB", true),
            ("a PRIVATE KEY-----", true),
        ] {
            fs::write(&masters, text).unwrap();
            assert_eq!(rules.file(&masters, "x").is_ok(), is_input, "{text}");
        }
        assert_eq!(rules.file(Path::new("/bin/sh"), "x"), Ok(()));
        assert_eq!(rules.file(Path::new("/no/such"), "x"), Ok(()));
        assert!(rules.output(&dir.path().join("new/result"), "x").is_err());
    }

    #[test]
    fn only_what_is_open_is_read_and_written_wherever_links_lead() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        fs::create_dir_all(root.join("open/deep")).unwrap();
        fs::create_dir(root.join("closed")).unwrap();
        for file in ["open/deep/a", "closed/b"] {
            fs::write(root.join(file), "text").unwrap();
        }
        std::os::unix::fs::symlink(root.join("closed"), root.join("open/link")).unwrap();
        let files = OpenFiles::these(vec![root.join("open")]);
        let own = root.join("own");
        let rules = Rules::new(CommandRules::default(), Vec::new(), files, &own, 1);
        for (path, is_open) in [
            ("open/deep/a", true),
            ("open/missing", true),
            ("open/new/er", true),
            ("open/link/b", false),
            ("open/link/missing", false),
            ("open/missing/../../closed/b", false),
            ("closed/b", false),
            ("closed/missing", false),
            ("own", false),
        ] {
            let found = rules.file(&root.join(path), "x");
            assert_eq!(found.is_ok(), is_open, "{path}: {found:?}");
            let found = rules.output(&root.join(path), "x");
            assert_eq!(found.is_ok(), is_open, "{path}: {found:?}");
        }
        let closed = rules.file(&root.join("closed/b"), "x").unwrap_err();
        assert!(!closed.is_final(), "another worker may open it: {closed}");
        let none = OpenFiles::these(Vec::new());
        let rules = Rules::new(CommandRules::default(), Vec::new(), none, &own, 1);
        let refused = rules.file(&root.join("open/deep/a"), "x").unwrap_err();
        assert!(refused.to_string().contains("vivat data put"), "{refused}");
    }
}
