//! The statement of a job: the query or command by which people recognise it.

use vivat_shared::commands::{COMMAND_PROGRAM, EACH_PROGRAM};
use vivat_shared::job::{JobSpec, StepSpec};
use vivat_shared::limits::STATEMENT_BYTES_MAX;
use vivat_shared::masking::{mask, masked};
use vivat_shared::query;
use vivat_shared::shown::shorten;

/// Returns the query of a step with its line ends, or its commands as a shell would take them.
fn from_step(step: &StepSpec) -> Option<String> {
    let parameter = |name: &str| step.parameters.get(name).filter(|text| !text.is_empty());
    match step.program.as_str() {
        query::PROGRAM => parameter(query::QUERY).map(|query| masked(query).into_owned()),
        EACH_PROGRAM => parameter("command").map(|command| command_line(command)),
        COMMAND_PROGRAM => ["mapper", "reducer"]
            .into_iter()
            .filter_map(|role| parameter(role).map(|command| command_line(command)))
            .reduce(|mapper, reducer| format!("{mapper} | {reducer}")),
        _ => None,
    }
}

/// Returns the statements of all steps, one below the other.
///
/// URLs are masked here already. Otherwise a search for texts would reveal them letter by letter.
pub(super) fn whole(spec: &JobSpec) -> String {
    spec.steps
        .iter()
        .filter_map(from_step)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns their beginning, in one line.
pub(super) fn beginning(spec: &JobSpec) -> String {
    let mut text = String::new();
    // A list may have thousands of long queries.
    for word in whole(spec).split_whitespace() {
        if text.len() > STATEMENT_BYTES_MAX {
            break;
        }
        if !text.is_empty() {
            text.push(' ');
        }
        text.push_str(word);
    }
    shorten(&mut text, STATEMENT_BYTES_MAX);
    text
}

/// Replaces each run of blanks and line ends with one blank.
pub(super) fn in_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A command is stored as it was typed, or as a JSON list of words.
fn command_line(command: &str) -> String {
    let Ok(words) = serde_json::from_str::<Vec<String>>(command) else {
        return masked(command).into_owned();
    };
    words.into_iter().map(quoted).collect::<Vec<_>>().join(" ")
}

/// Unlike other quoting, this leaves `{}` and `a=b` as people type them and search for them.
fn quoted(mut word: String) -> String {
    mask(&mut word);
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_./:=%+@{}".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word;
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_of_words_reads_as_it_was_typed() {
        assert_eq!(command_line(r#"["gzip","-c","{}"]"#), "gzip -c {}");
        assert_eq!(
            command_line(r#"["sh","-c","echo it's",""]"#),
            r"sh -c 'echo it'\''s' ''"
        );
        assert_eq!(command_line("[ -f x ] && cat"), "[ -f x ] && cat");
    }
}
