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
