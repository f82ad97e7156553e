//! Runs steps of which some read what others wrote.

use std::path::PathBuf;

use vivat_engine::SegmentCompression;
use vivat_local::LocalOptions;
use vivat_programs::{OracleInput, expand, find, hidden, placed, validate_parameters};
use vivat_shared::job::{StepInput, StepSpec};

use super::{Inputs, Shape, difference, side_files};

impl Inputs {
    fn chain(&self, program: &str, parameters: &[(&str, &str)], reducers: u32) -> Vec<StepSpec> {
        let given = parameters.iter();
        let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let step = StepSpec {
            parameters: given.collect(),
            ..StepSpec::once(program, reducers)
        };
        let steps = expand(&step, self.format);
        let steps = steps.unwrap_or_else(|error| panic!("{parameters:?}: {error}"));
        placed(steps, 0)
    }

    /// Returns the files that a step reads: those of the job, or the output of an earlier step.
    fn read_by(&self, step: &StepSpec, written: &[PathBuf]) -> Vec<OracleInput> {
        match step.input {
            StepInput::Job => self.inputs.clone(),
            StepInput::Step(number) => vec![OracleInput {
                path: written[usize::from(number)].clone(),
                display: format!("output of step {}", number + 1),
            }],
        }
    }

    /// Returns what a question gives in the engine.
    pub fn ask(&self, program: &str, parameters: &[(&str, &str)], shape: Shape) -> String {
        let scratch = self.directory.path().join("scratch");
        std::fs::create_dir_all(&scratch).unwrap();
        let (mut written, mut broadcast, mut out) = (Vec::new(), Vec::new(), Vec::new());
        for (number, step) in self
            .chain(program, parameters, shape.reducers)
            .iter()
            .enumerate()
        {
            let entry = find(&step.program).unwrap();
            let mut own = step.parameters.clone();
            own.retain(|name, _| !name.starts_with("input."));
            let checked = validate_parameters(entry, &own).unwrap();
            let executable = (entry.build)(&checked).unwrap();
            let read = self.read_by(step, &written).into_iter();
            let read: Vec<_> = read.map(|input| (input.path, input.display)).collect();
            let options = LocalOptions {
                side_files: side_files(entry.name, &checked),
                format: step.format(self.format),
                split_bytes: shape.split_bytes,
                reducers: step.reducers,
                memory_bytes: shape.memory_bytes,
                compression: SegmentCompression::default(),
                skipped_max: 0,
                parameters: checked.to_map(),
            };
            out.clear();
            let executable = executable.as_ref();
            if step.closes {
                let options = (&options, step.rounds_max);
                let rounds = vivat_local::run_rounds(
                    executable, &read, options, &broadcast, &scratch, &mut out,
                );
                broadcast = rounds.unwrap().pop().unwrap().broadcast;
            } else {
                let ran = vivat_local::run_after(
                    executable, &read, &options, &broadcast, &scratch, &mut out,
                );
                ran.unwrap_or_else(|error| panic!("{parameters:?}: {error:?}"));
            }
            written.push(self.directory.path().join(format!("written-{number}")));
            std::fs::write(&written[number], &out).unwrap();
        }
        String::from_utf8(out).unwrap()
    }

    /// Returns what the oracles say that a question gives.
    pub fn answer(&self, program: &str, parameters: &[(&str, &str)], reducers: u32) -> String {
        let (mut written, mut out) = (Vec::new(), Vec::new());
        for (number, step) in self.chain(program, parameters, reducers).iter().enumerate() {
            out.clear();
            if !hidden().iter().any(|entry| entry.name == step.program) {
                let entry = find(&step.program).unwrap();
                let mut own = step.parameters.clone();
                own.retain(|name, _| !name.starts_with("input."));
                let checked = validate_parameters(entry, &own).unwrap();
                let read = self.read_by(step, &written);
                let ran = (entry.oracle)(&checked, &read, step.reducers, &mut out);
                ran.unwrap_or_else(|error| panic!("{parameters:?}: {error}"));
            }
            written.push(self.directory.path().join(format!("answer-{number}")));
            std::fs::write(&written[number], &out).unwrap();
        }
        String::from_utf8(out).unwrap()
    }

    /// Compares the engine with the oracles, with few and many reducers and splits.
    pub fn check_question(&self, program: &str, parameters: &[(&str, &str)]) {
        for (reducers, split_bytes) in [(1, 1 << 20), (1, 40), (7, 40), (7, 1 << 20)] {
            let shape = Shape {
                split_bytes,
                reducers,
                memory_bytes: 1 << 20,
            };
            let found = self.ask(program, parameters, shape);
            let expected = self.answer(program, parameters, reducers);
            assert!(
                found == expected,
                "{program} {parameters:?} {shape:?}: {}",
                difference(found.as_bytes(), expected.as_bytes())
            );
        }
    }
}
