//! A program's entry in the catalogue, and the check of the parameters that users give it.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use derive_more::Display;
use vivat_mapreduce::{Program, SideFiles, edits};
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::task_settings;

use super::parameters::{ParameterError, ParameterSpec, Parameters};
use crate::{Executable, Runner};

/// A program that is ready to run, or the error about a parameter that it refuses.
pub type Built = Result<Box<dyn Executable>, ParameterError>;

/// Makes a program from checked parameters. It runs in the client that submits the job and on every
/// worker, so it must depend on the parameters alone.
pub type Build = fn(&Parameters) -> Built;

/// Wraps a program for the engine, in the type that a [`Build`] returns.
///
/// # Errors
///
/// Never returns an error.
pub fn built(program: impl Program) -> Built {
    Ok(Box::new(Runner::new(program)))
}

/// Writes the expected output of a job: all its parts, concatenated. Takes the parameters, the
/// inputs in order, the number of reducers and the output.
pub type Oracle = fn(&Parameters, &[OracleInput], u32, &mut dyn Write) -> io::Result<()>;

/// An oracle that also takes the job's side files.
pub type OracleWithFiles =
    fn(&Parameters, &[OracleInput], u32, &SideFiles, &mut dyn Write) -> io::Result<()>;

/// Returns the steps that run in place of a step of a job. Takes that step, its parameters and the
/// format of the job's input.
pub type Expand = fn(&StepSpec, &Parameters, InputFormat) -> Result<Vec<StepSpec>, ParameterError>;

/// What runs in place of a step of a job.
#[derive(Debug, Clone, Copy)]
pub enum Steps {
    /// The given step.
    One,
    /// The given step, with parameters that this function adds for the format of the job's input.
    OfFormat(fn(&StepSpec, InputFormat) -> StepSpec),
    /// The steps that this function returns.
    Several(Expand),
}

/// An input format without its record length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display(rename_all = "kebab-case")]
pub enum Format {
    /// Lines of text.
    Text,
    /// CSV with a header.
    Csv,
    /// Each file is one record.
    WholeFile,
    /// Records of a fixed length.
    #[display("fixed:N")]
    Fixed,
}

impl Format {
    /// Returns the kind of a format.
    #[must_use]
    pub fn of(format: InputFormat) -> Self {
        match format {
            InputFormat::Text => Self::Text,
            InputFormat::Csv => Self::Csv,
            InputFormat::WholeFile => Self::WholeFile,
            InputFormat::Fixed(_) => Self::Fixed,
        }
    }
}

/// One input of an oracle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OracleInput {
    /// The file.
    pub path: PathBuf,
    /// Its name as the user would type it.
    pub display: String,
}

/// A program and what users are told about it.
#[derive(Debug, Clone, Copy)]
pub struct ProgramEntry {
    /// Its name in jobs.
    pub name: &'static str,
    /// A description in one line.
    pub summary: &'static str,
    /// The parameters that it takes.
    pub parameters: &'static [ParameterSpec],
    /// The input formats that it reads.
    pub formats: &'static [Format],
    /// A command that can be run as it is in a checkout of the repository.
    pub example: &'static str,
    /// Makes the program.
    pub build: Build,
    /// Writes the output that the program must produce.
    pub oracle: Oracle,
    /// Does the same for a program that finds side files by their names. Other programs get paths
    /// as parameters.
    pub oracle_with_files: Option<OracleWithFiles>,
    /// What runs in place of a step with this program.
    pub steps: Steps,
    /// The names of parameters that are commands. In a job file, a list holds a command's words.
    pub commands: &'static [&'static str],
    /// Whether the output is CSV with a header if the input is.
    pub writes_tables: bool,
    /// Whether the output is CSV with a header whatever the input is.
    pub always_writes_tables: bool,
    /// Whether the output is a model for other programs. Users are then shown the rounds instead of
    /// the output.
    pub writes_model: bool,
}

impl ProgramEntry {
    /// Describes a program of one step that reads and writes lines of text, takes no parameters and
    /// has no oracle. Set the fields to change that:
    ///
    /// ```
    /// use vivat_engine::program::entry::{Built, Format, ProgramEntry};
    /// use vivat_engine::program::parameters::Parameters;
    /// # fn build(_: &Parameters) -> Built { unimplemented!() }
    /// const ENTRY: ProgramEntry = ProgramEntry {
    ///     formats: &[Format::Text, Format::WholeFile],
    ///     ..ProgramEntry::new("line-lengths", "counts the lines of each length", build)
    /// };
    /// ```
    #[must_use]
    pub const fn new(name: &'static str, summary: &'static str, build: Build) -> Self {
        Self {
            name,
            summary,
            parameters: &[],
            formats: &[Format::Text],
            example: "",
            build,
            oracle: no_oracle,
            oracle_with_files: None,
            steps: Steps::One,
            commands: &[],
            writes_tables: false,
            always_writes_tables: false,
            writes_model: false,
        }
    }

    /// Returns whether the program reads inputs of that format.
    #[must_use]
    pub fn accepts(&self, format: InputFormat) -> bool {
        self.formats.contains(&Format::of(format))
    }
}

/// The oracle of programs without one. `--sequential` prints its error.
fn no_oracle(_: &Parameters, _: &[OracleInput], _: u32, _: &mut dyn Write) -> io::Result<()> {
    Err(io::Error::new(
        io::ErrorKind::Unsupported,
        "this program has no oracle: run it without --sequential",
    ))
}

/// Checks the given parameters and fills in the defaults.
///
/// # Errors
///
/// Returns an error about the first parameter that is unknown, missing or has an invalid value.
pub fn check_parameters(
    entry: &ProgramEntry,
    given: &BTreeMap<String, String>,
) -> Result<Parameters, ParameterError> {
    let error = |parameter: &str, detail: String| ParameterError {
        program: entry.name.to_owned(),
        parameter: parameter.to_owned(),
        detail,
    };
    for name in given
        .keys()
        .filter(|name| !task_settings::NAMES.contains(&name.as_str()))
    {
        if !entry.parameters.iter().any(|spec| spec.is(name)) {
            return Err(error(name, unknown(entry, name)));
        }
    }
    let mut values = BTreeMap::new();
    for spec in entry.parameters {
        if spec.is_many() {
            for (name, value) in given.iter().filter(|(name, _)| spec.is(name)) {
                let checked = spec.kind.check(value);
                checked.map_err(|detail| error(name, detail))?;
                values.insert(name.clone(), value.clone());
            }
            continue;
        }
        let value = match (given.get(spec.name), spec.default) {
            (Some(value), _) => value.as_str(),
            (None, Some(default)) => default,
            (None, None) => {
                let detail = format!(
                    "it must be given: -p {}=..., {}",
                    spec.name,
                    spec.kind.describe()
                );
                return Err(error(spec.name, detail));
            }
        };
        spec.kind
            .check(value)
            .map_err(|detail| error(spec.name, detail))?;
        values.insert(spec.name.to_owned(), value.to_owned());
    }
    Ok(Parameters {
        program: entry.name,
        values,
    })
}

/// Returns advice if the user tries to order or limit a result that has no named columns.
fn unordered(entry: &ProgramEntry, name: &str) -> Option<&'static str> {
    let reads_tables = entry.accepts(InputFormat::Csv);
    let is_asked = matches!(name, "order-by" | "limit" | "limit-by");
    let chooses_rows = entry.parameters.iter().any(|spec| spec.name == "where");
    let is_ordered = entry.parameters.iter().any(|spec| spec.name == "order-by");
    if !reads_tables || !is_asked || !chooses_rows || is_ordered {
        return None;
    }
    Some(match entry.writes_model {
        true => {
            "the result is a model, which has no rows to order: choose the rows to learn from with \
             `where`"
        }
        false => {
            "the result is lines without names of columns: choose rows with `where`, and order the \
             result with the program sort"
        }
    })
}

fn unknown(entry: &ProgramEntry, name: &str) -> String {
    if let Some(remedy) = unordered(entry, name) {
        return remedy.to_owned();
    }
    let known = entry.parameters.iter().map(|spec| spec.name);
    let nearest = known
        .clone()
        .map(|known| (edits(known, name), known))
        .min()
        .filter(|&(distance, known)| distance <= (known.len() / 3).max(1));
    match nearest {
        Some((_, nearest)) => format!("there is no such parameter, did you mean `{nearest}`?"),
        None => format!(
            "there is no such parameter, there are: {}",
            known.collect::<Vec<_>>().join(", ")
        ),
    }
}
