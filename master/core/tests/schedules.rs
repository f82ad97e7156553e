//! The rules of schedules (S25). `script/schedules.rs` explains the lines.

use vivat_core::limits::OWNER_SCHEDULES_MAX;
use vivat_core::schedules::{ClusterTime, check_run_now, recent_window};
use vivat_core::view::{self, ScheduleCounts};
use vivat_shared::caller::Caller;
use vivat_shared::details::ScheduledRun;
use vivat_shared::ids::{DatasetId, JobId};

use crate::script::Runner;

fn at(seconds: u64) -> ClusterTime {
    ClusterTime {
        earliest_ms: seconds * 1_000,
        latest_ms: seconds * 1_000,
    }
}

fn counts(runner: &Runner, seconds: u64) -> ScheduleCounts {
    view::schedule_counts(runner.state(), Some(at(seconds)))
}

/// Returns the due time and the state of each listed run.
fn runs(runner: &Runner, name: &str) -> String {
    let schedule = runner.state().schedules().get(name).expect("it was put");
    view::schedule(runner.state(), schedule, at(0))
        .runs
        .iter()
        .map(|run| format!("{} {}", run.due_ms / 1_000, run.state))
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn due_time_runs_once_and_in_order_whatever_leaders_propose() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a all", "done");
    runner.check("fire a 20", "just changed");
    runner.check("wake a 35", "job-1, created");
    assert_eq!(runner.state().schedules().next_wake_ms(), None);
    runner.check("fire a 20", "just changed");
    runner.succeed("job-1", 1);
    runner.check("forget job-1", "done");
    runner.check("open 2", "done");
    runner.check("fire a 10", "just changed");

    // A new job keeps the times that wait, and new times cannot go back.
    runner.check("put-schedule a all now=35 priority=1", "done");
    runner.check("fire a 20 revision=1", "just changed");
    runner.check("put-schedule a zone=other now=0 late", "just changed");
    runner.check("wake a 35", "job-2, created");
    assert_eq!(runs(&runner, "a"), "10 succeeded, 20 queued");
}

#[test]
fn only_the_last_missed_time_runs_however_many_there_are() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a", "done");
    runner.check("wake a 40", "job-1, created");
    assert_eq!(counts(&runner, 40).runs.skipped, 3);
    runner.succeed("job-1", 1);
    runner.check("wake a 9000005", "job-2, created");
    assert_eq!(
        runs(&runner, "a"),
        "30 skipped, 40 succeeded, 8999990 skipped, 9000000 queued"
    );
    assert_eq!(counts(&runner, 50).overdue, 1, "the clocks were set back");
}

#[test]
fn follower_runs_once_for_each_success_also_after_a_retry() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a", "done");
    runner.check("put-schedule b after=a", "done");
    runner.check("put-schedule a after=b", "wait for itself");
    runner.check("put-schedule c after=d", "no such schedule");
    runner.check("remove-schedule a", "`b` runs after it");
    runner.check("wake a 10", "job-1, created");
    runner.check("cancel job-1", "ended");
    runner.check("fire b 10", "just changed");
    runner.check("wake a 20", "job-2, created");
    runner.check("retry k job-1", "runs never overlap");
    runner.succeed("job-2", 1);
    runner.check("retry k job-1", "job-1 changed");
    runner.check("fire a 30", "just changed");
    runner.succeed("job-1", 1);

    runner.check("wake b 0", "job-3, created");
    runner.succeed("job-3", 1);
    runner.check("wake b 0", "job-4, created");
    runner.succeed("job-4", 1);
    runner.check("fire b 10", "just changed");
    assert_eq!(runs(&runner, "b"), "20 succeeded, 10 succeeded");
}

#[test]
fn refused_run_notifies_and_the_next_one_starts_with_the_rights_of_the_owner() {
    let mut runner = Runner::with_worker();
    runner.check(
        "put-schedule a inputs=vivat://in notify=http://hook by=client/submit/ann",
        "done",
    );
    runner.check("wake a 10", "job-1 ended");
    runner.check("assign worker-1 job-1.0.0.notify-0", "granted to");
    runner.check("work job-1.0.0.notify-0.1", "refused");
    runner.check("retry k job-1", "nothing of it is left");
    runner.check("open-dataset k in by=client/submit/bob", "dataset-1");
    runner.check("append dataset-1 0 10:1", "dataset-1");
    runner.check("seal dataset-1 1 10", "dataset-1");
    runner.run("now 60000");
    runner.check("wake a 20", "job-2 ended");
    runner.check(
        "run a 20 k by=client/admin/root",
        "`in` belongs to somebody else",
    );
    assert_eq!(runs(&runner, "a"), "10 refused, 20 refused");
    assert_eq!(counts(&runner, 20).refused, 1);
}

#[test]
fn job_that_holds_up_a_run_notifies_once_and_again_at_its_end() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a notify=http://hook", "done");
    runner.check("wake a 10", "job-1, created");
    assert_eq!(counts(&runner, 79).overdue, 0);
    assert_eq!(counts(&runner, 80).overdue, 1);
    assert_eq!(runner.state().schedules().next_wake_ms(), Some(80_000));
    runner.check("wake a 80", "done");
    assert_eq!(runner.state().schedules().next_wake_ms(), None);
    runner.check("assign worker-1 job-1.0.0.notify-0", "granted to");
    runner.check("work job-1.0.0.notify-0.1", "overdue");
    runner.check("cancel job-1", "job-1.0.0.notify-0.1");
    runner.check("assign worker-1 job-1.0.0.notify-1", "granted to");
}

#[test]
fn restore_pauses_and_resume_skips_what_has_passed() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a all", "done");
    runner.check("put-schedule b after=a", "done");
    runner.check("wake a 10", "job-1, created");
    runner.succeed("job-1", 1);
    runner.check("begin-anew", "done");
    assert_eq!(runner.state().schedules().next_wake_ms(), None);
    runner.check("fire a 20", "just changed");
    runner.check("resume a 45", "done");
    runner.check("resume a 55", "done");
    runner.check("resume b 45", "done");
    runner.check("wake a 55", "created");
    assert_eq!(runs(&runner, "a"), "10 succeeded, 40 skipped, 50 queued");
    assert_eq!(runs(&runner, "b"), "10 skipped");
}

#[test]
fn schedule_belongs_to_its_owner_and_pauses_when_that_is_revoked() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a by=client/submit/ann", "done");
    for line in [
        "put-schedule a",
        "put-schedule b after=a",
        "pause a",
        "resume a 0",
        "run a 0 k",
        "remove-schedule a",
    ] {
        runner.check(&format!("{line} by=client/submit/bob"), "somebody else");
    }
    runner.check("put-schedule a by=client/admin/root", "somebody else");
    runner.check(
        "put-schedule b after=a by=client/admin/root",
        "`a` belongs to ann",
    );
    for (who, sees) in [
        ("submit/ann", true),
        ("submit/bob", false),
        ("admin/root", true),
    ] {
        let caller = Caller::Known(format!("client/{who}").parse().unwrap());
        let schedules = runner.state().schedules();
        assert_eq!(schedules.get_for(&caller, "a").is_ok(), sees, "{who}");
        assert_eq!(schedules.list_for(&caller, "").count(), usize::from(sees));
    }

    // A schedule belongs to a member, not to one of its keys.
    runner.check("revoke-key client/ann lost", "done");
    assert_eq!(counts(&runner, 0).paused, 0);
    runner.check("shut-out client/ann", "done");
    runner.check("fire a 10", "just changed");
    runner.check("resume a 10", "was revoked");
    runner.check("run a 10 k", "was revoked");
    runner.check("let-in client/ann", "done");
    runner.check("resume a 10 by=client/submit/ann", "done");
    runner.check("wake a 20", "job-1, created");
    let job = runner.state().job(JobId(1)).unwrap();
    assert_eq!(job.owner, Some("ann".parse().unwrap()));
}

#[test]
fn run_by_hand_uses_up_no_time_and_overlaps_none_even_of_a_new_schedule() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a", "done");
    runner.check("run a 5 k", "job-1, created");
    runner.check("run a 6 k", "job-1, known");
    runner.check("run a 6 other", "runs never overlap");
    runner.check("remove-schedule a", "done");
    runner.check("put-schedule a", "done");
    runner.check("fire a 10", "just changed");
    runner.succeed("job-1", 1);
    runner.check("fire a 10", "job-2, created");
}

#[test]
fn upload_stays_until_its_schedule_and_its_last_run_are_gone() {
    let mut runner = Runner::with_worker();
    runner.check("open-dataset k side", "dataset-1");
    runner.check("append dataset-1 0 10:1", "dataset-1");
    runner.check("seal dataset-1 1 10", "dataset-1");
    runner.check("mark-upload dataset-1", "done");
    runner.check("put-schedule a inputs=vivat://side", "done");
    runner.check("put-schedule a inputs=vivat://side priority=1", "done");
    runner.check("wake a 10", "job-1, created");
    runner.succeed("job-1", 1);
    runner.check("remove-dataset side", "its runs read `side`");
    assert_eq!(vivat_core::temporary::unclaimed(runner.state()).count(), 0);
    runner.check("wake a 20", "job-2, created");
    runner.check("remove-schedule a", "done");
    assert!(!runner.state().is_gone(DatasetId(1)));
    runner.succeed("job-2", 1);
    assert!(runner.state().is_gone(DatasetId(1)));
}

#[test]
fn owner_at_the_quota_can_replace_but_not_add() {
    let mut runner = Runner::with_worker();
    for number in 0..OWNER_SCHEDULES_MAX {
        runner.run(&format!("put-schedule s{number} by=client/submit/ann"));
    }
    runner.check("put-schedule more by=client/submit/ann", "limit reached");
    runner.check("put-schedule s7 by=client/submit/ann", "done");
    runner.check("put-schedule more by=client/submit/bob", "done");
    runner.check("remove-schedule s7", "done");
    runner.check("put-schedule other by=client/submit/ann", "done");
}

/// Lets a schedule run at a due time. Returns the start of the window that a repetition gets, too.
fn run_window(runner: &mut Runner, name: &str, seconds: u64) -> u64 {
    let output = runner.run(&format!("wake {name} {seconds}"));
    let job = output
        .split([' ', ','])
        .find(|word| word.starts_with("job-"));
    runner.succeed(job.expect("a run is due"), 1);
    let schedules = runner.state().schedules();
    let schedule = schedules.get(name).expect("it was put");
    let window = recent_window(schedules, schedule, seconds * 1_000).expect("it has run");
    window.previous_ms / 1_000
}

#[test]
fn each_window_starts_where_the_one_before_has_ended() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a now=15", "done");
    runner.check("put-schedule b after=a", "done");
    assert_eq!(run_window(&mut runner, "a", 30), 10, "20 was missed");
    assert_eq!(run_window(&mut runner, "b", 30), 10);
    runner.check("run a 35 k", "job-3, created");
    runner.succeed("job-3", 1);
    assert_eq!(run_window(&mut runner, "a", 70), 30, "an outage");
    runner.check("put-schedule a every=100 now=85", "done");
    assert_eq!(run_window(&mut runner, "a", 100), 70, "a slower line");
    runner.check("put-schedule a now=155", "done");
    assert_eq!(run_window(&mut runner, "a", 160), 100, "a faster line");
    runner.check("pause a", "done");
    runner.check("resume a 195", "done");
    assert_eq!(run_window(&mut runner, "a", 200), 160, "a pause");

    runner.check("pause a", "done");
    runner.check("begin-anew", "done");
    runner.run("register alpha");
    runner.check("resume a 295", "done");
    assert_eq!(run_window(&mut runner, "a", 300), 290, "a restore");
}

#[test]
fn run_for_now_is_refused_if_it_would_append_a_window_twice() {
    let mut runner = Runner::with_worker();
    for (line, is_refused) in [
        ("a append={previous}", true),
        ("a append=all inputs=/{previous:%F}", true),
        ("a append={due}", false),
        ("a inputs=/{previous}", false),
        ("b after=a", false),
        ("c after=b append={previous}", true),
    ] {
        runner.check(&format!("put-schedule {line}"), "done");
        let schedules = runner.state().schedules();
        let checked = check_run_now(schedules, schedules.get("a").unwrap());
        assert_eq!(checked.is_err(), is_refused, "{line}");
    }
}

#[test]
fn new_line_keeps_the_waiting_times_only_if_it_has_the_same() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a all", "done");
    runner.check("put-schedule a all zone=UTC now=35", "done");
    runner.check("wake a 35", "job-1, created");
    runner.check("put-schedule a all every=5 now=35", "done");
    assert_eq!(runs(&runner, "a"), "10 queued, 30 skipped");
}

#[test]
fn schedule_from_a_clock_that_was_ahead_is_overdue_until_it_is_put_again() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a now=9000", "done");
    assert_eq!(counts(&runner, 9000).overdue, 0);
    assert_eq!(counts(&runner, 5).overdue, 1);
    runner.check("put-schedule a now=5", "done");
    assert_eq!(counts(&runner, 5).overdue, 0);
    assert_eq!(run_window(&mut runner, "a", 10), 0);
    runner.check("put-schedule a now=5 late", "done");
    assert_eq!(runner.state().schedules().next_wake_ms(), Some(20_000));
}

#[test]
fn failed_run_notifies_with_its_schedule() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule nightly attempts=1 notify=http://hook", "done");
    runner.check("wake nightly 10", "job-1, created");
    runner.check("assign worker-1 job-1.0.0.plan-0", "granted");
    runner.check("failed worker-1 job-1.0.0.plan-0.1 program", "job-1 ended");
    runner.check("assign worker-1 job-1.0.0.notify-0", "granted to");
    runner.check("work job-1.0.0.notify-0.1", "no luck");
    let attempt = "job-1.0.0.notify-0.1".parse().unwrap();
    let assignment = vivat_core::assignment(runner.state(), attempt).unwrap();
    let run = assignment.details.get::<ScheduledRun>().unwrap();
    assert_eq!((run.schedule.as_str(), run.due_ms), ("nightly", 10_000));
    assert_eq!(counts(&runner, 10).failed, 1);
}

#[test]
fn run_that_leaves_out_inputs_has_failed_but_is_followed() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a reducers=1 notify=http://hook", "done");
    runner.check("put-schedule b after=a", "done");
    runner.check("wake a 10", "job-1, created");
    runner.run("assign worker-1 job-1.0.0.plan-0");
    runner.run("planned worker-1 job-1.0.0.plan-0.1");
    runner.run("assign worker-1 job-1.0.0.reduce-0");
    runner.run("reduced worker-1 job-1.0.0.reduce-0.1 left-out=2");
    runner.run("assign worker-1 job-1.0.0.commit-0");
    runner.check("committed worker-1 job-1.0.0.commit-0.1", "job-1 ended");
    assert_eq!(runs(&runner, "a"), "10 failed");
    runner.check("assign worker-1 job-1.0.0.notify-0", "granted to");
    runner.check("work job-1.0.0.notify-0.1", "left out 2 of its inputs");
    assert_eq!(counts(&runner, 10).failed, 1);
    runner.check("wake b 10", "job-2, created");
}

#[test]
fn refusals_in_a_row_make_one_job_a_minute() {
    let mut runner = Runner::with_worker();
    runner.check("put-schedule a inputs=vivat://in", "done");
    runner.check("wake a 10", "job-1 ended");
    runner.run("now 59999");
    runner.check("wake a 20", "done");
    runner.run("now 60000");
    runner.check("wake a 30", "job-2 ended");
    assert_eq!(runs(&runner, "a"), "10 refused, 20 refused, 30 refused");

    runner.check("put-schedule a", "done");
    run_window(&mut runner, "a", 40);
    runner.check("put-schedule a inputs=vivat://in", "done");
    runner.check("wake a 50", "job-4 ended");
}

#[test]
fn schedules_need_level_5() {
    let mut runner = Runner::default();
    runner.check("open 1", "done");
    runner.check("raise-level 4", "done");
    runner.check("put-schedule a", "vivat 0.6.0 or later");
}

#[test]
fn minority_of_clocks_cannot_move_the_time_ahead() {
    let earliest = |clocks: &[u64], voters| {
        ClusterTime::from_clocks(clocks.to_vec(), voters).map(|time| time.earliest_ms)
    };
    assert_eq!(earliest(&[900, 10, 11], 3), Some(11));
    assert_eq!(earliest(&[0, 10, 11], 3), Some(10));
    assert_eq!(earliest(&[900, 10], 3), Some(10));
    assert_eq!(earliest(&[900, 10], 2), Some(10));
    assert_eq!(earliest(&[900, 900, 10], 5), Some(10));
    assert_eq!(earliest(&[900], 3), None);
}
