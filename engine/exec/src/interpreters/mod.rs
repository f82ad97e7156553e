//! Finds names that Python, awk, Perl, Ruby or Node.js would read as code.
//!
//! Their scripts put a placeholder into a string, as in `open("{}")`, where most names do no harm.
//! So a name may have more signs there than in a shell's script. This is no parser of any of these
//! languages: where it is unsure, it allows only the signs that a shell's script may get.

mod runners;

use crate::script::{is_script, last_part};
use crate::shell_options::{Insertion, SCRIPT_SIGNS, Word, are_wrappers, is_plain, split_as_env};

const QUOTES: [char; 3] = ['"', '\'', '`'];
/// The long options of Node.js whose value may look like the script.
const NODE_MODULES: [&str; 4] = ["--experimental-loader", "--import", "--loader", "--require"];
const NODE_CODE: [&str; 5] = ["--eval", "--print", "-e", "-p", "-pe"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Language {
    Awk,
    Node,
    Perl,
    Python,
    Ruby,
}

/// What follows an option.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Takes {
    /// Code, in the same word or else in the next.
    Code,
    /// Code, only in the same word.
    AttachedCode,
    /// The file or module with the program, in the same word or else in the next.
    Program,
    /// Another value, in the same word or else in the next.
    Value,
    /// Another value, only in the same word.
    AttachedValue,
    Nothing,
}

/// A string that has begun and not ended.
#[derive(Clone, Copy)]
struct OpenString<'c> {
    /// One quote, or Python's three.
    quote: &'c str,
    /// What it has so far.
    text: &'c str,
}

impl Language {
    /// Knows names with a version, like `python3.13t` and `perl5.36-x86_64-linux-gnu`.
    fn from_program(word: &str) -> Option<Self> {
        let mut parts = last_part(word).split(|sign: char| sign.is_ascii_digit());
        match parts.next()?.trim_end_matches('-') {
            "awk" | "gawk" | "goawk" | "mawk" | "nawk" | "original-awk" => Some(Self::Awk),
            "node" | "nodejs" => Some(Self::Node),
            "perl" => Some(Self::Perl),
            "ipython" | "pypy" | "python" | "pythonw" => Some(Self::Python),
            "jruby" | "ruby" => Some(Self::Ruby),
            _ => None,
        }
    }

    fn short_option(self, letter: char) -> Takes {
        match (self, letter) {
            (Self::Python, 'c') | (Self::Awk | Self::Ruby, 'e') | (Self::Perl, 'e' | 'E') => {
                Takes::Code
            }
            (Self::Perl, 'F' | 'm' | 'M') => Takes::AttachedCode,
            (Self::Awk, 'E' | 'f') | (Self::Python, 'm') => Takes::Program,
            (Self::Awk, 'F' | 'i' | 'l' | 'v' | 'W')
            | (Self::Node, 'C' | 'r')
            | (Self::Perl, 'I')
            | (Self::Python, 'W' | 'X')
            | (Self::Ruby, 'C' | 'E' | 'I' | 'r' | 'X') => Takes::Value,
            (Self::Awk, 'd' | 'D' | 'L' | 'o' | 'p')
            | (Self::Perl, 'C' | 'D' | 'i' | 'V' | 'x')
            | (Self::Ruby, 'F' | 'i' | 'x') => Takes::AttachedValue,
            (_, _) => Takes::Nothing,
        }
    }

    /// Returns what an option takes, and whether its own word has that. `later` words follow it.
    fn option(self, text: &str, later: &[Word]) -> (Takes, bool) {
        let name = text.split('=').next().unwrap_or(text);
        let is_attached = name.len() < text.len();
        let next = later.first().map_or("", |word| word.filled.as_str());
        if self == Self::Node && NODE_CODE.contains(&name) {
            // The script of `-p -e SCRIPT` belongs to the second option.
            return (Takes::Code, is_attached || NODE_CODE.contains(&next));
        }
        let Some(long) = name.strip_prefix("--") else {
            let mut letters = text.char_indices().skip(1);
            let found = letters.find(|(_, letter)| self.short_option(*letter) != Takes::Nothing);
            return found.map_or((Takes::Nothing, true), |(at, letter)| {
                (self.short_option(letter), at + 1 < text.len())
            });
        };

        // gawk takes any beginning of a name.
        let is_any = |names: &[&str]| names.iter().any(|name| name.starts_with(long));
        let takes = match self {
            Self::Awk if is_any(&["source"]) => Takes::Code,
            Self::Awk if is_any(&["exec", "file"]) => Takes::Program,
            Self::Awk if is_any(&["assign", "field-separator", "include", "load"]) => Takes::Value,
            Self::Node if NODE_MODULES.contains(&name) => Takes::Value,
            // They have too many to list, and more with each release.
            Self::Node | Self::Python | Self::Ruby
                if !next.starts_with('-') && !is_script(next) =>
            {
                Takes::Value
            }
            Self::Awk | Self::Node | Self::Perl | Self::Python | Self::Ruby => Takes::Nothing,
        };
        (takes, is_attached)
    }

    /// Returns true if a value stays text in this word with code.
    fn is_harmless(self, code: &str, insertion: &Insertion) -> bool {
        let (before, after) = code.split_at(insertion.offset);
        let (value, string) = (insertion.value.as_str(), self.open_string(before));
        let quote = string.map(|string| string.quote);
        // Perl puts the value of a variable like `@b` in the place of its name.
        if self == Self::Perl && quote != Some("'") && value.contains(['$', '@']) {
            return false;
        }
        if self.may_run_strings(code) {
            return value.chars().all(is_plain);
        }
        if let Some(string) = string {
            // A pattern like `/"/` misleads `open_string`, so any quote of the script may be the
            // one. Python has no such patterns, but an f-string has other strings in its braces.
            let is_in_braces = string.text.matches('{').count() > string.text.matches('}').count();
            let quotes = if self == Self::Python && !is_in_braces {
                string.quote
            } else {
                code
            };
            let ends_it = |sign| QUOTES.contains(&sign) && quotes.contains(sign);
            return !value.contains(|sign| ends_it(sign) || self.acts_in_string(sign));
        }
        // As in `s/^/{name}: /`.
        if self != Self::Python && before.contains('/') && after.contains('/') {
            return !value.contains('/') && value.chars().all(|sign| sign == ' ' || is_plain(sign));
        }
        value.chars().all(is_plain)
    }

    /// Returns the string that is open at the end of some code.
    fn open_string(self, code: &str) -> Option<OpenString<'_>> {
        let (mut open, mut signs) = (None::<OpenString>, code.chars());
        loop {
            let rest = signs.as_str();
            let Some(sign) = signs.next() else {
                return open;
            };
            match (open, sign) {
                (_, '\\') => drop(signs.next()),
                (None, '#') if self != Self::Node => drop(signs.find(|sign| *sign == '\n')),
                (None, _) if QUOTES.contains(&sign) => {
                    let is_triple = self == Self::Python && rest.starts_with(&rest[..1].repeat(3));
                    let (quote, text) = rest.split_at(if is_triple { 3 } else { 1 });
                    open = Some(OpenString { quote, text });
                    signs = text.chars();
                }
                (Some(string), _) if rest.starts_with(string.quote) => {
                    open = None;
                    signs = rest[string.quote.len()..].chars();
                }
                (_, _) => {}
            }
        }
    }

    fn acts_in_string(self, sign: char) -> bool {
        let is_own = match self {
            Self::Awk => false,
            // Some strings have expressions in braces.
            Self::Node | Self::Python => matches!(sign, '{' | '}'),
            // Their `open` also takes a command, or a file to write.
            Self::Perl | Self::Ruby => matches!(sign, '{' | '}' | '|' | '<' | '>' | '$'),
        };
        is_own || sign == '\\' || sign.is_control()
    }

    fn advice(self) -> &'static str {
        match self {
            Self::Awk => {
                "awk would read its name as code; use FILENAME, or pass it in a variable: \
                 env NAME={name} awk '... ENVIRON[\"NAME\"]' {}"
            }
            Self::Node => {
                "node would read its name as code; pass it as an argument: \
                 node -e '... process.argv[1]' {}"
            }
            Self::Perl => {
                "perl would read its name as code; pass it in a variable, and the file as standard \
                 input: env NAME={name} perl -ne '... $ENV{NAME}'"
            }
            Self::Python => {
                "python would read its name as code; pass it as an argument: \
                 python3 -c '... sys.argv[1]' {}"
            }
            Self::Ruby => {
                "ruby would read its name as code; pass it as an argument: ruby -e '... ARGV[0]' {}"
            }
        }
    }
}

/// The arguments of an interpreter, by their roles.
struct Arguments<'w> {
    options: &'w [Word],
    code: Vec<&'w Word>,
    /// What the program gets.
    operands: &'w [Word],
    /// A name like `-eCODE` stands where the interpreter takes options.
    has_name_as_option: bool,
}

impl<'w> Arguments<'w> {
    fn parse(language: Language, words: &'w [Word]) -> Self {
        let (mut code, mut rest) = (Vec::new(), words);
        let (mut has_program, mut has_name_as_option) = (false, false);
        while let [word, later @ ..] = rest
            && word.filled.starts_with('-')
            && word.filled != "-"
        {
            rest = later;
            has_name_as_option |= !word.typed.starts_with('-');
            if word.filled == "--" {
                break;
            }
            let (takes, is_attached) = language.option(&word.filled, later);
            let takes_next = matches!(takes, Takes::Code | Takes::Program | Takes::Value);
            let value = if takes_next && !is_attached {
                rest.split_off_first()
            } else {
                Some(word)
            };
            code.extend(value.filter(|_| matches!(takes, Takes::Code | Takes::AttachedCode)));
            has_program |= matches!(takes, Takes::Code | Takes::Program);
            if has_program && language == Language::Python {
                break;
            }
        }

        let options = &words[..words.len() - rest.len()];
        if language == Language::Awk && !has_program {
            code.extend(rest.split_off_first());
        }
        Self {
            options,
            code,
            operands: rest,
            has_name_as_option,
        }
    }

    /// Returns true if Perl's `<>` would take a name like `ls|` for a command, or write to `>a`.
    fn has_magic_file(&self) -> bool {
        let is_loop = |word: &Word| {
            let letters = word.typed.strip_prefix('-').unwrap_or_default().chars();
            letters
                .take_while(|letter| !"eEiIMmx-".contains(*letter))
                .any(|letter| "anpF".contains(letter))
        };
        let reads_files = self.options.iter().any(is_loop)
            || self.code.iter().any(|word| {
                word.typed.replace("<<>>", "").contains("<>") || word.typed.contains("<ARGV>")
            });
        let is_magic = |word: &Word| {
            let name = word.filled.trim().trim_start_matches('+');
            word.is_tainted && (name.starts_with(['|', '<', '>']) || name.ends_with('|'))
        };
        reads_files && self.operands.iter().any(is_magic)
    }
}

/// Returns what to tell the user if an interpreter may read a filled-in value as code.
pub(crate) fn refusal(words: &[Word]) -> Option<&'static str> {
    let words = split_as_env(words)?;
    for (at, word) in words.iter().enumerate() {
        let Some(language) = Language::from_program(&word.typed) else {
            continue;
        };
        let arguments = Arguments::parse(language, &words[at + 1..]);
        // This may also be `uv run python -c SCRIPT`, or `grep awk {}`. Scripts are no paths.
        let is_program = are_wrappers(&words[..at]);
        let is_harmful = |word: &&Word| {
            let mut insertions = word.insertions.iter();
            (is_program || word.typed.contains(SCRIPT_SIGNS) || word.typed.contains(QUOTES))
                && insertions.any(|insertion| !language.is_harmless(&word.typed, insertion))
        };
        if arguments.code.iter().any(is_harmful)
            || arguments.has_name_as_option && (is_program || !arguments.code.is_empty())
            || language == Language::Perl && arguments.has_magic_file()
        {
            return Some(language.advice());
        }
    }
    None
}
