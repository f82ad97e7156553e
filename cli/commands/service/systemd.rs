//! A worker as a service of systemd.
//!
//! The unit is the one in `deploy/systemd`, with the worker's command line and limits filled in. So
//! there is only one unit to maintain.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs};

use vivat_identity::files;
use vivat_view::failure::{Failure, exit};

use super::{WorkerService, check_installed, manage, program, without_flag, worker_flags};
use crate::app::App;
use crate::args::process::WorkerArgs;
use crate::args::service::{InstallArgs, ScopeArgs};

const UNIT: &str = include_str!("../../../deploy/systemd/vivat-worker.service");
const NAME: &str = "vivat-worker.service";
/// The extension of the file with the worker's join token. The file is next to the unit. The unit
/// is world-readable, but only the service manager and its user can read this file.
const TOKEN_FILE: &str = "join";
/// Where the unit's own user keeps its state.
const SYSTEM_DIR: &str = "/var/lib/vivat/worker";
/// The same for a service that belongs to a user. `%S` is that user's state directory.
const USER_DIR: &str = "%S/vivat/worker";
/// Settings that give a service a user that exists only while it runs.
const OWN_USER: [&str; 2] = ["DynamicUser", "StateDirectory"];
const MIB: u64 = 1024 * 1024;
/// Memory for the process itself, in addition to `--memory`.
const PROCESS_MIB: u64 = 256;
/// Additional memory per slot for the commands of jobs.
const COMMANDS_MIB: u64 = 256;
/// Settings that only the system's service manager supports.
const SYSTEM_ONLY: [&str; 6] = [
    "DynamicUser",
    "StateDirectory",
    "OOMScoreAdjust",
    "PrivateTmp",
    "ProtectSystem",
    "LimitNOFILE",
];

pub(super) fn install(app: &App, args: &InstallArgs) -> Result<(), Failure> {
    let scope = args.scope;
    let unit = unit(scope, &worker_flags())?;
    if args.dry_run {
        return app.data(&unit);
    }
    if unit.contains("\nDynamicUser=yes\n") {
        check_for_everybody(&program()?)?;
    }
    // Check first that systemd answers, so that no files are left behind if it does not.
    systemctl(scope, &["show", "--property=Version"]).map_err(|failure| {
        match (failure.hint.is_empty(), scope.user) {
            (false, _) => failure,
            (true, true) => {
                failure.hint("log in as this user, not by `su` or `sudo`, or leave out --user")
            }
            (true, false) => {
                failure.hint("if this machine has no systemd, --dry-run still prints the unit")
            }
        }
    })?;
    let path = place(scope)?;
    let folder = path.parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(folder).map_err(|error| Failure::file("create", folder, &error))?;
    if let (_, Some(token)) = without_flag(&worker_flags(), "--join") {
        let text = format!("VIVAT_WORKER_JOIN={token}\n");
        let written = files::replace(&path.with_extension(TOKEN_FILE), &text);
        written.map_err(Failure::from)?;
    }
    fs::write(&path, unit).map_err(|error| {
        let failure = Failure::file("write", &path, &error);
        match error.kind() {
            ErrorKind::PermissionDenied => failure.hint("use sudo, or --user"),
            _ => failure,
        }
    })?;
    systemctl(scope, &["daemon-reload"])?;
    systemctl(scope, &["enable", NAME])?;
    // `enable --now` would leave a running worker with its old settings.
    systemctl(scope, &["restart", NAME])?;
    app.note(&format!("written: {}", path.display()));
    let user = if scope.user { "--user " } else { "" };
    app.note(&format!("its log: journalctl {user}--unit {NAME}"));
    Ok(())
}

pub(super) fn remove(app: &App, scope: ScopeArgs) -> Result<(), Failure> {
    let path = place(scope)?;
    check_installed(&path, scope)?;
    systemctl(scope, &["disable", "--now", NAME])?;
    fs::remove_file(&path).map_err(|error| Failure::file("remove", &path, &error))?;
    // There is none if the worker joined without a token.
    let _none = fs::remove_file(path.with_extension(TOKEN_FILE));
    systemctl(scope, &["daemon-reload"])?;
    app.note(&format!(
        "removed: {}; the worker's directory stays",
        path.display()
    ));
    Ok(())
}

/// Returns the path at which the service manager finds the unit.
fn place(scope: ScopeArgs) -> Result<PathBuf, Failure> {
    if !scope.user {
        return Ok(Path::new("/etc/systemd/system").join(NAME));
    }
    let given = |name: &str| env::var_os(name).filter(|path| !path.is_empty());
    let config = given("XDG_CONFIG_HOME").map(PathBuf::from);
    let config = config.or_else(|| Some(PathBuf::from(given("HOME")?).join(".config")));
    let config = config.ok_or_else(|| Failure::usage("--user needs HOME to be set"))?;
    Ok(config.join("systemd/user").join(NAME))
}

fn systemctl(scope: ScopeArgs, words: &[&str]) -> Result<(), Failure> {
    let user = scope.user.then_some("--user");
    let words: Vec<&str> = user.into_iter().chain(words.iter().copied()).collect();
    manage(
        "systemctl",
        &words,
        "if this machine has no systemd, --dry-run still prints the unit",
    )
}

/// Returns the unit of a worker with these flags.
fn unit(scope: ScopeArgs, flags: &[OsString]) -> Result<String, Failure> {
    let default_dir = if scope.user { USER_DIR } else { SYSTEM_DIR };
    let service = WorkerService::from_flags(flags, Path::new(default_dir))?;
    let stop_seconds = service.stop_seconds();
    let WorkerService {
        here,
        words,
        names_dir,
        token,
        worker,
    } = service;
    let paths = [&here, &worker.dir]
        .into_iter()
        .chain(worker.files.iter().flatten());
    let texts = words.iter().map(OsString::as_os_str);
    texts
        .chain(paths.map(|path| path.as_os_str()))
        .try_for_each(check_text)?;

    let mut command = vec![quoted_program(Path::new(&words[0]))?];
    command.extend(words[1..].iter().map(|word| quoted(word)));
    if !names_dir {
        // Not quoted, because the percent sign is meant for systemd.
        command.push(format!("--dir {default_dir}"));
    }
    // Only relative paths need this directory. It is optional if the service has its own user,
    // who may have no access to it.
    let optional = if scope.user || names_dir { "" } else { "-" };
    let mut unit = Unit {
        replaced: vec![
            ("ExecStart", command.join(" ")),
            ("CPUQuota", format!("{}%", worker.cores_or_all().percent())),
            ("MemoryMax", format!("{}M", memory_mib(&worker))),
        ],
        added: vec![format!("WorkingDirectory={optional}{}", sole_path(&here))],
        left_out: Vec::new(),
    };
    if worker.leaves_by_itself() {
        unit.replaced.push(("Restart", "on-failure".to_owned()));
    }
    if let Some(seconds) = stop_seconds {
        unit.replaced.push(("TimeoutStopSec", seconds.to_string()));
    }
    if token.is_some() {
        let path = place(scope)?.with_extension(TOKEN_FILE);
        unit.added
            .push(format!("EnvironmentFile={}", sole_path(&path)));
    }
    if scope.user {
        unit.left_out.extend(SYSTEM_ONLY);
        unit.replaced
            .push(("WantedBy", "default.target".to_owned()));
    } else if names_dir {
        unit.left_out.extend(OWN_USER);
        unit.added.extend(owned(&here.join(&worker.dir))?);
    }
    if !scope.user {
        unit.added.extend(opened(&here, &worker));
    }
    Ok(unit.text())
}

/// Checks that every user can run the program, because the service has a user of its own.
fn check_for_everybody(program: &Path) -> Result<(), Failure> {
    for path in program.ancestors() {
        let metadata =
            fs::metadata(path).map_err(|error| Failure::file("look at", path, &error))?;
        if metadata.mode() & 0o001 == 0 {
            let (program, path) = (program.display(), path.display());
            return Err(Failure::new(
                "service",
                exit::NOT_ALLOWED,
                format!("the service could not run {program}: {path} is closed to other users"),
            )
            .hint("copy the program to /usr/local/bin and install the service with that one"));
        }
    }
    Ok(())
}

/// Returns the settings for an existing directory: the service runs as the directory's owner, and
/// may write nowhere else.
fn owned(dir: &Path) -> Result<[String; 2], Failure> {
    let metadata = fs::metadata(dir).map_err(|error| {
        Failure::file("look at", dir, &error)
            .hint("create it first, because the service runs as its owner; or leave out --dir")
    })?;
    Ok([
        format!("User={}", metadata.uid()),
        format!("ReadWritePaths={}", quoted_item(&dir.to_string_lossy())),
    ])
}

/// Returns the settings for `--files`. The service's file system is otherwise read-only. Paths that
/// do not exist yet are skipped.
fn opened(here: &Path, worker: &WorkerArgs) -> Vec<String> {
    let files = worker.files.iter().flatten();
    let paths = files.map(|path| format!("-{}", here.join(path).display()));
    paths
        .map(|path| format!("ReadWritePaths={}", quoted_item(&path)))
        .collect()
}

fn memory_mib(worker: &WorkerArgs) -> u64 {
    let slots = u64::from(worker.slots_or_default());
    worker.memory.bytes().div_ceil(MIB) + PROCESS_MIB + COMMANDS_MIB * slots
}

/// Refuses what a line of a unit cannot hold.
fn check_text(text: &OsStr) -> Result<(), Failure> {
    if text
        .to_str()
        .is_some_and(|text| !text.contains(['\n', '\r']))
    {
        return Ok(());
    }
    let shown = text.to_string_lossy().escape_debug().to_string();
    let message = format!("a unit cannot hold `{shown}`: it has a line end, or is not UTF-8");
    Err(Failure::usage(message).hint("choose another name"))
}

/// Escapes the path of a setting that takes only one. There, systemd does not remove quotes.
fn sole_path(path: &Path) -> String {
    let mut text = path.to_string_lossy().replace('%', "%%");
    // A blank at the end would be dropped, and a backslash would continue the line.
    if text.ends_with([' ', '\t', '\\']) {
        text.push('/');
    }
    text
}

/// Quotes the first word of a command, in which systemd expands no variables.
fn quoted_program(program: &Path) -> Result<String, Failure> {
    let path = program.to_string_lossy();
    if path.contains(['"', '\'', '\\']) {
        let message =
            format!("systemd runs no program with a quote or backslash in its path: {path}");
        return Err(Failure::usage(message)
            .hint("copy the program to /usr/local/bin and install the service with that one"));
    }
    Ok(quoted_item(&path))
}

/// Quotes an argument of a command, in which systemd would expand variables.
fn quoted(word: &OsStr) -> String {
    quoted_item(&word.to_string_lossy().replace('$', "$$"))
}

/// Quotes an item of a list that systemd splits at blanks.
fn quoted_item(word: &str) -> String {
    let word = word.replace('%', "%%");
    let plain = |c: char| c.is_alphanumeric() || "-_./:,=%@+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word;
    }
    let escaped = word.replace('\\', "\\\\").replace('"', "\\\"");
    format!("\"{escaped}\"")
}

/// Changes to the unit in the repository.
struct Unit {
    replaced: Vec<(&'static str, String)>,
    /// Lines to add after the command.
    added: Vec<String>,
    left_out: Vec<&'static str>,
}

impl Unit {
    fn text(&self) -> String {
        let mut lines = Vec::new();
        // The comment above the first section is about installing the unit by hand.
        for line in UNIT.lines().skip_while(|line| !line.starts_with('[')) {
            let key = line.split_once('=').map_or("", |(key, _)| key);
            if self.left_out.contains(&key) {
                continue;
            }
            match self.replaced.iter().find(|(name, _)| *name == key) {
                Some((name, value)) => lines.push(format!("{name}={value}")),
                None => lines.push(line.to_owned()),
            }
            if key == "ExecStart" {
                lines.extend(self.added.iter().cloned());
            }
        }
        lines.join("\n") + "\n"
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn of(user: bool, flags: &[&str]) -> String {
        let flags: Vec<OsString> = flags.iter().map(OsString::from).collect();
        unit(ScopeArgs { user }, &flags).unwrap()
    }

    #[test]
    fn limits_of_the_settings_become_limits_of_the_control_group() {
        let flags = ["--cluster", "a:1", "--cores", "1.5", "--memory", "1GiB"];
        let text = of(false, &flags);
        for line in [
            "CPUQuota=150%",
            // 1024 and 256, and 256 for each of two slots.
            "MemoryMax=1792M",
            "DynamicUser=yes",
            &format!(
                "WorkingDirectory=-{}",
                env::current_dir().unwrap().display()
            ),
            "WantedBy=multi-user.target",
        ] {
            assert!(text.lines().any(|it| it == line), "{line}: {text}");
        }
        let command = format!("worker {} --dir {SYSTEM_DIR}\n", flags.join(" "));
        assert!(text.contains(&command), "{text}");
    }

    #[test]
    fn unit_does_not_show_the_token_that_joins_the_cluster() {
        for flags in [
            &["--join", "secret", "--cores", "1"][..],
            &["--join=secret"],
        ] {
            let text = of(false, flags);
            assert!(!text.contains("secret"), "{text}");
            let file = "\nEnvironmentFile=/etc/systemd/system/vivat-worker.join\n";
            assert!(text.contains(file), "{text}");
        }
    }

    #[test]
    fn unit_of_a_user_asks_for_nothing_that_takes_root() {
        let text = of(true, &["--cluster", "a:1"]);
        let asked = |key: &&str| text.contains(&format!("\n{key}="));
        assert_eq!(SYSTEM_ONLY.iter().find(|key| asked(key)), None, "{text}");
        assert!(text.contains("WantedBy=default.target"), "{text}");
    }

    #[test]
    fn worker_with_a_directory_runs_as_its_owner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let text = of(false, &["--cluster", "a:1", "--dir", path]);
        assert!(
            text.contains(&format!("\nReadWritePaths={path}\n")),
            "{text}"
        );
        assert!(text.contains("\nUser="), "{text}");
        assert!(!text.contains("DynamicUser"), "{text}");
    }

    #[test]
    fn service_may_write_what_it_opens_to_jobs() {
        let flags = ["--cluster", "a:1", "--files", "/srv/data,/srv/a b"];
        let text = of(false, &flags);
        for line in ["-/srv/data", "\"-/srv/a b\""] {
            let line = format!("\nReadWritePaths={line}\n");
            assert!(text.contains(&line), "{line}: {text}");
        }
        assert!(!of(true, &flags).contains("ReadWritePaths"));
    }

    #[test]
    fn program_in_a_closed_folder_is_refused_before_anything_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("vivat");
        fs::write(&program, "").unwrap();
        let mode = |path: &Path, mode| fs::set_permissions(path, PermissionsExt::from_mode(mode));
        mode(&program, 0o755).unwrap();
        mode(dir.path(), 0o755).unwrap();
        check_for_everybody(&program).unwrap();
        mode(dir.path(), 0o700).unwrap();
        let refused = check_for_everybody(&program).unwrap_err().message;
        let closed = format!("{} is closed", dir.path().display());
        assert!(refused.contains(&closed), "{refused}");
    }

    #[test]
    fn words_are_quoted_as_systemd_reads_them() {
        assert_eq!(quoted(OsStr::new("/a b/\"c\"")), r#""/a b/\"c\"""#);
        assert_eq!(quoted(OsStr::new("100%$HOME")), "\"100%%$$HOME\"");
        assert_eq!(quoted(OsStr::new("--dir=/var/lib")), "--dir=/var/lib");
    }
}
