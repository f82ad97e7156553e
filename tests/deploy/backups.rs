//! Runs the scripts of the Kubernetes component that saves and restores backups.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::rendered::{Rendered, containers};

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

/// Runs the script of a container in a directory, with the container's variables and these.
fn run(job: &str, container: &str, directory: &Path, variables: &[(&str, &str)]) -> Option<()> {
    let rendered = Rendered::overlay("production")?;
    let mut pods = rendered.pods();
    let (_, pod) = pods.find(|(maker, _)| *maker == job).expect("the job");
    let mut all = containers(pod);
    let container = all.find(|it| it["name"] == container).expect("it");
    let own = container["env"].as_array().into_iter().flatten();
    let own = own.map(|it| (text(&it["name"]), text(&it["value"])));
    let script = text(&container["args"][0]);
    let mut command = Command::new("/bin/sh");
    command.args(["-ec", script]).current_dir(directory);
    let ended = command.envs(own).envs(variables.iter().copied()).status();
    assert!(ended.expect("there is a shell").success(), "{script}");
    Some(())
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("the directory exists");
    let names = entries.map(|entry| entry.expect("it can be read").file_name());
    let mut names: Vec<_> = names.filter_map(|name| name.into_string().ok()).collect();
    names.sort();
    names
}

#[test]
fn a_new_backup_takes_the_place_of_the_oldest_alone() {
    let dir = tempfile::tempdir().unwrap();
    let old = |day: u32| format!("state-2001-01-0{day}T031700Z.vivat");
    for day in 1..=4 {
        fs::write(dir.path().join(old(day)), "old").unwrap();
    }
    fs::write(dir.path().join("latest"), "new").unwrap();
    if run("vivat-backup", "keep", dir.path(), &[("KEEP", "3")]).is_none() {
        return;
    }
    let mut left = names(dir.path());
    assert_eq!(
        left.remove(0),
        "latest",
        "the next backup is compared with it"
    );
    assert_eq!(left.len(), 3, "{left:?}");
    assert_eq!(left[..2], [old(3), old(4)]);
    let new = fs::read_to_string(dir.path().join(&left[2])).unwrap();
    assert_eq!(new, "new", "{left:?}");
}

#[test]
fn a_restore_keeps_the_directory_of_the_former_master() {
    let volume = tempfile::tempdir().unwrap();
    fs::create_dir(volume.path().join("master")).unwrap();
    fs::write(volume.path().join("master/log"), "").unwrap();
    fs::write(volume.path().join("sent"), "state").unwrap();
    if run("vivat-restore", "receive", volume.path(), &[]).is_none() {
        return;
    }
    let found = fs::read_to_string(volume.path().join("state.vivat")).unwrap();
    assert_eq!(found, "state");
    let left = names(volume.path());
    assert_eq!(left.len(), 2, "{left:?}");
    assert!(
        volume.path().join(&left[0]).join("log").exists() && left[0] != "master",
        "the former master's directory is gone: {left:?}"
    );
}
