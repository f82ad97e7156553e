//! Gives every flag an environment variable, `VIVAT_<COMMAND>_<FLAG>`, through clap, so that its
//! value is parsed like the flag's.
//!
//! A flag or command that was renamed keeps its old name as an alias, so its old variable still
//! works, unless the new variable is set.

use std::any::TypeId;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Arg, Command};

use crate::config::home::expand_home;
use crate::config::{keys_of, settable};

/// Returns the grammar with a variable for every flag that has none of its own.
pub fn name_all(grammar: Command) -> Command {
    name_where(grammar, &|variable| std::env::var_os(variable).is_some())
}

fn name_where(grammar: Command, is_set: &dyn Fn(&str) -> bool) -> Command {
    name_below(grammar, &["VIVAT".to_owned()], is_set)
}

/// Lets a path begin with `~`. No shell replaces it after `=`, or in the file of a service.
fn expanding_home(arg: Arg) -> Arg {
    if arg.get_value_parser().type_id() != TypeId::of::<PathBuf>() {
        return arg;
    }
    arg.value_parser(PathBufValueParser::new().try_map(|typed| expand_home(typed, Path::new("."))))
}

fn name_below(command: Command, prefixes: &[String], is_set: &dyn Fn(&str) -> bool) -> Command {
    let named = command.mut_args(|arg| {
        let arg = expanding_home(arg);
        if arg.get_env().is_some() {
            return arg;
        }
        let variables = variables(prefixes, &arg);
        let set = variables.iter().find(|variable| is_set(variable));
        match set.or(variables.first()) {
            Some(variable) => arg.env(variable.clone()).hide_env(true),
            None => arg,
        }
    });
    let subcommands: Vec<(String, Vec<String>)> = named
        .get_subcommands()
        .map(|sub| (sub.get_name().to_owned(), prefixes_of(prefixes, sub)))
        .collect();
    subcommands
        .into_iter()
        .fold(named, |command, (name, below)| {
            command.mut_subcommand(name, |sub| name_below(sub, &below, is_set))
        })
}

/// Returns the variables of a flag, the current one first, or none if the flag cannot be set this
/// way. `prefixes` come from [`prefixes_of`].
pub fn variables(prefixes: &[String], arg: &Arg) -> Vec<String> {
    let Some(flag) = arg.get_long().filter(|_| settable(arg)) else {
        return Vec::new();
    };
    let flags: Vec<&str> = std::iter::once(flag).chain(keys_of(arg).skip(1)).collect();
    combined(prefixes, &flags)
}

/// Returns the prefixes of the variables of a command's flags, one for each name of the command.
pub fn prefixes_of(above: &[String], command: &Command) -> Vec<String> {
    let names: Vec<&str> = std::iter::once(command.get_name())
        .chain(command.get_all_aliases())
        .collect();
    combined(above, &names)
}

fn combined(prefixes: &[String], names: &[&str]) -> Vec<String> {
    let of = |prefix: &String| {
        let names = names.iter();
        let joined = names.map(|name| format!("{prefix}_{}", name.replace('-', "_")));
        joined.map(|name| name.to_uppercase()).collect::<Vec<_>>()
    };
    prefixes.iter().flat_map(of).collect()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn variable(grammar: &Command, path: [&str; 2], flag: &str) -> String {
        let command = path.iter().fold(grammar, |command, name| {
            command.find_subcommand(name).unwrap()
        });
        let mut flags = command.get_arguments();
        let flag = flags.find(|arg| arg.get_long() == Some(flag)).unwrap();
        flag.get_env().unwrap().to_string_lossy().into_owned()
    }

    #[test]
    fn flag_of_a_nested_command_has_its_variable() {
        let grammar = name_all(crate::args::Cli::command());
        let found = variable(&grammar, ["gen", "words"], "size");
        assert_eq!(found, "VIVAT_GEN_WORDS_SIZE");
    }

    #[test]
    fn variable_of_an_old_name_counts_where_the_new_one_is_not_set() {
        let found = |set: &[&str]| {
            let flag = Arg::new("size").long("size").alias("old-size");
            let words = Command::new("words").alias("text").arg(flag);
            let grammar = Command::new("vivat").subcommand(Command::new("gen").subcommand(words));
            let grammar = name_where(grammar, &|variable| set.contains(&variable));
            variable(&grammar, ["gen", "words"], "size")
        };
        assert_eq!(found(&[]), "VIVAT_GEN_WORDS_SIZE");
        let old = "VIVAT_GEN_TEXT_OLD_SIZE";
        assert_eq!(found(&[old]), old);
        assert_eq!(
            found(&[old, "VIVAT_GEN_WORDS_SIZE"]),
            "VIVAT_GEN_WORDS_SIZE"
        );
    }
}
