//! The oracle for commands. It works in memory, and runs the mapper once for each file and the
//! reducer once for each partition. It uses no engine, no supervisor and no limits. It skips the
//! combiner, which must not change the result.
//!
//! Some mappers print a result about all of their input, as `wc` does. They print it once for each
//! split on a cluster, but once for each file here.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{self, AtomicU32};

use parking_lot::Mutex;
use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;
use vivat_mapreduce::SideFiles;
use vivat_shared::job::InputFormat;
use vivat_shared::threads;

use super::environment::{MODULES, both_names, clash, input_name};
use super::fields::Fields;
use super::key::deciding;
use super::mask::Mask;
use super::script::command_line;
use super::settings::{PATH_DEFAULT, Role, Settings};
use super::stderr::echo_all;

/// The signature of oracles is released, and has no place for these.
static SECRETS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Gives the variables of a job's secrets to the commands of all later oracles of this process.
pub fn set_oracle_secrets(variables: BTreeMap<String, String>) {
    *SECRETS.lock() = variables;
}

pub(super) fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    run_alone(parameters, inputs, reducers, &SideFiles::default(), out)
}

/// Runs the oracle for commands that use side files.
///
/// # Errors
///
/// A command cannot be run or fails, or a file cannot be read or written.
pub fn run_alone(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    side_files: &SideFiles,
    out: &mut dyn Write,
) -> io::Result<()> {
    let settings = Settings::from_parameters(parameters).map_err(io::Error::other)?;
    let format = format_of(parameters)?;
    run_with(&settings, format, inputs, reducers, side_files, out)
}

pub(super) fn format_of(parameters: &Parameters) -> io::Result<InputFormat> {
    let format = parameters.text(super::FORMAT.name).parse();
    format.map_err(io::Error::other)
}

/// Runs the oracle with settings that are already parsed.
pub(super) fn run_with(
    settings: &Settings,
    format: InputFormat,
    inputs: &[OracleInput],
    reducers: u32,
    side_files: &SideFiles,
    out: &mut dyn Write,
) -> io::Result<()> {
    let runner = Commands::new(settings, side_files)?;
    let mut mapped = Vec::new();
    for input in inputs {
        let bytes = std::fs::read(&input.path)?;
        mapped.extend(runner.map(input, &bytes, format)?);
    }
    if !settings.has(Role::Reducer) {
        for line in mapped {
            out.write_all(&line)?;
            out.write_all(b"\n")?;
        }
        return Ok(());
    }
    let mut parts: Vec<Vec<(Vec<u8>, Vec<u8>)>> = vec![Vec::new(); reducers.max(1) as usize];
    for line in mapped {
        let (key, value) = pair(&line, settings.key_fields);
        let deciding = match settings.partition_fields {
            _ if !settings.partition_by.is_empty() => deciding(settings, &key).into_owned(),
            Some(fields) => pair(&key, fields).0,
            None => key.clone(),
        };
        parts[vivat_engine::program::oracle::part_of(&deciding, reducers)].push((key, value));
    }
    for (number, mut part) in parts.into_iter().enumerate() {
        if settings.sort_values {
            part.sort();
        } else {
            part.sort_by(|a, b| a.0.cmp(&b.0));
        }
        let sorted = |(key, value): &(Vec<u8>, Vec<u8>)| match value.is_empty() {
            false if settings.sort_values => [key.as_slice(), value].join(&b'\t'),
            _ => key.clone(),
        };
        part.sort_by(|a, b| compare(&settings.sort_by, &sorted(a), &sorted(b)));
        let mut text = Vec::new();
        for (key, value) in part {
            text.extend([key.as_slice(), b"\t", &value, b"\n"].concat());
        }
        let is_empty = text.is_empty();
        let mut printed = runner.run(Role::Reducer, &[], &text, number, "")?;
        if is_empty {
            printed.clear();
        }
        out.write_all(&printed)?;
        if printed.last().is_some_and(|last| *last != b'\n') {
            out.write_all(b"\n")?;
        }
    }
    Ok(())
}

/// Compares two keys by the parts that decide their order.
fn compare(fields: &Fields, a: &[u8], b: &[u8]) -> Ordering {
    let number = |text: &[u8]| -> f64 {
        let text = String::from_utf8_lossy(text);
        text.trim().parse().unwrap_or_default()
    };
    let orders = fields
        .select(a)
        .zip(fields.select(b))
        .map(|((a, order), (b, _))| {
            let compared = match order.is_numeric {
                true => number(a).total_cmp(&number(b)),
                false => a.cmp(b),
            };
            match order.is_reverse {
                true => compared.reverse(),
                false => compared,
            }
        });
    orders.fold(Ordering::Equal, Ordering::then)
}

/// Returns the first fields of a line, and the rest.
fn pair(line: &[u8], fields: usize) -> (Vec<u8>, Vec<u8>) {
    let mut parts: Vec<&[u8]> = line.split(|byte| *byte == b'\t').collect();
    if parts.len() <= fields {
        return (line.to_vec(), Vec::new());
    }
    let value = parts.split_off(fields);
    (parts.join(&b'\t'), value.join(&b'\t'))
}

/// Runs commands in a new directory.
struct Commands<'s> {
    settings: &'s Settings,
    directory: PathBuf,
    /// True if there are Python modules in it.
    has_modules: bool,
    secrets: BTreeMap<String, String>,
    mask: Mask,
}

impl<'s> Commands<'s> {
    fn new(settings: &'s Settings, side_files: &SideFiles) -> io::Result<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, atomic::Ordering::Relaxed);
        let name = format!("vivat-oracle-{}-{number}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        DirBuilder::new().mode(0o700).create(&directory)?;
        let (secrets, mut mask) = (SECRETS.lock().clone(), Mask::default());
        mask.add(&secrets);
        let commands = Self {
            settings,
            directory,
            has_modules: side_files.iter().any(|(name, _)| name.ends_with(".py")),
            secrets,
            mask,
        };
        for (name, file) in side_files.iter() {
            std::os::unix::fs::symlink(file, commands.directory.join(name))?;
        }
        Ok(commands)
    }

    fn map(
        &self,
        input: &OracleInput,
        bytes: &[u8],
        format: InputFormat,
    ) -> io::Result<Vec<Vec<u8>>> {
        if self.settings.raw {
            let name = input.path.file_name().unwrap_or_default();
            let copy = self.directory.join(name);
            std::fs::write(&copy, bytes)?;
            let arguments = [copy.as_path(), Path::new(&input.display)];
            let printed = self.run(Role::Mapper, &arguments, &[], 0, &input.display)?;
            return Ok(printed_lines(&printed));
        }
        let records = match format {
            InputFormat::Text => vivat_engine::program::oracle::lines(bytes),
            InputFormat::Csv => csv_records(bytes),
            InputFormat::WholeFile if self.settings.has(Role::Mapper) => vec![bytes.to_vec()],
            InputFormat::WholeFile => vivat_engine::program::oracle::lines(bytes),
            InputFormat::Fixed(length) => bytes
                .chunks(length.max(1) as usize)
                .map(<[u8]>::to_vec)
                .collect(),
        };
        if !self.settings.has(Role::Mapper) {
            return Ok(records);
        }
        let end: &[u8] = match format {
            InputFormat::Text | InputFormat::Csv => b"\n",
            InputFormat::WholeFile | InputFormat::Fixed(_) => b"",
        };
        let mut text = Vec::new();
        for record in records {
            text.extend([record.as_slice(), end].concat());
        }
        let printed = self.run(Role::Mapper, &[], &text, 0, &input.display)?;
        Ok(printed_lines(&printed))
    }

    fn add_secrets(&self, command: &mut Command) -> io::Result<()> {
        for (name, value) in &self.secrets {
            if command.get_envs().any(|(known, _)| known == name.as_str()) {
                return Err(io::Error::other(clash(name)));
            }
            command.env(name, value);
        }
        Ok(())
    }

    /// Runs a command with `text` as input, and returns its output. `number` is the task's number,
    /// and `display` is the name of a mapper's input.
    fn run(
        &self,
        role: Role,
        more: &[&Path],
        text: &[u8],
        number: usize,
        display: &str,
    ) -> io::Result<Vec<u8>> {
        #[cfg(feature = "wasm")]
        if let Some(guest) = self.settings.guest {
            let words = self.settings.words(role);
            return super::module::run_alone(words, guest, text, number, &self.secrets)
                .map_err(|error| io::Error::new(error.kind(), self.mask.text(&error.to_string())));
        }
        let inherited = |name: &str, default: &str| {
            let value = std::env::var(name).ok().filter(|value| !value.is_empty());
            value.unwrap_or_else(|| default.to_owned())
        };
        let program = self.settings.program(role);
        let file = self.directory.join(program);
        let source = (!program.contains('/') && file.exists()).then_some(file.as_path());
        let path = inherited("PATH", PATH_DEFAULT);
        let words = command_line(self.settings, role, &self.directory, source, &path);
        let words = words.map_err(|error| io::Error::other(error.detail))?;
        let told = [
            ("mapreduce_task_ismap", (role == Role::Mapper).to_string()),
            ("mapreduce_task_partition", number.to_string()),
            (
                "mapreduce_map_input_file",
                input_name(self.settings, display),
            ),
        ];
        // A process that the command leaves behind would keep a pipe open.
        let errors = tempfile::tempfile()?;
        let mut command = Command::new(&words[0]);
        command
            .args(&words[1..])
            .args(more)
            .env_clear()
            .env("PATH", path)
            .env("LANG", inherited("LANG", "C.UTF-8"))
            .env("HOME", &self.directory)
            .env("TMPDIR", &self.directory)
            .envs(
                told.iter()
                    .flat_map(|(name, value)| both_names(name).map(move |it| (it, value))),
            )
            .envs(self.has_modules.then_some((MODULES, &self.directory)))
            .envs(&self.settings.environment)
            .current_dir(&self.directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors.try_clone()?);
        self.add_secrets(&mut command)?;
        let shown = self.settings.shown(role);
        let named =
            |error: io::Error| io::Error::new(error.kind(), format!("{role} `{shown}`: {error}"));
        let mut child = command.spawn().map_err(named)?;
        let (input, output) = (child.stdin.take(), child.stdout.take());
        let mut printed = Vec::new();
        std::thread::scope(|scope| {
            let _writer = threads::named("stdin").spawn_scoped(scope, move || {
                // The command may stop reading early.
                let _unread = input.map(|mut input| input.write_all(text));
            })?;
            output.map_or(Ok(0), |mut output| output.read_to_end(&mut printed))
        })?;
        let status = child.wait()?;
        let part = format!("partition {number}");
        let input = if role == Role::Mapper { display } else { &part };
        echo_all(errors, input, self.mask.clone())?;
        match status.success() {
            true => Ok(printed),
            false => Err(named(io::Error::other(status.to_string()))),
        }
    }
}

impl Drop for Commands<'_> {
    fn drop(&mut self) {
        let _kept = std::fs::remove_dir_all(&self.directory);
    }
}

/// Splits a command's output into lines. Only `\n` ends a line.
fn printed_lines(printed: &[u8]) -> Vec<Vec<u8>> {
    let mut lines: Vec<Vec<u8>> = printed
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::to_vec)
        .collect();
    if lines.last().is_some_and(Vec::is_empty) {
        lines.pop();
    }
    lines
}

/// Returns the raw records of a table, without the header and any repeats of it. Lines are joined
/// while a quote is open, and empty records are dropped.
fn csv_records(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut records: Vec<Vec<u8>> = Vec::new();
    let mut record = Vec::new();
    let mut quoted = false;
    for &byte in bytes {
        if byte == b'"' {
            quoted = !quoted;
        }
        if byte == b'\n' && !quoted {
            records.push(std::mem::take(&mut record));
        } else {
            record.push(byte);
        }
    }
    records.push(record);
    for record in &mut records {
        if record.last() == Some(&b'\r') {
            record.pop();
        }
    }
    records.retain(|record| !record.is_empty());
    let Some(header) = records.first().cloned() else {
        return records;
    };
    // In a table with one column, the column's name may be a value.
    let has_columns = header.contains(&b',');
    let records = records.into_iter().skip(1);
    let is_kept = |record: &Vec<u8>| !has_columns || *record != header;
    records.filter(is_kept).collect()
}
