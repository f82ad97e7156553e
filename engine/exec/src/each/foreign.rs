//! Finds the placeholders of GNU parallel. A command would get them as they are, and give all its
//! results one name.

use crate::settings::command;

/// Each with what to do instead. Those with a number or a `+` are of several sources and `--plus`.
const PLACEHOLDERS: [(&[&str], &str); 7] = [
    (
        &["{.}", "{1.}", "{..}"],
        "write {stem}, or {out}/{stem} for a result",
    ),
    (&["{/}", "{1/}"], "write {name}"),
    (&["{/.}", "{1/.}", "{/..}"], "write {stem}"),
    (
        &["{//}", "{1//}", "{+/}"],
        "write {out}, whose files get the subfolder of their input",
    ),
    (&["{#}", "{##}"], "write {name} to tell inputs apart"),
    (&["{%}"], "--needs gpu=1 gives each command its own GPU"),
    (
        &["{+.}", "{= s", "{=s/", "{=s:", "{= $_", "{=$_"],
        "let a script change the name: sh -c '... \"$1\"' sh {name}",
    ),
];
/// Within a word, this is rather a count in a regular expression.
const FIRST_SOURCE: &str = "{1}";

/// Returns the first placeholder of GNU parallel in a command or a name, and what to do instead.
#[must_use]
pub fn foreign_placeholder(text: &str) -> Option<(&'static str, &'static str)> {
    let words = command(text, false).unwrap_or_else(|_| vec![text.to_owned()]);
    if words.iter().any(|word| word == FIRST_SOURCE) {
        return Some((FIRST_SOURCE, "write {}"));
    }
    PLACEHOLDERS.into_iter().find_map(|(forms, advice)| {
        let found = forms
            .iter()
            .find(|form| words.iter().any(|word| has(word, form)))?;
        Some((*found, advice))
    })
}

fn has(word: &str, placeholder: &str) -> bool {
    word.match_indices(placeholder)
        .any(|(at, _)| !is_other_syntax(&word[..at], &word[at + placeholder.len()..]))
}

/// Returns true if the text around some braces shows that they belong to the command.
fn is_other_syntax(before: &str, after: &str) -> bool {
    // A shell's `${#}`, a pattern's `\{.}` and `[{.}]`, and a template's `{{.}}`.
    let is_enclosed =
        before.ends_with(['$', '\\', '{']) || before.ends_with('[') && after.starts_with(']');
    // sed's `s/{/}/`.
    let is_substitution = after.starts_with('/')
        && before
            .strip_suffix("s/")
            .is_some_and(|front| !front.ends_with(char::is_alphanumeric));
    is_enclosed || is_substitution
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_told_from_the_braces_of_other_languages() {
        for (line, found) in [
            ("convert {} {out}/{.}.png", Some("{.}")),
            ("sh -c 'cp {} {out}/files/{/}'", Some("{/}")),
            ("gzip {1}", Some("{1}")),
            ("echo '{= s/a/b/ =}'", Some("{= s")),
            ("jq '{a: .} | {b: .a}'", None),
            ("awk '/a/{print}'", None),
            ("grep -E '[0-9]{1}[{.}]'", None),
            ("sed s/{/}/g", None),
            ("sh -c 'echo ${#}'", None),
            ("gomplate -i {{.}}", None),
        ] {
            let placeholder = foreign_placeholder(line).map(|(typed, _)| typed);
            assert_eq!(placeholder, found, "{line}");
        }
    }
}
