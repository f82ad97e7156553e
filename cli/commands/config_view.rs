//! `vivat config view`: every setting, its value, and where it comes from.

use clap::{Arg, Command, CommandFactory};
use serde::Serialize;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::{Cli, FlagSources, Print, Rank};
use crate::config::{ConfigFile, Entry, environment, key_of, settable};

#[derive(Serialize)]
struct Setting {
    table: String,
    key: String,
    values: Vec<String>,
    origin: String,
}

/// Prints the settings as a valid config file in TOML, or as JSON.
pub fn view(
    app: &App,
    origin: bool,
    only: Option<String>,
    given: &FlagSources<'_>,
) -> Result<(), Failure> {
    let grammar = environment::name_all(Cli::command());
    if let Some(only) = &only {
        let known: Vec<&str> = grammar.get_subcommands().map(Command::get_name).collect();
        if !known.contains(&only.as_str()) {
            return Err(Failure::usage(format!("there is no command `{only}`"))
                .hint(format!("there are: {}", known.join(", "))));
        }
    }
    let mut settings = Vec::new();
    collect(&grammar, &mut Vec::new(), &app.config, given, &mut settings);
    settings.retain(|setting| {
        only.as_deref().is_none_or(|only| {
            setting.table == only || setting.table.starts_with(&format!("{only}."))
        })
    });
    if app.print.is_json() {
        return app.json_list(&settings);
    }
    if app.print == Print::Name {
        return app.lines(settings.iter().map(dotted));
    }
    app.data(&toml(&settings, origin, &app.config, only.is_none()))
}

fn dotted(setting: &Setting) -> String {
    if setting.table.is_empty() {
        setting.key.clone()
    } else {
        format!("{}.{}", setting.table, setting.key)
    }
}

fn collect(
    command: &Command,
    at: &mut Vec<String>,
    file: &ConfigFile,
    given: &FlagSources<'_>,
    settings: &mut Vec<Setting>,
) {
    for arg in command.get_arguments().filter(|arg| settable(arg)) {
        if let Some((values, origin)) = value(arg, at, file, given) {
            settings.push(Setting {
                table: at.join("."),
                key: key_of(arg).unwrap_or_default().to_owned(),
                values,
                origin,
            });
        }
    }
    for sub in command.get_subcommands() {
        at.push(sub.get_name().to_owned());
        collect(sub, at, file, given, settings);
        at.pop();
    }
}

/// Returns the value that is in force for a flag, and its origin, or `None` if it has no value.
fn value(
    arg: &Arg,
    table: &[String],
    file: &ConfigFile,
    given: &FlagSources<'_>,
) -> Option<(Vec<String>, String)> {
    if table.is_empty() && given.rank(arg.get_id().as_str()) == Some(Rank::Typed) {
        let typed = given.raw(arg.get_id().as_str());
        return Some((typed, "the command line".to_owned()));
    }
    let variable = arg
        .get_env()
        .map(|name| name.to_string_lossy().into_owned());
    if let Some(name) = variable
        && let Ok(value) = std::env::var(&name)
        && !value.is_empty()
    {
        let values = match arg.get_value_delimiter() {
            Some(delimiter) => value.split(delimiter).map(str::to_owned).collect(),
            None => vec![value],
        };
        return Some((values, format!("environment {name}")));
    }
    let in_file = |entry: &&Entry| entry.table == table && Some(entry.key.as_str()) == key_of(arg);
    if let Some(entry) = file.entries.iter().find(in_file) {
        let path = file.path.as_deref().unwrap_or_else(|| "".as_ref());
        let origin = format!("{}:{}", path.display(), entry.line);
        return Some((entry.values.clone(), origin));
    }
    let defaults: Vec<String> = arg
        .get_default_values()
        .iter()
        .map(|value| value.to_string_lossy().into_owned())
        .collect();
    (!defaults.is_empty()).then(|| (defaults, "default".to_owned()))
}

fn toml(settings: &[Setting], origin: bool, file: &ConfigFile, contexts: bool) -> String {
    let mut text = String::new();
    let mut table = "";
    for setting in settings {
        if setting.table != table {
            if !text.is_empty() {
                text.push('\n');
            }
            text.push_str(&format!("[{}]\n", setting.table));
            table = &setting.table;
        }
        let line = format!("{} = {}", setting.key, literal(&setting.values));
        if origin {
            text.push_str(&format!("{line:<40} # {}\n", setting.origin));
        } else {
            text.push_str(&format!("{line}\n"));
        }
    }
    if contexts {
        for (name, context) in &file.contexts {
            let cluster = literal(&context.cluster);
            text.push_str(&format!("\n[context.{name}]\ncluster = {cluster}\n"));
            if let Some(identity) = &context.identity {
                let identity = literal(&[identity.to_string_lossy().into_owned()]);
                text.push_str(&format!("identity = {identity}\n"));
            }
        }
    }
    text
}

fn literal(values: &[String]) -> String {
    let one = |value: &String| {
        let bare = value.parse::<i64>().is_ok() || ["true", "false"].contains(&value.as_str());
        if bare {
            value.clone()
        } else {
            toml::Value::from(value.as_str()).to_string()
        }
    };
    match values {
        [single] => one(single),
        several => {
            let items: Vec<String> = several.iter().map(one).collect();
            format!("[{}]", items.join(", "))
        }
    }
}
