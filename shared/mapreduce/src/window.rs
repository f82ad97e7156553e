//! Compares 64 bytes at a time and returns one bit for each.
//!
//! The set bits show where words, fields and records are separated. This avoids a branch for each
//! byte, which the processor could not predict.

/// Number of bytes in a window.
pub const WINDOW_BYTES: usize = 64;

/// 64 bytes. In every result, the lowest bit stands for the first byte.
#[derive(Debug, Clone, Copy)]
pub struct Window(lanes::Lanes);

impl Window {
    /// Loads these bytes.
    #[inline]
    #[must_use]
    pub fn of(bytes: &[u8; WINDOW_BYTES]) -> Self {
        Self(lanes::Lanes::classify(bytes))
    }

    /// Returns whether all bytes are ASCII.
    #[inline]
    #[must_use]
    pub fn is_ascii(&self) -> bool {
        self.0.is_ascii()
    }

    /// Returns a mask of the bytes that equal `byte`.
    #[inline]
    #[must_use]
    pub fn equal(&self, byte: u8) -> u64 {
        self.0.equal(byte)
    }

    /// Returns a mask of the bytes in `first..=last`. Both bounds must be ASCII.
    #[inline]
    #[must_use]
    pub fn between(&self, first: u8, last: u8) -> u64 {
        debug_assert!(first <= last && last.is_ascii());
        self.0.between(0, first, last)
    }

    /// Returns a mask of the ASCII letters, lower and upper case.
    #[inline]
    #[must_use]
    pub fn letters(&self) -> u64 {
        /// Setting this bit makes a letter lower case. It never turns a non-letter into a letter.
        const LOWER: u8 = 0x20;
        self.0.between(LOWER, b'a', b'z')
    }
}

/// Uses SSE2, which every x86-64 processor has.
#[cfg(target_arch = "x86_64")]
mod lanes {
    use std::arch::x86_64::__m128i;

    use pulp::core_arch::x86::Sse2;

    use super::WINDOW_BYTES;

    #[derive(Debug, Clone, Copy)]
    pub(super) struct Lanes {
        sse2: Sse2,
        lanes: [__m128i; 4],
    }

    impl Lanes {
        #[inline(always)]
        pub(super) fn classify(bytes: &[u8; WINDOW_BYTES]) -> Self {
            let sse2 = Sse2::try_new().expect("every x86-64 processor has SSE2");
            let (lanes, _) = bytes.as_chunks::<16>();
            let lane = |index: usize| {
                let (halves, _) = lanes[index].as_chunks::<8>();
                let [low, high] = [halves[0], halves[1]].map(i64::from_le_bytes);
                sse2._mm_set_epi64x(high, low)
            };
            Self {
                sse2,
                lanes: [lane(0), lane(1), lane(2), lane(3)],
            }
        }

        #[inline(always)]
        pub(super) fn is_ascii(&self) -> bool {
            let [a, b, c, d] = self.lanes;
            let sse2 = self.sse2;
            let any = sse2._mm_or_si128(sse2._mm_or_si128(a, b), sse2._mm_or_si128(c, d));
            sse2._mm_movemask_epi8(any) == 0
        }

        #[inline(always)]
        pub(super) fn equal(&self, byte: u8) -> u64 {
            let wanted = self.sse2._mm_set1_epi8(byte.cast_signed());
            self.bits(|lane| self.sse2._mm_cmpeq_epi8(lane, wanted))
        }

        /// Compares the bytes after setting the bits of `set` in each.
        #[inline(always)]
        pub(super) fn between(&self, set: u8, first: u8, last: u8) -> u64 {
            let sse2 = self.sse2;
            let all = |byte: u8| sse2._mm_set1_epi8(byte.cast_signed());
            self.bits(|lane| {
                let from_first = sse2._mm_sub_epi8(sse2._mm_or_si128(lane, all(set)), all(first));
                // The minimum is the byte itself if the byte is within the range.
                sse2._mm_cmpeq_epi8(sse2._mm_min_epu8(from_first, all(last - first)), from_first)
            })
        }

        #[inline(always)]
        fn bits(&self, found: impl Fn(__m128i) -> __m128i) -> u64 {
            let bits = |index: usize| {
                let mask = self.sse2._mm_movemask_epi8(found(self.lanes[index]));
                u64::from(mask.cast_unsigned()) << (16 * index)
            };
            bits(0) | bits(1) | bits(2) | bits(3)
        }
    }
}

#[cfg(not(target_arch = "x86_64"))]
use words as lanes;

/// Eight bytes in a word, for all other processors.
#[cfg(any(test, not(target_arch = "x86_64")))]
mod words {
    use super::WINDOW_BYTES;

    /// Every byte of a word set to one.
    const ONES: u64 = 0x0101_0101_0101_0101;
    /// The high bit of every byte of a word.
    const HIGHS: u64 = 0x8080_8080_8080_8080;
    /// Multiplying by this collects the lowest bits of eight bytes in the top byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;

    #[derive(Debug, Clone, Copy)]
    pub(super) struct Lanes([u64; 8]);

    impl Lanes {
        #[inline]
        pub(super) fn classify(bytes: &[u8; WINDOW_BYTES]) -> Self {
            let (eights, _) = bytes.as_chunks::<8>();
            let mut words = [0; 8];
            for (word, eight) in words.iter_mut().zip(eights) {
                *word = u64::from_le_bytes(*eight);
            }
            Self(words)
        }

        #[inline]
        pub(super) fn is_ascii(&self) -> bool {
            self.0.iter().fold(0, |any, word| any | word) & HIGHS == 0
        }

        #[inline]
        pub(super) fn equal(&self, byte: u8) -> u64 {
            self.bits(|word| {
                let other = word ^ (u64::from(byte) * ONES);
                !(((other & !HIGHS) + !HIGHS) | other)
            })
        }

        /// Compares the bytes after setting the bits of `set` in each.
        #[inline]
        pub(super) fn between(&self, set: u8, first: u8, last: u8) -> u64 {
            self.bits(|word| {
                // The high bits are cleared, so no addition carries into the next byte.
                let low = (word & !HIGHS) | (u64::from(set) * ONES);
                let from_first = low + (0x80 - u64::from(first)) * ONES;
                let behind_last = low + (0x7F - u64::from(last)) * ONES;
                from_first & !behind_last & !word
            })
        }

        /// Collects the high bits.
        #[inline]
        fn bits(&self, found: impl Fn(u64) -> u64) -> u64 {
            let words = self.0.iter().enumerate();
            words.fold(0, |bits, (index, word)| {
                let ones = (found(*word) & HIGHS) >> 7;
                bits | ((ones.wrapping_mul(GATHER) >> 56) << (8 * index))
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bits(window: &[u8; WINDOW_BYTES], is_it: impl Fn(u8) -> bool) -> u64 {
        let bytes = window.iter().enumerate();
        bits_of(bytes.filter(|(_, byte)| is_it(**byte)).map(|(at, _)| at))
    }

    fn bits_of(places: impl Iterator<Item = usize>) -> u64 {
        places.fold(0, |bits, at| bits | 1 << at)
    }

    #[test]
    fn every_byte_is_found_where_it_stands_and_nowhere_else() {
        for start in 0..=u8::MAX {
            let mut window = [0; WINDOW_BYTES];
            for (byte, at) in window.iter_mut().zip(0..) {
                *byte = start.wrapping_add(at).rotate_left(u32::from(at) % 3);
            }
            let (fast, any) = (Window::of(&window), words::Lanes::classify(&window));
            assert_eq!(fast.is_ascii(), window.is_ascii());
            assert_eq!(any.is_ascii(), window.is_ascii());
            for byte in [0, b'\n', b'"', b',', 0x7F, 0x80, 0xFF, start] {
                let expected = bits(&window, |it| it == byte);
                assert_eq!(fast.equal(byte), expected, "{byte} in {window:?}");
                assert_eq!(any.equal(byte), expected, "{byte} in {window:?}");
            }
            for (first, last) in [(0, 0x7F), (9, 13), (b'0', b'9'), (0x7F, 0x7F)] {
                let expected = bits(&window, |it| (first..=last).contains(&it));
                assert_eq!(fast.between(first, last), expected, "{window:?}");
                assert_eq!(any.between(0, first, last), expected, "{window:?}");
            }
            let expected = bits(&window, |it| it.is_ascii_alphabetic());
            assert_eq!(fast.letters(), expected, "{window:?}");
            assert_eq!(any.between(0x20, b'a', b'z'), expected, "{window:?}");
        }
    }
}
