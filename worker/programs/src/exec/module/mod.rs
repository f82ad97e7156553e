//! Runs a WebAssembly module as mapper, combiner and reducer.
//!
//! A module works like other commands (see [`super`]): it reads lines and prints lines, in a
//! process that has confined itself. But this binary runs the module, and the module cannot open
//! files or sockets.

mod host;
mod wasi;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::settings::Settings;
use super::system::nameless_file;
use super::wire::{CommandSpec, DESCRIPTORS, Guest};
use super::{
    FORMAT, KEY_FIELDS, MODULE, MODULE_NAME, PARTITION_BY, PARTITION_FIELDS, SORT_BY, SORT_VALUES,
    TIMEOUT, VARIABLES, integer, oracle, text,
};
use crate::entry::{Built, Format, OracleInput, ProgramEntry, Steps, built};
use crate::parameters::{ParameterKind, ParameterSpec, Parameters};

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        ParameterSpec {
            kind: ParameterKind::Path,
            default: None,
            ..text(
                MODULE,
                "the module: a program of WASI preview 1, binary or text",
            )
        },
        ParameterSpec {
            default: Some("mapper"),
            ..text("mapper", "its arguments as mapper; empty: no mapper")
        },
        text("combiner", "its arguments as combiner; empty: no combiner"),
        ParameterSpec {
            default: Some("reducer"),
            ..text("reducer", "its arguments as reducer; empty: no reducer")
        },
        KEY_FIELDS,
        PARTITION_FIELDS,
        SORT_VALUES,
        SORT_BY,
        PARTITION_BY,
        VARIABLES,
        TIMEOUT,
        ParameterSpec {
            default: Some("1GiB"),
            ..text("memory", "memory limit of one run of it")
        },
        text("cpu-time", "CPU time of one run of it"),
        integer(
            "fuel",
            0,
            i64::MAX,
            "0",
            "instructions of one run of it; 0: no limit",
        ),
        FORMAT,
    ],
    formats: &[Format::Text, Format::Csv, Format::WholeFile, Format::Fixed],
    example: "vivat run wasm data/input/*.txt -p module=data/examples/count-words.wat",
    oracle: run_oracle,
    steps: Steps::OfFormat(super::of_format),
    commands: super::COMMANDS,
    ..ProgramEntry::new(
        MODULE_NAME,
        "a WebAssembly module as mapper, combiner and reducer, which can do nothing else",
        build,
    )
};

fn build(parameters: &Parameters) -> Built {
    built(super::Exec::new(Settings::of_module(parameters)?))
}

/// Runs the oracle. Its parameters name the module by path.
fn run_oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let settings = Settings::of_module(parameters).map_err(io::Error::other)?;
    let format = oracle::format_of(parameters)?;
    let side_files = vivat_mapreduce::NO_SIDE_FILES;
    oracle::run_with(&settings, format, inputs, reducers, side_files, out)
}

/// Runs the module that `order` names, and exits with the module's exit code.
///
/// # Errors
///
/// The module cannot be started.
pub(super) fn become_module(
    order: &CommandSpec,
    guest: Guest,
    streams: [OwnedFd; DESCRIPTORS],
) -> io::Result<std::convert::Infallible> {
    let name = order.words.first().map_or(&[][..], Vec::as_slice);
    let path = Path::new(OsStr::from_bytes(&order.directory)).join(OsStr::from_bytes(name));
    let code = host::run(host::Start {
        code: &std::fs::read(path)?,
        words: &order.words,
        environment: &order.environment,
        guest,
        streams: streams.map(File::from),
    })?;
    std::process::exit(code)
}

/// Runs a module in this process with a text as input, and returns its output.
pub(super) fn run_alone(
    words: &[String],
    guest: Guest,
    text: &[u8],
    task: usize,
) -> io::Result<Vec<u8>> {
    let path = words.first().map_or("", String::as_str);
    let words: Vec<Vec<u8>> = words.iter().map(|word| word.clone().into_bytes()).collect();
    let [mut input, mut output, mut errors] =
        [nameless_file()?, nameless_file()?, nameless_file()?];
    input.write_all(text)?;
    input.rewind()?;
    let code = host::run(host::Start {
        code: &std::fs::read(path)?,
        words: &words,
        environment: &[(host::TASK_VARIABLE.to_vec(), task.to_string().into_bytes())],
        guest,
        streams: [input, output.try_clone()?, errors.try_clone()?],
    })?;
    if code != 0 {
        let printed = all(&mut errors)?;
        let printed = String::from_utf8_lossy(&printed);
        let last = printed.lines().last().unwrap_or_default();
        return Err(io::Error::other(format!(
            "{path} exited with code {code}: {last}"
        )));
    }
    all(&mut output)
}

fn all(file: &mut File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}
