//! Helpers for the oracles of all programs. They use nothing of the engine, which they check.

use xxhash_rust::xxh3::xxh3_64;

/// Returns the lines of a text without their line ends.
pub fn lines(text: &[u8]) -> Vec<Vec<u8>> {
    let text = without_mark(text);
    let mut lines: Vec<Vec<u8>> = text
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::to_vec)
        .collect();
    let unended = lines.pop().filter(|line| !line.is_empty());
    for line in &mut lines {
        if line.last() == Some(&b'\r') {
            line.pop();
        }
    }
    lines.extend(unended);
    lines
}

/// Returns the part that a key belongs to.
pub fn part_of(key: &[u8], reducers: u32) -> usize {
    let part = xxh3_64(key) % u64::from(reducers.max(1));
    usize::try_from(part).unwrap_or(0)
}

/// Removes the byte order mark from the beginning of a text.
pub fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
