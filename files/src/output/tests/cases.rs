//! What the model does not draw: damaged parts, other releases, links, modes and odd places.

use std::assert_matches;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::sync::Arc;

use vivat_shared::attempt::OutputIdentity;
use vivat_shared::cause::FailureCause;

use super::job::{Flag, Job, Program};
use super::place::{Backend, Place, read_tree};
use super::with_hook;
use crate::results::MANIFEST;

const PARTS: Program = Program::Parts("");

fn run(place: &Place, program: Program) -> Result<(), FailureCause> {
    Job::new(place, program, Flag::Reuse).run(place)
}

fn with_result(program: Program) -> Arc<Place> {
    let place = Place::new(Backend::Directory);
    run(&place, program).unwrap();
    place
}

fn staged(place: &Place) -> Job {
    let mut job = Job::new(place, PARTS, Flag::Overwrite);
    job.stage(place).unwrap();
    job
}

fn assert_conflict(ended: Result<(), FailureCause>, words: &str) {
    let cause = ended.unwrap_err();
    assert_matches!(&cause, FailureCause::OutputConflict(_) if cause.to_string().contains(words));
    assert!(!cause.hint().contains("--overwrite"));
}

#[test]
fn part_that_is_missing_or_cut_fails_the_commit_and_shows_nothing() {
    let place = Place::new(Backend::Directory);
    let job = staged(&place);
    let part = place.path(&format!("top/{}/part-00000.attempt-2", place.siblings()[0]));
    fs::write(&part, "").unwrap();
    assert_matches!(job.commit(), Err(FailureCause::Storage { .. }));
    fs::remove_file(&part).unwrap();
    assert_matches!(job.commit(), Err(FailureCause::Storage { .. }));
    assert!(!place.path("top/out").exists());
}

#[test]
fn folder_with_the_inode_of_the_planned_result_is_not_taken_for_it() {
    let place = with_result(PARTS);
    let job = staged(&place);
    place.files().keys().for_each(|name| place.remove(name));
    place.write("part-00000", "mine");
    assert_conflict(job.commit(), "part-00000");
    assert_eq!(place.files()["part-00000"], "mine");
}

#[test]
fn plan_of_an_older_worker_names_the_result_by_its_inode() {
    for (offset, is_replaced) in [(0, true), (1, false)] {
        let place = with_result(PARTS);
        let (mut job, found) = (staged(&place), fs::metadata(place.path("top/out")).unwrap());
        let (device, inode) = (found.dev(), found.ino() + offset);
        job.replaces = Some(OutputIdentity { device, inode });
        assert_eq!(job.commit().is_ok(), is_replaced);
    }
}

#[test]
fn only_an_empty_folder_or_a_result_is_an_output() {
    let place = Place::new(Backend::Directory);
    let out = place.path("top/out");
    fs::write(&out, "").unwrap();
    assert_conflict(run(&place, PARTS), "a file");
    fs::remove_file(&out).unwrap();
    symlink(place.path("in"), &out).unwrap();
    assert_conflict(run(&place, PARTS), "a link");
    fs::remove_file(&out).unwrap();
    fs::create_dir_all(out.join("mine")).unwrap();
    assert_conflict(run(&place, PARTS), "`mine`");
    fs::remove_dir(out.join("mine")).unwrap();
    Job::new(&place, PARTS, Flag::None).run(&place).unwrap();
}

#[test]
fn links_modes_and_empty_folders_of_the_user_stay() {
    let place = with_result(Program::Each(2));
    let out = place.path("top/out");
    fs::create_dir(out.join("empty")).unwrap();
    symlink("../../in", out.join("link")).unwrap();
    place.write("locked/file", "mine");
    let modes = [("", 0o710), ("empty", 0o700), ("locked", 0o500)];
    for (name, mode) in modes {
        fs::set_permissions(out.join(name), Permissions::from_mode(mode)).unwrap();
    }
    run(&place, PARTS).unwrap();
    for (name, mode) in modes {
        assert_eq!(
            fs::metadata(out.join(name)).unwrap().mode() & 0o777,
            mode,
            "{name}"
        );
        fs::set_permissions(out.join(name), Permissions::from_mode(0o700)).unwrap();
    }
    assert!(out.join("link").is_symlink() && out.join("link/first").exists());
    assert!(
        !out.join("more").exists(),
        "a folder goes with its last result"
    );
}

#[test]
fn folder_with_a_manifest_of_its_own_is_never_entered() {
    let place = with_result(Program::Each(2));
    place.write("more/_manifest.json", "of another job");
    assert_conflict(run(&place, Program::Each(2)), "`more`");
    run(&place, PARTS).unwrap();
    assert!(place.files().contains_key("more/first"));
}

#[test]
fn file_that_takes_the_name_of_a_result_at_the_last_moment_gets_another() {
    let place = with_result(Program::Each(0));
    let user = place.clone();
    let hook = move |step: &str| {
        if step == "exchange" {
            user.write("part-00000", "mine");
        }
        Ok(())
    };
    with_hook(hook, || run(&place, PARTS)).unwrap();
    let files = place.files();
    assert_eq!(
        [&files["part-00000"], &files["part-00000.~1~"]],
        ["1", "mine"]
    );
}

#[test]
fn result_that_an_older_release_has_moved_away_is_put_back() {
    let place = with_result(Program::Each(0));
    fs::rename(
        place.path("top/out"),
        place.path("top/.out.01234567-job-9.old"),
    )
    .unwrap();
    let mut job = Job::new(&place, Program::Each(0), Flag::Reuse);
    job.run(&place).unwrap();
    assert_eq!((job.reused, place.siblings().len()), (1, 0));
}

#[test]
fn table_of_an_older_release_is_replaced_by_the_names_of_its_parts() {
    let place = with_result(Program::Parts(".csv"));
    place.remove("_job.csv.1-parts");
    let copy = place.path("top/out/part-00000.csv.bak");
    fs::write(&copy, "mine").unwrap();
    fs::write(place.path("top/out/part-00099.csv"), "mine").unwrap();
    run(&place, PARTS).unwrap();
    let names = Vec::from_iter(place.files().into_keys());
    assert_eq!(
        names,
        [
            "_SUCCESS",
            MANIFEST,
            "part-00000",
            "part-00000.csv.bak",
            "part-00099.csv"
        ]
    );
}

/// Commits, and dies before the first step of this name.
fn kill_commit(job: &Job, at: &'static str) {
    let mut is_dead = false;
    let hook = move |step: &str| {
        is_dead |= step == at;
        if is_dead {
            Err(std::io::Error::other("killed"))
        } else {
            Ok(())
        }
    };
    with_hook(hook, || job.commit()).unwrap_err();
}

#[test]
fn output_that_the_user_removes_after_a_kill_stays_removed() {
    let place = with_result(PARTS);
    kill_commit(&staged(&place), "old-delete");
    fs::remove_dir_all(place.path("top/out")).unwrap();
    Job::new(&place, PARTS, Flag::None).run(&place).unwrap();
    assert!(place.siblings().is_empty());
}

#[test]
fn commit_of_objects_that_an_older_release_has_begun_is_finished() {
    let place = Place::new(Backend::Objects);
    let mut job = Job::new(&place, Program::Each(0), Flag::None);
    job.stage(&place).unwrap();
    kill_commit(&job, "finish-begin");
    let mut manifest = place.manifest().unwrap();
    manifest.unfinished = None;
    for file in manifest.named_files_mut() {
        (file.at, file.stamp) = (None, None);
    }
    place.write(MANIFEST, str::from_utf8(&manifest.to_json()).unwrap());
    job.commit().unwrap();
    assert_eq!(
        Vec::from_iter(place.files().into_keys()),
        ["_SUCCESS", MANIFEST, "first.out"]
    );
}

#[test]
fn name_that_no_object_can_have_is_refused_before_anything_changes() {
    let place = Place::new(Backend::Objects);
    place.write_input("Icon\r", "x");
    assert!(run(&place, Program::Each(0)).is_err() && place.manifest().is_none());
    run(&place, PARTS).unwrap();
}

#[test]
fn result_without_files_keeps_the_pending_files_of_other_jobs() {
    let place = Place::new(Backend::Directory);
    Job::new(&place, Program::Each(0), Flag::None)
        .stage(&place)
        .unwrap();
    run(&place, Program::Typo).unwrap();
    let mut job = Job::new(&place, Program::Each(0), Flag::Reuse);
    job.run(&place).unwrap();
    assert_eq!(job.reused, 1);
}

#[test]
fn job_that_fills_the_disk_deletes_its_unfinished_files() {
    for full_at in ["pending-finish", "journal-rename"] {
        let place = Place::new(Backend::Directory);
        let hook = move |step: &str| {
            if step == full_at {
                Err(rustix::io::Errno::NOSPC.into())
            } else {
                Ok(())
            }
        };
        let cause = with_hook(hook, || run(&place, Program::Each(2))).unwrap_err();
        assert_matches!(cause, FailureCause::DiskFull { .. });
        assert!(read_tree(&place.path("top")).is_empty(), "{full_at}");
    }
}

#[test]
fn output_of_a_newer_format_is_not_replaced_and_says_that_a_newer_vivat_is_needed() {
    let place = with_result(PARTS);
    let (job, newer) = (staged(&place), r#"{"format_version": 2}"#);
    place.write(MANIFEST, newer);
    for refused in [run(&place, PARTS), job.commit()] {
        let Err(FailureCause::OutputUnwritable { detail, .. }) = refused else {
            panic!("{refused:?}");
        };
        assert!(
            detail.contains("format 2") && detail.contains("use a newer vivat"),
            "{detail}"
        );
    }
    assert_eq!(place.files()[MANIFEST], newer);
}
