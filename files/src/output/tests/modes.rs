//! The rights of files that replace those of an earlier result.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use vivat_shared::cause::FailureCause;

use super::job::{Flag, Job, Program, attempt};
use super::place::{Backend, Lack, Place};
use crate::output::{Layout, NewResult, PendingFiles};
use crate::results::{Journal, Record};

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else {
        return vec![path.to_owned()];
    };
    entries
        .flat_map(|entry| files_below(&entry.unwrap().path()))
        .collect()
}

/// Returns the files of the output, or those beside it, that have any bytes.
fn filled_files(place: &Place, are_staged: bool) -> Vec<PathBuf> {
    let mut files = files_below(&place.path("top"));
    files.retain(|file| file.starts_with(place.path("top/out")) != are_staged);
    files.retain(|file| file.metadata().unwrap().len() > 0);
    assert!(!files.is_empty());
    files
}

/// Writes a result with one file. `meanwhile` runs before the commit.
fn write(
    place: &Place,
    name: &str,
    own_mode: Option<u32>,
    meanwhile: impl FnOnce(),
) -> Result<(), FailureCause> {
    let output = place.output(Layout::Files);
    let prepared = output.prepare(true).unwrap();
    let mut pending = PendingFiles::new(output.clone(), attempt());
    pending.begin(name.to_owned()).unwrap();
    if let Some(mode) = own_mode {
        pending.set_mode(mode);
    }
    pending.write_all(b"exit").unwrap();
    let mut new = NewResult {
        journal: Journal::default(),
        ..NewResult::default()
    };
    new.journal.inputs.push(Record {
        files: pending.keep().unwrap(),
        ..Record::default()
    });
    meanwhile();
    output
        .commit(prepared.replaces.as_ref(), |_| Ok(new))
        .map(drop)
}

#[test]
fn files_have_the_mode_of_those_that_they_replace_from_their_creation_on() {
    for backend in [Backend::Directory, Backend::Lacking(&[Lack::Links])] {
        for (old, new) in [
            (Program::Each(0), Program::Each(1)),
            (Program::Parts(""), Program::Parts("")),
            (Program::Parts(".csv"), Program::Partitions),
            (Program::Partitions, Program::Partitions),
            (Program::Partitions, Program::Parts(".csv")),
        ] {
            let place = Place::new(backend);
            let mut first = Job::new(&place, old, Flag::None);
            place.with_lacks(|| first.run(&place)).unwrap();
            for file in filled_files(&place, false) {
                set_mode(&file, 0o640);
            }
            if old != Program::Each(0) {
                place.write_input("more", "1");
            }

            let mut job = Job::new(&place, new, Flag::Overwrite);
            place.with_lacks(|| job.stage(&place)).unwrap();
            let mut staged = filled_files(&place, true);
            // A query's folder has no manifest, so its journals replace nothing.
            staged.retain(|file| file.extension().is_none_or(|ending| ending != "json"));
            assert!(!staged.is_empty());
            for file in staged {
                assert_eq!(mode(&file), 0o640, "{}", file.display());
            }
            place.with_lacks(|| job.commit()).unwrap();
            for file in filled_files(&place, false) {
                assert_eq!(mode(&file), 0o640, "{}", file.display());
            }
        }
    }
}

#[test]
fn new_file_beside_a_private_one_follows_the_umask() {
    let place = Place::new(Backend::Directory);
    write(&place, "a", None, || ()).unwrap();
    let usual = mode(&place.path("top/out/a"));
    set_mode(&place.path("top/out/a"), 0o400);
    write(&place, "b", None, || ()).unwrap();
    assert_eq!(mode(&place.path("top/out/b")), usual);
}

#[test]
fn mode_that_a_command_chooses_opens_a_replaced_file_to_nobody_else() {
    for (old, own, expected) in [(0o640, 0o755, 0o750), (0o644, 0o600, 0o600)] {
        let place = Place::new(Backend::Directory);
        write(&place, "a", Some(old), || ()).unwrap();
        let check = || assert_eq!(mode(&filled_files(&place, true)[0]), expected);
        write(&place, "a", Some(own), check).unwrap();
        assert_eq!(mode(&place.path("top/out/a")), expected);
    }
}

#[test]
fn mode_that_the_user_sets_while_the_job_runs_counts() {
    let place = Place::new(Backend::Directory);
    write(&place, "a", Some(0o644), || ()).unwrap();
    let result = place.path("top/out/a");
    write(&place, "a", None, || set_mode(&result, 0o600)).unwrap();
    assert_eq!(mode(&result), 0o600);
}

#[test]
fn staged_file_of_a_private_subfolder_is_private() {
    let place = Place::new(Backend::Directory);
    write(&place, "own/a", Some(0o644), || ()).unwrap();
    set_mode(&place.path("top/out/own"), 0o700);
    let check = || assert_eq!(mode(&filled_files(&place, true)[0]), 0o600);
    write(&place, "own/a", None, check).unwrap();
    assert_eq!(mode(&place.path("top/out/own")), 0o700);
    assert_eq!(mode(&place.path("top/out/own/a")), 0o644);
}

#[test]
fn replaced_file_keeps_a_group_that_has_rights_of_its_own() {
    for (old, expected) in [(0o640, 778), (0o644, 777)] {
        let place = Place::new(Backend::Directory);
        write(&place, "a", Some(old), || ()).unwrap();
        let (out, result) = (place.path("top/out"), place.path("top/out/a"));
        if chown(&out, None, Some(777)).is_err() {
            vivat_testkit::skip("only root can give a file any group");
            return;
        }
        set_mode(&out, 0o2775);
        chown(&result, None, Some(778)).unwrap();
        write(&place, "a", None, || ()).unwrap();
        assert_eq!(
            (mode(&result), result.metadata().unwrap().gid()),
            (old, expected)
        );
    }
}

#[test]
fn rights_do_not_pass_through_a_link_in_the_place_of_a_staged_file() {
    let place = Place::new(Backend::Directory);
    write(&place, "a", Some(0o666), || ()).unwrap();
    let other = place.path("other");
    fs::write(&other, "exit").unwrap();
    set_mode(&other, 0o600);
    let replace = || {
        let staged = filled_files(&place, true).remove(0);
        fs::remove_file(&staged).unwrap();
        symlink(&other, &staged).unwrap();
    };
    assert!(write(&place, "a", None, replace).is_err());
    assert_eq!(mode(&other), 0o600);
}
