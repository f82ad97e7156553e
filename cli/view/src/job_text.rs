//! Writes a submitted job as a job file and as a command line, so that it can be run again.
//!
//! Credentials are masked. The command line refuses such a job until they are typed again.

use std::fmt::Write as _;

use toml::{Table, Value};
use vivat_shared::job::{
    ATTEMPTS_DEFAULT, InputPattern, JobSpec, OutputLocation, PRIORITY_DEFAULT, Policy,
    REDUCERS_DEFAULT, SPLIT_BYTES_DEFAULT, StepInput, StepKind, StepSpec, Visibility,
};
use vivat_shared::masking::{masked_spec, masked_submission};
use vivat_shared::notify::Notify;
use vivat_shared::reading::{PREFIX, Reading};
use vivat_shared::submission::{Submission, SubmittedStep};
use vivat_shared::task_settings::{
    KEEP_GOING, KEEP_OTHERS, NEEDS, OUTAGE_WAIT, REUSE, running_max,
};

use crate::quantity::{ByteSize, TimeSpan};

const FORMAT: &str = "format";
const ROUNDS: &str = "rounds";

/// Writes a job file. Paths of the submitting machine are absolute in it, so that it works in every
/// directory.
pub fn job_file(spec: &JobSpec, typed: &Submission) -> String {
    let (spec, typed) = (&masked_spec(spec), &masked_submission(typed));
    let mut file = Table::new();
    let text = |text: &str| Value::String(text.to_owned());
    for (key, value) in [
        ("name", &spec.name),
        ("comment", &spec.comment),
        ("source", &spec.source),
    ] {
        if !value.is_empty() {
            file.insert(key.to_owned(), text(value));
        }
    }
    let inputs = inputs(spec, typed).into_iter().map(Value::String);
    file.insert("input".to_owned(), Value::Array(inputs.collect()));
    for (key, value) in settings(spec) {
        file.insert(key.to_owned(), value);
    }
    if !spec.side_files.is_empty() {
        let files = spec.side_files.iter();
        let files = files.map(|it| (it.name.clone(), Value::String(path(&it.location))));
        file.insert("side-files".to_owned(), Value::Table(files.collect()));
    }
    let steps = steps(spec, typed).into_iter().map(Value::Table);
    file.insert("step".to_owned(), Value::Array(steps.collect()));
    toml::to_string(&file).unwrap_or_default()
}

/// Writes the job as a command line; `None` if only a job file can describe it.
pub fn command_line(spec: &JobSpec, typed: &Submission) -> Option<String> {
    let (spec, typed) = (&masked_spec(spec), &masked_submission(typed));
    let [step] = typed.steps.as_slice() else {
        return None;
    };
    let mut words = vec!["vivat".to_owned(), "run".to_owned(), step.program.clone()];
    words.extend(inputs(spec, typed));
    for (key, value) in &step.parameters {
        words.extend(["-p".to_owned(), format!("{key}={value}")]);
    }
    for file in &spec.side_files {
        let value = format!("{}={}", file.name, path(&file.location));
        words.extend(["--side-file".to_owned(), value]);
    }
    for (key, value) in [("name", &spec.name), ("comment", &spec.comment)] {
        let is_own = !value.is_empty() && *value != step.program;
        words.extend(is_own.then(|| format!("--{key}={value}")));
    }
    for (key, value) in settings(spec) {
        let value = match (key, value) {
            ("overwrite", _) => {
                words.push("--overwrite".to_owned());
                continue;
            }
            ("speculation", _) => "off".to_owned(),
            (_, Value::Array(values)) => {
                let texts = values.iter().filter_map(Value::as_str);
                words.extend(texts.map(|text| format!("--{key}={text}")));
                continue;
            }
            (_, Value::String(value)) => value,
            (_, value) => value.to_string(),
        };
        words.push(format!("--{key}={value}"));
    }
    // A shell cannot pass a zero byte, and no word has one.
    shlex::try_join(words.iter().map(String::as_str)).ok()
}

/// Returns a path as it must be typed on the machine where the job was submitted.
fn path(input: &InputPattern) -> String {
    let is_path = input.path.starts_with('/');
    match input.visibility {
        Visibility::Everyone if is_path => format!("file://{}", input.path),
        Visibility::Everyone | Visibility::Host(_) => input.path.clone(),
    }
}

/// Returns the inputs. If the job's files were copied to the workers, its specification names a
/// dataset that no longer exists. So the inputs as typed are used, if all of them are known.
fn inputs(spec: &JobSpec, typed: &Submission) -> Vec<String> {
    let was_copied =
        |input: &InputPattern| input.dataset().is_some() && !typed.inputs.contains(&input.path);
    let is_known = typed.more_inputs == 0 && !typed.inputs.is_empty();
    if is_known && spec.inputs.iter().any(was_copied) {
        return typed.inputs.clone();
    }
    spec.inputs.iter().map(path).collect()
}

/// Returns the settings that are not defaults, by their keys in a job file. Keys have the same
/// names as flags.
fn settings(spec: &JobSpec) -> Vec<(&'static str, Value)> {
    let number = |number: u64| Value::Integer(i64::try_from(number).unwrap_or(i64::MAX));
    let mut settings = reading(spec);
    let last = spec.steps.iter().rfind(|step| has_reducers(step));
    let reducers = last.map_or(REDUCERS_DEFAULT, |it| it.reducers);
    let notify = spec.notify.as_ref().map(|notify| match notify {
        Notify::Webhook { url } => url.clone(),
        Notify::Command { argv } => {
            shlex::try_join(argv.iter().map(String::as_str)).unwrap_or_default()
        }
    });
    let timeout = spec.timeout_ms.map(|ms| format!("{ms}ms"));
    let first = |name: &str| spec.steps.first()?.parameters.get(name).cloned();
    let switch = |name| first(name).map(|_| Value::Boolean(true));
    let limit = spec.steps.first().and_then(running_max);
    let outage_wait = first(OUTAGE_WAIT).map(|ms| format!("{ms}ms"));
    let secrets = vivat_shared::secrets::names(spec);
    let others = [
        ("keep-going", switch(KEEP_GOING)),
        ("reuse", switch(REUSE)),
        ("keep-others", switch(KEEP_OTHERS)),
        ("needs", first(NEEDS).map(Value::String)),
        ("max-running", limit.map(|limit| number(limit.get().into()))),
        ("secret", (!secrets.is_empty()).then(|| secrets.into())),
        ("output", output(spec).map(Value::String)),
        ("size-hint", spec.size_hint_bytes.map(number)),
        (
            "reducers",
            (reducers != REDUCERS_DEFAULT).then(|| number(reducers.into())),
        ),
        (
            "split-size",
            (spec.split_bytes != SPLIT_BYTES_DEFAULT).then(|| number(spec.split_bytes)),
        ),
        (
            "priority",
            (spec.priority != PRIORITY_DEFAULT).then(|| number(spec.priority.into())),
        ),
        (
            "policy",
            (spec.policy != Policy::default()).then(|| Value::String(spec.policy.to_string())),
        ),
        (
            "max-attempts",
            (spec.attempts_max != ATTEMPTS_DEFAULT).then(|| number(spec.attempts_max.into())),
        ),
        (
            "skip-bad-records",
            (spec.skipped_max > 0).then(|| number(spec.skipped_max)),
        ),
        (
            "speculation",
            (!spec.speculation).then_some(Value::Boolean(false)),
        ),
        ("overwrite", spec.overwrite.then_some(Value::Boolean(true))),
        ("job-timeout", timeout.map(Value::String)),
        ("outage-wait", outage_wait.map(Value::String)),
        ("notify", notify.map(Value::String)),
    ];
    let others = others.into_iter();
    settings.extend(others.filter_map(|(key, value)| Some((key, value?))));
    settings
}

/// Returns the output as it must be typed, if the user has chosen one.
fn output(spec: &JobSpec) -> Option<String> {
    match &spec.output {
        OutputLocation::Directory { path, .. } if is_temporary_result(path) => None,
        OutputLocation::Directory {
            path, visibility, ..
        } => Some(match visibility {
            Visibility::Everyone => format!("file://{path}"),
            Visibility::Host(_) => path.clone(),
        }),
        OutputLocation::Dataset { name } => name.as_ref().map(|name| format!("vivat://{name}")),
        OutputLocation::Objects { url } => Some(url.clone()),
    }
}

/// Returns how the input is written. These settings travel among the parameters of the steps.
fn reading(spec: &JobSpec) -> Vec<(&'static str, Value)> {
    let first = spec.steps.iter().find(|step| step.input == StepInput::Job);
    let setting = |key: &str| first?.parameters.get(&format!("{PREFIX}{key}")).cloned();
    let format = setting(FORMAT).unwrap_or_else(|| spec.format.to_string());
    let mut settings = vec![(FORMAT, Value::String(format))];
    let keys = Reading::names().filter(|key| ![FORMAT, "as-is"].contains(key));
    settings.extend(keys.filter_map(|key| {
        let value = setting(key)?;
        let typed = value.parse().map(Value::Integer).ok();
        let typed = typed.or((value == "true").then_some(Value::Boolean(true)));
        Some((key, typed.unwrap_or(Value::String(value))))
    }));
    settings
}

/// Returns the steps as typed. If each of them became exactly one step of the specification, the
/// text also says what each reads and how often it runs.
fn steps(spec: &JobSpec, typed: &Submission) -> Vec<Table> {
    let is_whole = typed.steps.len() == spec.steps.len();
    let steps = typed.steps.iter().enumerate();
    let table = |(place, step): (usize, &SubmittedStep)| {
        let mut table = Table::new();
        table.insert("program".to_owned(), Value::String(step.program.clone()));
        if let Some(of_spec) = spec.steps.get(place).filter(|_| is_whole) {
            if typed.steps.len() > 1 {
                add_flow(&mut table, of_spec, place);
            }
            if of_spec.closes && !step.parameters.contains_key(ROUNDS) {
                let rounds = Value::Integer(of_spec.rounds_max.into());
                table.insert(ROUNDS.to_owned(), rounds);
            }
        }
        table.insert("params".to_owned(), Value::Table(parameters(step)));
        table
    };
    steps.map(table).collect()
}

/// Returns false if a step has no reducers whatever the user says.
fn has_reducers(step: &StepSpec) -> bool {
    step.kind() != StepKind::Query && !crate::query::is_each(step)
}

fn step_name(place: usize) -> String {
    format!("step-{}", place + 1)
}

/// Adds the name of a step, what it reads and its number of partitions.
fn add_flow(table: &mut Table, step: &StepSpec, place: usize) {
    table.insert("name".to_owned(), Value::String(step_name(place)));
    if place > 0 {
        let input = match step.input {
            StepInput::Job => "job".to_owned(),
            StepInput::Step(read) => step_name(usize::from(read)),
        };
        table.insert("input".to_owned(), Value::String(input));
    }
    if has_reducers(step) {
        let reducers = Value::Integer(step.reducers.into());
        table.insert("reducers".to_owned(), reducers);
    }
}

fn parameters(step: &SubmittedStep) -> Table {
    let own = step.parameters.iter();
    let own = own.filter(|(key, _)| !key.starts_with(PREFIX));
    own.map(|(key, value)| (key.clone(), Value::String(value.clone())))
        .collect()
}

/// Summarises a job's format, split size, priority and timeout in one line.
pub fn in_short(spec: &JobSpec) -> String {
    let mut text = format!("format {}", spec.format);
    let split = ByteSize(spec.split_bytes);
    let _infallible = write!(text, ", splits of {split}, priority {}", spec.priority);
    if let Some(limit_ms) = spec.timeout_ms {
        let limit = TimeSpan::from_ms(limit_ms);
        let _infallible = write!(text, ", fails after {limit}");
    }
    text
}

/// Begins the name of a directory that holds a result only until its command has printed it.
pub const RESULT_PREFIX: &str = "vivat-result-";

/// Returns true if a job's output is in such a directory.
pub fn is_temporary_result(path: &str) -> bool {
    path.strip_suffix("/result")
        .and_then(|it| it.rsplit('/').next())
        .is_some_and(|it| it.starts_with(RESULT_PREFIX))
}
