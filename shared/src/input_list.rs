//! Moves a job's input names into a dataset if they don't fit in the specification.
//!
//! A specification is one entry of the replicated log, but a shell can expand a single `*` to a
//! hundred thousand names. In that case the names are stored in a dataset that the job reads like
//! any other. So they exist for as long as the job needs them, even if it is retried.
//!
//! Each step that reads the job's input gets a parameter that names this dataset. Masters of every
//! release pass it on, and a worker that doesn't know the parameter refuses the step instead of
//! reading the names as data.

use std::collections::BTreeSet;

use crate::binary;
use crate::dataset::SCHEME;
use crate::job::{InputPattern, JobSpec, StepInput, Visibility};
use crate::limits::{INPUTS_MAX, JOB_SPEC_BYTES_MAX};

/// The parameter. Its value is the dataset's location, as in an input.
pub const PARAMETER: &str = "input.names";

/// Returns true if the names of a job's inputs must move into a dataset.
#[must_use]
pub fn is_needed(spec: &JobSpec) -> bool {
    let bytes = binary::size(spec);
    // With only two names, something else makes the specification too long.
    spec.inputs.len() > 2 && (spec.inputs.len() > INPUTS_MAX || bytes > JOB_SPEC_BYTES_MAX)
}

/// Encodes the inputs for the dataset.
///
/// # Errors
///
/// Returns an error if encoding fails, which no inputs can cause.
pub fn encode(inputs: &[InputPattern]) -> Result<Vec<u8>, binary::EncodeError> {
    postcard::to_vec(inputs)
}

/// Decodes the inputs from the dataset.
///
/// # Errors
///
/// Returns an error if the bytes aren't such a list.
pub fn decode(bytes: &[u8]) -> Result<Vec<InputPattern>, binary::DecodeError> {
    binary::decode(bytes)
}

/// Returns the specification with the dataset `name` in place of the inputs.
///
/// Two kinds of inputs stay in the specification. Datasets stay, because a plan gets their ids in
/// this order. One file per machine stays too, because it decides where tasks run.
#[must_use]
pub fn apart(spec: &JobSpec, name: &str) -> JobSpec {
    let path = format!("{SCHEME}{name}");
    let list = InputPattern {
        path: path.clone(),
        display: path.clone(),
        visibility: Visibility::Everyone,
    };
    let mut inputs = vec![list];
    let mut hosts = BTreeSet::new();
    for input in &spec.inputs {
        let is_new_host = match &input.visibility {
            Visibility::Everyone => false,
            Visibility::Host(host) => hosts.insert(host),
        };
        if is_new_host || input.dataset().is_some() {
            inputs.push(input.clone());
        }
    }
    let mut spec = JobSpec {
        inputs,
        ..spec.clone()
    };
    let steps = spec.steps.iter_mut();
    for step in steps.filter(|step| step.input == StepInput::Job) {
        step.parameters.insert(PARAMETER.to_owned(), path.clone());
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{HostIdentity, OutputLocation, StepSpec};

    fn spec(inputs: Vec<InputPattern>) -> JobSpec {
        let mut later = StepSpec::once("sort", 1);
        later.input = StepInput::Step(0);
        let steps = vec![StepSpec::once("word-count", 1), later];
        JobSpec::new(inputs, steps, OutputLocation::Dataset { name: None })
    }

    fn input(path: String, visibility: Visibility) -> InputPattern {
        InputPattern {
            display: path.clone(),
            path,
            visibility,
        }
    }

    #[test]
    fn what_remains_of_many_names_is_valid_and_tells_where_tasks_run() {
        let host = HostIdentity("here".to_owned());
        let here = |number| {
            input(
                format!("/logs/{number}.log"),
                Visibility::Host(host.clone()),
            )
        };
        let mut inputs: Vec<InputPattern> = (0..100_000).map(here).collect();
        inputs.insert(7, input("vivat://older".to_owned(), Visibility::Everyone));
        let spec = spec(inputs);
        assert!(is_needed(&spec));
        let remains = apart(&spec, "names");
        assert_eq!(remains.validate(), Ok(()));
        assert!(!is_needed(&remains));
        let paths = remains.inputs.iter().map(|input| input.path.as_str());
        let expected = ["vivat://names", "/logs/0.log", "vivat://older"];
        assert_eq!(paths.collect::<Vec<_>>(), expected);
        assert_eq!(remains.steps[0].parameters[PARAMETER], "vivat://names");
        assert!(remains.steps[1].parameters.is_empty());
        assert_eq!(decode(&encode(&spec.inputs).unwrap()).unwrap(), spec.inputs);
    }

    #[test]
    fn names_that_fit_stay_where_they_are() {
        let few = (0..100).map(|number| input(format!("/{number}"), Visibility::Everyone));
        assert!(!is_needed(&spec(few.collect())));
    }
}
