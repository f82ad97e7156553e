//! Finds the files that the script of `sh -c` runs or reads.
//!
//! This is no parser of the shell's language. It knows only the places where a word is surely no
//! file that the script writes, because a side file could not be written.

use crate::script::{is_script, last_part};
use crate::shell_options::{is_shell, program_name};

/// Other programs whose first argument is a script, without the digits of a version.
const INTERPRETERS: [&str; 12] = [
    "awk", "gawk", "lua", "mawk", "node", "perl", "php", "pypy", "python", "Rscript", "ruby",
    "source",
];
/// Words after which a command begins.
const KEYWORDS: [&str; 10] = [
    "!", "{", "do", "else", "env", "exec", "if", "nice", "then", "time",
];
const COMMAND_ENDS: &str = "|;&(`\n";
const WORD_ENDS: &str = "|;&(`\n) \t<>'\"";

/// What the next word of a script is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Program,
    Script,
    Input,
    Output,
    Argument,
}

impl Expected {
    fn after_word(self, word: &str) -> Self {
        let program = program_name(word);
        if word.is_empty()
            || self == Self::Script && word.starts_with('-')
            || self == Self::Program && (word.contains('=') || KEYWORDS.contains(&word))
        {
            self
        } else if is_shell(program)
            || INTERPRETERS.contains(&program)
            || self == Self::Program && word == "."
        {
            Self::Script
        } else {
            Self::Argument
        }
    }
}

/// Returns true if a command runs or reads the argument that follows its `earlier` words.
fn is_read_argument(earlier: &[&str], word: &str) -> bool {
    let runs = |programs: &[&str]| {
        earlier
            .iter()
            .any(|word| programs.contains(&last_part(word)))
    };
    match earlier {
        [.., "-f"] if runs(&["awk", "gawk", "grep", "jq", "sed"]) => true,
        [.., "timeout", _] => word.contains('/'),
        [.., "-o" | "-O" | "--output"] => false,
        _ if runs(&["cp", "echo", "ln", "mv", "printf", "rm", "tee", "touch"]) => false,
        _ => is_script(word) || word.contains("/bin/python"),
    }
}

/// Calls `replace` with each relative path that a script runs or reads, and returns the script with
/// the paths that it has returned.
pub(crate) fn replace_paths(
    script: &str,
    mut replace: impl FnMut(&str) -> Option<String>,
) -> String {
    let (mut replaced, mut expected) = (String::new(), Expected::Program);
    // An earlier command may have written these.
    let mut mentioned = Vec::new();
    let mut has_moved = false;
    let mut command = Vec::new();
    for piece in script.split_inclusive(|sign| WORD_ENDS.contains(sign)) {
        let word = piece.trim_end_matches(|sign| WORD_ENDS.contains(sign));
        let end = &piece[word.len()..];
        let plain = word.trim_start_matches("./");
        has_moved |= expected == Expected::Program && word == "cd";
        let is_read = match expected {
            Expected::Program => word.contains('/'),
            Expected::Script | Expected::Input => !word.is_empty(),
            Expected::Argument => is_read_argument(&command, word),
            Expected::Output => false,
        };

        let is_local =
            is_read && !has_moved && !word.starts_with('/') && !mentioned.contains(&plain);
        match is_local.then(|| replace(word)).flatten() {
            Some(path) if matches!(end, "'" | "\"") => replaced.push_str(&path),
            Some(path) => replaced.push_str(&shlex::try_quote(&path).unwrap_or_default()),
            None => replaced.push_str(word),
        }
        replaced.push_str(end);
        if !is_read {
            mentioned.push(plain);
        }

        if word == "\\" && end == "\n" {
            continue;
        }
        if COMMAND_ENDS.contains(end) {
            command.clear();
        } else if !word.is_empty() {
            command.push(word);
        }
        expected = match end {
            "<" => Expected::Input,
            ">" => Expected::Output,
            _ if COMMAND_ENDS.contains(end) => Expected::Program,
            _ => expected.after_word(word),
        };
    }
    replaced
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_are_run_or_read_are_replaced() {
        for (script, wanted) in [
            ("python3.12 -u a.py x|sort", "python3.12 -u A.PY x|sort"),
            (
                "X=1 bin/a.x <a.txt; awk -f 'a.awk'",
                "X=1 BIN/A.X <A.TXT; awk -f 'A.AWK'",
            ),
            ("echo a.py >a.sh; sh ./a.sh", "echo a.py >a.sh; sh ./a.sh"),
            ("sort -o a.txt; wc < a.txt", "sort -o a.txt; wc < a.txt"),
            (
                "uv run \\\n a.py|grep -f a.txt",
                "uv run \\\n A.PY|grep -f A.TXT",
            ),
            ("cd x && sh a.sh", "cd x && sh a.sh"),
        ] {
            let found = replace_paths(script, |word| {
                word.contains("a.").then(|| word.to_uppercase())
            });
            assert_eq!(found, wanted);
        }
    }
}
