//! Finds the fields of a few columns without locating every comma.

use std::ops::Range;

use crate::window::{WINDOW_BYTES, Window};

/// How many commas to find from the start of a record, and how many from its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FewCommas {
    front: usize,
    back: usize,
}

impl FewCommas {
    /// Returns the fewest commas that are enough for the `wanted` columns, which are sorted.
    /// Returns `None` if that is more than half of all: one pass then finds them faster.
    pub(super) fn of(wanted: &[usize], columns: usize) -> Option<Self> {
        let ways = (0..=wanted.len()).map(|cut| {
            let (first, last) = wanted.split_at(cut);
            Self {
                front: first.last().map_or(0, |column| column + 1),
                back: last
                    .first()
                    .map_or(0, |column| columns.saturating_sub(*column)),
            }
        });
        let fewest = ways.min_by_key(|way| way.front + way.back)?;
        let commas = columns.saturating_sub(1);
        (fewest.front + fewest.back <= commas / 2).then_some(fewest)
    }

    /// Stores in `ends` the end of each field before one of these commas, and of the last field.
    /// The record is a range of `text`, and must have `ends.len()` fields.
    #[inline]
    pub(super) fn find(self, text: &[u8], record: Range<usize>, ends: &mut [usize]) {
        let (mut field, mut at) = (0, record.start);
        while field < self.front {
            let mut commas = window_at(text, at).equal(b',');
            while commas != 0 && field < self.front {
                ends[field] = at + commas.trailing_zeros() as usize - record.start;
                commas &= commas - 1;
                field += 1;
            }
            at += WINDOW_BYTES;
        }
        let mut field = ends.len() - 1;
        ends[field] = record.len();
        let first = field - self.back;
        let mut behind = record.end;
        while field > first {
            let at = behind.saturating_sub(WINDOW_BYTES);
            // Mask out bytes that were already searched or belong to the next record.
            let before = u64::MAX >> (WINDOW_BYTES - (behind - at));
            let mut commas = window_at(text, at).equal(b',') & before;
            while commas != 0 && field > first {
                let last = commas.ilog2();
                field -= 1;
                ends[field] = at + last as usize - record.start;
                commas ^= 1 << last;
            }
            behind = at;
        }
    }
}

/// Returns the window that begins at `at`, with zeros after the end of the text.
#[inline]
pub(super) fn window_at(text: &[u8], at: usize) -> Window {
    match text[at..].first_chunk() {
        Some(window) => Window::of(window),
        None => {
            let mut window = [0; WINDOW_BYTES];
            window[..text.len() - at].copy_from_slice(&text[at..]);
            Window::of(&window)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commas_at_both_ends_are_looked_for() {
        let few = |front, back| Some(FewCommas { front, back });
        for (wanted, columns, expected) in [
            (&[1, 24][..], 26, few(2, 2)),
            (&[0], 3, few(1, 0)),
            (&[25], 26, few(0, 1)),
            (&[], 1, few(0, 0)),
            (&[0], 1, None),
            (&[13], 26, None),
            (&[0, 1], 2, None),
        ] {
            assert_eq!(FewCommas::of(wanted, columns), expected, "{wanted:?}");
        }
    }

    #[test]
    fn fields_are_found_wherever_the_record_is_and_however_long() {
        for bytes in [0, 1, 5, 40, 70, 200] {
            let fields = [1, bytes, 0, 3, 2, bytes, 1];
            let record = fields.map(|bytes| "x".repeat(bytes)).join(",");
            let places = record.match_indices(',').map(|(at, _)| at);
            let expected: Vec<usize> = places.chain([record.len()]).collect();
            for before in [0, 1, 63, 64, 100] {
                let text = format!("{}\n{record}\n,,", ",".repeat(before));
                let start = before + 1;
                let mut ends = [0; 7];
                let few = FewCommas { front: 3, back: 3 };
                few.find(text.as_bytes(), start..start + record.len(), &mut ends);
                assert_eq!(ends[..], expected[..], "{bytes} bytes behind {before}");
            }
        }
    }
}
