//! Drafts the job of a line of `each`, which `job plan` and `schedule put` also take.

use vivat_exec::{COMMAND, STDOUT};
use vivat_shared::commands::EACH_PROGRAM;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::FlagSources;
use crate::args::amounts::Reducers;
use crate::args::each::EachArgs;
use crate::args::job::{PlanArgs, ProgramArgs};
use crate::args::settings::Param;
use crate::draft::secrets::SecretSource;
use crate::draft::{Draft, paths};
use crate::requirements::{self, Requirements};

/// Returns the job of the command.
///
/// # Errors
///
/// Exit 2 for flags without effect, and those of [`Draft::new`].
pub fn draft(app: &App, mut args: EachArgs, given: &FlagSources<'_>) -> Result<Draft, Failure> {
    if given.explicit("reducers") && matches!(args.job.reducers, Some(Reducers::Count(1..))) {
        return Err(Failure::usage(
            "--reducers has no effect: `each` has no shuffle",
        ));
    }
    if args.job.format.is_some() || args.job.reading.encoding.is_some() {
        return Err(Failure::usage(
            "--format and --encoding have no effect: `each` passes files as they are",
        ));
    }
    add_parameters(&mut args.job.params, &args.command, args.stdout);
    let python = requirements::interpreter(&args.command);
    let packages = Requirements::read(&args.requirements, python, &[], &args.job)?;
    if packages.is_some() {
        requirements::add_setup(&mut args.job.params, &[python.to_owned()])?;
    }
    let what = ProgramArgs {
        program: EACH_PROGRAM.to_owned(),
        wasm: None,
        inputs: args.inputs,
        more_inputs: Vec::new(),
    };
    let mut draft = Draft::new(
        what,
        &args.job,
        given,
        &paths::current_dir()?,
        SecretSource::new(app),
    )?;
    if let Some(packages) = packages {
        packages.attach(app, &mut draft)?;
    }
    Ok(draft)
}

/// Lets `job plan` take a line of `each`. For other programs, what follows `--` is input.
pub fn take_command(args: &mut PlanArgs) -> Result<(), Failure> {
    let words = std::env::args_os()
        .skip_while(|word| word != "--")
        .skip(1)
        .count();
    let inputs = &mut args.what.inputs;
    if args.what.program == EACH_PROGRAM && (1..inputs.len()).contains(&words) {
        let command = inputs.split_off(inputs.len() - words);
        add_parameters(&mut args.job.params, &command, args.stdout.take());
    }
    match args.stdout {
        Some(_) => Err(Failure::usage(
            "--stdout is for `job plan each INPUT -- COMMAND`",
        )),
        None => Ok(()),
    }
}

fn add_parameters(params: &mut Vec<Param>, command: &[String], stdout: Option<String>) {
    let all = [
        (COMMAND, serde_json::json!(command).to_string()),
        (STDOUT, stdout.unwrap_or_default()),
    ];
    let given = all.into_iter().filter(|(_, value)| !value.is_empty());
    params.extend(given.map(|(key, value)| Param {
        key: key.to_owned(),
        value,
    }));
}
