//! Fills in `{}`, `{name}`, `{stem}` and `{out}`. What is filled in is never read again.

use std::path::Path;

use vivat_shared::details::ForeignPlaceholder;

use crate::shell_options::{Word, reaches_code};

pub(super) const FILE: &str = "{}";
pub(super) const OUT: &str = "{out}";
const NAME: &str = "{name}";
const STEM: &str = "{stem}";
/// Stands for two braces.
const BRACES: &str = "{{}}";

/// The placeholders of GNU parallel, and what to do instead.
const FOREIGN: [(&str, &str); 6] = [
    ("{.}", "write {stem}, or {out}/{stem} for a result"),
    ("{/}", "write {name}"),
    ("{/.}", "write {stem}"),
    ("{//}", "files in {out} get the subfolder of their input"),
    ("{#}", "{name} tells inputs apart"),
    ("{%}", "--needs gpu=1 gives each command its own GPU"),
];

/// Returns the placeholders of GNU parallel in a text. `${#}` belongs to a shell.
pub fn foreign_placeholders(text: &str) -> impl Iterator<Item = ForeignPlaceholder> {
    FOREIGN
        .into_iter()
        .filter(move |(typed, _)| {
            text.match_indices(*typed)
                .any(|(at, _)| !text[..at].ends_with('$'))
        })
        .map(|(typed, advice)| ForeignPlaceholder {
            typed: typed.to_owned(),
            advice: advice.to_owned(),
        })
}

/// What the placeholders stand for.
pub(super) struct Values<'t> {
    pub file: &'t str,
    pub name: &'t str,
    pub out: &'t str,
}

/// Returns the placeholders of a word, with their positions. `${name}` belongs to a shell.
fn placeholders(word: &str) -> impl Iterator<Item = (usize, &'static str)> {
    let mut end = 0;
    word.match_indices('{').filter_map(move |(at, _)| {
        let mut known = [BRACES, FILE, NAME, STEM, OUT].into_iter();
        let found = known.find(|known| word[at..].starts_with(known));
        let found = found.filter(|_| at >= end && !word[..at].ends_with('$'))?;
        end = at + found.len();
        Some((at, found))
    })
}

pub(super) fn has(word: &str, placeholder: &str) -> bool {
    placeholders(word).any(|(_, found)| found == placeholder)
}

impl Values<'_> {
    fn get(&self, placeholder: &str) -> &str {
        match placeholder {
            FILE => self.file,
            NAME => self.name,
            STEM => Path::new(self.name)
                .file_stem()
                .and_then(|it| it.to_str())
                .unwrap_or(self.name),
            OUT => self.out,
            _ => FILE,
        }
    }

    pub fn fill(&self, word: &str) -> String {
        let (mut filled, mut end) = (String::new(), 0);
        for (at, placeholder) in placeholders(word) {
            filled.push_str(&word[end..at]);
            filled.push_str(self.get(placeholder));
            end = at + placeholder.len();
        }
        filled + &word[end..]
    }

    /// Returns true if a value could become part of a shell's script, and mean something there.
    pub fn reach_a_shell(&self, words: &[String]) -> bool {
        let is_plain = |it: char| it.is_alphanumeric() || "._-+/@:,=%".contains(it);
        let words: Vec<Word> = words
            .iter()
            .map(|word| Word {
                typed: word.clone(),
                filled: self.fill(word),
                is_tainted: placeholders(word)
                    .any(|(_, found)| found != BRACES && !self.get(found).chars().all(is_plain)),
            })
            .collect();
        words.iter().any(|word| word.is_tainted) && reaches_code(&words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: Values<'_> = Values {
        file: "in/{out} a.tar.gz",
        name: "{out} a.tar.gz",
        out: "/o",
    };

    #[test]
    fn names_and_other_braces_stay_as_they_are() {
        assert_eq!(VALUES.fill("{out}/{stem}.x"), "/o/{out} a.tar.x");
        assert_eq!(
            VALUES.fill("${name} {{}} {print} {"),
            "${name} {} {print} {"
        );
    }

    #[test]
    fn odd_name_may_be_an_argument_of_a_script_but_not_a_part_of_it() {
        let reaches = |line| VALUES.reach_a_shell(&shlex::split(line).unwrap());
        assert!(reaches("nice /bin/bash -o pipefail -ec 'cat {}'"));
        assert!(!reaches("sh -c 'cp \"$1\" {out}' sh {}"));
        for line in [
            "fish -c true -C 'cat {}'",
            "fish --command='cat {}'",
            "ksh93 'cat {}'",
            "mksh -T - -c 'cat {}'",
            "mysh -co x 'cat {}'",
            "nice -n 1 ssh host cat {}",
            "env -C dash -ucache A=b bash -c 'cat {}'",
            "flock -w 5 lock -c ./{name}",
            "flock lock ssh host cat {}",
            "uv run env -S '${SHELL} -c' 'cat {}'",
            "su me -c 'cat {}'",
            "bash --unknown value -c 'cat {}'",
        ] {
            assert!(reaches(line), "{line}");
        }
        for line in [
            "gzip -c {}",
            "grep -f fish.txt -c {}",
            "sh run.sh -c 'a {}'",
            "rhash -c {}",
            "nice grep ssh {}",
            "grep sh --color {}",
            "env ls -S {}",
            "flock lock gzip -c {}",
            "fish -c 'cat $argv' {}",
            "bash --norc -e run -c {}",
            "ksh {}",
        ] {
            assert!(!reaches(line), "{line}");
        }
    }
}
