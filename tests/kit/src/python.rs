//! Installs Python programs that tests use to check the product.
//!
//! Each program is installed once below `target/`, for all tests of the workspace. If
//! Python or PyPI is not available, nothing is installed and the test prints that it is
//! skipped.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

/// Installs a package, given as `name==version`, and returns the path of one of its
/// programs. More packages may follow, after blanks. Returns `None`, and reports the test as
/// skipped, if it cannot be installed.
#[must_use]
pub fn installed(package: &str, program: &str) -> Option<PathBuf> {
    find_or_install(package, program).or_else(|| not_installed(package))
}

/// Installs a package like [`installed`], and returns a Python that can import these modules.
#[must_use]
pub fn with_modules(package: &str, modules: &str) -> Option<PathBuf> {
    find_or_install(package, "python")
        .filter(|python| imports(python, modules))
        .or_else(|| not_installed(package))
}

/// Returns a Python that has NumPy.
#[must_use]
pub fn with_numpy() -> Option<PathBuf> {
    with_modules("numpy==2.*", "numpy")
}

fn not_installed(package: &str) -> Option<PathBuf> {
    // With `CI` set, `.ci/run` fails for a reason that begins like this.
    crate::skip(format!("cannot install {package} with python3 and pip"));
    None
}

fn find_or_install(package: &str, program: &str) -> Option<PathBuf> {
    let exe = std::env::current_exe().ok()?;
    // Tests are in `target/debug/build/PACKAGE/HASH/out`, whatever the first folder is called.
    let target = exe.ancestors().nth(6)?;
    let name: String = package.chars().take_while(|c| !"=[".contains(*c)).collect();
    let venv = target.join(&name);
    let program = venv.join("bin").join(program);
    // Several tests may install the package at the same time.
    let lock = File::create(target.join(format!("{name}.lock"))).ok()?;
    lock.lock().ok()?;
    // The environment has some programs even if the installation failed.
    let mark = venv.join("installed");
    let there = fs::read_to_string(&mark).is_ok_and(|installed| installed == package)
        || install(&venv, package) && fs::write(&mark, package).is_ok();
    (there && program.exists()).then_some(program)
}

/// Returns true if the modules can be imported. They stay compiled, also for a Python that will not
/// or cannot keep them itself. Compiling all modules of a package would take longer than installing
/// it.
fn imports(python: &Path, modules: &str) -> bool {
    let mut command = Command::new(python);
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    let ran = command.args(["-c", &format!("import {modules}")]).output();
    ran.is_ok_and(|ran| ran.status.success())
}

fn install(venv: &Path, package: &str) -> bool {
    // Without a network, pip takes long to give up. So a process tries each package only once.
    static TRIED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if !TRIED
        .lock()
        .is_ok_and(|mut tried| tried.insert(package.to_owned()))
    {
        return false;
    }
    let run = |command: &mut Command| {
        let command = command.stdout(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    run(Command::new("python3").args(["-m", "venv"]).arg(venv))
        && run(Command::new(venv.join("bin/pip"))
            .args([
                "install",
                "-q",
                "--disable-pip-version-check",
                "--no-compile",
            ])
            .args(package.split(' ')))
}
