//! Tells whether a script may pass its strings to a shell, or run them itself.

use super::{Language, QUOTES};
use crate::script::last_part;
use crate::shell_options::POSIX_SHELLS;

/// The other programs that run a string as a shell's script.
const OTHER_SHELLS: [&str; 4] = ["csh", "fish", "ssh", "tcsh"];
/// These have the name of a runner and run nothing, like `model.eval()`.
const IDLE_RUNNERS: [&str; 4] = ["eval()", "system()", "shell=False", "shell: false"];

impl Language {
    /// Returns true if a word with code may run a string as a command or as more code.
    pub(super) fn may_run_strings(self, code: &str) -> bool {
        let code = code.strip_prefix("--eval=").unwrap_or(code);
        match self {
            // Without `system` or a pipe, the name of a shell is only a text.
            Self::Awk => {
                let code = awk_without_literals(code.strip_prefix("-e").unwrap_or(code));
                self.has_runner(&code) || has_awk_pipe(&code)
            }
            Self::Node => {
                // Regular expressions have an `exec` too.
                let has_exec =
                    code.contains("child_process") && identifiers(code).any(|name| name == "exec");
                has_exec || self.has_runner(code) || has_quoted_shell(code)
            }
            Self::Perl | Self::Ruby => {
                self.has_command_literal(code) || self.has_runner(code) || has_quoted_shell(code)
            }
            Self::Python => self.has_runner(code) || has_quoted_shell(code),
        }
    }

    /// Returns the names of the functions, modules and options that run a string.
    fn runners(self) -> &'static str {
        match self {
            Self::Awk => "system",
            Self::Node => {
                "eval execSync Function runInContext runInNewContext runInThisContext shell shelljs"
            }
            Self::Perl => "eval exec open2 open3 qx readpipe system",
            Self::Python => {
                "create_subprocess_shell eval exec exec_command getoutput getstatusoutput popen \
                 shell system"
            }
            Self::Ruby => "class_eval eval exec instance_eval module_eval Open3 popen spawn system",
        }
    }

    fn has_runner(self, code: &str) -> bool {
        let without = |code: String, idle: &&str| code.replace(idle, " ");
        let code = IDLE_RUNNERS.iter().fold(code.to_owned(), without);
        // In `-nesystem(...)`, the first name follows the letters of options.
        let options = identifiers(&code).next().filter(|_| code.starts_with('-'));
        self.runners().split(' ').any(|runner| {
            options.is_some_and(|options| options.ends_with(runner))
                || identifiers(&code).any(|name| name == runner)
        })
    }

    /// Finds backticks, Ruby's `%x(...)`, and the `"command |"` that `open` takes.
    fn has_command_literal(self, code: &str) -> bool {
        let dense = code.replace("||", "").replace(' ', "");
        let signs = ["`", "\"|", "|\"", "'|", "|'"];
        let mut marks = code.match_indices("%x");
        signs.iter().any(|signs| dense.contains(signs))
            || self == Self::Ruby && marks.any(|(at, _)| self.open_string(&code[..at]).is_none())
    }
}

fn identifiers(code: &str) -> impl Iterator<Item = &str> {
    code.split(|sign: char| !sign.is_alphanumeric() && sign != '_')
        .filter(|name| !name.is_empty())
}

/// Finds strings like `"/bin/sh"` and `"bash -c"`. A shell that is followed by a file, as in
/// `["bash", "run.sh", name]`, runs only that file.
fn has_quoted_shell(code: &str) -> bool {
    let texts: Vec<&str> = code.split(QUOTES).collect();
    texts.iter().enumerate().skip(1).any(|(at, &text)| {
        let program = text.split_once(" -").map_or(text, |(program, _)| program);
        let name = last_part(program);
        let runs_file = text == program
            && texts
                .get(at + 2)
                .is_some_and(|next| next.ends_with(".sh") && !next.contains([' ', '{']));
        POSIX_SHELLS.contains(&name) && !runs_file || OTHER_SHELLS.contains(&name)
    })
}

/// Finds `print ... | command` and `command | getline`, in a script without literals.
fn has_awk_pipe(code: &str) -> bool {
    code.replace("||", " ")
        .split([';', '{', '}', '\n'])
        .any(|statement| {
            statement.split_once('|').is_some_and(|(before, after)| {
                identifiers(before).any(|name| matches!(name, "print" | "printf"))
                    || identifiers(after).any(|name| name == "getline")
            })
        })
}

/// Returns an awk script with `""` for each string and pattern, without comments, and with
/// continued lines joined.
fn awk_without_literals(code: &str) -> String {
    let (mut result, mut signs) = (String::new(), code.chars());
    while let Some(sign) = signs.next() {
        let last = result.trim_end_matches([' ', '\t']).chars().next_back();
        // After a value, a slash divides.
        let is_pattern = sign == '/' && last.is_none_or(|last| "\n!&(,:;=?{|}~".contains(last));
        if sign == '"' || is_pattern {
            while let Some(inner) = signs.next().filter(|inner| *inner != sign) {
                if inner == '\\' {
                    signs.next();
                }
            }
            result.push_str("\"\"");
        } else if sign == '\\' {
            signs.next();
        } else if sign == '#' {
            signs = signs
                .as_str()
                .trim_start_matches(|sign| sign != '\n')
                .chars();
        } else if sign != '\n' || !last.is_some_and(|last| ",&|".contains(last)) {
            result.push(sign);
        }
    }
    result
}
