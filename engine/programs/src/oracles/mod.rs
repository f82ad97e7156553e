//! What several oracles share. Programs do not use this module, and it does not use the engine.

pub(crate) mod doubles;
pub(crate) mod exact_value;
pub(crate) mod fraction;

use std::io;

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;
use vivat_engine::program::oracle::without_mark;

/// Returns a row of a table with its line end. If all fields are blank, the first one is in quotes,
/// because a line of whitespace and commas is not a record.
pub(crate) fn row_of<F: AsRef<[u8]>>(fields: &[F]) -> io::Result<Vec<u8>> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(fields).map_err(io::Error::other)?;
    let line = writer
        .into_inner()
        .map_err(|error| io::Error::other(error.to_string()))?;
    let first: &[u8] = fields.first().map_or(&[], AsRef::as_ref);
    Ok(match line.iter().all(|byte| b", \t\n".contains(byte)) {
        true => [b"\"", first, b"\"", &line[first.len()..]].concat(),
        false => line,
    })
}

/// Returns the words of a text and where they begin. If `letters` is set, words are runs of letters
/// with their marks; otherwise white space separates them.
pub(crate) fn words(text: &[u8], letters: bool, fold_case: bool) -> Vec<(usize, Vec<u8>)> {
    let mut words = Vec::new();
    let mut add = |at: usize, word: &[u8]| {
        if !word.is_empty() {
            words.push((at, spelt(word, fold_case)));
        }
    };
    let mut at = text.len() - without_mark(text).len();
    // Start of the current word, if white space separates words.
    let mut begin = at;
    for chunk in text[at..].utf8_chunks() {
        if letters {
            for (offset, word) in letters_in(chunk.valid()) {
                add(at + offset, word.replace('\u{AD}', "").as_bytes());
            }
        } else {
            for (offset, space) in chunk.valid().match_indices(char::is_whitespace) {
                add(begin, &text[begin..at + offset]);
                begin = at + offset + space.len();
            }
        }
        at += chunk.valid().len() + chunk.invalid().len();
    }
    if !letters {
        add(begin, &text[begin..]);
    }
    words
}

/// Returns the words in a text, with their offsets. A word begins with a letter. Letters, marks and
/// invisible joiners may follow, but a word does not end with a joiner.
fn letters_in(text: &str) -> Vec<(usize, &str)> {
    let joiners = ['\u{AD}', '\u{200C}', '\u{200D}'];
    let mut words = Vec::new();
    let mut at = 0;
    while let Some(begin) = text[at..].find(char::is_alphabetic) {
        let run = &text[at + begin..];
        let is_part =
            |it: char| it.is_alphabetic() || is_combining_mark(it) || joiners.contains(&it);
        let run = &run[..run.find(|it| !is_part(it)).unwrap_or(run.len())];
        let mut word = run.trim_end_matches(joiners);
        // One exception: in Malayalam, a letter, a virama and a joiner form another letter.
        if word.ends_with('\u{D4D}') && run[word.len()..].starts_with('\u{200D}') {
            word = &run[..word.len() + '\u{200D}'.len_utf8()];
        }
        words.push((at + begin, word));
        at += begin + run.len();
    }
    words
}

/// Returns a word as it is counted. An é may be stored as one character or as two; `fold_case` also
/// normalizes it to one (NFC).
fn spelt(word: &[u8], fold_case: bool) -> Vec<u8> {
    let mut spelt = Vec::new();
    for chunk in word.utf8_chunks() {
        let text = match fold_case {
            true => chunk.valid().to_lowercase().nfc().collect(),
            false => chunk.valid().to_owned(),
        };
        spelt.extend_from_slice(text.as_bytes());
        spelt.extend_from_slice(chunk.invalid());
    }
    spelt
}

/// Formats a double like Rust, but very long ones with an exponent.
pub(crate) fn shown(number: f64) -> String {
    match number != 0.0 && !(1e-7..1e21).contains(&number.abs()) {
        true => format!("{number:e}"),
        false => (number + 0.0).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vivat_engine::program::oracle::lines;

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_first_line_or_word() {
        let text = "\u{FEFF}Anna\r\nAnna\n\u{FEFF}x".as_bytes();
        let anna = b"Anna".to_vec();
        assert_eq!(lines(text)[..2], [anna.clone(), anna.clone()]);
        assert_eq!(lines(text).len(), 3);
        for letters in [true, false] {
            assert_eq!(words(text, letters, false)[0], (3, anna.clone()));
        }
    }
}
