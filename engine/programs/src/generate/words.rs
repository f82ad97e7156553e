//! Generates text: lines of words.

use std::io::{self, Write};

use vivat_engine::program::splitmix::SplitMix64;

use super::random::AliasTable;

/// Words in the vocabulary.
const VOCABULARY: u32 = 50_000;
/// Space for one word and the space after it.
const SLOT_BYTES: usize = 16;
/// A line ends when it has at least this many bytes...
const LINE_BYTES_MIN: u64 = 60;
/// ...plus a random number below this.
const LINE_BYTES_SPREAD: u64 = 32;
/// How many bytes are collected before they are written.
const BUFFER_BYTES: usize = 256 * 1024;
/// The longest line: the largest random length, one more word, and the line end.
const LINE_BYTES_MAX: u64 = LINE_BYTES_MIN + LINE_BYTES_SPREAD + SLOT_BYTES as u64 + 1;

/// Writes `size_bytes` bytes of text in lines of 60 to 108 bytes. The frequencies of words follow
/// Zipf's law. The last line is shortened so that the text has exactly that size and ends with a
/// line end.
///
/// # Errors
///
/// `out` fails.
pub fn words(size_bytes: u64, seed: u64, out: &mut dyn Write) -> io::Result<()> {
    let table = AliasTable::zipf(VOCABULARY);
    let slots: Vec<Slot> = (0..VOCABULARY).map(Slot::of_rank).collect();
    let mut random = SplitMix64(seed);
    let mut buffer = Vec::with_capacity(BUFFER_BYTES + 1024);
    let mut left = size_bytes;
    while left > 0 {
        let start = buffer.len();
        let target = start + bytes_of(LINE_BYTES_MIN + random.below(LINE_BYTES_SPREAD));
        while buffer.len() < target {
            let slot = &slots[table.draw(&mut random) as usize];
            let end = buffer.len() + usize::from(slot.bytes);
            buffer.extend_from_slice(&slot.text);
            buffer.truncate(end);
        }
        // Replace the space after the last word with the line end.
        buffer.pop();
        buffer.push(b'\n');
        if left <= LINE_BYTES_MAX {
            fit_last(&mut buffer, start, left);
        }
        left -= (buffer.len() - start) as u64;
        if buffer.len() >= BUFFER_BYTES || left == 0 {
            out.write_all(&buffer)?;
            buffer.clear();
        }
    }
    Ok(())
}

/// Shortens the line at `start` to `left` bytes if it is longer.
fn fit_last(buffer: &mut Vec<u8>, start: usize, left: u64) {
    let left = bytes_of(left);
    if buffer.len() - start > left {
        buffer.truncate(start + left - 1);
        buffer.push(b'\n');
    }
}

fn bytes_of(bytes: u64) -> usize {
    usize::try_from(bytes).expect("lengths of lines are far below 4 GiB")
}

/// A word and the space after it, in a slot of fixed size, which is faster to copy.
struct Slot {
    text: [u8; SLOT_BYTES],
    bytes: u8,
}

const CONSONANTS: &[u8; 20] = b"bcdfghjklmnpqrstvwxz";
const VOWELS: &[u8; 5] = b"aeiou";
const ENDINGS: [&[u8]; 7] = [b"", b"n", b"s", b"", b"r", b"th", b"ng"];

impl Slot {
    /// Makes the word for a rank: one syllable for each base-100 digit, so that frequent words are
    /// short, and then an ending. Syllables end with a vowel, and endings contain none, so two
    /// words with different syllables are always different.
    fn of_rank(rank: u32) -> Self {
        let mut text = [b' '; SLOT_BYTES];
        let mut bytes = 0;
        let mut put = |letter: u8| {
            text[bytes] = letter;
            bytes += 1;
        };
        let mut number = rank + 1;
        while number > 0 {
            number -= 1;
            let syllable = (number % 100) as usize;
            put(CONSONANTS[syllable / 5]);
            put(VOWELS[syllable % 5]);
            number /= 100;
        }
        for &letter in ENDINGS[(rank as usize * 5) % ENDINGS.len()] {
            put(letter);
        }
        put(b' ');
        Self {
            text,
            bytes: u8::try_from(bytes).unwrap_or(0),
        }
    }
}
