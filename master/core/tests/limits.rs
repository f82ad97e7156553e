//! Tests of limits that need more submissions than a script can hold.

use std::assert_matches;

use vivat_core::command::{Command, Proposal, Rejection, Reply};
use vivat_core::limits::{EARLY_REDUCES_PER_SLOT, OWNER_JOBS_ACTIVE_MAX, SPEC_BYTES_MAX};
use vivat_core::{Level, State, apply, invariants};
use vivat_shared::ids::JobId;
use vivat_shared::job::JobSpec;

use crate::script::{Runner, build};

/// Twelve long paths make about the largest specification that is accepted.
const PATHS: usize = 12;
const PATH_BYTES: usize = 4_000;

fn largest() -> JobSpec {
    let mut spec = build::spec(&[].into());
    for input in &mut spec.inputs {
        input.path = format!("/{}", "x".repeat(PATH_BYTES));
    }
    spec.inputs = vec![spec.inputs[0].clone(); PATHS];
    spec
}

fn one(state: &mut State, command: Command) -> Reply {
    by(state, None, command)
}

fn by(state: &mut State, caller: Option<&str>, command: Command) -> Reply {
    let callers = caller.map(|caller| (0, caller.parse().expect("an identity")));
    let proposal = Proposal {
        proposed_at_ms: 1,
        term: 0,
        age_ms: 1,
        commands: vec![command],
        callers: callers.into_iter().collect(),
    };
    let index = state.applied_index() + 1;
    let mut applied = apply(state, index, &proposal);
    applied.replies.pop().unwrap_or(Reply::Done)
}

fn submit(state: &mut State, number: u64) -> Reply {
    let submit = Command::SubmitJob {
        key: format!("key-{number}"),
        spec: largest(),
    };
    one(state, submit)
}

#[test]
fn submissions_are_refused_when_specifications_fill_their_part_of_the_state() {
    let mut state = State::new();
    let fit = SPEC_BYTES_MAX / (PATHS * PATH_BYTES) as u64;
    let mut accepted = 0;
    while let Reply::Job { created: true, .. } = submit(&mut state, accepted) {
        accepted += 1;
        assert!(accepted <= fit, "{accepted} large jobs were accepted");
    }
    assert!(accepted > fit * 9 / 10, "only {accepted} were accepted");
    let refused = submit(&mut state, accepted);
    assert_matches!(refused, Reply::Rejected(Rejection::Limit { .. }));
    // A repeated submission gets its answer even when the state is full (S5).
    let again = submit(&mut state, 0);
    assert_matches!(again, Reply::Job { created: false, .. });
    // A job's specification still counts after its end, until the job is forgotten.
    one(&mut state, Command::CancelJob { job: JobId(1) });
    assert_matches!(submit(&mut state, accepted), Reply::Rejected(_));
    one(&mut state, Command::ForgetJob { job: JobId(1) });
    let room = submit(&mut state, accepted);
    assert_matches!(room, Reply::Job { created: true, .. });
    assert_eq!(invariants::check(&state), []);
}

/// An owner who floods the cluster only uses up their own limits.
#[test]
fn submissions_of_one_owner_are_refused_while_those_of_others_are_accepted() {
    let (alice, bob) = (Some("client/submit/alice"), Some("client/submit/bob"));
    let mut state = State::new();
    let mut submit = |caller, number| {
        let submit = Command::SubmitJob {
            key: format!("{caller:?}-{number}"),
            spec: build::spec(&[].into()),
        };
        by(&mut state, caller, submit)
    };
    for number in 0..OWNER_JOBS_ACTIVE_MAX {
        let accepted = submit(alice, number);
        assert_matches!(accepted, Reply::Job { .. });
    }
    let refused = submit(alice, OWNER_JOBS_ACTIVE_MAX);
    assert_matches!(refused, Reply::Rejected(Rejection::Limit { .. }));
    let accepted = submit(bob, 0);
    assert_matches!(accepted, Reply::Job { .. });
    // After one of the owner's jobs has ended, another one is accepted.
    let cancel = Command::CancelJob { job: JobId(1) };
    assert_eq!(by(&mut state, alice, cancel), Reply::Done);
    let submit = Command::SubmitJob {
        key: "one more".to_owned(),
        spec: build::spec(&[].into()),
    };
    let accepted = by(&mut state, alice, submit);
    assert_matches!(accepted, Reply::Job { .. });
}

/// Returns how many of 1,100 maps are granted to a worker with one slot.
fn maps_granted_at(level: Level) -> usize {
    let mut runner = Runner::default();
    for line in [
        "open 1",
        &format!("raise-level {}", level.0),
        "register alpha slots=1",
        "submit job reducers=1",
        "assign worker-1 job-1.0.0.plan-0",
        "chunk worker-1 job-1.0.0.plan-0.1 0 splits=1100",
        "planned worker-1 job-1.0.0.plan-0.1",
    ] {
        runner.run(line);
    }
    let maps: Vec<_> = (0..1_100)
        .map(|index| format!("job-1.0.0.map-{index}"))
        .collect();
    let applied = runner.run(&format!("assign worker-1 {}", maps.join(" ")));
    applied.matches("granted to worker-1").count()
}

/// The log of an older release must give the same refusals as it did then.
#[test]
fn small_worker_holds_more_attempts_only_from_level_3_on() {
    let started = 1 + EARLY_REDUCES_PER_SLOT as usize + 1;
    assert_eq!(maps_granted_at(Level::V0_3), started + 256);
    assert_eq!(maps_granted_at(Level::V0_4), started + 1_024);
}
