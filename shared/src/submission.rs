//! A job as the user typed it, for display. The specification has the resolved form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::job::JobSpec;
use crate::limits::{SUBMISSION_BYTES_MAX, SUBMISSION_INPUTS_MAX, SUBMISSION_TEXT_BYTES_MAX};
use crate::shown::shorten;

/// A job as it was typed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Submission {
    /// `USER@HOST`, as the submitting machine reports it; empty if it didn't.
    pub submitted_by: String,
    /// The first [`SUBMISSION_INPUTS_MAX`] inputs.
    pub inputs: Vec<String>,
    /// Number of inputs that were left out.
    pub more_inputs: u32,
    /// Steps as typed. The specification may split one into several.
    pub steps: Vec<SubmittedStep>,
}

/// A step as it was typed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SubmittedStep {
    /// Its program.
    pub program: String,
    /// Its parameters, without defaults.
    pub parameters: BTreeMap<String, String>,
}

impl Submission {
    /// Adds inputs up to the limit, and counts the rest.
    #[must_use]
    pub fn with_inputs<'a>(mut self, typed: impl IntoIterator<Item = &'a str>) -> Self {
        for input in typed {
            if self.inputs.len() < SUBMISSION_INPUTS_MAX {
                self.inputs.push(input.to_owned());
            } else {
                self.more_inputs = self.more_inputs.saturating_add(1);
            }
        }
        self
    }

    /// Builds a submission from the specification, for jobs that came without one.
    #[must_use]
    pub fn of_spec(spec: &JobSpec) -> Self {
        let steps = spec.steps.iter().map(|step| SubmittedStep {
            program: step.program.clone(),
            parameters: step.parameters.clone(),
        });
        let typed = Self {
            steps: steps.collect(),
            ..Self::default()
        };
        typed.with_inputs(spec.inputs.iter().map(|input| input.display.as_str()))
    }

    /// Shortens long texts until the whole fits [`SUBMISSION_BYTES_MAX`].
    #[must_use]
    pub fn shortened(mut self) -> Self {
        let mut bytes_max = SUBMISSION_TEXT_BYTES_MAX;
        self.shorten(bytes_max);
        while self.text_bytes() > SUBMISSION_BYTES_MAX / 2 && bytes_max > 0 {
            bytes_max /= 2;
            self.shorten(bytes_max);
        }
        self
    }

    fn shorten(&mut self, bytes_max: usize) {
        let values = self.steps.iter_mut().flat_map(|step| {
            let values = step.parameters.values_mut();
            values.chain([&mut step.program])
        });
        let texts = self.inputs.iter_mut().chain([&mut self.submitted_by]);
        for text in texts.chain(values) {
            shorten(text, bytes_max);
        }
    }

    fn text_bytes(&self) -> usize {
        let steps = self.steps.iter().flat_map(|step| &step.parameters);
        let steps = steps.map(|(name, value)| name.len() + value.len());
        self.inputs.iter().map(String::len).chain(steps).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_and_many_inputs_are_shortened_until_they_fit() {
        let value = "é".repeat(10_000);
        let step = SubmittedStep {
            program: "exec".to_owned(),
            parameters: (0..50)
                .map(|at| (format!("p{at}"), value.clone()))
                .collect(),
        };
        let inputs: Vec<String> = (0..300).map(|at| format!("{at}-{value}")).collect();
        let typed = Submission {
            steps: vec![step; 3],
            ..Submission::default()
        };
        let typed = typed
            .with_inputs(inputs.iter().map(String::as_str))
            .shortened();
        assert_eq!(typed.inputs.len(), SUBMISSION_INPUTS_MAX);
        assert_eq!(
            typed.inputs.len() + typed.more_inputs as usize,
            inputs.len()
        );
        assert!(typed.inputs[7].starts_with("7-é") && typed.inputs[7].ends_with('…'));
        assert!(typed.text_bytes() <= SUBMISSION_BYTES_MAX / 2);
    }
}
