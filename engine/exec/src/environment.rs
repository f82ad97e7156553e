//! Sets the environment of a command: a few variables of the worker, Hadoop's variables for a task,
//! those that the job declares, and those of its secrets.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStringExt;

use vivat_mapreduce::{Attempt, Host, MapContext, ProgramError, ReduceContext};
use vivat_shared::ids::TaskKind;
use vivat_shared::resources::{Allocation, CUDA_VISIBLE_DEVICES, GPU, Gpu};

use super::settings::{PATH_DEFAULT, Role, Settings};
use super::system;
use super::workdir::WorkDir;

/// Old and new names of Hadoop's properties. Scripts use either, so both are set.
const OLD_NAMES: [(&str, &str); 14] = [
    ("job_local_dir", "mapreduce_job_local_dir"),
    ("map_input_file", "mapreduce_map_input_file"),
    ("map_input_length", "mapreduce_map_input_length"),
    ("map_input_start", "mapreduce_map_input_start"),
    ("mapred_job_id", "mapreduce_job_id"),
    ("mapred_job_name", "mapreduce_job_name"),
    ("mapred_local_dir", "mapreduce_cluster_local_dir"),
    ("mapred_map_tasks", "mapreduce_job_maps"),
    ("mapred_reduce_tasks", "mapreduce_job_reduces"),
    // Hadoop shifted these names: a task used to be a "tip", and an attempt used to be a task.
    ("mapred_task_id", "mapreduce_task_attempt_id"),
    ("mapred_tip_id", "mapreduce_task_id"),
    ("mapred_task_is_map", "mapreduce_task_ismap"),
    ("mapred_task_partition", "mapreduce_task_partition"),
    ("mapred_work_output_dir", "mapreduce_task_output_dir"),
];

/// A variable of the job. It holds the scheme of a map's input, like `file` in
/// `file://books/a.txt`. It is not a parameter, because workers of earlier releases refuse unknown
/// parameters.
const INPUT_SCHEME: &str = "VIVAT_INPUT_SCHEME";

const CUDA_DEVICE_ORDER: &str = "CUDA_DEVICE_ORDER";

/// Directories where Python looks for more modules.
pub(super) const MODULES: &str = "PYTHONPATH";

/// The folder that `setup` fills, and where the other commands find it.
pub const ENVIRONMENT_FOLDER: &str = "environment";

/// A variable of the job. It says that pip has filled that folder.
pub const HAS_PACKAGES: &str = "VIVAT_HAS_PACKAGES";

/// The names of a table's columns, as a JSON list. Mappers read the records without the header.
const COLUMNS: &str = "VIVAT_COLUMNS";

/// Tells a mapper that its input has frames.
pub(super) const FRAMES: &str = "VIVAT_FRAMES";

/// Variables by name; values are bytes.
pub(super) type Environment = BTreeMap<String, Vec<u8>>;

/// Returns the environment for a map task, for both the mapper and the combiner.
pub(super) fn of_map(
    settings: &Settings,
    context: &MapContext<'_>,
    directory: &WorkDir,
) -> Environment {
    let mut all = common(context.attempt, directory, TaskKind::Map, context.split);
    let numbers = [
        ("mapreduce_job_maps", context.splits),
        ("mapreduce_job_reduces", context.partitions),
    ];
    for (name, number) in numbers {
        set(&mut all, name, &number.to_string());
    }
    // These describe a single file.
    if !context.joins_files() {
        for (name, value) in input(settings, context) {
            set(&mut all, name, &value);
        }
    }
    if let Some(header) = context.header {
        let names = header.names().iter();
        let names: Vec<_> = names.map(|name| String::from_utf8_lossy(name)).collect();
        set(&mut all, COLUMNS, &serde_json::json!(names).to_string());
    }
    declared(settings, directory, all)
}

/// Returns the variables that describe a map's input.
fn input(settings: &Settings, context: &MapContext<'_>) -> [(&'static str, String); 3] {
    [
        (
            "mapreduce_map_input_file",
            input_name(settings, context.display),
        ),
        (
            "mapreduce_map_input_start",
            context.split_offset.to_string(),
        ),
        (
            "mapreduce_map_input_length",
            context.split_bytes.to_string(),
        ),
    ]
}

/// Returns the variables for one of the files that a mapper reads in frames: a line of JSON. No two
/// files of a job have the same ids.
pub(super) fn of_file(settings: &Settings, file: &MapContext<'_>) -> String {
    let [_, task, attempt] = ids(file.attempt, TaskKind::Map, file.split);
    let ids = [
        ("mapreduce_task_id", format!("{task}.{}", file.file_index)),
        (
            "mapreduce_task_attempt_id",
            format!("{attempt}.{}", file.file_index),
        ),
        ("mapreduce_task_partition", file.split.to_string()),
    ];
    let mut all = BTreeMap::new();
    for (name, value) in input(settings, file).into_iter().chain(ids) {
        for name in both_names(name) {
            if !settings.environment.contains_key(name) {
                all.insert(name, value.clone());
            }
        }
    }
    format!("{}\n", serde_json::json!(all))
}

pub(super) fn of_reduce(
    settings: &Settings,
    context: &ReduceContext<'_>,
    directory: &WorkDir,
) -> Environment {
    let mut all = common(
        context.attempt,
        directory,
        TaskKind::Reduce,
        context.partition,
    );
    let partitions = context.partitions.to_string();
    set(&mut all, "mapreduce_job_reduces", &partitions);
    declared(settings, directory, all)
}

/// Returns the environment for a command outside of a task: a notice, or `setup`.
pub(super) fn of_notice(settings: &Settings, directory: &WorkDir) -> Environment {
    declared(settings, directory, of_all(directory))
}

/// Returns the environment for the command of `each`.
pub(super) fn of_each(
    settings: &Settings,
    attempt: Attempt<'_>,
    directory: &WorkDir,
) -> Environment {
    declared(settings, directory, with_resources(attempt, directory))
}

/// Adds the variables that the job's secrets have now.
pub(super) fn with_secrets(
    mut all: Environment,
    role: Role,
    host: &dyn Host,
) -> Result<Environment, ProgramError> {
    // Jobs of other owners share what this command builds.
    if role == Role::Setup {
        return Ok(all);
    }
    for (name, value) in host.secret_variables().map_err(ProgramError::refused)? {
        if all.contains_key(&name) {
            return Err(ProgramError::refused(clash(&name)));
        }
        all.insert(name, value.into_bytes());
    }
    Ok(all)
}

/// Returns the message for a secret's variable that a command has already.
pub(super) fn clash(name: &str) -> String {
    format!("a secret sets the variable {name}, which the command has already: rename it")
}

/// Tells a command what its task has reserved.
fn with_resources(attempt: Attempt<'_>, directory: &WorkDir) -> Environment {
    let (mut all, allocation) = (of_all(directory), attempt.host.allocation());
    let variable =
        |kind, name: &str| format!("VIVAT_{kind}_{}", name.to_uppercase().replace('-', "_"));
    for (name, amount) in allocation.needs.iter() {
        set(&mut all, &variable("NEEDS", name), &amount.to_string());
    }
    for (name, units) in &allocation.units {
        let units = units
            .iter()
            .map(u64::to_string)
            .collect::<Vec<_>>()
            .join(",");
        set(&mut all, &variable("UNITS", name), &units);
    }
    if allocation.units.contains_key(GPU) {
        set(&mut all, CUDA_VISIBLE_DEVICES, &gpus(allocation, directory));
        // It says what the worker's indexes mean.
        if let Ok(order) = std::env::var(CUDA_DEVICE_ORDER) {
            set(&mut all, CUDA_DEVICE_ORDER, &order);
        }
    }
    all
}

/// Returns the names of a task's GPUs. CUDA counts only the GPUs that it can open, so their indexes
/// begin at 0 where the sandbox closes the others.
fn gpus(allocation: &Allocation, directory: &WorkDir) -> String {
    let is_renumbered =
        allocation.has_only_own_gpus && directory.sandbox().is_some() && system::confines_files();
    let name = |(index, name): (usize, &String)| {
        if is_renumbered && !Gpu::is_uuid(name) {
            index.to_string()
        } else {
            name.clone()
        }
    };
    Vec::from_iter(allocation.gpus.iter().enumerate().map(name)).join(",")
}

fn of_all(directory: &WorkDir) -> Environment {
    let mut all = Environment::new();
    for (name, default) in [("PATH", PATH_DEFAULT), ("LANG", "C.UTF-8")] {
        let value = std::env::var_os(name).map(OsStringExt::into_vec);
        let value = value.filter(|value| !value.is_empty());
        all.insert(name.to_owned(), value.unwrap_or_else(|| default.into()));
    }
    for name in ["HOME", "TMPDIR"] {
        all.insert(name.to_owned(), directory.bytes());
    }
    all
}

fn common(attempt: Attempt<'_>, directory: &WorkDir, kind: TaskKind, index: u32) -> Environment {
    let mut all = with_resources(attempt, directory);
    for name in [
        "mapreduce_cluster_local_dir",
        "mapreduce_job_local_dir",
        "mapreduce_task_output_dir",
    ] {
        all.insert(name.to_owned(), directory.bytes());
    }
    let is_map = kind == TaskKind::Map;
    let [job, task, attempt] = ids(attempt, kind, index);
    for (name, value) in [
        ("mapreduce_job_id", job.as_str()),
        ("mapreduce_task_id", &task),
        ("mapreduce_task_attempt_id", &attempt),
        ("mapreduce_task_partition", &index.to_string()),
        (
            "mapreduce_task_ismap",
            if is_map { "true" } else { "false" },
        ),
    ] {
        set(&mut all, name, value);
    }
    all
}

/// Returns the ids of the job, the task and the attempt.
fn ids(attempt: Attempt<'_>, kind: TaskKind, index: u32) -> [String; 3] {
    match attempt.host.attempt() {
        Some(attempt) => [
            attempt.job().to_string(),
            attempt.task.to_string(),
            attempt.to_string(),
        ],
        None => {
            let task = format!("local.{kind}-{index}");
            ["local".to_owned(), task.clone(), format!("{task}.1")]
        }
    }
}

fn declared(settings: &Settings, directory: &WorkDir, mut all: Environment) -> Environment {
    if directory.has_modules() {
        // Python looks for modules in the script's real directory, but the script here is only a
        // link.
        all.insert(MODULES.to_owned(), directory.bytes());
    }
    for (name, value) in &settings.environment {
        set(&mut all, name, value);
    }
    if all.remove(HAS_PACKAGES).is_some() {
        activate_packages(&mut all, &directory.bytes());
    }
    for (old, new) in OLD_NAMES {
        if let Some(value) = all.get(new).cloned() {
            all.entry(old.to_owned()).or_insert(value);
        }
    }
    all
}

/// Lets a command find the programs and modules of its packages, also after it changes directory.
fn activate_packages(all: &mut Environment, directory: &[u8]) {
    if let Some(path) = all.get_mut("PATH") {
        let programs = format!("/{ENVIRONMENT_FOLDER}/bin:");
        *path = [directory, programs.as_bytes(), path.as_slice()].concat();
    }
    if let Some(modules) = all.get_mut(MODULES) {
        let folders = modules.split(|byte| *byte == b':').map(|folder| {
            if folder.starts_with(b"/") {
                folder.to_vec()
            } else {
                [directory, folder].join(&b'/')
            }
        });
        *modules = Vec::from_iter(folders).join(&b':');
    }
}

/// Returns a variable's name, and its old name if it has one.
pub(super) fn both_names(name: &str) -> impl Iterator<Item = &str> {
    let old = OLD_NAMES.iter().filter(move |(_, new)| *new == name);
    std::iter::once(name).chain(old.map(|(old, _)| *old))
}

/// Returns the name of a map's input as commands see it.
pub(super) fn input_name(settings: &Settings, display: &str) -> String {
    match settings.environment.get(INPUT_SCHEME) {
        Some(scheme) if !display.contains("://") => format!("{scheme}://{display}"),
        Some(_) | None => display.to_owned(),
    }
}

fn set(all: &mut Environment, name: &str, value: &str) {
    all.insert(name.to_owned(), value.as_bytes().to_vec());
}
