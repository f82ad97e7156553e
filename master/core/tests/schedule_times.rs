//! From level 7 on, no due time is skipped without a trace, and none is appended twice (S28).

use vivat_core::command::{Due, encoding};
use vivat_core::limits::{OUTCOME_RANGES_MAX, SKIPPED_COUNTED_MAX};
use vivat_core::schedules::{
    Calendar, RunProblem, advance_for_put, check_run, first_time_after_move, recent_window,
    skip_passed, time_with_same_job,
};
use vivat_core::{State, view};

use crate::schedule_repeats::{NOW, gaps, leave_out_inputs, report};
use crate::script::{Periodic, Runner};

const WINDOW: &str = "{previous}..{due}";

fn cluster(schedules: &[&str]) -> Runner {
    let mut runner = Runner::with_worker();
    runner.check("raise-level 7", "done");
    for line in schedules {
        runner.check(&format!("put-schedule {line}"), "done");
    }
    runner
}

/// Runs a line that starts a job, and lets the job succeed.
#[track_caller]
fn succeed(runner: &mut Runner, line: &str) {
    runner.check(line, "created");
    let job = format!("job-{}", runner.state().last_job());
    runner.succeed(&job, 1);
}

/// Returns the second at which the known window of a time starts.
fn start(runner: &Runner, name: &str, seconds: u64) -> Option<u64> {
    let schedules = runner.state().schedules();
    let window = recent_window(schedules, schedules.get(name)?, seconds * 1_000)?;
    Some(window.previous_ms / 1_000)
}

fn problem(runner: &Runner, name: &str, seconds: u64) -> Option<RunProblem> {
    let schedule = runner.state().schedules().get(name).expect("it was put");
    let calendar = Periodic(10_000);
    let due = calendar.due(seconds * 1_000);
    check_run(runner.state(), schedule, "new", &calendar, due).err()
}

#[test]
fn time_that_has_appended_runs_again_only_once_for_each_dismissal() {
    let mut runner = cluster(&["a append={due} now=15"]);
    succeed(&mut runner, "run a 10 first");
    runner.check("run a 10 first", "job-1, known");
    runner.check("run a 10 second", "would add its rows again");
    runner.check("dismiss a", "done");
    runner.check("run a 10 second", "would add its rows again");

    runner.check("dismiss a due=10", "done");
    succeed(&mut runner, "run a 10 second");
    runner.check("run a 10 third", "would add its rows again");
}

#[test]
fn job_that_replaces_is_repeated_but_its_follower_appends_once() {
    let mut runner = cluster(&["a inputs=/{due}", "b after=a append={due}"]);
    succeed(&mut runner, "wake a 10");
    succeed(&mut runner, "wake b 10");
    succeed(&mut runner, "run a 10 again");
    runner.check("wake b 10", "done");
    assert_eq!(runner.state().last_job(), 3);
    assert_eq!(gaps(&runner, "b"), "");
}

#[test]
fn job_that_names_no_time_is_tried_twice_in_one_second() {
    let mut runner = cluster(&["a append=all"]);
    succeed(&mut runner, "try a 5 first");
    succeed(&mut runner, "try a 5 second");
}

#[test]
fn forgotten_time_is_refused_until_it_is_dismissed() {
    let mut runner = cluster(&["a append={due} now=9000"]);
    for number in 1..=OUTCOME_RANGES_MAX + 1 {
        succeed(&mut runner, &format!("run a {} k{number}", number * 20));
        runner.run(&format!("forget job-{number}"));
    }
    runner.check("run a 20 again", "cannot tell");
    runner.check("dismiss a due=20", "done");
    assert_eq!(
        start(&runner, "a", 20),
        None,
        "the cron line gives its window"
    );
    succeed(&mut runner, "run a 20 again");
    runner.check("run a 20 third", "would add its rows again");
}

#[test]
fn skipped_times_are_gaps_unless_the_next_run_covers_them() {
    for (job, expected, window_start) in [
        ("", "", 0),
        ("inputs=/{due}", "0-30", 30),
        ("append=day='{previous:%F}'", "0-30", 30),
        ("append=day<>'{previous:%F}'", "0-30", 30),
        ("append={due} inputs=/{previous:%F}.csv", "0-30", 30),
        ("append='{due}',day='{previous:%F}'", "0-30", 30),
        ("append={previous:%F} inputs=/{due:%F}.csv", "0-30", 30),
        ("append=at>'{previous}' inputs=/{due:%F}.csv", "", 0),
        ("append={previous:%F}..{due:%F}", "", 0),
        ("append=day>=date('{previous:%F}')", "", 0),
        ("inputs=/rates?since={previous}", "", 0),
    ] {
        let mut runner = cluster(&[&format!("a {job}")]);
        runner.check("wake a 45", "created");
        assert_eq!(gaps(&runner, "a"), expected, "{job}");
        assert_eq!(start(&runner, "a", 40), Some(window_start), "{job}");
    }
}

#[test]
fn pause_and_new_line_leave_gaps_that_repeats_close() {
    let mut runner = cluster(&["a append={previous:%F}"]);
    succeed(&mut runner, "wake a 10");
    runner.check("pause a", "done");
    succeed(&mut runner, "run a 40 by-hand");
    runner.check("resume a 45", "done");
    assert_eq!(gaps(&runner, "a"), "10-30");
    succeed(&mut runner, "wake a 50");
    assert_eq!(start(&runner, "a", 50), Some(40));

    runner.check(
        "put-schedule a append={previous:%F} every=100 now=65",
        "done",
    );
    assert_eq!(gaps(&runner, "a"), "10-30 50-60");
    succeed(&mut runner, "wake a 100");
    assert_eq!(start(&runner, "a", 100), Some(60));
    for seconds in [20, 30, 60] {
        succeed(&mut runner, &format!("run a {seconds} k{seconds}"));
    }
    assert_eq!(gaps(&runner, "a"), "");
}

#[test]
fn pause_before_the_first_run_is_covered_by_no_window() {
    let mut runner = cluster(&[&format!("a append={WINDOW}")]);
    runner.check("pause a", "done");
    runner.check("resume a 25", "done");
    assert_eq!(gaps(&runner, "a"), "0-20");
}

#[test]
fn follower_has_the_gaps_that_the_window_before_it_spans() {
    let (first, last) = (
        format!("a append={WINDOW}"),
        format!("c after=b append={WINDOW}"),
    );
    let mut runner = cluster(&[&first, "b after=a inputs=/{due}", &last]);
    for name in ["a", "b", "c"] {
        succeed(&mut runner, &format!("wake {name} 30"));
    }
    let starts = ["a", "b", "c"].map(|name| start(&runner, name, 30));
    assert_eq!(starts, [Some(0), Some(20), Some(20)]);
    assert_eq!(
        ["a", "b", "c"].map(|name| gaps(&runner, name)),
        ["", "0-20", "0-20!"]
    );

    assert_eq!(problem(&runner, "b", 10), None);
    succeed(&mut runner, "run b 10 k");
    succeed(&mut runner, "wake c 30");
    assert_eq!(gaps(&runner, "c"), "10-20!");
}

#[test]
fn follower_needs_attention_while_it_lacks_a_time() {
    let mut runner = cluster(&["a", "b after=a append={due}", "timeless after=a"]);
    for seconds in [10, 20, 30] {
        runner.check(&format!("wake a {seconds}"), "created");
        runner.check(&format!("cancel job-{}", seconds / 10), "ended");
    }
    succeed(&mut runner, "run b 20 alone");
    assert_eq!(gaps(&runner, "b"), "0-10! 20-30!");
    assert_eq!(gaps(&runner, "timeless"), "");
    let follower = runner.state().schedules().get("b").unwrap();
    assert!(view::needs_attention(runner.state(), follower, NOW));
    assert!(report(&runner, "b").gaps[0].reason.contains("`a`"));

    runner.check("dismiss a", "done");
    assert_eq!(gaps(&runner, "b"), "");
}

#[test]
fn follower_that_has_run_on_a_part_keeps_a_gap_until_it_runs_on_the_whole() {
    let mut runner = cluster(&[
        "a reducers=1",
        "b after=a append={due}",
        "c after=a inputs=/{due}",
    ]);
    runner.check("wake a 10", "job-1, created");
    leave_out_inputs(&mut runner, "job-1");
    succeed(&mut runner, "wake b 10");
    succeed(&mut runner, "wake c 10");
    runner.check("put-schedule a now=15", "done");
    succeed(&mut runner, "run a 10 whole");
    runner.check("wake b 15", "done");
    succeed(&mut runner, "wake c 15");
    assert_eq!(
        ["a", "b", "c"].map(|name| gaps(&runner, name)),
        ["", "0-10!", ""]
    );
}

#[test]
fn follower_keeps_its_gap_if_the_part_is_completed_while_it_runs() {
    let mut runner = cluster(&["a reducers=1", "b after=a append={due}"]);
    runner.check("wake a 10", "job-1, created");
    leave_out_inputs(&mut runner, "job-1");
    runner.check("put-schedule a now=15", "done");
    runner.check("run a 10 whole", "job-2, created");
    runner.check("wake b 15", "job-3, created");
    runner.succeed("job-2", 1);
    runner.succeed("job-3", 1);
    runner.check("wake b 15", "done");
    assert_eq!(["a", "b"].map(|name| gaps(&runner, name)), ["", "0-10!"]);
}

#[test]
fn times_since_a_backup_may_have_run() {
    let mut runner = cluster(&[&format!("a append={WINDOW}")]);
    succeed(&mut runner, "wake a 10");
    runner.run("now 15000");
    let last_entry = runner.state().applied_index();
    runner.check("begin-anew", "done");
    assert_eq!(runner.state().restored_index(), last_entry);
    runner.run("register alpha");
    runner.check("run a 20 k", "cannot tell");

    runner.check("resume a 35", "done");
    assert_eq!(gaps(&runner, "a"), "10-30!");
    runner.check("run a 20 k", "cannot tell");
    runner.check("dismiss a due=20", "done");
    runner.check("run a 20 k", "created");
}

#[test]
fn run_by_hand_overlaps_no_window_that_is_appended() {
    let mut runner = cluster(&["a now=25", &format!("b after=a append={WINDOW}")]);
    let appender = "b".to_owned();
    let covered = Some(RunProblem::CoveredByNext {
        appender: appender.clone(),
    });
    assert_eq!(
        [problem(&runner, "a", 20), problem(&runner, "a", 23)],
        [None, covered.clone()]
    );

    let overlaps = Some(RunProblem::Overlaps {
        appender,
        other_ms: 50_000,
    });
    runner.check("wake a 50", "job-1, created");
    assert_eq!(problem(&runner, "a", 30), overlaps, "it is running");
    runner.succeed("job-1", 1);
    assert_eq!(problem(&runner, "a", 30), overlaps, "it waits");
    succeed(&mut runner, "wake b 50");
    assert_eq!(problem(&runner, "a", 30), overlaps, "it was appended");
    assert_eq!(
        [problem(&runner, "a", 50), problem(&runner, "a", 60)],
        [None, covered]
    );
}

#[test]
fn time_off_the_line_is_the_due_time_that_has_the_same_job() {
    let mut runner = cluster(&["a append={due}"]);
    succeed(&mut runner, "run a 47 k");
    let schedule = runner.state().schedules().get("a").unwrap();
    let same = |seconds: u64, unit_ms: u64| {
        let fill = |due: Due| {
            let mut job = schedule.spec.job.clone();
            job.name = (due.at_ms / unit_ms).to_string();
            Some(job)
        };
        time_with_same_job(
            schedule,
            schedule,
            &Periodic(10_000),
            seconds * 1_000,
            &fill,
        )
    };
    let found = [30, 33, 40, 47].map(|seconds| same(seconds, 10_000));
    assert_eq!(found, [None, Some(30_000), Some(47_000), None]);
    assert_eq!([same(33, 1_000), same(33, 100_000)], [None, None]);
}

/// One time in every ten seconds, so many milliseconds after their start.
struct Shifted(u64);

impl Calendar for Shifted {
    fn after(&self, time_ms: u64) -> Option<u64> {
        Some(Periodic(10_000).after(time_ms.checked_sub(self.0)?)? + self.0)
    }

    fn before(&self, time_ms: u64) -> Option<u64> {
        Some(Periodic(10_000).before(time_ms.checked_sub(self.0)?)? + self.0)
    }
}

#[test]
fn moved_line_appends_each_period_once() {
    check_moves("a append={due}", "wake a 50");
    check_moves("a append={due} now=50", "run a 50 by-hand");
}

fn check_moves(put: &str, run: &str) {
    let mut runner = cluster(&[put]);
    succeed(&mut runner, run);
    let schedule = runner.state().schedules().get("a").expect("it was put");
    // The periods of the job begin five seconds before the former due times.
    let fill = |due: Due| {
        let mut job = schedule.spec.job.clone();
        job.name = ((due.at_ms + 5_000) / 10_000).to_string();
        Some(job)
    };
    for (shift_ms, now_ms, expected) in [
        (2_000, 51_000, Some(62_000)),
        (2_000, 53_000, None),
        (8_000, 57_000, None),
        (8_000, 59_000, Some(58_000)),
    ] {
        let (former, new) = (Shifted(0), Shifted(shift_ms));
        let advance = advance_for_put(Some((schedule, &former)), Some(&new), now_ms);
        let first_ms = first_time_after_move(schedule, schedule, &former, &new, &advance, &fill);
        assert_eq!(first_ms, expected, "{run}: {shift_ms} at {now_ms}");
    }
}

/// Two times in every ten seconds, so no two windows in a row have the same length.
struct Irregular;

impl Calendar for Irregular {
    fn after(&self, time_ms: u64) -> Option<u64> {
        let start_ms = time_ms / 10_000 * 10_000;
        Some(
            start_ms
                + if time_ms % 10_000 < 3_000 {
                    3_000
                } else {
                    10_000
                },
        )
    }

    fn before(&self, time_ms: u64) -> Option<u64> {
        let start_ms = time_ms.checked_sub(1)? / 10_000 * 10_000;
        Some(start_ms + if time_ms - start_ms > 3_000 { 3_000 } else { 0 })
    }
}

#[test]
fn any_number_of_skipped_times_takes_bounded_room() {
    let mut runner = cluster(&["a inputs=/{due}"]);
    let schedule = runner.state().schedules().get("a").unwrap();
    let windows = skip_passed(schedule, &Irregular, 1_000_000).skipped_windows;
    assert_eq!(windows.len(), OUTCOME_RANGES_MAX);
    let count: u64 = windows.iter().map(|range| range.joined.unwrap_or(1)).sum();
    assert_eq!(count, 199);

    let counted = SKIPPED_COUNTED_MAX * 10;
    runner.check("wake a 9000005", "created");
    assert_eq!(gaps(&runner, "a"), format!("0-{counted} {counted}-8999990"));
}

#[test]
fn log_has_the_gaps_only_from_level_7_on() {
    let mut runner = Runner::with_worker();
    for line in ["raise-level 6", "put-schedule a inputs=/{due}"] {
        runner.check(line, "done");
    }
    succeed(&mut runner, "wake a 30");
    runner.check("raise-level 7", "done");
    succeed(&mut runner, "wake a 60");
    assert_eq!(gaps(&runner, "a"), "30-50");

    let mut replayed = State::new();
    for (bytes, index) in runner.entries.iter().zip(1..) {
        vivat_core::apply(&mut replayed, index, &encoding::decode(bytes).unwrap());
    }
    assert_eq!(replayed, *runner.state());
}

#[test]
fn follower_runs_by_hand_on_no_part_of_a_window_that_has_failed_before_it() {
    let mut runner = cluster(&["a", &format!("b after=a append={WINDOW}")]);
    runner.check("wake a 50", "job-1, created");
    runner.run("cancel job-1");

    let overlaps = RunProblem::Overlaps {
        appender: "b".to_owned(),
        other_ms: 50_000,
    };
    assert_eq!(problem(&runner, "b", 30), Some(overlaps));
}

#[test]
fn follower_of_single_periods_takes_no_longer_window_from_the_schedule_before_it() {
    let mut runner = cluster(&[&format!("a append={WINDOW}"), "b after=a inputs=/{due}"]);
    runner.check("wake a 50", "job-1, created");

    assert_eq!(start(&runner, "a", 50), Some(0));
    assert_eq!(
        start(&runner, "b", 50),
        None,
        "the cron line gives its window"
    );
}

#[test]
fn late_resume_does_not_go_back_to_a_time_that_has_run_by_hand() {
    let mut runner = cluster(&[&format!("a append={WINDOW}")]);
    runner.check("pause a", "done");
    succeed(&mut runner, "run a 20 by-hand");

    runner.check("resume a 15", "changed");
    runner.check("resume a 25", "done");
}
