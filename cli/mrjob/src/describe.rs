//! Asks a script what it would run, in a process of the user's Python.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::{fs, io};

use serde::Deserialize;
use vivat_view::failure::{Failure, exit};

/// The helper that runs in the user's Python.
const DESCRIBE: &str = include_str!("describe.py");
/// The helper that starts commands which need some preparation.
const TASK: &str = include_str!("task.py");
/// The helper that runs the script in tasks.
const SCRIPT: &str = include_str!("script.py");
/// The Python that is used if none is named.
const PYTHON: &str = "python3";
/// How to install mrjob, which the script needs, and what mrjob itself needs.
const INSTALL: &str = "pip install mrjob==0.7.4 'setuptools<81', with Python 3.12 or older; or \
    name a Python that has it: --python PATH or VIVAT_PYTHON";

/// A script, and how to ask it for its steps.
#[derive(Debug, Clone)]
pub struct Question {
    /// The Python that the user named, if any.
    pub python: Option<String>,
    /// The script, as typed.
    pub script: String,
    /// Its own arguments.
    pub arguments: Vec<String>,
    /// Whether tasks run on this machine.
    pub near: bool,
    /// A folder of packages that come before those of this Python.
    pub packages: Option<PathBuf>,
}

/// What the script answered.
#[derive(Debug)]
pub enum Described {
    /// The script has described its job.
    Job {
        /// The steps and their files.
        description: Box<Description>,
        /// What the script said on standard error.
        errors: String,
    },
    /// The script's help, because its arguments ask for it.
    Help(String),
}

/// A job as its script describes it.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Description {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// Files that the job needs: the name in the working directory, and the path.
    pub files: BTreeMap<String, String>,
    /// The command that starts Python in tasks.
    pub python: Vec<String>,
    /// Variables of its tasks.
    pub environment: BTreeMap<String, String>,
    /// Inputs among the script's own arguments.
    pub inputs: Vec<String>,
    /// `SORT_VALUES`.
    pub sort_values: bool,
    /// `PARTITIONER`.
    pub partitioner: Option<String>,
    /// `HADOOP_INPUT_FORMAT`.
    pub input_format: Option<String>,
    /// `HADOOP_OUTPUT_FORMAT`.
    pub output_format: Option<String>,
    /// `--output-dir`.
    pub output: Option<String>,
    /// `--cat-output` or `--no-output`.
    pub cat_output: Option<bool>,
    /// Options that were given, and are ignored.
    #[serde(default)]
    pub unread: Vec<String>,
    /// Where Python keeps packages that users installed for themselves.
    pub user_base: Option<String>,
}

/// One step: commands as argument vectors.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Step {
    /// `None` passes lines on unchanged.
    pub mapper: Option<Vec<String>>,
    /// `None` if there is no combiner.
    pub combiner: Option<Vec<String>>,
    /// One command for mapper and combiner, if that is possible.
    pub map_combine: Option<Vec<String>>,
    /// `None` if the mappers' output is the result.
    pub reducer: Option<Vec<String>>,
    /// Whether the mapper is given whole files (`mapper_raw`).
    pub raw: bool,
    /// Whether the mapper can read several files and tell them apart.
    pub frames: bool,
    /// Hadoop's properties.
    pub jobconf: BTreeMap<String, String>,
}

/// What `describe.py` writes.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Answer {
    Failed { error: Problem },
    Job(Box<Description>),
}

#[derive(Debug, Deserialize)]
struct Problem {
    kind: ProblemKind,
    message: String,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum ProblemKind {
    /// mrjob cannot be imported.
    Mrjob,
    /// The script raised an exception.
    Script,
    /// The script exited, as it does on wrong arguments.
    Arguments,
    /// It has steps that only Hadoop or Spark can run, or no steps.
    Refused,
    /// It ended without starting a job.
    NoJob,
}

/// Asks the script. Files that are generated for the job go to `directory`.
///
/// # Errors
///
/// Exit 3 if the script, Python or mrjob is missing; 2 if the script cannot be imported, refuses
/// its arguments or describes nothing that can be run.
pub fn ask(question: &Question, directory: &Path) -> Result<Described, Failure> {
    let script = Path::new(&question.script);
    let about = fs::metadata(script).map_err(|error| Failure::file("read", script, &error))?;
    if about.is_dir() {
        return Err(Failure::usage(format!(
            "{} is a directory, not a script",
            script.display()
        )));
    }
    let write = |name: &str, text: &str| -> Result<PathBuf, Failure> {
        let path = directory.join(name);
        fs::write(&path, text).map_err(|error| Failure::file("write", &path, &error))?;
        Ok(path)
    };
    let helper = write("describe.py", DESCRIBE)?;
    write("vivat_task.py", TASK)?;
    write("vivat_script.py", SCRIPT)?;
    let python = question.python.as_deref().unwrap_or(PYTHON);
    let output = Command::new(python)
        .arg(helper)
        .arg(directory)
        .arg(of_tasks(question))
        .arg(question.packages.clone().unwrap_or_default())
        .arg(script)
        .args(&question.arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| no_python(python, &error))?;
    answer(question, directory, &output)
}

/// Returns the Python for the tasks. Empty means the interpreter that describes the script. Other
/// machines may lack that interpreter, so they use `python3` unless the user named one.
fn of_tasks(question: &Question) -> String {
    match &question.python {
        Some(_) => String::new(),
        None if question.near => String::new(),
        None => PYTHON.to_owned(),
    }
}

fn no_python(python: &str, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::NotFound => Failure::not_found(format!("there is no Python `{python}`"))
            .hint("name one that has mrjob: --python PATH or VIVAT_PYTHON"),
        _ => Failure::failed(format!("cannot run Python `{python}`: {error}")),
    }
}

fn answer(question: &Question, directory: &Path, output: &Output) -> Result<Described, Failure> {
    let errors = String::from_utf8_lossy(&output.stderr)
        .trim_end()
        .to_owned();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let path = directory.join("job.json");
    let text = match fs::read(&path) {
        Ok(text) => text,
        Err(_) if output.status.success() => return Ok(Described::Help(printed)),
        Err(_) => {
            let message = format!(
                "the script could not be asked for its steps: {}",
                output.status
            );
            return Err(refusal(&message, &errors));
        }
    };
    let answer: Answer = serde_json::from_slice(&text).map_err(|error| {
        Failure::failed(format!(
            "cannot read the script's description of its job: {error}"
        ))
    })?;
    match answer {
        Answer::Job(description) => Ok(Described::Job {
            description,
            errors,
        }),
        Answer::Failed { error } => Err(explain(question, &error, &errors)),
    }
}

fn refusal(message: &str, errors: &str) -> Failure {
    let told = [message, errors]
        .into_iter()
        .filter(|text| !text.is_empty());
    Failure::usage(told.collect::<Vec<_>>().join("\n"))
}

fn explain(question: &Question, problem: &Problem, errors: &str) -> Failure {
    let script = &question.script;
    let message = problem.message.trim_end();
    match problem.kind {
        ProblemKind::Mrjob => Failure::new(
            "mrjob-not-found",
            exit::NOT_FOUND,
            format!(
                "{} cannot import mrjob: {message}",
                question.python.as_deref().unwrap_or(PYTHON)
            ),
        )
        .hint(INSTALL),
        ProblemKind::Script => refusal(&format!("{script} cannot be loaded\n{message}"), errors),
        ProblemKind::Arguments => refusal(&format!("{script} refuses its arguments"), errors)
            .hint("put the script's own arguments after `--`"),
        ProblemKind::Refused => refusal(&format!("{script} cannot be run here: {message}"), errors),
        ProblemKind::NoJob => refusal(&format!("{script} starts no job"), errors)
            .hint("it ends with: if __name__ == '__main__': NameOfTheJob.run()"),
    }
}
