//! Builds the grammar of a single command, for the commands that scripts repeat for each job.
//!
//! The flags of all commands take milliseconds to build. A line that the narrow grammar accepts
//! means the same in the whole grammar. Help, errors and config files need the whole one.

use std::ffi::OsString;

use clap::{Args, Command};

use super::GlobalArgs;
use super::each::EachArgs;
use super::job::{RunArgs, SubmitArgs};
use super::sql::SqlArgs;

/// Returns a grammar with the global flags, and with the first job command that the line names.
///
/// The name may be a flag's value, as in `--context sql top`. The grammar then refuses the line.
pub fn grammar(arguments: &[OsString]) -> Option<Command> {
    let mut words = arguments.iter().skip(1);
    let command = words.find_map(|word| match word.to_str()? {
        "run" => Some(RunArgs::augment_args(Command::new("run"))),
        "submit" => Some(SubmitArgs::augment_args(Command::new("submit"))),
        "sql" => Some(SqlArgs::augment_args(Command::new("sql"))),
        "each" => Some(EachArgs::augment_args(Command::new("each"))),
        _ => None,
    })?;
    Some(GlobalArgs::augment_args(Command::new("vivat")).subcommand(command))
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, FromArgMatches};

    use super::*;
    use crate::args::Cli;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    fn meaning(grammar: Command, words: &[OsString]) -> String {
        let matches = grammar.try_get_matches_from(words).unwrap();
        format!("{:?}", Cli::from_arg_matches(&matches).unwrap())
    }

    #[test]
    fn job_command_means_the_same_without_the_other_commands() {
        for line in [
            "vivat run sql a.txt -vv --reducers 3",
            "vivat --cluster a:1 -o json submit job.toml --wait",
            "vivat sql -f query.sql --tables lake -q",
            "vivat each logs -- wc -l {}",
        ] {
            let words = words(line);
            let narrow = grammar(&words).unwrap();
            assert_eq!(narrow.get_subcommands().count(), 1);
            assert_eq!(meaning(narrow, &words), meaning(Cli::command(), &words));
        }
    }

    #[test]
    fn word_that_is_not_the_command_runs_no_job() {
        for line in [
            "vivat --context sql top",
            "vivat schedule run nightly",
            "vivat help sql",
            "vivat --version sql",
        ] {
            let words = words(line);
            let parsed = grammar(&words).unwrap().try_get_matches_from(&words);
            assert!(parsed.is_err(), "{line}");
        }
    }
}
