//! Compares commands, flags, variables, defaults, parameters, keys of files, errors and messages
//! with the last release's, in `tests/surface`. Also reads the config files of every release.
//!
//! `tests/cluster` does the same for what only a running cluster tells.

use std::fs;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};
use prost::Message;
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use regex::Regex;
use serde_json::{Value, json};
use vivat_programs::{ParameterKind, ProgramEntry};
use vivat_shared::cause::FailureCause;

use crate::args::Cli;
use crate::config::{self, environment};
use crate::draft::job_file;
use crate::formats;
use lists::{Lines, check, compare};

#[path = "../tests/surface/lists.rs"]
mod lists;

/// Visits every command under each of its names, with the words that lead to it.
fn each_command(command: &Command, path: &[&str], visit: &mut dyn FnMut(&[&str], &Command)) {
    visit(path, command);
    for sub in command.get_subcommands() {
        for name in std::iter::once(sub.get_name()).chain(sub.get_all_aliases()) {
            each_command(sub, &[path, &[name]].concat(), visit);
        }
    }
}

fn lines_of_command(path: &[&str], command: &Command) -> Vec<String> {
    let typed = path.join(" ");
    let prefix = typed.replace([' ', '-'], "_").to_uppercase();
    let mut lines = vec![typed.clone()];
    let mut positions = 0;
    for arg in command.get_arguments() {
        let aliases = arg.get_all_aliases().unwrap_or_default();
        let longs = arg.get_long().into_iter().chain(aliases);
        let mut names: Vec<String> = longs.map(|name| format!("{typed} --{name}")).collect();
        let aliases = arg.get_all_short_aliases().unwrap_or_default();
        let shorts = arg.get_short().into_iter().chain(aliases);
        lines.extend(shorts.map(|name| format!("{typed} -{name}")));
        if arg.is_positional() {
            positions += 1;
            names.push(format!("{typed} argument {positions}"));
        }
        let facts = facts_of(arg, &prefix);
        for name in names {
            lines.extend(facts.iter().map(|fact| format!("{name} {fact}")));
            lines.push(name);
        }
    }
    lines
}

fn facts_of(arg: &Arg, prefix: &str) -> Vec<String> {
    let defaults = arg.get_default_values().iter();
    let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
    let mut facts = Vec::new();
    if !defaults.is_empty() {
        facts.push(format!("defaults to {}", defaults.join(",")));
    } else if !arg.is_required_set() {
        facts.push("may be left out".to_owned());
    }
    if arg.is_global_set() {
        facts.push("is for every command".to_owned());
    }
    for value in arg.get_possible_values() {
        let names = value.get_name_and_aliases();
        facts.extend(names.map(|name| format!("takes {name}")));
    }
    let variables = match arg.get_env() {
        Some(own) => vec![own.to_string_lossy().into_owned()],
        None => environment::variables(&[prefix.to_owned()], arg),
    };
    facts.extend(variables.iter().map(|name| format!("is read from {name}")));
    facts
}

#[test]
fn released_commands_flags_variables_and_defaults_are_there() {
    let mut now = Lines::new();
    each_command(&Cli::command(), &["vivat"], &mut |path, command| {
        now.extend(lines_of_command(path, command));
    });
    check("command-line", &now);
}

#[test]
fn released_keys_of_config_files_are_read() {
    let mut now = Lines::new();
    each_command(&Cli::command(), &[], &mut |path, command| {
        let settable = command.get_arguments().filter(|arg| config::settable(arg));
        let keys = settable.flat_map(config::keys_of);
        now.extend(keys.map(|key| [path, &[key]].concat().join(".")));
    });
    for key in config::CONTEXT_KEYS {
        let more = match key {
            "cluster" => String::new(),
            other => format!("{other} = \"x\"\n"),
        };
        let text = format!("[context.x]\ncluster = \"h:1\"\n{more}");
        assert_eq!(formats::config(&text), Ok(()), "{key}");
        now.insert(format!("context.NAME.{key}"));
    }
    check("config-file", &now);
}

#[test]
fn released_keys_of_job_files_are_read() {
    // The refusal of an unknown key names all that are read, aliases included.
    let read = |text: &str| -> Vec<String> {
        let refusal = job_file::parse(text, Path::new("job.toml")).unwrap_err();
        let (_, names) = refusal.message.split_once("expected one of ").unwrap();
        let names = names.split(", ").map(|name| name.trim_matches('`'));
        names.map(str::to_owned).collect()
    };
    let of_job = read("zzz = 1\n[[step]]\nprogram = \"grep\"\n");
    let of_step = read("[[step]]\nprogram = \"grep\"\nzzz = 1\n");
    let of_step = of_step.iter().map(|key| format!("[[step]] {key}"));
    check("job-file", &of_job.into_iter().chain(of_step).collect());
}

fn lines_of_program(entry: &ProgramEntry) -> Vec<String> {
    let name = entry.name;
    let mut lines = vec![name.to_owned()];
    lines.extend(entry.formats.iter().map(|it| format!("{name} reads {it}")));
    for parameter in entry.parameters {
        let line = format!("{name} {}", parameter.name);
        if let Some(default) = parameter.default {
            lines.push(format!("{line} defaults to `{default}`"));
        }
        if let ParameterKind::Choice(words) = parameter.kind {
            lines.extend(words.iter().map(|word| format!("{line} takes {word}")));
        }
        lines.push(line);
    }
    lines
}

#[test]
fn released_programs_take_their_parameters() {
    let all = vivat_programs::catalogue().iter();
    let all = all.chain(vivat_programs::hidden());
    let all = all.chain([&vivat_table::ENTRY]);
    // Only some binaries have the program that runs modules: it has a list of its own.
    let is_module = |entry: &&ProgramEntry| entry.name == vivat_exec::MODULE_NAME;
    let (modules, others): (Vec<_>, Vec<_>) = all.partition(is_module);
    let lines = |entries: Vec<&'static ProgramEntry>| -> Lines {
        entries.into_iter().flat_map(lines_of_program).collect()
    };
    check("programs", &lines(others));
    if cfg!(feature = "wasm") {
        check("programs-wasm", &lines(modules));
    }
}

/// The product's own sources below a folder, without their tests.
fn sources(folder: &str) -> String {
    let mut text = String::new();
    let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap().flatten() {
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            if path.is_dir() {
                folders.push(path);
            } else if name.ends_with(".rs") && !name.ends_with("_tests.rs") {
                let source = fs::read_to_string(path).unwrap();
                text.push_str(
                    source
                        .split("#[cfg(test)]\nmod tests")
                        .next()
                        .unwrap_or_default(),
                );
            }
        }
    }
    text
}

#[test]
fn released_errors_have_their_words_and_exit_codes() {
    let sources = sources("cli");
    let mut now = Lines::new();
    let codes = Regex::new(r"pub const ([A-Z_]+): u8 = (\d+);").unwrap();
    let codes: Vec<(&str, &str)> = codes
        .captures_iter(&sources)
        .map(|found| found.extract())
        .map(|(_, [name, code])| (name, code))
        .collect();
    now.extend(codes.iter().map(|(_, code)| format!("exit code {code}")));
    let errors = Regex::new(r#""([a-z-]+)",\s*(?:vivat_view::failure::)?exit::([A-Z_]+)"#).unwrap();
    for (_, [word, name]) in errors.captures_iter(&sources).map(|found| found.extract()) {
        let code = codes.iter().find(|(known, _)| *known == name);
        let (_, code) = code.unwrap_or_else(|| panic!("exit::{name} has no number"));
        now.insert(format!("error {word} exits with {code}"));
    }
    check("errors", &now);
}

#[test]
fn released_variables_and_counters_have_their_names() {
    let names = [
        ("cli", r#""(VIVAT_[A-Z_]+)""#),
        ("worker/src", r#""(VIVAT_[A-Z_]+)""#),
        ("engine/exec/src", r#""((?:VIVAT|mapreduce)_[A-Za-z_]+)""#),
        (
            "shared/src/attempt",
            r#"pub const [A-Z_]+: &str = "([a-z.]+)";"#,
        ),
        (
            "shared/src/compat",
            r#""((?:task|schema|random|delta|map)\.[a-z.-]+)""#,
        ),
        ("shared/src/compat", r#""(schema\.)"#),
    ];
    // A release does not read these variables, so nobody can rely on them.
    let of_tests = Regex::new(r"const \w+_SET_BY_TESTS: [^;]+;").unwrap();
    let mut now = Lines::new();
    for (folder, pattern) in names {
        let text = of_tests.replace_all(&sources(folder), "").into_owned();
        let found = Regex::new(pattern).unwrap();
        let found = found.captures_iter(&text).map(|found| found[1].to_owned());
        let before = now.len();
        now.extend(found);
        assert!(now.len() > before, "no names in {folder}");
    }
    check("names", &now);
}

/// Checks the fields of each cause of a failure in JSON. The errors of serde name them: the one for
/// an unknown cause lists all causes, the one for a missing field names the field.
#[test]
fn released_causes_of_failures_have_their_fields() {
    let refusal = |value: &Value| serde_json::from_value::<FailureCause>(value.clone()).err();
    let unknown = refusal(&json!("zzz")).unwrap().to_string();
    let (_, causes) = unknown.split_once("expected one of ").unwrap();
    let mut now = Lines::new();
    for cause in causes.split(", ").map(|name| name.trim_matches('`')) {
        // A job's JSON has `OutputExists` in its place.
        if cause == "OutputConflict" {
            continue;
        }
        now.insert(cause.to_owned());
        let mut fields = serde_json::Map::new();
        let mut last = String::new();
        while let Some(error) = refusal(&json!({cause: fields})) {
            let error = error.to_string();
            if let Some((_, rest)) = error.split_once("missing field `") {
                last = rest.split('`').next().unwrap_or_default().to_owned();
                now.insert(format!("{cause}.{last}"));
                fields.insert(last.clone(), json!("a text"));
            } else if fields.get(&last).is_some_and(Value::is_string) {
                fields.insert(last.clone(), json!(1));
            } else {
                // Only a cause without fields accepts neither a text nor a number.
                assert!(fields.is_empty(), "{cause}: {error}");
                break;
            }
        }
    }
    check("causes", &now);
}

fn line_of_field(message: &str, field: &FieldDescriptorProto) -> String {
    let kind = match field.type_name() {
        "" => field.r#type().as_str_name().replace("TYPE_", ""),
        named => named.trim_start_matches('.').to_owned(),
    };
    let many = match field.label() {
        Label::Repeated => "repeated ",
        Label::Optional | Label::Required => "",
    };
    let (name, number) = (field.name(), field.number());
    format!("{message}.{name} = {number}, {many}{kind}")
}

fn lines_of_enum(scope: &str, described: &EnumDescriptorProto) -> Vec<String> {
    let values = described.value.iter();
    let name = described.name();
    let line = |value: &str, number: i32| format!("{scope}.{name}.{value} = {number}");
    values.map(|it| line(it.name(), it.number())).collect()
}

fn lines_of_message(scope: &str, message: &DescriptorProto) -> Vec<String> {
    let name = format!("{scope}.{}", message.name());
    let mut lines = vec![name.clone()];
    lines.extend(message.field.iter().map(|it| line_of_field(&name, it)));
    lines.extend(
        message
            .enum_type
            .iter()
            .flat_map(|it| lines_of_enum(&name, it)),
    );
    let nested = message.nested_type.iter();
    lines.extend(nested.flat_map(|it| lines_of_message(&name, it)));
    lines
}

#[test]
fn released_calls_and_messages_have_their_names_and_numbers() {
    let all = FileDescriptorSet::decode(vivat_proto::FILE_DESCRIPTOR_SET).unwrap();
    let mut now = Lines::new();
    for file in all
        .file
        .iter()
        .filter(|it| it.package().starts_with("vivat."))
    {
        let scope = file.package();
        now.extend(
            file.message_type
                .iter()
                .flat_map(|it| lines_of_message(scope, it)),
        );
        now.extend(
            file.enum_type
                .iter()
                .flat_map(|it| lines_of_enum(scope, it)),
        );
        for service in &file.service {
            for call in &service.method {
                let stream = |is: bool| if is { "stream " } else { "" };
                now.insert(format!(
                    "{scope}.{}/{} ({}{}) returns ({}{})",
                    service.name(),
                    call.name(),
                    stream(call.client_streaming()),
                    call.input_type().trim_start_matches('.'),
                    stream(call.server_streaming()),
                    call.output_type().trim_start_matches('.'),
                ));
            }
        }
    }
    check("messages", &now);
}

#[test]
fn config_files_of_every_release_are_accepted() {
    let root = glob::Pattern::escape(env!("CARGO_MANIFEST_DIR"));
    let paths: Vec<_> = glob::glob(&format!("{root}/tests/released/config-*/*.toml"))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert!(!paths.is_empty(), "tests/released has no config files");
    for path in paths {
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(formats::config(&text), Ok(()), "{}", path.display());
    }
}

/// Compares with a release that has two flags. Commas separate the lines.
fn compare_with_sample(now: &str, breaks: &str) -> Result<(), String> {
    let lines = |text: &str| -> Lines { text.split_terminator(',').map(str::to_owned).collect() };
    let released = lines("--seed,--seed defaults to 1,--seeds");
    compare(&lines(now), &released, &lines(breaks))
}

#[test]
fn new_names_and_announced_breaks_pass() {
    for (now, breaks) in [
        ("--seed,--seed defaults to 1,--seeds,--new", ""),
        (
            "--seed,--seed defaults to 2,--seeds",
            "--seed defaults to 1",
        ),
        ("--seeds", "--seed"),
    ] {
        assert_eq!(compare_with_sample(now, breaks), Ok(()), "{now}");
    }
}

#[test]
fn unannounced_and_stale_breaks_fail() {
    for (now, breaks, advice, line) in [
        ("--seed,--seeds", "", "announce", "--seed defaults to 1"),
        ("", "--seed", "announce", "--seeds"),
        ("--seed,--seeds", "--seed", "remove", "--seed"),
    ] {
        let message = compare_with_sample(now, breaks).unwrap_err();
        let (head, lines) = message.split_once('\n').unwrap();
        assert!(head.contains(advice) && lines == line, "{message}");
    }
}
