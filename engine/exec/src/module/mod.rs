//! Runs a WebAssembly module as mapper, combiner and reducer.
//!
//! A module works like other commands (see [`super`]): it reads lines and prints lines, in a
//! process that has confined itself. But this binary runs the module, and the module cannot open
//! files or sockets.

mod host;
mod wasi;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::system::nameless_file;
use super::wire::{CommandSpec, DESCRIPTORS, Guest};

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
    secrets: &BTreeMap<String, String>,
) -> io::Result<Vec<u8>> {
    let path = words.first().map_or("", String::as_str);
    let words: Vec<Vec<u8>> = words.iter().map(|word| word.clone().into_bytes()).collect();
    let [mut input, mut output, mut errors] =
        [nameless_file()?, nameless_file()?, nameless_file()?];
    input.write_all(text)?;
    input.rewind()?;
    let mut environment = vec![(host::TASK_VARIABLE.to_vec(), task.to_string().into_bytes())];
    for (name, value) in secrets {
        environment.push((name.clone().into_bytes(), value.clone().into_bytes()));
    }
    let code = host::run(host::Start {
        code: &std::fs::read(path)?,
        words: &words,
        environment: &environment,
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
