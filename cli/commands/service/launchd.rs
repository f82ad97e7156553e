//! A worker as a service of launchd, on macOS.
//!
//! launchd makes no user for a service, and nothing confines commands there. So a service of the
//! system runs as the owner of its `--dir`, and never as root.

use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use vivat_identity::files;
use vivat_view::failure::Failure;

use super::{WorkerService, check_installed, manage, worker_flags};
use crate::app::App;
use crate::args::service::{InstallArgs, ScopeArgs};

const LABEL: &str = "vivat.worker";
/// Where a user's worker keeps its state, below the home directory.
const USER_DIR: &str = "Library/Application Support/vivat/worker";
const LOG: &str = "worker.log";
/// Homebrew's directories, and then the only ones that launchd would give a service.
const SEARCH_PATH: &str = "/opt/homebrew/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin";
/// How long launchd waits for a worker without `--leave-within`, in seconds.
const STOP_S: u64 = 20;

pub(super) fn install(app: &App, args: &InstallArgs) -> Result<(), Failure> {
    let scope = args.scope;
    let mut service = WorkerService::from_flags(&worker_flags(), &home()?.join(USER_DIR))?;
    let dir = service.here.join(&service.worker.dir);
    let user = (!scope.user).then(|| owner(&service, &dir)).transpose()?;
    if args.dry_run {
        service.token = None;
        return app.data(&property_list(&service, &dir, user.as_deref()));
    }

    let path = place(scope)?;
    for folder in path.parent().into_iter().chain([dir.as_path()]) {
        fs::create_dir_all(folder).map_err(|error| Failure::file("create", folder, &error))?;
    }
    // Only its owner can read the file, because it may have a join token.
    files::replace(&path, &property_list(&service, &dir, user.as_deref())).map_err(|error| {
        let failure = Failure::from(error);
        if scope.user {
            failure
        } else {
            failure.hint("use sudo, or --user")
        }
    })?;
    stop(scope);
    start(scope, &path, service.stop_seconds().unwrap_or(STOP_S))?;
    app.note(&format!("written: {}", path.display()));
    app.note(&format!("its log: {}", dir.join(LOG).display()));
    Ok(())
}

pub(super) fn remove(app: &App, scope: ScopeArgs) -> Result<(), Failure> {
    let path = place(scope)?;
    check_installed(&path, scope)?;
    fs::remove_file(&path).map_err(|error| Failure::file("remove", &path, &error))?;
    stop(scope);
    app.note(&format!(
        "removed: {}; the worker's directory stays",
        path.display()
    ));
    Ok(())
}

/// Loads the service. A former one may still be leaving, and launchd refuses until it has ended.
fn start(scope: ScopeArgs, path: &Path, stop_seconds: u64) -> Result<(), Failure> {
    let load = || launchctl(&["bootstrap", &domain(scope), &path.to_string_lossy()]);
    let is_loaded = || launchctl(&["print", &format!("{}/{LABEL}", domain(scope))]).is_ok();
    for _ in 0..=stop_seconds {
        match load() {
            Err(_) if is_loaded() => thread::sleep(Duration::from_secs(1)),
            result => return result,
        }
    }
    load()
}

fn stop(scope: ScopeArgs) {
    let _was_not_loaded = launchctl(&["bootout", &format!("{}/{LABEL}", domain(scope))]);
}

fn launchctl(words: &[&str]) -> Result<(), Failure> {
    manage("launchctl", words, "--dry-run prints the file for launchd")
}

fn domain(scope: ScopeArgs) -> String {
    if scope.user {
        format!("gui/{}", rustix::process::getuid().as_raw())
    } else {
        "system".to_owned()
    }
}

fn home() -> Result<PathBuf, Failure> {
    env::home_dir().ok_or_else(|| Failure::usage("a service needs HOME to be set"))
}

fn place(scope: ScopeArgs) -> Result<PathBuf, Failure> {
    let folder = if scope.user {
        home()?.join("Library/LaunchAgents")
    } else {
        PathBuf::from("/Library/LaunchDaemons")
    };
    Ok(folder.join(format!("{LABEL}.plist")))
}

/// Returns the name of the user that a service of the system runs as.
fn owner(service: &WorkerService, dir: &Path) -> Result<String, Failure> {
    let refusal = || {
        Failure::usage(
            "a service of the system runs as the owner of its --dir, who must not be root",
        )
        .hint("name an existing directory of an ordinary user, or add --user")
    };
    let uid = fs::metadata(dir).map_err(|_| refusal())?.uid();
    if !service.names_dir || uid == 0 {
        return Err(refusal());
    }
    let named = Command::new("id").args(["-nu", &uid.to_string()]).output();
    let named = named
        .ok()
        .filter(|named| named.status.success())
        .ok_or_else(refusal)?;
    Ok(String::from_utf8_lossy(&named.stdout).trim().to_owned())
}

fn property_list(service: &WorkerService, dir: &Path, user: Option<&str>) -> String {
    let mut words: String = service.words.iter().map(string).collect();
    if !service.names_dir {
        words += &(string("--dir") + &string(dir));
    }
    let stop_seconds = service.stop_seconds().unwrap_or(STOP_S);
    let keep_alive = if service.worker.leaves_by_itself() {
        "<dict><key>SuccessfulExit</key><false/></dict>"
    } else {
        "<true/>"
    };
    let mut entries = vec![
        ("Label", string(LABEL)),
        ("ProgramArguments", format!("<array>{words}</array>")),
        ("WorkingDirectory", string(&service.here)),
        ("StandardErrorPath", string(dir.join(LOG))),
        ("KeepAlive", keep_alive.to_owned()),
        ("ExitTimeOut", format!("<integer>{stop_seconds}</integer>")),
    ];
    entries.extend(user.map(|user| ("UserName", string(user))));
    let path = string(search_path(user.is_none()));
    let token = service.token.as_ref().map_or_else(String::new, |token| {
        format!("<key>VIVAT_WORKER_JOIN</key>{}", string(token))
    });
    let variables = format!("<dict><key>PATH</key>{path}{token}</dict>");
    entries.push(("EnvironmentVariables", variables));

    let entries: String = entries
        .iter()
        .map(|(key, value)| format!("  <key>{key}</key>\n  {value}\n"))
        .collect();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<plist version=\"1.0\">\n<dict>\n\
         {entries}</dict>\n</plist>\n"
    )
}

/// Returns the worker's `PATH`. It begins with the present one if the service is this user's own.
fn search_path(is_own: bool) -> String {
    let present = env::var("PATH").ok().filter(|_| is_own).unwrap_or_default();
    let mut folders = Vec::new();
    for folder in present.split(':').chain(SEARCH_PATH.split(':')) {
        if folder.starts_with('/') && !folders.contains(&folder) {
            folders.push(folder);
        }
    }
    folders.join(":")
}

fn string(text: impl AsRef<OsStr>) -> String {
    let text = text.as_ref().to_string_lossy();
    let escaped = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    format!("<string>{escaped}</string>")
}
