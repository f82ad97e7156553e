//! Finds the interpreters of scripts among a job's side files, and gives advice if there is none.
//!
//! The kernel runs a script with the interpreter in its first line, but only if the file is
//! executable. Side files need not be. So the first line is read here, and the interpreter is
//! started with the script as its argument, as the kernel would do it.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use vivat_mapreduce::{BYTE_ORDER_MARK, ProgramError};

use super::sandbox::find;
use super::settings::{Role, Settings};
use super::workdir::let_run;

/// How much of a file is read to recognize it.
const HEAD_BYTES: u64 = 4096;
/// Runs text files that have no `#!` line, as every shell does.
const SHELL: &str = "/bin/sh";
/// File name extensions of scripts, and their interpreters.
const INTERPRETERS: [(&str, &str); 10] = [
    ("awk", "awk -f"),
    ("bash", "bash"),
    ("js", "node"),
    ("lua", "lua"),
    ("php", "php"),
    ("pl", "perl"),
    ("py", "python3"),
    ("r", "Rscript"),
    ("rb", "ruby"),
    ("sh", "sh"),
];

/// How a file can be run.
#[derive(Debug, PartialEq, Eq)]
enum Kind {
    /// The kernel runs it.
    Program,
    /// The interpreter and its argument. The script's name follows them.
    Script(Vec<String>),
}

/// What is wrong with a script's first line.
#[derive(Debug, PartialEq, Eq)]
enum Fault {
    /// It ends in a carriage return, which would become part of the interpreter's name.
    CarriageReturn,
    /// It names an interpreter that does not exist.
    Missing(String),
}

/// Returns program and arguments of a command that runs in `directory`. If it has a `source`, the
/// program is a side file there, and runs even if it is not executable. `path` is the command's own
/// `PATH`.
///
/// # Errors
///
/// The first line of a script names an interpreter that cannot run it.
pub(super) fn command_line(
    settings: &Settings,
    role: Role,
    directory: &Path,
    source: Option<&Path>,
    path: &str,
) -> Result<Vec<String>, ProgramError> {
    let mut words = settings.words(role).to_vec();
    let name = settings.program(role);
    let Some(source) = source else {
        return Ok(words);
    };
    words[0] = format!("./{name}");
    if settings.guest.is_some() {
        // A module is never a script, whatever its bytes look like.
        return Ok(words);
    }
    match kind(source, directory, path) {
        Ok(Kind::Script(interpreter)) => {
            words.splice(0..0, interpreter);
        }
        Ok(Kind::Program) => let_run(directory, name, source).map_err(|error| {
            ProgramError::refused(format!("cannot let side file `{name}` run: {error}"))
        })?,
        Err(fault) => return Err(refusal(settings, role, fault)),
    }
    Ok(words)
}

fn kind(file: &Path, directory: &Path, path: &str) -> Result<Kind, Fault> {
    match head(file) {
        Some(head) => read(&head, directory, path),
        // If the file cannot be read, the kernel will report the error.
        None => Ok(Kind::Program),
    }
}

fn refusal(settings: &Settings, role: Role, fault: Fault) -> ProgramError {
    let name = settings.program(role);
    match fault {
        Fault::CarriageReturn => ProgramError::new(format!(
            "the {role} cannot be started: the first line of `{name}` ends in a carriage return, \
             as Windows writes lines, so no interpreter has that name; {}",
            mend(name)
        )),
        Fault::Missing(interpreter) => {
            let runs = match last_part(&interpreter) {
                // The name that all current Python installations have.
                own if own.starts_with("python") => "python3",
                own => own,
            };
            let words = settings.words(role).iter().skip(1).map(String::as_str);
            let example = shlex::try_join([runs, name].into_iter().chain(words));
            let example = example.unwrap_or_default();
            let detail = format!(
                "the first line of `{name}` names this interpreter, and the worker does not have \
                 it; change the line, or name another interpreter: -p {role}={}",
                shlex::try_quote(&example).unwrap_or_default()
            );
            ProgramError::no_command(interpreter, detail)
        }
    }
}

fn mend(name: &str) -> String {
    let name = shlex::try_quote(name).unwrap_or_default();
    format!("type: sed -i 's/\\r$//' {name}")
}

fn head(file: &Path) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    let file = File::open(file).ok()?;
    file.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

fn read(head: &[u8], directory: &Path, path: &str) -> Result<Kind, Fault> {
    let shell = || Kind::Script(vec![SHELL.to_owned()]);
    // Some editors begin a file with a byte order mark.
    let text = head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(head);
    let Some(line) = text.strip_prefix(b"#!") else {
        return Ok(match head.contains(&0) {
            true => Kind::Program,
            false => shell(),
        });
    };
    let line = line.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if line.ends_with(b"\r") {
        return Err(Fault::CarriageReturn);
    }
    let line = String::from_utf8_lossy(line.trim_ascii()).into_owned();
    // The kernel passes everything after the interpreter as one argument.
    let (interpreter, argument) = match line.split_once([' ', '\t']) {
        Some((interpreter, argument)) => (interpreter, Some(argument.trim())),
        None => (line.as_str(), None),
    };
    if interpreter.is_empty() {
        return Ok(shell());
    }
    if !directory.join(interpreter).exists() {
        return Err(Fault::Missing(interpreter.to_owned()));
    }
    if let Some(asked) = argument.filter(|_| interpreter.ends_with("/env"))
        && !asked.starts_with('-')
        && !asked.contains(['=', ' ', '\t'])
        && find(asked, path, directory).is_none()
    {
        return Err(Fault::Missing(asked.to_owned()));
    }
    let words = [Some(interpreter), argument].into_iter().flatten();
    Ok(Kind::Script(words.map(str::to_owned).collect()))
}

/// Returns a likely cause of a command's failure, judging by its files: a script is missing, or its
/// interpreter cannot read it.
pub(super) fn advice(settings: &Settings, role: Role, directory: &Path) -> Option<String> {
    let words = settings.words(role).iter();
    // A command for a shell is a single word here.
    let mut words = words.flat_map(|word| match word.contains(' ') {
        true => shlex::split(word).unwrap_or_default(),
        false => vec![word.clone()],
    });
    let of_files = words.find_map(|word| {
        let interpreter = interpreter(&word);
        let is_program = word == settings.program(role) && !word.contains('/');
        let file = directory.join(&word);
        let Some(head) = head(&file).filter(|_| is_program || interpreter.is_some()) else {
            return (interpreter.is_some() && !file.exists()).then(|| {
                format!(
                    "`{word}` is not among the files of the job: add --side-file {word}, and \
                     write `{}` in the command",
                    last_part(&word)
                )
            });
        };
        let is_of_shell = interpreter.is_none_or(|it| it.ends_with("sh"));
        let has_returns = head.split(|byte| *byte == b'\n').next()?.ends_with(b"\r");
        if is_of_shell && has_returns {
            return Some(format!(
                "the lines of `{word}` end in carriage returns, as Windows writes them; {}",
                mend(&word)
            ));
        }
        let interpreter = interpreter.filter(|_| is_program && !is_of_shell)?;
        (!head.starts_with(b"#!")).then(|| {
            format!(
                "the first line of `{word}` does not name an interpreter, so {SHELL} ran it; name \
                 one: -p {role}='{interpreter} {word}'"
            )
        })
    });
    of_files.or_else(|| of_shell(settings.words(role), role))
}

/// Returns a hint if a command has shell operators, because no shell runs it.
fn of_shell(words: &[String], role: Role) -> Option<String> {
    const SIGNS: [&str; 7] = ["|", "||", "&&", ">", ">>", "<", ";"];
    let sign = words.iter().find(|word| SIGNS.contains(&word.as_str()))?;
    let remedy = if role == Role::Each {
        "use sh -c"
    } else {
        "add -p shell=true"
    };
    Some(format!(
        "if a shell should read the `{sign}` in it, {remedy}"
    ))
}

/// Returns the last part of a path.
pub(super) fn last_part(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word)
}

/// Returns true if a word of a command is the name of a script that should be sent with the job.
pub(super) fn is_script(word: &str) -> bool {
    interpreter(word).is_some()
}

/// Returns the interpreter for a script with this name, or `None` if it is not a script's name.
fn interpreter(word: &str) -> Option<&'static str> {
    let is_name = |letter: char| letter.is_alphanumeric() || "._-+/@".contains(letter);
    if word.starts_with(['-', '/']) || !word.chars().all(is_name) {
        return None;
    }
    let (_, ending) = last_part(word).rsplit_once('.')?;
    let known = INTERPRETERS.iter();
    let mut known = known.filter(|(known, _)| ending.eq_ignore_ascii_case(known));
    known.next().map(|(_, interpreter)| *interpreter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(words: &[&str]) -> Result<Kind, Fault> {
        Ok(Kind::Script(
            words.iter().map(|it| (*it).to_owned()).collect(),
        ))
    }

    #[test]
    fn first_line_names_what_runs_a_script_and_a_shell_runs_all_other_text() {
        let here = tempfile::tempdir().unwrap();
        let of = |head: &[u8]| read(head, here.path(), "/usr/bin:/bin");
        assert_eq!(of(b"#!/bin/sh\nwc"), script(&["/bin/sh"]));
        assert_eq!(of(b"#! /bin/sh -e -u \n"), script(&["/bin/sh", "-e -u"]));
        assert_eq!(of(b"\xEF\xBB\xBF#!/bin/sh\n"), script(&["/bin/sh"]));
        assert_eq!(of(b"#!/usr/bin/env sh"), script(&["/usr/bin/env", "sh"]));
        for text in [b"wc -l\n".as_slice(), b"", b"#!\n", b"# x\r\n"] {
            assert_eq!(of(text), script(&[SHELL]));
        }
        assert_eq!(of(b"\x7FELF\x02\0\0"), Ok(Kind::Program));
    }

    #[test]
    fn first_line_that_names_nothing_is_told_apart() {
        let here = tempfile::tempdir().unwrap();
        let of = |head: &[u8]| read(head, here.path(), "/usr/bin:/bin");
        let missing = |name: &str| Err(Fault::Missing(name.to_owned()));
        assert_eq!(of(b"#!/bin/sh\r\nwc"), Err(Fault::CarriageReturn));
        assert_eq!(
            of(b"#!/usr/bin/env python3\r\n"),
            Err(Fault::CarriageReturn)
        );
        assert_eq!(of(b"#!/no/such -x\n"), missing("/no/such"));
        assert_eq!(of(b"#!/usr/bin/env no-such\n"), missing("no-such"));
        let split = script(&["/usr/bin/env", "-S no-such -u"]);
        assert_eq!(of(b"#!/usr/bin/env -S no-such -u\n"), split);
    }

    #[test]
    fn words_that_are_scripts_are_told_from_expressions_and_flags() {
        for word in ["m.py", "py/m.py", "./count.SH", "a-b.R"] {
            assert!(is_script(word), "{word}");
        }
        for word in [
            "s/a/b.py/",
            "--x=m.py",
            "/opt/m.py",
            "python3",
            "a b.py",
            "*.py",
        ] {
            assert!(!is_script(word), "{word}");
        }
    }
}
