//! Finds the local files that the commands of a step need: scripts that they name, and Python
//! modules next to those scripts.
//!
//! `python3 py/count.py` works in the directory where the user types it. It works on a worker only
//! if `py/count.py` is sent with the job, and the command uses the name that the file has there.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use vivat_shared::commands::runs_commands;
use vivat_shared::job::StepSpec;

use super::script::{is_script, last_part};
use super::settings::{Role, command};
use super::shell;

/// Larger files are not scripts that people wrote.
const SCRIPT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Adds the files that the commands of these steps need to the job's side files, a list of names
/// and paths. Changes the commands to use those names. Relative paths are resolved in `directory`.
pub fn attach_scripts(
    steps: &mut [StepSpec],
    files: &mut Vec<(String, PathBuf)>,
    directory: &Path,
) {
    // If a word names a side file that the user gave, it refers to that file.
    let given: Vec<String> = files.iter().map(|(name, _)| name.clone()).collect();
    for step in steps.iter_mut().filter(|step| runs_commands(step)) {
        let is_shell = step.parameters.get("shell").is_some_and(|it| it == "true");
        for role in Role::ALL {
            if let Some(typed) = step.parameters.get_mut(role.word()) {
                locate_environments(typed, is_shell, &given, directory);
            }
        }
        for role in [Role::Mapper, Role::Combiner, Role::Reducer, Role::Each] {
            if let Some(typed) = step.parameters.get_mut(role.word()) {
                let found = bring(typed, role, is_shell, &given, files, directory);
                *typed = found.unwrap_or_else(|| typed.clone());
            }
        }
    }
    bring_modules(files);
}

/// Gives the programs of virtual environments their absolute paths. They find their libraries only
/// where they are, so they cannot be sent along.
fn locate_environments(typed: &mut String, is_shell: bool, given: &[String], directory: &Path) {
    let locate = |word: &str| in_environment(word, directory).filter(|_| !is_given(word, given));
    if is_shell {
        *typed = shell::replace_paths(typed, locate);
        return;
    }
    let before = command(typed, false).unwrap_or_default();
    let mut words: Vec<String> = before
        .iter()
        .map(|word| locate(word).unwrap_or_else(|| word.clone()))
        .collect();
    if let Some(position) = crate::shell_options::script_position(&before) {
        words[position] = shell::replace_paths(&before[position], locate);
    }
    if words != before {
        *typed = serde_json::json!(words).to_string();
    }
}

/// Returns the absolute path of a program in an environment of venv or conda.
fn in_environment(word: &str, directory: &Path) -> Option<String> {
    let path = directory.join(word);
    let programs = path.parent().filter(|folder| folder.ends_with("bin"))?;
    let is_environment = ["pyvenv.cfg", "conda-meta"]
        .iter()
        .any(|name| programs.with_file_name(name).exists());
    if !is_environment || word.starts_with('/') || !word.contains('/') || !path.is_file() {
        return None;
    }
    // The program itself is a link that leads out of the environment.
    let path = fs::canonicalize(programs).ok()?.join(last_part(word));
    path.into_os_string().into_string().ok()
}

/// Returns true if a path is one of the user's side files, or lies in one.
fn is_given(word: &str, given: &[String]) -> bool {
    let path = Path::new(word.trim_start_matches("./"));
    given.iter().any(|name| path.starts_with(name))
}

/// Adds the files of one command. Returns the command if it has to change.
fn bring(
    typed: &str,
    role: Role,
    is_shell: bool,
    given: &[String],
    files: &mut Vec<(String, PathBuf)>,
    directory: &Path,
) -> Option<String> {
    // Errors in the command are reported later, when the parameters are checked.
    let typed = command(typed, false).unwrap_or_default();
    let mut words = typed.clone();
    // A line of `each` is typed as for a shell, so any file that it names comes along. A program
    // without a slash is found in the search path.
    let is_needed = |(place, word): &(usize, &mut String)| {
        let is_path = !word.starts_with('/') && (*place > 0 || word.contains('/'));
        is_script(word) || role == Role::Each && is_path
    };
    for (_, word) in words.iter_mut().enumerate().filter(is_needed) {
        let path = directory.join(word.as_str());
        // A shell command is never rewritten, so skip scripts that would need another name.
        let is_fixed = is_shell && (word.contains('/') || files.iter().any(|it| it.0 == *word));
        if !is_fixed && !given.contains(word) && path.is_file() {
            *word = named(&path, last_part(word), files);
        }
    }
    if let Some(position) = crate::shell_options::script_position(&typed).filter(|_| !is_shell) {
        words[position] = shell::replace_paths(&typed[position], |word| {
            let path = directory.join(word);
            if is_given(word, given) || !path.is_file() {
                return None;
            }
            let name = named(&path, last_part(word), files);
            (name != word).then(|| format!("./{name}"))
        });
    }
    (words != typed).then(|| serde_json::json!(words).to_string())
}

/// Returns the name of a file among the side files, and adds it if necessary. The file keeps its
/// own name, unless that is taken.
fn named(path: &Path, own: &str, files: &mut Vec<(String, PathBuf)>) -> String {
    if let Some((name, _)) = files.iter().find(|(_, other)| other == path) {
        return name.clone();
    }
    let mut name = own.to_owned();
    let mut number = 2;
    while files.iter().any(|(other, _)| *other == name) {
        name = format!("{number}-{own}");
        number += 1;
    }
    files.push((name.clone(), path.to_owned()));
    name
}

/// Adds modules that are next to the Python scripts and are imported by them or by each other.
fn bring_modules(files: &mut Vec<(String, PathBuf)>) {
    let mut at = 0;
    while let Some((_, path)) = files.get(at) {
        at += 1;
        let beside = path.parent().map(Path::to_owned).unwrap_or_default();
        for module in imports_of(path) {
            let name = format!("{module}.py");
            let path = beside.join(&name);
            let is_there = files.iter().any(|(other, _)| *other == name);
            if !is_there && path.is_file() {
                files.push((name, path));
            }
        }
    }
}

fn is_python(path: &Path) -> bool {
    const FIRST_LINE_BYTES: u64 = 128;
    if let Some(ending) = path.extension() {
        return ending == "py";
    }
    let mut line = String::new();
    let read = File::open(path)
        .and_then(|file| BufReader::new(file.take(FIRST_LINE_BYTES)).read_line(&mut line));
    read.is_ok() && line.starts_with("#!") && line.contains("python")
}

/// Returns what a file imports, if it is a Python script.
pub(crate) fn imports_of(path: &Path) -> Vec<String> {
    let is_small = |file: fs::Metadata| file.is_file() && file.len() <= SCRIPT_BYTES_MAX;
    if !fs::metadata(path).is_ok_and(is_small) || !is_python(path) {
        return Vec::new();
    }
    let text = fs::read(path).unwrap_or_default();
    imported(&String::from_utf8_lossy(&text))
        .into_iter()
        .map(str::to_owned)
        .collect()
}

/// Returns the modules that a Python script imports. For a module in a package, returns the
/// package.
fn imported(text: &str) -> Vec<&str> {
    let mut modules = Vec::new();
    for line in text.lines() {
        let line = line.trim_start();
        let names = match (line.strip_prefix("import "), line.strip_prefix("from ")) {
            (Some(names), _) => names,
            (None, Some(rest)) => rest.split(" import").next().unwrap_or_default(),
            (None, None) => continue,
        };
        let end = |letter: char| !letter.is_alphanumeric() && letter != '_';
        let names = names.split(',').map(|name| name.trim().split(end).next());
        modules.extend(names.flatten().filter(|name| !name.is_empty()));
    }
    modules
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder() -> tempfile::TempDir {
        let here = tempfile::tempdir().unwrap();
        fs::create_dir(here.path().join("py")).unwrap();
        fs::create_dir_all(here.path().join("env/bin")).unwrap();
        for (name, text) in [
            ("env/bin/python", ""),
            ("env/pyvenv.cfg", ""),
            (
                "py/map.py",
                "import sys, words\nif 1:\n    from tools.deep import x\n",
            ),
            ("py/words.py", "import tools as t\n"),
            ("py/tools.py", ""),
            ("py/other.py", ""),
            ("map.py", ""),
            ("sum.awk", ""),
        ] {
            fs::write(here.path().join(name), text).unwrap();
        }
        here
    }

    fn brought(given: &[(&str, &str)], files: &[(&str, &str)]) -> (Vec<String>, Vec<String>) {
        let here = folder();
        let own = |(a, b): &(&str, &str)| ((*a).to_owned(), (*b).to_owned());
        let mut steps = [StepSpec::once(crate::NAME, 1)];
        steps[0].parameters = given.iter().map(own).collect();
        let files = files.iter();
        let mut files: Vec<_> = files
            .map(|(name, path)| ((*name).to_owned(), here.path().join(path)))
            .collect();
        attach_scripts(&mut steps, &mut files, here.path());
        let files = files.into_iter().map(|(name, path)| {
            let path = path.strip_prefix(here.path()).unwrap().to_string_lossy();
            format!("{name}={path}")
        });
        let [step] = steps;
        (step.parameters.into_values().collect(), files.collect())
    }

    #[test]
    fn scripts_go_along_with_the_modules_beside_them_under_names_of_their_own() {
        let given = [
            ("combiner", "awk -f sum.awk"),
            ("mapper", "python3 -u py/map.py --from missing.py"),
            ("reducer", "python3 map.py"),
        ];
        let (commands, files) = brought(&given, &[]);
        let expected = [
            "awk -f sum.awk",
            r#"["python3","-u","map.py","--from","missing.py"]"#,
            r#"["python3","2-map.py"]"#,
        ];
        assert_eq!(commands, expected);
        let expected = [
            "map.py=py/map.py",
            "sum.awk=sum.awk",
            "2-map.py=map.py",
            "words.py=py/words.py",
            "tools.py=py/tools.py",
        ];
        assert_eq!(files, expected);
    }

    #[test]
    fn scripts_of_a_pipe_go_along_and_a_virtual_environment_stays_in_place() {
        let (commands, files) = brought(
            &[
                ("command", "env/bin/python map.py"),
                ("mapper", "sh -c 'env/bin/python py/other.py|sort'"),
            ],
            &[],
        );
        assert_eq!(files, ["other.py=py/other.py", "map.py=map.py"]);
        assert!(commands[0].starts_with("[\"/"), "{commands:?}");
        assert!(
            commands[1].contains("/env/bin/python ./other.py|sort"),
            "{commands:?}"
        );
    }

    #[test]
    fn side_files_keep_their_names_and_the_text_of_a_shell_stays() {
        let (commands, files) = brought(&[("mapper", "python3 py/map.py")], &[("m", "py/map.py")]);
        assert_eq!(commands, [r#"["python3","m"]"#]);
        assert!(
            files.contains(&"words.py=py/words.py".to_owned()),
            "{files:?}"
        );
        let given = [
            ("mapper", "awk -f sum.awk | python3 py/map.py"),
            ("shell", "true"),
        ];
        let (commands, files) = brought(&given, &[]);
        assert_eq!(
            (commands[0].as_str(), files),
            (given[0].1, vec!["sum.awk=sum.awk".to_owned()])
        );
    }
}
