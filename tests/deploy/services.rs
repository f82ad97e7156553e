//! Checks that systemd accepts the service units, including those that the product
//! writes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

/// Returns what systemd reports about a unit. If there is no systemd, prints this and
/// returns `None`.
fn objections(unit: &Path) -> Option<String> {
    let verified = Command::new("systemd-analyze")
        .arg("verify")
        .arg(unit)
        .output();
    let Ok(verified) = verified else {
        vivat_testkit::skip("no systemd-analyze");
        return None;
    };
    let message = String::from_utf8_lossy(&verified.stderr).into_owned();
    let name = unit.file_name()?.to_str()?;
    // systemd may also report problems of other units on this machine.
    let ours = message.lines().filter(|line| line.contains(name));
    Some(ours.collect::<Vec<_>>().join("\n"))
}

/// Replaces the program's path by one that exists, because systemd checks that too.
fn with_program(text: &str) -> String {
    text.replace("/usr/local/bin/vivat", env!("CARGO_BIN_EXE_vivat"))
}

#[test]
fn systemd_has_nothing_against_the_units() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["vivat-master.service", "vivat-worker.service"] {
        let unit = dir.path().join(name);
        let text = crate::read(&format!("deploy/systemd/{name}"));
        fs::write(&unit, with_program(&text)).unwrap();
        if let Some(message) = objections(&unit) {
            assert_eq!(message, "", "{name}");
        }
    }
}

#[test]
fn master_and_worker_of_one_machine_do_not_take_each_others_directory() {
    for role in ["master", "worker"] {
        let text = crate::read(&format!("deploy/systemd/vivat-{role}.service"));
        let own = format!("vivat/{role}");
        assert!(
            text.contains(&format!("\nStateDirectory={own}\n")),
            "{text}"
        );
        assert!(text.contains(&format!("--dir /var/lib/{own}\n")), "{text}");
    }
}

#[test]
fn systemd_has_nothing_against_a_unit_that_the_product_writes() {
    let dir = tempfile::tempdir().unwrap();
    for scope in [&[][..], &["--user"]] {
        let install = ["service", "install", "--dry-run"];
        let worker = [
            "--cluster",
            "a.example.org:7070",
            "--cores",
            "2",
            "--memory",
            "1GiB",
        ];
        let mut command = Command::new(env!("CARGO_BIN_EXE_vivat"));
        command.args(install).args(scope).args(worker);
        let printed = command.current_dir(dir.path()).output().unwrap();
        let message = String::from_utf8_lossy(&printed.stderr);
        assert!(printed.status.success(), "{scope:?}: {message}");
        let text = String::from_utf8(printed.stdout).unwrap();
        assert!(text.contains("\nCPUQuota=200%\n"), "{text}");
        let unit = dir.path().join("vivat-worker.service");
        fs::write(&unit, text).unwrap();
        if let Some(message) = objections(&unit) {
            assert_eq!(message, "", "{scope:?}");
        }
    }
}

#[test]
fn service_that_cannot_be_installed_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    // The service manager is out of reach, as after `su`.
    symlink("/bin/false", dir.path().join("systemctl")).unwrap();
    let config = dir.path().join("config");
    let install = [
        "service",
        "install",
        "--user",
        "--cluster",
        "a.example.org:7070",
    ];
    let refused = Command::new(env!("CARGO_BIN_EXE_vivat"))
        .args(install)
        .env("PATH", dir.path())
        .env("XDG_CONFIG_HOME", &config)
        .current_dir(dir.path())
        .output()
        .unwrap();
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{message}");
    assert!(message.contains("leave out --user"), "{message}");
    assert!(!config.exists(), "{message}");
}

/// Python's own reader of property lists is the witness. `launchctl` is a stand-in that notes its
/// arguments.
#[test]
fn launchd_gets_a_private_property_list_with_the_workers_command() {
    use std::os::unix::fs::PermissionsExt;

    let home = tempfile::tempdir().unwrap();
    let launchctl = home.path().join("launchctl");
    // A script that this process had written might be busy, so the shell runs one called like the
    // first argument.
    symlink("/bin/sh", launchctl).unwrap();
    for verb in ["bootstrap", "bootout"] {
        fs::write(home.path().join(verb), "echo $0 $@ >>calls").unwrap();
    }
    let service = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vivat"));
        command
            .current_dir(&home)
            .env_clear()
            .env("VIVAT_LAUNCHD", "1");
        command.env("HOME", home.path()).env("PATH", home.path());
        command
            .arg("service")
            .args(line.split(' '))
            .output()
            .unwrap()
    };
    assert_eq!(
        service("install --dry-run --cluster 127.0.0.1:1")
            .status
            .code(),
        Some(2)
    );
    let installed =
        service("install --user --cluster 127.0.0.1:1 --labels team=r&d --leave-within 25s");
    assert!(installed.status.success(), "{installed:?}");

    let path = home.path().join("Library/LaunchAgents/vivat.worker.plist");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
    let calls = fs::read_to_string(home.path().join("calls")).unwrap();
    assert!(
        calls.contains("bootstrap gui/") && calls.ends_with(".plist\n"),
        "{calls}"
    );
    let script = "import plistlib, sys; service = plistlib.load(open(sys.argv[1], 'rb')); \
                  print(*service['ProgramArguments'][1:-1], service['ExitTimeOut'])";
    match Command::new("python3")
        .args(["-c", script])
        .arg(&path)
        .output()
    {
        Ok(read) => assert_eq!(
            String::from_utf8_lossy(&read.stdout),
            "worker --cluster 127.0.0.1:1 --labels team=r&d --leave-within 25s --dir 35\n"
        ),
        Err(_) => vivat_testkit::skip("no python3 to read a property list"),
    }

    assert!(service("remove --user").status.success());
    assert!(!path.exists());
}
