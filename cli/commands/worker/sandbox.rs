//! Turns the flags for the commands of jobs into a worker's settings, and into labels that publish
//! them.

use std::io;
use std::path::Path;

use vivat_disk::{create_private_dir, ensure_private_dir};
use vivat_files::secrets::OwnCredentials;
use vivat_shared::commands::{
    CommandRules, ENVIRONMENTS_LABEL, MISSING_SEPARATOR, PROGRAMS_LABEL, PROGRAMS_SEPARATOR,
    SANDBOX_LABEL, SANDBOX_MISSING_LABEL, SandboxMode, refuses_commands,
};
use vivat_shared::settings::{ADMIN_COMMANDS_LABEL, ON};
use vivat_view::failure::Failure;
use vivat_view::suggest;
use vivat_worker::WorkerConfig;

use crate::args::commands::CommandArgs;
use crate::process::resources::set_resources;

/// Sets the rules, and labels that say how far this machine can enforce them.
///
/// # Errors
///
/// If it cannot be determined what this machine can enforce.
pub async fn set(config: &mut WorkerConfig, args: CommandArgs) -> Result<(), Failure> {
    check_programs(&args.programs)?;
    let mut rules = args.rules();
    // With an identity, the worker runs other people's commands. If it was asked to keep secrets,
    // it does not even start without the basic parts.
    let has_identity = config.environment.transport.keyring().is_some();
    if args.sandbox.is_none() && has_identity && config.flag_for_secrets().is_none() {
        rules.sandbox = SandboxMode::Basic;
        // Whoever keeps their credentials from a party does not trust its admins either.
        config.admin_rights.best_effort_sandbox = config.own_credentials == OwnCredentials::Share;
    }
    rules.groups = vivat_exec::delegated_groups();
    if let Some(groups) = &rules.groups {
        tracing::info!(groups = %groups.display(), "commands have control groups of their own");
    }
    let labels = labels(&rules, &config.dir).await.map_err(|error| {
        Failure::failed(format!(
            "cannot find out how commands are confined: {error}"
        ))
    })?;
    config.labels.extend(labels);
    if refuses_commands(&config.labels) {
        let for_admins = config.admin_rights.best_effort_sandbox;
        tracing::warn!(
            runs_those_of_admins = for_admins,
            "commands are refused; with --sandbox best-effort they run in what the machine has"
        );
        if for_admins {
            config
                .labels
                .insert(ADMIN_COMMANDS_LABEL.to_owned(), ON.to_owned());
        }
    }
    if !args.programs.is_empty() {
        let only = args.programs.join(PROGRAMS_SEPARATOR);
        config.labels.insert(PROGRAMS_LABEL.to_owned(), only);
    }
    config.programs = args.programs;
    config.commands = rules;
    if args.environments {
        let environments = config.dir.join("environments");
        ensure_private_dir(&environments, vivat_exec::commands_group())
            .map_err(|error| Failure::file("make", &environments, &error))?;
        config.environments = Some(environments);
        config
            .labels
            .insert(ENVIRONMENTS_LABEL.to_owned(), ON.to_owned());
    }
    set_resources(config, args.resources.unwrap_or_default(), args.devices)
}

/// Refuses the names of programs that do not exist: with a typing error, the worker would run none.
fn check_programs(names: &[String]) -> Result<(), Failure> {
    let all = vivat_programs::catalogue().iter();
    let known: Vec<&str> = all
        .chain(vivat_programs::hidden())
        .map(|entry| entry.name)
        .chain([vivat_exec::MODULE_NAME])
        .collect();
    let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) else {
        return Ok(());
    };
    let failure = Failure::usage(format!("--programs: there is no program `{unknown}`"));
    Err(match suggest::closest(unknown, known) {
        Some(close) => failure.hint(format!("did you mean `{close}`?")),
        None => failure.hint("`vivat program list` shows all"),
    })
}

/// Returns the labels. Confines a process to find out what this machine can do.
async fn labels(rules: &CommandRules, dir: &Path) -> io::Result<Vec<(String, String)>> {
    let mut labels = vec![(SANDBOX_LABEL.to_owned(), rules.sandbox.word().to_owned())];
    if rules.sandbox == SandboxMode::Off {
        tracing::warn!("commands of jobs are not confined: they may do what this worker may");
        return Ok(labels);
    }
    let (rules, dir) = (rules.clone(), dir.to_owned());
    let probing = tokio::task::spawn_blocking(move || {
        create_private_dir(&dir)?;
        vivat_exec::missing_parts(&rules, &dir)
    });
    let missing = probing.await.map_err(io::Error::other)??;
    for missing in &missing {
        tracing::warn!(
            part = missing.part.word(),
            why = missing.why.as_str(),
            "commands are only partly sandboxed"
        );
    }
    if !missing.is_empty() {
        let text: Vec<String> = missing.iter().map(ToString::to_string).collect();
        let text = text.join(MISSING_SEPARATOR);
        labels.push((SANDBOX_MISSING_LABEL.to_owned(), text));
    }
    Ok(labels)
}
