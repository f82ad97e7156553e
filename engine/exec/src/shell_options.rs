//! Finds the words of a command that a shell reads as code.
//!
//! Shells disagree on which options take a value, and `sh` may be any of them. So [`reaches_code`]
//! does not rely on finding the script. It finds the last word that could be the script, and takes
//! all words up to that one for code.

use crate::script::last_part;

/// With `-c` among their options, these run the first word after the options.
pub(crate) const POSIX_SHELLS: [&str; 16] = [
    "ash", "bash", "dash", "hush", "ksh", "lksh", "mksh", "oksh", "osh", "posh", "rbash", "rksh",
    "rzsh", "sh", "yash", "zsh",
];
/// These run the value of each `-c`, wherever it stands.
const OTHER_SHELLS: [&str; 7] = ["csh", "elvish", "fish", "nu", "pwsh", "tcsh", "xonsh"];
/// These pass the value of `-c` to a shell.
const SHELL_CALLERS: [&str; 3] = ["runuser", "sg", "su"];
/// These join their arguments, and pass them to a shell.
const JOINERS: [&str; 3] = ["parallel", "ssh", "watch"];
/// These run the command that follows their own arguments.
const WRAPPERS: [&str; 16] = [
    "busybox", "chrt", "doas", "env", "flock", "ionice", "nice", "nohup", "setsid", "sshpass",
    "stdbuf", "sudo", "taskset", "time", "timeout", "xargs",
];
/// A shell runs the `$(...)` in these variables.
const EXPANDED_VARIABLES: [&str; 3] = ["BASH_ENV=", "ENV=", "PS4="];
/// A word with one of these is more than a path.
pub(crate) const SCRIPT_SIGNS: [char; 10] = [' ', '\t', '\n', '<', '>', ';', '|', '&', '(', '`'];
/// Long options with a value. Bash also takes its long options with one dash.
const LONG_WITH_VALUE: [&str; 3] = ["emulate", "init-file", "rcfile"];
const LONG_WITHOUT_VALUE: [&str; 6] = ["login", "no-rcs", "noprofile", "norc", "posix", "verbose"];

/// A word of a command.
#[derive(Clone)]
pub(crate) struct Word {
    /// The word with its placeholders.
    pub typed: String,
    /// The word as the command gets it. A name like `-c` may have made it an option.
    pub filled: String,
    /// True if a placeholder has brought in characters that mean something to a shell.
    pub is_tainted: bool,
    /// What its placeholders have brought in.
    pub insertions: Vec<Insertion>,
}

/// The value of one placeholder.
#[derive(Clone)]
pub(crate) struct Insertion {
    /// Where the placeholder is in the typed word.
    pub offset: usize,
    pub value: String,
}

/// Returns true if a sign means nothing to a shell.
pub(crate) fn is_plain(sign: char) -> bool {
    sign.is_alphanumeric() || "._-+/@:,=%".contains(sign)
}

/// Returns which word of a command is most likely the script of a shell.
pub(crate) fn script_position(words: &[String]) -> Option<usize> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    words.iter().enumerate().find_map(|(at, word)| {
        if !is_shell(program_name(word)) {
            return None;
        }
        let arguments = &words[at + 1..];
        let operand = first_operand(arguments, likely_values);
        let has_script = arguments[..operand].iter().copied().any(is_script_option);
        (has_script && operand < arguments.len()).then_some(at + 1 + operand)
    })
}

/// Returns true if a shell may read a tainted word as code.
pub(crate) fn reaches_code(words: &[Word]) -> bool {
    let Some(words) = split_as_env(words) else {
        return true;
    };
    let filled: Vec<&str> = words.iter().map(|word| word.filled.as_str()).collect();
    // The second `sh` of `sh -c SCRIPT sh ...` is only the script's `$0`.
    let mut script_name = None;
    for (at, word) in words.iter().enumerate() {
        if script_name == Some(at) {
            continue;
        }
        let name = program_name(&word.typed);
        if !POSIX_SHELLS.contains(&name) {
            if reaches_other_code(&words, at) {
                return true;
            }
            continue;
        }

        let operand = at + 1 + first_operand(&filled[at + 1..], possible_values);
        let has_script = filled[at + 1..operand]
            .iter()
            .copied()
            .any(is_script_option);
        // If ksh finds no file of that name, it runs the name.
        let runs_operand =
            name.ends_with("ksh") && words.get(operand).is_some_and(|word| word.typed != "{}");
        let code = &words[at + 1..words.len().min(operand + 1)];
        if (has_script || runs_operand) && code.iter().any(|word| word.is_tainted) {
            return true;
        }
        let is_certain = operand == at + 1 + first_operand(&filled[at + 1..], likely_values);
        let uses_name = |word: &Word| word.typed.contains("$0") || word.typed.contains("${0");
        // In `env -C dash ...`, the word is the value of an option.
        let follows_option = at > 0 && filled[at - 1].starts_with('-');
        let is_program = are_wrappers(&words[..at]) && !follows_option;
        if has_script && is_certain && is_program && !code.iter().any(uses_name) {
            script_name = Some(operand + 1);
        }
    }
    false
}

/// Like [`reaches_code`], for the word at one position that is no POSIX shell.
fn reaches_other_code(words: &[Word], at: usize) -> bool {
    let (word, arguments) = (&words[at], &words[at + 1..]);
    let name = program_name(&word.typed);
    let is_program = are_wrappers(&words[..at]);
    if is_program && JOINERS.contains(&name) {
        // GNU parallel quotes what follows the colons.
        let mut joined = arguments
            .iter()
            .take_while(|word| !word.typed.starts_with(":::"));
        return joined.any(|word| word.is_tainted);
    }
    // The `-c` of `flock FILE gzip -c` is not flock's.
    let locks_script = name == "flock"
        && arguments
            .iter()
            .position(|word| is_script_option(&word.filled))
            .is_some_and(|option| are_wrappers(&words[at..=at + option]));
    if OTHER_SHELLS.contains(&name) || SHELL_CALLERS.contains(&name) || locks_script {
        return script_values(arguments).any(|word| word.is_tainted);
    }
    if name == "script" || name.ends_with("sh") && !name.contains('.') {
        // This may be an unknown shell, or `rhash -c {}`. A script has several words.
        return arguments
            .iter()
            .skip_while(|word| !is_script_option(&word.filled))
            .any(|word| word.is_tainted && word.typed.contains(SCRIPT_SIGNS));
    }
    let mut variables = EXPANDED_VARIABLES.iter();
    is_program && word.is_tainted && variables.any(|name| word.typed.starts_with(name))
}

/// Returns each option like `-c`, and the words up to its value. Fish also has `--init-command`.
fn script_values(arguments: &[Word]) -> impl Iterator<Item = &Word> {
    let mut awaits_value = false;
    arguments.iter().filter(move |word| {
        let text = word.filled.to_lowercase();
        let is_code = awaits_value || is_script_option(&text) || text.starts_with("--ini");
        awaits_value = is_code && text.starts_with('-') && !text.contains('=');
        is_code
    })
}

/// Splits the values of `env -S` into words. Returns `None` if such a value is tainted.
pub(crate) fn split_as_env(words: &[Word]) -> Option<Vec<Word>> {
    let mut split: Vec<Word> = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let env = split
            .iter()
            .rposition(|word| last_part(&word.typed) == "env");
        let is_for_env = env.is_some_and(|env| are_wrappers(&split[env..]));
        let Some(attached) = split_option_value(&word.filled).filter(|_| is_for_env) else {
            split.push(word.clone());
            continue;
        };
        let next = if attached.is_empty() {
            words.next()
        } else {
            None
        };
        if next.unwrap_or(word).is_tainted {
            return None;
        }
        let text = next.map_or(attached, |next| next.filled.as_str());
        let parts = shlex::split(&text.replace("\\_", " "))?;
        split.extend(parts.into_iter().map(|part| Word {
            // A variable like `${SHELL}` may name any shell.
            typed: if part.contains("${") {
                "sh".to_owned()
            } else {
                part.clone()
            },
            filled: part,
            is_tainted: false,
            insertions: Vec::new(),
        }));
    }
    Some(split)
}

/// Returns what is attached to `-S` or `--split-string`, if the word is that option of `env`.
fn split_option_value(word: &str) -> Option<&str> {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    if name.starts_with("--s") && "--split-string".starts_with(name) {
        return Some(value);
    }
    word.strip_prefix('-')?
        .trim_start_matches(['i', 'v'])
        .strip_prefix('S')
}

/// Returns true if a program may follow these words, as it follows `nice -n 5 env A=b`.
pub(crate) fn are_wrappers(words: &[Word]) -> bool {
    let mut may_be_value = false;
    let mut awaits_lock = false;
    words.iter().all(|word| {
        let text = word.typed.as_str();
        let is_option = text.starts_with('-');
        let is_number = text.starts_with(|sign: char| sign.is_ascii_digit());
        let is_lock = awaits_lock && !is_option && !is_number;
        awaits_lock = awaits_lock && !is_lock || last_part(text) == "flock";
        std::mem::replace(&mut may_be_value, is_option)
            || is_lock
            || is_option
            || text.contains('=')
            || is_number
            || WRAPPERS.contains(&last_part(text))
    })
}

/// Returns `bash` for `/bin/bash`, `bash5.2` and `bash-static`.
pub(crate) fn program_name(word: &str) -> &str {
    last_part(word)
        .trim_end_matches("-static")
        .trim_end_matches(|sign: char| sign.is_ascii_digit() || sign == '-' || sign == '.')
}

/// Returns true for a shell whose scripts look like those of `sh`.
pub(crate) fn is_shell(program: &str) -> bool {
    POSIX_SHELLS.contains(&program) || program == "fish"
}

fn is_script_option(word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(long) => ["com", "cmd", "session-com"]
            .iter()
            .any(|start| long.starts_with(start)),
        None => word.starts_with(['-', '+']) && word.contains('c'),
    }
}

/// Returns the position of the first argument after a shell's options, or the number of arguments.
/// `values` says how many values follow an option.
fn first_operand(arguments: &[&str], values: fn(&str) -> usize) -> usize {
    let mut pending = 0;
    for (at, word) in arguments.iter().copied().enumerate() {
        if matches!(word, "-" | "--") && pending == 0 {
            return at + 1;
        }
        if word.starts_with(['-', '+']) {
            pending = values(word);
        } else if pending == 0 {
            return at;
        } else {
            pending -= 1;
        }
    }
    arguments.len()
}

/// Returns how many values an option has in most shells.
fn likely_values(option: &str) -> usize {
    let names_option = !option.starts_with("--") && option.ends_with(['o', 'O']);
    usize::from(names_option || LONG_WITH_VALUE.contains(&option.trim_start_matches('-')))
}

/// Returns the most values that an option has in any shell. In bash, `-oco` has two.
fn possible_values(option: &str) -> usize {
    match option.strip_prefix("--") {
        Some(long) => usize::from(!LONG_WITHOUT_VALUE.contains(&long)),
        None => option
            .matches(['o', 'O', 'R', 'T'])
            .count()
            .max(likely_values(option)),
    }
}
