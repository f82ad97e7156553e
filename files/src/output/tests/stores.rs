//! Object stores that refuse single requests, or answer before they are done.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::bucket::{Dialect, Request};
use super::job::{Flag, Job, Program};
use super::place::{Backend, Place};
use crate::results::SUCCESS;

fn with_inputs(place: Arc<Place>, inputs: usize, text: &str) -> Arc<Place> {
    (1..inputs).for_each(|number| place.write_input(&format!("n{number:02}"), text));
    place
}

/// Returns a place with the result of command 2, which is about to refuse these requests.
fn refusing(refused: &[(Request, &'static str)]) -> Arc<Place> {
    let place = with_inputs(Place::new(Backend::Objects), 3, "x");
    assert_gives_result(&place, Program::Each(2));
    *place.bucket.refused.lock() = refused.to_vec();
    place
}

/// Runs a job, compares its result with a fresh run's, and returns how many inputs it has reused.
fn assert_gives_result(place: &Place, program: Program) -> usize {
    let mut job = Job::new(place, program, Flag::Reuse);
    job.run(place).unwrap();
    let mut files = place.files();
    assert!(files.contains_key(SUCCESS));
    files.retain(|name, _| !name.starts_with('_'));
    assert!(files == job.expected(place), "{:?}", files.keys());
    job.reused
}

fn failure(place: &Place) -> String {
    let mut job = Job::new(place, Program::Each(1), Flag::Reuse);
    job.run(place).unwrap_err().to_string()
}

#[test]
fn upload_that_fails_in_the_background_costs_only_its_input() {
    // With 30 inputs the failure shows on the way, 16 files later, and with 5 at the end.
    for (inputs, reused) in [(5, 4), (30, 9)] {
        let place = with_inputs(Place::new(Backend::Objects), inputs, "x");
        *place.bucket.refused.lock() = vec![(Request::Put, "/4")];
        let mut job = Job::new(&place, Program::Each(2), Flag::None);
        job.journals_often = false;
        let cause = job.run(&place).unwrap_err().to_string();
        assert!(cause.contains("AccessDenied"), "{cause}");

        place.bucket.refused.lock().clear();
        assert_eq!(assert_gives_result(&place, Program::Each(2)), reused);
    }
}

#[test]
fn refused_copy_fails_the_job_with_its_file_and_its_cause() {
    let copy = (Request::Copy, "n01.out");
    for refused in [&[copy][..], &[copy, (Request::Delete, SUCCESS)]] {
        let place = refusing(refused);
        let cause = failure(&place);
        assert!(
            cause.contains("copy `n01.out`") && cause.contains("AccessDenied"),
            "{cause}"
        );

        place.bucket.refused.lock().clear();
        assert_gives_result(&place, Program::Each(1));
    }
}

#[test]
fn refused_deletion_is_told_and_neither_fails_a_job_nor_blocks_the_next() {
    let place = refusing(&[(Request::Delete, "")]);
    for program in [Program::Each(1), Program::Parts(""), Program::Parts("")] {
        let mut job = Job::new(&place, program, Flag::Overwrite);
        job.run(&place).unwrap();
        let told = job.output.undeleted().unwrap();
        assert!(told.reason.contains("AccessDenied") && place.files().contains_key(&told.first));
        assert!(place.manifest().unwrap().undeleted.contains_key("more/n02"));
    }
    Job::new(&place, Program::Each(2), Flag::Reuse)
        .run(&place)
        .unwrap();
    Job::new(&place, Program::Each(1), Flag::Reuse)
        .run(&place)
        .unwrap();

    place.bucket.refused.lock().clear();
    assert_gives_result(&place, Program::Each(1));
}

#[test]
fn file_that_the_user_puts_in_the_place_of_an_undeleted_one_stays() {
    let place = refusing(&[(Request::Delete, "more/n02")]);
    Job::new(&place, Program::Each(1), Flag::Reuse)
        .run(&place)
        .unwrap();
    place.bucket.refused.lock().clear();
    assert_eq!(place.count_as_input(""), Ok(3));
    place.write("more/n02", "mine");
    assert_eq!(place.count_as_input(""), Ok(4));
    Job::new(&place, Program::Each(1), Flag::Reuse)
        .run(&place)
        .unwrap();
    assert_eq!(place.files()["more/n02"], "mine");
}

#[test]
fn plan_finds_out_whether_a_store_detects_rivals_and_leaves_nothing() {
    for dialect in Dialect::ALL {
        let place = Place::new(Backend::Objects);
        *place.bucket.dialect.lock() = dialect;
        let output = Job::new(&place, Program::Each(1), Flag::None).output;
        *place.bucket.refused.lock() = vec![(Request::Put, "")];
        assert!(output.prepare(false).is_err());
        place.bucket.refused.lock().clear();
        output.prepare(false).unwrap();
        assert!(place.files().is_empty());

        // It does not ask again.
        *place.bucket.refused.lock() = vec![(Request::Put, "")];
        let is_safe = matches!(dialect, Dialect::Amazon | Dialect::BareTags);
        assert_eq!(output.detects_rivals(), is_safe, "{dialect:?}");
    }
}

#[test]
fn half_replaced_result_is_no_input_for_any_pattern_of_its_folder() {
    let place = refusing(&[(Request::Copy, "n01.out")]);
    assert_eq!(place.count_as_input("*.out"), Ok(3));
    failure(&place);
    for pattern in ["", "*.out", "**/*.out"] {
        let cause = place.count_as_input(pattern).unwrap_err().to_string();
        assert!(cause.contains("not complete"), "{pattern}: {cause}");
    }

    place.bucket.refused.lock().clear();
    assert_gives_result(&place, Program::Each(1));
    place.remove(SUCCESS);
    assert_eq!(place.count_as_input("*.out"), Ok(3));
}

#[test]
fn copies_on_azure_are_whole_at_the_commit_and_few_large_ones_run_at_once() {
    let place = Place::with_url(Backend::Objects, "az://lake/out");
    let place = with_inputs(place, 9, &"x".repeat(1 << 20));
    place.write_input("first", &"y".repeat(1 << 20));
    place.bucket.delays_copies.store(true, Ordering::Relaxed);
    assert_gives_result(&place, Program::Each(1));
    assert_eq!(place.bucket.uploads_max.load(Ordering::Relaxed), 3);
}
