//! Workers that have an empty folder where the plan had a mount.

use std::assert_matches;
use std::fs;

use vivat_shared::cause::FailureCause;

use super::job::{Flag, Job, Program, attempt};
use super::place::{Backend, Place};
use crate::output::{Directory, Durability, NewResult, Output, Part, PendingFiles, PlanTrace};

const PARTS: Program = Program::Parts("");

/// Returns the job's directory as work after the plan has it, if its path leads to `name`.
fn after_plan(place: &Place, job: &Job, name: &str) -> Directory {
    let mut directory = Directory::new(&place.path(name), "out", job.output.owner).unwrap();
    directory.durability = Durability::Temporary;
    directory.plan_trace = Some(PlanTrace::Staging);
    directory
}

#[test]
fn tasks_and_commits_create_nothing_below_an_empty_mount_point() {
    let place = Place::new(Backend::Directory);
    let job = Job::new(&place, PARTS, Flag::None);
    job.output.prepare(false).unwrap();
    after_plan(&place, &job, "top/out").check_mount().unwrap();

    fs::create_dir(place.path("empty")).unwrap();
    for (name, vacant) in [("empty/out", 1), ("empty/today/out", 2)] {
        let directory = after_plan(&place, &job, name);
        assert_eq!(directory.vacant_folders(PlanTrace::Staging).len(), vacant);
        let cause = directory.check_mount().unwrap_err();
        assert_matches!(cause, FailureCause::OutputUnwritable { .. });

        let output = Output::from_directory(directory, job.output.layout.clone());
        assert!(output.create_part(Part::first_attempt(0)).is_err());
        let mut pending = PendingFiles::new(output.clone(), attempt());
        assert!(pending.begin("result".to_owned()).is_err());
        assert!(output.commit(None, |_| Ok(NewResult::default())).is_err());
        assert_eq!(fs::read_dir(place.path("empty")).unwrap().count(), 0);
    }
}

#[test]
fn job_whose_work_a_rival_has_swept_still_fails_with_the_conflict() {
    let place = Place::new(Backend::Directory);
    let mut job = Job::new(&place, PARTS, Flag::Overwrite);
    job.stage(&place).unwrap();
    Job::new(&place, PARTS, Flag::None).run(&place).unwrap();
    assert!(place.siblings().is_empty());

    let directory = after_plan(&place, &job, "top/out");
    directory.check_mount().unwrap();
    job.output = Output::from_directory(directory, job.output.layout.clone());
    job.output.create_part(Part::first_attempt(1)).unwrap();
    assert_matches!(job.commit(), Err(FailureCause::OutputConflict(_)));
}
