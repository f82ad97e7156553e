//! Tests of sessions without a runtime or a state. Time is an argument.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use vivat_core::command::Grant;
use vivat_core::{AttemptLiveness, Demand};
use vivat_shared::ids::{AttemptId, Epoch, JobId, RoundId, TaskId, TaskKind};
use vivat_shared::ids::{WorkerEpoch, WorkerId};

use super::{Delivery, LeasesLeft, Progress, PullEnd, Sessions};

const LEASE: Duration = Duration::from_secs(10);

fn worker(epoch: u64) -> WorkerEpoch {
    WorkerEpoch {
        worker: WorkerId(1),
        epoch: Epoch(epoch),
    }
}

fn task(kind: TaskKind, index: u32) -> TaskId {
    let round = RoundId {
        job: JobId(1),
        step: 0,
        round: 0,
    };
    TaskId { round, kind, index }
}

fn attempt(index: u32) -> AttemptId {
    AttemptId {
        task: task(TaskKind::Map, index),
        number: 1,
    }
}

fn sessions(now: Instant) -> Sessions {
    let mut sessions = Sessions::new(LEASE, 0);
    sessions.begin(worker(1), now);
    sessions
}

fn killing(attempt: AttemptId) -> Delivery {
    Delivery {
        kill: vec![attempt],
        ..Delivery::default()
    }
}

#[test]
fn slots_of_proposed_grants_are_not_free_until_the_proposal_is_answered() {
    let mut sessions = sessions(Instant::now());
    let _pull = sessions.wait(worker(1), Vec::new(), 3, true).unwrap();
    let grants = [
        Grant {
            task: task(TaskKind::Map, 0),
            worker: worker(1),
            backup: false,
        },
        Grant {
            task: task(TaskKind::Plan, 0),
            worker: worker(1),
            backup: false,
        },
    ];
    sessions.granting(&grants);
    let seen = sessions.liveness().workers[&WorkerId(1)];
    assert_eq!((seen.want, seen.control_free), (2, false));
    // A newer pull of the same worker does not make the room free either.
    let _pull = sessions.wait(worker(1), Vec::new(), 3, true).unwrap();
    let seen = sessions.liveness().workers[&WorkerId(1)];
    assert_eq!((seen.want, seen.control_free), (2, false));
    sessions.granted(&grants);
    let seen = sessions.liveness().workers[&WorkerId(1)];
    assert_eq!((seen.want, seen.control_free), (3, true));
}

#[test]
fn abandoned_pull_offers_no_free_slots() {
    let mut sessions = sessions(Instant::now());
    let pull = sessions.wait(worker(1), Vec::new(), 3, true).unwrap();
    drop(pull);
    let seen = sessions.liveness().workers[&WorkerId(1)];
    assert_eq!((seen.want, seen.control_free), (0, false));
}

#[test]
fn free_slots_count_only_for_tasks_of_their_kind() {
    let mut sessions = sessions(Instant::now());
    let (control, work) = (
        Demand {
            control: true,
            ..Demand::default()
        },
        Demand {
            work: true,
            ..Demand::default()
        },
    );
    let _pull = sessions.wait(worker(1), Vec::new(), 0, true).unwrap();
    assert!(sessions.have_room(control) && !sessions.have_room(work));
    let waiting = sessions.with_free_control(1).workers;
    assert!(waiting.keys().eq([&worker(1).worker]));
    let _pull = sessions.wait(worker(1), Vec::new(), 1, false).unwrap();
    assert!(sessions.have_room(work) && !sessions.have_room(control));
    assert!(sessions.with_free_control(1).workers.is_empty());
    assert!(!sessions.have_room(Demand::default()));
}

#[test]
fn answer_made_for_an_older_pull_does_not_reach_the_newer() {
    let mut sessions = sessions(Instant::now());
    let (old, mut older) = sessions.wait(worker(1), Vec::new(), 1, true).unwrap();
    let (new, mut newer) = sessions.wait(worker(1), Vec::new(), 1, true).unwrap();
    assert_matches!(older.try_recv(), Ok(PullEnd::Superseded));
    sessions.deliver(worker(1), old, killing(attempt(0)));
    assert!(newer.try_recv().is_err());
    sessions.deliver(worker(1), new, killing(attempt(0)));
    assert_matches!(newer.try_recv(), Ok(PullEnd::Delivered(_)));
}

#[test]
fn pull_is_answered_with_the_orders_that_wait_and_not_without_any() {
    let mut sessions = sessions(Instant::now());
    let (number, mut end) = sessions.wait(worker(1), Vec::new(), 1, true).unwrap();
    sessions.deliver(worker(1), number, Delivery::default());
    assert!(end.try_recv().is_err());
    sessions.order_kill(worker(1), attempt(7));
    sessions.deliver(worker(1), number, Delivery::default());
    let Ok(PullEnd::Delivered(delivery)) = end.try_recv() else {
        panic!("not answered");
    };
    assert_eq!(*delivery, killing(attempt(7)));
}

#[test]
fn expired_worker_is_returned_once_unless_its_expiry_fails() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    let later = now + LEASE;
    assert_eq!(sessions.take_expired(later - Duration::from_millis(1)), []);
    assert_eq!(sessions.take_expired(later), [worker(1)]);
    assert_eq!(sessions.take_expired(later), []);
    assert!(sessions.liveness().workers.is_empty());
    sessions.retry_expiry(worker(1));
    assert_eq!(sessions.take_expired(later), [worker(1)]);
}

#[test]
fn last_of_many_workers_that_connect_to_a_new_leader_is_not_declared_lost() {
    let now = Instant::now();
    let mut sessions = Sessions::new(LEASE, 0);
    let live: Vec<WorkerEpoch> = (1..=10_000)
        .map(|number| WorkerEpoch {
            worker: WorkerId(number),
            epoch: Epoch(1),
        })
        .collect();
    sessions.begin_all(&live, now);
    let (last, others) = live.split_last().unwrap();
    // A thousand connect in a second.
    for (second, arriving) in (1..).zip(others.chunks(1_000)) {
        let now = now + Duration::from_secs(second);
        assert!(arriving.iter().all(|worker| sessions.hear(*worker, now)));
        assert_eq!(sessions.take_expired(now), []);
    }
    assert!(sessions.hear(*last, now + Duration::from_secs(11)));
    assert_eq!(sessions.take_expired(now + Duration::from_secs(11)), []);
}

#[test]
fn long_lease_of_an_idle_worker_ends_when_it_is_sent_attempts() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    assert!(sessions.believe_until(worker(1), now + 9 * LEASE));
    assert_eq!(sessions.take_expired(now + 2 * LEASE), []);
    sessions.expect_word(worker(1), now + 2 * LEASE);
    let lease_end = now + 3 * LEASE;
    let before = lease_end - Duration::from_millis(1);
    assert_eq!(sessions.take_expired(before), []);
    assert_eq!(sessions.take_expired(lease_end), [worker(1)]);
}

#[test]
fn heartbeat_sent_before_new_attempts_arrived_does_not_extend_the_lease() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    sessions.expect_word(worker(1), now);
    assert!(sessions.hear(worker(1), now));
    assert!(!sessions.believe_until(worker(1), now + 9 * LEASE));
    assert_eq!(sessions.take_expired(now + LEASE), [worker(1)]);
    sessions.supersede(worker(1));
    assert!(sessions.believe_until(worker(1), now + 9 * LEASE));
}

#[test]
fn silent_worker_expires_at_the_first_check_after_its_lease() {
    let (began, tick) = (Instant::now(), Duration::from_millis(100));
    let mut sessions = sessions(began);
    let silent = WorkerEpoch {
        worker: WorkerId(2),
        epoch: Epoch(2),
    };
    sessions.begin(silent, began + 3 * tick);
    let mut named = Vec::new();
    for look in 1..=150 {
        let now = began + look * tick;
        assert!(sessions.hear(worker(1), now));
        let expired = sessions.take_expired(now).into_iter();
        named.extend(expired.map(|worker| (look, worker)));
    }
    assert_eq!(named, [(103, silent)]);
}

// L5: a leader with an unstable quorum may close and open many times in one term.
#[test]
fn leader_that_keeps_closing_and_opening_expires_a_silent_worker_all_the_same() {
    let open_for = Duration::from_secs(1);
    let mut now = Instant::now();
    let mut left = LeasesLeft::new();
    for opening in 1..=LEASE.as_secs() {
        let mut sessions = sessions(now);
        sessions.resume_leases(&left, now);
        now += open_for;
        let expired = sessions.take_expired(now);
        let due = opening == LEASE.as_secs();
        assert_eq!(!expired.is_empty(), due, "opening {opening}");
        left = sessions.leases_left();
        // The leader stays closed for a long time, in which it got no messages from workers.
        now += LEASE;
    }
}

#[test]
fn heartbeat_renews_the_whole_lease_although_the_leader_closes_and_opens() {
    let now = Instant::now();
    let mut former = sessions(now);
    assert_eq!(former.take_expired(now + LEASE / 2), []);
    assert!(former.hear(worker(1), now + LEASE / 2));
    assert_eq!(former.take_expired(now + LEASE / 2), []);
    let later = now + 3 * LEASE;
    let mut sessions = sessions(later);
    sessions.resume_leases(&former.leases_left(), later);
    assert_eq!(
        sessions.take_expired(later + LEASE - Duration::from_millis(1)),
        []
    );
    assert_eq!(sessions.take_expired(later + LEASE), [worker(1)]);
}

#[test]
fn heartbeat_never_shortens_an_extended_lease() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    sessions.extend_leases(LEASE);
    assert!(sessions.hear(worker(1), now));
    assert_eq!(sessions.take_expired(now + LEASE), []);
    assert_eq!(sessions.take_expired(now + LEASE + LEASE), [worker(1)]);
}

#[test]
fn old_epoch_can_neither_renew_its_lease_nor_pull() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    let (_, mut end) = sessions.wait(worker(1), Vec::new(), 1, true).unwrap();
    sessions.begin(worker(2), now);
    assert_matches!(end.try_recv(), Ok(PullEnd::StaleEpoch));
    assert!(!sessions.hear(worker(1), now));
    assert!(sessions.wait(worker(1), Vec::new(), 1, true).is_none());
    // The expiry of the old epoch arrives late and must not end the new session.
    sessions.finish(worker(1));
    assert!(sessions.hear(worker(2), now));
}

#[test]
fn reported_attempts_are_not_taken_back() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    let held = [attempt(0), attempt(1), attempt(2)];
    sessions.note_held(worker(1), &held);
    sessions.note_reported(worker(1), &held[..1]);
    let holders = sessions.holders(now);
    assert_eq!(holders.len(), 1);
    assert_eq!(holders[0].not_started, held[1..]);
}

#[test]
fn workers_are_silent_from_the_opening_until_one_sends_a_heartbeat() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    let silence = Duration::from_secs(5);
    assert!(!sessions.is_silent(now, silence));
    assert!(sessions.is_silent(now + silence, silence));
    sessions.hear(worker(1), now + silence);
    assert!(!sessions.is_silent(now + silence, silence));
    assert!(!Sessions::new(LEASE, 0).is_silent(now + silence, silence));
}

#[test]
fn worker_whose_expiry_was_skipped_is_told_that_its_epoch_is_over() {
    let now = Instant::now();
    let mut sessions = sessions(now);
    let other = WorkerEpoch {
        worker: WorkerId(2),
        epoch: Epoch(2),
    };
    let (_, mut answer) = sessions.wait(worker(1), Vec::new(), 1, true).unwrap();
    assert_eq!(sessions.workers(), [worker(1)]);
    sessions.refresh(&[other], &[worker(1)], now);
    assert_matches!(answer.try_recv(), Ok(PullEnd::StaleEpoch));
    assert!(!sessions.hear(worker(1), now) && sessions.hear(other, now));
}

#[test]
fn sum_of_huge_progress_does_not_overflow() {
    let mut sessions = sessions(Instant::now());
    let progress = Progress {
        bytes_done: u64::MAX,
        counts: Default::default(),
        status: "counting".to_owned(),
    };
    let told = [(attempt(0), progress.clone()), (attempt(1), progress)];
    sessions.note_progress(worker(1), &told.into(), 0);
    assert_eq!(sessions.running_bytes(JobId(1)), u64::MAX);
    let statuses_of_job = sessions.statuses(JobId(1));
    let statuses_of_job: Vec<_> = statuses_of_job
        .iter()
        .map(|it| (it.attempt, it.text.as_str()))
        .collect();
    assert_eq!(
        statuses_of_job,
        [(attempt(0), "counting"), (attempt(1), "counting")]
    );
    assert!(sessions.statuses(JobId(2)).is_empty());
    sessions.note_reported(worker(1), &[attempt(0)]);
    assert_eq!(sessions.statuses(JobId(1)).len(), 1);
}

#[test]
fn running_attempts_are_those_of_workers_that_hold_attempts_of_the_job() {
    let mut sessions = sessions(Instant::now());
    sessions.note_held(worker(1), &[attempt(0), attempt(1)]);
    let told = BTreeMap::from([(attempt(1), Progress::default())]);
    sessions.note_progress(worker(1), &told, 0);
    let beside = |job| sessions.running_beside(&BTreeSet::from([JobId(job)]));
    assert_eq!(beside(1), BTreeSet::from([attempt(1)]));
    assert_eq!(beside(2), BTreeSet::new());
}

#[test]
fn progress_counts_from_the_first_heartbeat_and_its_age_from_the_last_new_byte() {
    let mut sessions = Sessions::new(LEASE, 7);
    sessions.begin(worker(1), Instant::now());
    let beat = |sessions: &mut Sessions, bytes_done, age_ms| {
        let progress = Progress {
            bytes_done,
            ..Progress::default()
        };
        let told = BTreeMap::from([(attempt(0), progress)]);
        sessions.note_progress(worker(1), &told, age_ms);
    };
    beat(&mut sessions, 10, 1_000);
    beat(&mut sessions, 30, 2_000);
    beat(&mut sessions, 30, 3_000);
    let seen = sessions.liveness_of_attempts();
    assert_eq!(seen.since_age_ms, 7);
    let expected = AttemptLiveness {
        since_age_ms: 1_000,
        bytes_at_first: 10,
        bytes: 30,
        moved_age_ms: 2_000,
    };
    assert_eq!(seen.attempts, BTreeMap::from([(attempt(0), expected)]));
    // The attempt is reported or no longer in a slot, so there is nothing to compare.
    sessions.note_reported(worker(1), &[attempt(0)]);
    assert!(sessions.liveness_of_attempts().attempts.is_empty());
}

#[test]
fn reduces_of_a_round_count_as_reported_until_their_proposal_is_answered() {
    let mut sessions = sessions(Instant::now());
    let [first, second] = [0, 1].map(|index| task(TaskKind::Reduce, index));
    let mut of_another_job = first;
    of_another_job.round.job = JobId(2);
    sessions.reporting(&[first, of_another_job]);
    assert_eq!(sessions.reporting(&[second]), [first, second].into());
    sessions.reported(&[first]);
    assert_eq!(sessions.reporting(&[second]), [second].into());
}
