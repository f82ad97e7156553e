//! Finds the commas, quotes and line ends in a piece of CSV, in one pass with vectors.
//!
//! The pass does not know which marks are within quotes. It counts the quotes of each line, so that
//! the caller can give such lines to a parser.

use crate::window::{WINDOW_BYTES, Window};

/// Maximum size of a piece. Its marks stay in the first-level cache.
pub(super) const PIECE_BYTES_MAX: usize = 16 * 1024;

/// The marks of one piece.
#[derive(Debug, Default)]
pub(super) struct Marks {
    /// One bit for each byte, set for commas. Two empty words follow.
    commas: Vec<u64>,
    /// Each `\n` and each `\r`, in order.
    pub line_ends: Vec<LineEnd>,
}

/// The position of a line end, and the number of commas and quotes before it in the piece.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LineEnd {
    pub at: usize,
    pub commas: u32,
    pub quotes: u32,
}

/// The commas, quotes and line ends of a window, with one bit for each byte.
type Masks = [u64; 3];

impl Marks {
    /// Finds the marks of a piece. If `is_last`, the end of the piece counts as a line end.
    pub fn find(&mut self, piece: &[u8], is_last: bool) {
        #[cfg(target_arch = "x86_64")]
        if let Some(simd) = pulp::x86::V3::try_new() {
            return simd.vectorize(
                #[inline(always)]
                || self.find_with(piece, is_last, |window| wide_masks(simd, window)),
            );
        }
        self.find_with(piece, is_last, masks);
    }

    #[inline(always)]
    fn find_with(
        &mut self,
        piece: &[u8],
        is_last: bool,
        masks: impl Fn(&[u8; WINDOW_BYTES]) -> Masks,
    ) {
        self.commas.clear();
        self.line_ends.clear();
        let (windows, rest) = piece.as_chunks();
        let mut last = [0; WINDOW_BYTES];
        last[..rest.len()].copy_from_slice(rest);
        if is_last {
            last[rest.len()] = b'\n';
        }
        let mut before = LineEnd::default();
        for window in windows.iter().chain([&last]) {
            let [commas, quotes, mut line_ends] = masks(window);
            self.commas.push(commas);
            while line_ends != 0 {
                let below = (line_ends - 1) & !line_ends;
                self.line_ends.push(LineEnd {
                    at: before.at + line_ends.trailing_zeros() as usize,
                    commas: before.commas + (commas & below).count_ones(),
                    quotes: before.quotes + (quotes & below).count_ones(),
                });
                line_ends &= line_ends - 1;
            }
            before.at += WINDOW_BYTES;
            before.commas += commas.count_ones();
            before.quotes += quotes.count_ones();
        }
        self.commas.extend([0; 2]);
    }

    /// Returns the commas among the 64 bytes from `at` on. The lowest bit is the first byte.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "only 64 bits are wanted")]
    pub fn commas_from(&self, at: usize) -> u64 {
        let words = &self.commas[at / WINDOW_BYTES..][..2];
        let both = u128::from(words[1]) << u64::BITS | u128::from(words[0]);
        (both >> (at % WINDOW_BYTES)) as u64
    }

    /// Fills `offsets` with the positions of the next commas, relative to `start`. The piece must
    /// have that many.
    #[inline]
    pub fn first_commas(&self, start: usize, offsets: &mut [usize]) {
        let (mut at, mut commas) = (0, self.commas_from(start));
        for offset in offsets {
            while commas == 0 {
                at += WINDOW_BYTES;
                commas = self.commas_from(start + at);
            }
            *offset = at + commas.trailing_zeros() as usize;
            commas &= commas - 1;
        }
    }

    /// Does the same for the last commas before `end`. The range must have that many.
    #[inline]
    pub fn last_commas(&self, start: usize, end: usize, offsets: &mut [usize]) {
        let (mut at, mut commas) = (end, 0_u64);
        for offset in offsets.iter_mut().rev() {
            while commas == 0 {
                let bytes = at.min(WINDOW_BYTES);
                at -= bytes;
                commas = self.commas_from(at) & u64::MAX >> (WINDOW_BYTES - bytes);
            }
            let last = commas.ilog2();
            *offset = at + last as usize - start;
            commas ^= 1 << last;
        }
    }
}

#[inline(always)]
fn masks(window: &[u8; WINDOW_BYTES]) -> Masks {
    let window = Window::of(window);
    let line_ends = window.equal(b'\n') | window.equal(b'\r');
    [window.equal(b','), window.equal(b'"'), line_ends]
}

/// Like [`masks`], with AVX2.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
fn wide_masks(simd: pulp::x86::V3, window: &[u8; WINDOW_BYTES]) -> Masks {
    let halves: [std::arch::x86_64::__m256i; 2] = pulp::cast(*window);
    let mut masks = [0; 3];
    for (mask, byte) in [(0, b','), (1, b'"'), (2, b'\n'), (2, b'\r')] {
        let wanted = simd.avx._mm256_set1_epi8(byte.cast_signed());
        for (half, shift) in [(halves[0], 0), (halves[1], 32)] {
            let equal = simd.avx2._mm256_cmpeq_epi8(half, wanted);
            masks[mask] |=
                u64::from(simd.avx2._mm256_movemask_epi8(equal).cast_unsigned()) << shift;
        }
    }
    masks
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expected_ends(text: &[u8]) -> Vec<LineEnd> {
        let count = |at: usize, byte| text[..at].iter().filter(|it| **it == byte).count();
        let ends = (0..text.len()).filter(|at| matches!(text[*at], b'\n' | b'\r'));
        let ends = ends.chain([text.len()]).map(|at| LineEnd {
            at,
            commas: count(at, b',').try_into().unwrap(),
            quotes: count(at, b'"').try_into().unwrap(),
        });
        ends.collect()
    }

    #[test]
    fn line_ends_have_the_same_counts_with_and_without_wide_vectors() {
        let text = "a,\"b\",,é\r\n\n,x\rsome longer text,\"\"\"".repeat(9);
        let mut marks = Marks::default();
        for length in 0..=text.len() {
            let piece = &text.as_bytes()[..length];
            let mut expected = expected_ends(piece);
            marks.find(piece, true);
            assert_eq!(marks.line_ends, expected, "{length}");
            marks.find_with(piece, true, masks);
            assert_eq!(marks.line_ends, expected, "{length}");
            expected.pop();
            marks.find(piece, false);
            assert_eq!(marks.line_ends, expected, "{length}");
        }
    }

    #[test]
    fn commas_are_found_from_both_ends_wherever_the_record_is_and_however_long() {
        for bytes in [0, 1, 5, 40, 70, 200] {
            let fields = [1, bytes, 0, 3, 2, bytes, 1];
            let record = fields.map(|bytes| "x".repeat(bytes)).join(",");
            let expected: Vec<usize> = record.match_indices(',').map(|(at, _)| at).collect();
            for before in [0, 1, 63, 64, 100] {
                let text = format!("{}\n{record}\n,,", ",".repeat(before));
                let mut marks = Marks::default();
                marks.find(text.as_bytes(), true);
                let start = before + 1;
                let (mut first, mut last) = ([0; 6], [0; 6]);
                marks.first_commas(start, &mut first);
                marks.last_commas(start, start + record.len(), &mut last);
                assert_eq!(first[..], expected, "{bytes} bytes after {before}");
                assert_eq!(last[..], expected, "{bytes} bytes after {before}");
            }
        }
    }
}
