//! One test for the rows of the table.

use vivat_shared::health::Health;

use super::Occasion::{Extra, LastResort, Later, Now};
use super::*;
use crate::placement::fixture;

const WORKER: WorkerId = WorkerId(1);

/// Returns a cluster whose first worker is in a state.
fn worker_in(objection: Option<Objection>) -> (State, Observed) {
    let mut state = fixture::world(&["a"]);
    let mut observed = Observed::default();
    let health = |status, cause| {
        Some(Health {
            status,
            cause,
            reason: String::new(),
            since_ms: 0,
        })
    };
    let unhealthy = |cause| health(HealthStatus::Unhealthy, cause);
    let mut record = None;
    let worker = state.worker_mut(WORKER).unwrap();
    match objection {
        None => record = health(HealthStatus::Impaired, HealthCause::Unreachable),
        Some(Objection::Lost) => worker.presence = Presence::lost(String::new(), 1, 0),
        Some(Objection::Draining) => worker.presence = Presence::registered(true),
        Some(Objection::Collecting) => worker.drained_by_age_ms = Some(OWN_DRAIN_DEADLINE_MS),
        Some(Objection::BadDisk) => record = unhealthy(HealthCause::Disk),
        Some(Objection::CutOff) => record = unhealthy(HealthCause::Unreachable),
        Some(Objection::Stalling) => record = unhealthy(HealthCause::Stalled),
        Some(Objection::OnTrial) => record = health(HealthStatus::OnTrial, HealthCause::Disk),
        Some(
            soft @ (Objection::Resting | Objection::Full | Objection::Silent | Objection::HoldsUp),
        ) => observed = observed.with(soft, [WORKER].into()),
    }
    state.health.set(WORKER, record);
    (state, observed)
}

#[test]
fn each_state_has_the_answers_of_its_row_and_is_the_reason_of_each_no() {
    // Lasts, is readable, gets data, is capacity; and the most that it would run.
    let rows = [
        (None, "yyyy", Some(Extra)),
        (Some(Objection::Lost), "nnnn", None),
        (Some(Objection::Draining), "nynn", None),
        (Some(Objection::Collecting), "yyyn", Some(Later)),
        (Some(Objection::Resting), "yyyn", Some(Later)),
        (Some(Objection::BadDisk), "nnnn", Some(LastResort)),
        (Some(Objection::CutOff), "nnnn", Some(LastResort)),
        (Some(Objection::Stalling), "nynn", Some(LastResort)),
        (Some(Objection::Full), "yyny", Some(LastResort)),
        (Some(Objection::OnTrial), "yyyy", Some(Now)),
        (Some(Objection::Silent), "nnny", Some(Extra)),
        (Some(Objection::HoldsUp), "yyyn", Some(Extra)),
    ];
    for (objection, letters, most) in rows {
        let (state, observed) = worker_in(objection);
        let reliance = Reliance::new(&state, &observed);
        let worker = state.worker(WORKER).unwrap();
        let answers = [
            reliance.copy_lasts(WORKER),
            reliance.is_readable(WORKER),
            reliance.may_get_data(worker),
            reliance.is_capacity(worker),
        ];
        for (answer, letter) in answers.into_iter().zip(letters.chars()) {
            let expected = objection.filter(|_| letter == 'n');
            assert_eq!(answer.err(), expected, "{objection:?}: {answers:?}");
        }
        for occasion in [LastResort, Later, Now, Extra] {
            let expected = objection.filter(|_| Some(occasion) > most);
            let answer = reliance.would_run(worker, occasion);
            assert_eq!(answer.err(), expected, "{objection:?} at {occasion:?}");
        }
    }
}

#[test]
fn unknown_worker_counts_as_lost() {
    let (state, _) = worker_in(None);
    let reliance = state.reliance();
    assert_eq!(reliance.copy_lasts(WorkerId(9)), Err(Objection::Lost));
    assert_eq!(reliance.is_readable(WorkerId(9)), Err(Objection::Lost));
}
