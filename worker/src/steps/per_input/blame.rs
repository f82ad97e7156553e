//! Keeps the faults of a machine or a store from being recorded as failed inputs.
//!
//! Under `--keep-going`, a worker without the mount, the key or a command would leave out all its
//! inputs, and the job would commit without them. So such a failure is the attempt's, for as long
//! as the grant says that masters would ask another worker, or wait for the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivat_engine::{EngineError, WholeFile};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::has_side_effects;
use vivat_shared::details::{Absence, GrantTerms};
use vivat_shared::job::StepSpec;

use super::Item;
use crate::attempt::opener::Opener;
use crate::attempt::{Attempt, CAUSE_BYTES_MAX, Fault, clip};
use crate::inputs::listing::{LeftOut, is_input_fault};

/// Shells and `env` exit with this code if they cannot find a command. A program's error has only
/// a text.
const NO_COMMAND: &str = "exited with code 127";

/// Returns the terms of the grant. None hold once a command has begun that must not run again.
fn terms(attempt: &Attempt<'_>) -> GrantTerms {
    if attempt.spec.attempts_max == 1 && attempt.grant.progress.is_past_recall() {
        return GrantTerms::default();
    }
    attempt.grant.details.get().unwrap_or_default()
}

/// Returns the place as the grant names it, if another worker has missed the same one.
fn agreed_place<'t>(terms: &'t GrantTerms, cause: &FailureCause) -> Option<&'t String> {
    let subject = cause.machine_subject()?;
    let mut known = terms.known_failed.iter().chain(&terms.known_absent);
    known.find(|place| match place.strip_suffix('…') {
        Some(beginning) => subject.starts_with(beginning),
        None => subject == *place,
    })
}

/// Fails a plan whose listing has left out a file that another worker may be able to read.
pub(super) fn check_listing(attempt: &Attempt<'_>, left_out: &LeftOut) -> Result<(), Fault> {
    let terms = terms(attempt);
    let mut first_unknown = None;
    for cause in &left_out.machine_causes {
        if let Some(place) = agreed_place(&terms, cause) {
            // Two workers agree, so neither is to blame.
            let place = place.clone();
            attempt.grant.tell(&Absence { place });
        } else {
            first_unknown.get_or_insert(cause);
        }
    }
    match first_unknown {
        Some(cause) if terms.asks_others => Err(cause.clone().into()),
        Some(_) | None => Ok(()),
    }
}

/// Opens the local inputs of a task before its first command runs. While the job waits for a store,
/// it also reads from each server. If an input failed later, the next attempt would repeat the
/// commands of the inputs before it.
pub(super) fn check_inputs(
    attempt: &Attempt<'_>,
    opener: &Arc<Opener>,
    items: &[Item],
) -> Result<(), Fault> {
    if !has_side_effects(attempt.spec, attempt.step) {
        return Ok(());
    }
    let terms = terms(attempt);
    let mut servers = BTreeSet::new();
    for file in items.iter().map(|item| &item.input.file) {
        let whole = || WholeFile {
            file: file.clone(),
            opener: opener.clone(),
            result: None,
        };
        match file.origin {
            InputOrigin::FileSystem { .. } if terms.asks_others => {
                if let Err(error) = whole().open()
                    && error.cause().machine_subject().is_some()
                    && agreed_place(&terms, &error.cause()).is_none()
                {
                    return Err(attempt.engine_fault(error));
                }
            }
            // This worker's copy of a web file may differ from that of the plan.
            InputOrigin::Remote { .. }
                if terms.asks_others && file.sample.is_some() && file.bytes > 0 =>
            {
                if let Err(error) = read_first_byte(&whole())
                    && (matches!(error.cause(), FailureCause::InputChanged { .. })
                        && agreed_place(&terms, &error.cause()).is_none()
                        || attempt.grant.requests.outage().is_some())
                {
                    return Err(attempt.engine_fault(error));
                }
            }
            InputOrigin::Remote { .. } if terms.is_store_away && file.bytes > 0 => {
                // The third part of `s3://lake/a` is its bucket, or its server.
                if servers.insert(file.path.split('/').nth(2))
                    && let Err(error) = read_first_byte(&whole())
                    && attempt.grant.requests.outage().is_some()
                {
                    return Err(attempt.engine_fault(error));
                }
            }
            InputOrigin::FileSystem { .. }
            | InputOrigin::Remote { .. }
            | InputOrigin::Dataset { .. } => {}
        }
    }
    Ok(())
}

fn read_first_byte(file: &WholeFile) -> Result<Vec<u8>, EngineError> {
    file.read(file.open()?.as_mut(), 0..1)
}

/// Returns the cause with which the attempt fails, if an input may not be to blame for this one.
pub(super) fn cause_of_attempt(
    attempt: &Attempt<'_>,
    file: &InputFile,
    cause: &FailureCause,
) -> Option<FailureCause> {
    if !matches!(cause, FailureCause::Program { .. }) && !is_input_fault(cause) {
        return None;
    }
    let terms = terms(attempt);
    if terms.waits_for_stores
        && let Some(outage) = attempt.grant.requests.outage()
    {
        return Some(FailureCause::InputUnreachable {
            path: file.display.clone(),
            detail: outage.answer,
        });
    }
    if terms.has_larger_worker && attempt.log.has_lacked_memory() {
        return Some(cause.clone());
    }
    if !terms.asks_others {
        return None;
    }
    let has_successes = attempt.grant.progress.counts().inputs_succeeded > 0;
    let doubtful = if let FailureCause::Program { detail } = cause {
        // A command that has worked for other inputs is there.
        if has_successes {
            return None;
        }
        missing_command(attempt.step, detail)?
    } else if may_differ_elsewhere(cause, is_local(file), has_successes) {
        cause.clone()
    } else {
        return None;
    };
    agreed_place(&terms, &doubtful)
        .is_none()
        .then_some(doubtful)
}

/// Returns true if another worker might read the input.
///
/// After other inputs have succeeded, a second opinion repeats their commands. It is worth that
/// only if a mount may have gone since, or a key expired.
fn may_differ_elsewhere(cause: &FailureCause, is_local: bool, has_successes: bool) -> bool {
    if !has_successes {
        return cause.machine_subject().is_some();
    }
    matches!(cause, FailureCause::InputUnreadable { .. })
        || is_local && matches!(cause, FailureCause::InputNotFound { .. })
}

/// Returns the cause for a script that has not found one of its commands.
fn missing_command(step: &StepSpec, detail: &str) -> Option<FailureCause> {
    if !detail.contains(NO_COMMAND) {
        return None;
    }
    let typed = [vivat_exec::COMMAND, "mapper"]
        .iter()
        .find_map(|name| step.parameters.get(*name));
    let mut command = typed.unwrap_or(&step.program).clone();
    let mut detail = detail.to_owned();
    clip(&mut command, CAUSE_BYTES_MAX);
    clip(&mut detail, CAUSE_BYTES_MAX);
    Some(FailureCause::CommandNotFound { command, detail })
}

fn is_local(file: &InputFile) -> bool {
    matches!(file.origin, InputOrigin::FileSystem { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finished_commands_are_repeated_only_for_a_lost_mount_or_key() {
        let (path, detail) = (String::new, String::new);
        let missing = FailureCause::InputNotFound { path: path() };
        let denied = FailureCause::InputUnreadable {
            path: path(),
            detail: detail(),
        };
        let invalid = FailureCause::InvalidInput {
            path: path(),
            detail: detail(),
        };
        for (cause, is_local, at_first, later) in [
            (&missing, true, true, true),
            (&missing, false, true, false),
            (&denied, false, true, true),
            (&invalid, true, false, false),
        ] {
            let found = [false, true].map(|ran| may_differ_elsewhere(cause, is_local, ran));
            assert_eq!(found, [at_first, later], "{cause:?}");
        }
    }
}
