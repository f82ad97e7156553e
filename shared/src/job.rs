//! A job as the user submits it.
//!
//! A specification never changes once it is in the log. It doesn't depend on which workers are
//! alive, and its paths are absolute.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::{JobId, ParseIdError};
use crate::notify::Notify;
use crate::reading::TABLE_OF_STEP;
use crate::{dataset, limits, task_settings};

/// Default number of partitions.
pub const REDUCERS_DEFAULT: u32 = 4;
/// Default split size in bytes: 32 MiB.
pub const SPLIT_BYTES_DEFAULT: u64 = 32 * 1024 * 1024;
/// Default number of failures of one task that fail the job.
pub const ATTEMPTS_DEFAULT: u8 = 4;
/// Default priority, on a scale from 0 to 100.
pub const PRIORITY_DEFAULT: u8 = 50;

/// Identifies a machine by its boot id and mount namespace. Two processes with the same identity
/// see the same files at the same paths.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostIdentity(pub String);

/// Which workers can read a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Visibility {
    /// Every worker (`file:///x`), because it is in a shared file system.
    Everyone,
    /// Only workers on one machine: a plain path.
    Host(HostIdentity),
}

/// An input: an absolute path or glob, a dataset, or a URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputPattern {
    /// An absolute path. `*`, `?` and `[...]` make it a glob, unless a file of exactly that name
    /// exists. Or `vivat://NAME`, or a URL, see [`is_url`]; every worker can read datasets and
    /// URLs.
    pub path: String,
    /// As the user wrote it. Programs that print file names print this form.
    pub display: String,
    /// Which workers can read it.
    pub visibility: Visibility,
}

impl InputPattern {
    /// Returns the name of the dataset, if the input is one.
    #[must_use]
    pub fn dataset(&self) -> Option<&str> {
        self.path.strip_prefix(dataset::SCHEME)
    }
}

/// URL schemes for inputs, and the subset that outputs can use.
const SCHEMES_READ: [&str; 5] = ["http://", "https://", "s3://", "gs://", "az://"];
const SCHEMES_WRITTEN: [&str; 3] = ["s3://", "gs://", "az://"];

/// Returns true if the path is a URL, which workers read themselves.
#[must_use]
pub fn is_url(path: &str) -> bool {
    SCHEMES_READ.iter().any(|scheme| path.starts_with(scheme))
}

/// Returns true if a path is in an object store.
pub(crate) fn is_in_store(path: &str) -> bool {
    SCHEMES_WRITTEN
        .iter()
        .any(|scheme| path.starts_with(scheme))
}

/// Where a job's output goes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutputLocation {
    /// A directory that must not exist yet.
    Directory {
        /// Absolute path.
        path: String,
        /// As the user wrote it.
        display: String,
        /// Which workers can write it.
        visibility: Visibility,
    },
    /// A dataset.
    Dataset {
        /// Its name; `None` to name it after the job's id.
        name: Option<String>,
    },
    /// Objects below a prefix of an object store.
    Objects {
        /// `s3://BUCKET/PREFIX` and the like.
        url: String,
    },
}

impl OutputLocation {
    /// Returns the location for display. An unnamed dataset is named after `job`.
    #[must_use]
    pub fn display(&self, job: JobId) -> String {
        match self {
            Self::Directory { display, .. } => display.clone(),
            Self::Dataset { name: Some(name) } => format!("{}{name}", dataset::SCHEME),
            Self::Dataset { name: None } => format!("{}{job}", dataset::SCHEME),
            Self::Objects { url } => url.clone(),
        }
    }

    /// Returns the absolute path, if the output is a directory.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Directory { path, .. } => Some(path),
            Self::Dataset { .. } | Self::Objects { .. } => None,
        }
    }
}

/// How bytes are split into records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display(rename_all = "kebab-case")]
pub enum InputFormat {
    /// Lines.
    Text,
    /// Records of a CSV file with a header.
    Csv,
    /// Each file is one record.
    WholeFile,
    /// Records of this many bytes.
    #[display("fixed:{_0}")]
    Fixed(u32),
}

impl FromStr for InputFormat {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseIdError {
            text: text.to_owned(),
            expected: "a format: text, csv, whole-file or fixed:N",
        };
        match text {
            "text" => Ok(Self::Text),
            "csv" => Ok(Self::Csv),
            "whole-file" => Ok(Self::WholeFile),
            _ => text
                .strip_prefix("fixed:")
                .and_then(|digits| digits.parse().ok())
                .filter(|&bytes| bytes > 0)
                .map(Self::Fixed)
                .ok_or_else(error),
        }
    }
}

/// How the scheduler chooses among workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, Display)]
#[display(rename_all = "kebab-case")]
pub enum Policy {
    /// Where the data is. The task waits for such a worker only for a limited time.
    #[default]
    Locality,
    /// The worker with the fewest attempts per slot.
    LeastLoaded,
    /// Each worker in turn.
    RoundRobin,
    /// A pseudo-random worker, chosen by a hash of the task's id.
    Random,
    /// The worker with the highest observed throughput.
    Score,
}

impl FromStr for Policy {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [
            Self::Locality,
            Self::LeastLoaded,
            Self::RoundRobin,
            Self::Random,
            Self::Score,
        ]
        .into_iter()
        .find(|policy| policy.to_string() == text)
        .ok_or_else(|| ParseIdError {
            text: text.to_owned(),
            expected: "a policy: locality, least-loaded, round-robin, random or score",
        })
    }
}

/// What a step reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepInput {
    /// The job's inputs.
    Job,
    /// The dataset that an earlier step wrote, as lines of text. The number is the step's position
    /// in the job, from 0.
    Step(u16),
}

impl StepInput {
    /// Returns how its bytes are split into records, if the job's inputs have the format `of_job`.
    #[must_use]
    pub fn format(self, of_job: InputFormat) -> InputFormat {
        match self {
            Self::Job => of_job,
            Self::Step(_) => InputFormat::Text,
        }
    }
}

/// A file that every task of a job can read in addition to its input. Tasks get it from their
/// context by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SideFile {
    /// The name by which tasks ask for it; unique in the job.
    pub name: String,
    /// Its location; never a glob.
    pub location: InputPattern,
}

/// One map-shuffle-reduce pass of a job, or several passes, called rounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSpec {
    /// The program's name in the workers' catalogue.
    pub program: String,
    /// Parameters as text; the program's catalogue entry gives them types.
    pub parameters: BTreeMap<String, String>,
    /// Partitions, 1 to [`limits::REDUCERS_MAX`]; 0 if its plan appends [stages](crate::stage).
    pub reducers: u32,
    /// What its maps read. It is the same in every round.
    pub input: StepInput,
    /// The largest number of rounds, 1 to [`limits::ROUNDS_MAX`].
    pub rounds_max: u32,
    /// Whether a `close` attempt ends each of its rounds. Required if it has more than one.
    pub closes: bool,
}

/// How a step is planned and run. It is computed from the step, and never stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepKind {
    /// Rounds of map, shuffle and reduce.
    Shuffle,
    /// SQL, or a program over typed tables. Its plan decides on the [stages](crate::stage).
    Query,
    /// One stage whose tasks run the program over one input after another, like `each`.
    PerInput,
}

impl StepSpec {
    /// Returns how the step is planned and run.
    #[must_use]
    pub fn kind(&self) -> StepKind {
        if !self.has_stages() {
            StepKind::Shuffle
        } else if task_settings::has(self, task_settings::RESULTS) {
            StepKind::PerInput
        } else {
            StepKind::Query
        }
    }

    /// Returns how the bytes of its input are split into records, if the job's inputs have the
    /// format `of_job`. An earlier step's output is read as lines, unless the parameters say that
    /// it is a table.
    #[must_use]
    pub fn format(&self, of_job: InputFormat) -> InputFormat {
        let is_table = self
            .parameters
            .get(TABLE_OF_STEP)
            .is_some_and(|it| it == "csv");
        match self.input {
            StepInput::Step(_) if is_table => InputFormat::Csv,
            input => input.format(of_job),
        }
    }

    /// Returns true if it has no shuffle, and its plan appends stages instead.
    #[must_use]
    pub fn has_stages(&self) -> bool {
        self.reducers == 0
    }

    /// Returns a step that runs once over the job's inputs, without parameters.
    #[must_use]
    pub fn once(program: &str, reducers: u32) -> Self {
        Self {
            program: program.to_owned(),
            parameters: BTreeMap::new(),
            reducers,
            input: StepInput::Job,
            rounds_max: 1,
            closes: false,
        }
    }
}

/// A complete job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// A display name; need not be unique.
    pub name: String,
    /// A comment for people to read.
    pub comment: String,
    /// The inputs of the first step, and of later steps that ask for them.
    pub inputs: Vec<InputPattern>,
    /// How the inputs' bytes are split into records.
    pub format: InputFormat,
    /// Bytes of one split, at least 1.
    pub split_bytes: u64,
    /// At least one. The first step reads the inputs, and a later step reads its
    /// [`StepSpec::input`].
    pub steps: Vec<StepSpec>,
    /// Where the last step's output goes.
    pub output: OutputLocation,
    /// Whether existing output may be replaced.
    pub overwrite: bool,
    /// 0 to 100; higher goes first.
    pub priority: u8,
    /// How the scheduler chooses workers.
    pub policy: Policy,
    /// Number of failures of one task that fails the job, at least 1.
    pub attempts_max: u8,
    /// Milliseconds from submission after which the job fails.
    pub timeout_ms: Option<u64>,
    /// Whether a slow task may get a second attempt that runs beside the first.
    pub speculation: bool,
    /// Number of bad records that may be skipped in the whole job; 0 for none.
    pub skipped_max: u64,
    /// At most [`limits::SIDE_FILES_MAX`].
    pub side_files: Vec<SideFile>,
    /// Whom to notify when the job ends.
    pub notify: Option<Notify>,
    /// Free text that says where the input comes from.
    pub source: String,
    /// The expected size of the input, for display only.
    pub size_hint_bytes: Option<u64>,
}

/// Why a specification was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("job specification: {field}: {problem}")]
pub struct SpecError {
    /// The field.
    pub field: String,
    /// What is wrong with it, or what is allowed.
    pub problem: String,
}

impl JobSpec {
    /// Returns an unnamed job that reads lines of text and has the default settings. Set the fields
    /// to change that:
    ///
    /// ```
    /// use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, StepSpec, Visibility};
    ///
    /// let input = InputPattern {
    ///     path: "vivat://logs".to_owned(),
    ///     display: "vivat://logs".to_owned(),
    ///     visibility: Visibility::Everyone,
    /// };
    /// let steps = vec![StepSpec::once("word-count", 4)];
    /// let spec = JobSpec {
    ///     name: "words".to_owned(),
    ///     ..JobSpec::new(vec![input], steps, OutputLocation::Dataset { name: None })
    /// };
    /// assert_eq!(spec.validate(), Ok(()));
    /// ```
    #[must_use]
    pub fn new(inputs: Vec<InputPattern>, steps: Vec<StepSpec>, output: OutputLocation) -> Self {
        Self {
            name: String::new(),
            comment: String::new(),
            inputs,
            format: InputFormat::Text,
            split_bytes: SPLIT_BYTES_DEFAULT,
            steps,
            output,
            overwrite: false,
            priority: PRIORITY_DEFAULT,
            policy: Policy::default(),
            attempts_max: ATTEMPTS_DEFAULT,
            timeout_ms: None,
            speculation: true,
            skipped_max: 0,
            side_files: Vec::new(),
            notify: None,
            source: String::new(),
            size_hint_bytes: None,
        }
    }

    /// Returns the inputs, and then the places of the side files.
    pub fn inputs_and_side_files(&self) -> impl Iterator<Item = &InputPattern> {
        let side_files = self.side_files.iter().map(|file| &file.location);
        self.inputs.iter().chain(side_files)
    }

    /// Checks every limit that can be checked without the catalogue or a file system.
    ///
    /// # Errors
    ///
    /// Returns an error that names the first field that exceeds its limits.
    pub fn validate(&self) -> Result<(), SpecError> {
        let fail = |field: &str, problem: String| {
            Err(SpecError {
                field: field.to_owned(),
                problem,
            })
        };
        let texts = [
            ("name", &self.name),
            ("comment", &self.comment),
            ("source", &self.source),
        ];
        for (field, text) in texts {
            let bytes_max = if field == "name" {
                limits::NAME_BYTES_MAX
            } else {
                limits::JOB_TEXT_BYTES_MAX
            };
            if text.len() > bytes_max || text.chars().any(char::is_control) {
                return fail(
                    field,
                    format!("at most {bytes_max} bytes and no control characters"),
                );
            }
        }
        if self.inputs.is_empty() || self.inputs.len() > limits::INPUTS_MAX {
            return fail("input", format!("1 to {} patterns", limits::INPUTS_MAX));
        }
        for input in &self.inputs {
            check_input(input)?;
        }
        check_output(&self.output)?;
        if self.split_bytes == 0 {
            return fail("split_size", "at least 1 byte".to_owned());
        }
        if self.steps.is_empty() || self.steps.len() > limits::STEPS_MAX {
            return fail("step", format!("1 to {} steps", limits::STEPS_MAX));
        }
        for (position, step) in self.steps.iter().enumerate() {
            check_step(step)?;
            if let StepInput::Step(read) = step.input
                && usize::from(read) >= position
            {
                return fail(
                    "step",
                    "a step must read the job's input or an earlier step's output".to_owned(),
                );
            }
        }
        check_side_files(&self.side_files)?;
        if self.priority > 100 {
            return fail("priority", "0 to 100".to_owned());
        }
        if self.attempts_max == 0 {
            return fail("max_attempts", "at least 1".to_owned());
        }
        self.notify.as_ref().map_or(Ok(()), Notify::validate)
    }
}

fn check_input(input: &InputPattern) -> Result<(), SpecError> {
    if let Some(name) = input.dataset() {
        return dataset::check_name("input", name);
    }
    if is_url(&input.path) {
        return check_url("input", &input.path);
    }
    check_path("input", &input.path)
}

fn check_output(output: &OutputLocation) -> Result<(), SpecError> {
    match output {
        OutputLocation::Directory { path, .. } => check_path("output", path),
        OutputLocation::Dataset { name: None } => Ok(()),
        OutputLocation::Dataset { name: Some(name) } => dataset::check_name("output", name),
        OutputLocation::Objects { url } => {
            if is_in_store(url) {
                return check_url("output", url);
            }
            Err(SpecError {
                field: "output".to_owned(),
                problem: format!("one of {}", SCHEMES_WRITTEN.join(", ")),
            })
        }
    }
}

fn check_url(field: &str, url: &str) -> Result<(), SpecError> {
    let fits = url.len() <= limits::PATH_BYTES_MAX;
    if fits && !url.chars().any(char::is_control) {
        return Ok(());
    }
    Err(SpecError {
        field: field.to_owned(),
        problem: format!(
            "a URL of at most {} bytes without control characters",
            limits::PATH_BYTES_MAX
        ),
    })
}

fn check_path(field: &str, path: &str) -> Result<(), SpecError> {
    if !path.starts_with('/') || path.len() > limits::PATH_BYTES_MAX || path.contains('\0') {
        let problem = format!(
            "an absolute path of at most {} bytes is needed, not `{}`",
            limits::PATH_BYTES_MAX,
            path.escape_debug().take(80).collect::<String>()
        );
        return Err(SpecError {
            field: field.to_owned(),
            problem,
        });
    }
    Ok(())
}

fn check_step(step: &StepSpec) -> Result<(), SpecError> {
    let fail = |field: &str, problem: String| {
        Err(SpecError {
            field: field.to_owned(),
            problem,
        })
    };
    if step.program.is_empty() || step.program.len() > limits::NAME_BYTES_MAX {
        return fail(
            "program",
            format!("a name of 1 to {} bytes", limits::NAME_BYTES_MAX),
        );
    }
    let may_have_stages = (crate::stage::PROGRAMS.contains(&step.program.as_str())
        || step.kind() == StepKind::PerInput)
        && !step.closes;
    if step.has_stages() && !may_have_stages || step.reducers > limits::REDUCERS_MAX {
        return fail("reducers", format!("1 to {}", limits::REDUCERS_MAX));
    }
    if step.rounds_max == 0 || step.rounds_max > limits::ROUNDS_MAX {
        return fail("rounds", format!("1 to {}", limits::ROUNDS_MAX));
    }
    if step.rounds_max > 1 && !step.closes {
        let problem = "a step that repeats needs a program that closes its rounds";
        return fail("rounds", problem.to_owned());
    }
    Ok(())
}

fn check_side_files(files: &[SideFile]) -> Result<(), SpecError> {
    let fail = |problem: String| {
        Err(SpecError {
            field: "side_files".to_owned(),
            problem,
        })
    };
    if files.len() > limits::SIDE_FILES_MAX {
        return fail(format!("at most {}", limits::SIDE_FILES_MAX));
    }
    let mut names = BTreeSet::new();
    for file in files {
        let fits = (1..=limits::NAME_BYTES_MAX).contains(&file.name.len());
        if !fits || file.name.chars().any(char::is_control) {
            return fail(format!(
                "names of 1 to {} bytes without control characters",
                limits::NAME_BYTES_MAX
            ));
        }
        if !names.insert(&file.name) {
            return fail(format!("`{}` is listed twice", file.name));
        }
        check_input(&file.location)?;
    }
    Ok(())
}
