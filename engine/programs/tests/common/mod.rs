//! Runs a program through the engine and through its oracle.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

mod chain;

use std::collections::BTreeMap;
use std::path::PathBuf;

use tempfile::TempDir;
use vivat_engine::{EngineError, SegmentCompression};
use vivat_local::LocalOptions;
use vivat_programs::{OracleInput, Parameters, expand, find, validate_parameters};
use vivat_shared::attempt::Counters;
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::reading::{Reading, TableFormat};
use vivat_testkit::seeds::sample;

/// Input files of one test.
pub struct Inputs {
    directory: TempDir,
    inputs: Vec<OracleInput>,
    format: InputFormat,
    table: TableFormat,
}

/// The settings in which one run differs from another.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    pub split_bytes: u64,
    pub reducers: u32,
    pub memory_bytes: usize,
}

impl Inputs {
    pub fn new(contents: &[&[u8]]) -> Self {
        let names: Vec<String> = (0..contents.len())
            .map(|index| format!("in/{index}.txt"))
            .collect();
        let names = names.iter().map(String::as_str);
        let files: Vec<_> = names.zip(contents.iter().copied()).collect();
        Self::named(InputFormat::Text, &files)
    }

    /// Makes files with these names, to be read in a format.
    pub fn named(format: InputFormat, files: &[(&str, &[u8])]) -> Self {
        let directory = TempDir::new().unwrap();
        let inputs = files.iter().enumerate().map(|(index, (name, content))| {
            let path = directory.path().join(format!("input-{index}"));
            std::fs::write(&path, content).unwrap();
            OracleInput {
                path,
                display: (*name).to_owned(),
            }
        });
        let inputs = inputs.collect();
        Self {
            directory,
            inputs,
            format,
            table: TableFormat::Csv,
        }
    }

    /// Writes the same tables as JSON lines, for [`Self::try_steps`]. Oracles cannot read them.
    pub fn in_json(mut self) -> Self {
        for input in &self.inputs {
            let mut table = csv::Reader::from_path(&input.path).unwrap();
            let names = table.headers().unwrap().clone();
            let lines = table.records().map(|row| {
                let row = row.unwrap();
                let fields = names.iter().zip(&row);
                let fields: Vec<_> = fields
                    .map(|(name, text)| format!("{name:?}:{text:?}"))
                    .collect();
                format!("{{{}}}\n", fields.join(","))
            });
            std::fs::write(&input.path, lines.collect::<String>()).unwrap();
        }
        self.table = TableFormat::JsonLines;
        self
    }

    pub fn expected(&self, program: &str, parameters: &[(&str, &str)], reducers: u32) -> Vec<u8> {
        let mut out = Vec::new();
        let checked = checked(program, parameters);
        (find(program).unwrap().oracle)(&checked, &self.inputs, reducers, &mut out).unwrap();
        out
    }

    pub fn run(
        &self,
        program: &str,
        parameters: &[(&str, &str)],
        shape: Shape,
    ) -> (Vec<u8>, Counters) {
        self.try_run(program, parameters, shape).unwrap()
    }

    /// Does the same, but returns the error, for tests of what is refused.
    pub fn try_run(
        &self,
        program: &str,
        parameters: &[(&str, &str)],
        shape: Shape,
    ) -> Result<(Vec<u8>, Counters), EngineError> {
        let checked = checked(program, parameters);
        let executable = (find(program).unwrap().build)(&checked).unwrap();
        let scratch = self.directory.path().join("scratch");
        std::fs::create_dir_all(&scratch).unwrap();
        let inputs: Vec<(PathBuf, String)> = self
            .inputs
            .iter()
            .map(|input| (input.path.clone(), input.display.clone()))
            .collect();
        let options = LocalOptions {
            side_files: side_files(program, &checked),
            format: self.format,
            split_bytes: shape.split_bytes,
            reducers: shape.reducers,
            memory_bytes: shape.memory_bytes,
            compression: SegmentCompression::default(),
            skipped_max: 0,
            parameters: checked.to_map(),
        };
        let mut out = Vec::new();
        let counters =
            vivat_local::run(executable.as_ref(), &inputs, &options, &scratch, &mut out)?;
        let left: Vec<_> = std::fs::read_dir(&scratch).unwrap().collect();
        assert!(left.is_empty(), "left in scratch: {left:?}");
        Ok((out, counters))
    }

    /// Runs all steps that a program expands to. Returns the output of the last one.
    pub fn try_steps(
        &self,
        program: &str,
        parameters: &[(&str, &str)],
        shape: Shape,
        skipped_max: u64,
    ) -> Result<Vec<u8>, EngineError> {
        let step = StepSpec {
            parameters: checked(program, parameters).to_map(),
            ..StepSpec::once(program, shape.reducers)
        };
        let scratch = self.directory.path().join("scratch");
        std::fs::create_dir_all(&scratch).unwrap();
        let inputs = self.inputs.iter();
        let inputs: Vec<_> = inputs
            .map(|input| (input.path.clone(), input.display.clone()))
            .collect();
        let (mut broadcast, mut out) = (Vec::new(), Vec::new());
        for step in expand(&step, self.format).unwrap() {
            let entry = find(&step.program).unwrap();
            let checked = validate_parameters(entry, &step.parameters).unwrap();
            let executable = (entry.build)(&checked).unwrap();
            let executable = executable.as_ref();
            let mut parameters = checked.to_map();
            let reading = Reading {
                table: self.table,
                ..Reading::default()
            };
            reading.add_to(&mut parameters);
            let options = LocalOptions {
                side_files: side_files(entry.name, &checked),
                format: self.format,
                split_bytes: shape.split_bytes,
                reducers: step.reducers,
                memory_bytes: shape.memory_bytes,
                compression: SegmentCompression::default(),
                skipped_max,
                parameters,
            };
            out.clear();
            if step.closes {
                let options = (&options, step.rounds_max);
                let rounds = vivat_local::run_rounds(
                    executable, &inputs, options, &broadcast, &scratch, &mut out,
                );
                broadcast = rounds?.pop().unwrap().broadcast;
            } else {
                vivat_local::run_after(
                    executable, &inputs, &options, &broadcast, &scratch, &mut out,
                )?;
            }
        }
        Ok(out)
    }

    /// Returns the output of the oracle for a program that expands to several steps.
    pub fn expected_of_steps(
        &self,
        program: &str,
        parameters: &[(&str, &str)],
        reducers: u32,
    ) -> Vec<u8> {
        let step = StepSpec {
            parameters: checked(program, parameters).to_map(),
            ..StepSpec::once(program, reducers)
        };
        let last = expand(&step, self.format).unwrap().pop().unwrap();
        let entry = find(&last.program).unwrap();
        let checked = validate_parameters(entry, &last.parameters).unwrap();
        let mut out = Vec::new();
        (entry.oracle)(&checked, &self.inputs, last.reducers, &mut out).unwrap();
        out
    }

    /// Compares the output of all steps with the oracle for every combination.
    pub fn check_steps(
        &self,
        program: &str,
        parameters: &[(&str, &str)],
        splits: &[u64],
        memories: &[usize],
    ) {
        for reducers in [1, 2, 5] {
            let expected = self.expected_of_steps(program, parameters, reducers);
            for &split_bytes in splits {
                for &memory_bytes in memories {
                    let shape = Shape {
                        split_bytes,
                        reducers,
                        memory_bytes,
                    };
                    let found = self.try_steps(program, parameters, shape, 0).unwrap();
                    assert!(
                        found == expected,
                        "{program} {parameters:?} {shape:?}: {}",
                        difference(&found, &expected)
                    );
                }
            }
        }
    }

    /// Compares the output of the engine with the oracle for every combination.
    pub fn check(
        &self,
        program: &str,
        parameters: &[(&str, &str)],
        splits: &[u64],
        memories: &[usize],
    ) {
        for (turn, reducers) in [1, 2, 7].into_iter().enumerate() {
            let expected = self.expected(program, parameters, reducers);
            let mut shapes = Vec::new();
            for &split_bytes in splits {
                shapes.extend(memories.iter().map(|&memory_bytes| Shape {
                    split_bytes,
                    reducers,
                    memory_bytes,
                }));
            }
            // Each pair of a split and a memory meets at least one number of reducers.
            for shape in sample(shapes, turn + 2) {
                let (found, _) = self.run(program, parameters, shape);
                assert!(
                    found == expected,
                    "{program} {parameters:?} {shape:?}: {}",
                    difference(&found, &expected)
                );
            }
        }
    }
}

/// Returns the files that parameters name. Their names are their paths.
fn side_files(program: &str, parameters: &Parameters) -> vivat_mapreduce::SideFiles {
    let specs = find(program).unwrap().parameters.iter();
    specs
        .filter(|spec| spec.kind == vivat_programs::ParameterKind::Path)
        .map(|spec| parameters.text(spec.name))
        .filter(|text| !text.is_empty())
        .map(|text| (text.to_owned(), PathBuf::from(text)))
        .collect()
}

fn checked(program: &str, parameters: &[(&str, &str)]) -> Parameters {
    let given: BTreeMap<String, String> = parameters
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    validate_parameters(find(program).unwrap(), &given).unwrap()
}

fn difference(found: &[u8], expected: &[u8]) -> String {
    let at = found
        .iter()
        .zip(expected)
        .position(|(a, b)| a != b)
        .unwrap_or(found.len().min(expected.len()));
    let show = |bytes: &[u8]| {
        let end = bytes.len().min(at + 80);
        String::from_utf8_lossy(&bytes[at.saturating_sub(40).min(end)..end]).into_owned()
    };
    format!(
        "{} bytes, expected {}; at {at} found {:?}, expected {:?}",
        found.len(),
        expected.len(),
        show(found),
        show(expected)
    )
}

/// Returns small texts that are hard to read correctly.
pub fn adversarial() -> Vec<Vec<u8>> {
    let mut all = vec![
        b"".to_vec(),
        b"\n".to_vec(),
        b"\n\n\n".to_vec(),
        b"whale".to_vec(),
        b"the whale\nand the sea".to_vec(),
        b"one\r\ntwo whales\r\n\r\nthree\r\nfour\r".to_vec(),
        b"a\rb\rc whale\r\r\nx\n\r\n".to_vec(),
        b"nul \0 in\0side\n\0\n\0whale\0\n".to_vec(),
        b"bad \xFF utf\xC3 \xE2\x82 x\xF0\x9F\x98 whale\xE2\n\x80\x80\n".to_vec(),
        "Größe ΣΊΣΥΦΟΣ straße İstanbul\u{a0}naïve\u{85}x\u{2003}\u{3000}日本 語\nwhälé\u{b}vt\u{c}ff\n"
            .as_bytes()
            .to_vec(),
    ];
    let mut many = Vec::new();
    for line in 0_u32..300 {
        let text = format!(
            "line {} the Whale {} of\n",
            line % 17,
            "abc".repeat(line as usize % 5)
        );
        many.extend_from_slice(text.as_bytes());
    }
    all.push(many);
    all
}
