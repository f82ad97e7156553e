//! `vivat mrjob`: runs an mrjob script, unchanged, as a job.
//!
//! `describe.py` asks the script for its steps. Each becomes a step of `exec` in a job file, which
//! runs like any other. Only the report at its end is in mrjob's format.

mod printing;

use std::path::Path;

use vivat_client::host;
use vivat_mrjob::describe::{Described, Question};
use vivat_mrjob::job::{self, JobText};
use vivat_shared::view::{JobState, JobView};
use vivat_view::failure::Failure;
use vivat_view::hints::check_success;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::job::ProgramArgs;
use crate::args::mrjob::MrjobArgs;
use crate::draft::{Draft, paths};
use crate::process::temporary::TemporaryDir;
use crate::requirements::{self, Requirements};
use crate::submission::repeat;
use printing::Printing;

/// How Python says that a package is missing or too old.
const IMPORT_ERRORS: [&str; 2] = ["No module named", "ImportError"];

/// Runs the command.
pub async fn mrjob(app: &App, mut args: MrjobArgs, given: &FlagSources<'_>) -> Result<(), Failure> {
    let scratch = TemporaryDir::for_job(app.cluster.is_some(), "vivat-mrjob-")?;
    let near = is_near(app).await?;
    let python = args.python.as_deref().unwrap_or(requirements::PYTHON);
    let packages = Requirements::read(&args.requirements, python, &["mrjob"], &args.job)?;
    let question = Question {
        python: args.python.clone(),
        script: args.script.clone(),
        arguments: [args.known.words(), args.arguments.clone()].concat(),
        near,
        packages: None,
    };
    let description = match describe(app, question, packages.as_ref(), scratch.path()).await? {
        Described::Job {
            description,
            errors,
        } => {
            if !errors.is_empty() {
                app.note(&errors);
            }
            *description
        }
        Described::Help(text) => return app.data(&text),
    };
    if packages.is_some() {
        requirements::add_setup(&mut args.job.params, &description.python)?;
    }
    let parameters: Vec<_> = args
        .job
        .params
        .drain(..)
        .map(|it| (it.key, it.value))
        .collect();
    let typed = job::Invocation {
        script: args.script.clone(),
        inputs: args.inputs.clone(),
        name: args.job.name.clone(),
    };
    let text = JobText::new(&description, &typed, &parameters, near)?;
    text.warnings.iter().for_each(|warning| app.note(warning));
    let draft = draft(app, &text, &args, given, scratch.path(), packages).await?;
    let steps = draft.steps.len();
    let told = |job: &JobView| told(app, job, steps);
    let printing = Printing::new(description.cat_output, draft.output.as_ref());
    let timeout = args.job.timeout;
    let result = printing
        .run(app, draft, timeout, scratch.path(), &told)
        .await;
    if result.as_ref().is_err_and(job::may_live_on) && app.cluster.is_some() {
        // The job's tasks may still need the files that were made for it.
        let _kept = scratch.keep();
    }
    result
}

/// Asks the script for its steps. That imports it, so this machine may need its packages, too.
async fn describe(
    app: &App,
    mut question: Question,
    packages: Option<&Requirements>,
    scratch: &Path,
) -> Result<Described, Failure> {
    let answer = ask(question.clone(), scratch).await;
    let (Err(failure), Some(packages)) = (&answer, packages) else {
        return answer;
    };
    if !IMPORT_ERRORS
        .iter()
        .any(|text| failure.message.contains(text))
    {
        return answer;
    }
    app.note("the script imports what this Python lacks: its requirements go into your cache, too");
    question.packages = Some(packages.install_here()?);
    ask(question, scratch).await
}

async fn ask(question: Question, scratch: &Path) -> Result<Described, Failure> {
    let directory = scratch.to_owned();
    tokio::task::spawn_blocking(move || vivat_mrjob::describe::ask(&question, &directory))
        .await
        .map_err(|_| Failure::failed("the script could not be asked for its steps"))?
}

async fn draft(
    app: &App,
    text: &JobText,
    args: &MrjobArgs,
    given: &FlagSources<'_>,
    scratch: &Path,
    packages: Option<Requirements>,
) -> Result<Draft, Failure> {
    let path = scratch.join("job.toml");
    std::fs::write(&path, &text.toml).map_err(|error| Failure::file("write", &path, &error))?;
    let what = ProgramArgs {
        program: path.to_string_lossy().into_owned(),
        wasm: None,
        inputs: Vec::new(),
        more_inputs: Vec::new(),
    };
    let mut draft = Draft::sized(app, what, &args.job, given, &paths::current_dir()?).await?;
    if let Some(packages) = packages {
        packages.attach(app, &mut draft)?;
    }
    draft.request.ignore_directory(scratch);
    repeat::look_up(app, &mut draft).await?;
    // The script's own number of reducers overrides the flag, because the result may depend on it.
    // The flag is for steps that set none.
    for (step, reducers) in draft.steps.iter_mut().zip(&text.reducers) {
        if let Some(reducers) = reducers {
            step.reducers = *reducers;
        }
    }
    Ok(draft)
}

/// Returns true if tasks run on this machine, where the same Python exists.
async fn is_near(app: &App) -> Result<bool, Failure> {
    if app.cluster.is_none() {
        return Ok(true);
    }
    let host = host::identity();
    let nodes = app.client()?.list_workers().await?;
    let mut live = nodes
        .iter()
        .filter(|node| node.worker.state.is_connected())
        .peekable();
    Ok(live.peek().is_none() || live.any(|node| node.host == host))
}

/// Prints the counters of a job that ended. If it failed, returns why.
fn told(app: &App, job: &JobView, steps: usize) -> Result<(), Failure> {
    if let Some(counters) = vivat_mrjob::report::counters(&job.counters) {
        app.note(&counters);
    }
    if let (JobState::Failed, Some(failure)) = (job.state, &job.failure) {
        return Err(vivat_mrjob::report::failure(job, failure, steps));
    }
    check_success(job)
}
