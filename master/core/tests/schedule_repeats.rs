//! Gaps of schedules, and repeats that append nothing twice (S28).

use std::assert_matches;

use vivat_core::LivenessView;
use vivat_core::blocked_runs::Waits;
use vivat_core::command::{Command, ScheduleCommand};
use vivat_core::duties::{Retention, forgettable};
use vivat_core::limits::{BLOCKED_AFTER_MS, QUEUED_RUNS_MAX};
use vivat_core::schedules::{ClusterTime, Syntax, meant_time, recent_window, run_remarks};
use vivat_core::view;
use vivat_shared::details::ScheduleAlert;
use vivat_shared::ids::JobId;
use vivat_shared::schedule::ScheduleReport;

use crate::script::Runner;

pub const NOW: ClusterTime = ClusterTime {
    earliest_ms: 0,
    latest_ms: 0,
};

fn cluster(schedules: &[&str]) -> Runner {
    let mut runner = Runner::with_worker();
    runner.check("raise-level 6", "done");
    for line in schedules {
        runner.check(&format!("put-schedule {line}"), "done");
    }
    runner
}

pub fn report(runner: &Runner, name: &str) -> ScheduleReport {
    let schedule = runner.state().schedules().get(name).expect("it was put");
    view::schedule(runner.state(), schedule, NOW)
}

/// Returns the window of each gap, in seconds, with a `!` if it cannot be repeated.
pub fn gaps(runner: &Runner, name: &str) -> String {
    let gaps = report(runner, name).gaps.into_iter().map(|gap| {
        let mark = if gap.refusal.is_some() { "!" } else { "" };
        format!(
            "{}-{}{mark}",
            gap.window_start_ms / 1_000,
            gap.last_ms / 1_000
        )
    });
    Vec::from_iter(gaps).join(" ")
}

/// Runs a job with one partition until its commit is granted.
fn begin_commit(runner: &mut Runner, job: &str, number: u16, reduced: &str) {
    runner.run(&format!("assign worker-1 {job}.0.0.plan-0"));
    runner.check(
        &format!("planned worker-1 {job}.0.0.plan-0.{number}"),
        "accepted",
    );
    runner.run(&format!("assign worker-1 {job}.0.0.reduce-0"));
    runner.check(
        &format!("reduced worker-1 {job}.0.0.reduce-0.{number} {reduced}"),
        "accepted",
    );
    runner.check(&format!("assign worker-1 {job}.0.0.commit-0"), "granted");
}

/// Ends a job whose commit is lost with its worker.
fn lose_commit(runner: &mut Runner, job: &str) {
    begin_commit(runner, job, 1, "");
    runner.run("expire worker-1");
    runner.check(&format!("cancel {job}"), "ended");
    runner.run("register alpha");
}

pub fn leave_out_inputs(runner: &mut Runner, job: &str) {
    begin_commit(runner, job, 1, "left-out=2");
    runner.check(&format!("committed worker-1 {job}.0.0.commit-0.1"), "ended");
}

fn kept_jobs(runner: &Runner) -> Vec<u64> {
    let retention = Retention {
        jobs: 0,
        ..Retention::default()
    };
    let forgotten = forgettable(runner.state(), retention, 0);
    let jobs = runner.state().jobs().map(|job| job.id);
    jobs.filter(|job| !forgotten.contains(job))
        .map(|job| job.0)
        .collect()
}

#[test]
fn repeat_continues_the_job_that_may_have_committed() {
    let mut runner = cluster(&["a append={previous} reducers=1"]);
    runner.check("wake a 10", "job-1, created");
    lose_commit(&mut runner, "job-1");
    assert!(
        report(&runner, "a").runs[0]
            .reason
            .contains("may still be visible")
    );
    runner.check("wake a 20", "job-2, created");
    runner.check("cancel job-2", "ended");
    assert_eq!(gaps(&runner, "a"), "0-10 10-20");
    assert_eq!(kept_jobs(&runner), [1]);

    runner.check("put-schedule a append={previous}+1 now=25", "done");
    runner.check("run a 10 k", "job-1, known");
    runner.check("run a 10 k", "job-1, known");
    assert_eq!(runner.state().job(JobId(1)).unwrap().retries, 1);
    runner.check("cancel job-1", "ended");
    runner.check("run a 10 again", "job-1, known");
    runner.check("cancel job-1", "ended");

    runner.check("forget job-1", "done");
    runner.check("run a 10 late", "cannot tell");
    assert_eq!(gaps(&runner, "a"), "0-10! 10-20");
    runner.check("dismiss a due=10", "done");
    runner.check("run a 10 late", "job-3, created");
}

#[test]
fn advice_that_is_followed_twice_appends_once_but_level_6_repeats_a_whole_success() {
    let mut runner = cluster(&["a append={previous}"]);
    runner.check("wake a 10", "job-1, created");
    runner.check("cancel job-1", "ended");
    runner.check("run a 10 k", "job-2, created");
    runner.succeed("job-2", 1);
    assert_eq!(gaps(&runner, "a"), "");
    runner.check("run a 10 again", "would add its rows again");
    runner.check("retry k job-1", "would add its rows again");

    runner.check("wake a 20", "job-3, created");
    runner.succeed("job-3", 1);
    runner.check("run a 20 whole", "job-4, created");
}

#[test]
fn repeat_spares_each_follower_that_has_appended() {
    let mut runner = cluster(&["a reducers=1", "b after=a", "c after=b append={due}"]);
    runner.check("wake a 10", "job-1, created");
    leave_out_inputs(&mut runner, "job-1");
    for (name, job) in [("b", "job-2"), ("c", "job-3")] {
        runner.check(&format!("wake {name} 10"), job);
        runner.succeed(job, 1);
    }
    assert_eq!(kept_jobs(&runner), [1], "the message of `a` names it");

    let first = runner.state().schedules().get("a").unwrap();
    let remarks = run_remarks(runner.state(), first, 10_000);
    assert_matches!(&remarks[..], [only] if only.starts_with("`c` will not run"));
    runner.check("run a 10 k", "job-4, created");
    leave_out_inputs(&mut runner, "job-4");
    runner.check("wake b 10", "job-5, created");
    runner.succeed("job-5", 1);
    runner.check("wake c 10", "done");
    assert_eq!(runner.state().last_job(), 5);
    assert!(
        report(&runner, "c").runs[1]
            .reason
            .contains("has already succeeded")
    );
}

#[test]
fn run_that_has_appended_some_inputs_is_not_repeated() {
    let mut runner = cluster(&["a append={due} reducers=1"]);
    runner.check("wake a 10", "job-1, created");
    leave_out_inputs(&mut runner, "job-1");
    runner.check("run a 10 k", "would add them again");
    assert_eq!(gaps(&runner, "a"), "0-10!");
}

#[test]
fn gap_outlasts_the_listed_runs_and_keeps_its_windows() {
    let mut runner = cluster(&["a inputs=/{due}", "timeless"]);
    for (job, seconds) in (1..).zip([10, 20, 30, 70]) {
        runner.check(&format!("wake a {seconds}"), "created");
        runner.check(&format!("cancel job-{job}"), "ended");
    }
    for job in 5..30 {
        runner.check(&format!("wake a {}", job * 10 + 30), "created");
        runner.succeed(&format!("job-{job}"), 1);
    }
    assert_eq!(gaps(&runner, "a"), "0-30 30-70");
    let schedules = runner.state().schedules();
    let window = recent_window(schedules, schedules.get("a").unwrap(), 70_000);
    assert_eq!(window.map(|due| due.previous_ms), Some(30_000));

    runner.check("run a 20 k", "job-30, created");
    runner.succeed("job-30", 1);
    runner.check("dismiss a due=70", "done");
    assert_eq!(gaps(&runner, "a"), "0-10 20-30");
    runner.check("wake timeless 10", "job-31, created");
    runner.check("cancel job-31", "ended");
    assert_eq!(
        view::schedule_counts(runner.state(), Some(NOW)).gap_times,
        2
    );
    runner.check("dismiss a", "done");
    assert_eq!(gaps(&runner, "a"), "");
}

#[test]
fn failed_run_for_now_is_no_gap_but_that_of_a_skipped_time_stays_one() {
    let mut runner = cluster(&["a inputs=/{due}"]);
    runner.check("try a 5 k", "job-1, created");
    runner.check("cancel job-1", "ended");
    assert_eq!(gaps(&runner, "a"), "");
    runner.check("run a 10 skipped", "job-2, created");
    runner.check("cancel job-2", "ended");
    runner.check("wake a 20", "job-3, created");
    runner.succeed("job-3", 1);
    assert_eq!(gaps(&runner, "a"), "0-10");
}

#[test]
fn failure_is_a_gap_if_only_a_follower_names_a_time() {
    let mut runner = cluster(&["a", "b after=a", "c after=b append={previous}"]);
    for (job, seconds) in [("job-1", 10), ("job-2", 20)] {
        runner.check(&format!("wake a {seconds}"), job);
        runner.check(&format!("cancel {job}"), "ended");
    }
    assert_eq!(gaps(&runner, "a"), "0-20");
    runner.check("pause a", "done");
    assert!(report(&runner, "a").covers_skipped);
}

#[test]
fn repeat_for_a_failed_follower_spares_its_sibling_and_a_dismissed_one() {
    let mut runner = cluster(&["a", "b after=a append={due}", "c after=a append={due}"]);
    for (name, job) in [("a", "job-1"), ("b", "job-2")] {
        runner.check(&format!("wake {name} 10"), job);
        runner.succeed(job, 1);
    }
    runner.check("wake c 10", "job-3, created");
    runner.check("cancel job-3", "ended");
    runner.check("dismiss c", "done");
    runner.check("run a 10 k", "job-4, created");
    runner.succeed("job-4", 1);
    runner.check("wake b 10", "done");
    runner.check("wake c 10", "done");
    assert_eq!(runner.state().last_job(), 4);
}

#[test]
fn time_within_a_gap_is_taken_for_a_mistake_and_a_follower_skips_no_time_silently() {
    let mut runner = cluster(&["a inputs=/{due}", "b after=a append={due}"]);
    for (job, seconds) in [("job-1", 10), ("job-2", 20)] {
        runner.check(&format!("wake a {seconds}"), job);
        runner.check(&format!("cancel {job}"), "ended");
    }
    let first = runner.state().schedules().get("a").unwrap();
    let meant = [7, 10, 13, 20, 21].map(|at| meant_time(runner.state(), first, at * 1_000));
    assert_eq!(meant, [Some(10_000), None, Some(20_000), None, None]);

    runner.check("pause b", "done");
    runner.check("run a 20 k", "job-3, created");
    runner.succeed("job-3", 1);
    runner.check("resume b 25", "done");
    assert_eq!(gaps(&runner, "b"), "0-10! 10-20");
}

#[test]
fn time_that_waits_in_a_follower_becomes_a_gap_if_a_put_drops_it() {
    let mut runner = cluster(&["a", "b after=a append={due}", "c"]);
    runner.check("wake a 10", "job-1, created");
    runner.succeed("job-1", 1);
    runner.check("put-schedule b after=c append={due} now=15", "done");
    assert_eq!(gaps(&runner, "b"), "0-10");
}

#[test]
fn time_that_finds_no_room_in_a_follower_becomes_a_gap() {
    let mut runner = cluster(&["a", "b after=a append={due}"]);
    for number in 1..=QUEUED_RUNS_MAX + 2 {
        let job = format!("job-{number}");
        runner.check(&format!("wake a {}", number * 10), &job);
        runner.succeed(&job, 1);
        runner.run(&format!("forget {job}"));
    }
    assert_eq!(gaps(&runner, "b"), "0-20");
}

#[test]
fn gaps_of_a_backup_may_have_been_repeated_since() {
    let mut runner = cluster(&[
        "a inputs=/{due}",
        "b after=a append={due}",
        "c append={due}",
    ]);
    for (name, job) in [("a", "job-1"), ("c", "job-2")] {
        runner.check(&format!("wake {name} 10"), job);
        runner.check(&format!("cancel {job}"), "ended");
    }
    runner.run("now 15000");
    runner.check("begin-anew", "done");
    assert!(report(&runner, "a").is_stopped);
    runner.check("run c 10 k", "cannot tell");

    runner.run("register alpha");
    runner.check("resume b 15", "done");
    runner.check("run a 10 k", "created");
    let job = format!("job-{}", runner.state().last_job());
    runner.succeed(&job, 1);
    runner.check("wake b 15", "done");
    assert_eq!(gaps(&runner, "b"), "0-10!");
}

#[test]
fn failures_under_release_0_6_become_gaps_and_its_syntax_stays_until_a_put() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a append=${due} reducers=1", "done");
    runner.check("wake a 10", "job-1, created");
    lose_commit(&mut runner, "job-1");
    runner.check("wake a 20", "job-2, created");
    runner.check("cancel job-2", "ended");
    runner.check("forget job-2", "done");
    runner.check("dismiss a", "vivat 0.7.0 or later");
    assert_eq!(gaps(&runner, "a"), "");

    runner.check("raise-level 6", "done");
    assert_eq!(gaps(&runner, "a"), "0-10 10-20!");
    runner.check("run a 10 k", "job-1, known");
    let syntax = |runner: &Runner| runner.state().schedules().get("a").unwrap().syntax();
    assert_eq!(syntax(&runner), Syntax::V0_6);
    runner.check("put-schedule a append=${due} now=25", "done");
    assert_eq!(syntax(&runner), Syntax::V0_7);
}

#[test]
fn run_waits_for_a_store_that_has_answered_an_earlier_one() {
    let mut runner = cluster(&["a attempts=1"]);
    let miss_store = |runner: &mut Runner, job: &str| {
        runner.run(&format!("assign worker-1 {job}.0.0.plan-0"));
        runner.run(&format!(
            "failed worker-1 {job}.0.0.plan-0.1 out-of-reach away=maybe"
        ))
    };
    runner.check("wake a 10", "job-1, created");
    assert!(miss_store(&mut runner, "job-1").contains("job-1 ended"));
    runner.check("wake a 20", "job-2, created");
    runner.run("assign worker-1 job-2.0.0.plan-0");
    runner.check("planned worker-1 job-2.0.0.plan-0.1 answered", "accepted");
    runner.check("cancel job-2", "ended");

    runner.check("wake a 30", "job-3, created");
    assert!(!miss_store(&mut runner, "job-3").contains("job-3 ended"));
    runner.check("submit typed attempts=1", "job-4, created");
    assert!(miss_store(&mut runner, "job-4").contains("job-4 ended"));
}

fn alert(runner: &mut Runner, job: &str) -> String {
    runner.check(&format!("assign worker-1 {job}.0.0.notify-0"), "granted to");
    let attempt = format!("{job}.0.0.notify-0.1")
        .parse()
        .expect("it is an id");
    let assignment = vivat_core::assignment(runner.state(), attempt).expect("it is granted");
    let alert = assignment.details.get::<ScheduleAlert>();
    alert.map(|alert| alert.state).unwrap_or_default()
}

#[test]
fn pause_by_the_cluster_notifies_and_needs_attention_until_a_person_accepts_it() {
    let mut runner = cluster(&[
        "a notify=http://hook by=client/submit/ann",
        "b notify=http://hook",
    ]);
    runner.check("pause b", "done");
    runner.check("shut-out client/ann", "job-1 ended");
    runner.check("shut-out client/ann", "done");
    assert_eq!(runner.state().last_job(), 1);
    assert_eq!(alert(&mut runner, "job-1"), "paused");
    assert!(report(&runner, "a").is_stopped && !report(&runner, "b").is_stopped);
    assert!(report(&runner, "a").runs.is_empty());
    runner.check("pause a", "done");
    assert_eq!(view::schedule_counts(runner.state(), Some(NOW)).stopped, 0);
}

#[test]
fn run_is_blocked_after_a_quarter_of_an_hour_without_workers() {
    let mut runner = cluster(&["a notify=http://hook"]);
    assert!(!Waits::are_possible(runner.state()));
    runner.check("wake a 10", "job-1, created");
    let (mut waits, nobody) = (Waits::default(), LivenessView::default());
    for age_ms in [5, BLOCKED_AFTER_MS] {
        assert_eq!(waits.update(runner.state(), &nobody, age_ms), []);
    }
    let commands = waits.update(runner.state(), &nobody, BLOCKED_AFTER_MS + 5);
    assert_matches!(
        &commands[..],
        [Command::Schedule {
            command: ScheduleCommand::NoteBlocked { reason: Some(reason), .. },
            ..
        }] if reason.contains("start a worker")
    );

    runner.check("note-blocked a job-1 reason=alone", "job-2 ended");
    assert_eq!(report(&runner, "a").blocked_by.as_deref(), Some("alone"));
    assert_eq!(alert(&mut runner, "job-2"), "blocked");
    assert_eq!(
        waits.update(runner.state(), &nobody, 2 * BLOCKED_AFTER_MS),
        []
    );
    let everybody = LivenessView::from_registered(runner.state());
    assert_eq!(
        waits
            .update(runner.state(), &everybody, 2 * BLOCKED_AFTER_MS)
            .len(),
        1
    );
    runner.check("cancel job-1", "ended");
    assert_eq!(report(&runner, "a").blocked_by, None);
}
