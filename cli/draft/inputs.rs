//! The inputs of a job: what the user typed, what it means, and what the masters record.

use std::collections::BTreeSet;
use std::path::Path;

use vivat_client::host::host_name;
use vivat_files::results::is_marker;
use vivat_shared::job::{JobSpec, SpecError, StepSpec};
use vivat_shared::limits::INPUTS_MAX;
use vivat_shared::shown::shown;
use vivat_shared::submission::{Submission, SubmittedStep};
use vivat_view::failure::Failure;

use super::job_file::JobFile;
use super::paths::{Location, LocationKind};
use super::piped::{self, Piped};
use crate::args::job::ProgramArgs;

/// Returns the inputs as typed: those of the command line, or else those of the job file.
///
/// # Errors
///
/// Exit 2 if none is named.
pub fn typed(what: ProgramArgs, file: &JobFile) -> Result<Vec<String>, Failure> {
    let typed: Vec<String> = what.inputs.into_iter().chain(what.more_inputs).collect();
    let chosen = if typed.is_empty() {
        file.input.clone().list()
    } else {
        typed
    };
    if chosen.is_empty() {
        return Err(Failure::usage("no input is named").hint(format!(
            "vivat run {} FILE...; `-` reads standard input",
            what.program
        )));
    }
    Ok(without_markers(chosen))
}

/// Puts the job's only input into a line of SQL that a refusal suggests.
pub fn with_input(mut failure: Failure, inputs: &Result<Vec<String>, Failure>) -> Failure {
    let is_plain = |input: &String| !input.contains(['\'', '"', '$', '`', '\\']);
    if let Ok([input]) = inputs.as_deref()
        && is_plain(input)
    {
        failure.message = failure
            .message
            .replace("'FILE'", &format!("'{}'", shown(input)));
    }
    failure
}

/// Removes marker files such as `_SUCCESS` if other files of their folder are named too: then a
/// shell has expanded `counts/*`. A marker that is named alone is kept.
fn without_markers(typed: Vec<String>) -> Vec<String> {
    let split = |path: &str| {
        path.rsplit_once('/')
            .map(|(folder, name)| (folder.to_owned(), name.to_owned()))
    };
    let others: BTreeSet<String> = typed
        .iter()
        .filter_map(|path| split(path))
        .filter(|(_, name)| !is_marker(name))
        .map(|(folder, _)| folder)
        .collect();
    let stays = |path: &String| match split(path) {
        Some((folder, name)) => !(is_marker(&name) && others.contains(&folder)),
        None => true,
    };
    typed.into_iter().filter(stays).collect()
}

/// Turns the typed inputs into places, seen from a directory. Standard input has no place yet: see
/// [`take_piped`].
///
/// # Errors
///
/// Exit 2 if something is not an input.
pub fn locations(typed: &[String], directory: &Path) -> Result<Vec<Location>, Failure> {
    if typed.iter().filter(|typed| *typed == piped::TYPED).count() > 1 {
        return Err(Failure::usage("input `-` is named twice")
            .hint("standard input can be read once: name it once"));
    }
    let place = |typed: &String| match typed.as_str() {
        piped::TYPED => Ok(Location {
            kind: LocationKind::Files,
            path: piped::TYPED.to_owned(),
            display: piped::TYPED.to_owned(),
            everyone: false,
        }),
        typed => Location::parse(typed, "input", directory),
    };
    typed.iter().map(place).collect()
}

/// Stores piped inputs, if there are any, and sets their places to the stored files.
///
/// # Errors
///
/// Those of [`Piped::take`].
pub fn take_piped(places: &mut [Location]) -> Result<Vec<Piped>, Failure> {
    let mut taken = Vec::new();
    let here = |place: &&mut Location| place.kind == LocationKind::Files && !place.everyone;
    for place in places.iter_mut().filter(here) {
        let piped = match place.path.as_str() {
            piped::TYPED => Some(Piped::take()?),
            path => Piped::take_named(Path::new(path))?,
        };
        if let Some(piped) = piped {
            place.path = piped.path().to_string_lossy().into_owned();
            taken.push(piped);
        }
    }
    Ok(taken)
}

/// Checks a specification with any number of inputs. Inputs that do not fit are sent separately.
///
/// # Errors
///
/// The first field that is out of its bounds.
pub fn check(mut spec: JobSpec) -> Result<JobSpec, SpecError> {
    let all = std::mem::take(&mut spec.inputs);
    for inputs in all.chunks(INPUTS_MAX) {
        spec.inputs = inputs.to_vec();
        spec.validate()?;
    }
    spec.inputs = all;
    Ok(spec)
}

/// Returns what the masters keep of a submission, for people to read.
pub fn submission(steps: &[StepSpec], inputs: &[String]) -> Submission {
    let steps = steps.iter().map(|step| SubmittedStep {
        program: step.program.clone(),
        parameters: step.parameters.clone(),
    });
    let typed = Submission {
        submitted_by: whoami(),
        steps: steps.collect(),
        ..Submission::default()
    };
    typed
        .with_inputs(inputs.iter().map(String::as_str))
        .shortened()
}

/// Returns `USER@HOST` as this machine reports it. Nothing verifies it.
fn whoami() -> String {
    let named = ["USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok());
    let user = named.filter(|user| !user.is_empty());
    let user = user.unwrap_or_else(|| rustix::process::getuid().as_raw().to_string());
    format!("{user}@{}", host_name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_of_a_result_is_an_input_only_if_it_is_named_alone() {
        let kept =
            |typed: &[&str]| without_markers(typed.iter().map(|&typed| typed.to_owned()).collect());
        let expanded = [
            "counts/_SUCCESS",
            "counts/_manifest.json",
            "counts/part-00000",
        ];
        assert_eq!(kept(&expanded), ["counts/part-00000"]);
        let alone = ["counts/_manifest.json", "other/part-00000"];
        assert_eq!(kept(&alone), alone);
    }

    #[test]
    fn standard_input_is_named_once() {
        let typed = ["-", "a.txt", "-"].map(str::to_owned);
        assert_eq!(locations(&typed, Path::new("/")).unwrap_err().exit, 2);
        let found = locations(&typed[..2], Path::new("/")).unwrap();
        assert_eq!(found[0].display, "-");
        assert_eq!(found[1].path, "/a.txt");
    }
}
