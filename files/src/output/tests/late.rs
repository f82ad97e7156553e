//! Attempts that stall and wake up after later jobs, and commits that lose sight of their store.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::{io, thread};

use vivat_engine::CancelFlag;

use super::bucket::{Dialect, Request};
use super::job::{Flag, Job, Program};
use super::place::{Backend, Files, Lack, Place};
use super::with_hook;
use crate::output::Gate;
use crate::remote::RemoteError;
use crate::results::MANIFEST;

const PARTS: Program = Program::Parts("");
const DOUBT: &str = "it is not known whether the commit has happened";

fn staged(place: &Place, program: Program) -> Job {
    let mut job = Job::new(place, program, Flag::Overwrite);
    place.with_lacks(|| job.stage(place)).unwrap();
    job
}

/// Returns another attempt of the same job.
fn attempt_with(place: &Place, job: &Job, gate: Gate) -> Job {
    let mut attempt = job.clone();
    attempt.output = place.output_of(job.output.owner, job.output.layout.clone(), gate);
    attempt
}

/// Commits the job with another attempt, replaces its result, and returns the files.
fn overtake(place: &Place, job: &Job) -> Files {
    place.with_lacks(|| job.commit()).unwrap();
    let later = staged(place, Program::Each(1));
    place.with_lacks(|| later.commit()).unwrap();
    place.files()
}

/// Stalls a commit before its step with this number, and lets it go on after a later job. Returns
/// the name of the step, or `None` if the commit was past recall by then.
fn stall_and_wake(place: &Arc<Place>, program: Program, stalled_step: usize) -> Option<String> {
    let job = staged(place, program);
    let cancel = CancelFlag::default();
    let gate = Gate::new(cancel.clone(), Arc::default(), false);
    let first = attempt_with(place, &job, gate);

    let stall = Rc::new(RefCell::new(None));
    let (seen, hooked) = (stall.clone(), place.clone());
    let (mut steps, mut is_past_recall) = (0, false);
    let hook = move |step: &str| {
        is_past_recall |= step == "can-pass-gate";
        if step.starts_with("can-") || is_past_recall {
            return hooked.backend.answer(step);
        }
        if steps == stalled_step {
            cancel.cancel();
            // Other threads have no hook.
            let files = thread::scope(|scope| scope.spawn(|| overtake(&hooked, &job)).join());
            seen.replace(Some((step.to_owned(), files.unwrap())));
        }
        steps += 1;
        Ok(())
    };
    let ended = with_hook(hook, || first.commit());

    let (step, files) = stall.take()?;
    assert!(ended.is_err(), "{program:?} at {step}");
    assert_eq!(place.files(), files, "{program:?} at {step}");
    Some(step)
}

#[test]
fn commit_that_wakes_up_at_any_step_before_its_gate_changes_no_later_result() {
    for (backend, dialect, last_steps) in [
        (Backend::Directory, Dialect::Amazon, &["lock"][..]),
        (Backend::Lacking(&[Lack::Links]), Dialect::Amazon, &["lock"]),
        (
            Backend::Objects,
            Dialect::Amazon,
            &["finish-begin", "success-put"],
        ),
        (Backend::Objects, Dialect::Ignoring, &["manifest-put"]),
    ] {
        for (program, replaces) in [
            (PARTS, false),
            (PARTS, true),
            (Program::Each(0), true),
            (Program::Partitions, false),
        ] {
            let stall = |number| {
                let place = Place::new(backend);
                *place.bucket.dialect.lock() = dialect;
                if replaces {
                    staged(&place, Program::Each(2)).commit().unwrap();
                }
                stall_and_wake(&place, program, number)
            };
            let last = (0..100).map_while(stall).last().unwrap();
            assert!(last_steps.contains(&last.as_str()), "{backend:?}: {last}");
        }
    }
}

#[test]
fn late_commit_that_has_lost_keeps_the_parts_of_a_retry() {
    for backend in [Backend::Directory, Backend::Objects] {
        let place = Place::new(backend);
        let job = staged(&place, PARTS);
        staged(&place, PARTS).commit().unwrap();
        let mut retry = Job::new(&place, PARTS, Flag::Overwrite);
        retry.output = job.output.clone();
        retry.stage(&place).unwrap();

        let cancel = CancelFlag::default();
        cancel.cancel();
        let late = attempt_with(&place, &job, Gate::new(cancel, Arc::default(), false));
        late.commit().unwrap_err();
        retry.commit().unwrap();
    }
}

#[test]
fn second_plan_does_not_take_the_folder_of_the_first_for_kept_parts() {
    let place = Place::new(Backend::Directory);
    let mut job = Job::new(&place, PARTS, Flag::None);
    for _ in 0..2 {
        assert!(job.output.prepare(false).unwrap().staging_is_new);
    }
    job.stage(&place).unwrap();
    assert!(!job.output.prepare(false).unwrap().staging_is_new);
}

#[test]
fn commit_whose_store_goes_away_says_that_it_does_not_know_and_the_next_finds_out() {
    for failing_step in ["manifest-put", "success-put"] {
        let place = Place::new(Backend::Objects);
        let job = staged(&place, PARTS);
        let hook = move |step: &str| -> io::Result<()> {
            if step != failing_step {
                return Ok(());
            }
            let detail = "the server did not answer in time".to_owned();
            Err(RemoteError::Temporary { detail }.into())
        };
        let cause = with_hook(hook, || job.commit()).unwrap_err();
        assert!(cause.to_string().contains(DOUBT), "{cause}");

        job.commit().unwrap();
        assert!(job.output.is_committed().unwrap());
    }
}

#[test]
fn commit_is_in_doubt_only_while_it_cannot_see_what_has_happened() {
    let place = Place::new(Backend::Objects);
    let job = staged(&place, PARTS);
    let is_in_doubt = |follows_commit| {
        let gate = Gate::new(CancelFlag::default(), Arc::default(), follows_commit);
        let cause = attempt_with(&place, &job, gate).commit().unwrap_err();
        cause.to_string().contains(DOUBT)
    };
    *place.bucket.refused.lock() = vec![(Request::Put, MANIFEST)];
    assert!(!is_in_doubt(true));

    place.bucket.refused.lock().clear();
    place.write(MANIFEST, r#"{"format_version": 2}"#);
    assert!(is_in_doubt(true) && !is_in_doubt(false));
}
