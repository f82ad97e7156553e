//! Fills in `{}`, `{name}`, `{stem}` and `{out}`. What is filled in is never read again.

use std::path::Path;

use crate::interpreters;
use crate::shell_options::{Insertion, Word, is_plain, reaches_code};

pub(super) const FILE: &str = "{}";
pub(super) const OUT: &str = "{out}";
const NAME: &str = "{name}";
const STEM: &str = "{stem}";
/// Stands for two braces.
const BRACES: &str = "{{}}";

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

    /// Returns what to tell the user if a value could become part of a script, and mean something
    /// there.
    pub fn refusal(&self, words: &[String]) -> Option<&'static str> {
        let words: Vec<Word> = words.iter().map(|word| self.word(word)).collect();
        if words.iter().any(|word| word.is_tainted) && reaches_code(&words) {
            return Some(
                "a shell would read its name as code; pass it as an argument: \
                 sh -c '... \"$1\"' sh {}",
            );
        }
        interpreters::refusal(&words)
    }

    fn word(&self, typed: &str) -> Word {
        let insertions: Vec<Insertion> = placeholders(typed)
            .filter(|(_, found)| *found != BRACES)
            .map(|(offset, found)| Insertion {
                offset,
                value: self.get(found).to_owned(),
            })
            .collect();
        Word {
            typed: typed.to_owned(),
            filled: self.fill(typed),
            is_tainted: insertions
                .iter()
                .any(|insertion| !insertion.value.chars().all(is_plain)),
            insertions,
        }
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
        let reaches = |line| VALUES.refusal(&shlex::split(line).unwrap()).is_some();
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

    fn is_refused(line: &str, name: &str) -> bool {
        let values = Values {
            file: &format!("in/{name}"),
            name,
            out: "/o",
        };
        values.refusal(&shlex::split(line).unwrap()).is_some()
    }

    #[test]
    fn name_may_be_in_a_string_of_an_interpreter_unless_it_ends_that() {
        for line in [
            r#"python3.13t -X utf8 -uc 'open("{}")'"#,
            r#"timeout 5 uv run .venv/bin/python '-copen("{}")'"#,
            r#"env -S 'python3 -c' 'open("{}")'"#,
            r#"busybox awk -F , -v a=1 -- '{ print "{name}" }'"#,
            r#"gawk -f lib.awk --source='{ print "{name}" }'"#,
            r#"xargs mawk '{ print "{stem}" }'"#,
            r#"perl5.36 -I lib -e 1 -0777ne 'print "{name}"'"#,
            r#"ruby -r json --encoding utf-8 -ne 'puts "{name}"'"#,
            r#"node --require ./a.js --input-type module --eval='f("{name}")'"#,
            r#"nodejs -p -e '"{name}"'"#,
            r#"node -pe '"{name}"'"#,
        ] {
            assert!(is_refused(line, "a\"+f()+\""), "{line}");
            assert!(is_refused(line, "a\\.b\\"), "{line}");
            assert!(!is_refused(line, "Zoë's R&D (2) [new].txt"), "{line}");
        }
    }

    #[test]
    fn name_is_refused_where_it_acts_without_a_quote() {
        for (line, name) in [
            (r#"python3 -c 'print(f"{name}")'"#, "{f()}"),
            (r#"python3 -c 'print({stem})'"#, "f()"),
            (r#"python3 -c 'os.system("cat {}")'"#, "a;b"),
            (r#"python3 -c '1 # "{name}'"#, "\nf()"),
            (r#"awk '{ print | "cat >{name}" }'"#, "a;b"),
            (r#"awk '/"/ { print "{name}" }'"#, "\"f()\""),
            (r#"perl -e 'print "{name}"'"#, "a@b"),
            (r#"perl -e 'open F, "{}"'"#, "ls|"),
            ("perl -pe 's/^/{name}/'", "a/,exit,s/b/c"),
            ("perl -ne print {}", "a;ls|"),
            ("perl -e 'print while <>' {name}", ">a"),
            ("perl -e 1 {name}", "-eexit"),
            (r#"ruby -e 'puts "{name}"'"#, "#{f}"),
            ("node -p '`{name}`'", "${f}"),
        ] {
            assert!(is_refused(line, name), "{line}");
            assert!(!is_refused(line, "2026-01_a.txt"), "{line}");
        }
        assert!(!is_refused("perl -pe 's/^/{name}: /'", "my notes.txt"));
    }

    #[test]
    fn any_name_may_be_an_argument_of_an_interpreter() {
        for line in [
            "python3 -c 'print(sys.argv)' -c {} {name}",
            "python3 -m json.tool {name}",
            "python3 run.py -c 'a {}'",
            "awk -v name={name} '{ print name }' {}",
            "awk -f run.awk {}",
            "env NAME={name} perl -ne 'print $ENV{NAME}'",
            "perl -pi.{stem} -e 1 {}",
            "ruby -e 'p ARGV' -- {name}",
            "node --no-warnings run.js -e 'a {}'",
            "grep awk {}",
            "grep python -c {}",
        ] {
            assert!(!is_refused(line, "-e\"'$(a)\\"), "{line}");
        }
    }

    #[test]
    fn script_that_starts_a_shell_gets_only_plain_names() {
        for line in [
            r#"python3 -c 'subprocess.run(["sh", "-c", "echo {name}"])'"#,
            r#"python3 -c 'subprocess.Popen(["ssh", "host", "echo {name}"])'"#,
            r#"python3 -c 'subprocess.run("echo {name}", shell=True)'"#,
            r#"python3 '-cexec("{name}")'"#,
            r#"node -e 'spawn("/bin/bash", ["-c", "echo {name}"])'"#,
            r#"node -e 'require("child_process").exec("echo {name}")'"#,
            r#"ruby -e 'f = "{name}"; %x(echo #{f})'"#,
            r#"awk '{ "echo {name}" | getline line }'"#,
            r#"awk '/"/ { printf("a;b") | "cat {name}" }'"#,
            "awk '{ print 1,\n 2 | \"cat {name}\" }'",
            r#"awk '{ n = $1 / 2; system("echo {name}") }'"#,
        ] {
            assert!(is_refused(line, "x;echo RAN"), "{line}");
            assert!(!is_refused(line, "a.txt"), "{line}");
        }
    }

    #[test]
    fn script_that_only_looks_like_a_runner_gets_names_with_blanks() {
        for line in [
            r#"awk '/ERROR|WARN/ {print "{name}"}'"#,
            r#"awk '{ print "{name}" "|" $0 } /a|system/ { n++ }'"#,
            r#"python3 -c 'db.execute("select 1"); print("{name}")'"#,
            r#"python3 -c 'subprocess.run(["bash", "run.sh", "{name}"])'"#,
            r#"python3 -c 'model.eval(); print("retrieval {name}")'"#,
            r#"python3 -c 'subprocess.Popen(["wc", "{}"], shell=False)'"#,
            r#"node -p '/a/.exec("{name}")'"#,
            r#"ruby -e 'printf "%x {name}", 1'"#,
        ] {
            assert!(!is_refused(line, "my notes.txt"), "{line}");
        }
    }

    #[test]
    fn in_python_only_the_open_quote_ends_a_string() {
        for (code, is_ended) in [
            (r#"print("{name}", 'a')"#, false),
            (r#"print({'a': "{name}"})"#, false),
            (r#"print('{name}', "a")"#, true),
            (r#"print(f"{sizes['{name}']}")"#, true),
            (r#"print('''a' "{name}''')"#, true),
        ] {
            let line = format!("python3 -c {}", shlex::try_quote(code).unwrap());
            assert_eq!(is_refused(&line, "Zoe's.txt"), is_ended, "{code}");
        }
    }
}
