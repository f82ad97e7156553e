//! The program `each`: runs a command for each file, and takes the files that it makes.
//!
//! A confined process serves one input after another (`frames`). It belongs to one step of one job,
//! and is kept for that step's next task. The worker decides what becomes of the results.

mod exchange;
mod foreign;
mod server;
mod source;
mod suffix;
mod template;
mod version;

use std::time::Duration;

use vivat_engine::program::entry::{Built, Format, ProgramEntry};
use vivat_engine::program::parameters::{ParameterSpec, Parameters, flag, text};
use vivat_engine::{
    CloseReport, CloseTask, EngineError, Executable, FileProgram, FileTask, MapReport, MapTask,
    PartReport, PlanTask, ReduceTask, Results, StageEnd, StageSetting, StageTask, TableFacts,
};
use vivat_mapreduce::{Attempt, ProgramError};
use vivat_shared::attempt::InputOrigin;
use vivat_shared::cause::FailureCause;
use vivat_shared::commands::{EACH_PROGRAM, SUFFIX};
use vivat_shared::dataset::is_contained;
use vivat_shared::job::{InputFormat, StepSpec};
use vivat_shared::task_settings::names_results;

use self::exchange::Exchange;
use self::server::{Lifetime, Server, Servers};
use self::source::Source;
use self::suffix::Compressed;
use self::template::{FILE, OUT, Values};
use super::launcher::{Launch, OUT_FOLDER};
use super::settings::{Role, Settings};
use super::{CPU_TIME, FILE_SIZE, MEMORY, NETWORK, OPEN_FILES, SETUP, TIMEOUT, VARIABLES, frames};

pub use self::foreign::foreign_placeholder;
pub use self::source::{BatchReader, ReadBatches};
pub use self::version::{add_file_versions, hash_programs};

/// The parameter with the command.
pub const COMMAND: &str = Role::Each.word();
/// The parameter that names standard output as a result.
pub const STDOUT: &str = "stdout";
/// The parameter that stands for whatever else the results depend on.
pub const VERSION: &str = "version";
/// The parameter that allows what looks like a placeholder of GNU parallel.
pub const LITERAL_BRACES: &str = "literal-braces";

/// Where the copy of an input is if it cannot have the path that the user typed.
const INPUT_FOLDER: &str = "vivat-in";

/// Nobody knows how long a command takes, so the last tasks must be small.
const TASKS_PER_SLOT: u32 = 32;
/// A new process may take seconds to import its libraries.
const FRESH_TASKS_PER_SLOT: u32 = 4;

/// The program. A binary registers it unless one of its own has that name.
pub const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        text(
            COMMAND,
            "with {}, {name}, {stem} and {out}; a list in JSON or quoted words",
        )
        .required(),
        text(
            STDOUT,
            "name of the result that standard output is: {name}.gz",
        ),
        text(
            VERSION,
            "any text; when it changes, --reuse runs every input again",
        ),
        flag(
            LITERAL_BRACES,
            "{.}, {/} and the like are the command's own text",
        ),
        VARIABLES,
        ParameterSpec {
            default: Some("24h"),
            help: "fail a command that takes longer",
            ..TIMEOUT
        },
        MEMORY,
        CPU_TIME,
        OPEN_FILES,
        FILE_SIZE,
        NETWORK,
        SETUP,
        text(
            "serves",
            "for the Python module: the command reads frames of bytes, records or batches",
        ),
        flag("warm", "with `serves`: one process serves several tasks"),
        text(
            SUFFIX,
            "with `serves`: what the name of an input's result ends with",
        ),
    ],
    formats: &[Format::WholeFile, Format::Text, Format::Csv],
    example: "vivat run each data/input/*.txt -p \"command=wc -l {}\"",
    commands: &[COMMAND],
    ..ProgramEntry::new(
        EACH_PROGRAM,
        "a command for each file, as `vivat each` runs it",
        build,
    )
};

/// Returns true if a command writes results to `{out}`.
#[must_use]
pub fn uses_out(command: &str) -> bool {
    template::has(command, OUT)
}

/// Refuses a command that can leave no result. Call it before a result with files is replaced.
///
/// # Errors
///
/// The step is one of `each` with neither `{out}` nor a name for standard output.
pub fn check_leaves_results(step: &StepSpec, output: &str) -> Result<(), FailureCause> {
    let given = |name| step.parameters.get(name).map_or("", String::as_str);
    let has_results = uses_out(given(COMMAND)) || !given(STDOUT).is_empty() || is_served(step);
    if step.program != EACH_PROGRAM || !names_results(step) || has_results {
        return Ok(());
    }
    Err(FailureCause::InvalidParameter {
        program: EACH_PROGRAM.to_owned(),
        parameter: COMMAND.to_owned(),
        detail: format!(
            "it can leave no result, so the one in {output} stays: \
             let it write into {{out}}, or add --stdout NAME"
        ),
    })
}

/// Returns true if a step's command is the Python module's.
#[must_use]
pub fn is_served(step: &StepSpec) -> bool {
    step.parameters
        .get("serves")
        .is_some_and(|form| !form.is_empty())
}

fn build(parameters: &Parameters) -> Built {
    if parameters.text(COMMAND).trim().is_empty() {
        return Err(parameters.error(COMMAND, "it is empty".to_owned()));
    }
    let settings = Settings::from_parameters(parameters)?;
    let stdout = Some(parameters.text(STDOUT)).filter(|name| !name.is_empty());
    let is_name = |it: &str| is_contained(it) && !template::has(it, FILE) && !uses_out(it);
    if let Some(name) = stdout.filter(|name| !is_name(name)) {
        let detail = format!("`{name}` leads out of the result: use a name like {{name}}.gz");
        return Err(parameters.error(STDOUT, detail));
    }
    if let Some(word) = settings
        .words(Role::Each)
        .iter()
        .find(|it| it.contains("{out}/../"))
    {
        return Err(parameters.error(COMMAND, format!("`{word}` leads out of the result")));
    }
    let serves = match parameters.text("serves") {
        "" => None,
        "bytes" => Some(Source::Bytes),
        "records" => Some(Source::Records),
        "batches" => Some(Source::Batches(Default::default())),
        _ => {
            return Err(parameters.error("serves", "it takes bytes, records or batches".to_owned()));
        }
    };
    let lifetime = match (&serves, parameters.is_true("warm")) {
        (None, _) => Lifetime::Launcher,
        (Some(_), true) => Lifetime::Step,
        (Some(_), false) => Lifetime::Attempt,
    };
    Ok(Box::new(Each {
        settings,
        serves,
        suffix: parameters.text(SUFFIX).to_owned(),
        stdout: stdout.map(str::to_owned),
        servers: Servers::new(lifetime),
    }))
}

struct Each {
    settings: Settings,
    stdout: Option<String>,
    /// What the command gets, if it reads the frames itself.
    serves: Option<Source>,
    suffix: String,
    servers: Servers,
}

impl Each {
    fn launch(&self, task: &FileTask<'_>, server: &Server) -> Result<Vec<u8>, ProgramError> {
        let (words, path) = (&server.words, path_of_copy(task, server));
        let out = server.directory.path().join(OUT_FOLDER);
        let values = Values {
            file: &path,
            name: task.name,
            out: &out.to_string_lossy(),
        };
        if let Some(refusal) = values.refusal(self.settings.words(Role::Each)) {
            return Err(ProgramError::new(refusal));
        }
        let launch = Launch {
            program: server.program.clone(),
            words: words.iter().map(|word| values.fill(word)).collect(),
            modified_ns: match task.file.file.origin {
                InputOrigin::FileSystem { modified_ns } => u64::try_from(modified_ns).ok(),
                InputOrigin::Dataset { .. } | InputOrigin::Remote { .. } => None,
            },
            is_piped: !words.iter().any(|word| template::has(word, FILE)),
            stdout: match task.has_names {
                true => self.result_name(task.name),
                false => Some(String::new()),
            },
            has_out: words.iter().any(|word| uses_out(word)),
            path,
        };
        postcard::to_vec(&launch).map_err(|error| ProgramError::new(error.to_string()))
    }
}

/// Returns the path that the user typed if the copy can have it, because commands print it.
fn path_of_copy(task: &FileTask<'_>, server: &Server) -> String {
    let typed = task.file.file.display.as_str();
    let is_free = |path: &&str| {
        let path = path.trim_start_matches("./");
        let first = path.split('/').next().unwrap_or_default();
        is_contained(path) && first != OUT_FOLDER && !server.directory.has(first.as_bytes())
    };
    match [typed, task.name].into_iter().find(is_free) {
        // Commands would take these for an option, or for a file with more arguments.
        Some(path) if path.starts_with(['-', '+', '@']) => format!("./{path}"),
        Some(path) => path.to_owned(),
        None => format!("{INPUT_FOLDER}/{}", task.name),
    }
}

impl FileProgram for Each {
    fn tasks_per_slot(&self) -> u32 {
        match self.servers.lifetime {
            Lifetime::Launcher | Lifetime::Step => TASKS_PER_SLOT,
            Lifetime::Attempt => FRESH_TASKS_PER_SLOT,
        }
    }

    fn result_name(&self, name: &str) -> Option<String> {
        if self.serves.is_some() {
            // Without a suffix, the command names its results itself.
            return (!self.suffix.is_empty()).then(|| suffix::renamed(name, &self.suffix));
        }
        let values = Values {
            file: "",
            name,
            out: "",
        };
        self.stdout.as_ref().map(|stdout| values.fill(stdout))
    }

    fn depends_on_parameter(&self, name: &str) -> bool {
        // Whoever raises a limit for the inputs that failed wants to keep the others.
        let limits = [TIMEOUT, MEMORY, CPU_TIME, OPEN_FILES, FILE_SIZE];
        name != LITERAL_BRACES && limits.iter().all(|limit| limit.name != name)
    }

    fn depends_on_side_file(&self, name: &str) -> bool {
        // Python packs equal functions into different bytes, so it describes them in `version`.
        self.serves.is_none()
            || self
                .settings
                .words(Role::Each)
                .iter()
                .all(|word| word != name)
    }

    fn reads_table(&self, setting: StageSetting<'_>) -> bool {
        match self.serves {
            None | Some(Source::Bytes) => false,
            Some(Source::Records) => setting.format == InputFormat::Csv,
            Some(Source::Batches(_)) => true,
        }
    }

    fn plan_table(&self, task: PlanTask<'_>, keeps_going: bool) -> Result<TableFacts, EngineError> {
        match self.serves {
            Some(Source::Batches(_)) => (BatchReader::installed()?.plan)(task, keeps_going),
            None | Some(Source::Bytes | Source::Records) => Ok(TableFacts::default()),
        }
    }

    fn survey_table(
        &self,
        task: StageTask<'_>,
        output: &mut dyn std::io::Write,
    ) -> Result<StageEnd, EngineError> {
        (BatchReader::installed()?.survey)(&task, output)
    }

    fn run(&self, task: &FileTask<'_>, results: &mut dyn Results) -> Result<(), EngineError> {
        let (server, mut child) = self.servers.take(&self.settings, task).map_err(failed)?;
        child.stderr().name_input(&task.file.file.display);
        let (head, mut results, time_max) = match self.serves {
            None => (
                self.launch(task, &server).map_err(failed)?,
                Compressed::No(results),
                self.settings.timeout,
            ),
            // Such a command reports its progress, so only silence ends it.
            Some(_) => {
                let result = self
                    .result_name(task.name)
                    .filter(|_| task.has_names)
                    .unwrap_or_default();
                let head = serde_json::json!({"input": task.file.file.display, "result": result});
                (
                    head.to_string().into_bytes(),
                    Compressed::new(&result, results)?,
                    Duration::MAX,
                )
            }
        };
        let mut exchange = Exchange::new(
            child,
            task.job_scratch.to_owned(),
            &mut results,
            task.counters,
        );
        exchange.send(frames::INPUT, &head)?;
        let source = self.serves.as_ref().unwrap_or(&Source::Bytes);
        source.read(task, &mut |bytes| exchange.send(frames::DATA, bytes))?;
        let (ended, process) = exchange.finish(time_max)?;
        self.servers.keep(server, process);
        ended.map_err(failed)?;
        results
            .finish()
            .map_err(|source| EngineError::Output { source })
    }

    fn end_attempt(&self, attempt: Attempt<'_>) {
        self.servers.end_attempt(attempt);
    }
}

fn failed(source: ProgramError) -> EngineError {
    EngineError::Program { source }
}

fn no_shuffle() -> EngineError {
    failed(ProgramError::new("`each` has no shuffle"))
}

impl Executable for Each {
    fn map(&self, _: &mut MapTask<'_>) -> Result<MapReport, EngineError> {
        Err(no_shuffle())
    }

    fn reduce(&self, _: &mut ReduceTask<'_>) -> Result<PartReport, EngineError> {
        Err(no_shuffle())
    }

    fn close(&self, _: &mut CloseTask<'_>) -> Result<CloseReport, EngineError> {
        Err(no_shuffle())
    }

    fn closes(&self) -> bool {
        false
    }

    fn as_per_file(&self) -> Option<&dyn FileProgram> {
        Some(self)
    }
}
