//! Finds words in bytes.
//!
//! Nearly all text is ASCII. So each window of 64 bytes becomes a bit mask of the bytes that are
//! inside a word. Words begin and end where the bits change. This needs no branch per byte, and
//! only one unpredictable branch per window instead of two per word. A window that is not ASCII is
//! decoded.
//!
//! Combining marks belong to the letter before them. Words are returned as they are stored, unless
//! case is folded. Then different encodings of a letter become the same, too: an é may be stored as
//! one character or as two, and becomes one (NFC).

use std::borrow::Cow;
use std::ops::Range;

use unicode_normalization::char::is_combining_mark;
use unicode_normalization::{IsNormalized, UnicodeNormalization, is_nfc_quick};
use vivat_engine::program::parameters::{ParameterKind, ParameterSpec, Parameters};
use vivat_mapreduce::{
    Block, Framing, MapContext, PassedOver, Record, Tally, WINDOW_BYTES, Window,
};

/// The parameter that says what a word is.
pub(crate) const WORDS: ParameterSpec = ParameterSpec {
    name: "words",
    kind: ParameterKind::Choice(&["letters", "whitespace"]),
    default: Some("letters"),
    help: "what a word is: a run of letters, or what white space separates",
};

/// What a word is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Words {
    /// A maximal run of alphabetic code points.
    Letters,
    /// A run of characters between white space.
    Whitespace,
}

impl Words {
    /// Returns the variant for a value of the parameter `words`.
    pub(crate) fn from_name(name: &str) -> Self {
        match name {
            "whitespace" => Self::Whitespace,
            _ => Self::Letters,
        }
    }

    /// Returns the role of a character in a word. `None` is a byte that is not part of a character.
    #[inline]
    fn role(self, character: Option<char>, before: Option<char>) -> Role {
        match (self, character) {
            (Self::Letters, Some(character)) if character.is_alphabetic() => Role::Letter,
            (Self::Letters, Some(character)) if character < FIRST_MARK => match character {
                SOFT_HYPHEN => Role::Joiner,
                _ => Role::Outside,
            },
            // This joiner changes the letter before it, so it counts even at the end of a word.
            (Self::Letters, Some(JOINER)) if before == Some(MALAYALAM_VIRAMA) => Role::Mark,
            (Self::Letters, Some(JOINER | NON_JOINER)) => Role::Joiner,
            (Self::Letters, Some(character)) if is_combining_mark(character) => Role::Mark,
            (Self::Letters, Some(_) | None) => Role::Outside,
            (Self::Whitespace, Some(character)) if character.is_whitespace() => Role::Outside,
            (Self::Whitespace, Some(_) | None) => Role::Letter,
        }
    }
}

/// How words are recognized.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    words: Words,
    /// True if words are returned in lower case.
    fold_case: bool,
}

impl Reading {
    /// Reads the parameters `words` and `fold-case`.
    pub(crate) fn from_parameters(parameters: &Parameters) -> Self {
        Self {
            words: Words::from_name(parameters.text("words")),
            fold_case: parameters.is_true("fold-case"),
        }
    }
}

/// The role of a character in a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// Part of a word.
    Letter,
    /// Part of the word before it, if there is one.
    Mark,
    /// Part of a word only if the word continues after it.
    Joiner,
    /// Not part of a word.
    Outside,
}

/// The first combining mark.
const FIRST_MARK: char = '\u{300}';
/// Marks where a word may be split at the end of a line. It is not a letter of the word.
const SOFT_HYPHEN: char = '\u{AD}';
const NON_JOINER: char = '\u{200C}';
const JOINER: char = '\u{200D}';
const MALAYALAM_VIRAMA: char = '\u{D4D}';

/// Returns a mask of the window's bytes that are inside a word; the lowest bit is the first byte.
/// Returns `None` if a byte is not ASCII.
#[inline]
fn window_bits<const LETTERS: bool>(window: &[u8; WINDOW_BYTES]) -> Option<u64> {
    let window = Window::of(window);
    let bits = if LETTERS {
        window.letters()
    } else {
        !(window.between(b'\t', b'\r') | window.equal(b' '))
    };
    window.is_ascii().then_some(bits)
}

/// Counts the records of a block that was scanned as a whole. That is possible because no word
/// continues after a line end.
pub(crate) fn records_of(block: &Block<'_>) -> u64 {
    match block.framing {
        Framing::Lines => {
            let ends = memchr::memchr_iter(b'\n', block.bytes).count() as u64;
            let unended = !block.bytes.is_empty() && !block.bytes.ends_with(b"\n");
            ends + u64::from(unended)
        }
        Framing::Fixed(_) | Framing::Whole | Framing::Csv => block.records().count() as u64,
    }
}

pub(crate) fn block_of(record: Record<'_>) -> Block<'_> {
    Block {
        bytes: record.bytes,
        offset: record.offset,
        framing: Framing::Whole,
    }
}

/// Finds the words in the records of a task.
pub(crate) struct Scanner {
    how: Reading,
    no_utf8: Tally,
    folded: Vec<u8>,
}

impl Scanner {
    pub(crate) fn new(how: Reading, context: &MapContext<'_>) -> Self {
        Self {
            how,
            no_utf8: context.passed_over(PassedOver::NoUtf8),
            folded: Vec::new(),
        }
    }

    /// Calls `word` for each word of a block, and counts the records that are not UTF-8.
    #[inline]
    pub(crate) fn scan(&mut self, block: &Block<'_>, word: impl FnMut(Word<'_>)) {
        if !scan_folded(self.how, block.bytes, &mut self.folded, word) {
            tell_no_utf8(block, &self.no_utf8);
        }
    }
}

/// Adds the records of a block that are not UTF-8 to `tally`.
#[cold]
pub(crate) fn tell_no_utf8(block: &Block<'_>, tally: &Tally) {
    for record in block.records() {
        if str::from_utf8(record.bytes).is_err() {
            tally.add(record.offset);
        }
    }
}

/// Calls `word` for each word of `text`, in order, with its range. The second argument says whether
/// the word can be used as it is stored. Returns whether the text is UTF-8.
#[inline]
fn scan(words: Words, text: &[u8], word: impl FnMut(Range<usize>, bool)) -> bool {
    match words {
        Words::Letters => scan_windows::<true>(words, text, word),
        Words::Whitespace => scan_windows::<false>(words, text, word),
    }
}

/// A word that was found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Word<'t> {
    /// Where it begins in the text that was scanned.
    pub(crate) at: usize,
    /// The text that contains the word. It may be a folded copy.
    pub(crate) text: &'t [u8],
    start: usize,
    end: usize,
}

impl<'t> Word<'t> {
    /// Returns the bytes of the word.
    #[inline]
    pub(crate) fn bytes(&self) -> &'t [u8] {
        &self.text[self.start..self.end]
    }

    /// Returns the range of the word in [`Self::text`].
    #[inline]
    pub(crate) fn range(&self) -> Range<usize> {
        self.start..self.end
    }
}

/// Calls `word` for each word of `text`, in lower case if `how` says so. `spelt` is a buffer for
/// folded text. Returns whether the text is UTF-8.
#[inline]
pub(crate) fn scan_folded(
    how: Reading,
    text: &[u8],
    spelt: &mut Vec<u8>,
    mut word: impl FnMut(Word<'_>),
) -> bool {
    let Reading { words, fold_case } = how;
    let mut tell = |at: usize, text: &[u8], found: Range<usize>| {
        word(Word {
            at,
            text,
            start: found.start,
            end: found.end,
        });
    };
    if fold_case && text.is_ascii() {
        // In ASCII, folding does not move the ends of words, so the whole text is folded at once.
        spelt.clear();
        spelt.extend_from_slice(text);
        spelt.make_ascii_lowercase();
        let folded = spelt.as_slice();
        scan(words, folded, |found, _| tell(found.start, folded, found))
    } else if fold_case {
        scan(words, text, |found, _| {
            let at = found.start;
            spell(how, &text[found], spelt);
            tell(at, spelt, 0..spelt.len());
        })
    } else {
        scan(words, text, |found, is_spelt| {
            let at = found.start;
            // There is only one call for both cases, so that it is inlined into the loop over
            // windows.
            let (text, found) = if is_spelt {
                (text, found)
            } else {
                spell(how, &text[found], spelt);
                (spelt.as_slice(), 0..spelt.len())
            };
            tell(at, text, found);
        })
    }
}

/// Writes the normalized form of a word into `spelt`. With `fold_case`, it is lower case and NFC.
fn spell(how: Reading, word: &[u8], spelt: &mut Vec<u8>) {
    let Reading { words, fold_case } = how;
    spelt.clear();
    if word.is_ascii() {
        spelt.extend_from_slice(word);
        if fold_case {
            spelt.make_ascii_lowercase();
        }
        return;
    }
    for chunk in word.utf8_chunks() {
        let mut text = match fold_case {
            true => Cow::Owned(chunk.valid().to_lowercase()),
            false => Cow::Borrowed(chunk.valid()),
        };
        if words == Words::Letters && text.contains(SOFT_HYPHEN) {
            text = Cow::Owned(text.replace(SOFT_HYPHEN, ""));
        }
        if fold_case && is_nfc_quick(text.chars()) != IsNormalized::Yes {
            text = Cow::Owned(text.nfc().collect());
        }
        spelt.extend_from_slice(text.as_bytes());
        spelt.extend_from_slice(chunk.invalid());
    }
}

#[inline]
fn scan_windows<const LETTERS: bool>(
    words: Words,
    text: &[u8],
    mut word: impl FnMut(Range<usize>, bool),
) -> bool {
    let mut base = 0;
    let mut is_utf8 = true;
    // The start of a word that continues from the previous window.
    let mut open: Option<usize> = None;
    while let Some(window) = text[base..].first_chunk::<WINDOW_BYTES>() {
        let Some(bits) = window_bits::<LETTERS>(window) else {
            let start = open.take().unwrap_or(base);
            let slow = scan_slowly(words, text, start..base + WINDOW_BYTES, &mut word);
            base = slow.end;
            is_utf8 &= slow.is_utf8;
            continue;
        };
        let before = bits << 1 | u64::from(open.is_some());
        let (mut starts, mut ends) = (bits & !before, !bits & before);
        let mut start = open.unwrap_or_else(|| take_lowest(&mut starts, base));
        while ends != 0 {
            let end = take_lowest(&mut ends, base);
            word(start..end, true);
            start = take_lowest(&mut starts, base);
        }
        open = (bits >> (WINDOW_BYTES - 1) == 1).then_some(start);
        base += WINDOW_BYTES;
    }
    let slow = scan_slowly(words, text, open.unwrap_or(base)..text.len(), &mut word);
    is_utf8 && slow.is_utf8
}

/// Clears the lowest set bit and returns its position in the text. If no bit is set, the result is
/// after the window and must not be used.
#[inline]
fn take_lowest(bits: &mut u64, base: usize) -> usize {
    let at = base + bits.trailing_zeros() as usize;
    *bits &= bits.wrapping_sub(1);
    at
}

/// The result of a slow scan.
struct Slow {
    /// Where the scan ended.
    end: usize,
    is_utf8: bool,
}

/// Scans character by character. `range` must begin outside a word. Stops at the first position
/// outside a word at or after the end of `range`.
fn scan_slowly(
    words: Words,
    text: &[u8],
    range: Range<usize>,
    word: &mut impl FnMut(Range<usize>, bool),
) -> Slow {
    let mut at = range.start;
    let mut is_utf8 = true;
    let mut open: Option<Range<usize>> = None;
    let mut is_spelt = true;
    let mut before = None;
    while at < text.len() && (at < range.end || open.is_some()) {
        let (character, bytes) = decode(&text[at..]);
        let next = at + bytes;
        match (words.role(character, before), &mut open) {
            (Role::Letter | Role::Mark, Some(found)) => found.end = next,
            (Role::Letter, None) => {
                open = Some(at..next);
                is_spelt = true;
            }
            (Role::Outside, Some(found)) => {
                word(found.clone(), is_spelt);
                open = None;
            }
            (Role::Joiner, Some(_)) | (Role::Mark | Role::Joiner | Role::Outside, None) => {}
        }
        is_spelt &= character != Some(SOFT_HYPHEN);
        is_utf8 &= character.is_some();
        before = character;
        at = next;
    }
    if let Some(found) = open {
        word(found, is_spelt);
    }
    Slow { end: at, is_utf8 }
}

/// Returns the first character of `text` and its length, or `None` and 1 if it is not UTF-8. The
/// text must not be empty.
fn decode(text: &[u8]) -> (Option<char>, usize) {
    let bytes = match text[0] {
        0x00..=0x7F => 1,
        0xC2..=0xDF => 2,
        0xE0..=0xEF => 3,
        0xF0..=0xF4 => 4,
        0x80..=0xC1 | 0xF5..=0xFF => return (None, 1),
    };
    let character = text
        .get(..bytes)
        .and_then(|encoded| std::str::from_utf8(encoded).ok())
        .and_then(|encoded| encoded.chars().next());
    match character {
        Some(character) => (Some(character), bytes),
        None => (None, 1),
    }
}
