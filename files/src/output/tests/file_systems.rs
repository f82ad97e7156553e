//! Directories on file systems that lack something, rights, and the user's copies of results.

use std::assert_matches;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::io::Errno;
use vivat_shared::cause::FailureCause;

use super::job::{Flag, Job, Program, attempt};
use super::place::{Backend, Lack, Place};
use super::with_hook;
use crate::output::{Layout, NewResult, PendingFiles};
use crate::results::{Journal, Record};

const PARTS: Program = Program::Parts("");

fn run(place: &Arc<Place>, program: Program) -> Result<(), FailureCause> {
    place.with_lacks(|| Job::new(place, program, Flag::Reuse).run(place))
}

fn lacking(lacks: &'static [Lack]) -> Arc<Place> {
    Place::new(Backend::Lacking(lacks))
}

fn names_below(place: &Place, prefix: &str) -> Vec<String> {
    let names = place.files().into_keys();
    names.filter(|name| name.starts_with(prefix)).collect()
}

#[test]
fn plan_refuses_a_place_where_no_commit_is_safe() {
    for (lacks, words) in [
        (&[Lack::Locks, Lack::ExclusiveCreate], "neither locks nor"),
        (
            &[Lack::Exchange, Lack::FolderRename],
            "cannot rename a folder",
        ),
    ] {
        let place = lacking(lacks);
        let refused = place.with_lacks(|| place.output(Layout::Files).prepare(false));
        assert!(refused.unwrap_err().to_string().contains(words), "{words}");
    }
}

#[test]
fn commit_without_locks_waits_for_a_claim_until_it_is_old() {
    let place = lacking(&[Lack::Locks]);
    let mut job = Job::new(&place, PARTS, Flag::None);
    job.stage(&place).unwrap();
    let claim = File::create_new(place.path("top/.out.vivat-claim")).unwrap();
    let (backend, mut tries) = (place.backend, 0);
    let hook = move |step: &str| {
        tries += u32::from(step == "can-lock");
        if tries == 3 {
            claim.set_modified(UNIX_EPOCH)?;
        }
        assert!(step != "tree-rename" || tries > 3, "the claim was ignored");
        backend.answer(step)
    };
    with_hook(hook, || job.commit()).unwrap();
    assert!(place.siblings().is_empty());
}

#[test]
fn without_letter_case_partitions_are_escaped_and_other_names_are_refused() {
    let place = lacking(&[Lack::Case]);
    for name in ["us", "US", "DE"] {
        place.write_input(name, name);
    }
    run(&place, Program::Partitions).unwrap();
    let before = place.files();
    for (folder, text) in [("k=us/", "us"), ("k=%55%53/", "US"), ("k=DE/", "DE")] {
        assert_eq!(before[&names_below(&place, folder)[0]], text);
    }

    let cause = run(&place, Program::Each(0)).unwrap_err().to_string();
    assert!(cause.contains("`US.out` and `us.out`"), "{cause}");
    assert_eq!(place.files(), before);
}

#[test]
fn deleted_file_that_is_still_open_neither_fails_a_job_nor_stays_in_the_output() {
    const OPEN: &str = "k=first/.nfs000000000000001200000001";
    let place = lacking(&[Lack::Exchange]);
    run(&place, Program::Partitions).unwrap();
    place.write(OPEN, "old");
    run(&place, PARTS).unwrap();
    run(&place, PARTS).unwrap();

    fs::remove_file(place.path("top").join(&place.siblings()[0]).join(OPEN)).unwrap();
    run(&place, PARTS).unwrap();
    assert!(place.siblings().is_empty() && !place.path("top/out/k=first").exists());
}

#[test]
fn file_of_the_user_is_not_doubled_if_its_link_has_another_inode() {
    let place = Place::new(Backend::Directory);
    run(&place, PARTS).unwrap();
    place.write("notes.md", "mine");
    let user = place.clone();
    let hook = move |step: &str| {
        if step == "exchange" {
            user.remove("notes.md");
            user.write("notes.md", "mine");
        }
        Ok(())
    };
    with_hook(hook, || {
        Job::new(&place, PARTS, Flag::Overwrite).run(&place)
    })
    .unwrap();
    assert_eq!(names_below(&place, "notes"), ["notes.md"]);
}

#[test]
fn copy_of_a_partition_stays_and_its_original_goes() {
    for (backend, is_of_0_4_0, is_moved) in [
        (Backend::Directory, false, false),
        (Backend::Directory, false, true),
        (Backend::Directory, true, false),
        (Backend::Objects, false, false),
    ] {
        let place = Place::new(backend);
        run(&place, Program::Partitions).unwrap();
        let original = names_below(&place, "k=first/").remove(0);
        let copy = original.replace("first", "first.bak");
        place.write(&copy, "1");
        if is_moved {
            place.remove(&original);
        }
        if is_of_0_4_0 {
            place.remove(&names_below(&place, "_job.paths.")[0]);
        }
        run(&place, PARTS).unwrap();
        assert_eq!(names_below(&place, "k="), [copy]);
    }
}

#[test]
fn staged_files_are_open_only_to_those_who_may_write_the_output() {
    for (of_output, expected) in [(0o700, 0o700), (0o755, 0o700), (0o2775, 0o2770)] {
        let place = Place::new(Backend::Directory);
        let out = place.path("top/out");
        fs::create_dir(&out).unwrap();
        fs::set_permissions(&out, Permissions::from_mode(of_output)).unwrap();
        let mut job = Job::new(&place, Program::Each(0), Flag::None);
        job.stage(&place).unwrap();

        let modes: Vec<u32> = place
            .siblings()
            .iter()
            .map(|name| out.with_file_name(name).metadata().unwrap().mode() & 0o7777)
            .collect();
        assert_eq!(modes, [expected; 2]);
        job.commit().unwrap();
        assert_eq!(out.metadata().unwrap().mode() & 0o7777, of_output);
    }
}

#[test]
fn result_keeps_its_mode_whether_it_is_linked_or_copied() {
    for place in [lacking(&[]), lacking(&[Lack::Links])] {
        let output = place.output(Layout::Files);
        let mut pending = PendingFiles::new(output.clone(), attempt());
        pending.begin("tool".to_owned()).unwrap();
        pending.set_mode(0o4750);
        pending.write_all(b"exit").unwrap();
        let mut journal = Journal::default();
        journal.inputs.push(Record {
            files: pending.keep().unwrap(),
            ..Record::default()
        });
        let new = NewResult {
            journal,
            ..NewResult::default()
        };
        place
            .with_lacks(|| output.commit(None, |_| Ok(new)))
            .unwrap();
        assert_eq!(
            place.path("top/out/tool").metadata().unwrap().mode() & 0o7777,
            0o750
        );
    }
}

#[test]
fn replaced_result_that_cannot_be_deleted_blocks_no_job() {
    let place = Place::new(Backend::Directory);
    for _ in 0..3 {
        let hook = |step: &str| match step {
            "listed-delete" => Err(Errno::ACCESS.into()),
            _ => Ok(()),
        };
        with_hook(hook, || {
            Job::new(&place, PARTS, Flag::Overwrite).run(&place)
        })
        .unwrap();
    }
    assert_eq!(place.siblings().len(), 2);
    run(&place, PARTS).unwrap();
    assert!(place.siblings().is_empty());
}

#[test]
fn markers_of_many_partitions_fit_into_an_encrypted_folder() {
    let place = Place::new(Backend::Directory);
    for number in 0..25 {
        place.write_input(&number.to_string(), "1");
    }
    run(&place, Program::Partitions).unwrap();
    assert!(place.files().keys().all(|name| name.len() <= 143));
    run(&place, PARTS).unwrap();
    assert!(names_below(&place, "k=").is_empty());
}

#[test]
fn full_disk_is_not_taken_for_a_lack_of_links() {
    let place = Place::new(Backend::Directory);
    let hook = |step: &str| match step {
        "can-link" => Err(Errno::NOSPC.into()),
        _ => Ok(()),
    };
    let prepared = with_hook(hook, || place.output(Layout::Files).prepare(false));
    assert_matches!(prepared, Err(FailureCause::DiskFull { .. }));
}

#[test]
fn lock_that_a_kill_would_leave_is_open_to_other_users() {
    let place = Place::new(Backend::Directory);
    let (lock, left) = (place.path("top/.out.vivat-lock"), place.path("left"));
    let hook = move |step: &str| match step {
        "leftovers-write" => fs::hard_link(&lock, &left),
        _ => Ok(()),
    };
    with_hook(hook, || Job::new(&place, PARTS, Flag::None).run(&place)).unwrap();
    assert_eq!(place.path("left").metadata().unwrap().mode() & 0o777, 0o666);
}

#[test]
fn one_partition_is_refused_as_an_output_and_the_job_says_why() {
    let place = Place::new(Backend::Directory);
    place.write("part-00000-00001.0a1b2c3d-job-1.csv.gz", "1");
    let cause = run(&place, PARTS).unwrap_err().to_string();
    assert!(cause.contains("only as a whole"), "{cause}");
}
