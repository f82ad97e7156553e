//! `vivat completion SHELL`. The script calls this binary for each completion, so it knows
//! programs, parameters, and the jobs and datasets of the cluster.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap::{Command, CommandFactory};
use clap_complete::engine::{
    ArgValueCompleter, CompletionCandidate, PathCompleter, ValueCompleter,
};
use clap_complete::env::{CompleteEnv, Shells};
use vivat_client::{ClientError, LeaderClient};
use vivat_shared::dataset::SCHEME;
use vivat_shared::shown::shown;
use vivat_shared::threads;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::{Cli, FlagSources};

/// The script sets it to the name of its shell.
const VARIABLE: &str = "VIVAT_COMPLETE";
/// Somebody has pressed a key, and waits.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The newest jobs are offered.
const JOBS_MAX: u32 = 50;
const CLUSTER_FLAGS: [&str; 4] = ["--cluster", "--context", "--identity", "--config"];

/// Words with their descriptions.
type Choices = Vec<(String, String)>;

/// Prints the script.
pub fn completion(app: &App, shell: clap_complete::Shell) -> Result<(), Failure> {
    let (shells, mut script) = (Shells::builtins(), Vec::new());
    let known = shells
        .completer(&shell.to_string())
        .ok_or_else(|| Failure::usage(format!("there are no completions for {shell}")))?;
    known
        .write_registration(VARIABLE, "vivat", "vivat", "vivat", &mut script)
        .map_err(|error| Failure::output(&error))?;
    app.data(&String::from_utf8_lossy(&script))
}

/// Prints completions and ends the process, if the script has started it.
pub fn answer_shell() {
    CompleteEnv::with_factory(|| with_choices(Cli::command(), ""))
        .var(VARIABLE)
        .complete();
}

fn with_choices(command: Command, parent: &str) -> Command {
    let name = command.get_name().to_owned();
    let command = command.mut_args(|arg| {
        let value = arg
            .get_value_names()
            .and_then(<[_]>::first)
            .map_or("", |it| it.as_str());
        let (choices, has_paths): (fn(&str) -> Choices, bool) = match (parent, value) {
            (_, "PROGRAM|JOB.toml") => (programs, true),
            (_, "PROGRAM") | ("program", "NAME") => (programs, false),
            (_, "JOB") => (jobs, false),
            (_, "INPUT" | "DEST") => (dataset_addresses, true),
            ("data", "NAME") => (datasets, false),
            _ if arg.get_id() == "params" => (parameters, false),
            _ => return arg,
        };
        arg.add(ArgValueCompleter::new(move |typed: &OsStr| {
            let start = typed.to_string_lossy();
            let matching = choices(&start)
                .into_iter()
                .filter(|it| it.0.starts_with(&*start));
            let candidate = |(word, help): (String, String)| {
                CompletionCandidate::new(word).help(Some(shown(&help).into_owned().into()))
            };
            let paths = has_paths.then(|| PathCompleter::any().complete(typed));
            matching
                .map(candidate)
                .chain(paths.into_iter().flatten())
                .collect::<Vec<_>>()
        }))
    });
    command.mut_subcommands(|sub| with_choices(sub, &name))
}

fn programs(_typed: &str) -> Choices {
    vivat_programs::catalogue()
        .iter()
        .map(|it| (it.name.to_owned(), it.summary.to_owned()))
        .collect()
}

fn parameters(_typed: &str) -> Choices {
    let program = std::env::args_os().find_map(|word| vivat_programs::find(word.to_str()?));
    let word = |name: &str| {
        name.strip_suffix('*')
            .map_or_else(|| format!("{name}="), str::to_owned)
    };
    program
        .iter()
        .flat_map(|it| it.parameters)
        .map(|it| (word(it.name), it.help.to_owned()))
        .collect()
}

fn jobs(_typed: &str) -> Choices {
    let jobs = ask(async |client| client.list_jobs(JOBS_MAX).await).unwrap_or_default();
    jobs.iter()
        .map(|job| {
            (
                job.job_id.to_string(),
                format!("{}, {}", job.name, job.state.word()),
            )
        })
        .collect()
}

fn datasets(_typed: &str) -> Choices {
    let datasets = ask(async |client| client.list_datasets().await).unwrap_or_default();
    datasets
        .into_iter()
        .map(|it| {
            (
                it.name,
                vivat_view::quantity::ByteSize(it.bytes).to_string(),
            )
        })
        .collect()
}

fn dataset_addresses(typed: &str) -> Choices {
    // The name of a file must not wait for the cluster.
    let datasets = typed
        .starts_with("viv")
        .then(|| datasets(typed))
        .into_iter()
        .flatten();
    datasets
        .map(|(name, size)| (format!("{SCHEME}{name}"), size))
        .collect()
}

/// Asks the cluster that the typed line would use. A message would disturb that line, so there is
/// none.
fn ask<T>(question: impl AsyncFnOnce(LeaderClient) -> Result<T, ClientError>) -> Option<T> {
    let mut line = Vec::from(["vivat", "top"].map(OsString::from));
    let typed: Vec<_> = std::env::args_os()
        .map(|it| it.to_string_lossy().into_owned())
        .collect();
    // Bash makes words of these signs.
    let typed = typed.join("\0").replace("\0:\0", ":").replace("\0=\0", "=");
    let mut words = typed.split('\0').flat_map(|word| word.splitn(2, '='));
    while let Some(flag) = words.find(|word| CLUSTER_FLAGS.contains(word)) {
        line.push(format!("{flag}={}", words.next()?).into());
    }
    let parsed = crate::parse(&line).ok()?;
    let app = App::new(
        &parsed.cli.global,
        &FlagSources::new(&parsed.matches, &parsed.configured),
        parsed.config,
    )
    .ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .ok()?;
    let answer = runtime.block_on(async {
        tokio::time::timeout(WAIT_MAX, question(app.client().ok()?))
            .await
            .ok()?
            .ok()
    });
    threads::drop_in_background(runtime);
    answer
}
