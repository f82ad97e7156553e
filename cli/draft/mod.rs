//! Turns flags and a job file into a job's specification, and checks it before anything is
//! submitted.

mod credentials;
mod format;
pub mod inputs;
pub mod job_file;
pub mod outages;
mod own_output;
pub mod path_params;
pub mod paths;
pub mod piped;
pub mod programs;
pub mod reading;
mod reducers;
pub mod request;
mod scheduled;
pub mod secrets;
mod step_names;
mod table_output;
pub mod task_flags;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use vivat_files::source::Sharing;
use vivat_programs::{Executable, ParameterError, Parameters};
use vivat_shared::details::Details;
use vivat_shared::job::{
    HostIdentity, InputFormat, JobSpec, OutputLocation, REDUCERS_DEFAULT, SideFile, StepInput,
    StepSpec,
};
use vivat_shared::keys::KeyRecord;
use vivat_shared::limits::NAME_BYTES_MAX;
use vivat_shared::notify::Notify;
use vivat_shared::reading::Reading;
use vivat_shared::submission::Submission;
use vivat_view::failure::Failure;
use vivat_view::quantity::{ByteSize, TimeSpan};
use vivat_view::query;

use self::format::input_format;
use self::job_file::{JobFile, StepFile};
use self::paths::Location;
use self::piped::Piped;
use self::reading::{check_reading, check_values, is_typed, reading_of, table_format};
use self::request::Request;
use self::scheduled::sampled;
use self::secrets::{NamedSecrets, SecretSource};
use self::step_names::{check_names, step_input};
use crate::args::FlagSources;
use crate::args::amounts::Reducers;
use crate::args::job::ProgramArgs;
use crate::args::settings::{JobArgs, Param};

type SideFiles = Vec<(String, Location)>;

/// A job as the user asked for it. Only the place of its output may be missing.
#[derive(Debug, Clone)]
pub struct Draft {
    /// Inputs, resolved.
    pub inputs: Vec<Location>,
    /// Output, resolved, when one is named.
    pub output: Option<Location>,
    /// How bytes become records.
    pub format: InputFormat,
    /// The steps that are submitted. One user step may expand into several.
    pub steps: Vec<StepSpec>,
    /// The key, when one is named.
    pub key: Option<String>,
    /// What the key stands for.
    pub request: Request,
    /// The job that the same key and request have submitted before.
    pub earlier: Option<KeyRecord>,
    /// The resolved side files, by name.
    pub side_files: SideFiles,
    /// The secrets that the job names.
    pub secrets: NamedSecrets,
    /// The job as it was typed, and by whom.
    pub typed: Submission,
    /// What this process has noticed about the inputs.
    pub details: Details,
    /// Whether the output is a temporary directory that this process reads and removes.
    pub is_interim: bool,
    /// The file that this process makes of such an output.
    pub final_file: Option<Location>,
    /// The output is a dataset, and the masters let `--reuse` replace it only if a job wrote it.
    pub masters_know_reuse: bool,
    /// The steps and side files with which programs over typed tables read rows of text. `None` if
    /// no such program runs as a query.
    over_text: Option<(Vec<StepSpec>, SideFiles)>,
    /// Keeps the copies of piped inputs.
    pub piped: Vec<Piped>,
    settings: JobArgs,
    notify: Option<Notify>,
}

impl Draft {
    /// Returns true if results that are up to date are kept.
    pub fn reuses(&self) -> bool {
        self.settings.reuse
    }

    /// Returns the time after which the job fails.
    pub fn job_timeout(&self) -> Option<TimeSpan> {
        self.settings.job_timeout
    }

    /// Returns true if the job notifies somebody of its end.
    pub fn notifies(&self) -> bool {
        self.notify.is_some()
    }

    /// Combines flags and job file. A flag overrides the file, and the file overrides the default.
    /// Parameters, side files and the output come from `args`, which a caller may have changed.
    ///
    /// # Errors
    ///
    /// Exit 2 for wrong usage and parameters, 3 for an unknown program or a job
    /// file that is not there.
    pub fn new(
        what: ProgramArgs,
        args: &JobArgs,
        given: &FlagSources<'_>,
        directory: &Path,
        source: SecretSource,
    ) -> Result<Self, Failure> {
        Self::build(what, args, given, directory, source, None)
    }

    /// `first` is an earlier draft of the same job. It has read the pipes and counted the reducers.
    fn build(
        what: ProgramArgs,
        args: &JobArgs,
        given: &FlagSources<'_>,
        directory: &Path,
        source: SecretSource,
        first: Option<Self>,
    ) -> Result<Self, Failure> {
        let (what, module) = what.with_module();
        let file = job_file::load(&what.program, given)?;
        let mut settings = settings(&file, args, given, first.as_ref())?;
        let params: Vec<Param> = args.params.iter().cloned().chain(module).collect();
        let typed_inputs = inputs::typed(what, &file);
        let steps = steps(&file.step, &params, &settings, given);
        let steps = steps.map_err(|failure| inputs::with_input(failure, &typed_inputs))?;
        credentials::check(&steps, settings.notify.as_deref(), source)?;
        let secrets = NamedSecrets::for_job(&settings.secrets, &steps, source)?;
        set_defaults(&mut settings, &steps, &file, given);
        let typed_inputs = typed_inputs?;
        let submission = inputs::submission(&steps, &typed_inputs);
        let mut inputs = inputs::locations(&typed_inputs, directory)?;
        let (output, details) = own_output::outputs(&settings, args, directory)?;
        let own = own_output::own_output(&details, output.as_ref(), false);
        let found = input_format(&steps, &settings, &sampled(&inputs, given)?, &own)?;
        let (format, mut reading) = (found.input, settings.reading.reading(found.table));
        check_flags(&steps, &settings, &reading, format)?;
        let expanded = [false, true].map(|is_typed| expand(&steps, format, is_typed));
        let notify = settings.notify.as_deref().map(notify).transpose()?;
        let side_files = side_files(file.side_files.clone(), args, directory)?;
        let request = Request::new(&steps, &settings, &inputs, output.as_ref(), &side_files)
            .without_defaults(&file, given);
        let [of_text, of_types] = expanded.map(|expanded| {
            let (mut expanded, mut side_files) = (expanded?, side_files.clone());
            task_flags::apply(&mut expanded, &settings)?;
            path_params::attach(&mut expanded, &mut side_files, directory)?;
            Ok::<_, Failure>((expanded, side_files))
        });
        let (mut of_text, mut of_types) = (of_text?, of_types?);
        // Pipes are read last, so that a mistake in a flag is reported at once.
        let (piped, inputs, request) = match first {
            Some(first) => (first.piped, first.inputs, first.request),
            None => (inputs::take_piped(&mut inputs)?, inputs, request),
        };
        if !piped.is_empty() && settings.format.is_none() && format == InputFormat::Csv {
            reading.table = table_format(&inputs, &own, &settings.reading);
            check_reading(&reading, format)?;
        }
        add_reading(of_text.0.iter_mut().chain(&mut of_types.0), &reading);
        let is_typed = of_text.0 != of_types.0
            && is_typed(&sampled(&inputs, given)?, &own, &steps, &settings, &reading);
        let ((mut expanded, side_files), over_text) = match is_typed {
            true => (of_types, Some(of_text)),
            false => (of_text, None),
        };
        path_params::add_versions(&mut expanded, &side_files, inputs.iter().chain(&output));
        let draft = Self {
            inputs,
            output,
            format,
            steps: expanded,
            key: settings.key.clone(),
            request,
            earlier: None,
            side_files,
            secrets,
            typed: submission,
            is_interim: false,
            details,
            masters_know_reuse: false,
            final_file: None,
            over_text,
            piped,
            settings,
            notify,
        };
        draft.check_table_output().map(|()| draft)
    }

    /// Returns true if a program over typed tables runs as a query.
    pub fn has_typed_programs(&self) -> bool {
        self.over_text.is_some()
    }

    /// Lets such programs read rows of text instead.
    pub fn use_text_programs(&mut self) {
        if let Some(over_text) = self.over_text.take() {
            (self.steps, self.side_files) = over_text;
        }
    }

    /// Returns advice if a CSV file would be read as plain lines, header included, by a program
    /// that can also read tables.
    pub fn advice(&self) -> Option<String> {
        const READ_BOTH: [&str; 3] = ["sort", "sort-sample", "join"];
        let program = self.steps.first()?.program.as_str();
        if self.settings.format.is_some()
            || self.format != InputFormat::Text
            || !READ_BOTH.contains(&program)
        {
            return None;
        }
        let table = self.inputs.iter().find(|place| {
            let ending = Path::new(&place.path).extension();
            ending.is_some_and(|ending| ending.eq_ignore_ascii_case("csv"))
        })?;
        Some(format!(
            "{} is read as lines; with --format csv it is a table with a header",
            table.display
        ))
    }

    /// Returns true if a side file ends with this command, so that a cluster needs a copy.
    pub fn has_temporary_side_file(&self) -> bool {
        self.side_files
            .iter()
            .any(|(_, place)| piped::is_piped(Path::new(&place.path)))
    }

    /// Returns the paths that are local to this machine.
    pub fn files_of_this_host(&self) -> impl Iterator<Item = &Path> {
        let side_files = self.side_files.iter().map(|(_, place)| place);
        // The installer of `--requirements` is uploaded by itself, wherever the other files are.
        let side_files = side_files.filter(|place| !piped::is_piped(Path::new(&place.path)));
        let places = self.inputs.iter().chain(&self.output).chain(side_files);
        let here = places.filter(|place| !place.everyone);
        here.map(|place| Path::new(&place.path))
    }

    /// Returns the specification with which workers write the output themselves.
    ///
    /// # Errors
    ///
    /// Those of [`Self::spec`].
    pub fn spec_in_place(&self) -> Result<JobSpec, Failure> {
        let host = vivat_client::host::identity();
        let output = self.output.clone().map(|place| place.output(&host));
        self.spec(
            output.unwrap_or(OutputLocation::Dataset { name: None }),
            &host,
        )
    }

    /// Returns the specification, with this output.
    ///
    /// # Errors
    ///
    /// Exit 2 when a value is out of its bounds.
    pub fn spec(&self, output: OutputLocation, host: &HostIdentity) -> Result<JobSpec, Failure> {
        let settings = self.settings.clone();
        let mut spec = JobSpec {
            name: settings.name.unwrap_or_default(),
            comment: settings.comment.unwrap_or_default(),
            inputs: self
                .inputs
                .iter()
                .map(|place| place.clone().input(host))
                .collect(),
            format: self.format,
            split_bytes: settings.split_size.0,
            steps: self.steps.clone(),
            output,
            overwrite: self.overwrites(),
            priority: settings.priority,
            policy: settings.policy,
            attempts_max: settings.attempts_max,
            timeout_ms: settings.job_timeout.map(TimeSpan::as_ms),
            speculation: settings.speculation,
            skipped_max: settings.skipped_max,
            source: settings.source.unwrap_or_default(),
            size_hint_bytes: settings.size_hint.map(|ByteSize(bytes)| bytes),
            notify: self.notify.clone(),
            side_files: self
                .side_files
                .iter()
                .map(|(name, place)| SideFile {
                    name: name.clone(),
                    location: place.clone().input(host),
                })
                .collect(),
        };
        vivat_shared::secrets::add(&mut spec, &self.secrets.names);
        inputs::check(spec).map_err(|error| {
            Failure::new(
                "invalid-job",
                vivat_view::failure::exit::USAGE,
                format!("{}: {}", error.field, error.problem),
            )
        })
    }
}

/// Returns the settings of the flags and the job file, with the reducers of an earlier draft.
fn settings(
    file: &JobFile,
    args: &JobArgs,
    given: &FlagSources<'_>,
    first: Option<&Draft>,
) -> Result<JobArgs, Failure> {
    let mut settings = file.settings(given)?;
    if settings.output.is_none() && args.output.is_some() {
        settings.output.clone_from(&args.output);
        settings.overwrite = args.overwrite;
    }
    if let Some(first) = first {
        settings.reducers = first.settings.reducers;
    }
    Ok(settings)
}

/// Sets the defaults that depend on the steps.
fn set_defaults(
    settings: &mut JobArgs,
    steps: &[StepSpec],
    file: &JobFile,
    given: &FlagSources<'_>,
) {
    settings.name.get_or_insert_with(|| name_of(steps));
    let is_asked = given.is_set("speculation") || file.has_key("speculation");
    settings.speculation &= is_asked || task_flags::has_backups_by_default(steps, settings);
}

/// Returns the side files of a job file and of the flags.
fn side_files(
    mut all: BTreeMap<String, String>,
    args: &JobArgs,
    directory: &Path,
) -> Result<SideFiles, Failure> {
    let typed = args.side_files.iter();
    all.extend(typed.map(|file| (file.name.clone(), file.path.clone())));
    let place =
        |(name, typed): (_, String)| Ok((name, Location::parse(&typed, "side file", directory)?));
    all.into_iter().map(place).collect()
}

/// Refuses flags that would have no effect.
fn check_flags(
    steps: &[StepSpec],
    settings: &JobArgs,
    reading: &Reading,
    format: InputFormat,
) -> Result<(), Failure> {
    let has_sql = steps
        .iter()
        .any(|step| step.program == vivat_shared::query::PROGRAM);
    if settings.skipped_max > 0 && !has_sql && steps.iter().all(query::is_query) {
        return Err(Failure::usage(
            "--skip-bad-records has no effect on a program over typed tables",
        ));
    }
    // Each table of a query takes the flags that fit its format.
    let finds_formats =
        query::reads_input(steps) || steps.first().is_some_and(query::reads_batches);
    match finds_formats && format == InputFormat::WholeFile {
        true => check_values(reading),
        false => check_reading(reading, format),
    }
}

/// Returns a program's parameters, checked and with defaults. Builds the program, because some
/// checks happen only there.
pub fn parameters(step: &StepSpec) -> Result<Parameters, Failure> {
    build_program(step).map(|(parameters, _)| parameters)
}

/// Returns whether small input files may share a task or a mapper. `slots` is the number of slots
/// that can run the step's maps.
pub fn sharing(step: &StepSpec, format: InputFormat, slots: u32) -> Sharing {
    build_program(step).map_or(Sharing::Nothing, |(_, program)| {
        Sharing::for_program(program.as_ref(), step.format(format), slots)
    })
}

/// Checks the parameters of a step, and builds its program.
pub fn build_program(step: &StepSpec) -> Result<(Parameters, Box<dyn Executable>), Failure> {
    let entry = programs::find(&step.program)?;
    let refused = |error: ParameterError| Failure::from(&error.cause());
    let mut parameters = step.parameters.clone();
    reading_of(&mut parameters)?;
    if crate::tables::require().is_err() {
        // Only queries know it. The worker that runs one checks it.
        parameters.remove(vivat_shared::query::KEY_ORDER);
    }
    vivat_programs::build(entry, &parameters, step.has_stages()).map_err(refused)
}

fn steps(
    steps: &[StepFile],
    params: &[Param],
    settings: &JobArgs,
    given: &FlagSources<'_>,
) -> Result<Vec<StepSpec>, Failure> {
    check_names(steps)?;
    if steps.len() > 1 && !params.is_empty() {
        return Err(
            Failure::usage("-p with a job file of several steps: which step is meant?")
                .hint("set the parameter in the file's [step.params]"),
        );
    }
    steps
        .iter()
        .enumerate()
        .map(|(position, step)| {
            let mut parameters: BTreeMap<String, String> = step
                .params
                .iter()
                .map(|(key, value)| {
                    let is_command = vivat_programs::is_command(&step.program, key);
                    let text = if is_command {
                        value.words()
                    } else if step.program == vivat_shared::query::PROGRAM
                        && key == vivat_shared::query::RELOAD
                    {
                        value.joined("\n")
                    } else {
                        value.text()
                    };
                    (key.clone(), text)
                })
                .collect();
            for param in params {
                parameters.insert(param.key.clone(), param.value.clone());
            }
            let own_reducers = step.reducers.filter(|_| !given.explicit("reducers"));
            let step = StepSpec {
                parameters,
                input: step_input(steps, position)?,
                rounds_max: step.rounds.unwrap_or(1),
                closes: step.rounds.is_some(),
                ..StepSpec::once(
                    &step.program,
                    own_reducers
                        .unwrap_or(settings.reducers.map_or(REDUCERS_DEFAULT, Reducers::count)),
                )
            };
            task_flags::check_reducers(&step)?;
            let format = settings.format.map_or(InputFormat::Text, |it| it.input);
            let (_, executable) = build_program(&vivat_programs::with_format(&step, format))?;
            if step.closes && !executable.closes() {
                let number = position + 1;
                return Err(Failure::usage(format!(
                    "job file: rounds of step {number}: {} does not close rounds, so it has one",
                    step.program
                ))
                .hint("remove `rounds`"));
            }
            Ok(step)
        })
        .collect()
}

/// Expands each user step into the steps that implement it, and checks that it accepts its input
/// format. The last step of an expansion writes the user step's output. With `is_typed`,
/// programs over tables become queries where they can.
fn expand(
    steps: &[StepSpec],
    format: InputFormat,
    is_typed: bool,
) -> Result<Vec<StepSpec>, Failure> {
    let mut all = Vec::new();
    let mut places: Vec<u16> = Vec::new();
    let mut steps = steps.to_vec();
    for position in 0..steps.len() {
        if let StepInput::Step(read) = steps[position].input {
            let (earlier, rest) = steps.split_at_mut(position);
            query::pass_table(&earlier[usize::from(read)], &mut rest[0], format);
        }
    }
    for step in &steps {
        let entry = programs::find(&step.program)?;
        let input = match step.input {
            StepInput::Job => StepInput::Job,
            StepInput::Step(read) => StepInput::Step(places[usize::from(read)]),
        };
        let step = &StepSpec {
            input,
            ..step.clone()
        };
        let read = step.format(format);
        if !entry.accepts(read) {
            return Err(Failure::usage(format!(
                "{} does not read the format {read}, which its input has",
                entry.name
            )));
        }
        let expanded = vivat_programs::expand(step, format);
        let expanded = expanded.map_err(|error| Failure::from(&error.cause()))?;
        let query = match is_typed && read == InputFormat::Csv {
            true => query::as_query(step, &parameters(step)?),
            false => None,
        };
        let expanded = query.map_or(expanded, |query| vec![query]);
        let expanded = vivat_programs::placed(expanded, all.len());
        for step in expanded.iter().filter(|expanded| *expanded != step) {
            parameters(step)?;
        }
        all.extend(expanded);
        // If the number does not fit, the job has more steps than allowed, and is refused later.
        places.push(u16::try_from(all.len().saturating_sub(1)).unwrap_or(u16::MAX));
    }
    Ok(all)
}

/// Returns the name of a job that the user did not name: its programs, as far as they fit.
fn name_of(steps: &[StepSpec]) -> String {
    let programs: Vec<&str> = steps.iter().map(|step| step.program.as_str()).collect();
    let mut name = programs.join("+");
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

/// Parses `--notify`: a URL, or a command with arguments, quoted as in a shell.
fn notify(typed: &str) -> Result<Notify, Failure> {
    if ["http://", "https://"]
        .iter()
        .any(|it| typed.starts_with(it))
    {
        return Ok(Notify::Webhook {
            url: typed.to_owned(),
        });
    }
    let argv = shlex::split(typed)
        .filter(|argv| !argv.is_empty())
        .ok_or_else(|| Failure::usage(format!("--notify: neither a URL nor a command: {typed}")))?;
    Ok(Notify::Command { argv })
}

/// Returns a directory of this machine as a place for output.
pub fn local_output(path: PathBuf) -> Result<Location, Failure> {
    let typed = path.to_string_lossy().into_owned();
    Location::parse(&typed, "output", Path::new("/"))
}

/// Tells the steps that read the job's input how to read it.
fn add_reading<'s>(steps: impl Iterator<Item = &'s mut StepSpec>, reading: &Reading) {
    for step in steps.filter(|step| step.input == StepInput::Job) {
        reading.add_to(&mut step.parameters);
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod text_tests;
