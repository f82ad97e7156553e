//! Keeps the faults of a machine or a store from being recorded as failed inputs.
//!
//! Under `--keep-going`, a worker without the mount, the key or a command would leave out all its
//! inputs, and the job would commit without them. So such a failure is the attempt's, for as long
//! as the grant says that masters would ask another worker, or wait for the store.

use std::sync::Arc;

use vivat_engine::WholeFile;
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

fn terms(attempt: &Attempt<'_>) -> GrantTerms {
    attempt.grant.details.get().unwrap_or_default()
}

/// Fails a plan whose listing has left out a file that another worker may be able to read.
pub(super) fn check_listing(attempt: &Attempt<'_>, left_out: &LeftOut) -> Result<(), Fault> {
    let Some(cause) = &left_out.machine_cause else {
        return Ok(());
    };
    let terms = terms(attempt);
    let subject = cause.machine_subject().unwrap_or_default();
    let is_same = |known: &&String| match known.strip_suffix('…') {
        Some(beginning) => subject.starts_with(beginning),
        None => subject == *known,
    };
    if let Some(known) = terms.known_failed.iter().find(is_same) {
        // Two workers agree, so neither is to blame.
        let place = known.clone();
        attempt.grant.tell(&Absence { place });
    } else if terms.asks_others {
        return Err(cause.clone().into());
    }
    Ok(())
}

/// Opens the local inputs of a task before its first command runs. If one of them failed later,
/// the next worker would repeat the commands of the inputs before it.
pub(super) fn check_local_inputs(
    attempt: &Attempt<'_>,
    opener: &Arc<Opener>,
    items: &[Item],
) -> Result<(), Fault> {
    if !terms(attempt).asks_others || !has_side_effects(attempt.spec, attempt.step) {
        return Ok(());
    }
    let files = items.iter().skip(1).map(|item| &item.input.file);
    for file in files.filter(|file| is_local(file)) {
        let whole = WholeFile {
            file: file.clone(),
            opener: opener.clone(),
            result: None,
        };
        if let Err(error) = whole.open()
            && error.cause().machine_subject().is_some()
        {
            return Err(attempt.engine_fault(error));
        }
    }
    Ok(())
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
    if !terms.asks_others {
        return None;
    }
    let has_successes = attempt.grant.progress.counts().inputs_succeeded > 0;
    if let FailureCause::Program { detail } = cause {
        // A command that has worked for other inputs is there.
        return missing_command(attempt.step, detail).filter(|_| !has_successes);
    }
    may_differ_elsewhere(cause, is_local(file), has_successes).then(|| cause.clone())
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
