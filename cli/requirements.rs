//! `--requirements`: adds an installer of Python packages to a job.
//!
//! Only the Python module knows how to read requirements. This binary has a copy of those files and
//! runs them with the user's Python, which need not have the module.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;
use serde_json::json;
use vivat_exec::{ENVIRONMENT_FOLDER, HAS_PACKAGES};
use vivat_shared::commands::SETUP_PARAMETER;
use vivat_view::details::Remark;
use vivat_view::failure::{Failure, exit};

use crate::app::App;
use crate::args::settings::{JobArgs, Param};
use crate::draft::Draft;
use crate::draft::paths::Location;
use crate::draft::piped::Piped;
use crate::process::temporary::TemporaryDir;

/// The interpreter if the user names none.
pub const PYTHON: &str = "python3";
/// The installer's name among the side files.
const INSTALLER: &str = "vivat-requirements.zip";
const MODULE_PATH: &str = "env.PYTHONPATH";
/// The kinds of remarks that `requirements.py` makes.
const REMARKS: [&str; 4] = [
    "other-python",
    "other-versions",
    "package-sources",
    "plain-secret",
];

const MAIN: &str = "from vivat._requirements.requirements import main\nmain()\n";
/// The files that `MAIN` imports, by their paths in the package.
const MODULES: [(&str, &str); 14] = [
    ("__init__.py", ""),
    ("errors.py", include_str!("../python/vivat/errors.py")),
    ("_requirements/__init__.py", ""),
    (
        "_requirements/indexes.py",
        include_str!("../python/vivat/_requirements/indexes.py"),
    ),
    (
        "_requirements/installer.py",
        include_str!("../python/vivat/_requirements/installer.py"),
    ),
    (
        "_requirements/lock_files.py",
        include_str!("../python/vivat/_requirements/lock_files.py"),
    ),
    (
        "_requirements/package_versions.py",
        include_str!("../python/vivat/_requirements/package_versions.py"),
    ),
    (
        "_requirements/pip_with_rules.py",
        include_str!("../python/vivat/_requirements/pip_with_rules.py"),
    ),
    (
        "_requirements/project_files.py",
        include_str!("../python/vivat/_requirements/project_files.py"),
    ),
    (
        "_requirements/pyprojects.py",
        include_str!("../python/vivat/_requirements/pyprojects.py"),
    ),
    (
        "_requirements/requirement_files.py",
        include_str!("../python/vivat/_requirements/requirement_files.py"),
    ),
    (
        "_requirements/requirement_lines.py",
        include_str!("../python/vivat/_requirements/requirement_lines.py"),
    ),
    (
        "_requirements/requirements.py",
        include_str!("../python/vivat/_requirements/requirements.py"),
    ),
    (
        "_requirements/version_ranges.py",
        include_str!("../python/vivat/_requirements/version_ranges.py"),
    ),
];

/// What `requirements.py` answers.
#[derive(Deserialize)]
#[serde(untagged)]
enum Answer {
    Failed {
        message: String,
        hint: String,
        exit: u8,
    },
    Done(Prepared),
}

#[derive(Deserialize)]
struct Prepared {
    /// The installer, or the folder of the installed packages.
    path: PathBuf,
    #[serde(default)]
    remarks: BTreeMap<String, String>,
}

/// The packages of a job, packed into their installer.
#[derive(Debug)]
pub struct Requirements {
    typed: Vec<String>,
    python: String,
    /// Like piped data, it ends with this command, so a cluster gets a copy.
    installer: Piped,
    /// Texts for the user, by their kinds.
    remarks: BTreeMap<String, String>,
}

impl Requirements {
    /// Reads the values of the flag, if there are any. Workers also install the `needed` packages
    /// if they lack them.
    ///
    /// # Errors
    ///
    /// Exit 2 for a wrong line or a secret of the job among the files, 3 if a file or Python is
    /// missing.
    pub fn read(
        typed: &[String],
        python: &str,
        needed: &[&str],
        job: &JobArgs,
    ) -> Result<Option<Self>, Failure> {
        if typed.is_empty() {
            return Ok(None);
        }
        let directory = TemporaryDir::new("vivat-requirements-")?;
        let request = json!({"pack": typed, "needed": needed, "secrets": job.secrets});
        let Prepared { path, remarks } = ask(python, directory.path(), &request)?;
        let mut file = File::open(&path).map_err(|error| Failure::file("read", &path, &error))?;
        Ok(Some(Self {
            typed: typed.to_vec(),
            python: python.to_owned(),
            installer: Piped::from_reader(&mut file)?,
            remarks,
        }))
    }

    /// Installs the packages in the user's cache, unless they are there, and returns their folder.
    ///
    /// # Errors
    ///
    /// If pip fails.
    pub fn install_here(&self) -> Result<PathBuf, Failure> {
        let directory = TemporaryDir::new("vivat-requirements-")?;
        let request = json!({"install": self.installer.path().to_string_lossy()});
        Ok(ask(&self.python, directory.path(), &request)?.path)
    }

    /// Adds the installer to a job that was drafted after [`add_setup`].
    ///
    /// # Errors
    ///
    /// If the path of the temporary directory cannot be that of a side file.
    pub fn attach(self, app: &App, draft: &mut Draft) -> Result<(), Failure> {
        for kind in REMARKS {
            if let Some(text) = self.remarks.get(kind) {
                let text = format!("warning: {text}");
                app.note_own(Remark { kind, text });
            }
        }

        let has_modules = draft.side_files.iter().any(|(name, _)| {
            Path::new(name)
                .extension()
                .is_some_and(|suffix| suffix == "py")
        });
        for step in &mut draft.steps {
            let given = step.parameters.get(MODULE_PATH).map_or("", String::as_str);
            let path = module_path(given, has_modules);
            step.parameters.insert(MODULE_PATH.to_owned(), path);
            step.parameters
                .insert(format!("env.{HAS_PACKAGES}"), "1".to_owned());
        }

        let path = self.installer.path().to_string_lossy();
        let place = Location::parse(&path, "side file", Path::new("/"))?;
        draft.side_files.push((INSTALLER.to_owned(), place));
        draft.request.set("requirements", &self.typed);
        draft.piped.push(self.installer);
        Ok(())
    }
}

/// Adds the parameter that runs the installer. `python` starts the interpreter of the tasks.
///
/// # Errors
///
/// Exit 2 if the user has set that parameter.
pub fn add_setup(params: &mut Vec<Param>, python: &[String]) -> Result<(), Failure> {
    if params.iter().any(|param| param.key == SETUP_PARAMETER) {
        return Err(Failure::usage(
            "--requirements and -p setup both build the job's environment: leave one out",
        ));
    }
    let words = Vec::from_iter(python.iter().map(String::as_str).chain([INSTALLER]));
    params.push(Param {
        key: SETUP_PARAMETER.to_owned(),
        value: json!(words).to_string(),
    });
    Ok(())
}

/// Returns the interpreter that a command begins with, like `venv/bin/python3.12`, or the default.
pub fn interpreter(command: &[String]) -> &str {
    let program = command.first().map_or("", String::as_str);
    let name = program.rsplit('/').next().unwrap_or_default();
    match name.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.') {
        "python" | "pypy" => program,
        _ => PYTHON,
    }
}

/// Returns `PYTHONPATH`: the job's own modules, its packages, and then what was `given`. The client
/// sets it, because workers of release 0.5.0 would not.
fn module_path(given: &str, has_modules: bool) -> String {
    let mut folders = vec![ENVIRONMENT_FOLDER];
    if has_modules {
        folders.insert(0, ".");
    }
    folders.extend(given.split(':').filter(|folder| !folder.is_empty()));
    folders.join(":")
}

fn ask(python: &str, directory: &Path, request: &serde_json::Value) -> Result<Prepared, Failure> {
    write_modules(directory).map_err(|error| Failure::file("write", directory, &error))?;
    let run = |python: &str| {
        Command::new(python)
            .arg(directory)
            .arg(request.to_string())
            .stdin(Stdio::null())
            .output()
    };
    // The command's interpreter may exist only on the workers.
    let output = run(python).or_else(|_| run(PYTHON)).map_err(|error| {
        Failure::not_found(format!("cannot run `{python}`: {error}"))
            .hint("--requirements needs Python 3.9 or later on this machine, too")
    })?;

    let answer = fs::read(directory.join("answer.json")).unwrap_or_default();
    match serde_json::from_slice(&answer) {
        Ok(Answer::Done(prepared)) => Ok(prepared),
        Ok(Answer::Failed {
            message,
            hint,
            exit,
        }) => {
            let failure = match exit {
                exit::USAGE => Failure::usage(message),
                exit::NOT_FOUND => Failure::not_found(message),
                _ => Failure::new("installation-failed", exit::FAILED, message),
            };
            Err(failure.hint(hint))
        }
        Err(_) => {
            let said = String::from_utf8_lossy(&output.stderr);
            let message = format!("`{python}` cannot read the requirements:\n{said}");
            Err(Failure::failed(message).hint("it must be Python 3.9 or later"))
        }
    }
}

fn write_modules(directory: &Path) -> io::Result<()> {
    let package = directory.join("vivat");
    fs::create_dir_all(package.join("_requirements"))?;
    for (name, text) in MODULES {
        fs::write(package.join(name), text)?;
    }
    fs::write(directory.join("__main__.py"), MAIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_are_installed_for_the_python_that_the_command_names() {
        for (program, expected) in [
            ("venv/bin/python3.12", "venv/bin/python3.12"),
            ("python", "python"),
            ("./python_job.py", PYTHON),
            ("black", PYTHON),
        ] {
            assert_eq!(interpreter(&[program.to_owned()]), expected);
        }
    }
}
