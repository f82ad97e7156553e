//! Tests what the set of granted attempts guarantees.

use super::slots::STUCK_AFTER;
use super::spare::SPARE_TIME;
use super::*;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use vivat_engine::CancelFlag;
use vivat_shared::attempt::{Broadcast, CombinedFiles, InputFile, InputOrigin, SplitRange};
use vivat_shared::ids::{ClusterId, Epoch, WorkerEpoch, WorkerId};
use vivat_shared::job::{JobSpec, OutputLocation, StepSpec, Visibility};
use vivat_shared::limits::prefetch_max;

fn id(text: &str) -> AttemptId {
    text.parse().unwrap()
}

fn spec() -> JobSpec {
    let output = OutputLocation::Directory {
        path: "/out".to_owned(),
        display: "out".to_owned(),
        visibility: Visibility::Everyone,
    };
    JobSpec::new(Vec::new(), Vec::new(), output)
}

fn input_file() -> InputFile {
    InputFile {
        header: Vec::new(),
        path: "/a".to_owned(),
        display: "a".to_owned(),
        bytes: 1,
        origin: InputOrigin::FileSystem { modified_ns: 0 },
        sample: None,
    }
}

fn grant(text: &str) -> Arc<Grant> {
    let attempt = id(text);
    let split = SplitRange {
        file: 0,
        offset: 0,
        bytes: 1,
    };
    let work = match attempt.task.kind {
        vivat_shared::ids::TaskKind::Reduce => Work::Reduce {
            maps: 1,
            output: None,
            broadcast: Broadcast::None,
        },
        vivat_shared::ids::TaskKind::Map => Work::Map {
            file: input_file(),
            combined: CombinedFiles::default(),
            split,
            splits: 1,
            blocks: Vec::new(),
            blocks_start: 0,
            broadcast: Broadcast::None,
        },
        vivat_shared::ids::TaskKind::Plan
        | vivat_shared::ids::TaskKind::Close
        | vivat_shared::ids::TaskKind::Commit
        | vivat_shared::ids::TaskKind::Notify => Work::Plan {
            datasets: Vec::new(),
            previous: None,
            may_combine: false,
            may_split_dialects: true,
            may_cut_anywhere: true,
            slots: 0,
        },
    };
    Arc::new(Grant {
        retries: 0,
        owner: None,
        is_for_admin: false,
        short: None,
        began_in_spare: false.into(),
        awaits_input: false.into(),
        attempt,
        side_datasets: Arc::default(),
        tickets: Arc::default(),
        work,
        spec: Arc::new(spec()),
        worker: WorkerEpoch {
            worker: WorkerId(1),
            epoch: Epoch(1),
        },
        cluster: ClusterId(1),
        waited: Duration::ZERO,
        leader_waits: Default::default(),
        requests: Arc::default(),
        progress: Arc::default(),
        activity: Arc::default(),
        status: Arc::default(),
        log_end: Arc::default(),
        read_ahead: Default::default(),
        input: Default::default(),
        details: Default::default(),
        report: Default::default(),
        cancel: CancelFlag::default(),
        stopped: CancellationToken::new(),
    })
}

fn maps(numbers: std::ops::Range<u32>) -> Vec<Arc<Grant>> {
    numbers
        .map(|index| grant(&format!("job-1.0.0.map-{index}.1")))
        .collect()
}

#[test]
fn log_of_an_attempt_is_found_only_while_it_runs() {
    let mut held = Held::new(1);
    held.take_in(maps(0..1));
    let block = running_log_block("job-1.0.0.map-0.1".parse().unwrap());
    assert!(held.log_end(block).is_none());
    let taken = held.next(SlotKind::Task).unwrap();
    taken.grant.log_end.push(b"one\ntwo\n");
    assert_eq!(held.log_end(block).unwrap().get(100), b"one\ntwo\n");
    assert_eq!(held.log_end(block).unwrap().get(5), b"two\n");
    held.finish(&taken, Outcome::Committed);
    assert!(held.log_end(block).is_none());
}

#[test]
fn each_slot_expects_another_of_the_waiting_attempts() {
    let mut held = Held::new(3);
    held.take_in(maps(0..5));
    for expected in [Some(3), Some(4), None] {
        held.next(SlotKind::Task).unwrap();
        let upcoming = held.upcoming().map(|grant| grant.attempt.task.index);
        assert_eq!(upcoming, expected);
    }
}

#[test]
fn attempt_that_is_granted_again_runs_once() {
    let mut held = Held::new(2);
    held.take_in(maps(0..1));
    held.take_in(maps(0..1));
    let taken = held.next(SlotKind::Task).unwrap();
    held.take_in(maps(0..1));
    assert!(held.next(SlotKind::Task).is_none());
    held.finish(&taken, Outcome::Committed);
    held.take_in(maps(0..1));
    assert!(held.next(SlotKind::Task).is_none());
    assert_eq!(held.ids(), [taken.grant.attempt]);
}

#[test]
fn report_is_kept_until_a_leader_has_answered_it() {
    let mut held = Held::new(1);
    held.take_in(maps(0..1));
    let taken = held.next(SlotKind::Task).unwrap();
    assert!(held.finish(&taken, Outcome::Killed));
    let attempt = taken.grant.attempt;
    for _ in 0..2 {
        assert_eq!(held.reports(10), [(attempt, Outcome::Killed)]);
        assert_eq!(held.ids(), [attempt]);
    }
    held.reported(&HashSet::from([attempt]));
    assert!(held.reports(10).is_empty() && held.is_empty());
}

#[test]
fn kill_order_for_a_finished_attempt_leaves_it_to_its_report() {
    let mut held = Held::new(1);
    held.take_in(maps(0..1));
    let taken = held.next(SlotKind::Task).unwrap();
    held.finish(&taken, Outcome::Committed);
    held.kill(&[taken.grant.attempt]);
    assert_eq!(held.reports(10).len(), 1);
}

#[test]
fn killed_attempt_is_stopped_and_its_outcome_unwanted() {
    let mut held = Held::new(1);
    held.take_in(maps(0..2));
    let taken = held.next(SlotKind::Task).unwrap();
    held.kill(&[id("job-1.0.0.map-0.1"), id("job-1.0.0.map-1.1")]);
    assert!(taken.grant.cancel.is_cancelled());
    assert!(held.ids().is_empty());
    assert_eq!(held.busy_jobs(), HashSet::from([JobId(1)]));
    assert!(!held.finish(&taken, Outcome::Committed));
    assert!(held.is_empty() && held.reports(10).is_empty());
}

#[test]
fn only_what_has_not_started_is_handed_back() {
    let mut held = Held::new(1);
    held.take_in(maps(0..2));
    let taken = held.next(SlotKind::Task).unwrap();
    held.hand_back(&[id("job-1.0.0.map-0.1"), id("job-1.0.0.map-1.1")]);
    assert!(!taken.grant.cancel.is_cancelled());
    assert_eq!(
        held.reports(10),
        [(id("job-1.0.0.map-1.1"), Outcome::HandedBack)]
    );
    assert!(held.next(SlotKind::Task).is_none());
}

#[test]
fn new_registration_ends_everything_of_the_old_one() {
    let mut held = Held::new(2);
    held.take_in(maps(0..4));
    let first = held.next(SlotKind::Task).unwrap();
    let second = held.next(SlotKind::Task).unwrap();
    held.finish(&first, Outcome::Committed);
    held.forget_all();
    assert!(held.ids().is_empty() && held.reports(10).is_empty());
    assert!(held.next(SlotKind::Task).is_none());
    assert!(second.grant.cancel.is_cancelled());
    assert!(!held.finish(&second, Outcome::Committed));
    assert!(held.room().want >= 2 && held.room().control_free);
}

#[test]
fn reduce_occupies_a_slot_only_once_it_has_its_segments() {
    let mut held = Held::new(1);
    let reduce = grant("job-1.0.0.reduce-0.1");
    assert_eq!(held.take_in(vec![reduce.clone()]).len(), 1);
    assert!(held.next(SlotKind::Task).is_none());
    held.fetched(reduce.attempt, Fetched::none_of(0));
    let taken = held.next(SlotKind::Task).unwrap();
    assert!(held.fetch_again(&taken));
    // Its slot is free for the map that must run again.
    held.take_in(maps(0..1));
    assert!(held.next(SlotKind::Task).is_some());
}

#[test]
fn only_a_few_slow_plans_leave_the_control_slot() {
    let mut held = Held::new(1);
    let mut plans = Vec::new();
    for job in 1..=slots::SLOW_PLANS_MAX + 1 {
        held.take_in(vec![grant(&format!("job-{job}.0.0.plan-0.1"))]);
        let plan = held.next(SlotKind::Control).unwrap();
        assert!(!held.reclaim_control(plan.began));
        let has_left = held.reclaim_control(plan.began + slots::SLOW_PLAN_TIME);
        assert_eq!(has_left, job <= slots::SLOW_PLANS_MAX);
        assert_eq!(held.room().control_free, has_left);
        plans.push(plan);
    }
    held.finish(&plans[0], Outcome::Killed);
    assert!(!held.room().control_free, "the last one still has it");
}

#[test]
fn control_work_never_waits_behind_tasks() {
    let mut held = Held::new(1);
    held.take_in(maps(0..3));
    held.next(SlotKind::Task).unwrap();
    assert!(held.room().control_free);
    held.take_in(vec![grant("job-2.0.0.plan-0.1")]);
    assert!(!held.room().control_free);
    let taken = held.next(SlotKind::Control).unwrap();
    assert!(!held.room().control_free);
    held.finish(&taken, Outcome::Committed);
    assert!(held.room().control_free);
}

#[test]
fn work_for_two_seconds_is_wanted_within_the_bounds() {
    let mut held = Held::new(2);
    assert_eq!(held.room().want, 2, "nothing is measured: one per slot");
    held.measure(Duration::from_secs(60));
    assert_eq!(held.room().want, 2);
    let mut held = Held::new(2);
    held.measure(Duration::from_millis(200));
    assert_eq!(held.room().want, 20);
    held.take_in(maps(0..5));
    assert_eq!(held.room().want, 15);
    for (slots, want) in [(1, 1_024), (4, 1_024), (8, 2_048)] {
        let mut held = Held::new(slots);
        held.measure(Duration::from_micros(10));
        assert_eq!(held.room().want, want);
    }
}

#[test]
fn short_attempts_are_asked_for_when_half_of_what_is_ahead_is_left() {
    let mut held = Held::new(1);
    held.measure(Duration::from_micros(100));
    let ahead = prefetch_max(1);
    assert_eq!(held.room().want, ahead);
    held.take_in(maps(0..ahead));
    for _ in 1..ahead / 2 {
        let taken = held.next(SlotKind::Task).unwrap();
        assert_eq!(held.room().want, 0);
        held.finish(&taken, Outcome::Killed);
    }
    held.next(SlotKind::Task).unwrap();
    assert_eq!(held.room().want, ahead / 2);
}

#[test]
fn longer_attempts_are_asked_for_one_by_one_so_that_an_election_is_bridged() {
    let mut held = Held::new(1);
    held.measure(Duration::from_millis(30));
    // Enough for two seconds.
    held.take_in(maps(0..66));
    held.next(SlotKind::Task).unwrap();
    assert_eq!(held.room().want, 1);
}

#[test]
fn reports_of_short_attempts_wait_only_while_there_is_more_to_run() {
    let mut held = Held::new(1);
    held.measure(Duration::from_micros(100));
    held.take_in(maps(0..2));
    let first = held.next(SlotKind::Task).unwrap();
    held.finish(&first, Outcome::HandedBack);
    assert!(held.gathers());
    let last = held.next(SlotKind::Task).unwrap();
    assert!(!held.gathers(), "nothing else is there to run");
    held.finish(&last, Outcome::HandedBack);
    assert!(!held.gathers());
}

#[test]
fn reports_wait_neither_behind_a_plan_nor_for_long_attempts() {
    let mut held = Held::new(1);
    held.take_in(maps(0..3));
    let first = held.next(SlotKind::Task).unwrap();
    held.finish(&first, Outcome::HandedBack);
    assert!(!held.gathers(), "nothing is measured");
    held.measure(Duration::from_micros(100));
    assert!(held.gathers());
    held.take_in(vec![grant("job-2.0.0.plan-0.1")]);
    let plan = held.next(SlotKind::Control).unwrap();
    held.finish(&plan, Outcome::HandedBack);
    assert!(!held.gathers(), "a job waits for its plan");
}

#[test]
fn idle_slot_asks_for_work_however_many_reduces_are_fetching() {
    let mut held = Held::new(1);
    let reduces = (0..50).map(|index| grant(&format!("job-1.0.0.reduce-{index}.1")));
    held.take_in(reduces.collect());
    assert_eq!(held.room().want, 1);
    held.take_in(maps(0..1));
    assert_eq!(held.room().want, 0);
}

#[test]
fn pull_that_asked_for_nothing_is_outgrown_by_any_room() {
    let room = |want, control_free| Room {
        want,
        control_free,
        ..Room::default()
    };
    assert!(room(0, true).is_outgrown_by(room(1, true), 1));
    assert!(room(1, false).is_outgrown_by(room(1, true), 1));
    assert!(!room(1, true).is_outgrown_by(room(2, true), 1));
    assert!(!room(1, true).is_outgrown_by(room(0, false), 1));
    assert!(room(1, true).is_outgrown_by(room(9, true), 1));
    assert!(!room(32, true).is_outgrown_by(room(63, true), 1));
    assert!(room(32, true).is_outgrown_by(room(64, true), 1));
}

#[test]
fn closed_set_takes_nothing_and_hands_back_what_waits() {
    let mut held = Held::new(1);
    held.take_in(maps(0..2));
    held.next(SlotKind::Task).unwrap();
    held.close();
    assert_eq!(held.room().want, 0);
    assert_eq!(held.reports(10).len(), 1);
}

#[test]
fn slot_whose_code_does_not_stop_is_replaced_once_and_not_counted_twice() {
    let mut held = Held::new(1);
    held.take_in(vec![grant("job-1.0.0.map-0.1")]);
    let hung = held.next(SlotKind::Task).unwrap();
    held.kill(&[hung.grant.attempt]);
    let now = Instant::now();
    assert!(held.give_up_stuck(now).is_empty(), "it may stop yet");
    let later = now + STUCK_AFTER;
    assert_eq!(held.give_up_stuck(later), [SlotKind::Task]);
    assert!(held.give_up_stuck(later).is_empty());

    held.take_in(vec![grant("job-2.0.0.map-0.1")]);
    let next = held.next(SlotKind::Task).unwrap();
    // The code stops after all, while the replacement slot works.
    assert!(!held.finish(&hung, Outcome::Killed));
    assert!(held.is_replaced(hung.grant.attempt));
    assert_eq!(held.in_slots.len(), 1, "the only slot is taken");
    assert!(held.finish(&next, Outcome::Committed));
    assert!(!held.is_replaced(next.grant.attempt));
}

#[test]
fn refused_grant_counts_as_held_until_its_report_is_answered() {
    let mut held = Held::new(1);
    let attempt = id("job-1.0.0.map-0.1");
    held.refuse(attempt, Outcome::HandedBack, None);
    held.refuse(attempt, Outcome::HandedBack, None);
    assert_eq!(held.ids(), [attempt]);
    assert_eq!(held.reports(9), [(attempt, Outcome::HandedBack)]);
    assert!(!held.is_empty());
    assert!(held.reported(&HashSet::from([attempt])).is_empty());
    assert!(held.is_empty() && held.reports(9).is_empty());
}

/// Returns a worker whose only slot runs a long job, and that holds a map of each short job.
fn busy_with(short: &[ShortWork]) -> (Held, StartedAttempt) {
    let mut held = Held::new(1);
    held.spare.is_enabled = true;
    held.take_in(maps(0..2));
    for (job, work) in (2..).zip(short) {
        let mut grant = grant(&format!("job-{job}.0.0.map-0.1"));
        let changed = Arc::get_mut(&mut grant).unwrap();
        changed.short = Some(*work);
        Arc::make_mut(&mut changed.spec).steps = vec![StepSpec::once("exec", 1)];
        held.take_in(vec![grant]);
    }
    assert!(held.next(SlotKind::Spare).is_none(), "a slot is idle");
    let long = held.next(SlotKind::Task).unwrap();
    (held, long)
}

#[test]
fn attempt_that_outstays_the_spare_slot_is_stopped_for_the_next() {
    let (mut held, _) = busy_with(&[ShortWork::Repeatable; 2]);
    let first = held.next(SlotKind::Spare).unwrap();
    assert!(!held.reclaim_spare(first.began) && !first.grant.cancel.is_cancelled());
    assert!(!held.reclaim_spare(first.began + SPARE_TIME) && first.grant.cancel.is_cancelled());
    assert_eq!(held.reports(9), [(first.grant.attempt, Outcome::Killed)]);
    assert!(held.next(SlotKind::Spare).is_none() && !held.room().spare_free);

    held.finish(&first, Outcome::Killed);
    let second = held.next(SlotKind::Spare).unwrap();
    held.finish(&second, Outcome::Committed);
    assert!(held.next(SlotKind::Spare).is_none() && held.room().spare_free);
}

#[test]
fn command_that_outstays_the_spare_slot_runs_on_and_takes_the_next_free_slot() {
    let (mut held, long) = busy_with(&[ShortWork::Unrepeatable; 2]);
    let first = held.next(SlotKind::Spare).unwrap();
    assert!(held.reclaim_spare(first.began + SPARE_TIME) && !first.grant.cancel.is_cancelled());
    assert!(!held.room().spare_takes_commands && held.room().spare_free);
    assert!(held.next(SlotKind::Spare).is_none());

    held.finish(&long, Outcome::Committed);
    assert!(held.next(SlotKind::Task).is_none());
    assert!(held.next(SlotKind::Spare).is_some());
    assert!(held.finish(&first, Outcome::Committed));
    assert!(held.next(SlotKind::Task).is_some());
}

#[test]
fn abandoned_attempt_is_reported_at_once_and_its_late_thread_changes_nothing() {
    let mut held = Held::new(1);
    held.take_in(maps(0..1));
    let stuck = held.next(SlotKind::Task).unwrap();
    let attempt = stuck.grant.attempt;
    held.abandon(&[attempt]);
    assert!(stuck.grant.cancel.is_cancelled() && !stuck.grant.progress.pass_recall());
    let reason = held.run_report(attempt).kill_reason;
    assert_eq!(reason, Some(KillReason::Stalled));

    let later = Instant::now() + STUCK_AFTER;
    assert_eq!(held.give_up_stuck(later), [SlotKind::Task]);
    assert_eq!(held.threads_stuck(later), 1);
    held.take_in(maps(0..3));
    assert_ne!(held.next(SlotKind::Task).unwrap().grant.attempt, attempt);

    assert!(!held.finish(&stuck, Outcome::Committed));
    held.forget_replaced(attempt);
    assert_eq!(held.reports(9), [(attempt, Outcome::Killed)]);
    assert_eq!(held.threads_stuck(later), 0);
    assert!(held.next(SlotKind::Task).is_none(), "the slot is in use");
}

#[test]
fn abandoning_hands_back_what_has_not_started_and_spares_what_is_past_recall() {
    let mut held = Held::new(1);
    held.take_in(maps(0..1));
    let running = held.next(SlotKind::Task).unwrap();
    assert!(running.grant.progress.pass_recall());
    let waiting = ["map-1", "reduce-0", "plan-0"].map(|task| format!("job-1.0.0.{task}.1"));
    held.take_in(waiting.iter().map(|attempt| grant(attempt)).collect());
    assert_eq!(held.peek(SlotKind::Control), Some(id(&waiting[2])));

    held.abandon(&held.ids());
    let outcomes = held.reports(9).into_iter().map(|(_, outcome)| outcome);
    assert_eq!(outcomes.collect::<Vec<_>>(), vec![Outcome::HandedBack; 3]);
    assert_eq!(held.peek(SlotKind::Control), None);
    assert!(!running.grant.cancel.is_cancelled());
    assert!(held.finish(&running, Outcome::Committed));
}

type Change = fn(&mut Held, &Arc<Grant>, &mut Option<StartedAttempt>);

/// Everything that can happen to an attempt.
const CHANGES: [Change; 10] = [
    |held, grant, _| drop(held.take_in(vec![grant.clone()])),
    |held, grant, _| held.fetched(grant.attempt, Fetched::none_of(0)),
    |held, grant, taken| *taken = held.next(SlotKind::from_attempt(grant.attempt)),
    |held, _, taken| {
        if let Some(taken) = taken.take() {
            held.finish(&taken, Outcome::Committed);
        }
    },
    |held, _, taken| {
        if let Some(taken) = taken.take() {
            held.fetch_again(&taken);
        }
    },
    |held, grant, _| held.fail_fetching(grant.attempt, Outcome::Killed),
    |held, grant, _| held.kill(&[grant.attempt]),
    |held, grant, _| held.hand_back(&[grant.attempt]),
    |held, grant, _| drop(held.reported(&HashSet::from([grant.attempt]))),
    |held, _, _| held.forget_all(),
];
/// How many changes follow one another. This is enough for a reduce that fetches twice.
const CHANGES_IN_A_ROW: u32 = 4;

#[test]
fn counts_of_what_waits_are_right_after_changes_in_any_order() {
    for name in ["map", "reduce", "plan"] {
        let grant = grant(&format!("job-1.0.0.{name}-0.1"));
        for order in 0..CHANGES.len().pow(CHANGES_IN_A_ROW) {
            let (mut held, mut taken, mut rest) = (Held::new(1), None, order);
            held.take_in(vec![grant.clone()]);
            for _ in 0..CHANGES_IN_A_ROW {
                CHANGES[rest % CHANGES.len()](&mut held, &grant, &mut taken);
                rest /= CHANGES.len();
                let mut counted = Waits::default();
                for (attempt, entry) in &held.entries {
                    counted.add(*attempt, &entry.phase);
                }
                assert_eq!(held.waits, counted, "{name}, order {order}");
            }
        }
    }
}
