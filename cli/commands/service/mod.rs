//! `vivat service install|remove`: makes a worker start by itself, with systemd or launchd.

mod launchd;
mod systemd;

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::CommandFactory;
use vivat_view::failure::{Failure, exit};

use crate::app::App;
use crate::args::amounts::Memory;
use crate::args::process::WorkerArgs;
use crate::args::service::{ScopeArgs, ServiceCommand};
use crate::args::{self, Cli};
use crate::config::{self, environment};
use crate::{Invocation, Parsed};

/// How much longer than `--leave-within` the service manager waits for a worker, in seconds.
const STOP_MARGIN_S: u64 = 10;
/// Tests set this to 1, to use launchd on Linux.
const LAUNCHD_SET_BY_TESTS: &str = "VIVAT_LAUNCHD";

/// Runs the command.
pub fn service(app: &App, command: ServiceCommand) -> Result<(), Failure> {
    let has_launchd =
        cfg!(target_os = "macos") || vivat_failpoint::setting(LAUNCHD_SET_BY_TESTS, 0) == 1;
    match command {
        ServiceCommand::Install(args) if has_launchd => launchd::install(app, &args),
        ServiceCommand::Remove(scope) if has_launchd => launchd::remove(app, scope),
        ServiceCommand::Install(args) => systemd::install(app, &args),
        ServiceCommand::Remove(scope) => systemd::remove(app, scope),
    }
}

/// The worker that a service starts.
struct WorkerService {
    /// The directory in which its relative paths begin.
    here: PathBuf,
    /// Its command, without the join token. It lacks `--dir` unless `names_dir`.
    words: Vec<OsString>,
    names_dir: bool,
    token: Option<String>,
    worker: WorkerArgs,
}

impl WorkerService {
    fn from_flags(flags: &[OsString], default_dir: &Path) -> Result<Self, Failure> {
        let here = env::current_dir().map_err(|error| {
            Failure::failed(format!("cannot find the current directory: {error}"))
        })?;
        let mut typed = vec![program()?.into_os_string(), OsString::from("worker")];
        typed.extend(flags.iter().cloned());
        let names_dir = names_dir(&typed)?;
        let (mut words, token) = without_flag(&typed, "--join");
        if !names_dir {
            typed.extend(["--dir".into(), default_dir.into()]);
        }

        let Cli { global, command } = read(&typed)?;
        let args::Command::Worker(worker) = command else {
            return Err(Failure::usage("these are not flags of `vivat worker`"));
        };
        // The service does not inherit the installing user's environment and config file.
        if !global.cluster.is_empty() && !has_flag(&typed, "--cluster") {
            words.extend(["--cluster".into(), global.cluster.join(",").into()]);
        }
        // The service's control group is made to fit this amount, so a share of it would be less.
        if matches!(worker.memory, Memory::Percent(_)) {
            (words, _) = without_flag(&words, "--memory");
            words.push(format!("--memory={}", worker.memory.bytes()).into());
        }
        Ok(Self {
            here,
            words,
            names_dir,
            token,
            worker,
        })
    }

    /// Returns how long the service manager must wait before it kills a worker that hands over.
    fn stop_seconds(&self) -> Option<u64> {
        Some(
            self.worker
                .leave_within?
                .0
                .as_secs()
                .saturating_add(STOP_MARGIN_S),
        )
    }
}

/// Runs the service manager's command. `hint` is for a machine that lacks it.
fn manage(manager: &str, words: &[&str], hint: &str) -> Result<(), Failure> {
    let typed = format!("{manager} {}", words.join(" "));
    let output = Command::new(manager)
        .args(words)
        .output()
        .map_err(|error| Failure::failed(format!("cannot run `{typed}`: {error}")).hint(hint))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&output.stderr);
    Err(Failure::new(
        "service",
        exit::FAILED,
        format!("`{typed}`: {}", printed.trim()),
    ))
}

fn check_installed(path: &Path, scope: ScopeArgs) -> Result<(), Failure> {
    if path.exists() {
        return Ok(());
    }
    let other = if scope.user { "without" } else { "with" };
    Err(Failure::not_found(format!("no service {}", path.display()))
        .hint(format!("try it {other} --user")))
}

/// Returns the flags for the worker, which are typed after `install`. They come from the raw
/// arguments, because clap strips the global flags from the parsed ones.
fn worker_flags() -> Vec<OsString> {
    let words = env::args_os().skip_while(|word| word != "install").skip(1);
    let own = |word: &OsString| word == "--user" || word == "--dry-run";
    words.filter(|word| !own(word)).collect()
}

/// Removes a flag and its value from the words, and returns the value.
fn without_flag(words: &[OsString], flag: &str) -> (Vec<OsString>, Option<String>) {
    let mut rest = Vec::new();
    let mut found = None;
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        if text == flag {
            found = words
                .next()
                .map(|value| value.to_string_lossy().into_owned());
        } else if let Some(value) = text
            .strip_prefix(flag)
            .and_then(|rest| rest.strip_prefix('='))
        {
            found = Some(value.to_owned());
        } else {
            rest.push(word.clone());
        }
    }
    (rest, found)
}

/// Returns true if a flag is among the words.
fn has_flag(typed: &[OsString], flag: &str) -> bool {
    typed.iter().any(|word| {
        let word = word.to_string_lossy();
        let value = word.strip_prefix(flag);
        value.is_some_and(|value| value.is_empty() || value.starts_with('='))
    })
}

/// Returns true if the worker's directory is set, on the command line or in its config file.
fn names_dir(typed: &[OsString]) -> Result<bool, Failure> {
    if has_flag(typed, "--dir") {
        return Ok(true);
    }
    let Some((path, must_exist)) = config::locate(typed) else {
        return Ok(false);
    };
    let file = config::load(&path, must_exist, &environment::name_all(Cli::command()))?;
    let mut entries = file.entries.iter();
    Ok(entries.any(|entry| entry.table == ["worker"] && entry.key == "dir"))
}

/// Reads the worker's settings from the same places as the worker itself.
fn read(typed: &[OsString]) -> Result<Cli, Failure> {
    match crate::parse(typed) {
        Ok(Invocation { cli, .. }) => Ok(cli),
        Err(Parsed::Failed(failure)) => Err(failure),
        // clap has printed the problem.
        Err(Parsed::Text(_)) => Err(Failure::usage("these are not flags of `vivat worker`")
            .hint("see `vivat worker --help`")),
    }
}

fn program() -> Result<PathBuf, Failure> {
    env::current_exe()
        .map_err(|error| Failure::failed(format!("cannot find this program's path: {error}")))
}
