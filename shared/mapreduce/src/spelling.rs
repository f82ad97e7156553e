//! Compares a name that somebody typed with a name that exists.

/// Only this many letters are compared, because the time grows with the product of the lengths.
const LETTERS_MAX: usize = 80;

/// Returns how many letters must be inserted, deleted or replaced to turn `a` into `b`. `_` counts
/// as `-`, and the case of ASCII letters is ignored.
#[must_use]
pub fn edits(a: &str, b: &str) -> usize {
    let plain = |text: &str| -> String {
        let letters = text.chars().take(LETTERS_MAX);
        let letters = letters.map(|letter| if letter == '_' { '-' } else { letter });
        letters.collect::<String>().to_ascii_lowercase()
    };
    strsim::levenshtein(&plain(a), &plain(b))
}
