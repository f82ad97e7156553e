//! The layout of help and of man pages. `--help` is short, and `vivat help COMMAND` has everything.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command, CommandFactory};
use vivat_view::failure::Failure;

use crate::args::Cli;

/// The commands, by who uses them.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Run jobs",
        &[
            "run", "sql", "each", "submit", "schedule", "mrjob", "program",
        ],
    ),
    ("Watch jobs", &["job", "ui", "top"]),
    ("Work with data", &["describe", "data", "value", "gen"]),
    (
        "Operate a cluster",
        &[
            "dev", "cluster", "node", "master", "worker", "service", "relay", "health",
        ],
    ),
    ("Set up", &["config", "completion", "man"]),
];
const GLOBAL: &str = "Global options";
/// Short help only names the options under these headings, because many commands have them.
const NAMED_ONLY: [&str; 2] = [super::reading::HEADING, GLOBAL];
const SETTINGS: &str =
    "Every flag can also be set as VIVAT_<COMMAND>_<FLAG>, or in the config file.";

/// Returns help in our layout if `error` is help, and any other error as it is.
pub fn with_layout(error: clap::Error, grammar: Command, arguments: &[OsString]) -> clap::Error {
    let is_short = match error.kind() {
        ErrorKind::DisplayHelp => arguments.iter().any(|it| it == "--help" || it == "-h"),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => true,
        _ => return error,
    };
    let globals = names(&grammar, GLOBAL);
    let grammar = lay_out(grammar, "", is_short.then_some(&globals));
    grammar
        .try_get_matches_from(arguments)
        .err()
        .unwrap_or(error)
}

/// Returns a line that names the options under a heading, if there are any.
fn names(command: &Command, heading: &str) -> String {
    let options = command
        .get_arguments()
        .filter(|flag| flag.get_help_heading() == Some(heading) && !flag.is_hide_set());
    let name = |it: &Arg| match it.get_short() {
        Some(letter) => format!(" -{letter}"),
        None => format!(" --{}", it.get_long().unwrap_or_default()),
    };
    match options.map(name).collect::<String>().as_str() {
        "" => String::new(),
        names => format!("{heading}:{names}\n"),
    }
}

/// Puts examples first. With `globals`, the line that names them, the help is short.
fn lay_out(mut command: Command, path: &str, globals: Option<&str>) -> Command {
    let header = *command.get_styles().get_header();
    let examples = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let examples = examples
        .split_once('\n')
        .map(|(head, rest)| format!("{header}{head}{header:#}\n{rest}"));
    let body = match (path, globals) {
        ("", Some(_)) => groups(&command),
        ("", None) => format!(
            "{}\n\n{header}{GLOBAL}:{header:#}\n{{options}}",
            groups(&command)
        ),
        _ => "{all-args}".to_owned(),
    };
    let mut end = SETTINGS.to_owned();
    if let Some(globals) = globals {
        end = format!(
            "{}{globals}`vivat help{path}` explains all options.",
            names(&command, NAMED_ONLY[0])
        );
        if let Some(about) = command.get_long_about().cloned() {
            command = command.about(about);
        }
        let help = Arg::new("help")
            .short('h')
            .long("help")
            .action(ArgAction::HelpShort)
            .hide(true);
        command = command.disable_help_flag(true).arg(help).mut_args(|arg| {
            match arg.get_help_heading() {
                Some(heading) if NAMED_ONLY.contains(&heading) => arg.hide(true),
                _ => arg,
            }
        });
    }
    if let Some(examples) = examples {
        command = command.before_help(examples);
    }
    let template =
        format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{{before-help}}{body}{{after-help}}");
    command
        .help_template(template)
        .after_help(end)
        .mut_subcommands(|sub| {
            let path = format!("{path} {}", sub.get_name());
            lay_out(sub, &path, globals)
        })
}

fn groups(grammar: &Command) -> String {
    let (header, literal) = (
        grammar.get_styles().get_header(),
        grammar.get_styles().get_literal(),
    );
    let group = |(title, names): (&str, &[&str])| {
        let mut text = format!("{header}{title}:{header:#}");
        for name in names {
            let about = grammar
                .find_subcommand(name)
                .and_then(Command::get_about)
                .cloned()
                .unwrap_or_default();
            let _infallible = write!(text, "\n  {literal}{name:12}{literal:#}{about}");
        }
        text
    };
    GROUPS.map(group).join("\n\n")
}

/// Writes `vivat.1`, `vivat-job-list.1` and so on.
pub fn write_man_pages(directory: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(directory)
        .and_then(|()| {
            clap_mangen::generate_to(with_examples_in_description(Cli::command()), directory)
        })
        .map_err(|error| Failure::file("write", directory, &error))
}

fn with_examples_in_description(command: Command) -> Command {
    let about = command.get_long_about().or(command.get_about());
    let text =
        [about, command.get_after_help()].map(|it| it.map(ToString::to_string).unwrap_or_default());
    command
        .long_about(text.join("\n\n"))
        .after_help(None::<&str>)
        .mut_subcommands(with_examples_in_description)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(command: &Command, words: &[&str]) {
        let arguments: Vec<OsString> = [words, &["--help"]]
            .concat()
            .iter()
            .map(Into::into)
            .collect();
        let help = with_layout(
            clap::Error::new(ErrorKind::DisplayHelp),
            Cli::command(),
            &arguments,
        )
        .to_string();
        assert!(
            help.lines().count() <= 85 && help.contains("Global options: --cluster"),
            "{help}"
        );
        assert!(help.find("Example") < help.find("ptions:"), "{help}");
        assert_eq!(
            command.find_subcommand("list").is_some(),
            command.find_subcommand("ls").is_some()
        );
        for sub in command.get_subcommands().filter(|it| !it.is_hide_set()) {
            assert!(
                help.contains(&format!("\n  {} ", sub.get_name())),
                "{sub} is not in {help}"
            );
            check(sub, &[words, &[sub.get_name()]].concat());
        }
    }

    #[test]
    fn help_is_short_begins_with_examples_and_names_every_command() {
        check(&Cli::command(), &["vivat"]);
    }
}
