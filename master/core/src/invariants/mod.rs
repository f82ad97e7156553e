//! What must hold in every state, with one file for each property. ARCHITECTURE.md lists the
//! properties.
//!
//! The model test and the simulation check these. Cheap checks are also assertions in the code that
//! writes the state: S2 at the end of a job, S4 before an outcome is recorded, S8 at the end of an
//! entry. The type `Life` ensures S3.

mod bounds;
mod datasets;
mod directory;
mod fencing;
mod final_states;
mod immutable;
mod indexes;
mod kept_stages;
mod leaving;
mod once;
mod opinions;
mod owner_slots;
mod repeats;
mod rounds;
mod schedules;
mod tables;

pub use self::leaving::check_leaving;
use crate::state::State;

/// A property that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The property's id.
    pub id: &'static str,
    /// What was found.
    pub detail: String,
}

/// Checks what one state must satisfy.
#[must_use]
pub fn check(state: &State) -> Vec<Violation> {
    let properties = [
        once::check,
        fencing::check,
        directory::check,
        datasets::check,
        immutable::check,
        kept_stages::check,
        rounds::check,
        tables::check,
        indexes::check,
        bounds::check,
        schedules::check,
    ];
    properties
        .into_iter()
        .flat_map(|property| property(state))
        .collect()
}

/// Checks what must hold between a state and a later one.
#[must_use]
pub fn check_step(before: &State, after: &State) -> Vec<Violation> {
    let properties = [
        final_states::check,
        immutable::check_step,
        datasets::check_step,
        rounds::check_step,
        repeats::check_step,
        opinions::check_step,
        owner_slots::check_step,
        schedules::check_step,
    ];
    properties
        .into_iter()
        .flat_map(|property| property(before, after))
        .collect()
}

fn ensure(holds: bool, id: &'static str, detail: impl FnOnce() -> String) -> Option<Violation> {
    (!holds).then(|| Violation {
        id,
        detail: detail(),
    })
}
